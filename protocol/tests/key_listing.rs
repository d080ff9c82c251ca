//! A listing returns each key once, and each asked replica reads each name about once.

use core::num::NonZeroU16;
use std::collections::VecDeque;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::effect::Record;
use rondo_protocol::event::{ScannedObject, ScannedPage};
use rondo_protocol::key_list::replica::KeyAnswer;
use rondo_protocol::key_list::{KeyCursor, KeyPage, KeyPageBuilder, KeyQuery};
use rondo_protocol::limits::KEY_LIST_ENTRIES_MAX;
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::{Copies, ObjectKey, ReplicaGroup, Token, TokenRange, VNodeBits};
use rondo_protocol::shard_core::{Boot, ShardCore};
use rondo_protocol::ticket::Lsn;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::{Effect, Event};

use crate::support;

const NOW: Now = Now { instant: Instant(5_000_000), wall: Hlc(36_000_000 << 16) };
/// The entries in a page of the store.
const STORE_PAGE: usize = 512;

struct Shard {
    id: PeerShard,
    core: ShardCore,
    /// Sorted by token.
    stored: Vec<ObjectKey>,
}

/// Nodes whose shards store names, and exchange only the messages of listings. The client asks the first node.
struct Cluster {
    bits: VNodeBits,
    shards: NonZeroU16,
    all: Vec<Shard>,
    keys: Vec<ObjectKey>,
    /// The number of replicas that a listing asks for each key.
    quorum: usize,
    /// True if other nodes refuse each request for the rest of an answer.
    refuses_rest: bool,
}

impl Cluster {
    fn new((nodes, shards, bits): (usize, u16, u8), key_count: usize) -> Cluster {
        let (bits, shards) = (VNodeBits::new(bits).expect("a size"), NonZeroU16::new(shards).expect("not 0"));
        let names: Vec<String> = (1..=nodes).map(|number| format!("n{number}")).collect();
        let key = |number: usize| ObjectKey::new(b"carts", number.to_string().as_bytes()).expect("a short key");
        let mut keys: Vec<ObjectKey> = (0..key_count).map(key).collect();
        keys.sort_by_key(ObjectKey::token);
        let (ring, mut all) = (support::ring(bits, &names), Vec::new());
        for name in &names {
            let view = support::view(1, name, ring.clone(), vec![Keyspace::new("carts", 3, ConflictPolicy::Lww)]);
            let first = all.len();
            for shard in (0..shards.get()).map(ShardIndex) {
                let core = ShardCore::new(Boot { shard, shards, ..support::boot(view.clone()) });
                all.push(Shard { id: PeerShard { node: NodeId::of_name(name), shard }, core, stored: Vec::new() });
            }
            for key in &keys {
                if view.is_replica(ReplicaGroup { vnode: bits.vnode(key.token()), copies: Copies::steady(3) }) {
                    all[first + usize::from(bits.shard_at(key.token(), shards).0)].stored.push(key.clone());
                }
            }
        }
        let mut cluster = Cluster { bits, shards, all, keys, quorum: nodes.min(3) / 2 + 1, refuses_rest: false };
        for own in 0..usize::from(shards.get()) {
            for other in usize::from(shards.get())..cluster.all.len() {
                for (at, peer) in [(own, cluster.all[other].id), (other, cluster.all[own].id)] {
                    cluster.run(at, Event::LinkChanged { peer, shards, is_up: true });
                }
            }
        }
        cluster
    }

    /// Handles `event` at the shard with index `at`, and all that follows from it. Returns the reply to the client.
    fn run(&mut self, at: usize, event: Event) -> Option<DataReply> {
        let (mut events, mut effects, mut replied) = (VecDeque::from([(at, event)]), Vec::new(), None);
        let (stamp, mut asked) = (Stamp { epoch: 1, wall: NOW.wall, clock: NOW.instant }, Vec::new());
        while let Some((at, event)) = events.pop_front() {
            self.all[at].core.handle(NOW, event, &mut effects);
            for effect in effects.drain(..) {
                match effect {
                    Effect::Reply { reply, .. } => replied = Some(reply),
                    Effect::Append { lsn, record: Record::HlcBound(_) } => {
                        events.push_back((at, Event::Durable { upto: lsn }));
                    }
                    Effect::Scan { ticket, ranges, keyspace: Some(_), entries_max, .. } => {
                        let page = read(&self.all[at].stored, &ranges, entries_max.min(STORE_PAGE));
                        events.push_back((at, Event::Scanned { ticket, page }));
                    }
                    Effect::Send { to, message: PeerMessage::ListKeys { ticket, .. }, .. }
                        if self.refuses_rest && asked.contains(&to) =>
                    {
                        let message = PeerMessage::KeysListed { ticket, answer: KeyAnswer::Refused(Refusal::Busy) };
                        events.push_back((at, Event::Message { from: to, stamp, message }));
                    }
                    Effect::Send {
                        to,
                        message: message @ (PeerMessage::ListKeys { .. } | PeerMessage::KeysListed { .. }),
                        ..
                    } => {
                        asked.push(to);
                        let index = self.all.iter().position(|shard| shard.id == to).expect("a member");
                        events.push_back((index, Event::Message { from: self.all[at].id, stamp, message }));
                    }
                    _ => {}
                }
            }
        }
        replied
    }

