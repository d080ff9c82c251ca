//! The free disk space of each member and the size of its keyspaces, for commands that grow the data.

use std::collections::BTreeMap;

use rondo_common::admin_api::insight::{Unanswered, share};
use rondo_protocol::topology::MemberSpace;
use rondo_protocol::view::Keyspace;
use rondo_shards::{Node, NodeStatus, ShardReport};
use serde::{Deserialize, Serialize};

use super::Insight;
use super::questions::Answers;
use crate::calls::Question;
use crate::keyspace_sizes::{compressed_here, stored_here};
use crate::limits::{BUSY_HEADROOM_MAX, FILL_BYTES_A_CPU_SECOND};

/// The answer of one member. The fields are part of the wire format.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct SpaceAnswer {
    free_bytes: Option<u64>,
    reserve_bytes: Option<u64>,
    /// See [`Node::file_system`].
    pub(crate) file_system: Option<String>,
    /// The disk space of each keyspace. `None` while the member lacks keys.
    pub(crate) stored_bytes: Option<BTreeMap<String, u64>>,
    /// The disk space that compression saves, for each keyspace with compressed values.
    pub(crate) saved_bytes: BTreeMap<String, u64>,
    /// The bytes a second to which the settings and the current load limit fills.
    pub(crate) fill_rate_max: u64,
    /// The bytes a second at which the member's shards together have copied stored data, if they have.
    pub(crate) copy_rate: Option<u64>,
    /// True if requests leave a shard of the member little CPU.
    #[serde(default)]
    pub(crate) is_busy: bool,
}

impl SpaceAnswer {
    pub(crate) fn space(&self) -> Option<MemberSpace> {
        Some(MemberSpace { free_bytes: self.free_bytes?, reserve_bytes: self.reserve_bytes? })
    }
}

/// Returns the answers by the names of the members.
pub(crate) fn of_all(insight: &Insight, node: &Node) -> (BTreeMap<String, SpaceAnswer>, Vec<Unanswered>) {
    let Answers { of, unanswered } = insight.ask_all::<SpaceAnswer>(node, &Question::Space);
    (of.into_iter().collect(), unanswered)
}

pub(super) fn of_node(node: &Node) -> SpaceAnswer {
    let (status, space) = (node.status(), node.space());
    let saved = |keyspace: &Keyspace| {
        let bytes = compressed_here(&status, keyspace);
        (bytes.stored < bytes.plain).then(|| (keyspace.name.clone(), bytes.plain - bytes.stored))
    };
    let copy_rates: Vec<u64> =
        status.shards.iter().filter_map(|shard| shard.report.files.sizes.store.copy_rate).collect();
    let allowed: u64 =
        status.shards.iter().map(|shard| fill_rate_max(shard.stats.fill_bytes_a_second, &shard.report)).sum();
    let spare = status.shards.iter().filter_map(|shard| shard.report.background.spare_rate).min();
    SpaceAnswer {
        fill_rate_max: allowed.min(spare.unwrap_or(u64::MAX)),
        copy_rate: (copy_rates.iter().sum::<u64>() * status.shards.len() as u64).checked_div(copy_rates.len() as u64),
        is_busy: status.shards.iter().any(|shard| is_busy(&shard.report)),
        free_bytes: space.map(|space| space.free_bytes),
        reserve_bytes: space.map(|space| space.reserve_bytes),
        file_system: node.file_system(),
        stored_bytes: (status.sync.wounded_vnodes == 0).then(|| stored_bytes(&status)),
        saved_bytes: status.view.keyspaces.iter().filter_map(saved).collect(),
    }
}

fn is_busy(report: &ShardReport) -> bool {
    report.headroom < BUSY_HEADROOM_MAX || report.background.cpu_share.is_some()
}

/// The highest rate of a shard's fills, by its ceiling and by the CPU that requests leave.
fn fill_rate_max(ceiling: u64, report: &ShardReport) -> u64 {
    report.background.cpu_share.map_or(ceiling, |cores| ceiling.min((cores * FILL_BYTES_A_CPU_SECOND) as u64))
}

/// Divides the node's live bytes among the keyspaces, in the proportions of the catalogue.
fn stored_bytes(status: &NodeStatus) -> BTreeMap<String, u64> {
    let keyspaces = &status.view.keyspaces;
    // The catalogue is some seconds old. One byte more gives equal parts to keyspaces that it has not counted yet.
    let counted = |keyspace: &Keyspace| {
        1.0 + stored_here(status, keyspace).bytes as f64 / compressed_here(status, keyspace).ratio().unwrap_or(1.0)
    };
    let all: f64 = keyspaces.iter().map(counted).sum();
    let live: u64 = status.shards.iter().map(|shard| shard.store.live_bytes + shard.store.memtable_bytes).sum();
    let part = |keyspace: &Keyspace| (share(counted(keyspace), all) * live as f64) as u64;
    keyspaces.iter().map(|keyspace| (keyspace.name.clone(), part(keyspace))).collect()
}
