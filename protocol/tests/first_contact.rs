//! A restarted shard delays reads with R = 1 until it knows whether its keys have moved.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::deadline::Deadline;
use rondo_protocol::effect::Effect;
use rondo_protocol::event::Event;
use rondo_protocol::key_list::KeyCursor;
use rondo_protocol::limits::FIRST_CONTACT_AWAITED_FOR;
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::ConflictPolicy;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::view::{ClusterView, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};

use crate::support::{self, SmallShard};

const NOW: Now = Now { instant: Instant(1_000_000_000), wall: Hlc(1_790_000_000_000 << 16) };
const EPOCH: u64 = 5;
const TIMEOUT: Duration = Duration::from_millis(800);

fn view(epoch: u64, replicas: u8) -> Arc<ClusterView> {
    let names = &["n1", "n2", "n3"][..usize::from(replicas)];
    support::small_view(epoch, names, Keyspace::new("default", replicas, ConflictPolicy::Lww))
}

fn key() -> ObjectKey {
    ObjectKey::new(b"default", b"city").expect("a short name")
}

/// A restarted shard, with counts of what it has sent.
struct Restarted {
    shard: SmallShard,
    sent: Sent,
}

#[derive(Default)]
struct Sent {
    answers: usize,
    fetches: usize,
    outdated: usize,
}

impl Sent {
    fn count(&mut self, effect: &Effect) -> Option<Event> {
        match effect {
            Effect::Reply { reply: DataReply::Refused { refusal: Refusal::EpochTooOld, .. }, .. } => self.outdated += 1,
            Effect::Reply { reply: DataReply::Refused { refusal, .. }, .. } => panic!("refused: {refusal:?}"),
            Effect::Reply { .. } => self.answers += 1,
            Effect::Send { message: PeerMessage::Fetch { .. }, .. } => self.fetches += 1,
            _ => {}
        }
        None
    }
}

impl Restarted {
    fn new(replicas: u8) -> Restarted {
        let mut shard = SmallShard::new(support::boot(view(EPOCH, replicas)), NOW);
        shard.core.await_first_contact();
        Restarted { shard, sent: Sent::default() }
    }

    fn handle(&mut self, event: Event) {
        self.shard.handle(event, |effect| self.sent.count(&effect));
    }

    fn pass(&mut self, time: Duration) {
        self.shard.pass(time, |effect| self.sent.count(&effect));
    }

    fn get(&mut self, level: Level, timeout: Duration) {
        let now = self.shard.now.instant;
        let options = RequestOptions { level, deadline: Deadline::at(now + timeout), ..RequestOptions::default() };
        self.handle(support::request(1, now, DataRequest::Get { key: key(), options }));
    }

    fn hear(&mut self, epoch: u64) {
        let (from, stamp) = (support::peer(NodeId::of_name("n2")), Stamp { epoch, wall: NOW.wall, ..Stamp::default() });
        self.handle(Event::Message { from, stamp, message: PeerMessage::Alive { echo: None } });
    }
}

#[test]
fn a_get_and_a_listing_wait_for_a_peer_in_the_same_epoch() {
    let mut node = Restarted::new(3);
    node.get(Level::One, TIMEOUT);
    let options = RequestOptions { level: Level::One, ..RequestOptions::default() };
    let upto = KeyCursor::at(key().token());
    let list = DataRequest::ListKeys { from: key(), upto, options, prefix: Bytes::new(), keys_max: 9 };
    node.handle(support::request(2, NOW.instant, list));
    node.hear(EPOCH - 1);
    assert_eq!((node.sent.answers, node.shard.core.under_way()), (0, 2));
    node.hear(EPOCH);
    assert_eq!((node.sent.answers, node.shard.core.in_flight()), (2, 0));
}

#[test]
fn a_read_waits_for_the_topology_of_a_later_epoch() {
    let mut node = Restarted::new(3);
    node.get(Level::One, TIMEOUT);
    node.hear(EPOCH + 1);
    assert_eq!(node.sent.answers, 0);
    node.handle(Event::ViewChanged { view: view(EPOCH + 1, 3) });
    assert_eq!(node.sent.answers, 1);
}

#[test]
fn a_shard_that_knows_of_a_later_epoch_answers_no_read_from_its_copy() {
    let mut node = Restarted::new(3);
    node.handle(support::link(NodeId::of_name("n2"), true));
    node.hear(EPOCH);
    node.hear(EPOCH + 2);
    node.get(Level::One, TIMEOUT);
    node.pass(TIMEOUT / 2);
    assert_eq!((node.sent.answers, node.sent.outdated), (0, 1));
    node.get(Level::One, TIMEOUT);
    node.hear(EPOCH);
    node.handle(Event::ViewChanged { view: view(EPOCH + 1, 3) });
    assert_eq!(node.sent.answers, 0);
    node.handle(Event::ViewChanged { view: view(EPOCH + 2, 3) });
    assert_eq!((node.sent.answers, node.sent.outdated), (1, 1));
}

#[test]
fn a_shard_answers_again_when_the_peer_in_a_later_epoch_is_lost() {
    let mut node = Restarted::new(3);
    node.handle(support::link(NodeId::of_name("n2"), true));
    node.hear(EPOCH + 1);
    node.handle(support::link(NodeId::of_name("n2"), false));
    node.get(Level::One, TIMEOUT);
    node.pass(TIMEOUT / 2);
    assert_eq!((node.sent.answers, node.sent.outdated), (1, 0));
}

#[test]
fn a_shard_without_peers_answers_in_time_and_waits_only_once() {
    let mut node = Restarted::new(3);
    node.get(Level::One, 10 * FIRST_CONTACT_AWAITED_FOR);
    assert_eq!(node.shard.core.next_wake(), Some(NOW.instant + FIRST_CONTACT_AWAITED_FOR));
    node.get(Level::One, TIMEOUT);
    node.pass(TIMEOUT / 4);
    assert_eq!(node.sent.answers, 0);
    node.pass(TIMEOUT / 4);
    assert_eq!(node.sent.answers, 2);
    node.get(Level::One, TIMEOUT);
    assert_eq!(node.sent.answers, 3);
}

#[test]
fn a_quorum_read_and_a_read_of_the_only_copy_do_not_wait() {
    let mut node = Restarted::new(3);
    node.handle(support::link(NodeId::of_name("n2"), true));
    node.get(Level::Quorum, TIMEOUT);
    assert_eq!(node.sent.fetches, 1);
    let mut alone = Restarted::new(1);
    alone.get(Level::One, TIMEOUT);
    assert_eq!(alone.sent.answers, 1);
}
