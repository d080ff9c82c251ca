//! Jobs: closures that the store thread runs on the sorted store, between reads and checkpoints.
//!
//! A job that is dropped before it runs is cancelled (the store failed, or the shard stops). The waiting side notices
//! that its channel has closed.

use crate::sorted_store::SortedStore;

use bytes::Bytes;
use core::fmt;

/// A closure for the store thread to run, which must take at most a few milliseconds. Longer work, such as backups and
/// scrubs, reads the files directly instead.
pub struct StoreJob(Work);

type Work = Box<dyn FnOnce(&mut dyn SortedStore) + Send>;

impl StoreJob {
    /// Creates a job that calls `work`.
    pub fn new(work: impl FnOnce(&mut dyn SortedStore) + Send + 'static) -> StoreJob {
        StoreJob(Box::new(work))
    }

    /// Creates a job that durably saves `value` under `name`, which involves a file sync. The next startup finds the
    /// value in [`crate::Recovered::values`]. An empty value removes the entry.
    pub fn keep_value(name: &'static str, value: Bytes) -> StoreJob {
        StoreJob::new(move |store| {
            store.catalogue().into_iter().for_each(|store| store.keep_value(name, value.clone()))
        })
    }

    pub(crate) fn perform(self, store: &mut dyn SortedStore) {
        (self.0)(store);
    }
}

impl fmt::Debug for StoreJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoreJob")
    }
}
