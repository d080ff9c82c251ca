//! Reads keys from the runs (sorted files on disk). The shard requests many pages from the device concurrently, and
//! they may complete in any order.
//!
//! The number of concurrent device reads is limited, so a lookup is queued until it may start one ("a free slot" in the
//! diagram). After each read, the lookup either continues with another read, returns its result, or is handed to the
//! store thread.
//!
//! ```text
//! load ─► queued ──a free slot──► Output::Read ──read_done──► the next run, the result, or the store thread
//! ```

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_storage::{ColdGet, ColdRead, ColdStep, DeviceOperation, DiskCondition};

use crate::limits::{DEVICE_READS_MAX, DEVICE_READS_QUEUED};
use crate::output::{Output, Outputs};
use crate::shard::Shard;

/// Identifies a read until its result arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadId(usize);

#[derive(Debug, Default)]
pub(crate) struct DeviceReads {
    /// Disk lookups that have not started yet. When the queue grows long, lookups that no operation waits for are
    /// removed. The limit on concurrent operations therefore also bounds this queue.
    queued: VecDeque<ColdRead>,
    /// The minimum length of `queued` since its obsolete lookups were last removed. They are not removed again until
    /// the queue is twice this long.
    awaited: usize,
    /// The gets that wait for a device read, indexed by read id, each with the time at which that read began.
    slots: Vec<Option<(ColdGet, Instant)>>,
    free: Vec<usize>,
    /// When the disk last made progress: it completed a read, or went from idle to busy. Used to detect a stalled disk.
    progress_at: Instant,
}

impl DeviceReads {
    /// Queues a disk lookup of `key`, to be started at the end of the event loop turn.
    pub(crate) fn ask(&mut self, ticket: Ticket, key: &ObjectKey) {
        // Copy the key, so that a read on a slow disk does not pin the request's receive buffer.
        let routed = Bytes::copy_from_slice(key.routed());
        self.queued.push_back(ColdRead { tag: ticket.to_u64(), token: key.token().0, routed });
    }

    /// Returns when the disk last made progress on reads, or `None` if no read is in progress. Used to detect a stalled
    /// disk. A busy disk that still completes reads does not count as stalled, however long its queue is.
    pub(crate) fn unanswered_since(&self) -> Option<Instant> {
        (0 < self.in_progress()).then_some(self.progress_at)
    }

    fn in_progress(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    fn has_slot(&self) -> bool {
        self.in_progress() < DEVICE_READS_MAX
    }
}

impl Shard {
    /// Starts queued disk lookups for as long as the limit on concurrent device reads allows. Skips those whose
    /// operation has ended, for example at its deadline.
    pub(crate) fn begin_gets(&mut self, now: Now, out: &mut Outputs) {
        while self.device_reads.has_slot()
            && let Some(read) = self.device_reads.queued.pop_front()
        {
            if !self.core.awaits(Ticket::from_u64(read.tag)) {
                continue;
            }
            let (get, step) = self.store.begin_get(read);
            self.follow(now, get, step, out);
        }
        let reads = &mut self.device_reads;
        reads.awaited = reads.awaited.min(reads.queued.len());
        if DEVICE_READS_QUEUED.max(2 * reads.awaited) < reads.queued.len() {
            reads.queued.retain(|read| self.core.awaits(Ticket::from_u64(read.tag)));
            reads.awaited = reads.queued.len();
        }
    }

    /// Handles the result of an [`Output::Read`]: the raw pages, which may be modified in place. Call
    /// [`Shard::end_turn`] after it.
    pub fn read_done(&mut self, now: Now, id: ReadId, pages: io::Result<&mut [u8]>, out: &mut Outputs) {
        let (mut get, began) = self.device_reads.slots[id.0].take().expect("each read ends once");
        self.device.meter.note_operation(DeviceOperation::ColdRead, now.instant - began);
        self.counters.timed_reads += 1;
        self.counters.read_micros += (now.instant.0 - began.0) / 1000;
        self.device_reads.free.push(id.0);
        self.device_reads.progress_at = now.instant;
        if self.disk.condition() == DiskCondition::Stalled {
            // The disk has responded again, so reassess it first. Otherwise the writes that waited for this read would
            // be refused.
            self.look_at_disk(now, out);
        }
        let step = self.store.continue_get(&mut get, pages);
        self.follow(now, get, step, out);
    }

    fn follow(&mut self, now: Now, get: ColdGet, step: ColdStep, out: &mut Outputs) {
        match step {
            ColdStep::Read(pages) => {
                if self.core.is_repair_load(Ticket::from_u64(get.read.tag)) {
                    self.device.repair_bytes += pages.bytes as u64;
                }
                if self.device_reads.in_progress() == 0 {
                    self.device_reads.progress_at = now.instant;
                }
                let DeviceReads { slots, free, .. } = &mut self.device_reads;
                let slot = free.pop().unwrap_or_else(|| {
                    slots.push(None);
                    slots.len() - 1
                });
                slots[slot] = Some((get, now.instant));
                out.push(Output::Read { id: ReadId(slot), pages });
            }
            ColdStep::Done(stored) => self.take_cold(now, get.read, Ok(stored), out),
            ColdStep::Slow => self.ask_store_thread(now, get.read, out),
        }
    }
}
