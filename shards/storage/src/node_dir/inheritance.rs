//! Passes the runs and wounds of the old shards to a new one, when the number of shards changes ([`super::relayout`]).

use crate::checkpoint::write_checkpoint;
use crate::disk::run_ready;
use crate::error::StorageError;
use crate::limits::RunLimits;
use crate::manifest::Manifest;
use crate::open_shard::found_shard_on;
use crate::record::Lsn;
use crate::recovery::{RecoverOptions, recover};
use crate::runs::{Area, RunDisk, RunName, RunStore, Share, Shared, index_files};
use crate::sorted_store::{STORE_DIR, SortedStore};
use crate::wounds::{Wound, WoundCause, Wounds};
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeSet;
use std::io;

/// A shard as it was before the change of the shard count. Its whole log has been checkpointed into runs.
#[derive(Debug)]
pub struct OldShard {
    shard: u16,
    runs: Vec<RunName>,
    share: Share,
    upto: Lsn,
    hlc_bound: u64,
    wounds: Wounds,
    pub(super) has_lost: bool,
}

/// An empty shard of the new layout, which has `shards` shards.
#[derive(Debug)]
pub struct NewShard<D> {
    pub home: D,
    /// The directory of its sorted store.
    pub runs: D,
    pub vnode_bits: u8,
    pub shards: u16,
    pub manifest: Manifest,
}

impl OldShard {
    /// Recovers the shard in `home`, which is one of `shards`, and checkpoints its log.
    pub fn close<D: RunDisk>(
        home: &D,
        mut sorted: RunStore<D>,
        options: RecoverOptions,
        shards: u16,
    ) -> Result<OldShard, StorageError> {
        let mut recovered = run_ready(recover(home, &mut sorted, options))?;
        if let Some(table) = recovered.store.freeze() {
            write_checkpoint(&mut sorted, &table)?;
        }
        Ok(OldShard {
            shard: options.shard,
            runs: sorted.names(),
            share: Share::of_shard(options.vnode_bits, options.shard, shards),
            upto: recovered.store.last_lsn(),
            hlc_bound: recovered.store.hlc_bound(),
            wounds: recovered.store.wounds().clone(),
            has_lost: recovered.report.has_lost(),
        })
    }
}

impl<D: RunDisk> NewShard<D> {
    /// Durably creates the shard from the runs of `sources`. `link` gets an old shard, the name of one of its files, and
    /// the name of the hard link to make in this shard's store.
    pub fn inherit(
        self,
        sources: &[OldShard],
        link: impl Fn(u16, &str, &str) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        let NewShard { home, runs, vnode_bits, shards, manifest } = self;
        let share = Share::of_shard(vnode_bits, manifest.shard, shards);
        let upto = sources.iter().map(|source| source.upto).max().unwrap_or_default();
        let hlc_bound = sources.iter().map(|source| source.hlc_bound).max().unwrap_or(0);
        let (mut wounds, mut positions, mut number) = (Wounds::default(), 0, 0);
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
                link(source.shard, &run.to_string(), &name.to_string())
                    .map_err(StorageError::io("link", &run.to_string()))?;
                // Link the file's Bloom filter and sparse index too. They cover all its keys, so any shard can use them. If
                // one is missing, the new shard rebuilds it.
                for (from, to) in index_files(run).into_iter().zip(index_files(&name)) {
                    match link(source.shard, &from, &to) {
                        Err(error) if error.kind() != io::ErrorKind::NotFound => {
                            return Err(StorageError::io("link", &from)(error));
                        }
                        Ok(()) | Err(_) => {}
                    }
                }
            }
            positions += borders.len().saturating_sub(1) as u32;
            wounds.extend(source.wounds.iter().flat_map(|wound| parts(wound, common)));
        }
        run_ready(runs.sync_dir("")).map_err(StorageError::io("sync", STORE_DIR))?;
        let sorted = RunStore::in_shard(runs, home.clone(), RunLimits::default(), usize::MAX);
        let mut sorted = sorted.map_err(StorageError::io("open", STORE_DIR))?;
        // Sorted files that were not linked leave gaps in the store. Fill the gaps with empty files, so that they are not
        // reported as lost data.
        sorted.forget_losses()?;
        found_shard_on(&home, &mut sorted, Manifest { upto, end: upto, hlc_bound, ..manifest }, &wounds)
    }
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
        let keys = if first <= wound.from && wound.to <= last { wound.keys } else { None };
        Wound { from: first.max(wound.from), to: last.min(wound.to), keys, ..wound.clone() }
    };
    share.ranges().filter(|range| wound.from <= range.last && range.first <= wound.to).map(part).collect()
}
