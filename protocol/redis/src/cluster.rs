//! The `CLUSTER` command, which reports the hash slots of each node.
//!
//! Every node accepts every key, so slots only spread the load, and clients are never redirected. The slots are divided
//! evenly among the nodes that accept requests.

use core::fmt::Write;
use core::ops::Range;

use crate::arguments::Arguments;
use crate::commands::{KeyList, ListReply};
use crate::decimal::integer;
use crate::error::CommandError;
use crate::facts::{ClientFacts, NodeFacts};
use crate::reply::Reply;
use crate::slots::{SLOTS, share, slot_of};

/// The cluster as Redis Cluster clients see it: only the nodes that have a Redis port.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterNodes {
    /// The ID of this node.
    pub me: u32,
    pub epoch: u64,
    /// The nodes, in an order that every node agrees on.
    pub nodes: Vec<ClusterNode>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterNode {
    pub id: u32,
    /// The host and port for clients. `None` means the address to which the requesting client has connected.
    pub address: Option<(String, u16)>,
    /// The node is reachable and accepts requests. Only such nodes have slots.
    pub takes_requests: bool,
}

impl ClusterNodes {
    /// Returns the range of Redis hash slots assigned to this node.
    pub(crate) fn own_slots(&self) -> Range<u16> {
        self.shares().find(|(node, _)| node.id == self.me).map_or(0..0, |(_, slots)| slots)
    }

    /// Iterates over the nodes that own Redis hash slots, each with its range of slots.
    fn shares(&self) -> impl ExactSizeIterator<Item = (&ClusterNode, Range<u16>)> {
        let nodes = self.nodes.iter().filter(|node| node.takes_requests).take(SLOTS.into());
        let nodes: Vec<&ClusterNode> = nodes.collect();
        let count = nodes.len();
        nodes.into_iter().enumerate().map(move |(place, node)| (node, share(place, count)))
    }
}

/// Handles the `CLUSTER` command. Most subcommands append their reply and return `None`. Subcommands that need to list
/// keys return a `KeyList` request instead, which the caller must run.
pub(crate) fn cluster(
    arguments: &Arguments,
    client: &ClientFacts,
    node: &NodeFacts,
    reply: &mut Reply<'_>,
) -> Result<Option<KeyList>, CommandError> {
    if !node.rules.is_cluster {
        return Err(CommandError::NO_CLUSTER);
    }
    let cluster = &*node.cluster;
    let subcommand = arguments[1].to_ascii_uppercase();
    match (&subcommand[..], arguments.len()) {
        (b"SLOTS", 2) => {
            let shares = cluster.shares();
            reply.array(shares.len());
            for (owner, slots) in shares {
                let (host, port) = owner.address(client, node);
                reply.array(3);
                reply.integer(slots.start.into());
                reply.integer(i64::from(slots.end) - 1);
                reply.array(4);
                reply.bulk(host.as_bytes());
                reply.integer(port.into());
                reply.bulk(name(owner.id).as_bytes());
                reply.map(0);
            }
        }
        (b"SHARDS", 2) => {
            let shares = cluster.shares();
            reply.array(shares.len());
            shares.for_each(|(owner, slots)| describe_shard(owner, slots, client, node, reply));
        }
        (b"NODES", 2) => reply.text(&list_nodes(cluster, client, node)),
        (b"INFO", 2) => reply.text(&describe(cluster)),
        (b"MYID", 2) => reply.bulk(name(cluster.me).as_bytes()),
        (b"KEYSLOT", 3) => reply.integer(slot_of(&arguments[2]).into()),
        (b"COUNTKEYSINSLOT", 3) => return Ok(Some(keys_in(&arguments[2], ListReply::Count)?)),
        (b"GETKEYSINSLOT", 4) => {
            let count = integer(&arguments[3]).and_then(|count| usize::try_from(count).ok());
            let count = count.ok_or(CommandError::BAD_SLOT)?;
            return Ok(Some(keys_in(&arguments[2], ListReply::First(count))?));
        }
        (
            b"SLOTS" | b"SHARDS" | b"NODES" | b"INFO" | b"MYID" | b"KEYSLOT" | b"COUNTKEYSINSLOT" | b"GETKEYSINSLOT",
            _,
        ) => {
            return Err(CommandError::arity(&[b"cluster|", &subcommand[..]].concat()));
        }
        _ => return Err(CommandError::subcommand("CLUSTER", &arguments[1])),
    }
    Ok(None)
}

