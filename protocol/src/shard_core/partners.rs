//! The exchange of a shard with its partners, which no request starts. [`crate::rollback`] and [`crate::leases`] have the
//! rules.

use bytes::Bytes;

use super::{ShardCore, finish_event};
use crate::causality::Hlc;
use crate::cluster::links::Partner;
use crate::effect::Effects;
use crate::node::PeerShard;
use crate::now::{Instant, Now};
use crate::rollback::state::RollbackCheck;
use crate::shard_state::context::Context;
use crate::wire::peer::PeerMessage;
use crate::{leases, rollback};

impl ShardCore {
    /// Begins the exchange. `saved` comes from [`ShardCore::saved_bounds`]. `has_lost_past` is true if the shard knows
    /// that its log is new or incomplete. Must precede the first event.
    pub fn await_partners(&mut self, now: Instant, partners: &[Partner], saved: Bytes, has_lost_past: bool) {
        let bound = (!has_lost_past).then_some(self.state.clock.bound());
        self.state.rollback = RollbackCheck::begin(bound, saved, partners, now);
        self.state.leases.begin(now);
    }

    /// Returns the message that must be the first on a new link to `peer`.
    pub fn open_link(&mut self, peer: PeerShard) -> PeerMessage {
        self.state.leases.open_link(peer);
        self.state.rollback.open_link(peer)
    }

    /// Sends the partners what is due. Call it a few times a second, when a link has opened, and when
    /// [`ShardCore::durable_bound`] has changed.
    pub fn inform_partners(&mut self, now: Now, partners: &[Partner], effects: &mut Effects) {
        let now = self.state.clock_skew.credible(now);
        let cx = &mut Context { now, members: &self.members, state: &mut self.state, effects };
        if cx.state.repair.is_whole() {
            cx.state.rollback.end_repair(now.instant);
        }
        rollback::announce(partners, &mut self.operations, cx);
        leases::renew(partners, cx);
        finish_event(&mut self.operations, cx);
    }

    /// Records that the node has saved something outside the log, so that the peers notice if a rollback undoes it.
    pub fn log_progress(&mut self, now: Now, effects: &mut Effects) {
        let now = self.state.clock_skew.credible(now);
        Context { now, members: &self.members, state: &mut self.state, effects }.log_progress();
    }

    /// The latest clock bound that is durable in the log.
    #[inline]
    pub fn durable_bound(&self) -> Hlc {
        self.state.clock.bound()
    }

    /// The last clock bound that `peer` has announced, or 0.
    pub fn bound_of(&self, peer: PeerShard) -> Hlc {
        self.state.rollback.received_from(peer)
    }

    /// Encodes the bounds of all peers for the next start.
    pub fn saved_bounds(&self) -> Vec<u8> {
        self.state.rollback.save()
    }

    /// True if the shard has found that it was rolled back, and has not recovered yet. Its node may have forgotten a vote
    /// on the topology.
    #[inline]
    pub fn is_rolled_back(&self) -> bool {
        self.state.rollback.is_rolled_back()
    }
}
