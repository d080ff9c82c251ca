//! Wounds: token ranges in which this replica may have lost data.
//!
//! After a loss, an acknowledged write may survive on only one other replica, and it is unknown which one. This replica
//! therefore serves no reads or writes in a wounded range until it has pulled the range from every other replica. That
//! includes replicas that have lost data themselves.
//!
//! A damaged record is a wound of one token. It costs a pull by cursor and a fetch of its key from each other replica. Any
//! other loss voids the cursors of its virtual node, which is then compared or filled.

pub(crate) mod losses;
pub(crate) mod state;

use super::state::RepairState;
use crate::effect::Effect;
use crate::limits::DAMAGED_KEYS_MAX;
use crate::probe::{self, Probe};
use crate::ring::{ObjectKey, ReplicaGroup, TokenRange, VNode};
use crate::shard_state::context::Context;
use state::Wounds;

pub(super) fn is_wounded(vnode: VNode, cx: &Context<'_>) -> bool {
    cx.state.repair.wounds.touch(vnode)
}

/// True if the wounds cover all of `vnode`.
pub(super) fn has_lost_all(vnode: VNode, cx: &Context<'_>) -> bool {
    let bits = cx.members.view().ring.bits();
    cx.state.repair.wounds.cover(bits, &bits.tokens(vnode))
}

/// Records the damage that the store reports. Returns true if some of it is new.
fn note_damage(ranges: &[TokenRange], keys: Vec<ObjectKey>, cx: &mut Context<'_>) -> bool {
    let (bits, wounds) = (cx.members.view().ring.bits(), &mut cx.state.repair.wounds);
    let known = wounds.damaged.len();
    wounds.damaged.extend(keys.into_iter().take(DAMAGED_KEYS_MAX.saturating_sub(known)));
    // Ignore single-token ranges here. Each stands for one corrupt key, and the `keys` are checked separately.
    let is_known = |range: &TokenRange| range.first == range.last || wounds.cover(bits, range);
    known < wounds.damaged.len() || !ranges.iter().all(is_known)
}

/// Marks `ranges` as lost since now.
fn open(ranges: &[TokenRange], cx: &mut Context<'_>) {
    cx.state.repair.wound(cx.members.view(), ranges, Some(cx.now.instant));
    cx.state.repair.remove_uncovered(cx.members.view(), ranges, cx.members.own_vnodes());
}

/// Logs a bound of the clock before `vnode` is repaired, if the shard has lost its latest one. Otherwise a start
/// without the wound would take the watermarks beyond the remaining bound for proof of a restore.
pub(super) fn replace_lost_bound(vnode: VNode, cx: &mut Context<'_>) {
    if cx.state.clock.has_lost_bound && is_wounded(vnode, cx) && cx.state.durability.check_append(false).is_ok() {
        cx.raise_bound();
    }
}

/// Handles a successful repair pull of `vnode`. If the vnode has been pulled from every other replica, its ranges with
/// lost data (wounds) count as repaired. `was_non_voting` is true if Paxos voting on some registers was suspended
/// before the pull.
pub(super) fn pulled(vnode: VNode, was_non_voting: bool, cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    let is_whole = repair.scheduler.owing(vnode).next().is_none();
    if is_whole && let Some(ranges) = repair.wounds.ranges.remove(&vnode) {
        repair.counters.vnodes_healed += 1;
        repair.wounds.wide.remove(&vnode);
        let heard = repair.wounds.heard.remove(&vnode).unwrap_or_default();
        if heard.is_doubtful && heard.has_objects {
            probe::reach(Probe::HealedFromWoundedSource);
            repair.wounds.uncertain.insert(vnode, ranges);
            repair.counters.heals_uncertain += 1;
        }
        clean_up(cx);
        return conclude(cx);
    }
    narrow(vnode, cx);
    if was_non_voting && !cx.state.repair.scheduler.is_mute() {
        conclude(cx);
    }
}

/// Reduces the wounds of `vnode` to the objects that this replica refuses, once it has everything else.
pub(super) fn narrow(vnode: VNode, cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    repair.wounds.narrow(vnode, repair.scheduler.owed_tokens(vnode), cx.members.view().ring.bits());
}

/// Accepts the data loss in `vnode`: stops waiting for its unreachable replicas. The vnode is served again once it has
/// been repaired from the reachable ones.
pub(super) fn accept(vnode: VNode, cx: &mut Context<'_>) {
    let state = &mut *cx.state;
    let was_non_voting = state.repair.scheduler.is_mute();
    state.repair.scheduler.forgive(vnode, |source| cx.members.reach().owner(source, vnode).is_none());
    pulled(vnode, was_non_voting, cx);
}

/// Deletes the corrupt objects that repair could not replace, because no other replica has them or they were hints.
/// Skips vnodes that still await repair.
fn clean_up(cx: &mut Context<'_>) {
    if !cx.may_remove() {
        return; // Later reads find them again.
    }
    let bits = cx.members.view().ring.bits();
    let Wounds { ranges, damaged, .. } = &cx.state.repair.wounds;
    let damaged = damaged.iter().filter(|key| !ranges.contains_key(&bits.vnode(key.token())));
    for key in damaged.cloned().collect::<Vec<_>>() {
        let has_others = |group: &ReplicaGroup| 1 < cx.members.view().placement(*group).ring.count();
        if let Some(group) = cx.members.group(&key).filter(has_others) {
            probe::reach(Probe::DamagedObjectRemoved);
            cx.remove(group, &key);
        }
    }
}

/// Emits `Healed` if all ranges with lost data have been repaired. The persisted list of those ranges can then be
/// deleted.
pub(super) fn conclude(cx: &mut Context<'_>) {
    let RepairState { wounds, scheduler, .. } = &cx.state.repair;
    if wounds.is_whole() {
        cx.effects.push(Effect::Healed { votes: !scheduler.is_mute() });
    }
}
