//! Background work on the runs: merges neighbours, after everything that merges and reads need has been made.
//!
//! ```text
//! missing filters ─► an index, if the filters do not suffice ─► counts of replaced records ─► merges
//! neighbouring runs ─► one run with the live records ─► index entries move ─► the old files are removed
//! ```
//! Older data never replaces newer data: an index entry moves only if no newer record has arrived meanwhile.

use super::RunDisk;
use super::choice::{Due, MergeRoom, Weight, choose_within};
use super::format::entries;
use super::index::{Place, asking};
use super::lookup::Lookup;
use super::merged::Merged;
use super::record::Kind;
use super::run::Run;
use super::state::StoreState;
use super::writer::RunWriter;
use core::ops::Range;
use core::sync::atomic::Ordering;
use std::io;

/// Temporary name of the run that a merge writes.
const NEW_MERGE: &str = "new-merge";

impl<D: RunDisk> StoreState<D> {
    pub(super) fn compact(&self) -> io::Result<()> {
        let outcome = self.compact_all();
        self.write_replaced();
        outcome
    }

    fn compact_all(&self) -> io::Result<()> {
        loop {
            let is_full = self.is_full.load(Ordering::Relaxed);
            self.use_sealed_index()?;
            self.make_filters()?;
            self.tend_index(is_full)?;
            self.count_replaced()?;
            let run_set = self.run_set();
            // A merged run would cover a gap and hide the loss.
            if !run_set.gaps().is_empty() {
                return Ok(());
            }
            let horizon = self.horizon.load(Ordering::Relaxed);
            let mut weights = Vec::with_capacity(run_set.runs.len());
            for run in &run_set.runs {
                self.signal.tick()?;
                // Reading all entries takes long, so it is done only on a full disk.
                let gone = if is_full { run.gone_bytes(horizon)? } else { run.gone_bytes_at_once(horizon) };
                weights.push(Weight::of(run, gone));
            }
            let room = self.disk.space().map(|space| MergeRoom::of(space, is_full));
            match choose_within(&weights, room) {
                Due::Merge(group) => self.merge(group, horizon).inspect_err(|_| self.discard(NEW_MERGE))?,
                Due::MoveInParts(place) if self.move_in_parts(&run_set.runs[place])? => {}
                Due::MoveInParts(_) | Due::NoRoom => {
                    self.signal.look_again();
                    return Ok(());
                }
                Due::Nothing => match run_set.runs.iter().position(|run| run.awaits_encryption()) {
                    Some(place) if room.is_none_or(|room| room.has_for(&weights[place])) => {
                        self.merge(place..place + 1, horizon).inspect_err(|_| self.discard(NEW_MERGE))?;
                    }
                    Some(_) => {
                        self.signal.look_again();
                        return Ok(());
                    }
                    None => return Ok(()),
                },
            }
        }
    }

