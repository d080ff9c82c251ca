//! Scrubs the files of a shard outside its sorted store: the manifest, the list of wounds (lost data), and closed log
//! segments.

use super::Scrubbed;
use crate::cluster_keys::Keyring;
use crate::disk::{read_file, run_ready};
use crate::limits::SCRUB_SEGMENT_BYTES_MAX;
use crate::manifest::Manifest;
use crate::open_shard::open_disk;
use crate::recovery::segment_ids;
use crate::wal::{SegmentEnd, SegmentId, WAL_DIR, check_segment};
use crate::wounds::Wounds;
use core::sync::atomic::{AtomicBool, Ordering};
use std::fs;
use std::io;
use std::path::Path;
use std::thread;
use std::time::Instant;

/// Verifies both copies of the shard's manifest and of its list of wounds (lost data). Blocks the calling thread.
pub fn check_shard_files(shard_path: &Path, keyring: &Keyring) -> Scrubbed {
    let mut found = Scrubbed::default();
    let place = |name: &str| shard_path.join(name).display().to_string();
    let checked = open_disk(shard_path, keyring).and_then(|disk| {
        let manifest = run_ready(Manifest::read_copies(&disk))?;
        let wounds = run_ready(Wounds::read_copies(&disk))?;
        Ok((manifest, wounds))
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
    }
    found
}

/// Verifies the closed segments of a shard's log, blocking the calling thread. To limit the load, it sleeps after each
/// segment for `rest_times` times as long as the check took.
pub fn check_shard_log(shard_path: &Path, keyring: &Keyring, rest_times: u32, is_cancelled: &AtomicBool) -> Scrubbed {
    let mut found = Scrubbed::default();
    let ids = match open_disk(shard_path, keyring).and_then(|disk| run_ready(segment_ids(&disk))) {
        Ok(ids) => ids,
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
