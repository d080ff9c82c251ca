//! Builds the scheduler's pairs for a cluster view, and keeps what is still true of the former ones.
//!
//! A pair whose group keeps its replicas stays as it is, so a step of a move costs only the groups that it moves. Every
//! other pair is pulled again, by its cursor if it has one.

use super::pair::{NextPull, Pair, Standing};
use super::places::VNodeEnds;
use super::{BehindCause, Duty, PullTask, RepairScheduler, Tally, Urgency};
use crate::limits::{CURSOR_INTERVAL, REPAIR_INTERVAL};
use crate::node::NodeId;
use crate::now::Instant;
use crate::repair::cursors::{HolderCursor, KnownCursor, PartialCursor, PullPosition, ReplicaCursor};
use crate::repair::messages::RepairCursor;
use crate::repair::view_change::ViewChange;
use crate::ring::{ReplicaGroup, VNode};
use crate::ticket::Lsn;
use crate::view::ClusterView;

impl RepairScheduler {
    /// Creates the scheduler of a shard with the virtual nodes `own`, and queues a pull for each pair.
    pub(in crate::repair) fn new(view: &ClusterView, own: impl Iterator<Item = VNode>) -> RepairScheduler {
        let mut scheduler = RepairScheduler::default();
        scheduler.set_pairs(view, pairs_of(view, own, Lsn(0)), Instant(0));
        (0..scheduler.pairs.len()).for_each(|place| scheduler.want(place, Urgency::Returned, Instant(0)));
        scheduler
    }

    /// Adapts the pairs to a new view. `fills` are the only pulls that still run in groups that change. `appended` is the
    /// end of the local log.
    pub(in crate::repair) fn adopt(
        &mut self,
        change: &ViewChange<'_>,
        own: impl Iterator<Item = VNode>,
        fills: &[PullTask],
        appended: Lsn,
        now: Instant,
    ) {
        let view = change.view;
        let former = |group, source| self.place(group, source).map(|place| &self.pairs[place]);
        let mute: Vec<_> = self.pairs.iter().filter_map(|pair| Some((pair.group.vnode, pair.mute_until?))).collect();
        let mut pairs = pairs_of(view, own, appended);
        let mut wanted = Vec::new();
        for (place, pair) in pairs.iter_mut().enumerate() {
            let Pair { group, source, .. } = *pair;
            if change.keeps(group)
                && let Some(kept) = former(group, source)
            {
                *pair = Pair { next: NextPull::Unplanned, ..*kept };
                let next =
                    if kept.next == NextPull::PutOff { NextPull::Due(Urgency::Returned, now) } else { kept.next };
                wanted.push((place, next));
                continue;
            }
            let earlier = || change.origins(group).map(|was| former(was, source));
            pair.proof = self.carried_proof(change, change.origins(group), source);
            if pair.proof.is_none() || change.is_regrouped {
                let older = change.origins(group).filter(|was| change.before.is_present_at(*was, source));
                pair.older = self.carried_proof(change, older, source).map(|proof| PartialCursor(proof.cursor));
            }
            pair.since = earlier().flatten().map(|was| was.since).min().unwrap_or(appended);
            pair.is_asked = earlier().flatten().any(|was| was.is_asked);
            pair.is_running = fills.iter().any(|fill| (fill.group, fill.source) == (group, source));
            pair.is_filled = former(group, source).is_some_and(|was| was.is_filled && change.keeps_replicas(group));
            // A replica of the next ring alone has nothing to give until it is filled.
            if !view.is_present_at(group, source) && !pair.is_asked {
                pair.standing = Standing::Pulled;
            }
            let was_pulled = earlier().next().is_some() && earlier().all(|was| was.is_some_and(|was| was.is_pulled()));
            let urgency = if was_pulled && !view.is_to_change(group) { Urgency::Round } else { Urgency::Returned };
            if !pair.is_pulled() && !pair.is_running {
                wanted.push((place, NextPull::Due(urgency, now)));
            }
        }
        wanted.retain(|(_, next)| *next != NextPull::Unplanned);
        if !wanted.is_empty() && !self.pairs.is_empty() {
            self.note_cause(BehindCause::ReplicasChanged);
        }
        self.adopt_holders(change);
        self.adopt_progress(change);
        self.outside_coordinators.retain(|peer| view.ring.node(peer.node).is_some());
        self.checks.unreachable.retain(|peer, _| view.ring.node(peer.node).is_some());
        self.log_ends.retain(|peer, _| view.ring.node(peer.node).is_some());
        self.set_pairs(view, pairs, now);
        self.queue_all(wanted);
        for (vnode, until) in mute {
            vnode.parts(change.split).for_each(|vnode| self.mute(vnode, until));
        }
        self.plan_checks(now);
    }

