//! A kernel timer (timerfd) that wakes a sleeping executor.
//!
//! Passing a timeout to each sleep instead would make the kernel reprogram the hardware timer every time.

use core::cell::Cell;
use core::time::Duration;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::Instant;

use rustix::event::Timespec;
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime};

use super::poller::{Polled, Poller};

#[derive(Debug)]
pub(super) struct Alarm {
    timer: Polled<OwnedFd>,
    /// When the timer fires, if it is armed.
    at: Cell<Option<Instant>>,
}

impl Alarm {
    pub(super) fn new(poller: &Rc<Poller>) -> io::Result<Alarm> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        Ok(Alarm { timer: Polled::new(poller, timer)?, at: Cell::new(None) })
    }

    /// Arms the timer to fire at `at`, unless it is already armed for an earlier time.
    pub(super) fn set(&self, at: Instant) {
        if self.at.get().is_some_and(|earlier| earlier <= at) {
            return;
        }
        // A duration of zero would switch the timer off.
        let wait = at.saturating_duration_since(Instant::now()).max(Duration::from_nanos(1));
        let once = Itimerspec {
            it_interval: Timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: wait.try_into().expect("no timer is set for centuries"),
        };
        timerfd_settime(self.timer.as_fd(), TimerfdTimerFlags::empty(), &once)
            .expect("it is a timer, and the time is valid");
        self.at.set(Some(at));
    }

    /// Returns true if the timer has fired since the last call.
    pub(super) fn has_gone_off(&self) -> bool {
        let has_gone_off = self.timer.readiness.is_readable();
        if has_gone_off {
            self.timer.readiness.note_empty();
            self.at.set(None);
        }
        has_gone_off
    }
}
