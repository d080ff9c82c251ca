//! Relayout: changes the number of shards of a data directory.
//!
//! ```text
//! remove leftovers ─► checkpoint old shards ─► link their runs into new shards ─► switch ─► remove the old layout
//! ```
//! No object is copied. Each new shard gets hard links to the runs of all old shards that hold some of its vnodes,
//! under names that say which vnodes are valid ([`crate::runs::Share`]). Its compaction later drops the other vnodes. LSNs are
//! preserved, and the new logs continue above the highest one. The wounds can therefore be preserved too, each in the
//! shards that own its tokens.
//!
//! The old layout stays current until the identity file atomically switches to the new one. After a crash at any
//! moment, one of the two is current, and the next startup removes the other.

use super::inheritance::{NewShard, OldShard};
use crate::error::{DirectoryError, StorageError};
use crate::limits::{StoreLimits, WalLimits};
use crate::manifest::Manifest;
use crate::node_dir::NodeDir;
use crate::open_shard::{open_disk, open_runs};
use crate::record::Lsn;
use crate::recovery::RecoverOptions;
use crate::sorted_store::STORE_DIR;
use core::ops::ControlFlow;
use core::sync::atomic::{AtomicU32, Ordering};
use std::fs;
use std::thread;

/// Parameters for changing the number of shards of a data directory.
#[derive(Clone, Copy, Debug)]
pub struct RelayoutOptions {
    /// The new number of shards.
    pub shards: u16,
    /// A salt for the log checksums, used when the shards are recovered. Any number that differs between calls will do.
    pub salt: u64,
    /// The time, in seconds since 1970.
    pub unix_seconds: u64,
    /// Memory limits for the recovery of each old shard.
    pub limits: StoreLimits,
    pub wal: WalLimits,
}

/// A progress callback, which is called from any thread with the progress in tenths of a percent. Returning `Break`
/// cancels the change of the shard count and leaves the directory as it was.
pub type OnProgress<'a> = &'a (dyn Fn(u16) -> ControlFlow<()> + Sync);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RelayoutReport {
    /// True if the change of the shard count found that acknowledged data was lost. The node then needs a new
    /// incarnation number, so that it never reuses a version ID.
    pub has_lost: bool,
    /// The error message if the old layout could not be removed. The next startup then removes it.
    pub leftover: Option<String>,
}

/// Why a change of the shard count failed. The old layout stays current.
#[derive(Debug, thiserror::Error)]
pub enum RelayoutError {
    /// An old shard could not be read, or a new shard could not be written.
    #[error("shard {shard} of the {layout} layout: {error}; the node keeps its previous number of shards")]
    Shard {
        shard: u16,
        /// `old` for a shard from before the change of the shard count, `new` for one that is being built.
        layout: &'static str,
        error: StorageError,
    },
    /// The caller has cancelled the relayout.
    #[error(
        "resharding was interrupted; the node keeps its previous number of shards, and the next attempt starts over"
    )]
    Interrupted,
    /// An error that concerns the whole data directory rather than one shard.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
}

/// Changes the shard count of `directory` by building its next layout and switching to it. This blocks; call it from a
/// thread that is not pinned to a core.
///
/// # Errors
/// After an error the old layout stays current, and the incomplete new one is removed.
pub fn relayout(
    directory: &mut NodeDir,
    options: &RelayoutOptions,
    on_progress: OnProgress<'_>,
) -> Result<RelayoutReport, RelayoutError> {
    directory.remove_leftovers()?;
    let (old, next) = (directory.identity().layout, directory.identity().layout + 1);
    let has_lost = match build(directory, next, options, on_progress) {
        Ok(has_lost) => has_lost,
        Err(error) => {
            // Ignore a failed cleanup, because the next startup removes the incomplete layout.
            let _ = directory.remove_layout(next);
            return Err(error);
        }
    };
    directory.switch_layout(next, options.shards)?;
    let removed = directory.keep_set_aside(old).and_then(|()| directory.remove_layout(old));
    Ok(RelayoutReport { has_lost, leftover: removed.err().map(|error| error.to_string()) })
}

/// Durably builds the next layout, without switching to it. Returns true if the old shards turn out to have lost data.
fn build(
    directory: &NodeDir,
    next: u32,
    options: &RelayoutOptions,
    on_progress: OnProgress<'_>,
) -> Result<bool, RelayoutError> {
    let (old_shards, shards) = (directory.identity().shards, options.shards);
    let (steps, done) = (u32::from(old_shards) + u32::from(shards), AtomicU32::new(0));
    let step = || match on_progress((done.fetch_add(1, Ordering::Relaxed) * 1000 / steps) as u16) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(()) => Err(RelayoutError::Interrupted),
    };
    let failed = |shard, layout| move |error| RelayoutError::Shard { shard, layout, error };
    let open = |shard| {
        step()?;
        close_old(directory, shard, options).map_err(failed(shard, "old"))
    };
    let sources = thread::scope(|scope| {
        let opening: Vec<_> = (0..old_shards).map(|shard| scope.spawn(move || open(shard))).collect();
        let join = |thread: thread::ScopedJoinHandle<'_, _>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        opening.into_iter().map(join).collect::<Result<Vec<OldShard>, _>>()
    })?;
    directory.create_shard_dirs(next, shards)?;
    for shard in 0..shards {
        step()?;

        // Give each new shard a distinct ID for its log history (*lineage*), by mixing the shard number into the salt.
        let manifest = Manifest::new(shard, options.salt.wrapping_add(u64::from(shard) << 48), Lsn(0));
        found_new(directory, &sources, (next, shards), manifest).map_err(failed(shard, "new"))?;
    }
    step()?;
    Ok(sources.iter().any(|source| source.has_lost))
}

/// Recovers the old shard number `shard`, and checkpoints its log.
fn close_old(directory: &NodeDir, shard: u16, options: &RelayoutOptions) -> Result<OldShard, StorageError> {
    let (path, vnode_bits) = (directory.shard_path(shard), directory.identity().vnode_bits);
    let RelayoutOptions { salt, unix_seconds, limits: store, wal, .. } = *options;
    let options = RecoverOptions { shard, salt, unix_seconds, vnode_bits, lacks_nothing: false, store, wal };
    let (home, runs) = (open_disk(&path, directory.keyring())?, open_runs(&path, directory.keyring())?);
    OldShard::close(&home, runs, options, directory.identity().shards)
}

/// Creates the shard that `manifest` names in layout number `next`.
fn found_new(
    directory: &NodeDir,
    old: &[OldShard],
    (next, shards): (u32, u16),
    manifest: Manifest,
) -> Result<(), StorageError> {
    let path = directory.shard_path_in(next, manifest.shard);
    let store = path.join(STORE_DIR);
    let (runs, home) = (open_disk(&store, directory.keyring())?, open_disk(&path, directory.keyring())?);
    let link = |shard, from: &str, to: &str| {
        fs::hard_link(directory.shard_path(shard).join(STORE_DIR).join(from), store.join(to))
    };
    NewShard { home, runs, vnode_bits: directory.identity().vnode_bits, shards, manifest }.inherit(old, link)
}
