//! Relayout: changes the number of shards of a data directory.
//!
//! ```text
//! remove leftovers ─► checkpoint old shards ─► link their runs into new shards ─► switch ─► remove the old layout
//! ```
//! No object is copied. Each new shard gets hard links to the runs of all old shards that hold some of its vnodes,
//! under names that say which vnodes are valid ([`Share`]). Its compaction later drops the other vnodes. LSNs are
//! preserved, and the new logs continue above the highest one. The wounds can therefore be preserved too, each in the
//! shards that own its tokens.
//!
//! The old layout stays current until the identity file atomically switches to the new one. After a crash at any
//! moment, one of the two is current, and the next startup removes the other.

use crate::checkpoint::write_checkpoint;
use crate::cluster_keys::Keyring;
use crate::disk::{Disk, run_ready};
use crate::error::{DirectoryError, StorageError};
use crate::limits::{StoreLimits, WalLimits};
use crate::manifest::Manifest;
use crate::node_dir::NodeDir;
use crate::open_shard::{found_shard, open_disk, open_runs};
use crate::record::Lsn;
use crate::recovery::{RecoverOptions, recover};
use crate::runs::{Area, RunName, Share, Shared, index_files};
use crate::sorted_store::{STORE_DIR, SortedStore};
use crate::wounds::{Wound, WoundCause, Wounds};
use core::ops::ControlFlow;
use core::sync::atomic::{AtomicU32, Ordering};
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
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
        Source::open(directory, shard, options).map_err(failed(shard, "old"))
    };
    let sources = thread::scope(|scope| {
        let opening: Vec<_> = (0..old_shards).map(|shard| scope.spawn(move || open(shard))).collect();
        let join = |thread: thread::ScopedJoinHandle<'_, _>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        opening.into_iter().map(join).collect::<Result<Vec<Source>, _>>()
    })?;
    directory.create_shard_dirs(next, shards)?;
    for shard in 0..shards {
        step()?;
        let share = Share::of_shard(directory.identity().vnode_bits, shard, shards);
        // Give each new shard a distinct ID for its log history (*lineage*), by mixing the shard number into the salt.
        let manifest = Manifest::new(shard, options.salt.wrapping_add(u64::from(shard) << 48), Lsn(0));
        link(&sources, share, &directory.shard_path_in(next, shard), directory.keyring(), manifest)
            .map_err(failed(shard, "new"))?;
    }
    step()?;
    Ok(sources.iter().any(|source| source.has_lost))
}

/// A shard as it was before the change of the shard count. Its whole log has been checkpointed into runs.
struct Source {
    store: PathBuf,
    runs: Vec<RunName>,
    share: Share,
    upto: Lsn,
    hlc_bound: u64,
    wounds: Wounds,
    has_lost: bool,
}

impl Source {
    fn open(directory: &NodeDir, shard: u16, options: &RelayoutOptions) -> Result<Source, StorageError> {
        let (path, vnode_bits) = (directory.shard_path(shard), directory.identity().vnode_bits);
        let RelayoutOptions { salt, unix_seconds, limits: store, wal, .. } = *options;
        let options = RecoverOptions { shard, salt, unix_seconds, vnode_bits, lacks_nothing: false, store, wal };
        let (disk, mut sorted) = (open_disk(&path, directory.keyring())?, open_runs(&path, directory.keyring())?);
        let mut recovered = run_ready(recover(&disk, &mut sorted, options))?;
        if let Some(table) = recovered.store.freeze() {
            write_checkpoint(&mut sorted, &table)?;
        }
        Ok(Source {
            store: path.join(STORE_DIR),
            runs: sorted.names(),
            share: Share::of_shard(vnode_bits, shard, directory.identity().shards),
            upto: recovered.store.last_lsn(),
            hlc_bound: recovered.store.hlc_bound(),
            wounds: recovered.store.wounds().clone(),
            has_lost: recovered.report.has_lost(),
        })
    }
}

/// Creates a new shard in `path` by hard-linking the runs of the old shards. `share` is the set of virtual nodes that
/// the new shard owns.
fn link(
    sources: &[Source],
    share: Share,
    path: &Path,
    keyring: &Keyring,
    manifest: Manifest,
) -> Result<(), StorageError> {
    let upto = sources.iter().map(|source| source.upto).max().unwrap_or_default();
    let hlc_bound = sources.iter().map(|source| source.hlc_bound).max().unwrap_or(0);
    let (store, mut wounds, mut positions, mut number) = (path.join(STORE_DIR), Wounds::default(), 0, 0);
    let disk = open_disk(&store, keyring)?;
    for source in sources {
        let Some(common) = source.share.and(&share) else { continue };
        // A run's *position* orders it by age. Renumber this old shard's files so that they keep their order, and
        // follow the files of the previous old shards.
        let borders = source.runs.iter().flat_map(|run| [run.area.first - 1, run.area.last]);
        let borders: Vec<u32> = borders.collect::<BTreeSet<u32>>().into_iter().collect();
        let position = |border: u32| positions + borders.partition_point(|other| *other < border) as u32;
        for run in &source.runs {
            // If this file is inherited from an earlier change of the shard count, use only the virtual nodes that were
            // valid in it. Another shard has newer data for the rest.
            let counts = run.shared.map_or(Some(common), |shared| shared.share.and(&common));
            let Some(share) = counts else { continue };
            number += 1;
            let area = Area { first: position(run.area.first - 1) + 1, last: position(run.area.last), ..run.area };
            let name = RunName { area, number, shared: Some(Shared { share, upto }) };
            let old = source.store.join(run.to_string());
            fs::hard_link(&old, store.join(name.to_string()))
                .map_err(StorageError::io("link", &old.display().to_string()))?;
            // Link the file's Bloom filter and sparse index too. They cover all its keys, so any shard can use them. If
            // one is missing, the new shard rebuilds it.
            for (from, to) in index_files(run).into_iter().zip(index_files(&name)) {
                match fs::hard_link(source.store.join(&from), store.join(to)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(StorageError::io("link", &source.store.join(from).display().to_string())(error));
                    }
                    Ok(()) | Err(_) => {}
                }
            }
        }
        positions += borders.len().saturating_sub(1) as u32;
        wounds.extend(source.wounds.iter().flat_map(|wound| parts(wound, common)));
    }
    let failed = |error: io::Error| StorageError::io("sync", &store.display().to_string())(error);
    run_ready(disk.sync_dir("")).map_err(failed)?;
    // Sorted files that were not linked leave gaps in the store. Fill the gaps with empty files, so that they are not
    // reported as lost data.
    open_runs(path, keyring)?.forget_losses()?;
    found_shard(path, keyring, Manifest { upto, end: upto, hlc_bound, ..manifest }, &wounds)
}

/// Clips a token range with lost data (`wound`) to the virtual nodes in `share`, and returns the resulting pieces. The
/// count of missing keys is kept only if the whole range is within one virtual node.
fn parts(wound: &Wound, share: Share) -> Vec<Wound> {
    if wound.cause == WoundCause::NewDirectory {
        // This entry only says that the directory is new and lacks the other replicas' data. It marks no stored object
        // as outdated, so it needs no clipping.
        return vec![wound.clone()];
    }
    let part = |TokenRange { first, last }| {
        let keys = wound.keys.filter(|_| first <= wound.from && wound.to <= last);
        Wound { from: first.max(wound.from), to: last.min(wound.to), keys, ..wound.clone() }
    };
    share.ranges().filter(|range| wound.from <= range.last && range.first <= wound.to).map(part).collect()
}
