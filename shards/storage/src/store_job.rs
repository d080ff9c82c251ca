//! What others want of the sorted store: done between the reads and the checkpoints.
//!
//! Dropped before it is done, it was cancelled (the store failed, or the shard stops): whoever waits notices that a channel has closed.

use crate::sorted_store::SortedStore;
use crate::wounds::Wounds;
use bytes::Bytes;
use core::fmt;

/// Some milliseconds of work. What takes longer reads the files itself, as backups and scrubs do.
pub struct StoreJob(Work);

type Work = Box<dyn FnOnce(&mut dyn SortedStore) + Send>;

impl StoreJob {
    /// Calls `work` when it is its turn.
    pub fn new(work: impl FnOnce(&mut dyn SortedStore) + Send + 'static) -> StoreJob {
        StoreJob(Box::new(work))
    }

    /// Tells the store that its shard has durably noted these ([`Wounds::note`]). If it has lost more by now, the shard is going to hear
    /// of that, and to say so again.
    pub fn losses_noted(noted: Wounds) -> StoreJob {
        StoreJob::new(move |store| {
            let are_noted = store.losses().iter().all(|loss| noted.include(loss));
            if are_noted && let Err(error) = store.forget_losses() {
                tracing::warn!(%error, "a store goes on telling what it has lost, which is noted");
            }
        })
    }

    /// Stores a value that the next start finds in [`crate::Recovered::values`]. Empty bytes remove it. The job syncs a file.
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
