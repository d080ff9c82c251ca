//! Opens the node's data directory, and moves its data if the number of shards has changed.

use core::ops::ControlFlow;

use rondo_storage::{NodeDir, NodeDirOptions, RelayoutError, RelayoutOptions, WalLimits, relayout};

use crate::config::NodeConfig;
use crate::node::boot::{salt, unix_time};
use crate::node::start_error::StartError;

/// The progress of a starting node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartStep {
    /// The shard count has changed, so the data directory's virtual nodes are being redistributed over `shards` shards.
    Moving {
        shards: u16,
        /// Progress in tenths of a percent.
        permille: u16,
    },
    /// The node is asking the members of an existing cluster to let it join.
    Joining,
    /// The node is trying to join a cluster, but has found no node that already belongs to one.
    Unfounded,
    /// The shards are replaying their write-ahead logs.
    Recovering,
}

/// A callback that receives the progress of a starting node. It may be called from any thread. Returning `Break`
/// cancels the start and leaves everything unchanged.
pub type OnStep<'a> = &'a (dyn Fn(StartStep) -> ControlFlow<()> + Sync);

/// Locks the data directory, logs its warnings, and reshards it if `config` has another number of shards.
pub(crate) fn open(config: &NodeConfig, cluster_id: u64, on_step: OnStep<'_>) -> Result<NodeDir, StartError> {
    let mut directory = NodeDir::open(&config.data, &options(config, cluster_id))?;
    for notice in directory.notices() {
        tracing::warn!(data = %directory.path().display(), "{notice}");
    }
    for layout in directory.remove_leftovers()? {
        tracing::info!(layout, "removed the files left by an interrupted change of the shard count");
    }
    directory.check_parts()?;
    if directory.identity().shards != config.shards.get() {
        move_vnodes(config, &mut directory, on_step)?;
        directory.check_parts()?;
    }
    Ok(directory)
}

/// Redistributes the virtual nodes over the number of shards in `config`. The old layout remains valid until the move
/// is complete.
fn move_vnodes(config: &NodeConfig, directory: &mut NodeDir, on_step: OnStep<'_>) -> Result<(), StartError> {
    let (found, shards) = (directory.identity().shards, config.shards.get());
    tracing::info!(from = found, to = shards, "the shard count has changed; redistributing vnodes");
    let on_progress = |permille| on_step(StartStep::Moving { shards, permille });
    let means = RelayoutOptions {
        shards,
        salt: salt(),
        unix_seconds: unix_time().as_secs(),
        limits: config.store_limits(),
        wal: WalLimits::default(),
    };
    let report = relayout(directory, &means, &on_progress).map_err(|error| match error {
        RelayoutError::Interrupted => StartError::Interrupted,
        error => StartError::Move { from: found, to: shards, error: Box::new(error) },
    })?;
    tracing::info!(?report, "moved all vnodes");
    if let Some(reason) = &report.leftover {
        tracing::warn!(
            reason,
            "cannot remove the files left from the previous number of shards; retrying at the next start"
        );
    }
    if report.has_lost {
        renew_incarnation(directory)?;
    }
    Ok(())
}

/// Gives the node a new incarnation number after a data loss. That number is part of each version ID, so the node
/// cannot reuse IDs that it has assigned and then forgotten.
pub(crate) fn renew_incarnation(directory: &mut NodeDir) -> Result<(), StartError> {
    let incarnation = directory.renew_incarnation(unix_time().as_secs())?;
    tracing::info!(
        incarnation,
        "the data directory is new or incomplete: the node takes a new incarnation number, so that it never reuses the \
         version ID of an earlier write"
    );
    Ok(())
}

fn options(config: &NodeConfig, cluster_id: u64) -> NodeDirOptions {
    NodeDirOptions {
        cluster_id: cluster_id.into(),
        node_name: config.name.clone(),
        shards: config.shards.get(),
        engine: config.engine,
        vnode_bits: config.vnode_bits.get(),
        unix_seconds: unix_time().as_secs(),
        keyring: config.keyring(),
    }
}
