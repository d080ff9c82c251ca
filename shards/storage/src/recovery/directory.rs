//! Opens a shard's directory: checks its owner, and reads the manifest and the known wounds.

use super::{RecoverOptions, RecoveryReport};
use crate::checkpoint::write_checkpoint;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::label;
use crate::manifest::Manifest;
use crate::memory::frozen::FrozenMemtable;
use crate::record::Lsn;
use crate::sorted_store::SortedStore;
use crate::wal::{SegmentId, WAL_DIR};
use crate::wounds::{Wound, WoundCause, Wounds};
use rondo_protocol::ring::TokenRange;

pub(super) struct Directory {
    pub(super) manifest: Manifest,
    /// True if both copies of the manifest were missing or damaged, so that `manifest` was rebuilt.
    pub(super) is_rebuilt: bool,
    /// True if the two copies of the manifest differ, or if one is missing or damaged.
    pub(super) is_uneven: bool,
    pub(super) wounds: Wounds,
    /// True if the wounds file, which lists the ranges with lost data, should exist but could not be read.
    pub(super) wounds_are_lost: bool,
}

/// Opens a shard's directory for recovery: checks that it belongs to this shard, and initializes it if it is new.
pub(super) async fn open<D: Disk>(
    disk: &D,
    sorted: &mut dyn SortedStore,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> Result<Directory, StorageError> {
    disk.create_dir(WAL_DIR).await.map_err(StorageError::io("create", WAL_DIR))?;
    disk.sync_dir("").await.map_err(StorageError::io("sync", "the shard's directory"))?;
    // A segment that the last process has removed must not return after a power cut.
    disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync", WAL_DIR))?;
    let mut choice = Manifest::read_copies(disk).await?;
    let is_rebuilt;
    let manifest = match choice.value.take() {
        Some(manifest) => {
            is_rebuilt = false;
            manifest.check_owner(options.shard)?;
            manifest
        }
        None => {
            let durable = sorted.durable_upto()?;
            let names = disk.list("").await.map_err(StorageError::io("list", "the shard's directory"))?;
            // The directory of a shard gets its label only once the shard is in use.
            let was_used = !choice.bad.is_empty() || names.iter().any(|name| name == label::FORMAT.name);
            report.is_fresh = !was_used && durable == Lsn(0) && segment_ids(disk).await?.is_empty();
            is_rebuilt = !report.is_fresh;
            Manifest::new(options.shard, options.salt, durable)
        }
    };
    let mut directory = Directory {
        manifest,
        is_rebuilt,
        is_uneven: choice.is_uneven,
        wounds: Wounds::default(),
        wounds_are_lost: false,
    };
    if report.is_fresh {
        if !options.lacks_nothing {
            let wound = Wound::of_new_directory(options.unix_seconds);
            directory.wounds.add(wound.clone());
            report.wounds.push(wound);
            directory.wounds.write(disk).await?;
            directory.manifest.is_wounded = true;
        }
        directory.manifest.write(disk).await?;
        return Ok(directory);
    }
    report.set_aside.extend(choice.set_bad_aside(disk, options.unix_seconds).await?);
    if choice.is_one_missing {
        report.repaired.push("one of the two copies of the shard's manifest was missing".to_owned());
    }
    if is_rebuilt {
        let upto = directory.manifest.upto;
        report.repaired.push(format!(
            "no intact manifest was found; it was rebuilt from the data files, which hold writes up to {upto}"
        ));
    }
    read_wounds(disk, &mut directory, options, report).await?;
    take_losses(disk, sorted, &mut directory, options, report).await?;
    Ok(directory)
}

/// Durably moves the data losses reported by the sorted store into the shard's own list of lost ranges. The store then
/// forgets them. If the store ends at a lower LSN than the manifest says, every record up to the manifest's LSN counts
/// as possibly lost.
async fn take_losses<D: Disk>(
    disk: &D,
    sorted: &mut dyn SortedStore,
    directory: &mut Directory,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let (mut lost, durable, upto) = (sorted.losses(), sorted.durable_upto()?, directory.manifest.upto);
    if durable < upto {
        let what = format!("the sorted store ends at {durable}, but was durable up to {upto}");
        lost.push(Wound { cause: WoundCause::StoreLost, ..everything(upto, &what, options.unix_seconds) });
    }
    if lost.is_empty() {
        return Ok(());
    }
    lost.retain(|loss| !directory.wounds.include(loss));
    directory.wounds.extend(lost.iter().cloned());
    directory.wounds.write(disk).await?;
    directory.manifest.is_wounded = true;
    // A rebuilt manifest names no log segment. If this start failed, the next one would remove the log as obsolete.
    if !directory.is_rebuilt {
        directory.manifest.write(disk).await?;
    }
    report.wounds.extend(lost);
    sorted.forget_losses()?;
    if durable < upto { Ok(write_checkpoint(sorted, &FrozenMemtable::of_nothing(upto))?) } else { Ok(()) }
}

async fn read_wounds<D: Disk>(
    disk: &D,
    directory: &mut Directory,
    options: &RecoverOptions,
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let choice = Wounds::read_copies(disk).await?;
    report.set_aside.extend(choice.set_bad_aside(disk, options.unix_seconds).await?);
    let is_missing = directory.manifest.is_wounded || !choice.bad.is_empty();
    match choice.value {
        Some(wounds) => {
            if choice.is_uneven {
                wounds.write(disk).await?;
            }
            directory.wounds = wounds;
        }
        None if is_missing => directory.wounds_are_lost = true,
        None => {}
    }
    if options.lacks_nothing {
        let others = directory.wounds.losses();
        if others != directory.wounds {
            others.write(disk).await?;
            directory.wounds = others;
        }
    }
    Ok(())
}

/// Describes a data loss of unknown extent, as a `Wound` that covers the whole ring. Any record up to LSN `upto` may be
/// missing.
pub(super) fn everything(upto: Lsn, what: &str, unix_seconds: u64) -> Wound {
    Wound { cause: WoundCause::ManifestLost, ..Wound::of_store(TokenRange::ALL, upto, None, what, unix_seconds) }
}

/// Lists the IDs of the segments in the log's directory, parsed from their file names, in ascending order.
pub(crate) async fn segment_ids<D: Disk>(disk: &D) -> Result<Vec<SegmentId>, StorageError> {
    let names = disk.list(WAL_DIR).await.map_err(StorageError::io("list", WAL_DIR))?;
    let mut ids: Vec<SegmentId> = names.iter().filter_map(|name| SegmentId::parse(name)).collect();
    ids.sort_unstable();
    Ok(ids)
}
