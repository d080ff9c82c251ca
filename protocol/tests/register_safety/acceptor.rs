//! A replica votes only if it can keep its promise, and reports only what is durable.

use rondo_protocol::deadline::Deadline;
use rondo_protocol::event::{DiskState, LoadResult};
use rondo_protocol::limits::{REGISTER_SEALED_AFTER, REGISTER_TRY_MAX};
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::register::vote::Vote;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::topology::Topology;
use rondo_protocol::topology::site::{SitePause, SiteRole};
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::{Effect, Event};

use super::{EPOCH, NOW, Node, ballot, key, record, registers};
use crate::repair::world::version;
use crate::support::topologies::NAMES;

const TICKET: Ticket = Ticket { index: 1, generation: 1 };

impl Node {
    fn ask(&mut self, request: PeerMessage) -> Vec<Vote> {
        self.handle(self.message(1, EPOCH, request));
        core::mem::take(&mut self.outputs.votes)
    }

    /// Delivers a request without answering its load. Returns the ticket of that load.
    fn begin(&mut self, epoch: u64, request: PeerMessage) -> Option<Ticket> {
        let (event, mut effects, mut load) = (self.message(1, epoch, request), Vec::new(), None);
        self.shard.core.handle(self.shard.now, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Load { ticket, .. } => load = Some(ticket),
                effect => _ = self.outputs.note(effect),
            }
        }
        load
    }
}

fn prepare(round: u64) -> PeerMessage {
    PeerMessage::RegPrepare { ticket: TICKET, key: key(), ballot: ballot(round), adds_nothing: false }
}

fn accept(round: u64) -> PeerMessage {
    PeerMessage::RegAccept { ticket: TICKET, key: key(), record: record(round, "plum").encode() }
}

fn read(is_whole: bool) -> PeerMessage {
    PeerMessage::RegRead { ticket: TICKET, key: key(), is_whole, deadline: Deadline::UNSAID }
}

#[test]
fn a_node_that_may_not_vote_refuses_before_it_loads_the_key() {
    let (replica, all) = (registers(0b111), || vec![TokenRange::ALL]);
    let (mut lww, mut paused) = (replica.clone(), replica.clone());
    lww.keyspaces[0].policy = ConflictPolicy::Lww;
    paused.site.role = SiteRole::Paused(SitePause { standby: 9, since: EPOCH });
    let mut wounded_earlier = Node::booted(&Topology { epoch: EPOCH - 1, ..lww.clone() }, |boot| boot.wounded = all());
    wounded_earlier.adopt(&replica);
    for (mut node, epoch, refusal) in [
        (wounded_earlier, EPOCH, Refusal::Unreadable),
        (Node::new(&lww), EPOCH, Refusal::OtherPolicy),
        (Node::new(&registers(0b1110)), EPOCH, Refusal::BadRequest),
        (Node::new(&replica), EPOCH - 1, Refusal::EpochTooOld),
        (Node::new(&replica), EPOCH + 1, Refusal::EpochTooOld),
        (Node::new(&paused), EPOCH, Refusal::Busy),
        (Node::booted(&replica, |boot| boot.wounded = all()), EPOCH, Refusal::Unreadable),
        (Node::booted(&replica, |boot| boot.non_voting = all()), EPOCH, Refusal::Unreadable),
    ] {
        assert_eq!((node.begin(epoch, prepare(5)), node.outputs.votes), (None, vec![Vote::Refused(refusal)]));
    }
}

#[test]
fn a_replica_that_loses_its_vote_during_the_load_refuses() {
    let new_epoch: fn(&mut Node) = |node| node.adopt(&Topology { epoch: EPOCH + 1, ..registers(0b111) });
    // The loss of any key ends the votes of its whole virtual node.
    let loss: fn(&mut Node) =
        |node| node.handle(Event::Wounded { ranges: vec![TokenRange::single(Token(key().token().0 ^ 1))] });
    for (happen, refusal) in [(new_epoch, Refusal::EpochTooOld), (loss, Refusal::Unreadable)] {
        let mut node = Node::new(&registers(0b111));
        let ticket = node.begin(EPOCH, accept(5)).expect("a load");
        happen(&mut node);
        node.handle(Event::Loaded { ticket, found: LoadResult::Nothing });
        assert_eq!(node.outputs.votes, [Vote::Refused(refusal)]);
    }
}

