//! Scrubs a sorted store: verifies the checksums in its runs.

use super::position::{CheckedRun, FileStamp, ScrubPosition};
use super::{Damage, Scrubbed};
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::error::is_unreadable;
use crate::job_progress::JobProgress;
use crate::keys::{split_stored_key, token_at};
use crate::limits::{MERGE_AHEAD_BYTES, SCRUB_SAVE_BYTES};
use crate::record::Lsn;
use crate::runs::{
    Kind, ReadAhead, Run, RunDisk, RunName, ShardThrottle, Source, SpareThrottle, entries, live_runs, look,
    missing_runs,
};
use crate::set_aside::unix_seconds;
use crate::sorted_store::{STORE_DIR, is_damage};
use crate::wounds::{Wound, Wounds};
use core::cell::OnceCell;
use core::ops::ControlFlow;
use core::sync::atomic::{AtomicBool, Ordering};
use rondo_protocol::ring::{Token, TokenRange};
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

/// How a scrub of a sorted store proceeds. The default checks everything, without pauses.
#[derive(Clone, Copy, Default)]
pub struct ScrubOptions<'a> {
    /// The scrub sleeps after each block of keys, this many times as long as checking the block took.
    pub rest_times: u32,
    /// True if the scrub continues at the saved position, and saves its own; see [`super::forget_scrub_position`].
    pub resumes: bool,
    /// True if a resumed scrub also checks the runs that were written or changed since it began.
    pub covers_changes: bool,
    /// Receives the new wounds after each block, so that their repair does not wait for the end of the scrub.
    pub on_wounds: Option<WoundReceiver<'a>>,
}

type WoundReceiver<'a> = &'a dyn Fn(&[Wound]);

/// A scrub of one sorted store. It reads one block of keys at a time, and has no time limit.
struct StoreScrub<'a> {
    path: PathBuf,
    disk: StdDisk,
    known: &'a Wounds,
    options: ScrubOptions<'a>,
    progress: &'a JobProgress,
    is_cancelled: &'a AtomicBool,
    rate_limiter: SpareThrottle,
    position: ScrubPosition,
    /// The value of `found.bytes` when the position was last saved.
    saved_at_bytes: u64,
    found: Scrubbed,
}

/// Verifies every record in a shard's sorted store, blocking the calling thread. The store may be in use.
///
/// `known` lists the token ranges already recorded as lost. Damage within them is counted, but is not reported as a new
/// loss.
pub fn check_shard_store(
    shard_path: &Path,
    keyring: &Keyring,
    known: &Wounds,
    options: ScrubOptions<'_>,
    progress: &JobProgress,
    is_cancelled: &AtomicBool,
) -> Scrubbed {
    let path = shard_path.join(STORE_DIR);
    let disk = StdDisk::of_existing(path.clone(), keyring);
    let position = options.resumes.then(|| ScrubPosition::read(&disk)).flatten().unwrap_or_default();
    let found = position.findings(&path);
    let rate_limiter = SpareThrottle::new(ShardThrottle::of(shard_path));
    let mut scrub = StoreScrub {
        path,
        disk,
        known,
        options,
        progress,
        is_cancelled,
        rate_limiter,
        position,
        saved_at_bytes: 0,
        found,
    };
    let outcome = scrub.check_runs(shard_path, keyring);
    scrub.save_position();
    let StoreScrub { path, mut found, .. } = scrub;
    found.cut_short = outcome.err().map(|error| format!("{}: {error}", path.display()));
    tracing::debug!(store = %path.display(), objects = found.objects, damaged = found.damaged, "scrubbed a store");
    found
}

