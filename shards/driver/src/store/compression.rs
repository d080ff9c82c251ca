//! Passes the compression settings of the cluster to the sorted store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rondo_protocol::topology::CompressedKeyspace;
use rondo_protocol::view::ClusterView;
use rondo_storage::StoreJob;

use super::thread::StoreThread;

#[derive(Debug, Default)]
pub(crate) struct CompressionSender {
    /// The epoch of the compression settings that the store has.
    epoch: Arc<AtomicU64>,
}

impl CompressionSender {
    /// Sends the settings of the current view to the store. Called at the start, and when they change.
    pub(crate) fn send(&self, view: &ClusterView, thread: &mut StoreThread) {
        let setting = |CompressedKeyspace { name, since }: &CompressedKeyspace| (name.as_bytes().to_vec(), *since);
        let (epoch, settings) = (view.epoch, view.compressed.iter().map(setting).collect());
        let latest = Arc::clone(&self.epoch);
        // A job that finds the store's queue full is sent again after later ones.
        thread.run(StoreJob::new(move |store| {
            if latest.fetch_max(epoch, Ordering::Relaxed) <= epoch {
                store.set_compression(settings);
            }
        }));
    }
}
