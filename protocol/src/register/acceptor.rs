//! The Paxos acceptor: a replica's role in the consensus on a register.
//!
//! A replica makes each promise and each accepted record durable before it answers, and never breaks a promise. A
//! replica that has lost stored data does not vote until it is repaired.

use super::RegisterRecord;
use super::vote::Vote;
use crate::causality::Ballot;
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation, Progress};
use crate::event::LoadResult;
use crate::key_queue;
use crate::limits::PEER_WAIT_MAX;
use crate::object::EncodedObject;
use crate::planted::{Planted, is_planted};
use crate::replica::PeerRequest;
use crate::ring::{ObjectKey, ReplicaGroup};
use crate::ticket::{Lsn, Ticket};
use crate::view::ConflictPolicy;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// A Paxos request from a register's coordinator to a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ask {
    /// Reads the register: its full stored state if `is_whole` is true, otherwise only its accepted ballot.
    Read { is_whole: bool },
    /// Asks for a promise to accept nothing below this ballot, and for the stored record.
    Prepare(Ballot),
    /// Asks the replica to accept and store this record.
    Accept(EncodedObject),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Asker {
    Peer(PeerRequest),
    /// The coordinator runs on this same shard. The fields are its operation ID and its topology epoch.
    Own(Ticket, u64),
}

/// A Paxos request that this replica is serving.
#[derive(Debug)]
pub(crate) struct Voting {
    asker: Asker,
    key: ObjectKey,
    group: ReplicaGroup,
    ask: Ask,
    /// The vote to send, held back until the record that it depends on is durable.
    vote: Vote,
}

pub(crate) fn begin(asker: Asker, key: ObjectKey, ask: Ask, operations: &mut InFlight, cx: &mut Context<'_>) {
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
    let (keyspace, group) = cx.state.place(key.borrowed()).ok_or(Refusal::UnknownKeyspace)?;
    if keyspace.policy != ConflictPolicy::Register {
        return Err(Refusal::OtherPolicy);
    }
    if !cx.state.view.is_replica(group) {
        return Err(Refusal::BadRequest);
    }
    if let (Asker::Peer(PeerRequest { peer, .. }), Ask::Prepare(_) | Ask::Accept(_)) = (asker, ask)
        && !cx.state.view.replicas(group).any(|replica| replica == peer.node)
    {
        cx.state.repair.rounds.note_outside_coordinator(peer);
    }
    asker.check_epoch(cx)?;
    if !cx.state.repair.votes(group, key.token()) {
        return Err(Refusal::Unreadable);
    }
    if operations.has_room_for_write(ask.bytes()) { Ok(group) } else { Err(Refusal::Busy) }
}

impl Ask {
    fn bytes(&self) -> usize {
        match self {
            Ask::Accept(record) => record.bytes().len(),
            Ask::Read { .. } | Ask::Prepare(_) => 0,
        }
    }
}

impl Asker {
    /// Refuses a Paxos request whose topology epoch differs from this replica's, even if the request's epoch is newer.
    /// Promises and acceptances count only in the epoch of the request.
    fn check_epoch(self, cx: &Context<'_>) -> Result<(), Refusal> {
        let (Asker::Peer(PeerRequest { epoch, .. }) | Asker::Own(_, epoch)) = self;
        if epoch == cx.state.view.epoch { Ok(()) } else { Err(Refusal::EpochTooOld) }
    }

    fn reply(self, vote: Vote, cx: &mut Context<'_>) {
        match self {
            Asker::Peer(PeerRequest { peer, ticket, .. }) => cx.send_back(peer, PeerMessage::RegVote { ticket, vote }),
            Asker::Own(ticket, epoch) => cx.state.registers.votes.push((ticket, epoch, vote)),
        }
    }
}

