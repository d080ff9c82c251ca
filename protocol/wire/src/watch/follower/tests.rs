//! Tests of the follower against scripted replies of three replicas.

use super::*;
use crate::causality::Hlc;
use crate::limits::WATCH_READ_SLOW_AFTER;
use crate::message::reply::Receipt;
use crate::ring::{RingNode, VNodeBits};
use crate::watch::{Notification, StateIdentity};

const PATIENCE: Duration = Duration::from_secs(5);

/// A follower of one key, and its requests without a reply.
struct Harness {
    follower: Follower,
    open: Vec<FollowerRequest>,
    now: Instant,
}

fn key() -> ObjectKey {
    ObjectKey::new(b"default", b"k").expect("a short key")
}

fn state(digest: u64) -> WatchedAnswer {
    let identity = StateIdentity { digest, live_digest: digest, ..StateIdentity::default() };
    let values = vec![digest.to_string().into()];
    let answer = DataAnswer::Found { receipt: Receipt::default(), context: Bytes::new(), values, expires_at: None };
    WatchedAnswer { identity, answer }
}

impl Harness {
    fn new() -> Harness {
        let nodes = ["a", "b", "c"].map(|name| RingNode::new(name, name)).to_vec();
        let ring = Ring::lay_out(VNodeBits::new(4).expect("a number of bits"), nodes).expect("a ring");
        let mut follower = Follower::new(Duration::from_secs(1), PATIENCE);
        follower.add(key());
        follower.route(1, &ring, 3, |_| NonZeroU16::MIN);
        let mut harness = Harness { follower, open: Vec::new(), now: Instant::from_millis(1) };
        harness.pass(Duration::ZERO);
        harness
    }

    /// A follower that has delivered the state 1, which all replicas have.
    fn settled() -> Harness {
        let mut harness = Harness::new();
        ["a", "b", "c"].into_iter().for_each(|node| harness.reply(node, (1, false), Some(1)));
        assert!(harness.answer("a", state(1)));
        assert_eq!(harness.events(), ["1", "current 1"]);
        harness
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.open.extend(self.follower.take_requests(self.now));
    }

    fn take(&mut self, node: &str, is_read: bool) -> FollowerRequestId {
        let is_meant = |request: &FollowerRequest| {
            request.to.node == NodeId::of_name(node) && matches!(request.query, FollowerQuery::Read(_)) == is_read
        };
        let index = self.open.iter().position(is_meant).unwrap_or_else(|| panic!("{node}: {:?}", self.open));
        self.open.remove(index).id
    }

    fn reads(&self) -> usize {
        self.open.iter().filter(|request| matches!(request.query, FollowerQuery::Read(_))).count()
    }

    fn reply(&mut self, node: &str, (epoch, is_moving): (u64, bool), digest: Option<u64>) {
        let notifications = digest.map(|digest| Notification { key: "k".into(), digest }).into_iter().collect();
        let id = self.take(node, false);
        self.follower
            .on_changes(id, &ChangesReply { epoch, is_moving, position: "p".into(), notifications, feed: None });
        self.pass(Duration::ZERO);
    }

    fn answer(&mut self, node: &str, state: WatchedAnswer) -> bool {
        let id = self.take(node, true);
        let is_accepted = self.follower.on_read(id, state, self.now);
        self.pass(Duration::ZERO);
        is_accepted
    }

    fn fail(&mut self, node: &str, failure: FollowerFailure) {
        let id = self.take(node, false);
        self.follower.on_failure(id, failure, self.now);
    }

    fn events(&mut self) -> Vec<String> {
        let text = |event| match event {
            FollowerEvent::Key { answer: DataAnswer::Found { values, .. }, .. } => values[0].escape_ascii().to_string(),
            FollowerEvent::Key { .. } => "absent".to_owned(),
            FollowerEvent::Current(time) => format!("current {}", time.millis()),
            FollowerEvent::Stalled { .. } => "stalled".to_owned(),
        };
        core::iter::from_fn(|| self.follower.next_event()).map(text).collect()
    }
}

#[test]
fn equal_notifications_of_all_replicas_cost_one_read() {
    let mut harness = Harness::settled();
    harness.reply("b", (1, false), Some(2));
    harness.reply("a", (1, false), Some(2));
    assert!(harness.answer("b", state(2)));
    harness.reply("c", (1, false), Some(2));
    assert_eq!((harness.events(), harness.reads()), (vec!["2".to_owned()], 0));
}