impl StoreScrub<'_> {
    fn check_runs(&mut self, shard_path: &Path, keyring: &Keyring) -> io::Result<()> {
        let missing = match missing_runs(&StdDisk::of_existing(shard_path.to_owned(), keyring), &self.disk) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                self.found.note(shard_path.join("inventory").display().to_string(), error.to_string());
                Vec::new()
            }
            missing => missing?,
        };
        for (file, what) in &missing {
            self.found.note(self.path.join(file).display().to_string(), what.clone());
        }
        let mut names: Vec<RunName> = live_runs(&self.disk)?.into_iter().map(|(name, _)| name).collect();
        names.sort_unstable_by_key(|name| name.number);
        self.set_out(&mut names);
        for (place, name) in (0..).zip(&names) {
            let is_missing = missing.iter().any(|(file, _)| *file == name.to_string());
            if !is_missing && self.check_run(*name, (place, names.len() as u64))?.is_break() {
                return Ok(());
            }
        }
        self.progress.advance(0, 0, 1, 1);
        Ok(())
    }

    /// Limits the live runs `names` to those of this scrub, and forgets the earlier checks that do not count.
    fn set_out(&mut self, names: &mut Vec<RunName>) {
        let (ScrubPosition { last_run, runs, .. }, covers_changes) = (&mut self.position, self.options.covers_changes);
        if covers_changes || runs.is_empty() {
            *last_run = names.last().map_or(0, |name| name.number);
        }
        names.retain(|name| name.number <= *last_run);
        let mut saved = core::mem::take(runs);
        for name in names.iter().map(RunName::to_string) {
            let is_unchanged =
                |run: &CheckedRun| run.stamp.is_some() && run.stamp == FileStamp::of(&self.path.join(&name));
            let Some(run) = saved.remove(&name).filter(|run| !covers_changes || is_unchanged(run)) else { continue };
            self.found.earlier.objects += run.objects;
            self.found.earlier.files += u64::from(run.next.is_none());
            self.found.earlier.bytes += run.bytes;
            runs.insert(name, run);
        }
    }

    /// Checks the rest of a run. It is number `place` of `all`. Breaks if the scrub is cancelled.
    fn check_run(&mut self, name: RunName, (place, all): (u64, u64)) -> io::Result<ControlFlow<()>> {
        let (text, file) = (name.to_string(), self.path.join(name.to_string()));
        let unchecked = || CheckedRun { stamp: FileStamp::of(&file), next: Some(Token::MIN.0), objects: 0, bytes: 0 };
        let mut checked = *self.position.runs.entry(text.clone()).or_insert_with(unchecked);
        let Some(first) = checked.next.map(Token) else { return Ok(ControlFlow::Continue(())) };
        let run = match Run::open(&self.disk, &text, name) {
            // Skip a file that compaction has removed in the meantime. It needs no scrub, because compaction has just
            // read it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ControlFlow::Continue(())),
            Err(error) if is_lost(&error) => {
                self.found.note(file.display().to_string(), error.to_string());
                return Ok(ControlFlow::Continue(()));
            }
            run => run?,
        };
        self.found.files += 1;
        if 0 < run.damaged_tables()? {
            let what = "one of the two copies of the file's dictionaries is damaged".to_owned();
            self.found.note(file.display().to_string(), what);
        }
        // Lock the file, so that compaction punches no more holes in it. Check only the token ranges that compaction
        // has not replaced, because the rest may already be holes.
        run.keep_whole();
        let live = live_runs(&self.disk)?.into_iter().find(|(other, _)| *other == name).map(|(_, live)| live);
        let rest = TokenRange { first, last: Token::MAX };
        let mut check = StretchCheck::new(&run, file);
        let stretches = |tokens: TokenRange| run.stretches_in(tokens).map(move |stretch| (stretch, tokens));
        let ranges = live.into_iter().flatten().filter_map(|live| live.intersection(rest));
        let mut blocks = ranges.flat_map(stretches).peekable();
        while let Some((stretch, tokens)) = blocks.next() {
            if self.is_cancelled.load(Ordering::Acquire) {
                return Ok(ControlFlow::Break(()));
            }
            let (began, sources, mut found) = (Instant::now(), OnceCell::new(), Scrubbed::default());
            let sources = || sources.get_or_init(|| look(&self.disk).unwrap_or_default());
            let ended = check.check(stretch, tokens, &mut found, &|key, lsn| has_newer(sources(), name, key, lsn));
            let (objects, bytes) = (found.objects, found.bytes);
            if ended.is_ok() {
                let next = blocks.peek().map(|(stretch, tokens)| tokens.first.max(run.tokens_of(*stretch).first).0);
                checked =
                    CheckedRun { next, objects: checked.objects + objects, bytes: checked.bytes + bytes, ..checked };
                self.position.runs.insert(text.clone(), checked);
            }
            self.add(found);
            ended?;
            self.progress.advance(objects, bytes, place, all);
            thread::sleep(began.elapsed() * self.options.rest_times);
            self.rate_limiter.spend(objects, bytes, self.progress);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Adds the findings of one block.
    fn add(&mut self, mut found: Scrubbed) {
        found.wounds.retain(|wound| self.known.covers(wound.from).is_none_or(|known| known.to < wound.to));
        let (wounds, listed) = (found.wounds.clone(), self.found.damage.len());
        self.found.add(found);
        // Save a finding before its repair begins, after which no scrub could find it again.
        if listed < self.found.damage.len() || self.saved_at_bytes + SCRUB_SAVE_BYTES <= self.found.bytes {
            self.save_position();
        }
        if !wounds.is_empty()
            && let Some(on_wounds) = self.options.on_wounds
        {
            on_wounds(&wounds);
        }
    }

    fn save_position(&mut self) {
        self.saved_at_bytes = self.found.bytes;
        if self.options.resumes {
            self.position.write(&self.disk, &self.found);
        }
    }
}

/// True if another run than `own` has replaced the record of `key` at `lsn`. Damage to that record is then harmless,
/// because compaction will drop it. The removal that accepts a loss has the LSN of the lost record.
fn has_newer(sources: &[Source<StdDisk>], own: RunName, key: &[u8], lsn: Lsn) -> bool {
    let counts = |source: &&Source<StdDisk>| source.tokens.iter().any(|tokens| tokens.contains(token_at(key)));
    let is_newer = |Source { run, .. }: &Source<StdDisk>| {
        let Ok(Some(entry)) = run.find(key) else { return false };
        lsn < entry.lsn || entry.spot.kind == Kind::Removed && own.area.last < run.name.area.first
    };
    sources.iter().filter(counts).any(is_newer)
}

/// True if the data is corrupt, or the disk cannot return it. The scrub goes on after such an error.
fn is_lost(error: &io::Error) -> bool {
    is_damage(error) || is_unreadable(error)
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
                Err(error) if is_lost(&error) => error.to_string(),
                Err(error) => return Err(error),
            };
            if is_replaced(key, entry.lsn) {
                continue;
            }
            let (token, routed) = split_stored_key(key).unwrap_or((token_at(key), &[]));
            // The log and users who may not read the key see this text.
            let (offset, keyspace) =
                (entry.spot.offset, crate::keys::keyspace_of(routed).unwrap_or_default().escape_ascii());
            let place = format!("{file} at byte {offset}: token {token:032x}, keyspace {keyspace}");
            found.note_damage(Damage { place, what, routed: Some(routed.to_vec()) });
            let what = "a stored object is damaged";
            found.wounds.push(Wound::of_store(TokenRange::single(token), entry.lsn, Some(1), what, unix_seconds()));
        }
        Ok(())
    }
}
