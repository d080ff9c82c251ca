//! A replica that has missed a change of a register is notified of a node that has it, however the coordinator notices.

use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::causality::{Ballot, Dot, Hlc};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::register::vote::Vote;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, RequestOptions};
use rondo_protocol::{Effect, Event};

use crate::support;
use crate::support::SmallShard;

const NOW: Now = Now { instant: Instant(5_000_000), wall: Hlc(1000 << 16) };

/// The first of three replicas.
struct Coordinator {
    shard: SmallShard,
    outside: Outside,
}

/// The clients and the other replicas.
struct Outside {
    epoch: u64,
    replies: Vec<DataReply>,
    /// The requests to accept a change: replica and ticket.
    asked: Vec<(NodeId, Ticket)>,
    /// The `Stale` messages: the receiver and the holder in it.
    told: Vec<(NodeId, NodeId)>,
    /// The ballots for which promises were requested.
    prepared: Vec<Ballot>,
}

fn view(epoch: u64) -> Arc<ClusterView> {
    support::small_view(epoch, &["n1", "n2", "n3"], Keyspace::new("registers", 3, ConflictPolicy::Register))
}

fn node(name: &str) -> NodeId {
    NodeId::of_name(name)
}

impl Coordinator {
    /// A coordinator that has asked the others to accept a change.
    fn changing() -> Coordinator {
        let outside =
            Outside { epoch: 1, replies: Vec::new(), asked: Vec::new(), told: Vec::new(), prepared: Vec::new() };
        let mut own = Coordinator { shard: SmallShard::new(support::boot(view(1)), NOW), outside };
        ["n2", "n3"].map(node).into_iter().for_each(|other| own.handle(support::link(other, true)));
        own.change(1);
        own
    }

    /// A client sends its next change.
    fn change(&mut self, number: u64) {
        let key = ObjectKey::new(b"registers", b"leader").expect("a short name");
        let (condition, action, context) = (Condition::Always, Action::Add(1), Default::default());
        let change = Box::new(Change { client: 1, number, since: 1, context, condition, action });
        let request = DataRequest::Change { key, options: RequestOptions::default(), change };
        self.handle(support::request(number, NOW.instant, request));
    }

    /// Handles an event, and then makes all records durable.
    fn handle(&mut self, event: Event) {
        self.shard.handle(event, |effect| self.outside.answer(effect));
        self.shard.sync(|effect| self.outside.answer(effect));
    }

    /// The vote of `from` on the change.
    fn answer(&mut self, from: &str, vote: Vote) {
        let asked = self.outside.asked.iter().find(|(asked, _)| *asked == node(from));
        let (from, ticket) = *asked.expect("everybody is asked");
        self.handle(self.outside.vote(from, ticket, vote));
    }

    /// A coordinator that has replied to the client while one replica has not answered.
    fn answered() -> Coordinator {
        let mut own = Coordinator::changing();
        own.answer("n2", Vote::Taken);
        assert!(matches!(own.outside.replies[..], [DataReply::Changed { .. }]), "{:?}", own.outside.replies);
        assert_eq!(own.outside.told, [], "nobody knows yet whether the third one has it");
        own
    }
}

impl Outside {
    /// The others promise everything at once. The test answers the requests to accept.
    fn answer(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Reply { reply, .. } => self.replies.push(reply),
            Effect::Send { to, message, .. } => match message {
                PeerMessage::RegPrepare { ticket, ballot, .. } => {
                    self.prepared.push(ballot);
                    return Some(self.vote(to.node, ticket, Vote::Nothing));
                }
                PeerMessage::RegAccept { ticket, .. } => self.asked.push((to.node, ticket)),
                PeerMessage::Stale { holder, .. } => self.told.push((to.node, holder)),
                _ => {}
            },
            _ => {}
        }
        None
    }

    fn vote(&self, from: NodeId, ticket: Ticket, vote: Vote) -> Event {
        let stamp = Stamp::new(self.epoch, NOW);
        Event::Message { from: support::peer(from), stamp, message: PeerMessage::RegVote { ticket, vote } }
    }
}

const THIRD_LACKS_IT: [(&str, &str); 1] = [("n3", "n1")];

fn check(own: &Coordinator, told: &[(&str, &str)]) {
    let told: Vec<(NodeId, NodeId)> = told.iter().map(|(behind, holder)| (node(behind), node(holder))).collect();
    assert_eq!(own.outside.told, told);
}

#[test]
fn a_replica_that_refuses_a_change_is_told_of_a_holder() {
    let mut own = Coordinator::answered();
    own.answer("n3", Vote::Refused(Refusal::EpochTooOld));
    check(&own, &THIRD_LACKS_IT);
}

#[test]
fn a_replica_that_refused_before_the_reply_is_told_too() {
    let mut own = Coordinator::changing();
    own.answer("n3", Vote::Refused(Refusal::Unreadable));
    own.answer("n2", Vote::Taken);
    check(&own, &THIRD_LACKS_IT);
}

#[test]
fn a_replica_that_has_accepted_a_change_is_told_nothing() {
    let mut own = Coordinator::answered();
    own.answer("n3", Vote::Taken);
    check(&own, &[]);
    assert_eq!(own.shard.core.under_way(), 0);
}

#[test]
fn a_silent_replica_is_told_at_the_deadline() {
    let mut own = Coordinator::answered();
    own.shard.pass(Duration::from_secs(2), |effect| own.outside.answer(effect));
    check(&own, &THIRD_LACKS_IT);
}

#[test]
fn a_replica_that_has_not_answered_before_a_new_epoch_is_told() {
    let mut own = Coordinator::answered();
    own.outside.epoch = 2;
    own.handle(Event::ViewChanged { view: view(2) });
    check(&own, &THIRD_LACKS_IT);
}

/// Otherwise the replica would refuse each further change, and fetch it again and again.
#[test]
fn after_a_replica_has_promised_a_later_ballot_the_next_one_is_later_still() {
    for is_late in [false, true] {
        let mut own = Coordinator::changing();
        let promised = own.outside.prepared[0];
        let dot = Dot { hlc: Hlc(promised.dot.hlc.0 + 5000), ..promised.dot };
        let mut answers = [("n3", Vote::Promised(Ballot { dot, ..promised })), ("n2", Vote::Taken)];
        if is_late {
            answers.reverse();
        }
        answers.into_iter().for_each(|(from, vote)| own.answer(from, vote));
        own.outside.prepared.clear();
        own.change(2);
        let prepared = &own.outside.prepared;
        assert!(
            prepared.iter().any(|ballot| dot.hlc < ballot.dot.hlc),
            "{is_late} {prepared:?} {:?}",
            own.outside.replies
        );
    }
}