#[test]
fn a_notification_during_a_read_causes_another_read() {
    let mut harness = Harness::settled();
    harness.reply("a", (1, false), Some(2));
    harness.reply("a", (1, false), Some(3));
    assert_eq!(harness.reads(), 1);
    assert!(harness.answer("a", state(2)) && harness.answer("a", state(3)));
    assert_eq!(harness.events(), ["2", "3"]);
}

#[test]
fn a_slow_read_is_replaced_and_its_late_result_is_ignored() {
    let mut harness = Harness::settled();
    harness.reply("a", (1, false), Some(2));
    harness.reply("b", (1, false), Some(3));
    assert_eq!(harness.follower.next_wake(harness.now), Some(harness.now + WATCH_READ_SLOW_AFTER));
    harness.pass(WATCH_READ_SLOW_AFTER);
    assert!(harness.answer("b", state(3)) && !harness.answer("a", state(2)));
    assert_eq!(harness.events()[0], "3");
}

#[test]
fn current_needs_a_majority_of_the_routed_epoch_without_a_move() {
    for (reply_of_b, is_current) in [((1, false), true), ((2, false), false), ((1, true), false)] {
        let mut harness = Harness::settled();
        harness.pass(Duration::from_millis(9));
        for _ in 0..2 {
            harness.reply("a", (1, false), None);
            assert_eq!(harness.events(), [""; 0]);
            harness.reply("b", reply_of_b, None);
        }
        assert_eq!(harness.events() == ["current 10"], is_current, "{reply_of_b:?}");
    }
}

#[test]
fn an_expired_value_does_not_return_from_a_node_with_a_slow_clock() {
    let mut harness = Harness::settled();
    let (expiry, expires_in) = (Hlc::from_millis(5000), Duration::from_secs(2));
    let mut live = state(2);
    live.identity.expires_in = expires_in;
    if let DataAnswer::Found { expires_at, .. } = &mut live.answer {
        *expires_at = Some(expiry);
    }
    harness.reply("a", (1, false), Some(2));
    assert!(harness.answer("a", live.clone()));
    harness.pass(expires_in);
    let reader = ["a", "b", "c"]
        .into_iter()
        .find(|node| harness.open.last().is_some_and(|read| read.to.node == NodeId::of_name(node)));
    let identity = StateIdentity { digest: 2, expired_until: expiry, ..StateIdentity::default() };
    let answer = DataAnswer::NotFound { receipt: Receipt::default(), context: Bytes::new() };
    assert!(harness.answer(reader.expect("the expiry causes a read"), WatchedAnswer { identity, answer }));
    harness.reply("c", (1, false), Some(1));
    assert!(!harness.answer("c", live));
    assert_eq!(harness.events(), ["2", "absent", "current 2001"]);
}

#[test]
fn a_stall_is_reported_when_no_majority_has_worked_for_the_whole_patience() {
    let mut harness = Harness::settled();
    for expected in [&[][..], &["stalled"]] {
        harness.fail("a", FollowerFailure::Transient);
        assert_eq!(harness.events(), [""; 0], "one replica may fail");
        harness.fail("b", FollowerFailure::Lasting);
        assert_eq!(harness.events(), expected);
        harness.pass(PATIENCE / 2);
        harness.pass(PATIENCE / 2);
        harness.reply("b", (1, false), None);
        harness.events();
    }
}

#[test]
fn a_repeated_key_is_reported_again_and_a_key_added_again_is_listed_again() {
    let mut harness = Harness::settled();
    harness.follower.repeat(&key());
    harness.pass(Duration::ZERO);
    let read = harness.open.pop().expect("a read");
    assert!(harness.follower.on_read(read.id, state(1), harness.now));
    assert_eq!(harness.events(), ["1"]);

    let nodes = ["a", "b", "c"].map(|name| RingNode::new(name, name)).to_vec();
    let ring = Ring::lay_out(VNodeBits::new(4).expect("a number of bits"), nodes).expect("a ring");
    harness.follower.remove(&key());
    harness.follower.add(key());
    harness.follower.route(1, &ring, 3, |_| NonZeroU16::MIN);
    let is_listing = |request: &FollowerRequest| matches!(&request.query, FollowerQuery::Changes(query) if query.position.is_empty());
    assert_eq!(harness.follower.take_requests(harness.now).into_iter().filter(is_listing).count(), 3);
}