    /// Ends `task`, whose source is a replica of the next ring alone, and returns true. Returns false if a loss or an
    /// operator needs that pull, or if the source is no replica at all.
    ///
    /// Such a source issues no cursor, so the pull would compare all keys. Each acknowledged write is also at a current
    /// replica or in a hint, and the pair is pulled when the step ends.
    pub(in crate::repair) fn skip_coming(&mut self, task: PullTask, now: Instant) -> bool {
        let is_needed = |pair: &Pair| pair.is_owed() || pair.is_asked || pair.mute_until.is_some();
        let is_skipped = self.place_of_task(task).is_some_and(|place| !is_needed(&self.pairs[place]));
        if is_skipped {
            self.ended(task, true, now);
        }
        is_skipped
    }

    /// Keeps the cursors and duties for nodes that hold objects of this shard's groups without being their replicas.
    fn adopt_holders(&mut self, change: &ViewChange<'_>) {
        let view = change.view;
        let is_holder = |group: ReplicaGroup, node: NodeId| {
            view.replicas(group).all(|replica| replica != node)
                && view.is_replica(group)
                && view.ring.node(node).is_some()
        };
        let successors = |(group, node): &(ReplicaGroup, NodeId)| {
            let node = *node;
            change.successors(*group).filter(move |group| is_holder(*group, node)).map(move |group| (group, node))
        };
        let known = self.proofs().map(|(group, source, _)| (group, source)).chain(self.holder_cursors.keys().copied());
        let cursor = |(group, node)| (group, node, self.carried_holder_cursor(change, group, node));
        let cursors: Vec<_> = known.flat_map(|known| successors(&known)).map(cursor).collect();
        self.holder_cursors.clear();
        for (group, node, cursor) in cursors {
            self.set_holder_cursor(group, node, cursor);
        }
        self.hint_holders = self.hint_holders.iter().flat_map(successors).collect();
        self.hints_owed = self.hints_owed.iter().flat_map(successors).collect();
        let offer = |(.., duty): (Urgency, Instant, Duty)| match duty {
            Duty::Hints(group, holder) => Some((group, holder)),
            Duty::Pair(_) => None,
        };
        let offers: Vec<_> = core::mem::take(&mut self.queue).into_iter().filter_map(offer).collect();
        let offers = offers.iter().flat_map(successors).chain(self.hints_owed.iter().copied());
        self.queue = offers.map(|(group, holder)| (Urgency::Hints, Instant(0), Duty::Hints(group, holder))).collect();
    }

    /// The proof for `source` that covers all keys of the groups `origins` of the former view. A holder's cursor never
    /// becomes one.
    fn carried_proof(
        &self,
        change: &ViewChange<'_>,
        origins: impl Iterator<Item = ReplicaGroup>,
        source: NodeId,
    ) -> Option<ReplicaCursor> {
        let proofs = origins.map(|was| self.proof(was, source).map(|proof| (proof.cursor, proof.own)));
        earliest(proofs).map(|(cursor, own)| ReplicaCursor { cursor: change.carried(cursor), own })
    }

