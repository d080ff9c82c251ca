//! Wounds: token ranges in which this replica may have lost data.
//!
//! After a loss, an acknowledged write may survive on only one other replica, and it is unknown which one. This replica
//! therefore serves no reads or writes in a wounded range until it has pulled the range from every other replica. That
//! includes replicas that have lost data themselves.

use std::collections::{BTreeMap, BTreeSet};

use super::RepairState;
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::coordinator::wake;
use crate::effect::Effect;
use crate::limits::DAMAGED_KEYS_MAX;
use crate::node::NodeId;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::ring::{ObjectKey, ReplicaGroup, Token, TokenRange, VNode, VNodeBits};
use crate::view::ClusterView;
use crate::watch::feed::{self, timeline};

/// The token ranges in which this replica may have lost data. Covers only vnodes that have other replicas.
#[derive(Debug, Default)]
pub(crate) struct Wounds {
    ranges: BTreeMap<VNode, Vec<TokenRange>>,
    /// For each wounded vnode (one with lost data), the results of the repair pulls since the loss.
    heard: BTreeMap<VNode, Heard>,
    /// The ranges that were repaired from a replica that had lost data too. They may still lack writes: a write that
    /// was stored on only these two replicas may have been lost on both.
    uncertain: BTreeMap<VNode, Vec<TokenRange>>,
    /// The keys of damaged objects in the store. If repair brings no replacement for such an object, it is removed.
    damaged: BTreeSet<ObjectKey>,
    /// The losses that the store has on record. Those of keys without another replica stay there until an operator
    /// accepts them.
    pub(crate) recorded: Vec<TokenRange>,
}

/// The combined results of the repair sessions that restore a vnode after a data loss.
#[derive(Clone, Copy, Debug, Default)]
struct Heard {
    /// True if one of the replicas that the vnode was pulled from had lost data too.
    is_doubtful: bool,
    /// True if some replica has objects in the vnode. If none has, as in a new cluster, then nothing was lost.
    has_objects: bool,
}

/// A virtual node with a wounded range: a token range in which this replica may have lost data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wounded {
    pub vnode: VNode,
    /// The replicas that the vnode must still be pulled from before this replica serves the wounded range again.
    pub waits_for: Vec<NodeId>,
}

impl Wounds {
    /// True if the token is in a wounded range (one with lost data). The check is fast when there are no such ranges.
    #[inline]
    pub(crate) fn covers(&self, vnode: VNode, token: Token) -> bool {
        !self.ranges.is_empty()
            && self.ranges.get(&vnode).is_some_and(|ranges| ranges.iter().any(|range| range.contains(token)))
    }