/// Parses a hash slot number, and returns a request to list the keys in that slot.
fn keys_in(slot: &[u8], reply: ListReply) -> Result<KeyList, CommandError> {
    let slot = integer(slot).and_then(|slot| u16::try_from(slot).ok()).filter(|slot| *slot < SLOTS);
    let slot = slot.ok_or(CommandError::BAD_SLOT)?;
    let (slots, keys_max) = (Some(slot..slot + 1), KeyList::PAGE_KEYS_MAX);
    Ok(KeyList { cursor: 0, pattern: None, slots, keys_max, type_name: None, reply })
}

fn describe_shard(
    owner: &ClusterNode,
    slots: Range<u16>,
    client: &ClientFacts,
    node: &NodeFacts,
    reply: &mut Reply<'_>,
) {
    let (host, port) = owner.address(client, node);
    reply.map(2);
    reply.bulk(b"slots");
    reply.array(2);
    reply.integer(slots.start.into());
    reply.integer(i64::from(slots.end) - 1);
    reply.bulk(b"nodes");
    reply.array(1);
    let texts = [
        ("id", name(owner.id)),
        ("ip", host.clone()),
        ("endpoint", host),
        ("role", "master".to_owned()),
        ("health", "online".to_owned()),
    ];
    reply.map(texts.len() + 2);
    for (fact, value) in texts {
        reply.bulk(fact.as_bytes());
        reply.bulk(value.as_bytes());
    }
    for (fact, value) in [("port", port.into()), ("replication-offset", 0)] {
        reply.bulk(fact.as_bytes());
        reply.integer(value);
    }
}

/// Builds the reply to `CLUSTER NODES`: one line per node, including nodes that own no hash slots.
fn list_nodes(cluster: &ClusterNodes, client: &ClientFacts, node: &NodeFacts) -> String {
    let (mut lines, mut shares) = (String::new(), cluster.shares());
    for member in &cluster.nodes {
        let (host, port) = member.address(client, node);
        let flags = match (member.id == cluster.me, member.takes_requests) {
            (true, true) => "myself,master",
            (true, false) => "myself,master,fail",
            (false, true) => "master",
            (false, false) => "master,fail",
        };
        let link = if member.takes_requests { "connected" } else { "disconnected" };
        // Writing to a `String` cannot fail. The `@0` is a placeholder for the port of the Redis cluster bus.
        let _ = write!(lines, "{} {host}:{port}@0 {flags} - 0 0 {} {link}", name(member.id), cluster.epoch);
        if member.takes_requests
            && let Some((_, slots)) = shares.next()
        {
            let _ = write!(lines, " {}-{}", slots.start, slots.end - 1);
        }
        lines.push('\n');
    }
    lines
}

fn describe(cluster: &ClusterNodes) -> String {
    let (known, size, epoch) = (cluster.nodes.len(), cluster.shares().len(), cluster.epoch);
    let (state, slots) = if size == 0 { ("fail", 0) } else { ("ok", SLOTS) };
    format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{slots}\r\ncluster_slots_ok:{slots}\r\ncluster_slots_pfail:0\r\n\
         cluster_slots_fail:0\r\ncluster_known_nodes:{known}\r\ncluster_size:{size}\r\ncluster_current_epoch:{epoch}\r\n\
         cluster_my_epoch:{epoch}\r\n"
    )
}

/// The Redis node ID: 40 hexadecimal digits.
fn name(id: u32) -> String {
    format!("{id:040x}")
}

impl ClusterNode {
    fn address(&self, client: &ClientFacts, node: &NodeFacts) -> (String, u16) {
        let reached = || (client.to.ip().to_canonical().to_string(), node.port);
        self.address.clone().unwrap_or_else(reached)
    }
}
