//! `rondo engine`: shows the engine, the shards and the sizes of a data directory.

use std::path::{Path, PathBuf};

use rondo_common::exit::Outcome;
use rondo_common::text::counted;
use rondo_storage::{Identity, STORE_DIR, disk_bytes};
use serde::Serialize;
use serde_json::json;

use crate::output;

/// The subcommands of `rondo engine`.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum EngineCommand {
    /// Show engine, shards and sizes of a data directory
    #[command(after_help = SHOW_HELP)]
    Show {
        /// The data directory; it is only read, so its node may be running
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
}

const SHOW_HELP: &str = "Examples:
  rondo engine show --data /var/lib/rondo
  rondo engine show --data ./data --json";

/// Prints the identity, the engine and the shard sizes of the data directory `data`.
pub(crate) fn show(data: &Path, is_json: bool) -> Outcome {
    let identity = Identity::read(data)?;
    let Identity { node_name, incarnation, engine, layout, .. } = &identity;
    let sizes_of = |shard| sizes_of(&identity.shard_path(data, shard), shard);
    let shards: Vec<ShardSizes> = (0..identity.shards).map(sizes_of).collect();
    let object = json!({
        "data": data.display().to_string(), "node": node_name, "cluster_id": format!("{:016x}", identity.cluster_id),
        "incarnation": incarnation, "is_clean": identity.is_clean, "engine": engine.name(), "layout": layout,
        "vnode_bits": identity.vnode_bits, "shards": &shards,
    });
    output::show(is_json, &object, |out| {
        let left = if identity.is_clean { "shut down cleanly" } else { "in use, or not shut down cleanly" };
        writeln!(out, "node {node_name} (incarnation {incarnation}), {left}")?;
        writeln!(out, "engine {engine}, {}, layout {layout}", counted(identity.shards, "shard"))?;
        for ShardSizes { shard, store_bytes, log_bytes, .. } in &shards {
            writeln!(out, "shard {shard}: store {store_bytes} bytes, log {log_bytes} bytes on disk")?;
        }
        Ok(())
    })
}

/// The disk usage of a shard.
#[derive(Serialize)]
struct ShardSizes {
    shard: u16,
    store_bytes: u64,
    log_bytes: u64,
    disk_bytes: u64,
}

fn sizes_of(path: &Path, shard: u16) -> ShardSizes {
    let [store_bytes, log_bytes] = [STORE_DIR, "wal"].map(|name| disk_bytes(&path.join(name)));
    ShardSizes { shard, store_bytes, log_bytes, disk_bytes: disk_bytes(path) }
}
