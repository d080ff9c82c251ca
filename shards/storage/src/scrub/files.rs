//! Scrubs the files of a shard outside its sorted store: the manifest, the list of wounds, and closed log segments.

use super::Scrubbed;
use crate::cluster_keys::Keyring;
use crate::disk::{Disk, DiskFile, StdDisk, read_file, run_ready};
use crate::error::StorageError;
use crate::limits::SCRUB_SEGMENT_BYTES_MAX;
use crate::manifest::Manifest;
use crate::record::Lsn;
use crate::recovery::segment_ids;
use crate::runs::missing_runs;
use crate::sorted_store::STORE_DIR;
use crate::wal::{DATA_AT, SegmentEnd, SegmentHeader, SegmentId, SegmentMark, WAL_DIR, check_segment};
use crate::wounds::Wounds;
use core::sync::atomic::{AtomicBool, Ordering};
use std::fs;
use std::io;
use std::path::Path;
use std::thread;
use std::time::Instant;

/// Verifies both copies of the shard's manifest and of its list of wounds. Blocks the calling thread.
pub fn check_shard_files(shard_path: &Path, keyring: &Keyring) -> Scrubbed {
    let mut found = Scrubbed::default();
    let place = |name: &str| shard_path.join(name).display().to_string();
    let disk = StdDisk::of_existing(shard_path.to_owned(), keyring);
    let checked = run_ready(async {
        Ok::<_, StorageError>((Manifest::read_copies(&disk).await?, Wounds::read_copies(&disk).await?))
    });
    let (manifest, wounds) = match checked {
        Ok(checked) => checked,
        Err(error) => {
            found.note(place("manifest"), error.to_string());
            return found;
        }
    };
    found.files += 2 + 2 * u64::from(wounds.value.is_some());
    for (name, what) in manifest.bad.into_iter().chain(wounds.bad) {
        found.note(place(&name), what);
    }
    if manifest.value.is_none() {
        found.note(place("manifest"), "the shard's manifest file is missing".to_owned());
    } else if manifest.is_one_missing {
        found.note(place("manifest"), "one of the two copies of the shard's manifest is missing".to_owned());
    }
    if manifest.value.is_some_and(|manifest| manifest.is_wounded) && wounds.value.is_none() {
        found.note(place("wounds"), "the shard's list of lost data is missing".to_owned());
    }
    found
}

/// Verifies the closed segments of a shard's log, blocking the calling thread. To limit the load, it sleeps after each
/// segment for `rest_times` times as long as the check took.
pub fn check_shard_log(shard_path: &Path, keyring: &Keyring, rest_times: u32, is_cancelled: &AtomicBool) -> Scrubbed {
    let mut found = Scrubbed::default();
    let disk = StdDisk::of_existing(shard_path.to_owned(), keyring);
    let ids = match run_ready(missing_segments(&disk)).and_then(|missing| Ok((missing, run_ready(segment_ids(&disk))?)))
    {
        Ok((missing, ids)) => {
            for id in missing {
                let what = "the log segment is missing, or another file has replaced it".to_owned();
                found.note(shard_path.join(id.path()).display().to_string(), what);
            }
            ids
        }
        Err(error) => {
            found.note(shard_path.join(WAL_DIR).display().to_string(), error.to_string());
            return found;
        }
    };
    // Check each log segment up to the LSN at which the next one begins. This skips the last segment, which is still
    // being written.
    for pair in ids.windows(2) {
        if is_cancelled.load(Ordering::Acquire) {
            break;
        }
        let began = Instant::now();
        if let Some((place, what)) =
            check_closed(&shard_path.join(pair[0].path()), keyring, pair[0], pair[1], &mut found)
        {
            found.note(place, what);
        }
        thread::sleep(began.elapsed() * rest_times);
    }
    found
}

/// Returns the runs and log segments that a shard must have and lacks. Reads none of their records.
pub fn missing_files(shard_path: &Path, keyring: &Keyring) -> Result<Vec<String>, StorageError> {
    let [disk, store] =
        [shard_path.to_owned(), shard_path.join(STORE_DIR)].map(|path| StdDisk::of_existing(path, keyring));
    let runs = missing_runs(&disk, &store).map_err(StorageError::io("check", STORE_DIR))?;
    let segments = run_ready(missing_segments(&disk))?.into_iter().map(SegmentId::path);
    Ok(runs.into_iter().map(|(run, _)| format!("{STORE_DIR}/{run}")).chain(segments).collect())
}

/// Returns the marked segments that the log still needs, and whose files are missing or belong to another log.
async fn missing_segments(disk: &StdDisk) -> Result<Vec<SegmentId>, StorageError> {
    let mut missing = Vec::new();
    for SegmentMark { id, salt } in SegmentMark::all(disk).await.map_err(StorageError::io("list", "the shard"))? {
        let head = async { disk.open(&id.path()).await?.read_at(0, DATA_AT).await }.await;
        let is_missing = match head {
            Ok(head) => head.is_empty() || SegmentHeader::decode(&head).is_ok_and(|(header, _)| header.salt != salt),
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => return Err(StorageError::io("read", &id.path())(error)),
        };
        missing.extend(is_missing.then_some(id));
    }
    // Read the manifest last, because a checkpoint writes it before it removes segments.
    let first_needed = Manifest::read_copies(disk).await?.value.map_or(Lsn(0), |manifest| manifest.first_needed());
    missing.retain(|id| first_needed <= id.first);
    Ok(missing)
}

/// Checks that a closed log segment has intact batches up to the LSN at which the next segment begins. Invalid data
/// after that LSN is acceptable. It occurs when a write fails: the segment is abandoned with a torn end, and the next
/// segment begins with the record that failed.
fn check_closed(
    path: &Path,
    keyring: &Keyring,
    id: SegmentId,
    next: SegmentId,
    found: &mut Scrubbed,
) -> Option<(String, String)> {
    let bytes = match read_bounded(path, keyring) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => return Some((path.display().to_string(), error.to_string())),
    };
    found.files += 1;
    found.bytes += bytes.len() as u64;
    let (records, end) = check_segment(&bytes);
    let reaches = next.first.0 <= id.first.0 + records;
    match end {
        SegmentEnd::Clean | SegmentEnd::Torn { .. } if reaches => None,
        SegmentEnd::Clean => Some((
            path.display().to_string(),
            format!("records are missing between this segment ({records} intact records) and the next"),
        )),
        SegmentEnd::Torn { offset, what } | SegmentEnd::Damaged { offset, what } => {
            Some((format!("{} at byte {offset}", path.display()), what))
        }
    }
}

fn read_bounded(path: &Path, keyring: &Keyring) -> io::Result<Vec<u8>> {
    let bytes = fs::metadata(path)?.len();
    if SCRUB_SEGMENT_BYTES_MAX < bytes {
        return Err(io::Error::other(format!("the log segment is too large to be checked: {bytes} bytes")));
    }
    read_file(path, keyring, bytes)
}
