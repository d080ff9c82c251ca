//! Checks that a value is not returned after its TTL has passed.
//!
//! The coordinators of the write and of the read use different clocks, so the check allows for their skew.
//! [`super::lww`] and [`super::siblings`] check that a value does not expire early.

use core::time::Duration;

use rondo_protocol::now::Instant;

use super::dots::Birth;
use super::{Evidence, Violation};
use crate::history::{Operation, Outcome};

/// Tolerance for rounding: the write time and the TTL are each rounded up to whole milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// Checks that no read returns an expired value. Returns how often a read had seen a version that had expired.
pub fn check(evidence: &Evidence<'_>) -> Result<u64, Violation> {
    let mut missed = 0;
    for (id, read) in evidence.history.iter() {
        let Outcome::Read { writers, seen, .. } = &read.outcome else { continue };
        for (_, birth) in evidence.dots.of_key(read.key).filter(|(dot, _)| seen.covers(*dot)) {
            let latest = expiry(evidence, birth).map(|expiry| expiry + evidence.clock_difference + ROUNDING);
            if latest.is_none_or(|latest| read.started <= latest) {
                continue;
            }
            missed += 1;
            if writers.contains(&birth.writer) {
                let what = format!("{id} on {} shows {}, which expired before {latest:?}", read.key, birth.writer);
                return Err(Violation::new("expiry", what));
            }
        }
    }
    Ok(missed)
}

/// Whether this version may have expired before the read ended.
pub fn may_be_over(evidence: &Evidence<'_>, birth: &Birth, read: &Operation) -> bool {
    let ended = read.ended.unwrap_or(read.until) + evidence.clock_difference;
    // A repeated write keeps the expiry of its first version.
    let mut versions = evidence.dots.of_write(read.key, birth.writer);
    versions.any(|(_, birth)| expiry(evidence, birth).is_some_and(|expiry| expiry <= ended))
}

/// The expiry time of a version, assuming exact clocks.
fn expiry(evidence: &Evidence<'_>, birth: &Birth) -> Option<Instant> {
    evidence.history.operation(birth.writer).ttl.map(|ttl| birth.made + ttl)
}
