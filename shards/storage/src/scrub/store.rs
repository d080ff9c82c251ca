//! The files of a sorted store, read from their beginnings to their ends.

use super::Scrubbed;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::job_progress::JobProgress;
use crate::record::Lsn;
use crate::runs::{Kind, Run, entries, look, standing};
use crate::set_aside::unix_seconds;
use crate::sorted_store::{STORE_DIR, split_stored_key, token_at};
use crate::wounds::{Wound, Wounds};
use core::sync::atomic::{AtomicBool, Ordering};
use std::io;
use std::path::Path;
use std::thread;
use std::time::Instant;

/// Reads every record of the store of a shard that may be running, resting `rest_times` as long after each stretch as it took. What
/// `known` covers is counted and makes no wound again. Blocks.
pub fn check_shard_store(
    shard_path: &Path,
    keyring: &Keyring,
    known: &Wounds,
    rest_times: u32,
    progress: &JobProgress,
    is_cancelled: &AtomicBool,
) -> Scrubbed {
    let (path, mut found) = (shard_path.join(STORE_DIR), Scrubbed::default());
    let mut check = || -> io::Result<()> {
        let disk = StdDisk::open(&path, keyring)?;
        let names = standing(&disk)?;
        for (place, name) in (0..).zip(&names) {
            let run = match Run::open(&disk, &name.to_string(), *name) {
                // It was merged, and so read, meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    found.note(path.join(name.to_string()).display().to_string(), error.to_string());
                    continue;
                }
                run => run?,
            };
            found.files += 1;
            for stretch in 0..run.stretches().len() {
                if is_cancelled.load(Ordering::Acquire) {
                    return Ok(());
                }
                let (began, before) = (Instant::now(), (found.objects, found.bytes));
                check_stretch(&run, stretch, &path.join(name.to_string()), &mut found, &|key, lsn| {
                    has_newer(&path, keyring, key, lsn)
                })?;
                progress.advance(found.objects - before.0, found.bytes - before.1, place, names.len() as u64);
                thread::sleep(began.elapsed() * rest_times);
            }
        }
        progress.advance(0, 0, 1, 1);
        Ok(())
    };
    let outcome = check();
    found.cut_short = outcome.err().map(|error| format!("{}: {error}", path.display()));
    found.wounds.retain(|wound| known.covers(wound.from).is_none_or(|known| known.to < wound.to));
    tracing::debug!(store = %path.display(), objects = found.objects, damaged = found.damaged, "a store was read");
    found
}

/// Was the record replaced? Then nobody misses it, and a merge is going to leave it behind.
fn has_newer(store: &Path, keyring: &Keyring, key: &[u8], lsn: Lsn) -> bool {
    let newer = |run: &Run<StdDisk>| run.find(key).is_ok_and(|entry| entry.is_some_and(|entry| lsn < entry.lsn));
    look(store, keyring).is_ok_and(|runs| runs.iter().any(|run| newer(run)))
}

/// Reads a stretch of the run in `file`: its summary, and every record that `is_replaced` does not know to be of no use.
///
/// # Errors
/// The system refused.
pub(crate) fn check_stretch(
    run: &Run<StdDisk>,
    stretch: usize,
    file: &Path,
    found: &mut Scrubbed,
    is_replaced: &dyn Fn(&[u8], Lsn) -> bool,
) -> io::Result<()> {
    if let Err(error) = run.written_summary(stretch) {
        found.note(file.display().to_string(), error.to_string());
    }
    let summary = match run.summary(stretch) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            found.wounds.push(run.lost_stretch(stretch, &error));
            return Ok(());
        }
        summary => summary?,
    };
    for (key, entry) in entries(&summary) {
        found.objects += 1;
        found.bytes += u64::from(entry.spot.bytes);
        let what = match run.read(key, entry.spot) {
            Ok(record) if record.kind != Kind::Lost => continue,
            Ok(_) => "it was damaged before it came there".to_owned(),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => error.to_string(),
            Err(error) => return Err(error),
        };
        if is_replaced(key, entry.lsn) {
            continue;
        }
        let (token, routed) = split_stored_key(key).unwrap_or((token_at(key), &[]));
        let place = format!(
            "{} at byte {}: token {token:032x}, key {}",
            file.display(),
            entry.spot.offset,
            routed.escape_ascii()
        );
        found.note(place, what);
        found.wounds.push(Wound::of_store(
            (token, token),
            entry.lsn,
            Some(1),
            "a stored object is damaged",
            unix_seconds(),
        ));
    }
    Ok(())
}
