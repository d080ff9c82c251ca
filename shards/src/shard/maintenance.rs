//! Measures the sizes of a shard's files on its store thread. The shard polls for the result at each tick.

use std::path::PathBuf;

use rondo_storage::{Keyring, ShardSizes, StoreRequest, StoreThread};

#[derive(Debug)]
pub(crate) struct Maintenance {
    directory: PathBuf,
    keyring: Keyring,
    sizes: Option<flume::Receiver<ShardSizes>>,
}

impl Maintenance {
    pub(crate) fn new(directory: PathBuf, keyring: Keyring) -> Maintenance {
        Maintenance { directory, keyring, sizes: None }
    }

    /// Asks the store thread to measure the sizes of the shard's files. If that thread's queue is full, the request is
    /// dropped; the shard notices the closed result channel and asks again.
    pub(crate) fn measure_files(&mut self, store_thread: &StoreThread) {
        let (answer, sizes) = flume::bounded(1);
        self.sizes = Some(sizes);
        let job = ShardSizes::measure(self.directory.clone(), self.keyring.clone(), answer);
        drop(store_thread.ask(StoreRequest::Run(job)));
    }

    /// Polls for the result of a background measurement of the shard's file sizes, and passes it to the driver. Called
    /// at each tick.
    pub(crate) fn poll(&mut self, driver: &mut rondo_driver::Shard) {
        let Some(answer) = &self.sizes else { return };
        let sizes = match answer.try_recv() {
            Ok(sizes) => Some(sizes),
            Err(flume::TryRecvError::Disconnected) => None,
            Err(flume::TryRecvError::Empty) => return,
        };
        self.sizes = None;
        driver.measured(sizes);
    }
}
