//! Queues reads for the store thread: scans, and the gets that [`crate::disk::device_reads`] cannot finish. They are
//! batched, and sent at the end of each event-loop iteration.

use std::collections::BTreeSet;

use rondo_protocol::ShardCore;
use rondo_protocol::ticket::Ticket;
use rondo_storage::limits::COLD_READS_MAX;
use rondo_storage::{ColdRead, Scan, StoreRequest};

use crate::output::{Output, Outputs};

/// Reads that wait for the store thread.
#[derive(Debug, Default)]
pub(crate) struct ColdReads {
    /// Reads not yet sent to the store thread.
    waiting: Vec<ColdRead>,
    /// The IDs of all disk reads that the store thread has yet to answer, including those not yet sent to it.
    unanswered: BTreeSet<u64>,
    scans: Vec<Scan>,
}

impl ColdReads {
    /// Queues a request for the store thread to look up a key on disk.
    pub(crate) fn ask(&mut self, read: ColdRead) {
        self.unanswered.insert(read.tag);
        self.waiting.push(read);
    }

    /// Queues a scan for one page, to be sent to the store thread at the end of the event loop turn.
    pub(crate) fn scan(&mut self, scan: Scan) {
        self.scans.push(scan);
    }

    /// Appends all queued store thread requests to `out`.
    #[inline]
    pub(crate) fn flush(&mut self, out: &mut Outputs) {
        while !self.waiting.is_empty() {
            let rest = self.waiting.split_off(self.waiting.len().min(COLD_READS_MAX));
            let reads = core::mem::replace(&mut self.waiting, rest);
            out.push(Output::Store(StoreRequest::Get(reads)));
        }
        if !self.scans.is_empty() {
            out.extend(self.scans.drain(..).map(|scan| Output::Store(StoreRequest::Scan(scan))));
        }
    }

    /// Requeues reads that did not fit into the store thread's queue, ahead of later ones. Drops those that no
    /// operation waits for.
    pub(crate) fn take_back(&mut self, mut reads: Vec<ColdRead>, core: &ShardCore) {
        reads.retain(|read| {
            let is_awaited = core.awaits(Ticket::from_u64(read.tag));
            if !is_awaited {
                self.unanswered.remove(&read.tag);
            }
            is_awaited
        });
        reads.append(&mut self.waiting);
        self.waiting = reads;
    }

    pub(crate) fn answered(&mut self, read: &ColdRead) {
        self.unanswered.remove(&read.tag);
    }

    /// Forgets all unanswered gets, and returns their tickets.
    pub(crate) fn abandon(&mut self) -> impl Iterator<Item = Ticket> + use<> {
        self.waiting.clear();
        core::mem::take(&mut self.unanswered).into_iter().map(Ticket::from_u64)
    }
}
