//! The votes of a replica on a register: none before it is durable, and none against a promise.

use rondo_protocol::causality::{ActorId, Ballot, Dot, Hlc};
use rondo_protocol::event::DiskState;
use rondo_protocol::limits::FULL_DISK_PROMISE_BURST;
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::EncodedObject;
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::register::vote::Vote;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, RequestOptions};
use rondo_protocol::{Effect, Event};
use std::sync::Arc;

use crate::support;
use crate::support::SmallShard;

const NOW: Now = Now { instant: Instant(5_000_000), wall: Hlc(1000 << 16) };

/// The first replica of a register.
struct Replica(SmallShard);

impl Replica {
    fn new(names: &[&str]) -> Replica {
        let mut replica = Replica(SmallShard::new(support::boot(view(1, names)), NOW));
        names[1..].iter().for_each(|name| _ = replica.handle(support::link(NodeId::of_name(name), true)));
        replica
    }

    /// Handles an event, and returns the votes sent to other nodes.
    fn handle(&mut self, event: Event) -> Vec<Vote> {
        let mut votes = Vec::new();
        self.0.handle(event, |effect| note_vote(effect, &mut votes));
        votes
    }

    fn ask(&mut self, message: PeerMessage) -> Vec<Vote> {
        let from = support::peer(NodeId::of_name("n2"));
        self.handle(Event::Message { from, stamp: Stamp { epoch: 1, ..Stamp::default() }, message })
    }

    fn sync(&mut self) -> Vec<Vote> {
        let mut votes = Vec::new();
        self.0.sync(|effect| note_vote(effect, &mut votes));
        votes
    }
}

fn note_vote(effect: Effect, votes: &mut Vec<Vote>) -> Option<Event> {
    if let Effect::Send { message: PeerMessage::RegVote { vote, .. }, .. } = effect {
        votes.push(vote);
    }
    None
}

fn view(epoch: u64, names: &[&str]) -> Arc<ClusterView> {
    support::small_view(epoch, names, Keyspace::new("registers", 5, ConflictPolicy::Register))
}

fn ballot(round: u64) -> Ballot {
    Ballot { epoch: 1, dot: Dot { hlc: Hlc(round), actor: ActorId::from_u64(7) } }
}

fn prepare(round: u64) -> PeerMessage {
    PeerMessage::RegPrepare { ticket: Ticket::from_u64(9), key: key(), ballot: ballot(round), adds_nothing: false }
}

fn accept(round: u64) -> PeerMessage {
    PeerMessage::RegAccept { ticket: Ticket::from_u64(9), key: key(), record: record(round) }
}

fn record(round: u64) -> EncodedObject {
    RegisterRecord { accepted: ballot(round), promised: ballot(round).successor(), ..RegisterRecord::default() }
        .encode()
}

fn key() -> ObjectKey {
    ObjectKey::new(b"registers", b"leader").expect("a short name")
}

#[test]
fn a_promise_and_a_record_are_spoken_of_when_they_are_durable() {
    let mut replica = Replica::new(&["n1", "n2"]);
    for (question, answer) in [(prepare(5), Vote::Nothing), (accept(5), Vote::Taken)] {
        assert_eq!(replica.ask(question), [], "the disk does not have it yet");
        assert_eq!(replica.sync(), [answer]);
    }
    assert_eq!(replica.ask(accept(5)), [Vote::Taken], "it was asked twice");
}

/// The active change finds too few replicas in the new ring. The next one in the queue must not use the old ring.
#[test]
fn queued_changes_are_planned_again_after_a_ring_change() {
    let mut replica = Replica::new(&["n1", "n2", "n3", "n4", "n5"]);
    for client in 0..2 {
        let (condition, action) = (Condition::Always, Action::Add(1));
        let change = Change { client, number: 1, since: 0, context: Default::default(), condition, action };
        let request = DataRequest::Change { key: key(), options: RequestOptions::default(), change: change.into() };
        replica.handle(support::request(client, NOW.instant, request));
    }
    assert_eq!(replica.0.core.in_flight(), 2);
    replica.handle(Event::ViewChanged { view: view(2, &["n1", "n6", "n7"]) });
    assert_eq!(replica.0.core.in_flight(), 0, "both are refused");
}

#[test]
fn nothing_is_taken_against_a_promise() {
    let mut replica = Replica::new(&["n1", "n2"]);
    replica.ask(prepare(9));
    replica.sync();
    assert_eq!(replica.ask(accept(5)), [Vote::Promised(ballot(9))]);
    assert_eq!(replica.ask(prepare(8)), [Vote::Promised(ballot(9))]);
    replica.ask(accept(9));
    assert_eq!(replica.sync(), [Vote::Taken]);
    assert_eq!(replica.ask(accept(8)), [Vote::Promised(ballot(9).successor())]);
    assert_eq!(
        replica.ask(PeerMessage::RegRead {
            ticket: Ticket::from_u64(9),
            key: key(),
            is_whole: true,
            deadline: Default::default()
        }),
        [Vote::Record(record(9))]
    );
}

/// A replica that has stored a value of `bytes` under ballot 1, and whose disk is full since.
fn full_replica(bytes: usize) -> Replica {
    let mut replica = Replica::new(&["n1", "n2"]);
    assert_eq!(replica.vote(accept_value(1, bytes)), Vote::Taken);
    replica.handle(Event::DiskChanged { state: DiskState::Full });
    replica
}

impl Replica {
    fn vote(&mut self, question: PeerMessage) -> Vote {
        let mut votes = self.ask(question);
        votes.extend(self.sync());
        assert_eq!(votes.len(), 1, "{votes:?}");
        votes.remove(0)
    }
}

fn prepare_delete(round: u64) -> PeerMessage {
    PeerMessage::RegPrepare { ticket: Ticket::from_u64(9), key: key(), ballot: ballot(round), adds_nothing: true }
}

fn accept_value(round: u64, bytes: usize) -> PeerMessage {
    let empty = RegisterRecord::of(&record(round)).expect("a register");
    let record = RegisterRecord { written: ballot(round), value: Some(vec![0; bytes].into()), ..empty }.encode();
    PeerMessage::RegAccept { ticket: Ticket::from_u64(9), key: key(), record }
}

#[test]
fn a_full_disk_votes_only_for_changes_that_add_nothing() {
    let (mut replica, full) = (full_replica(100), Vote::Refused(Refusal::DiskFull));
    assert_eq!(replica.vote(prepare(5)), full);
    assert!(matches!(replica.vote(prepare_delete(5)), Vote::Record(_)));
    assert_eq!(replica.vote(accept_value(5, 101)), full);
    assert_eq!(replica.vote(accept_value(5, 50)), Vote::Taken);
    assert_eq!(replica.vote(accept(6)), Vote::Taken);
    assert_eq!(replica.vote(prepare(9)), full, "the record of this change would be refused");
}

#[test]
fn a_full_disk_limits_the_rate_of_copied_values_but_not_of_tombstones() {
    let mut replica = full_replica(900_000);
    for round in [5, 6] {
        assert!(matches!(replica.vote(prepare_delete(round)), Vote::Record(_)));
    }
    assert_eq!(replica.vote(prepare_delete(7)), Vote::Refused(Refusal::Busy));
    replica.0.pass(FULL_DISK_PROMISE_BURST, |_| None);
    assert!(matches!(replica.vote(prepare_delete(7)), Vote::Record(_)));
    assert_eq!(replica.vote(accept(7)), Vote::Taken);
}