    fn ask(&mut self, request: DataRequest) -> DataReply {
        let at = usize::from(self.bits.shard_at(request.key().token(), self.shards).0);
        self.run(at, support::request(1, NOW.instant, request)).expect("a reply")
    }

    fn page(&mut self, query: KeyQuery) -> KeyPage {
        let mut builder = KeyPageBuilder::new(query, NOW.instant);
        loop {
            let requests = builder.requests(self.bits, self.shards);
            let answers: Vec<DataReply> = requests.into_iter().map(|request| self.ask(request)).collect();
            if let Some(page) = builder.on_answers(&answers, NOW.instant).expect("no refusal") {
                return page;
            }
        }
    }

    /// Lists the keys with `prefix`, and checks the result. Returns how often each name was read for each asked replica.
    fn list(&mut self, prefix: &'static [u8], keys_max: u16) -> f64 {
        let scanned = |all: &[Shard]| all.iter().map(|shard| shard.core.stats().list_scanned_keys).sum::<u64>();
        let (before, mut cursor, mut listed) = (scanned(&self.all), KeyCursor::START, Vec::new());
        loop {
            let (keyspace, options) = (Bytes::from_static(b"carts"), RequestOptions::default());
            let page = self.page(KeyQuery { keyspace, options, cursor, prefix: Bytes::from_static(prefix), keys_max });
            assert!(page.keys.len() <= keys_max.into());
            listed.extend(page.keys);
            cursor = page.next;
            if cursor.is_end() {
                break;
            }
        }
        assert!(
            listed.iter().eq(self.keys.iter().filter(|key| key.key().starts_with(prefix))),
            "other keys are listed"
        );
        (scanned(&self.all) - before) as f64 / (self.keys.len() * self.quorum) as f64
    }
}

/// One page of a store with the keys `stored`.
fn read(stored: &[ObjectKey], ranges: &[TokenRange], entries_max: usize) -> ScannedPage {
    let within = |range: &TokenRange| {
        let first = stored.partition_point(|key| key.token() < range.first);
        &stored[first..stored.partition_point(|key| key.token() <= range.last)]
    };
    let mut keys = ranges.iter().flat_map(within);
    let object = |key: &ObjectKey| ScannedObject {
        key: key.clone(),
        digest: 0,
        purge_at: Hlc(0),
        lsn: Lsn(0),
        object_bytes: 0,
        object: None,
    };
    let objects = keys.by_ref().take(entries_max).map(object).collect();
    let upto = keys.next().map(|next| Token(next.token().0 - 1));
    ScannedPage { objects, upto, ..ScannedPage::default() }
}

#[test]
fn each_name_is_read_about_once_whatever_the_nodes_shards_virtual_nodes_and_page_size() {
    for layout in [(1, 16, 4), (1, 16, 10), (3, 16, 4), (3, 16, 10), (7, 16, 6), (7, 2, 10), (7, 1, 14)] {
        let mut cluster = Cluster::new(layout, 20_000);
        for keys_max in [10, 100, 1000, 10_000] {
            let reads = cluster.list(b"", keys_max);
            println!("{layout:?}, pages of {keys_max}: {reads:.2}");
            assert!((1.0..=1.3).contains(&reads), "{layout:?}, pages of {keys_max}: {reads:.2} times");
        }
    }
}

#[test]
fn a_rare_prefix_reads_each_name_about_once_although_replicas_stop_at_their_limit() {
    for layout in [(1, 16, 3), (5, 2, 3), (5, 1, 5)] {
        let reads = Cluster::new(layout, 12 * KEY_LIST_ENTRIES_MAX).list(b"7777", 1000);
        println!("{layout:?}: {reads:.2}");
        assert!((1.0..=1.3).contains(&reads), "{layout:?}: {reads:.2} times");
    }
}

#[test]
fn a_listing_keeps_its_progress_if_replicas_refuse_the_rest_of_a_round() {
    let mut cluster = Cluster::new((3, 1, 5), 5 * KEY_LIST_ENTRIES_MAX);
    cluster.refuses_rest = true;
    assert!(cluster.list(b"7777", 1000) < 2.0);
}
