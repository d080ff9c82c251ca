//! Disk reads through an io_uring that belongs to the executor's event loop.
//!
//! The kernel normally starts a read inside the submitting system call. If it expects to block on a lock, or on a full
//! or throttled device, it passes the read to a kernel worker thread instead. Some waits are not predicted and block
//! the executor, such as loading an extent map that is not in memory. After a submission has been slow, this module
//! therefore sends all reads to the worker threads for a while.

use core::cell::{Cell, RefCell};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Instant;

use super::Completions;
use super::transfer::{Finished, Progress, Transfer};
use crate::limits::{
    DEVICE_READS_IN_FLIGHT_MAX, SUBMISSION_BLOCKED_AFTER, SUBMISSION_DELEGATED_FOR, SUBMISSION_RETRY_AFTER,
};
use crate::runtime::event_loop::EventLoop;
use crate::runtime::poller::Polled;
use crate::runtime::raw::{Issuer, ReadRing};
use crate::runtime::{sleep, spawn_detached};

pub(in crate::runtime) struct Ring {
    reads: RefCell<ReadRing>,
    /// Keeps the io_uring registered with epoll, so that a completed read wakes the executor.
    _polled: Polled<OwnedFd>,
    completions: Completions,
    /// The time until which all reads are delegated to the kernel's worker threads.
    delegated_until: Cell<Option<Instant>>,
    is_retry_planned: Cell<bool>,
}

impl Ring {
    /// Creates the io_uring for device reads. Must be called inside an executor.
    pub(super) fn new(completions: Completions) -> io::Result<Rc<Ring>> {
        let (event_loop, reads) = (EventLoop::current(), ReadRing::new(DEVICE_READS_IN_FLIGHT_MAX as u32)?);
        let ring = Rc::new(Ring {
            _polled: Polled::for_reading(&event_loop.poller, reads.as_fd().try_clone_to_owned()?)?,
            reads: RefCell::new(reads),
            completions,
            delegated_until: Cell::new(None),
            is_retry_planned: Cell::new(false),
        });
        event_loop.rings.borrow_mut().push(Rc::downgrade(&ring));
        Ok(ring)
    }

    pub(super) fn push(&self, transfer: Transfer) {
        let issuer = if self.delegated_until.get().is_some() { Issuer::Worker } else { Issuer::Submitter };
        self.reads.borrow_mut().push(transfer, issuer);
    }

    pub(super) fn submit(self: &Rc<Ring>) {
        if !self.reads.borrow_mut().has_unsubmitted() {
            return;
        }
        let began = Instant::now();
        if let Err(error) = self.reads.borrow_mut().submit() {
            tracing::debug!(%error, "io_uring is not accepting reads");
        }
        self.note_submission(began, Instant::now());
        if self.reads.borrow_mut().has_unsubmitted() {
            self.retry_soon();
        }
    }

    /// If any disk read has completed, wakes the task that collects the results.
    pub(in crate::runtime) fn announce_completed(&self) {
        if self.reads.borrow_mut().has_completed() {
            self.completions.announce();
        }
    }

    /// Returns the next finished disk read, if any. A short or interrupted read is not returned, but queued for
    /// resubmission.
    pub(super) fn pop(&self) -> Option<Finished> {
        let mut reads = self.reads.borrow_mut();
        loop {
            let (transfer, answer) = reads.pop()?;
            match transfer.advance(answer) {
                Progress::Unfinished(transfer) => reads.push(transfer, Issuer::Worker),
                Progress::Finished(finished) => return Some(finished),
            }
        }
    }

    pub(super) fn note_submission(&self, began: Instant, ended: Instant) {
        if SUBMISSION_BLOCKED_AFTER <= ended - began {
            self.delegated_until.set(Some(ended + SUBMISSION_DELEGATED_FOR));
        } else {
            self.delegated_until.set(self.delegated_until.get().filter(|until| ended < *until));
        }
    }

    /// Retries the io_uring submission after a short pause. A timer is needed because nothing else may wake the event
    /// loop.
    fn retry_soon(self: &Rc<Ring>) {
        if self.is_retry_planned.replace(true) {
            return;
        }
        let ring = Rc::downgrade(self);
        spawn_detached(async move {
            sleep(SUBMISSION_RETRY_AFTER).await;
            if let Some(ring) = ring.upgrade() {
                ring.is_retry_planned.set(false);
                ring.submit();
            }
        });
    }
}