    /// True if the vnode has a wounded range (one in which data may be lost).
    pub(crate) fn touch(&self, vnode: VNode) -> bool {
        self.ranges.contains_key(&vnode)
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns the vnodes that have wounded ranges (ranges in which data may be lost).
    pub(crate) fn vnodes(&self) -> impl ExactSizeIterator<Item = VNode> {
        self.ranges.keys().copied()
    }

    /// Returns the ranges that may still lack writes after repair, because the source replica had lost data too. Covers
    /// the repairs since startup.
    pub(crate) fn uncertain(&self) -> &BTreeMap<VNode, Vec<TokenRange>> {
        &self.uncertain
    }

    /// Records the result of a repair session for `vnode`. Does nothing unless the vnode has lost data.
    pub(super) fn on_pulled(&mut self, vnode: VNode, is_whole: bool, has_objects: bool) {
        if self.touch(vnode) {
            let heard = self.heard.entry(vnode).or_default();
            heard.is_doubtful |= !is_whole;
            heard.has_objects |= has_objects;
        }
    }

    /// Marks the range `part` of `vnode` as wounded (data may be lost). The vnode must have other replicas.
    pub(super) fn add(&mut self, vnode: VNode, part: TokenRange) {
        self.ranges.entry(vnode).or_default().push(part);
        // Discard the results of earlier pulls, because the new data loss requires a new pull from every replica.
        self.heard.remove(&vnode);
    }

    /// True if all of `range` is already marked as having lost data. The range must lie within one vnode.
    pub(super) fn cover(&self, bits: VNodeBits, range: &TokenRange) -> bool {
        let known = self.ranges.get(&bits.vnode(range.first)).into_iter().flatten();
        known.into_iter().any(|known| known.first <= range.first && range.last <= known.last)
    }

    /// Returns the tokens of the corrupt objects in `vnode`. Each corrupt object is tracked as a lost range of a single
    /// token.
    pub(super) fn single_tokens(&self, vnode: VNode) -> impl Iterator<Item = Token> {
        let ranges = self.ranges.get(&vnode).into_iter().flatten();
        ranges.filter(|range| range.first == range.last).map(|range| range.first)
    }

    /// Removes `key` from the damaged keys, because a write has replaced its object.
    #[inline]
    pub(crate) fn replace(&mut self, key: &ObjectKey) {
        if !self.damaged.is_empty() {
            self.damaged.remove(key);
        }
    }

    /// Keeps a vnode's lost ranges only if `owe` returns true for it. `owe` must tell whether the vnode has other
    /// replicas; without them, the loss cannot be repaired.
    pub(super) fn keep(&mut self, mut owe: impl FnMut(VNode) -> bool) {
        self.ranges.retain(|vnode, _| owe(*vnode));
    }
}

/// Handles a successful repair pull of `vnode`. If the vnode has been pulled from every other replica, its ranges with
/// lost data (wounds) count as repaired. `was_non_voting` is true if Paxos voting on some registers was suspended
/// before the pull.
pub(super) fn pulled(vnode: VNode, was_non_voting: bool, cx: &mut Context<'_>) {
    let repair = &mut cx.state.repair;
    let is_whole = repair.rounds.owing(vnode).next().is_none() || is_planted(Planted::HealedAfterOne);
    if is_whole && let Some(ranges) = repair.wounds.ranges.remove(&vnode) {
        cx.state.stats.vnodes_healed += 1;
        let heard = repair.wounds.heard.remove(&vnode).unwrap_or_default();
        if heard.is_doubtful && heard.has_objects {
            probe::reach(Probe::HealedFromWoundedSource);
            repair.wounds.uncertain.insert(vnode, ranges);
            cx.state.stats.heals_uncertain += 1;
        }
        clean_up(cx);
        conclude(cx);
    } else if was_non_voting && !cx.state.repair.rounds.is_mute() {
        conclude(cx);
    }
}

/// Accepts the data loss in `vnode`: stops waiting for its unreachable replicas. The vnode is served again once it has
/// been repaired from the reachable ones.
pub(super) fn accept(vnode: VNode, cx: &mut Context<'_>) {
    let state = &mut *cx.state;
    let was_non_voting = state.repair.rounds.is_mute();
    state.repair.rounds.forgive(vnode, |source| state.reach.owner(source, vnode).is_none());
    pulled(vnode, was_non_voting, cx);
}

/// Deletes the corrupt objects that repair could not replace, because no other replica has them or they were hints.
/// Skips vnodes that still await repair.
fn clean_up(cx: &mut Context<'_>) {
    if cx.state.durability.check_append(true).is_err() {
        return; // Later reads find them again.
    }
    let bits = cx.state.view.ring.bits();
    let Wounds { ranges, damaged, .. } = &cx.state.repair.wounds;
    let damaged = damaged.iter().filter(|key| !ranges.contains_key(&bits.vnode(key.token())));
    for key in damaged.cloned().collect::<Vec<_>>() {
        let has_others = |group: &ReplicaGroup| 1 < cx.state.view.placement(*group).ring.count();
        if let Some(group) = cx.state.group(&key).filter(has_others) {
            probe::reach(Probe::DamagedObjectRemoved);
            cx.remove(group, &key);
        }
    }
}

/// Emits `Healed` if all ranges with lost data have been repaired. The persisted list of those ranges can then be
/// deleted.
pub(super) fn conclude(cx: &mut Context<'_>) {
    let RepairState { wounds, rounds, .. } = &cx.state.repair;
    if wounds.is_whole() {
        cx.effects.push(Effect::Healed { votes: !rounds.is_mute() });
    }
}

/// Handles the store's report of corrupt ranges and keys. Most reports repeat known damage, because repair reads the
/// corrupt local objects again.
pub(crate) fn met(ranges: &[TokenRange], keys: Vec<ObjectKey>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let bits = cx.state.view.ring.bits();
    let wounds = &mut cx.state.repair.wounds;
    let room = DAMAGED_KEYS_MAX.saturating_sub(wounds.damaged.len());
    let known = wounds.damaged.len();
    wounds.damaged.extend(keys.into_iter().take(room));
    // Ignore single-token ranges here. Each stands for one corrupt key, and the `keys` are checked separately.
    let is_known = |range: &TokenRange| range.first == range.last || wounds.cover(bits, range);
    if known < wounds.damaged.len() || !ranges.iter().all(is_known) {
        found(ranges, operations, cx);
    }
    clean_up(cx);
}

/// Handles a data loss detected at run time. Marks `ranges` as needing repair, and ends or restarts the affected
/// operations. The shard also takes a new writer ID, because it may have forgotten versions and Paxos promises made
/// under the old one.
pub(crate) fn found(ranges: &[TokenRange], operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.clock.renew_actor(cx.now);
    let state = &mut *cx.state;
    state.repair.wound(&state.view, ranges, cx.now.instant);
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        let wounds = &cx.state.repair.wounds;
        match operations.get_mut(ticket) {
            Some(Operation::Pull(pull)) if wounds.touch(pull.group().vnode) => {
                super::pull::fail(ticket, operations, cx);
            }
            // An operation without a `plan` (its replicas and quorum) serves a peer's request. There are few of those,
            // so end them all without checking their vnode.
            Some(operation) if operation.plan().is_none_or(|plan| wounds.touch(plan.group.vnode)) => {
                wake::lost(ticket, operations, cx);
            }
            Some(_) | None => {}
        }
    }
    crate::watch::serve::restart_all(operations, cx);
    let vnodes: Vec<VNode> = timeline::vnodes_of(ranges, cx.state.view.ring.bits()).collect();
    feed::serve::filled(&vnodes, operations, cx);
    conclude(cx);
    super::proceed(operations, cx);
}

