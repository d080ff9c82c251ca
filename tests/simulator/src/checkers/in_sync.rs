//! Checks that a replica that reports being in sync has every acknowledged write.
//!
//! Runs after all faults, with no request in progress and before any manual comparison, which would repair differences
//! that the replicas have lost track of. A write counts only if another replica still has it, so lost disks need no
//! special case.

use rondo_protocol::causality::Ballot;

use super::{Copy, Evidence, Violation, acknowledged};
use crate::fault::Seat;
use crate::history::{Key, Outcome};
use crate::registers::RegisterOperation;

/// One replica's copy of a register.
#[derive(Clone, Copy, Debug)]
pub struct RegisterCopy {
    pub node: Seat,
    /// Whether the replica reports being in sync.
    pub is_in_sync: bool,
    /// The ballot under which the replica accepted its value.
    pub accepted: Ballot,
    /// The version of its value.
    pub written: Ballot,
    /// Whether a sweep may remove the copy. Replicas remove theirs at different times.
    pub may_be_removed: bool,
}

/// Checks the copies of all keys against the acknowledged writes.
pub fn check(evidence: &Evidence<'_>) -> Result<(), Violation> {
    evidence.history.keys().into_iter().try_for_each(|key| check_key(evidence, key))
}

fn check_key(evidence: &Evidence<'_>, key: Key) -> Result<(), Violation> {
    let of_key = evidence.copies.iter().filter(|copy| copy.key == key && copy.is_replica);
    let knows =
        |copy: &Copy, dot| copy.object.as_ref().is_some_and(|object| acknowledged::has_seen(key, &object.seen(), dot));
    let written = evidence.history.of_key(key).filter(|(_, write)| matches!(write.outcome, Outcome::Written { .. }));
    for (id, write) in written {
        let Some(dot) = acknowledged::dot_of(evidence, key, id) else { continue };
        let Some(knowing) = of_key.clone().find(|copy| knows(copy, dot)) else { continue };
        let lacking = of_key.clone().find(|copy| copy.is_in_sync && !knows(copy, dot));
        if let Some(lacking) = lacking
            && evidence.buried_by(key, dot, evidence.healed_at).is_none()
        {
            let (node, other, ended) = (lacking.node, knowing.node, write.ended);
            return Err(broken(format!(
                "{node} says that it is in sync and lacks {id} on {key}, acknowledged at {ended:?}, which {other} has"
            )));
        }
    }
    Ok(())
}

/// Checks the copies of one register against the replies to clients and against the ballot that a majority has
/// accepted.
///
/// A late retry of an applied change is accepted under a new ballot and changes nothing. If it reaches only one
/// replica, repair may spread it to a majority although it was never acknowledged. A copy with the same version as the
/// majority is therefore up to date.
pub fn check_register(key: usize, history: &[RegisterOperation], copies: &[RegisterCopy]) -> Result<(), Violation> {
    let Some(latest) = copies.iter().max_by_key(|copy| copy.accepted).filter(|copy| !copy.may_be_removed) else {
        return Ok(());
    };
    let is_of_majority =
        |ballot: &Ballot| copies.len() / 2 < copies.iter().filter(|copy| copy.accepted == *ballot).count();
    let told = history.iter().filter(|told| told.key == key).filter_map(RegisterOperation::version);
    let agreed = copies.iter().map(|copy| copy.accepted).filter(is_of_majority);
    let Some(known) = told.chain(agreed).filter(|ballot| *ballot <= latest.accepted).max() else { return Ok(()) };
    let written = copies.iter().find(|copy| copy.accepted == known && is_of_majority(&known)).map(|copy| copy.written);
    match copies.iter().find(|copy| copy.is_in_sync && copy.accepted < known && Some(copy.written) != written) {
        Some(RegisterCopy { node, accepted, .. }) => Err(broken(format!(
            "{node} says that it is in sync and holds register {key} as of {accepted:?}, and {known:?} was agreed on: {copies:?}"
        ))),
        None => Ok(()),
    }
}

fn broken(what: String) -> Violation {
    Violation::new("in_sync", what)
}
