//! Splits the keys of a restore into groups that are written concurrently, and counts the results.

use indicatif::ProgressBar;
use rondo_common::exit::Failure;

use super::merged::{Merged, Restored};
use super::progress::{GroupEnd, RestoreProgress};
use super::tally::Tally;
use crate::limits::{RESTORE_GROUP_BYTES, RESTORE_GROUP_KEYS};

/// Reads the keys from the backups, and hands them to the restore workers in batches.
pub(super) struct Groups {
    merged: Merged,
    /// A key that was already read from the backups, and is held over for the next batch.
    held: Option<Restored>,
    bar: ProgressBar,
    /// Set to stop the restore early: no more groups of keys are handed out, even if keys remain.
    pub(super) is_over: bool,
    pub(super) tally: Tally,
    pub(super) progress: RestoreProgress,
    handed_out: u64,
}

impl Groups {
    pub(super) fn new(merged: Merged, bar: ProgressBar, progress: RestoreProgress) -> Groups {
        Groups { merged, held: None, bar, is_over: false, tally: progress.tally().clone(), progress, handed_out: 0 }
    }

    /// Returns the next group of keys to restore, all from one keyspace. The group is empty when no keys remain.
    /// Deleted and expired keys are counted and skipped.
    pub(super) fn next(&mut self) -> Result<(Vec<Restored>, GroupEnd), Failure> {
        // A group that cannot be read keeps its number, so that the progress does not pass it.
        let number = self.handed_out;
        self.handed_out += 1;
        let (mut tally, mut next) = (Tally::default(), self.merged.resume_token());
        let (mut keys, mut bytes) = (Vec::from_iter(self.held.take()), 0);
        while !self.is_over && keys.len() < RESTORE_GROUP_KEYS && bytes < RESTORE_GROUP_BYTES {
            match self.merged.next()? {
                Some(Ok(restored)) if restored.values.is_empty() => {
                    tally.deleted += 1;
                    tally.expired += u64::from(restored.has_expired_value);
                }
                Some(Ok(restored)) => {
                    if keys.first().is_some_and(|first| first.key.keyspace() != restored.key.keyspace()) {
                        self.held = Some(restored);
                        break;
                    }
                    bytes += restored.values.iter().map(|(value, _)| value.len()).sum::<usize>();
                    keys.push(restored);
                }
                Some(Err(name)) => {
                    tally.undecodable += 1;
                    tally.name(format!("{name}: the backup record is corrupt and cannot be decoded"));
                }
                None => {
                    self.is_over = true;
                    self.tally.lost = self.merged.losses();
                }
            }
            next = self.merged.resume_token();
            self.bar.set_position(self.merged.position());
        }
        // If a key is held over, `next` is still the token from before it was read.
        let end = GroupEnd::new(number, &keys, next, tally);
        Ok((keys, end))
    }

    /// Counts a group whose keys have all had their outcome.
    pub(super) fn finish(&mut self, end: GroupEnd) {
        self.tally.add(end.tally.clone());
        self.progress.finish(end);
    }
}
