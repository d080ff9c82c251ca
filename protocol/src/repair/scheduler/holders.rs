//! Schedules the pulls from nodes that hold hints or a former copy of a group, without being its replicas.
//!
//! ```text
//! the holder offers ──► queued ──► running ──succeeded──► remembered (`hint_holders`)
//!                         ▲          │ failed                 │ this replica loses data
//!                         ╰── owed ──╯                        │
//!                         ╰──── owed (`hints_owed`) ◄─────────╯
//! ```
//! A holder repeats its offer, so a failed pull needs no retry. The exception is a pull that is *owed*: this replica has
//! fetched those hints once and may have lost them, and their holder does not offer them again.

use super::pair::Pair;
use super::{Duty, PullTask, RepairScheduler, Urgency};
use crate::limits::{HINT_OFFERS_MAX, PULL_AGAIN_AFTER, PULL_PATIENCE_MAX};
use crate::node::NodeId;
use crate::now::Instant;
use crate::repair::cursors::HolderCursor;
use crate::ring::{ReplicaGroup, VNode};

impl RepairScheduler {
    /// Queues a pull of the hints that `holder` keeps for this node in `group`.
    pub(crate) fn offered(&mut self, group: ReplicaGroup, holder: NodeId) {
        // Use a constant due time, so that a repeated offer of the same hints does not add a second queue entry.
        self.offer_at(group, holder, Instant(0));
    }

    /// Queues that pull for the time `at`. An offer beyond the limit is dropped, because the holder repeats it.
    pub(super) fn offer_at(&mut self, group: ReplicaGroup, holder: NodeId, at: Instant) {
        if self.queue.len() < self.pairs.len() + HINT_OFFERS_MAX {
            self.queue.insert((Urgency::Hints, at, Duty::Hints(group, holder)));
        }
    }

    /// True if hints are being pulled. One such pull has a place of its own, because a hint may be the only copy of a write.
    pub(crate) fn is_pulling_hints(&self) -> bool {
        !self.running_hints.is_empty()
    }

    /// When the next pull of hints is due.
    pub(crate) fn next_hints_at(&self) -> Option<Instant> {
        self.first_of(Urgency::Hints).map(|(_, at, _)| at)
    }

    /// Starts the next pull of hints that is due, regardless of more urgent pulls.
    pub(crate) fn next_hints(&mut self, now: Instant) -> Option<PullTask> {
        loop {
            let entry = self.first_of(Urgency::Hints)?;
            let (_, due_at, duty) = entry;
            if now < due_at {
                return None;
            }
            self.queue.remove(&entry);
            if let Duty::Hints(group, holder) = duty
                && let Some(task) = self.start_hints(group, holder, now)
            {
                return Some(task);
            }
        }
    }

    /// Starts a pull from `holder`. Returns `None` if it runs already. A second one would cancel the holder's scan for the first.
    pub(super) fn start_hints(&mut self, group: ReplicaGroup, holder: NodeId, now: Instant) -> Option<PullTask> {
        let is_new = self.running_hints.insert((group, holder));
        if !is_new {
            return None;
        }
        if HINT_OFFERS_MAX <= self.hint_holders.len() {
            self.hint_holders.pop_first();
        }
        self.hint_holders.insert((group, holder));
        // A holder has no pair of its own, so the task starts from the latest of the group's replicas.
        let since = self.pairs_of(group).map(|pair| pair.since).max().unwrap_or_default();
        let position = self.holder_cursors.get(&(group, holder)).map(|HolderCursor(position)| *position);
        let task = Pair::new(group, holder, since).start(Urgency::Hints, now);
        // No other node has these hints, so giving up early would gain nothing.
        Some(PullTask { may_fill: false, position, patience: PULL_PATIENCE_MAX, ..task })
    }

    /// Records the end of an attempt to fetch hints. Schedules a retry if it failed and the hints are needed to recover
    /// from a data loss.
    pub(crate) fn hints_ended(&mut self, task: PullTask, is_pulled: bool, now: Instant) {
        let PullTask { group, source, .. } = task;
        self.running_hints.remove(&(group, source));
        if is_pulled {
            self.hints_owed.remove(&(group, source));
        } else if self.hints_owed.contains(&(group, source)) {
            self.queue.insert((Urgency::Hints, now + PULL_AGAIN_AFTER, Duty::Hints(group, source)));
        }
    }

    /// Queues pulls of all hints that this replica has fetched for `vnode`, where it has lost data.
    pub(super) fn owe_hints(&mut self, vnode: VNode) {
        self.holder_cursors.retain(|(group, _), _| group.vnode != vnode);
        let holders: Vec<_> = self.hint_holders.extract_if(.., |(group, _)| group.vnode == vnode).collect();
        self.forget_progress(|group, source| holders.contains(&(group, source)), vnode);
        for (group, holder) in holders {
            if self.hints_owed.len() < HINT_OFFERS_MAX {
                self.hints_owed.insert((group, holder));
            }
            self.offered(group, holder);
        }
    }
}
