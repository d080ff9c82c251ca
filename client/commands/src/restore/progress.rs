//! The progress of a restore into a running cluster, from which `--resume` continues.
//!
//! Groups are read in the order of tokens, and end in any order. The saved token passes a group only if that group and
//! all earlier ones have ended with no refused or damaged key. So a resumed restore meets each such key again, and its
//! exit code covers the whole backup.

use std::collections::BTreeMap;
use std::time::Instant;

use rondo_client::Options;
use rondo_client::blocking::Client;
use rondo_common::exit::Failure;
use rondo_common::text::counted;
use rondo_protocol::ring::Token;
use serde::{Deserialize, Serialize};

use super::RestoreArguments;
use super::merged::Restored;
use super::slice::Slice;
use super::source::RestoreSource;
use super::tally::Tally;
use crate::eprint_line;
use crate::limits::RESTORE_SAVE_INTERVAL;
use crate::transfer::ProgressFile;

pub(super) struct RestoreProgress {
    file: ProgressFile,
    position: RestorePosition,
    saved_at: Instant,
    /// The number of the first group that `position` does not cover. `None` once the position cannot advance.
    awaited: Option<u64>,
    /// The groups that have ended before that one.
    early: BTreeMap<u64, GroupEnd>,
}

#[derive(Serialize, Deserialize, Default)]
struct RestorePosition {
    /// The keys with lower tokens in the backup are restored, and counted in `tally`.
    next: u128,
    tally: Tally,
    /// For each keyspace, one of those keys. Its absence shows that the keyspace may have been emptied since.
    samples: BTreeMap<String, Vec<u8>>,
}

/// The part of the progress that one group adds.
pub(super) struct GroupEnd {
    number: u64,
    /// The token at which the next group begins, if a restore may resume there.
    next: Option<Token>,
    /// A keyspace, and a key of the group that does not expire.
    sample: Option<(String, Vec<u8>)>,
    pub(super) tally: Tally,
}

impl RestoreProgress {
    /// With `--resume`, loads the progress of the same restore. Otherwise it removes that.
    pub(super) fn begin(
        client: &Client,
        source: &RestoreSource,
        arguments: &RestoreArguments,
    ) -> Result<RestoreProgress, Failure> {
        let RestoreArguments { existing, fit, keyspace, keys, new_name, slice, .. } = arguments;
        let Slice { number, count, .. } = slice.unwrap_or(Slice::WHOLE);
        let backups: Vec<&String> = source.chains.iter().map(|chain| &chain.newest().id).collect();
        let job = format!("{backups:?} {existing:?} {fit} {keyspace:?} {keys:?} {new_name:?} {count}");
        let file = ProgressFile::new(format!("restore-{:016x}-{number}.progress", client.routing().cluster_id()), job);
        let mut position: Option<RestorePosition> = if arguments.resume { file.load()? } else { None };
        for (keyspace, key) in position.as_ref().map(|position| position.samples.clone()).unwrap_or_default() {
            let options = Options::new().keyspace(keyspace.clone()).timeout(arguments.target.timeout);
            if position.is_some() && !client.get(key, &options).map_err(|error| Failure::of_read(&error))?.is_found() {
                eprint_line(format!("rondo: a restored key of {keyspace} is gone, so the restore begins again"));
                position = None;
            }
        }
        match &position {
            Some(position) => {
                eprint_line(format!("rondo: the restore continues after {}", counted(position.tally.keys(), "key")))
            }
            None => file.remove(),
        }
        Ok(RestoreProgress::at(file, position.unwrap_or_default()))
    }

    fn at(file: ProgressFile, position: RestorePosition) -> RestoreProgress {
        RestoreProgress { file, position, saved_at: Instant::now(), awaited: Some(0), early: BTreeMap::new() }
    }

    pub(super) fn next(&self) -> Token {
        Token(self.position.next)
    }

    pub(super) fn tally(&self) -> &Tally {
        &self.position.tally
    }

    pub(super) fn finish(&mut self, end: GroupEnd) {
        self.early.insert(end.number, end);
        while let Some(GroupEnd { number, next, sample, tally }) = self.awaited.and_then(|at| self.early.remove(&at)) {
            self.awaited = None;
            if let Some(next) = next.filter(|_| tally.refused == 0 && tally.undecodable == 0) {
                (self.awaited, self.position.next) = (Some(number + 1), next.0);
                self.position.tally.add(tally);
                self.position.samples.extend(sample);
            }
        }
        if self.awaited.is_none() {
            self.early.clear();
        }
        if RESTORE_SAVE_INTERVAL <= self.saved_at.elapsed() {
            self.save();
        }
    }

    pub(super) fn save(&mut self) {
        self.saved_at = Instant::now();
        if 0 < self.position.next {
            self.file.save_or_warn(&self.position);
        }
    }

    pub(super) fn remove(&self) {
        self.file.remove();
    }
}

impl GroupEnd {
    /// `tally` counts the keys that were skipped while the group was read.
    pub(super) fn new(number: u64, keys: &[Restored], next: Option<Token>, tally: Tally) -> GroupEnd {
        let lasting = keys.iter().find(|restored| restored.values.iter().all(|(_, expiry)| expiry.is_none()));
        let sample =
            lasting.map(|Restored { key, .. }| (String::from_utf8_lossy(key.keyspace()).into(), key.key().to_vec()));
        GroupEnd { number, next, sample, tally }
    }

    /// Adds the outcomes of the group's keys.
    pub(super) fn count(&mut self, tally: Tally) {
        // Such a key is not written, for example because its keyspace was dropped before the backup.
        self.sample.take_if(|_| 0 < tally.deleted);
        self.tally.add(tally);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_position_passes_neither_an_unfinished_group_nor_a_refused_key() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = ProgressFile::new(directory.path().join("progress"), String::new());
        let mut progress = RestoreProgress::at(file, RestorePosition::default());
        let positions = [(1, 0), (0, 0), (3, 0), (2, 1), (4, 0)].map(|(number, refused)| {
            let tally = Tally { restored: 1, refused, ..Tally::default() };
            progress.finish(GroupEnd::new(number, &[], Some(Token(10 + u128::from(number))), tally));
            (progress.next().0, progress.tally().restored)
        });
        assert_eq!(positions, [(0, 0), (11, 2), (11, 2), (11, 2), (11, 2)]);
    }
}