impl RepairState {
    /// Returns the wounded vnodes (those with lost data), each with the replicas from which it must still be pulled.
    pub(crate) fn wounded(&self) -> impl Iterator<Item = Wounded> {
        self.wounds.vnodes().map(|vnode| {
            let mut waits_for: Vec<NodeId> = self.rounds.owing(vnode).collect();
            // Remove duplicates, because a source replica is listed once for each replica group of the vnode.
            waits_for.sort_unstable();
            waits_for.dedup();
            Wounded { vnode, waits_for }
        })
    }

    /// True if this replica has no wounds (ranges with lost data) and votes on all its registers.
    pub(crate) fn is_whole(&self) -> bool {
        self.wounds.is_whole() && !self.rounds.is_mute()
    }

    /// True if other replicas may conclude from a pull of `group` that they have all that this replica ever stored.
    ///
    /// That is false while a loss of an only copy is not accepted. The group then does not move to other nodes, which
    /// would report the lost keys as absent.
    pub(super) fn is_intact_source(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        let tokens = view.ring.bits().tokens(group.vnode);
        let is_only_copy = group.copies.ring.min(view.ring.copies_max()) == 1 && view.is_present(group);
        let has_loss =
            || self.wounds.recorded.iter().any(|lost| lost.first <= tokens.last && tokens.first <= lost.last);
        let lacks_only_copy = is_only_copy && has_loss() && !is_planted(Planted::SoleLossMoves);
        !self.wounds.touch(group.vnode) && !lacks_only_copy
    }

    /// True if this replica has suspended voting on some of its registers until they are repaired.
    pub(crate) fn is_non_voting(&self) -> bool {
        self.rounds.is_mute()
    }

    /// True if this replica may vote in Paxos rounds for the key at `token`.
    pub(crate) fn votes(&self, group: super::ReplicaGroup, token: Token) -> bool {
        !self.is_recovering(group, token) && self.rounds.votes(group.vnode)
    }

    /// True if this replica must not serve some keys of the group, because it has lost data there that repair has not
    /// restored yet.
    pub(crate) fn is_recovering_in(&self, group: ReplicaGroup) -> bool {
        1 < group.copies.most() && self.wounds.touch(group.vnode) && !is_planted(Planted::WoundedAnswers)
    }

    /// True if this replica must not serve the key at `token`, because it may have lost data in that range and other
    /// nodes have copies.
    #[inline]
    pub(crate) fn is_recovering(&self, group: ReplicaGroup, token: Token) -> bool {
        1 < group.copies.most() && self.wounds.covers(group.vnode, token) && !is_planted(Planted::WoundedAnswers)
    }
}
