//! Checks that siblings are exact: a put replaces the versions that its context covers and no others.
//!
//! The model is the causal history of the clients. A read must return exactly the writes that it has seen and that are
//! not replaced. A write is replaced once the read has also seen a write whose context covered it. A missing value is a
//! lost update; an extra value is a version that a client has already merged.
//!
//! A delete without a context replaces every write that was acknowledged before it began, if their quorums meet.

use rondo_protocol::causality::{Dot, VersionVector};

use super::dots::Birth;
use super::{Evidence, Violation, expiry};
use crate::history::{Key, Kind, OpId, Operation, Outcome};

/// Checks every read of the siblings keyspace against the model.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    for key in evidence.history.keys().into_iter().filter(|key| !key.lww) {
        let births: Vec<(Dot, &Birth, VersionVector)> =
            evidence.dots.of_key(key).map(|(dot, birth)| (dot, birth, in_view(evidence, birth))).collect();
        for (id, read) in evidence.history.of_key(key) {
            let Outcome::Read { writers, seen, .. } = &read.outcome else { continue };
            let at = read.ended.unwrap_or(read.started);
            let may_be_held = |(dot, birth, _): &&(Dot, &Birth, VersionVector)| {
                writers.contains(&birth.writer) || evidence.buried_by(key, *dot, at).is_none()
            };
            let held: Vec<_> = births.iter().filter(may_be_held).cloned().collect();
            check_read(evidence, (id, read), writers, seen, &held)?;
        }
        check_deletes(evidence, key, &births)?;
    }
    Ok(())
}

fn check_deletes(evidence: &Evidence<'_>, key: Key, births: &[(Dot, &Birth, VersionVector)]) -> Result<(), Violation> {
    let written = || evidence.history.of_key(key).filter(|(_, write)| matches!(write.outcome, Outcome::Written { .. }));
    for (id, delete) in written().filter(|(_, write)| write.kind == Kind::Delete && write.context.is_empty()) {
        for (earlier_id, earlier) in written().filter(|earlier| evidence.must_replace(*earlier, delete)) {
            let is_gone = |dot: Dot| {
                births.iter().any(|(_, birth, replaced)| birth.writer == id && replaced.covers(dot))
                    || evidence.buried_by(key, dot, delete.ended.unwrap_or(delete.started)).is_some()
            };
            let mut dots = evidence.dots.of_write(key, earlier_id).map(|(dot, _)| dot);
            if earlier.kind != Kind::Delete && !dots.any(is_gone) {
                return Err(broken(format!("{id} on {key} deletes all and leaves the earlier {earlier_id}")));
            }
        }
    }
    Ok(())
}

fn check_read(
    evidence: &Evidence<'_>,
    (id, read): (OpId, &Operation),
    writers: &[OpId],
    seen: &VersionVector,
    births: &[(Dot, &Birth, VersionVector)],
) -> Result<(), Violation> {
    let key = read.key;
    let known: Vec<_> = births.iter().filter(|(dot, ..)| seen.covers(*dot)).collect();
    let replaced_by = |dot: Dot| known.iter().find(|(_, _, view)| view.covers(dot)).map(|(_, birth, _)| birth.writer);
    for (dot, birth, _) in &known {
        let shown = writers.contains(&birth.writer);
        match replaced_by(*dot) {
            Some(newer) if shown => {
                return Err(broken(format!("{id} on {key} shows {}, which {newer} had replaced", birth.writer)));
            }
            None if !shown && !birth.tombstone && !expiry::may_be_over(evidence, birth, read) => {
                return Err(broken(format!("{id} on {key} has seen {} and lost it: nobody replaced it", birth.writer)));
            }
            Some(_) | None => {}
        }
    }
    let stranger = writers.iter().find(|writer| !known.iter().any(|(_, birth, _)| birth.writer == **writer));
    match stranger {
        Some(writer) => Err(broken(format!("{id} on {key} shows {writer}, which its context does not cover"))),
        None => Ok(()),
    }
}

/// The versions that a write replaces: its context or, for a delete without one, all that its coordinator had seen
/// or was told of.
pub(super) fn in_view(evidence: &Evidence<'_>, birth: &Birth) -> VersionVector {
    let write = evidence.history.operation(birth.writer);
    // A coordinator that lacks an exception of the context can replace only the versions that it has.
    if write.context.exceptions().any(|unseen| !birth.seen.covers(unseen)) {
        let of_key = evidence.dots.of_key(write.key).map(|(other, _)| other);
        return write.context.except(of_key.filter(|other| !birth.seen.covers(*other)));
    }
    if write.kind != Kind::Delete || !write.context.is_empty() {
        return write.context.clone();
    }
    let of_key = evidence.dots.of_key(write.key).map(|(earlier, _)| earlier);
    of_key.filter(|earlier| !birth.siblings.contains(earlier) && birth.seen.covers(*earlier)).collect()
}

fn broken(what: String) -> Violation {
    Violation::new("siblings", what)
}
