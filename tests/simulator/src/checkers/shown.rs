//! Checks that no crash loses a value that a read has returned.
//!
//! A read returns only values that are durable on at least one node, whether or not their writes were acknowledged.
//! After the faults are healed, every read must have seen such a value, in the sense of [`super::acknowledged`], unless
//! a loss of stored data excuses it ([`super::losses`]).

use rondo_protocol::causality::{Dot, VersionVector};

use super::acknowledged::has_seen;
use super::{Evidence, Violation};
use crate::history::{Key, OpId, Operation, Outcome};

/// Checks every read after the faults are healed against the values that earlier reads returned.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    for key in evidence.history.keys() {
        let last_reads = || reads_of(evidence, key).filter(|(_, read, ..)| evidence.healed_at <= read.started);
        for (id, read, writers, seen) in reads_of(evidence, key) {
            for writer in writers.iter().filter(|writer| !evidence.losses.excuses_shown(**writer)) {
                // A write that was forwarded to two coordinators has two dots.
                let dots = evidence.dots.of_write(key, *writer).map(|(dot, _)| dot);
                let Some(dot) = dots.filter(|dot| has_seen(key, seen, *dot)).min() else { continue };
                let is_missed =
                    |(_, later, _, seen): &Read<'_>| read.is_before(later) && misses(evidence, later, seen, dot);
                if let Some((later, .., seen)) = last_reads().find(is_missed) {
                    let what = format!(
                        "{id} has shown the value of {writer} on {key} ({dot:?}), and {later} after healing has seen only {seen:?}"
                    );
                    return Err(Violation::new("shown", what));
                }
            }
        }
    }
    Ok(())
}

/// A completed read, with the writes of its values and its version vector.
type Read<'a> = (OpId, &'a Operation, &'a [OpId], &'a VersionVector);

fn reads_of<'a>(evidence: &Evidence<'a>, key: Key) -> impl Iterator<Item = Read<'a>> {
    evidence.history.of_key(key).filter_map(|(id, read)| match &read.outcome {
        Outcome::Read { writers, seen, .. } => Some((id, read, &writers[..], seen)),
        Outcome::Pending | Outcome::Written { .. } | Outcome::Refused(_) | Outcome::Unknown => None,
    })
}

fn misses(evidence: &Evidence<'_>, read: &Operation, seen: &VersionVector, dot: Dot) -> bool {
    !has_seen(read.key, seen, dot) && evidence.buried_by(read.key, dot, read.ended.unwrap_or(read.started)).is_none()
}
