//! Delays answers until the log records that they depend on are durable.
//!
//! Acknowledgements, replies and read results wait here in log order, until their record would survive a power cut.
//! While the disk fails they keep waiting: the same records are written again and may still become durable.

use std::collections::VecDeque;

use crate::causality::Hlc;
use crate::event::DiskState;
use crate::planted::{Planted, is_planted};
use crate::ticket::{Lsn, Ticket};
use crate::wire::reply::Refusal;

/// Something that is waiting for a log record to become durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Waiter {
    /// An operation that resumes once its log record is durable.
    Operation(Ticket),
    /// A new upper bound for the hybrid logical clock. The clock may advance up to it once the bound's log record is
    /// durable.
    Bound(Hlc),
}

/// Tracks the last appended and the last durable log record, and the waiters for records that are not durable yet.
#[derive(Debug)]
pub(crate) struct Durability {
    appended: Lsn,
    durable: Lsn,
    parked: VecDeque<(Lsn, Waiter)>,
    disk: DiskState,
}

impl Durability {
    /// Starts with a log that is durable up to `recovered`.
    pub(crate) fn new(recovered: Lsn) -> Durability {
        Durability { appended: recovered, durable: recovered, parked: VecDeque::new(), disk: DiskState::Writable }
    }

    pub(crate) fn appended(&self) -> Lsn {
        self.appended
    }

    pub(crate) fn durable(&self) -> Lsn {
        self.durable
    }

    /// Assigns the next log sequence number.
    pub(super) fn count_append(&mut self) -> Lsn {
        assert_ne!(self.disk, DiskState::Failing, "an append while the disk fails");
        self.appended = self.appended.next();
        self.appended
    }

    /// True if log record `lsn` is durable, so that replies may depend on it.
    #[inline]
    pub(crate) fn is_durable(&self, lsn: Lsn) -> bool {
        if is_planted(Planted::AckBeforeDurable) {
            return true;
        }
        lsn <= self.durable
    }

    /// Queues `waiter` until log record `lsn` is durable. The queue is sorted by log sequence number. A write waits for
    /// the newest record, so it goes to the end. A read may wait for an older record, and is then inserted in the
    /// middle.
    pub(super) fn park(&mut self, lsn: Lsn, waiter: Waiter) {
        match self.parked.back() {
            Some((last, _)) if lsn < *last => {
                let place = self.parked.partition_point(|(parked, _)| *parked <= lsn);
                self.parked.insert(place, (lsn, waiter));
            }
            Some(_) | None => self.parked.push_back((lsn, waiter)),
        }
    }

    /// Marks the log as durable up to and including `upto`.
    pub(crate) fn advance(&mut self, upto: Lsn) {
        assert!(upto <= self.appended, "the log claims {upto} durable, but only {} was appended", self.appended);
        self.durable = self.durable.max(upto);
    }

    /// Removes and returns the next waiter whose log record is durable.
    pub(crate) fn pop_durable(&mut self) -> Option<Waiter> {
        let (lsn, _) = self.parked.front()?;
        if self.durable < *lsn {
            return None;
        }
        self.parked.pop_front().map(|(_, waiter)| waiter)
    }

    /// Peeks at the queue of waiters: returns the one that has `others` waiters ahead of it.
    #[inline]
    pub(crate) fn waiter_behind(&self, others: usize) -> Option<Waiter> {
        self.parked.get(others).map(|(_, waiter)| *waiter)
    }

    pub(crate) fn change_disk(&mut self, state: DiskState) {
        self.disk = state;
    }

    /// Has the disk stopped making records durable?
    #[inline]
    pub(crate) fn is_failing(&self) -> bool {
        self.disk == DiskState::Failing
    }

    pub(crate) fn is_full(&self) -> bool {
        self.disk == DiskState::Full
    }

    /// Checks that the disk accepts a record. A full disk still accepts tombstones.
    #[inline]
    pub(crate) fn check_append(&self, is_tombstone: bool) -> Result<(), Refusal> {
        match self.disk {
            DiskState::Writable => Ok(()),
            DiskState::Full if is_tombstone => Ok(()),
            DiskState::Full => Err(Refusal::DiskFull),
            DiskState::Failing => Err(Refusal::DiskFailed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(index: u32) -> Waiter {
        Waiter::Operation(Ticket { index, generation: 0 })
    }

    #[test]
    fn waiters_leave_in_the_order_of_the_log_even_if_a_read_came_late() {
        let mut durability = Durability::new(Lsn(0));
        for _ in 0..3 {
            durability.count_append();
        }
        durability.park(Lsn(1), operation(1));
        durability.park(Lsn(3), operation(3));
        durability.park(Lsn(1), operation(10));
        durability.park(Lsn(2), operation(2));
        durability.advance(Lsn(2));
        assert_eq!(durability.pop_durable(), Some(operation(1)));
        assert_eq!(durability.pop_durable(), Some(operation(10)));
        assert_eq!(durability.pop_durable(), Some(operation(2)));
        assert_eq!(durability.pop_durable(), None);
    }

    #[test]
    fn a_disk_that_fails_takes_nothing_back_and_promises_nothing() {
        let mut durability = Durability::new(Lsn(0));
        let lsn = durability.count_append();
        durability.park(lsn, operation(1));
        durability.change_disk(DiskState::Failing);
        assert_eq!(durability.check_append(true), Err(Refusal::DiskFailed));
        assert!(!durability.is_durable(lsn));
        assert_eq!(durability.pop_durable(), None);
        durability.advance(lsn);
        assert_eq!(durability.pop_durable(), Some(operation(1)));
    }

    #[test]
    fn a_full_disk_takes_what_makes_room() {
        let mut durability = Durability::new(Lsn(0));
        durability.change_disk(DiskState::Full);
        assert_eq!(durability.check_append(true), Ok(()));
        assert_eq!(durability.check_append(false), Err(Refusal::DiskFull));
        durability.change_disk(DiskState::Writable);
        assert_eq!(durability.check_append(false), Ok(()));
    }
}
