//! Checks that no acknowledged write is lost.
//!
//! A read must have seen every write that was acknowledged before it started, if their quorums overlap (R + W > N). In
//! the siblings keyspace, "has seen" means that the read's context covers the write's dot; the `siblings` checker
//! decides whether the value must still be present. In the last-write-wins keyspace, it means that the returned version
//! has the same dot or a greater one.
//!
//! A read of a majority whose receipt says `strict` must also have seen the writes that stand-ins have taken. Without a
//! partition, that holds for any receipt.
//!
//! A refused write must have no effect: no replica ever logs it.
//!
//! After the faults are healed, every read must see every acknowledged write, including sloppy ones.
//! [`super::losses`] decides which writes a loss of stored data excuses.

use rondo_protocol::causality::{Dot, VersionVector};

use super::{Evidence, Violation};
use crate::history::{Key, OpId, Operation, Outcome};

/// Checks every read against every write that it must have seen.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    for key in evidence.history.keys() {
        let writes = acknowledged_writes(evidence, key)?;
        for (id, read) in evidence.history.of_key(key) {
            let Outcome::Read { seen, .. } = &read.outcome else { continue };
            check_read(evidence, id, read, seen, &writes)?;
        }
        check_receipts(evidence, key)?;
        check_refused(evidence, key)?;
    }
    Ok(())
}

/// The dot of a write, if the write took effect.
///
/// A write has several if it was repeated after a conflict, or forwarded twice. In last-write-wins it is then the greatest
/// one that the reply names, and otherwise the first.
pub fn dot_of(evidence: &Evidence<'_>, key: Key, id: OpId) -> Option<Dot> {
    let dots = || evidence.dots.of_write(key, id).map(|(dot, _)| dot);
    let named = match &evidence.history.operation(id).outcome {
        Outcome::Written { seen, .. } if key.lww => dots().filter(|dot| seen.covers(*dot)).last(),
        _ => None,
    };
    named.or_else(|| dots().next())
}

fn acknowledged_writes(evidence: &Evidence<'_>, key: Key) -> Result<Vec<(OpId, Dot)>, Violation> {
    let acknowledged =
        evidence.history.of_key(key).filter(|(_, operation)| matches!(operation.outcome, Outcome::Written { .. }));
    acknowledged
        .map(|(id, _)| {
            let dot = dot_of(evidence, key, id);
            dot.map(|dot| (id, dot)).ok_or_else(|| broken(format!("{id} on {key} was acknowledged and never logged")))
        })
        .collect()
}

fn check_read(
    evidence: &Evidence<'_>,
    id: OpId,
    read: &Operation,
    seen: &VersionVector,
    writes: &[(OpId, Dot)],
) -> Result<(), Violation> {
    let missed = writes.iter().find(|(writer, dot)| {
        let write = evidence.history.operation(*writer);
        write.is_before(read)
            && evidence.must_meet(write, read)
            && !has_seen(read.key, seen, *dot)
            && !evidence.losses.excuses(*writer)
            // A purged version need not be seen.
            && evidence.buried_by(read.key, *dot, read.ended.unwrap_or(read.started)).is_none()
    });
    let Some((writer, dot)) = missed else { return Ok(()) };
    let write = evidence.history.operation(*writer);
    Err(broken(format!(
        "{id} (a read of {} with R={}, asked at {:?}) does not know {writer} (W={}, N={}, acknowledged at {:?}, {dot:?}); it has seen {seen:?}",
        read.key, read.required, read.started, write.required, write.replicas, write.ended,
    )))
}

/// Whether the version vector `seen` includes the write with this dot.
pub fn has_seen(key: Key, seen: &VersionVector, dot: Dot) -> bool {
    match key.lww {
        true => seen.entries().any(|(actor, hlc)| Dot { hlc, actor } >= dot),
        false => seen.covers(dot),
    }
}

// A receipt must match the requested quorum and must count at least the required number of answers.
fn check_receipts(evidence: &Evidence<'_>, key: Key) -> Result<(), Violation> {
    for (id, operation) in evidence.history.of_key(key) {
        let (Outcome::Read { receipt, .. } | Outcome::Written { receipt, .. }) = &operation.outcome else { continue };
        let fits = receipt.required == operation.required && receipt.replicas == operation.replicas;
        if !fits || receipt.answered < receipt.required || !(receipt.strict || operation.is_sloppy) {
            return Err(broken(format!(
                "{id} on {key} wanted {} of {} and got {receipt:?}",
                operation.required, operation.replicas
            )));
        }
    }
    Ok(())
}

// A refusal promises that the write has no effect, now or later: no replica ever logs it.
fn check_refused(evidence: &Evidence<'_>, key: Key) -> Result<(), Violation> {
    let refused =
        evidence.history.of_key(key).filter(|(_, operation)| matches!(operation.outcome, Outcome::Refused(_)));
    for (id, operation) in refused {
        if let Some(dot) = dot_of(evidence, key, id) {
            return Err(broken(format!("{id} on {key} was refused ({:?}) and happened ({dot:?})", operation.outcome)));
        }
    }
    Ok(())
}

fn broken(what: String) -> Violation {
    Violation::new("acknowledged", what)
}
