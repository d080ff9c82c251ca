//! The last phase of recovery, which makes the recovered state durable.
//!
//! If nothing is damaged, this phase only preallocates the log's reserved space. It also writes a manifest if the
//! replay has written records to the sorted store.
//!
//! If there is damage, all remaining records are written to the sorted store, and the losses are added to the list of
//! wounds. Then the manifest records that no log segment is needed. Only after that are the damaged segments
//! quarantined and the others removed. After a crash between these steps, recovery finds the same damage again and
//! counts it only once.

use super::directory::{Directory, everything};
use super::replay::Replay;
use super::segments::FoundSegments;
use super::{RecoverOptions, Recovered, RecoveryReport};
use crate::disk::{Disk, DiskFile};
use crate::error::{StorageError, is_unreadable};
use crate::limits::{PAGE_BYTES, RESERVE_KEPT_PART};
use crate::manifest::Manifest;
use crate::record::Lsn;
use crate::set_aside::set_aside;
use crate::wal::{RESERVE_PATH, SegmentId, WAL_DIR, WalPosition, make_reserve};
use crate::wounds::{Wound, WoundCause, Wounds};
use std::io;

pub(super) async fn settle<D: Disk>(
    disk: &D,
    mut replay: Replay<'_>,
    mut directory: Directory,
    mut on_disk: FoundSegments,
    options: &RecoverOptions,
) -> Result<Recovered, StorageError> {
    if directory.is_rebuilt && on_disk.live.is_empty() && on_disk.unusable.is_empty() {
        let what = "both the manifest and the log are missing";
        replay.lose_unknown(WoundCause::ManifestLost, what);
    }
    let is_damaged = replay.is_damaged || directory.is_rebuilt || directory.wounds_are_lost;
    if is_damaged {
        let full = replay.store.spill();
        replay.spill(full);
        if let Some(error) = replay.failure.take() {
            return Err(error);
        }
    }
    let Replay { sorted, mut store, spilled, losses, mut report, .. } = replay;
    // Install the sorted store's Bloom filters. They stay current, because nothing more is written to the store before
    // the shard starts serving.
    store.take_filter(sorted.filter());
    report.records_lost = losses.records();
    let mut found = losses.into_wounds(options.unix_seconds);
    if directory.wounds_are_lost {
        let what = "the list of lost data is itself damaged";
        found.push(everything(store.last_lsn(), what, options.unix_seconds));
    }
    remember_wounds(disk, &mut directory, &found).await?;
    store.add_recorded_wounds(found.iter().cloned());
    let segments = on_disk.live.iter().map(|live| live.id).collect::<Vec<_>>();
    let first_segment = segments.first().map_or(Lsn(0), |id| id.first);
    let mut manifest = directory.manifest;
    if let Some((upto, hlc_bound)) = spilled {
        // Keep an undamaged log's segments until the next checkpoint. This is safe, because a replay skips the records
        // that are already in the sorted store.
        let first_segment = if is_damaged { Lsn(0) } else { first_segment };
        let hlc_bound = manifest.hlc_bound.max(hlc_bound);
        // The seal is that of an earlier stop if the log has gone on, and says nothing about the new end.
        let (end, is_sealed) = (manifest.end.max(upto), manifest.is_sealed && !is_damaged && upto <= manifest.end);
        manifest = Manifest { upto, hlc_bound, first_segment, end, is_sealed, ..manifest };
    }
    manifest.is_wounded = !directory.wounds.is_empty();
    manifest.lineage = if report.records_lost > 0 { options.salt } else { manifest.lineage };
    if spilled.is_some() || directory.is_uneven {
        manifest.write(disk).await?;
    }
    let segments = if is_damaged { clear(disk, &mut on_disk, &mut report, options).await? } else { segments };
    let reserve_bytes = reserve(disk, options.wal.reserve_bytes).await?;
    report.wounds.extend(found);
    let RecoverOptions { shard, salt, .. } = *options;
    let position = WalPosition { shard, salt, next_lsn: store.last_lsn().next(), segments, reserve_bytes };
    Ok(Recovered { store, position, manifest, report, values: Default::default() })
}

