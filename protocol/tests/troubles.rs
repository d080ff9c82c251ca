//! A shard that refuses requests for all keys reports the trouble that is the cause.

use core::time::Duration;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::event::DiskState;
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::Boot;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::refusal_cause::Cause;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_protocol::{Effect, Event};

use crate::support;
use crate::support::SmallShard;

const NOW: Now = Now { instant: Instant(5_000_000), wall: Hlc(3_600_000 << 16) };

fn boot() -> Boot {
    support::boot(support::small_view(1, &["n1", "n2"], Keyspace::new("default", 2, ConflictPolicy::Lww)))
}

fn shard() -> SmallShard {
    SmallShard::new(boot(), NOW)
}

/// Why a put of any key is refused; `None` if it is accepted.
fn refusal(shard: &mut SmallShard) -> Option<Refusal> {
    let key = ObjectKey::new(b"default", b"city").expect("a short name");
    let options = RequestOptions { level: Level::One, ..RequestOptions::default() };
    let request = DataRequest::Put { key, options, context: Bytes::new(), value: Bytes::from_static(b"Aachen") };
    let mut refused = None;
    shard.handle(support::request(1, NOW.instant, request), |effect| {
        if let Effect::Reply { reply: DataReply::Refused { refusal, .. }, .. } = effect {
            refused = Some(refusal);
        }
        None
    });
    refused
}

/// The shard has no link to n2, so it also lacks a quorum. Its puts need only one replica.
fn check(mut shard: SmallShard, trouble: Trouble, expected: Refusal) {
    assert_eq!(shard.core.troubles(NOW).iter().collect::<Vec<_>>(), [trouble, Trouble::NoQuorum]);
    assert_eq!(refusal(&mut shard), Some(expected));
    assert!(matches!(expected.cause(), Cause::Node(troubles) if troubles.contains(&trouble)), "{expected:?}");
}

#[test]
fn a_shard_that_only_lacks_its_peer_takes_a_put_for_one_replica() {
    let mut shard = shard();
    assert_eq!(shard.core.troubles(NOW).iter().collect::<Vec<_>>(), [Trouble::NoQuorum]);
    assert_eq!(refusal(&mut shard), None);
}

#[test]
fn what_refuses_every_put_is_a_trouble() {
    for (state, trouble, expected) in [
        (DiskState::Full, Trouble::DiskFull, Refusal::DiskFull),
        (DiskState::Failing, Trouble::DiskFailing, Refusal::DiskFailed),
    ] {
        let mut shard = shard();
        shard.handle(Event::DiskChanged { state }, |_| None);
        check(shard, trouble, expected);
    }
    let mut shard = shard();
    shard.core.stop();
    check(shard, Trouble::Stopping, Refusal::Stopping);
}

#[test]
fn a_clock_that_was_ahead_and_has_been_set_back_is_a_trouble() {
    let hlc_bound = Hlc::from_millis(NOW.wall.millis() + 3_600_000);
    check(SmallShard::new(Boot { hlc_bound, ..boot() }, NOW), Trouble::ClockAhead, Refusal::ClockSkew);
}

#[test]
fn a_clock_that_differs_from_those_of_the_others_is_a_trouble() {
    let mut shard = shard();
    let node = NodeId::of_name("n2");
    shard.handle(support::link(node, true), |_| None);
    let wall = NOW.wall.minus(Duration::from_secs(1800));
    let stamp = Stamp { epoch: 1, wall, clock: NOW.instant };
    let message = Event::Message { from: support::peer(node), stamp, message: PeerMessage::Missed };
    shard.handle(message, |_| None);
    check(shard, Trouble::ClockApart, Refusal::ClockSkew);
}

#[test]
fn a_replica_with_a_far_clock_does_not_count_for_the_quorum() {
    let view = support::small_view(1, &["n1", "n2", "n3", "n4"], Keyspace::new("default", 2, ConflictPolicy::Lww));
    for (behind, expected) in [(0, &[][..]), (1800, &[Trouble::NoQuorum])] {
        let mut shard = SmallShard::new(support::boot(view.clone()), NOW);
        for (name, seconds) in [("n2", behind), ("n3", 0), ("n4", 0)] {
            let node = NodeId::of_name(name);
            shard.handle(support::link(node, true), |_| None);
            let stamp = Stamp { epoch: 1, wall: NOW.wall.minus(Duration::from_secs(seconds)), clock: NOW.instant };
            shard.handle(Event::Message { from: support::peer(node), stamp, message: PeerMessage::Missed }, |_| None);
        }
        assert_eq!(shard.core.troubles(NOW).iter().collect::<Vec<_>>(), expected);
    }
}
