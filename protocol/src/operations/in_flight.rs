//! The table of all operations in progress in one shard, indexed by ticket, with their wake-up times.
//!
//! The wake-up times are in a separate array, which is scanned linearly (eight bytes per entry, at most once a
//! millisecond and usually every few seconds). Scanning is cheaper than keeping the times sorted, because nearly all
//! operations end long before their wake-up time.
//!
//! A second array tracks the bytes that each write holds in memory. These bytes stop counting as soon as the requester
//! is answered.

pub(crate) use super::operation::Operation;
use super::progress::Progress;
use crate::limits::{REPLIED_IN_FLIGHT_MAX, REQUESTS_IN_FLIGHT_MAX, WRITE_BYTES_IN_FLIGHT_MAX, WRITES_IN_FLIGHT_MAX};
use crate::now::Instant;
use crate::slab::Slab;
use crate::ticket::Ticket;

const NEVER: Instant = Instant(u64::MAX);
/// The granularity of wake times. Rounding them up limits scans for due operations to a thousand a second.
const WAKE_NANOS: u64 = 1_000_000;

/// Per-operation accounting for the shard's in-flight limits: how many bytes the operation holds, and whether it has
/// already replied.
#[derive(Clone, Copy, Debug, Default)]
struct Room {
    write_bytes: u32,
    has_replied: bool,
}

#[derive(Debug)]
pub(crate) struct InFlight {
    operations: Slab<Operation>,
    wake: Vec<Instant>,
    room: Vec<Room>,
    earliest: Instant,
    write_bytes: usize,
    replied: usize,
    /// Operations that were ended right after their reply, instead of waiting for the remaining replicas. This happens
    /// when too many other operations are already waiting.
    cut_short: Vec<Operation>,
    /// The operations whose progress is [`Progress::NextRound`].
    between_rounds: Vec<Ticket>,
}

impl InFlight {
    /// Creates an empty table. `salt` seeds the tickets. It must differ between starts, because peers may still answer
    /// requests from before the restart.
    pub(crate) fn new(salt: u64) -> InFlight {
        let (wake, room) = (Vec::new(), Vec::new());
        InFlight {
            operations: Slab::new(salt),
            wake,
            room,
            earliest: NEVER,
            write_bytes: 0,
            replied: 0,
            cut_short: Vec::new(),
            between_rounds: Vec::new(),
        }
    }

    /// True if a write that a peer has forwarded has no reply yet.
    pub(crate) fn has_forwarded_writes(&self) -> bool {
        self.tickets().filter_map(|ticket| self.operations.get(ticket)).any(Operation::has_waiting_peer)
    }

    /// Is there capacity for another request? Operations that have replied do not count.
    #[inline]
    pub(crate) fn has_room(&self) -> bool {
        self.operations.len() - self.replied < REQUESTS_IN_FLIGHT_MAX
    }

    /// Is there capacity for a write that holds this many bytes? A single write always fits.
    pub(crate) fn has_room_for_write(&self, bytes: usize) -> bool {
        let has_bytes = self.write_bytes == 0 || self.write_bytes + bytes <= WRITE_BYTES_IN_FLIGHT_MAX;
        has_bytes && self.operations.len() - self.replied < WRITES_IN_FLIGHT_MAX
    }

    /// Adds `operation`, to be woken at `wake` unless it has ended by then.
    #[inline(always)]
    pub(crate) fn insert(&mut self, operation: Operation, wake: Option<Instant>) -> Ticket {
        let write_bytes = operation.write_bytes();
        let ticket = self.operations.insert(operation);
        let index = ticket.index as usize;
        if index == self.wake.len() {
            self.wake.push(NEVER);
            self.room.push(Room::default());
        }
        // The cast cannot truncate: `write_bytes` is at most the size of the largest object.
        self.room[index] = Room { write_bytes: write_bytes as u32, has_replied: false };
        self.write_bytes += write_bytes;
        self.wake_at(ticket, wake.unwrap_or(NEVER));
        ticket
    }

    /// Prefetches the operation of `ticket` into the CPU cache, because it is about to be resumed.
    #[inline]
    pub(crate) fn prefetch(&self, ticket: Ticket) {
        self.operations.prefetch(ticket);
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, ticket: Ticket) -> Option<&mut Operation> {
        self.operations.get_mut(ticket)
    }