    /// True if there is space for `bytes`, or if the file system does not report it.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        self.disk.space().is_none_or(|space| bytes <= space.free_bytes)
    }

    fn merge(&self, group: Range<usize>, horizon: u64) -> io::Result<()> {
        let run_set = self.run_set();
        let (older, runs) = (0..group.start, &run_set.runs[group]);
        let mut lookup = Lookup::new(run_set.clone());
        let (Some(first), Some(last)) = (runs.first(), runs.last()) else { return Ok(()) };
        let mut writer = RunWriter::create(&self.disk, NEW_MERGE)?;
        let (mut merged, mut left_out) = (Merged::new(runs, b"")?, Vec::new());
        while let Some(newest) = merged.next()? {
            self.signal.tick()?;
            if self.has_newer(&newest.key, last, &mut lookup)? {
                continue;
            }
            if newest.entry.spot.kind == Kind::Removed || (1..=horizon).contains(&newest.entry.gone) {
                // A removed key must stay hidden if an older run still has it.
                if !matches!(lookup.find(&newest.key, older.clone()), Ok(None)) {
                    writer.append(&newest.key, newest.entry.lsn, Kind::Removed, &[])?;
                } else if self.index().is_some() {
                    left_out.push(newest.key);
                }
                continue;
            }
            match newest.run.read(&newest.key, newest.entry.spot) {
                Ok(record) => writer.append(&newest.key, record.lsn, record.kind, &record.object)?,
                // The key stays marked as lost, regardless of the index.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    tracing::error!(run = %newest.run.name, %error, "a record cannot be read; its key is lost here");
                    writer.append(&newest.key, newest.entry.lsn, Kind::Lost, &[])?;
                }
                Err(error) => return Err(error),
            }
        }
        merged.none_missing()?;
        let parts = writer.finish(first.footer().since, last.footer().upto)?;
        let run = {
            let _changing = self.change();
            self.place(NEW_MERGE, parts, first.name.first, last.name.last)?
        };
        run.set_counted();
        if self.index().is_some() {
            self.move_index_entries(&run, &left_out)?;
        }
        self.remove_replaced()
    }

    /// Has the index lead to a merged run, and forget the keys that it leaves out.
    fn move_index_entries(&self, run: &Run<D>, left_out: &[Vec<u8>]) -> io::Result<()> {
        let mut lookup = Lookup::new(self.run_set());
        for stretch in 0..run.stretches().len() {
            let summary = run.summary(stretch)?;
            let _changing = self.change();
            for (key, entry) in entries(&summary) {
                if self.has_newer(key, run, &mut lookup)? {
                    run.count_dead(entry.spot.bytes);
                } else if let Some(index) = self.index() {
                    asking(|| index.set(key, &Place { run: run.name.number, spot: entry.spot }))?;
                }
            }
        }
        for key in left_out {
            let _changing = self.change();
            if let Some(index) = self.index()
                && !self.has_newer(key, run, &mut lookup)?
            {
                asking(|| index.remove(key))?;
            }
        }
        Ok(())
    }

    /// True if a run newer than `last` has a record of this key. `lookup` is asked if there is no index: then a record that has arrived after
    /// it was made may be missed.
    pub(super) fn has_newer(&self, key: &[u8], last: &Run<D>, lookup: &mut Lookup<D>) -> io::Result<bool> {
        let Some(index) = self.index() else {
            let newer = lookup.after(last);
            return Ok(matches!(lookup.find(key, newer), Ok(Some(_))));
        };
        match asking(|| index.get(key)) {
            Ok(place) => {
                let run_set = self.run_set();
                let run = place.and_then(|place| run_set.numbered(place.run));
                Ok(run.is_some_and(|run| last.name.last < run.name.first))
            }
            Err(error) => {
                self.give_up(&index, &error);
                Ok(false)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, StdDisk, StdFile};
    use crate::record::Lsn;
    use crate::runs::index::Indexes;
    use crate::sorted_store::{Engine, stored_key};
    use core::time::Duration;
    use std::path::PathBuf;
    use std::thread;
    use std::time::Instant;

    /// A disk that renames the second run only after an index has been begun.
    #[derive(Clone)]
    struct Doorstep {
        disk: StdDisk,
        path: PathBuf,
        renaming: flume::Sender<()>,
    }

    impl Disk for Doorstep {
        type File = StdFile;
        type Buffer = Vec<u8>;

        fn buffer(&self, bytes: usize) -> Vec<u8> {
            self.disk.buffer(bytes)
        }
        async fn create(&self, path: &str) -> io::Result<StdFile> {
            self.disk.create(path).await
        }
        async fn open(&self, path: &str) -> io::Result<StdFile> {
            self.disk.open(path).await
        }
        async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
            if to.contains("run-00000002") {
                self.renaming.send(()).expect("the test listens");
                let until = Instant::now() + Duration::from_secs(60);
                while !self.path.join("index-0001").exists() {
                    assert!(Instant::now() < until, "nobody makes an index");
                    thread::yield_now();
                }
            }
            self.disk.rename(from, to).await
        }
        async fn remove(&self, path: &str) -> io::Result<()> {
            self.disk.remove(path).await
        }
        async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
            self.disk.list(dir).await
        }
        async fn create_dir(&self, dir: &str) -> io::Result<()> {
            self.disk.create_dir(dir).await
        }
        async fn sync_dir(&self, dir: &str) -> io::Result<()> {
            self.disk.sync_dir(dir).await
        }
    }

    #[test]
    fn a_run_that_comes_while_the_index_is_made_is_in_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let (renaming, is_renaming) = flume::unbounded();
        let path = dir.path().to_owned();
        let disk = Doorstep {
            disk: StdDisk::open(&path, &crate::Keyring::PLAIN).expect("a disk"),
            path: path.clone(),
            renaming,
        };
        let indexes =
            Indexes { engine: Engine::Sled, store: path, cache_bytes: 1 << 20, keyring: crate::Keyring::PLAIN };
        let (state, key) = (StoreState::open(disk, Some(indexes), 0).expect("opened"), stored_key(7, b"key"));
        let write = |lsn: Lsn, object: &[u8]| {
            let mut writer = RunWriter::create(&state.disk, "new").expect("begun");
            writer.append(&key, lsn, Kind::Object, object).expect("written");
            state.add("new", writer, lsn).expect("on the shelf");
        };
        write(Lsn(1), b"old");
        thread::scope(|scope| {
            scope.spawn(|| write(Lsn(2), b"new"));
            is_renaming.recv().expect("it is about to count");
            state.compact().expect("the index is made");
        });
        assert!(state.index().is_some());
        assert_eq!(&state.get(&key).expect("readable").expect("there").object[..], b"new");
    }
}
