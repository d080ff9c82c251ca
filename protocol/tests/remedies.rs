//! Remedies add little load if all peers are slow, and hide one that hangs. One real core runs, and the test plays its
//! peers.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::READ_REPAIRS_MAX;
use rondo_protocol::node::{NodeId, PeerShard};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::register::vote::Vote;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::Boot;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::{Effect, Event};

use crate::support::{self, SmallShard};

const REQUESTS: usize = 1000;
/// Twice the share that the requests earn, and the saved budget.
const REMEDIES_MAX: usize = REQUESTS / 10 + READ_REPAIRS_MAX;

#[derive(Clone, Copy)]
enum Peer {
    /// Answers in order, after up to twice this many milliseconds.
    Takes(u64),
    /// Refuses every copy at once.
    Busy,
    Hung,
}

/// The first of three nodes, which has a quick disk.
struct World {
    shard: SmallShard,
    network: Network,
}

#[derive(Default)]
struct Network {
    peers: BTreeMap<NodeId, Peer>,
    /// The answers in transit, by their time and number.
    answers: BTreeMap<(Instant, usize), (PeerShard, PeerMessage)>,
    busy_until: BTreeMap<NodeId, Instant>,
    sent: Vec<PeerMessage>,
    succeeded: usize,
}

impl World {
    fn new(policy: ConflictPolicy, [second, third]: [Peer; 2]) -> World {
        let view = support::small_view(1, &["n1", "n2", "n3"], Keyspace::new("default", 3, policy));
        let now = Now { instant: Instant(1), wall: Hlc::from_millis(1_700_000_000_000) };
        let mut shard = SmallShard::new(Boot { hlc_bound: Hlc::from_millis(1_000), ..support::boot(view) }, now);
        let peers = BTreeMap::from([(NodeId::of_name("n2"), second), (NodeId::of_name("n3"), third)]);
        peers.keys().for_each(|node| shard.handle(support::link(*node, true), |_| None));
        World { shard, network: Network { peers, ..Network::default() } }
    }

    /// Starts one request every `gap_millis`, and waits until all have ended.
    fn run(&mut self, count: usize, gap_millis: usize, request: fn(ObjectKey) -> DataRequest) {
        let World { shard, network } = self;
        for millis in 0..count * gap_millis + 2000 {
            let now = shard.now;
            if millis % gap_millis == 0 && millis / gap_millis < count {
                let key = ObjectKey::new(b"default", millis.to_string().as_bytes()).expect("a short key");
                shard
                    .request(support::client_request(1, now.instant, request(key)), |effect| network.note(effect, now));
                shard.sync(|effect| network.note(effect, now));
            }
            while let Some(answer) = network.answers.first_entry().filter(|first| first.key().0 <= now.instant) {
                let (from, message) = answer.remove();
                let event = Event::Message { from, stamp: Stamp::new(1, now), message };
                shard.handle(event, |effect| network.note(effect, now));
            }
            shard.pass(Duration::from_millis(1), |effect| network.note(effect, now));
        }
    }

    fn count(&self, is_counted: fn(&PeerMessage) -> bool) -> usize {
        self.network.sent.iter().filter(|message| is_counted(message)).count()
    }
}

impl Network {
    fn note(&mut self, effect: Effect, now: Now) -> Option<Event> {
        if let Effect::Reply { reply, .. } = &effect {
            self.succeeded += usize::from(!matches!(reply, DataReply::Refused { .. } | DataReply::Unknown { .. }));
        }
        let Effect::Send { to, message, .. } = effect else { return None };
        self.sent.push(message.clone());
        let (millis, outcome) = match self.peers[&to.node] {
            Peer::Takes(millis) => (millis + (self.sent.len() as u64 * 7919) % millis, Ok(())),
            Peer::Busy => (1, Err(Refusal::Busy)),
            Peer::Hung => return None,
        };
        let answer = match message {
            PeerMessage::Fetch { ticket, .. } => {
                PeerMessage::Fetched { ticket, answer: FetchAnswer::Nothing, doubt: None }
            }
            PeerMessage::RegRead { ticket, .. } => PeerMessage::RegVote { ticket, vote: Vote::Nothing },
            PeerMessage::Replicate { ticket, .. } => PeerMessage::Replicated { ticket, outcome },
            _ => return None,
        };
        let arrival = self.busy_until.entry(to.node).or_default();
        *arrival = (*arrival).max(now.instant + Duration::from_millis(millis));
        self.answers.insert((*arrival, self.sent.len()), (to, answer));
        None
    }
}

fn get(key: ObjectKey) -> DataRequest {
    DataRequest::Get { key, options: RequestOptions::default() }
}

fn put(key: ObjectKey) -> DataRequest {
    DataRequest::Put { key, options: RequestOptions::default(), context: Bytes::new(), value: "plum".into() }
}

#[test]
fn few_gets_are_hedged_if_all_peers_are_slow() {
    for policy in [ConflictPolicy::Lww, ConflictPolicy::Register] {
        for (millis, gap_millis) in [(20, 2), (120, 2), (200, 20), (120, 200)] {
            let mut world = World::new(policy, [Peer::Takes(millis); 2]);
            world.run(REQUESTS, gap_millis, get);
            let hedges = world.shard.core.stats().read_hedges as usize;
            assert!(hedges <= REMEDIES_MAX, "{hedges} hedges: {policy:?}, {millis} ms, every {gap_millis} ms");
            assert_eq!(world.network.succeeded, REQUESTS);
        }
    }
}

#[test]
fn a_hung_peer_fails_no_get_although_an_overload_has_just_used_up_the_budget() {
    for policy in [ConflictPolicy::Lww, ConflictPolicy::Register] {
        let mut world = World::new(policy, [Peer::Takes(200); 2]);
        world.run(REQUESTS, 1, get);
        world.network.peers.values_mut().zip([Peer::Hung, Peer::Takes(20)]).for_each(|(peer, is)| *peer = is);
        world.run(REQUESTS, 1, get);
        assert_eq!(world.network.succeeded, 2 * REQUESTS, "{policy:?}");
    }
}

#[test]
fn a_busy_peer_gets_few_further_copies_and_notices_while_the_other_one_is_slow() {
    let mut world = World::new(ConflictPolicy::Lww, [Peer::Takes(150), Peer::Busy]);
    // The slow peer is silent until its first answer, and the writes of that time need no budget.
    world.run(REQUESTS, 5, put);
    assert_eq!(world.network.succeeded, REQUESTS);
    let further = world.count(|message| matches!(message, PeerMessage::Replicate { .. })) - 2 * REQUESTS;
    let notices = world.count(|message| matches!(message, PeerMessage::Stale { .. }));
    assert!(further <= REMEDIES_MAX && notices <= REMEDIES_MAX, "{further} copies, {notices} notices");
    assert!(matches!(world.count(|message| *message == PeerMessage::Missed), 1..=7));
}

#[test]
fn only_slow_gets_need_a_budget_to_repair_a_stale_peer() {
    for (millis, repairs, has_notice) in [(1, REQUESTS..=2 * REQUESTS, false), (120, 1..=REMEDIES_MAX, true)] {
        let mut world = World::new(ConflictPolicy::Lww, [Peer::Takes(millis); 2]);
        // The store returns this object for every key, and the peers have none.
        world.run(1, 1, put);
        world.run(REQUESTS, 2, get);
        let sent = world.count(|message| matches!(message, PeerMessage::Stale { .. }));
        assert!(repairs.contains(&sent), "{sent} repairs at {millis} ms");
        assert_eq!(0 < world.count(|message| *message == PeerMessage::Missed), has_notice);
    }
}