    pub(crate) fn remove(&mut self, ticket: Ticket) -> Option<Operation> {
        let operation = self.operations.remove(ticket)?;
        self.vacate(ticket.index as usize);
        Some(operation)
    }

    /// Updates the table after the operation with the ID `ticket` has handled an event. Depending on `progress`, the
    /// operation is kept, marked as having replied, or removed.
    #[inline]
    pub(crate) fn settle(&mut self, ticket: Ticket, progress: Progress) {
        match progress {
            Progress::Waits => return,
            Progress::WaitsUntil(wake) => return self.wake_at(ticket, wake),
            Progress::Replied if self.replied < REPLIED_IN_FLIGHT_MAX => {
                let room = &mut self.room[ticket.index as usize];
                self.write_bytes -= core::mem::take(&mut room.write_bytes) as usize;
                room.has_replied = true;
                self.replied += 1;
                return;
            }
            Progress::Replied => {
                let operation = self.remove(ticket);
                return self.cut_short.extend(operation);
            }
            Progress::NextRound => return self.between_rounds.push(ticket),
            Progress::Settled => {}
        }
        if self.operations.discard(ticket) {
            self.vacate(ticket.index as usize);
        }
    }

    /// Removes and returns one operation that was ended right after its reply, instead of waiting for the remaining
    /// replicas. This happens when too many other operations are already waiting.
    #[inline]
    pub(crate) fn take_cut_short(&mut self) -> Option<Operation> {
        self.cut_short.pop()
    }

    /// Returns the ticket of an operation that must begin another round.
    #[inline]
    pub(crate) fn take_between_rounds(&mut self) -> Option<Ticket> {
        self.between_rounds.pop()
    }

    /// Replaces the operation of `ticket` and returns the old one.
    pub(crate) fn replace(&mut self, ticket: Ticket, operation: Operation) -> Option<Operation> {
        self.get_mut(ticket).map(|known| core::mem::replace(known, operation))
    }

    fn vacate(&mut self, index: usize) {
        let room = core::mem::take(&mut self.room[index]);
        self.write_bytes -= room.write_bytes as usize;
        self.replied -= usize::from(room.has_replied);
        self.wake[index] = NEVER;
    }

    /// Replaces the wake time of the operation of `ticket`.
    pub(crate) fn wake_at(&mut self, ticket: Ticket, wake: Instant) {
        let rounded = Instant(wake.0.checked_next_multiple_of(WAKE_NANOS).unwrap_or(u64::MAX));
        self.wake[ticket.index as usize] = rounded;
        self.earliest = self.earliest.min(rounded);
    }

    /// A lower bound for the next time at which an operation must be woken. The bound may be too early if its operation
    /// has since ended, which only causes a needless wake-up.
    pub(crate) fn earliest_wake(&self) -> Option<Instant> {
        (self.earliest != NEVER).then_some(self.earliest)
    }

    pub(crate) fn has(&self, ticket: Ticket) -> bool {
        self.operations.get(ticket).is_some()
    }

    /// Returns the IDs of all operations that may hold a version of a key in memory. That excludes only anti-entropy
    /// repair sessions and their store scans.
    pub(crate) fn tickets(&self) -> impl Iterator<Item = Ticket> {
        let tickets = (0..self.places()).filter_map(|index| self.ticket_at(index));
        tickets.filter(|ticket| self.operations.get(*ticket).is_none_or(Operation::may_hold_version))
    }

    /// The number of slots in the table of operations, used or vacant. Indexes passed to [`InFlight::ticket_at`] are
    /// below this number.
    pub(crate) fn places(&self) -> usize {
        self.operations.places()
    }

    pub(crate) fn ticket_at(&self, index: usize) -> Option<Ticket> {
        self.operations.ticket_at(index)
    }

    /// Returns the ID of the operation at `index` of the table if its wake-up time has come, and clears that time.
    pub(crate) fn take_due(&mut self, index: usize, now: Instant) -> Option<Ticket> {
        if now < self.wake[index] {
            return None;
        }
        self.wake[index] = NEVER;
        self.ticket_at(index)
    }

    /// The number of operations that are not part of repair.
    pub(crate) fn requests(&self) -> usize {
        self.operations.iter().filter(|operation| !operation.is_repair()).count()
    }

    /// Recomputes the earliest wake time after all due operations were woken.
    pub(crate) fn refresh_earliest(&mut self) {
        self.earliest = self.wake.iter().copied().min().unwrap_or(NEVER);
    }
}
