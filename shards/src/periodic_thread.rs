//! A thread that runs one step of work at an interval.

use core::ops::ControlFlow;
use core::time::Duration;
use std::{io, thread};

use flume::{RecvTimeoutError, Sender};

/// Handle of a named thread that alternates between waiting for an interval and running a step.
///
/// The interval counts from the end of a step, so a slow step delays the next one. The thread ends when the step
/// returns [`ControlFlow::Break`], or when the handle is dropped. Dropping interrupts the wait, but does not wait for a
/// step in progress, which may hang on a disk.
#[derive(Debug)]
#[must_use = "dropping the handle ends the thread; call `detach` to let it run"]
pub struct PeriodicThread {
    /// Nothing is sent. The thread ends when the channel closes.
    alive: Sender<()>,
}

impl PeriodicThread {
    /// Starts a thread that runs its first step after `interval`. Fails if the system cannot create a thread.
    pub fn start(
        name: &str,
        interval: Duration,
        step: impl FnMut() -> ControlFlow<()> + Send + 'static,
    ) -> io::Result<PeriodicThread> {
        PeriodicThread::spawn(name, interval, interval, step)
    }

    /// Like [`PeriodicThread::start`], but the thread runs its first step without waiting.
    pub fn start_at_once(
        name: &str,
        interval: Duration,
        step: impl FnMut() -> ControlFlow<()> + Send + 'static,
    ) -> io::Result<PeriodicThread> {
        PeriodicThread::spawn(name, Duration::ZERO, interval, step)
    }

    /// Lets the thread run until its step returns [`ControlFlow::Break`] or the process ends.
    pub fn detach(self) {
        core::mem::forget(self.alive);
    }

    fn spawn(
        name: &str,
        mut wait: Duration,
        interval: Duration,
        mut step: impl FnMut() -> ControlFlow<()> + Send + 'static,
    ) -> io::Result<PeriodicThread> {
        let (alive, dropped) = flume::bounded(0);
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            while dropped.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) && step().is_continue() {
                wait = interval;
            }
        })?;
        Ok(PeriodicThread { alive })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flume::Receiver;

    /// An interval that never passes during a test.
    const NEVER: Duration = Duration::from_hours(24);
    const SHORT: Duration = Duration::from_micros(1);
    /// The longest wait of a test for the thread.
    const WITHIN: Duration = Duration::from_secs(10);
    /// The thread has ended, and has dropped its step.
    const ENDED: Result<u32, RecvTimeoutError> = Err(RecvTimeoutError::Disconnected);

    /// Returns a step that breaks at its `last` run. Each run sends its number, and blocks until the test receives it.
    fn counting(last: u32) -> (impl FnMut() -> ControlFlow<()> + Send + 'static, Receiver<u32>) {
        let ((sender, runs), mut run) = (flume::bounded(0), 0);
        let step = move || {
            run += 1;
            if sender.send(run).is_ok() && run < last { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        (step, runs)
    }

    #[test]
    fn the_step_repeats_until_it_breaks() -> io::Result<()> {
        let (step, runs) = counting(3);
        let _thread = PeriodicThread::start("test", SHORT, step)?;
        assert_eq!([(); 4].map(|()| runs.recv_timeout(WITHIN)), [Ok(1), Ok(2), Ok(3), ENDED]);
        Ok(())
    }

    #[test]
    fn dropping_the_handle_interrupts_the_wait_for_the_first_step() -> io::Result<()> {
        let (step, runs) = counting(u32::MAX);
        drop(PeriodicThread::start("test", NEVER, step)?);
        assert_eq!(runs.recv_timeout(WITHIN), ENDED);
        Ok(())
    }

    #[test]
    fn start_at_once_skips_only_the_first_wait() -> io::Result<()> {
        let (step, runs) = counting(u32::MAX);
        let thread = PeriodicThread::start_at_once("test", NEVER, step)?;
        assert_eq!(runs.recv_timeout(WITHIN), Ok(1));
        drop(thread);
        assert_eq!(runs.recv_timeout(WITHIN), ENDED);
        Ok(())
    }

    #[test]
    fn dropping_the_handle_does_not_wait_for_a_step_in_progress() -> io::Result<()> {
        let ((mut step, runs), (began, beginnings)) = (counting(u32::MAX), flume::unbounded());
        let thread = PeriodicThread::start("test", SHORT, move || {
            began.send(()).expect("the test is receiving");
            step()
        })?;
        assert_eq!(beginnings.recv_timeout(WITHIN), Ok(()));
        drop(thread);
        assert_eq!([(); 2].map(|()| runs.recv_timeout(WITHIN)), [Ok(1), ENDED]);
        Ok(())
    }

    #[test]
    fn a_detached_thread_outlives_its_handle() -> io::Result<()> {
        let (step, runs) = counting(2);
        PeriodicThread::start("test", SHORT, step)?.detach();
        assert_eq!([(); 3].map(|()| runs.recv_timeout(WITHIN)), [Ok(1), Ok(2), ENDED]);
        Ok(())
    }

    #[test]
    fn the_step_runs_on_a_thread_with_the_given_name() -> io::Result<()> {
        let (sender, names) = flume::unbounded();
        let _thread = PeriodicThread::start("scrub", SHORT, move || {
            sender.send(thread::current().name().map(str::to_owned)).expect("the test is receiving");
            ControlFlow::Break(())
        })?;
        assert_eq!(names.recv_timeout(WITHIN), Ok(Some("scrub".to_owned())));
        Ok(())
    }
}
