//! Schedules the comparisons that an operator or a scrub requests.

use super::{Audit, Pair, RepairScheduler, Urgency};
use crate::node::NodeId;
use crate::now::Instant;

impl RepairScheduler {
    /// Queues the full comparisons that an operator requests, optionally limited to one replication factor (`copies`)
    /// or one `source`.
    pub(crate) fn ask(&mut self, copies: Option<u8>, source: Option<NodeId>, now: Instant) {
        for place in 0..self.pairs.len() {
            let Pair { group, source: other, .. } = self.pairs[place];
            if copies.is_none_or(|copies| group.copies.ring == copies) && source.is_none_or(|source| source == other) {
                self.ask_pair(place, now);
            }
        }
    }

    /// Queues a comparison of one pair from its first token.
    pub(super) fn ask_pair(&mut self, place: usize, now: Instant) {
        self.change(place, |pair| (pair.is_asked, pair.asks) = (true, pair.asks.wrapping_add(1)));
        let Pair { group, source, .. } = self.pairs[place];
        self.progress.entry((group, source)).and_modify(|progress| progress.audit = Audit::Unbegun);
        self.want(place, Urgency::Asked, now);
    }

    /// Cancels the comparisons that operators have asked for, except those that are needed anyway.
    pub(crate) fn stop_asked(&mut self) {
        for place in 0..self.pairs.len() {
            if self.change(place, |pair| core::mem::take(&mut pair.is_asked) && pair.is_pulled()) {
                self.unqueue(place);
            }
        }
    }
}
