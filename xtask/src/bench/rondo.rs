//! The main rondo cases: load on one single-shard node, and on three.

use super::case::{CONNECTIONS, DEPTHS};

/// Few enough keys that all of them are cached and a checkpoint sees each once.
pub const HOT_KEYS: u64 = 10_000;
/// Enough keys that nearly every put writes a new one.
const MANY_KEYS: u64 = 100_000_000;

/// One benchmark case.
#[derive(Clone, Copy)]
pub struct Case {
    pub name: &'static str,
    /// `get` or `put`.
    pub kind: &'static str,
    pub depth: usize,
    /// The consistency level.
    level: &'static str,
    pub keys: u64,
    connections: usize,
}

impl Case {
    const fn of_one_node(name: &'static str, kind: &'static str, depth: usize, keys: u64) -> Case {
        Case { name, kind, depth, level: "one", keys, connections: CONNECTIONS }
    }

    /// False if nearly every put writes a new key.
    pub fn keys_are_few(&self) -> bool {
        self.keys == HOT_KEYS
    }

    /// The load generator's arguments for the connections.
    pub fn arguments(&self) -> String {
        format!("--connections {}", self.connections)
    }

    /// The load generator's arguments for quorums, which apply only to rondo.
    pub fn levels(&self) -> String {
        format!("-r {0} -w {0}", self.level)
    }
}

const GET: &str = "get, cached, R=1";
const PUT: &str = "put, durable, N=1 W=1, 10,000 keys";
const PUT_NEW: &str = "put, durable, N=1 W=1, every key new";

/// Cached gets and durable puts on one node of one shard.
pub const ONE_NODE: [Case; 7] = [
    Case::of_one_node(GET, "get", 1, HOT_KEYS),
    Case::of_one_node(GET, "get", 16, HOT_KEYS),
    Case { connections: 1, ..Case::of_one_node("get, cached, R=1, one connection", "get", 1, HOT_KEYS) },
    Case::of_one_node(PUT, "put", 1, HOT_KEYS),
    Case::of_one_node(PUT_NEW, "put", 1, MANY_KEYS),
    Case::of_one_node(PUT, "put", 16, HOT_KEYS),
    Case::of_one_node(PUT_NEW, "put", 16, MANY_KEYS),
];

/// Quorum gets and puts on three nodes, their CPU added up.
pub fn three_nodes() -> impl Iterator<Item = Case> {
    let kinds =
        [("get, cached, N=3 R=2, three nodes summed", "get"), ("put, durable, N=3 W=2, three nodes summed", "put")];
    let of = |depth, (name, kind)| Case { level: "quorum", ..Case::of_one_node(name, kind, depth, HOT_KEYS) };
    DEPTHS.into_iter().flat_map(move |depth| kinds.map(|kind| of(depth, kind)))
}
