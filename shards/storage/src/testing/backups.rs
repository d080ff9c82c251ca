//! Backup chains for the simulator. They work on any `Disk` implementation, and write no manifests.

use crate::backup::{CopyTarget, ShardPart, copy_records};
use crate::keys::split_stored_key;
use crate::record::Lsn;
use crate::runs::{Bookmark, Merged, Run, RunChanges, RunDisk, RunName, RunSetMark, RunStore, Source};
use crate::sorted_store::{SortedStore, Stored};
use crate::wounds::Wounds;
use rondo_protocol::ring::Token;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// A full backup of one store, and its increments.
pub struct BackupChain<D: RunDisk> {
    runs: Vec<Source<D>>,
    upto: Lsn,
    mark: Option<RunSetMark>,
    /// The share of the ring in which the last backup has read all keys.
    pub compared_share: f64,
}

impl<D: RunDisk> Default for BackupChain<D> {
    fn default() -> BackupChain<D> {
        BackupChain { runs: Vec::new(), upto: Lsn(0), mark: None, compared_share: 0.0 }
    }
}

impl<D: RunDisk> BackupChain<D> {
    /// Writes the next backup into the empty directory `to`. Returns the ranges that were unreadable in the store.
    pub fn back_up(&mut self, store: &RunStore<D>, to: &D) -> io::Result<Wounds> {
        let bookmark = Bookmark { upto: store.durable_upto().map_err(io::Error::other)?, series: 0 };
        // As in a node, a backup does without its bookmark if the store's disk fails.
        let _ = bookmark.set(store.disk());
        let lost = self.copy(store, Wounds::default(), to)?;
        let _ = bookmark.confirm(store.disk());
        Ok(lost)
    }

    /// Like [`BackupChain::back_up`], for a shard with `wounds`. Sets no bookmark, and so leaves the store as it is.
    pub fn copy(&mut self, store: &RunStore<D>, wounds: Wounds, to: &D) -> io::Result<Wounds> {
        let upto = store.durable_upto().map_err(io::Error::other)?;
        let part = ShardPart { upto: upto.0, after: self.upto.0, wounds, ..ShardPart::default() };
        let target = CopyTarget { disk: to, path: Path::new(""), run_bytes_max: u64::MAX, on_file: &|_| Ok(()) };
        let (disk, runs) = (store.disk(), store.sources());
        let mark = RunSetMark::of(runs.iter().map(|source| (source.run.name, source.run.footer())));
        let (changes, mut sources) = RunChanges::find(disk, self.mark, mark);
        let changed = runs.into_iter().filter(|source| changes.may_be_in(source.run.footer(), &source.tokens));
        sources.extend(changed.map(|source| changes.narrow(disk, source)));
        let copied = copy_records(sources, self.runs.clone(), &changes, part, b"", &target, &|_, _| Ok(()));
        let part = copied.map_err(io::Error::other)?;
        for file in &part.runs {
            let run = Run::open(to, &file.name, RunName::at(self.runs.len() as u32 + 1))?;
            self.runs.push(Source::whole(Arc::new(run)));
        }
        (self.upto, self.mark) = (upto, part.wounds.is_empty().then_some(mark));
        self.compared_share = changes.compared_share();

        Ok(part.wounds)
    }

    /// Returns the objects that a restore would find, keyed by token and by key with its keyspace prefix.
    pub fn objects(&self) -> io::Result<BTreeMap<(Token, Vec<u8>), Stored>> {
        let (mut merged, mut objects) = (Merged::new(self.runs.clone(), 0), BTreeMap::new());
        while let Some(newest) = merged.next()? {
            if let (Some(record), Some((token, routed))) = (merged.object(&newest)?, split_stored_key(&newest.key)) {
                objects.insert((token, routed.to_vec()), Stored { object: record.object(), lsn: record.lsn() });
            }
        }
        Ok(objects)
    }
}

/// Returns the file name and the offset of a key's newest record. Returns `None` unless that record holds an object.
pub fn locate<D: RunDisk>(store: &RunStore<D>, token: Token, routed: &[u8]) -> Option<(String, u64)> {
    let key = crate::sorted_store::stored_key(token, routed);
    let mut counting =
        store.sources().into_iter().rev().filter(|source| source.tokens.iter().any(|live| live.contains(token)));
    let (name, entry) = counting.find_map(|Source { run, .. }| Some((run.name, run.find(&key).ok()??)))?;
    (entry.spot.kind == crate::runs::Kind::Object).then(|| (name.to_string(), entry.spot.offset))
}

/// Returns the file name of the run with a key's newest record, and the offset of the index block that has the key.
pub fn locate_block<D: RunDisk>(store: &RunStore<D>, token: Token, routed: &[u8]) -> Option<(String, u64)> {
    let (name, _) = locate(store, token, routed)?;
    let Source { run, .. } = store.sources().into_iter().find(|source| source.run.name.to_string() == name)?;
    Some((name, run.block_offset(token)?))
}