    /// The cursor for `holder` that covers all keys of `group` of the new view. The holder may have been a replica.
    fn carried_holder_cursor(
        &self,
        change: &ViewChange<'_>,
        group: ReplicaGroup,
        holder: NodeId,
    ) -> Option<HolderCursor> {
        let positions = change.origins(group).map(|was| self.known_cursor(was, holder).map(KnownCursor::position));
        let (cursor, naming) = earliest(positions.map(|known| known.map(|known| (known.cursor, known.naming))))?;
        Some(HolderCursor(PullPosition { cursor: change.carried(cursor), naming }))
    }

    /// Queues pairs of which none is queued or put off. It builds the queue at once, without a search for each.
    fn queue_all(&mut self, wanted: Vec<(usize, NextPull)>) {
        let entry = |(place, next): (usize, NextPull)| {
            let pair = &mut self.pairs[place];
            debug_assert!(pair.next == NextPull::Unplanned, "{pair:?}");
            pair.next = match next {
                NextPull::Due(_, at) if pair.is_owed() => NextPull::Due(Urgency::Wounded, at),
                NextPull::Due(..) | NextPull::Waiting(..) | NextPull::Unplanned | NextPull::PutOff => next,
            };
            pair.queued().map(|(urgency, at)| (urgency, at, Duty::Pair(place as u32)))
        };
        self.queue = wanted.into_iter().filter_map(entry).chain(core::mem::take(&mut self.queue)).collect();
    }

    /// Replaces the pairs, of which none may be queued.
    fn set_pairs(&mut self, view: &ClusterView, pairs: Vec<Pair>, now: Instant) {
        if self.pairs.is_empty() {
            self.round_at = now + REPAIR_INTERVAL;
            self.cursor_round_at = now + CURSOR_INTERVAL;
        }
        self.tally = pairs.iter().map(Pair::tally).fold(Tally::default(), Tally::and);
        self.vnode_ends = VNodeEnds::of(&pairs);
        self.pairs = pairs;
        self.bits = view.ring.bits();
        let vnodes = || self.pairs.chunk_by(|one, other| one.group.vnode == other.group.vnode);
        let present = vnodes().filter(|pairs| pairs.iter().any(|pair| view.is_present(pair.group))).count();
        self.vnodes = (present, vnodes().count());
    }
}

/// The pairs of the virtual nodes `own`, sorted by group. `since` is the end of the local log.
fn pairs_of(view: &ClusterView, own: impl Iterator<Item = VNode>, since: Lsn) -> Vec<Pair> {
    let (mut pairs, factors) = (Vec::new(), view.copies().collect::<Vec<_>>());
    let groups = own.flat_map(|vnode| factors.iter().map(move |copies| ReplicaGroup { vnode, copies: *copies }));
    let groups: Vec<ReplicaGroup> = groups.filter(|group| view.is_replica(*group)).collect();
    // A pair is large, so growing the list would copy and touch megabytes.
    pairs.reserve_exact(groups.iter().map(|group| view.replicas(*group).count() - 1).sum());
    for (turn, group) in groups.into_iter().enumerate() {
        let first = pairs.len();
        pairs
            .extend(view.replicas(group).filter(|node| *node != view.me).map(|source| Pair::new(group, source, since)));
        // The first source fills the group, so the sources take turns in being first.
        let others = &mut pairs[first..];
        others.rotate_left(turn / factors.len() % others.len().max(1));
    }
    pairs
}

/// The earliest of some cursors, and the least of the values that go with them. `None` unless all exist, and are of one
/// history.
fn earliest<T: Ord>(mut known: impl Iterator<Item = Option<(RepairCursor, T)>>) -> Option<(RepairCursor, T)> {
    let first = known.next()??;
    known.try_fold(first, |(cursor, value), other| {
        let (other, other_value) = other?;
        cursor.is_of_history(other).then(|| (cursor.at(cursor.upto.min(other.upto)), value.min(other_value)))
    })
}
