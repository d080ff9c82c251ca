//! The Paxos acceptor: a replica's role in the consensus on a register.
//!
//! A replica makes each promise and each accepted record durable before it answers, and never breaks a promise. A
//! replica that has lost stored data does not vote until it is repaired.

use super::vote::Vote;
use super::voting::{Ask, Asker, Voting};
use crate::deadline::Deadline;
use crate::key_queue;
use crate::limits::PEER_WAIT_MAX;
use crate::operations::in_flight::{InFlight, Operation};
use crate::replica::peer_request::{ABANDONED, PeerRequest};
use crate::ring::{ObjectKey, ReplicaGroup};
use crate::shard_state::context::Context;
use crate::topology::site::SiteRole;
use crate::view::ConflictPolicy;
use crate::wire::reply::Refusal;

/// Answers a peer's read, unless the peer has stopped waiting for it.
pub(crate) fn read(
    question: PeerRequest,
    key: ObjectKey,
    is_whole: bool,
    deadline: Deadline,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if deadline.instant(cx.now.instant).is_some_and(|deadline| deadline <= cx.now.instant) {
        cx.state.replica_counters.reads_abandoned += 1;
        return Asker::Peer(question).reply(Vote::Refused(ABANDONED), cx);
    }
    begin(Asker::Peer(question), key, Ask::Read { is_whole }, operations, cx);
}

pub(crate) fn begin(asker: Asker, key: ObjectKey, ask: Ask, operations: &mut InFlight, cx: &mut Context<'_>) {
    if !matches!(ask, Ask::Read { .. }) {
        cx.state.standby.on_vote_asked(cx.now.instant);
    }
    match admit(asker, &key, &ask, operations, cx) {
        Err(refusal) => asker.reply(Vote::Refused(refusal), cx),
        Ok(group) => {
            let voting = Voting { asker, key, group, ask, vote: Vote::Nothing };
            let ticket = operations.insert(Operation::Voting(voting), Some(cx.now.instant + PEER_WAIT_MAX));
            key_queue::begin(ticket, operations, cx);
        }
    }
}

fn admit(
    asker: Asker,
    key: &ObjectKey,
    ask: &Ask,
    operations: &InFlight,
    cx: &mut Context<'_>,
) -> Result<ReplicaGroup, Refusal> {
    let (keyspace, group) = cx.members.place(key.borrowed()).ok_or(Refusal::UnknownKeyspace)?;
    if keyspace.policy != ConflictPolicy::Register {
        return Err(Refusal::OtherPolicy);
    }
    if !cx.members.view().is_replica(group) {
        return Err(Refusal::BadRequest);
    }
    if let (Asker::Peer(PeerRequest { peer, .. }), Ask::Prepare { .. } | Ask::Accept(_)) = (asker, ask)
        && !cx.members.view().replicas(group).any(|replica| replica == peer.node)
    {
        cx.note_outside_coordinator(peer);
    }
    asker.check_epoch(cx)?;
    let view = cx.members.view();
    let may_vote = view.site.role == SiteRole::Primary || cx.state.standby.is_in_grace(view, cx.now.instant);
    if !may_vote && !matches!(ask, Ask::Read { .. }) {
        return Err(Refusal::Busy);
    }
    // A promise for a ballot in the future would lock all other coordinators out of the key.
    if matches!(ask, Ask::Prepare { ballot, .. } if cx.state.clock_skew.is_in_future(ballot.dot.hlc, cx.now)) {
        return Err(Refusal::ClockSkew);
    }
    if !cx.state.local_replica().votes(group, key.token()) {
        return Err(Refusal::Unreadable);
    }
    if operations.has_room_for_write(ask.bytes()) { Ok(group) } else { Err(Refusal::Busy) }
}
