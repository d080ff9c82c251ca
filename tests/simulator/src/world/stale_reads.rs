//! Recognises the one exception to W = ALL with R = 1: a node that has missed the move of its keys, and cannot reach a
//! member that knows of it, answers from its old copy. After a start it first waits for such a member.

use core::time::Duration;

use rondo_protocol::limits::FIRST_CONTACT_AWAITED_FOR;
use rondo_protocol::now::Instant;

use super::World;
use crate::fault::Seat;
use crate::history::{Key, OpId};

/// The part of a restarted node's wait that the request's way to the node may have used up.
const TRAVEL_TIME_MAX: Duration = Duration::from_millis(10);

impl World {
    /// Whether the exception applies to `seat` and `key` at this moment, if the node has waited.
    pub(super) fn is_cut_off(&self, seat: Seat, key: Key) -> bool {
        let reaches = |other: Seat| {
            let is_open = !self.network.is_closed(seat, other) && !self.network.is_closed(other, seat);
            is_open && self.has_link(seat, other, key)
        };
        let knows_move =
            |other: &Seat| self.nodes[other.0].shards().iter().any(|shard| self.ring_epoch <= shard.core().epoch());
        let has_missed_move = self.nodes[seat.0].shards().iter().any(|shard| shard.core().epoch() < self.ring_epoch);
        has_missed_move && !self.cluster.seats().filter(|other| *other != seat).filter(knows_move).any(reaches)
    }

    /// Whether `seat` has answered the read `id` without the wait that follows its start. A peer that has missed the move
    /// too ends that wait.
    pub(super) fn has_skipped_wait(&self, seat: Seat, id: OpId) -> bool {
        let (read, node) = (self.history.operation(id), &self.nodes[seat.0]);
        let wait = FIRST_CONTACT_AWAITED_FOR.min((read.until - read.started) / 2).saturating_sub(TRAVEL_TIME_MAX);
        let is_behind =
            |other: &Seat| self.nodes[other.0].shards().iter().any(|shard| shard.core().epoch() < self.ring_epoch);
        let has_peer = self.cluster.seats().filter(is_behind).any(|other| self.has_link(seat, other, read.key));
        let has_restarted = read.started < node.true_instant(Instant(0));
        self.now() < node.true_instant(Instant(0)) + wait && !has_peer && !has_restarted
    }

    fn has_link(&self, seat: Seat, other: Seat, key: Key) -> bool {
        let index = usize::from(self.cluster.owning_shard(seat, &key.object_key()).0);
        let mut links =
            self.nodes[seat.0].shards().get(index).into_iter().flat_map(|shard| shard.driver.links().states());
        links.any(|state| state.peer.node == self.cluster.id(other) && state.link.is_some() && state.is_up)
    }
}
