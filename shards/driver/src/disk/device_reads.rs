//! Reads keys from the runs. The shard requests many pages from the device concurrently, and they may complete in any
//! order.
//!
//! The number of concurrent device reads is limited, so a lookup is queued until it may start one ("a free slot" in the
//! diagram). After each read, the lookup either continues with another read, returns its result, or is handed to the
//! store thread.
//!
//! ```text
//! load ─► queued ──a free slot──► Output::Read ──read_done──► the next run, the result, or the store thread
//! ```

use std::collections::VecDeque;

use bytes::Bytes;
use rondo_protocol::ShardCore;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_storage::{ColdGet, ColdRead};

use crate::limits::{DEVICE_READS_MAX, DEVICE_READS_QUEUED};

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
        self.queued.push_back(ColdRead { tag: ticket.to_u64(), token: key.token(), routed });
    }

    /// Returns the next queued lookup, if the limit on concurrent device reads allows another. Skips those whose
    /// operation has ended, for example at its deadline.
    #[inline]
    pub(crate) fn next_queued(&mut self, core: &ShardCore) -> Option<ColdRead> {
        while self.has_slot()
            && let Some(read) = self.queued.pop_front()
        {
            if core.awaits(Ticket::from_u64(read.tag)) {
                return Some(read);
            }
        }
        None
    }

    /// Removes the queued lookups that no operation waits for, if the queue has grown long.
    #[inline]
    pub(crate) fn drop_obsolete(&mut self, core: &ShardCore) {
        self.awaited = self.awaited.min(self.queued.len());
        if DEVICE_READS_QUEUED.max(2 * self.awaited) < self.queued.len() {
            self.queued.retain(|read| core.awaits(Ticket::from_u64(read.tag)));
            self.awaited = self.queued.len();
        }
    }

    /// Stores `get` until its device read ends, and returns the ID of that read.
    #[inline]
    pub(crate) fn begin(&mut self, now: Instant, get: ColdGet) -> ReadId {
        if self.in_progress() == 0 {
            self.progress_at = now;
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some((get, now));
        ReadId(slot)
    }

    /// Ends a device read. Returns its get, and the time at which the read began.
    #[inline]
    pub(crate) fn end(&mut self, now: Instant, id: ReadId) -> (ColdGet, Instant) {
        let ended = self.slots[id.0].take().expect("each read ends once");
        self.free.push(id.0);
        self.progress_at = now;
        ended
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
