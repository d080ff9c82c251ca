//! A wrong clock leaves no time behind that other nodes keep.

use core::time::Duration;

use bytes::Bytes;
use rondo_protocol::causality::{Ballot, Dot, Hlc};
use rondo_protocol::event::{ScannedObject, ScannedPage};
use rondo_protocol::key_list::KeyCursor;
use rondo_protocol::key_list::replica::{KeyAnswer, KeyAsk};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::register::vote::Vote;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::trouble::Trouble;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::{Effect, Event};

use crate::support;
use crate::support::SmallShard;

const NOW: Now = Now { instant: Instant(5_000_000), wall: Hlc(36_000_000 << 16) };
const STEP: Duration = Duration::from_secs(7200);
const TICKET: Ticket = Ticket { index: 1, generation: 1 };

fn message(from: &str, wall: Hlc, message: PeerMessage) -> Event {
    let stamp = Stamp { epoch: 1, wall, clock: NOW.instant };
    Event::Message { from: support::peer(NodeId::of_name(from)), stamp, message }
}

/// The shard of n1, whose peers n2 and n3 have shown these times.
fn shard(keyspace: Keyspace, walls: [Hlc; 2]) -> SmallShard {
    let mut shard = SmallShard::new(support::boot(support::small_view(1, &["n1", "n2", "n3"], keyspace)), NOW);
    for (name, wall) in ["n2", "n3"].into_iter().zip(walls) {
        shard.handle(support::link(NodeId::of_name(name), true), |_| None);
        shard.handle(message(name, wall, PeerMessage::Missed), |_| None);
    }
    shard
}

fn key(number: u8) -> ObjectKey {
    ObjectKey::new(b"default", &[number]).expect("a short name")
}

#[test]
fn a_ballot_gets_no_promise_if_it_is_in_the_future_of_most_clocks() {
    let hlc = NOW.wall.plus(STEP);
    for (third_clock, is_refused) in [(NOW.wall, true), (hlc, false)] {
        let mut shard = shard(Keyspace::new("default", 3, ConflictPolicy::Register), [hlc, third_clock]);
        let ballot = Ballot { epoch: 1, dot: Dot { hlc, ..Dot::default() } };
        let prepare = PeerMessage::RegPrepare { ticket: TICKET, key: key(0), ballot, adds_nothing: false };
        let mut refusals = Vec::new();
        shard.handle(message("n2", hlc, prepare), |effect| {
            if let Effect::Send { message: PeerMessage::RegVote { vote: Vote::Refused(refusal), .. }, .. } = effect {
                refusals.push(refusal);
            }
            None
        });
        assert_eq!(refusals.contains(&Refusal::ClockSkew), is_refused, "{refusals:?}");
    }
}

#[test]
fn a_peer_seems_behind_until_its_heartbeat_shows_that_its_messages_have_waited() {
    let (waited, now) = (Duration::from_secs(3), Now { instant: Instant::from_millis(60_000), ..NOW });
    for (echo, is_apart) in [(None, true), (Some(now.instant), true), (Some(Instant::from_millis(57_000)), false)] {
        let SmallShard { mut core, .. } = SmallShard::new(
            support::boot(support::small_view(1, &["n1", "n2"], Keyspace::new("default", 2, ConflictPolicy::Lww))),
            now,
        );
        core.handle(now, message("n2", now.wall.minus(waited), PeerMessage::Alive { echo }), &mut Vec::new());
        assert_eq!(core.troubles(now).contains(Trouble::ClockApart), is_apart, "{echo:?}");
    }
}

#[test]
fn a_wrong_clock_converts_no_time_of_expiry_for_a_forwarded_write() {
    let right = NOW.wall.plus(STEP);
    let mut shard = shard(Keyspace::new("default", 1, ConflictPolicy::Lww), [right; 2]);
    let ttl = Some(Duration::from_millis(right.millis() + 1000));
    let options = RequestOptions { ttl, is_ttl_absolute: true, ..RequestOptions::default() };
    for number in 0..32 {
        let request = DataRequest::Put { key: key(number), options, context: Bytes::new(), value: Bytes::new() };
        let mut refused = None;
        shard.handle(support::request(1, NOW.instant, request), |effect| {
            if let Effect::Reply { reply: DataReply::Refused { refusal, .. }, .. } = effect {
                refused = Some(refusal);
            }
            None
        });
        assert_eq!(refused, Some(Refusal::ClockSkew), "key {number}");
    }
}

#[test]
fn a_replica_with_a_wrong_clock_leaves_deleted_and_expiring_keys_to_a_get() {
    for right in [NOW.wall.plus(STEP), NOW.wall.minus(STEP)] {
        let SmallShard { mut core, .. } = shard(Keyspace::new("default", 3, ConflictPolicy::Lww), [right; 2]);
        let (keyspace, vnodes) = (Bytes::from_static(b"default"), vec![core.view().ring.vnode(key(0).token())]);
        let ask = Box::new(KeyAsk { keyspace, vnodes, from: KeyCursor::START, prefix: Bytes::new(), keys_max: 10 });
        let mut effects = Vec::new();
        core.handle(NOW, message("n2", right, PeerMessage::ListKeys { ticket: TICKET, ask }), &mut effects);
        let Some(Effect::Scan { ticket, .. }) = effects.pop() else { panic!("no scan") };
        let objects =
            vec![ScannedObject { key: key(0), digest: 1, purge_at: right, lsn: Lsn(0), object_bytes: 9, object: None }];
        let page = ScannedPage { objects, ..ScannedPage::default() };
        core.handle(NOW, Event::Scanned { ticket, page }, &mut effects);
        let listed = effects.iter().find_map(|effect| match effect {
            Effect::Send { message: PeerMessage::KeysListed { answer: KeyAnswer::Held(held), .. }, .. } => Some(held),
            _ => None,
        });
        assert_eq!(listed.expect("an answer").keys.iter().map(|held| held.is_sure).collect::<Vec<_>>(), [false]);
    }
}
