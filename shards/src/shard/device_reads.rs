//! Performs the disk reads that the driver requests, and passes the results back to it.

use std::io;

use rondo_driver::ReadId;
use rondo_storage::PageRead;

use super::reactor::{Reactor, SharedReactor};
use crate::runtime::{QueueFull, yield_if_needed};
use crate::shard::turn_meter::TurnWork;

/// The task that passes the results of finished disk reads to the shard. It runs for as long as the shard does.
pub(crate) async fn read_pump(reactor: SharedReactor) {
    let completions = reactor.with(|reactor| reactor.device_reader.completions());
    loop {
        completions.wait().await;
        reactor.turn(TurnWork::DeviceReads, Reactor::take_reads);
        yield_if_needed().await;
    }
}

impl Reactor {
    /// Queues a disk read, which is submitted at the end of the current turn.
    pub(super) fn read_pages(&mut self, id: ReadId, pages: PageRead) {
        let (offset, bytes) = (pages.offset, pages.bytes);
        if let Err(QueueFull(id)) = self.device_reader.read(pages, offset, bytes, id) {
            self.drive(|driver, now, out| driver.read_done(now, id, Err(io::ErrorKind::WouldBlock.into()), out));
        }
    }
}