#[test]
fn a_record_that_cannot_be_read_is_not_taken_for_absent() {
    let no_register = LoadResult::Object { object: version(1, 0, 4), lsn: Lsn(0) };
    for held in [LoadResult::Lost, LoadResult::Unreadable, no_register] {
        let mut node = Node::new(&registers(0b111));
        node.shard.held = held;
        assert_eq!(node.ask(read(true)), [Vote::Refused(Refusal::Unreadable)]);
    }
}

#[test]
fn a_replica_whose_disk_fails_accepts_nothing() {
    let mut node = Node::new(&registers(0b111));
    node.handle(Event::DiskChanged { state: DiskState::Failing });
    assert_eq!(node.ask(accept(5)), [Vote::Refused(Refusal::DiskFailed)]);
}

#[test]
fn a_record_that_is_not_durable_yet_is_neither_read_nor_confirmed() {
    let mut node = Node::new(&registers(0b111));
    node.ask(prepare(5));
    for request in [accept(5), accept(5), read(false)] {
        node.shard.handle(node.message(1, EPOCH, request), |effect| node.outputs.note(effect));
    }
    assert_eq!(node.outputs.votes, []);
    node.shard.sync(|effect| node.outputs.note(effect));
    assert_eq!(node.outputs.votes, [Vote::Taken, Vote::Taken, Vote::Held(ballot(5))]);
}

#[test]
fn a_promise_binds_the_requests_that_wait_for_the_same_load() {
    let mut node = Node::new(&registers(0b111));
    let ticket = node.begin(EPOCH, prepare(9)).expect("a load");
    assert_eq!(node.begin(EPOCH, accept(5)), None);
    node.handle(Event::Loaded { ticket, found: LoadResult::Nothing });
    assert_eq!(node.outputs.votes, [Vote::Nothing, Vote::Promised(ballot(9))]);
}

#[test]
fn a_promise_keeps_the_record_and_holds_against_a_copy() {
    let mut node = Node::new(&registers(0b111));
    node.ask(accept(3));
    node.ask(prepare(9));
    node.ask(PeerMessage::Replicate {
        ticket: TICKET,
        key: key(),
        object: record(5, "pear").encode(),
        terms: Default::default(),
    });
    assert_eq!(node.ask(read(false)), [Vote::Held(ballot(3))]);
}

#[test]
fn a_sealed_record_is_not_renewed_under_an_old_ballot_even_after_the_clock_is_set_back() {
    let mut node = Node::new(&registers(0b111));
    let expired = RegisterRecord { expires_at: Some(NOW.wall), ..record(5, "old") };
    node.shard.held = LoadResult::Object { object: expired.encode(), lsn: Lsn(0) };
    assert_eq!(node.ask(read(false)), [Vote::Held(ballot(5))]);
    node.pass(REGISTER_SEALED_AFTER);
    assert_eq!(node.ask(read(false)), [Vote::Sealed(ballot(5))]);
    assert!(matches!(node.ask(accept(6))[..], [Vote::Promised(promise)] if ballot(6) < promise));

    let (right, renewal) = (node.shard.now.wall, node.message(1, EPOCH, accept(6)));
    (2..NAMES.len()).for_each(|peer| node.handle(node.message(peer, EPOCH, PeerMessage::Missed)));
    node.shard.now.wall = NOW.wall;
    node.handle(renewal);
    assert!(matches!(core::mem::take(&mut node.outputs.votes)[..], [Vote::Promised(_)]));

    node.shard.now.wall = right;
    assert_eq!(node.ask(accept(right.0)), [Vote::Taken]);
}

#[test]
fn a_read_that_its_coordinator_no_longer_awaits_is_not_loaded() {
    let mut node = Node::new(&registers(0b111));
    let read = |deadline| PeerMessage::RegRead { ticket: TICKET, key: key(), is_whole: true, deadline };
    assert_eq!(node.begin(EPOCH, read(Deadline::at(NOW.instant))), None);
    assert_eq!(node.outputs.votes, [Vote::Refused(Refusal::NotEnoughReplicas)]);
    assert!(node.begin(EPOCH, read(Deadline::at(NOW.instant + REGISTER_TRY_MAX))).is_some());
}
