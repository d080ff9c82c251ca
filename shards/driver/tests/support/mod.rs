//! A shard with real files and without threads.

use rondo_storage::Lsn;
use rondo_storage::bulk::BulkChange;
use std::path::Path;
use std::sync::Arc;

use bytes::BytesMut;
use rondo_driver::{Introduction, Output, Outputs, Shard, ShardLog, ShardParts};
use rondo_protocol::Event;
use rondo_protocol::causality::{ActorId, Dot, Hlc, Incarnation, VersionVector};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::ring::TokenRange;
use rondo_protocol::ring::{ObjectKey, Ring, RingNode, VNodeBits};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_storage::{Engine, Keyring, RecoverOptions, StdDisk, StoreConfig, WalLimits, open_shard, run_ready};

const VNODE_BITS: u8 = 4;
pub const NOW: Now = Now { instant: Instant(1_000_000_000), wall: Hlc(117_309_440_000_000_000) };
/// A new shard of the first of these nodes, each of which is a replica of all keys. Only the sorted store can tell
/// which of `stored` it has.
pub fn open(directory: &Path, nodes: &[&str], stored: &[&str]) -> (Shard, ShardLog<StdDisk>) {
    open_with(directory, nodes, stored, ConflictPolicy::Siblings)
}

/// Like [`open`], with the policy of the only keyspace.
pub fn open_with(
    directory: &Path,
    nodes: &[&str],
    stored: &[&str],
    policy: ConflictPolicy,
) -> (Shard, ShardLog<StdDisk>) {
    let wal = WalLimits::default();
    let options = RecoverOptions::new(VNODE_BITS);
    let store =
        StoreConfig { engine: Engine::Sled, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: Keyring::PLAIN };
    let mut recovered = open_shard(directory, &store, options).expect("a new shard").recovered;
    // The store answers no get in the ranges of a bulk change by itself.
    let mut tokens: Vec<TokenRange> =
        stored.iter().map(|name| key(name).token()).map(|token| TokenRange { first: token, last: token }).collect();
    if !tokens.is_empty() {
        tokens.sort_unstable();
        recovered.store.queue_change(BulkChange::Drop { ranges: tokens, upto: Lsn(0) });
        recovered.store.take_change().expect("no checkpoint is in progress");
    }
    let log = ShardLog::resume(StdDisk::open(directory, &Keyring::PLAIN).expect("a disk"), &recovered, wal);
    let shard = Shard::new(ShardParts {
        index: ShardIndex(0),
        introduction: Introduction::new("test"),
        actor: ActorId { node: NodeId::of_name(nodes[0]), incarnation: Incarnation(1) },
        durable_state: None,
        view: Arc::new(view(nodes, policy)),
        recovered,
        directory: directory.to_owned(),
        repair: Default::default(),
        now: NOW.instant,
    });
    (shard, log)
}

fn view(nodes: &[&str], policy: ConflictPolicy) -> ClusterView {
    let bits = VNodeBits::new(VNODE_BITS).expect("a size");
    let ring = Ring::lay_out(bits, nodes.iter().map(|name| RingNode::new(name, name)).collect()).expect("a ring");
    let keyspace = Keyspace::new("default", nodes.len() as u8, policy);
    ClusterView::new(1, 1, NodeId::of_name(nodes[0]), ring, vec![keyspace])
}

pub fn key(name: &str) -> ObjectKey {
    ObjectKey::new(b"default", name.as_bytes()).expect("a key")
}

/// Ends a turn: runs the log's tasks, and returns store requests to the shard as if the store thread's queue were full.
/// Returns their number.
pub fn end_turn(shard: &mut Shard, log: &mut ShardLog<StdDisk>, out: &mut Outputs) -> usize {
    let mut refused = 0;
    shard.end_turn(NOW, out);
    while let Some(place) = out.iter().position(|output| matches!(output, Output::Log(_) | Output::Store(_))) {
        match out.remove(place) {
            Output::Log(task) => shard.log_done(NOW, run_ready(log.perform(task)), out),
            Output::Store(request) => {
                refused += 1;
                shard.take_back(request);
            }
            _ => unreachable!("only these were looked for"),
        }
    }
    refused
}

/// A message from node b.
pub fn message(message: PeerMessage) -> Event {
    let from = PeerShard { node: NodeId::of_name("b"), shard: ShardIndex(0) };
    Event::Message { from, stamp: Stamp::new(1, NOW), message }
}

/// Node b sends its version of a key.
pub fn replicate(name: &str) -> Event {
    message(PeerMessage::Replicate {
        ticket: Ticket::from_u64(0),
        key: key(name),
        object: object_of_b(b"v"),
        terms: Default::default(),
    })
}

/// A version that node b has written.
pub fn object_of_b(value: &[u8]) -> EncodedObject {
    let dot = Dot { hlc: NOW.wall, actor: ActorId { node: NodeId::of_name("b"), incarnation: Incarnation(1) } };
    let (seen, value) = (VersionVector::default(), SiblingKind::Value(value));
    let made = EncodedObject::put(None, ConflictPolicy::Siblings, dot, &seen, value, &mut BytesMut::new());
    made.expect("it is small").object
}
