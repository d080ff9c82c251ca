//! Passes the compression settings of the cluster to the sorted store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use rondo_protocol::topology::CompressedKeyspace;
use rondo_storage::StoreJob;

use crate::shard::Shard;

impl Shard {
    /// Sends the settings of the current view to the store. Called at the start, and when they change.
    pub(crate) fn notify_compression(&mut self) {
        let setting = |CompressedKeyspace { name, since }: &CompressedKeyspace| (name.as_bytes().to_vec(), *since);
        let (epoch, settings) = (self.view().epoch, self.view().compressed.iter().map(setting).collect());
        let latest = Arc::clone(&self.compression_epoch);
        // A job that finds the store's queue full is sent again after later ones.
        self.jobs.take_back(StoreJob::new(move |store| {
            if latest.fetch_max(epoch, Ordering::Relaxed) <= epoch {
                store.set_compression(settings);
            }
        }));
    }

    /// Makes the store verify the dictionaries in its files, and rewrite the files with damaged ones.
    pub fn check_dictionaries(&mut self) {
        self.jobs.take_back(StoreJob::new(|store| store.check_dictionaries()));
    }
}
