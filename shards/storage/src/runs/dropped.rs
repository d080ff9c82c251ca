//! Makes the old records of dropped keyspaces count as removals (ADR 66).
//!
//! The removals of such a keyspace are in newer runs than its objects, and no replica has a tombstone. If those runs were
//! lost, the objects would appear in a later keyspace of the same name. So the inventory has, for each dropped name, the
//! number of the last run that was written before the name became free.
//!
//! Invariants:
//!
//! 1. A name is marked only when the runs have removals for all its keys. Without a loss, a mark thus changes no answer.
//! 2. Each later run has a higher number than all marks, so no mark hides a record of the later keyspace.
//! 3. No later run takes over a hidden object: a merge that has begun before the mark is discarded. Further
//!    marks wait for the next merge to end, so that frequent drops do not stop compaction.
//! 4. A hidden record is not skipped. A merge therefore keeps the removal above it, for readers that know no marks.

use super::RunDisk;
use super::file::record::{Entry, Kind, Spot};
use super::file::run::Run;
use crate::keys::keyspace_of_stored;
use crate::limits::DROP_MARKS_MAX;
use crate::planted::{StorageBug, is_planted};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

/// The name of each dropped keyspace, with the highest number of a run that may have its records.
pub(super) type DropMarks = BTreeMap<String, u32>;

/// The marks of a store, which its runs share. Readers do not wait for each other, since one of them is the executor.
#[derive(Clone, Debug)]
pub(crate) struct SharedDropMarks(Arc<RwLock<DropMarks>>);

impl SharedDropMarks {
    pub(super) fn new(marks: DropMarks) -> SharedDropMarks {
        SharedDropMarks(Arc::new(RwLock::new(marks)))
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, DropMarks> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn replace(&self, mut marks: DropMarks) {
        // The old marks are freed outside the lock.
        core::mem::swap(&mut *self.0.write().unwrap_or_else(PoisonError::into_inner), &mut marks);
    }
}

impl<D: RunDisk> Run<D> {
    /// Makes the run obey `marks`. A run that is newer than all of them is read without a look at them.
    pub(super) fn obey(&self, marks: &SharedDropMarks) {
        if is_planted(StorageBug::DropMarksIgnored) {
            return;
        }
        if marks.read().values().any(|last| self.name.number <= *last) {
            self.drop_marks.get_or_init(|| marks.clone());
        }
    }

    /// True if this run's record of the stored key belongs to a dropped keyspace.
    pub(super) fn is_dropped(&self, key: &[u8]) -> bool {
        let Some(marks) = self.drop_marks.get() else { return false };
        let name = keyspace_of_stored(key).and_then(|name| str::from_utf8(name).ok());
        name.is_some_and(|name| marks.read().get(name).is_some_and(|last| self.name.number <= *last))
    }

    /// Returns `entry`, or a removal in its place if its keyspace was dropped.
    #[inline]
    pub(super) fn unless_dropped(&self, key: &[u8], entry: Entry) -> Entry {
        match self.is_dropped(key) {
            true => Entry { spot: Spot { kind: Kind::Removed, ..entry.spot }, purge_at: 0, ..entry },
            false => entry,
        }
    }
}

/// Removes the marks that concern no run from the number `first` on, and the oldest ones beyond the limit.
pub(super) fn forget_oldest(marks: &mut DropMarks, first: u32) {
    let mut kept: Vec<_> = core::mem::take(marks).into_iter().filter(|(_, last)| first <= *last).collect();
    kept.sort_by_key(|(_, last)| *last);
    marks.extend(kept.into_iter().rev().take(DROP_MARKS_MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_marks_of_existing_runs_are_kept() {
        let mut marks: DropMarks = (0..DROP_MARKS_MAX as u32 + 5).map(|number| (number.to_string(), number)).collect();
        forget_oldest(&mut marks, 2);
        assert_eq!((marks.len(), marks.values().min()), (DROP_MARKS_MAX, Some(&5)));
        forget_oldest(&mut marks, 9);
        assert_eq!(marks.values().min(), Some(&9));
    }
}
