//! The state machine of one Paxos request at an acceptor: decides the vote, and sends it once it is durable.

use super::vote::Vote;
use super::{RegisterRecord, full_disk, seal};
use crate::causality::Ballot;
use crate::event::LoadResult;
use crate::object::EncodedObject;
use crate::operations::progress::Progress;
use crate::replica::peer_request::PeerRequest;
use crate::ring::{ObjectKey, ReplicaGroup};
use crate::shard_state::context::Context;
use crate::ticket::{Lsn, Ticket};
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// A Paxos request from a register's coordinator to a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Ask {
    /// Reads the register: its full stored state if `is_whole` is true, otherwise only its accepted ballot.
    Read { is_whole: bool },
    /// Asks for a promise to accept nothing below this ballot, and for the stored record. `adds_nothing` is true if
    /// the change cannot make the value larger.
    Prepare { ballot: Ballot, adds_nothing: bool },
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
    pub(super) asker: Asker,
    pub(super) key: ObjectKey,
    pub(super) group: ReplicaGroup,
    pub(super) ask: Ask,
    /// The vote to send, held back until the record that it depends on is durable.
    pub(super) vote: Vote,
}

impl Ask {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Ask::Accept(record) => record.bytes().len(),
            Ask::Read { .. } | Ask::Prepare { .. } => 0,
        }
    }
}

impl Asker {
    /// Refuses a Paxos request whose topology epoch differs from this replica's, even if the request's epoch is newer.
    /// Promises and acceptances count only in the epoch of the request.
    pub(super) fn check_epoch(self, cx: &Context<'_>) -> Result<(), Refusal> {
        let (Asker::Peer(PeerRequest { epoch, .. }) | Asker::Own(_, epoch)) = self;
        if epoch == cx.members.epoch() { Ok(()) } else { Err(Refusal::EpochTooOld) }
    }

    pub(super) fn reply(self, vote: Vote, cx: &mut Context<'_>) {
        match self {
            Asker::Peer(PeerRequest { peer, ticket, .. }) => cx.send_back(peer, PeerMessage::RegVote { ticket, vote }),
            Asker::Own(ticket, epoch) => cx.state.registers.queue_own_vote(ticket, epoch, vote),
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
        if !cx.state.local_replica().votes(self.group, self.key.token()) {
            return self.refuse(Refusal::Unreadable, cx);
        }
        let Some((held, known_lsn)) = held(current.as_deref()) else { return self.refuse(Refusal::Unreadable, cx) };
        let record = held.as_ref().and_then(RegisterRecord::of).unwrap_or_default();
        let (vote, news) = self.ask.decide(&record, held, seal::is_sealed(&record, cx));
        self.vote = vote;
        let mut lsn = known_lsn;
        if let Some(object) = news {
            if let Err(refusal) = full_disk::check_append(&self.ask, &record, cx) {
                return self.refuse(refusal, cx);
            }
            lsn = cx.append(self.group, &self.key, &object);
            if let Some(current) = current {
                *current = LoadResult::Object { object, lsn };
            }
        }
        if cx.await_durable(lsn, ticket) { self.durable(cx) } else { Progress::Waits }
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
    fn decide(
        &self,
        record: &RegisterRecord,
        held: Option<EncodedObject>,
        is_sealed: bool,
    ) -> (Vote, Option<EncodedObject>) {
        let told = |held: Option<EncodedObject>| held.map_or(Vote::Nothing, Vote::Record);
        match self {
            Ask::Read { is_whole: true } => (told(held), None),
            Ask::Read { is_whole: false } if is_sealed => (Vote::Sealed(record.accepted), None),
            Ask::Read { is_whole: false } => (Vote::Held(record.accepted), None),
            Ask::Prepare { ballot, .. } if *ballot < record.promised => (Vote::Promised(record.promised), None),
            Ask::Prepare { ballot, .. } => {
                let is_known = record.promised == *ballot;
                let promising = || RegisterRecord { promised: *ballot, ..record.clone() }.encode();
                (told(held), (!is_known).then(promising))
            }
            Ask::Accept(given) => match RegisterRecord::of(given) {
                None => (Vote::Refused(Refusal::BadRequest), None),
                // The replica already has this record, from a duplicate request or from repair.
                Some(offered) if offered.accepted == record.accepted => (Vote::Taken, None),
                Some(offered) if record.promised <= offered.accepted => {
                    match seal::promise_against(record, offered.accepted) {
                        Some(promise) if is_sealed => (Vote::Promised(promise), None),
                        Some(_) | None => (Vote::Taken, Some(given.clone())),
                    }
                }
                Some(_) => (Vote::Promised(record.promised), None),
            },
        }
    }
}
