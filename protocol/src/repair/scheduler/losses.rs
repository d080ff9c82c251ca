//! Schedules the pulls that a wounded virtual node needs, and suspends its votes on registers until they have ended.

use super::{Pair, RepairScheduler, Standing, Urgency};
use crate::node::NodeId;
use crate::now::Instant;
use crate::repair::BehindCause;
use crate::ring::VNode;

impl RepairScheduler {
    /// Queues urgent pulls of a wounded vnode from all its other replicas, and from the holders of its hints. Returns false
    /// if it has no other replica.
    pub(crate) fn owe(&mut self, vnode: VNode, now: Instant) -> bool {
        self.note_cause(BehindCause::DataLost);
        let places = self.places_of(vnode);
        for place in places.clone() {
            self.change(place, |pair| (pair.standing, pair.is_heard_whole) = (Standing::Owed, false));
            self.want(place, Urgency::Wounded, now);
        }
        self.progress_of(vnode).for_each(|(_, progress)| progress.lacks_only_owed = false);
        self.owe_hints(vnode);
        !places.is_empty()
    }

    /// Stops waiting for some replicas to restore the lost data of `vnode`. `is_gone` selects these replicas.
    pub(crate) fn forgive(&mut self, vnode: VNode, is_gone: impl Fn(NodeId) -> bool) {
        for place in self.places_of(vnode) {
            let Pair { group, source, standing, .. } = self.pairs[place];
            if !is_gone(source) {
                continue;
            }
            self.change(place, |pair| pair.mute_until = None);
            // The cursors of a source that returns would pass its copies of the damaged records.
            if standing == Standing::Owed {
                self.change(place, |pair| (pair.standing, pair.proof, pair.older) = (Standing::Behind, None, None));
                self.forget_progress(|other, node| (other, node) == (group, source), vnode);
            }
        }
    }

    /// Suspends this replica's Paxos voting for `vnode`. Voting resumes once the vnode has been repaired from every
    /// other replica. Only repairs that start at or after `until` count.
    pub(crate) fn mute(&mut self, vnode: VNode, until: Instant) {
        for place in self.places_of(vnode) {
            self.change(place, |pair| pair.mute_until = pair.mute_until.max(Some(until)));
            self.want(place, Urgency::Returned, until);
        }
    }

    /// True if this replica has suspended voting on some of its registers until they are repaired.
    pub(crate) fn is_mute(&self) -> bool {
        0 < self.tally.mute
    }

    /// True if this replica takes part in Paxos for the registers of `vnode`. Its voting is suspended after a data
    /// loss.
    pub(crate) fn votes(&self, vnode: VNode) -> bool {
        !self.is_mute() || self.pairs[self.places_of(vnode)].iter().all(|pair| pair.mute_until.is_none())
    }

    /// Returns the replicas from which a wounded vnode must still be pulled.
    pub(crate) fn owing(&self, vnode: VNode) -> impl Iterator<Item = NodeId> {
        self.pairs[self.places_of(vnode)].iter().filter(|pair| pair.is_owed()).map(|pair| pair.source)
    }
}
