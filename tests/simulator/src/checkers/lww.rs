//! Checks that the last write wins, with "last" as the claims page defines it.
//!
//! - A read returns exactly the write whose dot its context names, unless that write may have expired.
//! - Of two acknowledged writes to a key, the later has the greater dot if its context covered the earlier, or if all
//!   replicas acknowledged the earlier and only replicas acknowledged the later, or if it started after the earlier was
//!   acknowledged and their quorums meet. No case depends on clocks. If all clocks agree, the quorums need not meet.
//! - In the end, every read of all replicas returns the greatest dot that any replica holds, and no acknowledged write
//!   has a greater one.

use rondo_protocol::causality::{Dot, VersionVector};
use rondo_protocol::now::Instant;

use super::acknowledged::dot_of;
use super::{Evidence, Violation, expiry};
use crate::history::{Key, OpId, Operation, Outcome};

/// Checks all keys of the last-write-wins keyspace.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    for key in evidence.history.keys().into_iter().filter(|key| key.lww) {
        check_reads(evidence, key)?;
        check_order(evidence, key)?;
        check_end(evidence, key)?;
    }
    Ok(())
}

fn check_reads(evidence: &Evidence<'_>, key: Key) -> Result<(), Violation> {
    for (id, read) in evidence.history.of_key(key) {
        let Outcome::Read { writers, seen, .. } = &read.outcome else { continue };
        let shown = match winner(seen) {
            Some(dot) => {
                evidence.dots.birth(key, dot).ok_or_else(|| broken(format!("{id} shows {dot:?}, which nobody gave")))?
            }
            None if writers.is_empty() => continue,
            None => return Err(broken(format!("{id} on {key} shows a value without a context"))),
        };
        let expected: &[OpId] = if shown.tombstone { &[] } else { core::slice::from_ref(&shown.writer) };
        let is_over = writers.is_empty() && expiry::may_be_over(evidence, shown, read);
        if writers != expected && !is_over {
            return Err(broken(format!("{id} on {key} shows {writers:?} and names the dot of {}", shown.writer)));
        }
    }
    Ok(())
}

fn check_order(evidence: &Evidence<'_>, key: Key) -> Result<(), Violation> {
    let written: Vec<(OpId, &Operation, Dot)> = evidence
        .history
        .of_key(key)
        .filter(|(_, operation)| matches!(operation.outcome, Outcome::Written { .. }))
        .filter_map(|(id, operation)| Some((id, operation, dot_of(evidence, key, id)?)))
        .collect();
    for (earlier_id, earlier, earlier_dot) in &written {
        for (later_id, later, later_dot) in &written {
            // A fallback node does not know the versions that the replicas hold.
            let is_known = later.is_strict() && earlier.is_on_all() && !evidence.losses.excuses(*earlier_id);
            let on_all = is_known && earlier.is_before(later);
            let by_quorum = evidence.must_replace((*earlier_id, earlier), later);
            let in_view = later.context.covers(*earlier_dot) && earlier_id != later_id;
            let by_clock = evidence.clocks_agree && earlier.is_before(later);
            if (on_all || in_view || by_quorum || by_clock) && later_dot <= earlier_dot {
                return Err(broken(format!(
                    "{later_id} ({later_dot:?}) loses against {earlier_id} ({earlier_dot:?}) on {key}, which {}",
                    match (in_view, on_all) {
                        (true, _) => "it was made to replace",
                        (false, true) => "all replicas had before",
                        (false, false) if by_quorum => "a quorum had acknowledged before",
                        (false, false) => "was acknowledged before by equal clocks",
                    },
                )));
            }
        }
    }
    Ok(())
}

fn check_end(evidence: &Evidence<'_>, key: Key) -> Result<(), Violation> {
    let copies = evidence.copies.iter().filter(|copy| copy.key == key).filter_map(|copy| copy.object.as_ref());
    let greatest = copies.filter_map(|object| winner(&object.seen())).max();
    for (id, operation) in evidence.history.of_key(key) {
        let Outcome::Written { .. } = operation.outcome else { continue };
        let dot = dot_of(evidence, key, id);
        let is_gone = dot.is_some_and(|dot| evidence.buried_by(key, dot, Instant(u64::MAX)).is_some());
        if dot > greatest && !evidence.losses.excuses(id) && !is_gone {
            return Err(broken(format!(
                "{id} on {key} was acknowledged ({dot:?}) and the replicas end at {greatest:?}"
            )));
        }
    }
    Ok(())
}

fn winner(seen: &VersionVector) -> Option<Dot> {
    seen.entries().map(|(actor, hlc)| Dot { hlc, actor }).max()
}

fn broken(what: String) -> Violation {
    Violation::new("lww", what)
}