/// Durably adds newly found wounds to the shard's list.
async fn remember_wounds<D: Disk>(disk: &D, directory: &mut Directory, found: &[Wound]) -> Result<(), StorageError> {
    let before: Wounds = directory.wounds.clone();
    directory.wounds.extend(found.iter().cloned());
    if directory.wounds != before {
        directory.wounds.write(disk).await?;
    }
    Ok(())
}

/// Empties the log: sets damaged segments aside and removes the others. Call it only once the sorted store has all
/// records.
async fn clear<D: Disk>(
    disk: &D,
    on_disk: &mut FoundSegments,
    report: &mut RecoveryReport,
    options: &RecoverOptions,
) -> Result<Vec<SegmentId>, StorageError> {
    let bad = on_disk.live.iter_mut().filter_map(|live| Some((live.path.clone(), live.fault.take()?)));
    let unusable = on_disk.unusable.drain(..).map(|(id, fault)| (id.path(), fault));
    let bad: Vec<_> = bad.chain(unusable).collect();
    for live in on_disk.live.drain(..).filter(|live| bad.iter().all(|(path, _)| *path != live.path)) {
        disk.remove(&live.path).await.map_err(StorageError::io("remove", &live.path))?;
        report.segments_removed += 1;
    }
    disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync", WAL_DIR))?;
    for (path, fault) in bad {
        let aside = set_aside(disk, &path, fault.reason, options.unix_seconds).await?;
        report.set_aside.push((aside, fault.what));
    }
    Ok(Vec::new())
}

/// Removes all log segments if the sorted store has all their records. Returns false if it lacks some, or if the disk
/// refuses; the next checkpoint then removes the segments.
pub(super) async fn remove_spent_log<D: Disk>(disk: &D, recovered: &mut Recovered) -> bool {
    let Recovered { store, position, manifest, report, .. } = recovered;
    if manifest.upto < store.last_lsn() {
        return false;
    }
    let remove = async {
        let next = Manifest { first_segment: Lsn(0), ..manifest.clone() };
        next.write(disk).await?;
        *manifest = next;
        while let Some(path) = position.segments.last().map(|id| id.path()) {
            disk.remove(&path).await.map_err(StorageError::io("remove", &path))?;
            position.segments.pop();
            report.segments_removed += 1;
        }
        disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync", WAL_DIR))
    };
    remove.await.inspect_err(|error| tracing::warn!(%error, "cannot remove the unencrypted write-ahead log")).is_ok()
}

/// Preallocates the log's reserve, a file that holds space for use on a full disk, and returns its size. Returns 0 if
/// there is no space for it. An existing reserve is kept even if it has shrunk, because the shard enlarges it again
/// later.
async fn reserve<D: Disk>(disk: &D, wanted: u64) -> Result<u64, StorageError> {
    let measure = async {
        let file = disk.open(RESERVE_PATH).await?;
        let (bytes, awaits_encryption) = (file.len().await, file.awaits_encryption());
        file.close().await?;
        io::Result::Ok((bytes?, awaits_encryption))
    };
    match measure.await {
        // Keep the existing reserve file, unless it was created before encryption was enabled. Records written to such
        // a file would be unencrypted.
        Ok((bytes, false)) if 0 < wanted && (wanted / RESERVE_KEPT_PART).max(1) <= bytes => {
            return Ok(bytes / PAGE_BYTES as u64 * PAGE_BYTES as u64);
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) if !is_unreadable(&error) => return Err(StorageError::io("measure", RESERVE_PATH)(error)),
        Ok(_) | Err(_) => disk.remove(RESERVE_PATH).await.map_err(StorageError::io("remove", RESERVE_PATH))?,
    }
    if 0 < wanted && make_reserve(disk, wanted).await? {
        return Ok(wanted);
    }
    if 0 < wanted {
        tracing::warn!("cannot reserve disk space for the write-ahead log: not enough free space");
    }
    Ok(0)
}
