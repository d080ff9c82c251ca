//! A replica that says it is in sync lacks nothing that was acknowledged.
//!
//! Checked after all faults, when no request is under way and before anybody orders a comparison: an order would repair what the replicas
//! have forgotten. A write counts only if another replica still knows it, so lost disks need no excuse here.

use rondo_protocol::causality::Ballot;

use super::{Copy, Evidence, Violation, acknowledged};
use crate::fault::Seat;
use crate::history::{Key, Outcome};
use crate::registers::Told;

/// What one replica holds of a register.
#[derive(Clone, Copy, Debug)]
pub struct RegisterCopy {
    pub node: Seat,
    /// Does it say that it is in sync?
    pub is_in_sync: bool,
    /// Under which ballot it accepted what it holds.
    pub accepted: Ballot,
    /// The version of its value.
    pub written: Ballot,
    /// A sweep may remove it, here sooner than there.
    pub may_be_removed: bool,
}

/// Holds the copies of all keys against the writes that were acknowledged.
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

/// Holds the copies of one register against what clients were told of it, and against what a majority has accepted.
///
/// A late try of a change that was made before is accepted under a new ballot and changes nothing. If it reaches one replica only, repair
/// may carry it to a majority although it was never acknowledged. So a copy with the version of the majority lacks nothing.
pub fn check_register(key: usize, history: &[Told], copies: &[RegisterCopy]) -> Result<(), Violation> {
    let Some(latest) = copies.iter().max_by_key(|copy| copy.accepted).filter(|copy| !copy.may_be_removed) else {
        return Ok(());
    };
    let is_of_majority =
        |ballot: &Ballot| copies.len() / 2 < copies.iter().filter(|copy| copy.accepted == *ballot).count();
    let told = history.iter().filter(|told| told.key == key).filter_map(Told::version);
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