impl Voting {
    /// The bytes of the proposed record that this operation holds in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.ask.bytes()
    }

    pub(crate) fn key(&self) -> &ObjectKey {
        &self.key
    }

    /// Decides the vote, and appends the register's record to the log if the request changes it.
    pub(crate) fn apply(&mut self, ticket: Ticket, current: Option<&mut LoadResult>, cx: &mut Context<'_>) -> Progress {
        // Check the epoch and this replica's right to vote again, because both may have changed while the key was being
        // loaded.
        if let Err(refusal) = self.asker.check_epoch(cx) {
            return self.refuse(refusal, cx);
        }
        if !cx.state.repair.votes(self.group, self.key.token()) {
            return self.refuse(Refusal::Unreadable, cx);
        }
        let Some((held, known_lsn)) = held(current.as_deref()) else { return self.refuse(Refusal::Unreadable, cx) };
        let record = held.as_ref().and_then(RegisterRecord::of).unwrap_or_default();
        let (vote, news) = self.ask.decide(&record, held);
        self.vote = vote;
        let mut lsn = known_lsn;
        if let Some(object) = news {
            if let Err(refusal) = cx.state.durability.check_append(object.is_deleted()) {
                return self.refuse(refusal, cx);
            }
            lsn = cx.append(self.group, &self.key, &object);
            if let Some(current) = current {
                *current = LoadResult::Object { object, lsn };
            }
        }
        let is_early = matches!(self.ask, Ask::Prepare(_)) && is_planted(Planted::PromiseBeforeDurable);
        if is_early || cx.await_durable(lsn, ticket) { self.durable(cx) } else { Progress::Waits }
    }

    /// Sends the vote, once the record that it depends on is durable.
    pub(crate) fn durable(&mut self, cx: &mut Context<'_>) -> Progress {
        let vote = core::mem::replace(&mut self.vote, Vote::Nothing);
        self.asker.reply(vote, cx);
        Progress::Settled
    }

    pub(crate) fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) -> Progress {
        self.asker.reply(Vote::Refused(refusal), cx);
        Progress::Settled
    }
}

/// Extracts a register's stored object and log sequence number from a load result. The inner `Option` is `None` if
/// nothing is stored. The outer one is `None` if the object is unreadable or is not a register.
fn held(current: Option<&LoadResult>) -> Option<(Option<EncodedObject>, Lsn)> {
    match current {
        None | Some(LoadResult::Nothing) => Some((None, Lsn(0))),
        Some(LoadResult::Object { object, lsn }) if RegisterRecord::of(object).is_some() => {
            Some((Some(object.clone()), *lsn))
        }
        Some(LoadResult::Object { .. } | LoadResult::Lost | LoadResult::Unreadable) => None,
    }
}

impl Ask {
    /// Applies the rules of a Paxos acceptor to this request. Returns the vote and, if the register's record changes,
    /// the new object to store. `record` is the stored record, and `held` its encoded form.
    fn decide(&self, record: &RegisterRecord, held: Option<EncodedObject>) -> (Vote, Option<EncodedObject>) {
        let told = |held: Option<EncodedObject>| held.map_or(Vote::Nothing, Vote::Record);
        match self {
            Ask::Read { is_whole: true } => (told(held), None),
            Ask::Read { is_whole: false } => (Vote::Held(record.accepted), None),
            Ask::Prepare(ballot) if *ballot < record.promised => (Vote::Promised(record.promised), None),
            Ask::Prepare(ballot) => {
                let is_known = record.promised == *ballot;
                let promising = || RegisterRecord { promised: *ballot, ..record.clone() }.encode();
                (told(held), (!is_known).then(promising))
            }
            Ask::Accept(given) => match RegisterRecord::of(given) {
                None => (Vote::Refused(Refusal::BadRequest), None),
                // The replica already has this record, from a duplicate request or from repair.
                Some(offered) if offered.accepted == record.accepted => (Vote::Taken, None),
                Some(offered) if record.promised <= offered.accepted => (Vote::Taken, Some(given.clone())),
                Some(_) => (Vote::Promised(record.promised), None),
            },
        }
    }
}
