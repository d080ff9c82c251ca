//! Cross-thread wake-ups of an executor's tasks.
//!
//! The diagram shows the executor's states; `called` means that another thread has woken one of its tasks. A working
//! executor notices this before it sleeps. A sleeping executor is woken through an eventfd.
//!
//! ```text
//!          a thread wakes a task
//! working ──────────────────────► called ─► working    seen before the executor sleeps
//!    └► sleeping ───────────────► called ─► working    the eventfd ends its sleep
//! ```

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, PoisonError};

use rondo_protocol::ticket::Ticket;
use rustix::event::{EventfdFlags, eventfd};

const WORKING: u8 = 0;
const SLEEPING: u8 = 1;
const CALLED: u8 = 2;

#[derive(Debug)]
pub(super) struct RemoteWakes {
    state: AtomicU8,
    /// The IDs of the tasks that other threads have woken. A task can appear several times, but at most once per
    /// channel that it waits on.
    tasks: Mutex<Vec<Ticket>>,
    eventfd: OwnedFd,
}

impl RemoteWakes {
    pub(super) fn new() -> io::Result<RemoteWakes> {
        let eventfd = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?;
        Ok(RemoteWakes { state: AtomicU8::new(WORKING), tasks: Mutex::default(), eventfd })
    }

    /// Schedules `task` on its executor. May be called from any thread.
    pub(super) fn wake(&self, task: Ticket) {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner).push(task);
        if self.state.swap(CALLED, Ordering::AcqRel) == SLEEPING {
            // Fails only when the counter is full, which takes 2^64 wakes.
            let _ = rustix::io::write(&self.eventfd, &1_u64.to_ne_bytes());
        }
    }

    /// Marks the executor as about to sleep. Returns false if tasks have been woken, in which case it must not sleep.
    /// After the sleep, call [`RemoteWakes::take`].
    pub(super) fn begin_sleep(&self) -> bool {
        self.state.compare_exchange(WORKING, SLEEPING, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Moves the woken tasks into `tasks`, which must be empty.
    pub(super) fn take(&self, tasks: &mut Vec<Ticket>) {
        if self.state.load(Ordering::Relaxed) != WORKING && self.state.swap(WORKING, Ordering::AcqRel) == CALLED {
            core::mem::swap(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner), tasks);
        }
    }
}

/// Exposes the eventfd, which becomes readable when another thread wakes a task while the executor sleeps.
impl AsFd for RemoteWakes {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.eventfd.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_rung(wakes: &RemoteWakes) -> bool {
        rustix::io::read(wakes.as_fd(), &mut [0; 8]).is_ok()
    }

    #[test]
    fn a_wake_prevents_the_next_sleep_or_ends_the_present_one() -> io::Result<()> {
        let (wakes, mut taken) = (RemoteWakes::new()?, Vec::new());
        let [first, second] = [1, 2].map(Ticket::from_u64);
        wakes.wake(first);
        assert!(!wakes.begin_sleep() && !has_rung(&wakes));
        wakes.take(&mut taken);
        assert_eq!(taken, [first]);
        taken.clear();
        assert!(wakes.begin_sleep());
        wakes.wake(second);
        wakes.wake(first);
        assert!(has_rung(&wakes) && !has_rung(&wakes), "it rings once for each sleep");
        wakes.take(&mut taken);
        assert_eq!(taken, [second, first]);
        taken.clear();
        assert!(wakes.begin_sleep());
        wakes.take(&mut taken);
        assert!(taken.is_empty() && wakes.begin_sleep(), "a sleep may end for other reasons");
        Ok(())
    }
}
