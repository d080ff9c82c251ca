//! The identity of a peer's request, which its answer repeats.

use crate::causality::VersionVector;
use crate::node::PeerShard;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// The answer to a read whose deadline has passed. The coordinator counts answers to tell how late a replica is, so it
/// needs one. It may arrive just before the coordinator's own timer, so it is the refusal of that timer.
pub(crate) const ABANDONED: Refusal = Refusal::NotEnoughReplicas;

/// Identifies a peer's request by its sender, its topology epoch and its `ticket`, the ID of the operation on the
/// sender.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerRequest {
    pub(crate) peer: PeerShard,
    pub(crate) ticket: Ticket,
    pub(crate) epoch: u64,
}

impl PeerRequest {
    /// True if the request was sent in an older topology epoch than the current one. Such a request must be refused,
    /// and is counted in the statistics.
    pub(crate) fn is_outdated(self, cx: &mut Context<'_>) -> bool {
        let is_outdated = self.epoch < cx.members.epoch();
        cx.state.replica_counters.epoch_refused += u64::from(is_outdated);
        is_outdated
    }

    /// Acknowledges or refuses a replicated object.
    pub(crate) fn reply(self, outcome: Result<(), Refusal>, cx: &mut Context<'_>) {
        let outcome = if self.is_outdated(cx) { Err(Refusal::EpochTooOld) } else { outcome };
        cx.state.replica_counters.busy += u64::from(outcome == Err(Refusal::Busy));
        cx.send_back(self.peer, PeerMessage::Replicated { ticket: self.ticket, outcome });
    }

    /// Answers that a replicated object does not replace all of the versions `seen`.
    #[cold]
    pub(crate) fn report_conflict(self, seen: &VersionVector, cx: &mut Context<'_>) {
        cx.send_back(self.peer, PeerMessage::WriteConflict { ticket: self.ticket, seen: seen.entries().collect() });
    }
}
