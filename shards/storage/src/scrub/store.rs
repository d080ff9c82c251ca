//! Scrubs a sorted store: verifies the checksums in its runs.

use super::Scrubbed;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::job_progress::JobProgress;
use crate::keys::{split_stored_key, token_at};
use crate::limits::MERGE_AHEAD_BYTES;
use crate::record::Lsn;
use crate::runs::{
    Kind, ReadAhead, Run, RunDisk, SharedDevice, Source, SpareThrottle, entries, live_runs, look, missing_runs,
};
use crate::set_aside::unix_seconds;
use crate::sorted_store::STORE_DIR;
use crate::wounds::{Wound, Wounds};
use core::sync::atomic::{AtomicBool, Ordering};
use rondo_protocol::ring::TokenRange;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

/// Verifies every record in a shard's sorted store, blocking the calling thread. The store may be in use.
///
/// To limit the load, the scrub sleeps after each block of keys. The sleep lasts `rest_times` times as long as checking
/// the block took. `known` lists the token ranges already recorded as lost. Damage within them is counted, but is not
/// reported as a new loss.
pub fn check_shard_store(
    shard_path: &Path,
    keyring: &Keyring,
    known: &Wounds,
    rest_times: u32,
    progress: &JobProgress,
    is_cancelled: &AtomicBool,
) -> Scrubbed {
    let (path, mut found) = (shard_path.join(STORE_DIR), Scrubbed::default());
    let rate_limiter = SpareThrottle::new(SharedDevice::of(shard_path));
    let mut check = || -> io::Result<()> {
        let disk = StdDisk::of_existing(path.clone(), keyring);
        let missing = match missing_runs(&StdDisk::of_existing(shard_path.to_owned(), keyring), &disk) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                found.note(shard_path.join("inventory").display().to_string(), error.to_string());
                Vec::new()
            }
            missing => missing?,
        };
        missing.iter().for_each(|(file, what)| found.note(path.join(file).display().to_string(), what.clone()));
        let names = live_runs(&disk)?;
        for (place, (name, _)) in (0..).zip(&names) {
            if missing.iter().any(|(file, _)| *file == name.to_string()) {
                continue;
            }
            let run = match Run::open(&disk, &name.to_string(), *name) {
                // Skip a file that compaction has removed in the meantime. It needs no scrub, because compaction has
                // just read it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    found.note(path.join(name.to_string()).display().to_string(), error.to_string());
                    continue;
                }
                run => run?,
            };
            found.files += 1;
            if 0 < run.damaged_tables()? {
                let what = "one of the two copies of the file's dictionaries is damaged".to_owned();
                found.note(path.join(name.to_string()).display().to_string(), what);
            }
            // Lock the file, so that compaction punches no more holes in it. Check only the token ranges that
            // compaction has not replaced, because the rest may already be holes.
            run.keep_whole();
            let live = live_runs(&disk)?.into_iter().find(|(other, _)| other == name).map(|(_, live)| live);
            let mut check = StretchCheck::new(&run, path.join(name.to_string()));
            let stretches = |tokens: TokenRange| run.stretches_in(tokens).map(move |stretch| (stretch, tokens));
            for (stretch, tokens) in live.into_iter().flatten().flat_map(stretches) {
                if is_cancelled.load(Ordering::Acquire) {
                    return Ok(());
                }
                let (began, before) = (Instant::now(), (found.objects, found.bytes));
                check.check(stretch, tokens, &mut found, &|key, lsn| has_newer(&disk, key, lsn))?;
                progress.advance(found.objects - before.0, found.bytes - before.1, place, names.len() as u64);
                thread::sleep(began.elapsed() * rest_times);
                rate_limiter.spend(found.objects - before.0, found.bytes - before.1);
            }
        }
        progress.advance(0, 0, 1, 1);
        Ok(())
    };
    let outcome = check();
    found.cut_short = outcome.err().map(|error| format!("{}: {error}", path.display()));
    found.wounds.retain(|wound| known.covers(wound.from).is_none_or(|known| known.to < wound.to));
    tracing::debug!(store = %path.display(), objects = found.objects, damaged = found.damaged, "scrubbed a store");
    found
}

/// True if the store has a record of `key` newer than `lsn`. Damage to the record at `lsn` is then harmless, because
/// compaction will drop that record.
fn has_newer(disk: &StdDisk, key: &[u8], lsn: Lsn) -> bool {
    let counts = |source: &&Source<StdDisk>| source.tokens.iter().any(|tokens| tokens.contains(token_at(key)));
    let is_newer = |source: &Source<StdDisk>| matches!(source.run.find(key), Ok(Some(entry)) if lsn < entry.lsn);
    look(disk).is_ok_and(|sources| sources.iter().filter(counts).any(is_newer))
}

/// Verifies one run block by block, in ascending order. Checks both the key index and the records of each block.
pub(crate) struct StretchCheck<'a, D: RunDisk> {
    run: &'a Run<D>,
    file: PathBuf,
    summaries: ReadAhead,
    records: ReadAhead,
}

impl<'a, D: RunDisk> StretchCheck<'a, D> {
    pub(crate) fn new(run: &'a Run<D>, file: PathBuf) -> StretchCheck<'a, D> {
        let (summaries, records) = (ReadAhead::new(MERGE_AHEAD_BYTES), ReadAhead::new(MERGE_AHEAD_BYTES));
        StretchCheck { run, file, summaries, records }
    }

    /// Verifies block number `stretch` of the key index, and those of its records that are within `tokens`. Ignores a
    /// damaged record if `is_replaced` returns true for it.
    ///
    /// # Errors
    /// Fails only on an I/O error that does not indicate damage.
    pub(crate) fn check(
        &mut self,
        stretch: usize,
        tokens: TokenRange,
        found: &mut Scrubbed,
        is_replaced: &dyn Fn(&[u8], Lsn) -> bool,
    ) -> io::Result<()> {
        let (run, file) = (self.run, self.file.display());
        if let Err(error) = run.written_summary(stretch, &mut self.summaries) {
            found.note(file.to_string(), error.to_string());
        }
        let summary = match run.summary(stretch, &mut self.summaries) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                found.wounds.push(run.lost_stretch(stretch, tokens, &error));
                return Ok(());
            }
            summary => summary?,
        };
        for (key, entry) in entries(&summary).filter(|(key, _)| tokens.contains(token_at(key))) {
            found.objects += 1;
            found.bytes += u64::from(entry.spot.bytes);
            let what = match run.read(key, entry.spot, &mut self.records) {
                Ok(record) if record.kind() != Kind::Lost => continue,
                Ok(_) => "the record was already damaged when it was copied to this data file".to_owned(),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => error.to_string(),
                Err(error) => return Err(error),
            };
            if is_replaced(key, entry.lsn) {
                continue;
            }
            let (token, routed) = split_stored_key(key).unwrap_or((token_at(key), &[]));
            // The log and users who may not read the key see this text.
            let (offset, keyspace) =
                (entry.spot.offset, crate::keys::keyspace_of(routed).unwrap_or_default().escape_ascii());
            found.note(format!("{file} at byte {offset}: token {token:032x}, keyspace {keyspace}"), what);
            let what = "a stored object is damaged";
            found.wounds.push(Wound::of_store(TokenRange::single(token), entry.lsn, Some(1), what, unix_seconds()));
        }
        Ok(())
    }
}
