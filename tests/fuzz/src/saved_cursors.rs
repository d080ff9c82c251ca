//! Fuzzes the repair cursors and the feed timeline that a shard saves for its next start.

use core::num::NonZeroU16;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::{ActorId, Hlc, Incarnation};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::{Ring, RingNode, VNodeBits};
use rondo_protocol::shard_core::Boot;
use rondo_protocol::ticket::Lsn;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::{Effects, Event, ShardCore};

const RECOVERED: Lsn = Lsn(100);

/// Starts a shard from the saved bytes, and checks that it saves no more than it was given and its own state.
pub fn saved_cursors(bytes: &[u8]) {
    assert!(restart(bytes).len() <= bytes.len() + saved_sample().len());
}

/// The bytes that a new shard saves.
pub(crate) fn saved_sample() -> Vec<u8> {
    restart(&[])
}

fn restart(cursors: &[u8]) -> Vec<u8> {
    let nodes = ["n1", "n2"].map(|name| RingNode::new(name, name)).to_vec();
    let ring = Ring::lay_out(VNodeBits::new(2).expect("it is in range"), nodes).expect("two nodes make a ring");
    let (node, keyspace) = (NodeId::of_name("n1"), Keyspace::new("default", 2, ConflictPolicy::Lww));
    let mut core = ShardCore::new(Boot {
        shard: ShardIndex(0),
        shards: NonZeroU16::MIN,
        actor: ActorId { node, incarnation: Incarnation(1) },
        hlc_bound: Hlc(0),
        has_lost_log: false,
        salt: 0,
        recovered: RECOVERED,
        wounded: Vec::new(),
        non_voting: Vec::new(),
        cursors: Bytes::copy_from_slice(cursors),
        repair: Default::default(),
        view: Arc::new(ClusterView::new(1, 1, node, ring, vec![keyspace])),
    });
    let now = Now { instant: Instant(0), wall: Hlc::from_millis(1000) };
    core.handle(now, Event::Durable { upto: RECOVERED }, &mut Effects::new());
    core.saved_cursors()
}
