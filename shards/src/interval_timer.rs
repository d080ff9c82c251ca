//! Runs steps of work at intervals, on threads that all timers of the process share.
//!
//! The thread `timers` runs each step when it is due. A step usually takes microseconds, but it may wait for a peer or
//! hang on a disk. The thread `timers-late` therefore takes each step that is overdue by [`TIMER_LATE_AFTER`], and runs
//! it on a temporary thread with the timer's name. So a step delays the others by no more than that time.

use core::ops::ControlFlow;
use core::time::Duration;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;
use std::{io, thread};

use crate::limits::TIMER_LATE_AFTER;

static QUEUE: Mutex<Queue> = Mutex::new(Queue { waiting: Vec::new(), threads: 0 });
/// Wakes the shared threads when a step is due earlier than they expect.
static CHANGED: Condvar = Condvar::new();

/// Handle of a step that runs at an interval.
///
/// The interval counts from the end of a step, so a step never overlaps with itself. The timer ends when the step
/// returns [`ControlFlow::Break`], or when the handle is dropped. Dropping does not wait for a step in progress.
#[derive(Debug)]
#[must_use = "dropping the handle ends the timer; call `detach` to let it run"]
pub struct IntervalTimer {
    cancelled_at: Arc<OnceLock<Instant>>,
}

impl IntervalTimer {
    /// Starts a timer that runs its first step after `interval`. Fails if the system cannot create the shared threads.
    pub fn start(
        name: &str,
        interval: Duration,
        step: impl FnMut() -> ControlFlow<()> + Send + 'static,
    ) -> io::Result<IntervalTimer> {
        IntervalTimer::add(name, interval, interval, Box::new(step))
    }

    /// Like [`IntervalTimer::start`], but the first step is due at once.
    pub fn start_at_once(
        name: &str,
        interval: Duration,
        step: impl FnMut() -> ControlFlow<()> + Send + 'static,
    ) -> io::Result<IntervalTimer> {
        IntervalTimer::add(name, Duration::ZERO, interval, Box::new(step))
    }

    /// Lets the timer run until its step returns [`ControlFlow::Break`] or the process ends.
    pub fn detach(self) {
        core::mem::forget(self);
    }

    fn add(name: &str, first_wait: Duration, interval: Duration, step: Step) -> io::Result<IntervalTimer> {
        start_threads()?;
        let timer = IntervalTimer { cancelled_at: Arc::default() };
        let cancelled_at = Arc::clone(&timer.cancelled_at);
        enqueue(Task { name: name.to_owned(), due: Instant::now() + first_wait, interval, step, cancelled_at });
        Ok(timer)
    }
}

impl Drop for IntervalTimer {
    fn drop(&mut self) {
        // With the lock held, no thread is between reading the due times and waiting.
        let _queue = lock_queue();
        self.cancelled_at.get_or_init(Instant::now);
        CHANGED.notify_all();
    }
}

type Step = Box<dyn FnMut() -> ControlFlow<()> + Send>;

struct Queue {
    /// The tasks whose step is not running.
    waiting: Vec<Task>,
    /// How many of the shared threads have been started.
    threads: usize,
}

struct Task {
    name: String,
    due: Instant,
    interval: Duration,
    step: Step,
    cancelled_at: Arc<OnceLock<Instant>>,
}

impl Task {
    /// A cancelled task is due at once. A timer thread then drops its step, because closing a file can hang too.
    fn due(&self) -> Instant {
        self.cancelled_at.get().copied().unwrap_or(self.due)
    }

    fn run(mut self) {
        if self.cancelled_at.get().is_none() && (self.step)().is_continue() {
            self.due = Instant::now() + self.interval;
            enqueue(self);
        }
    }

    /// Runs the step on a new thread, or on this one if the system cannot create a thread.
    fn run_apart(self) {
        let (sender, receiver) = flume::bounded(1);
        // If the thread is not created, the receiver is dropped and the send returns the task.
        drop(thread::Builder::new().name(self.name.clone()).spawn(move || receiver.recv().map(Task::run)));
        if let Err(flume::SendError(task)) = sender.send(self) {
            task.run();
        }
    }
}

fn start_threads() -> io::Result<()> {
    let threads =
        [("timers", Duration::ZERO, Task::run as fn(Task)), ("timers-late", TIMER_LATE_AFTER, Task::run_apart)];
    let mut queue = lock_queue();
    for (name, lateness, run) in threads.into_iter().skip(queue.threads) {
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            loop {
                run(take_overdue(lateness));
            }
        })?;
        queue.threads += 1;
    }
    Ok(())
}

fn enqueue(task: Task) {
    let mut queue = lock_queue();
    if queue.waiting.iter().all(|other| task.due() < other.due()) {
        CHANGED.notify_all();
    }
    queue.waiting.push(task);
}

/// Waits until a task has been due for `lateness`, and removes it from the queue.
fn take_overdue(lateness: Duration) -> Task {
    let mut queue = lock_queue();
    loop {
        let Some((due, index)) = queue.waiting.iter().map(Task::due).zip(0..).min() else {
            queue = CHANGED.wait(queue).unwrap_or_else(PoisonError::into_inner);
            continue;
        };
        let wait = (due + lateness).saturating_duration_since(Instant::now());
        if wait.is_zero() {
            return queue.waiting.swap_remove(index);
        }
        queue = CHANGED.wait_timeout(queue, wait).unwrap_or_else(PoisonError::into_inner).0;
    }
}

fn lock_queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flume::{Receiver, RecvTimeoutError};

    /// An interval that never passes during a test.
    const NEVER: Duration = Duration::from_hours(24);
    const SHORT: Duration = Duration::from_micros(1);
    /// The longest wait of a test for a step.
    const WITHIN: Duration = Duration::from_secs(10);
    /// The timer has ended, and its step is dropped.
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
        let _timer = IntervalTimer::start("test", SHORT, step)?;
        assert_eq!([(); 4].map(|()| runs.recv_timeout(WITHIN)), [Ok(1), Ok(2), Ok(3), ENDED]);
        Ok(())
    }

    #[test]
    fn dropping_the_handle_interrupts_the_wait_for_the_first_step() -> io::Result<()> {
        let (step, runs) = counting(u32::MAX);
        drop(IntervalTimer::start("test", NEVER, step)?);
        assert_eq!(runs.recv_timeout(WITHIN), ENDED);
        Ok(())
    }

    #[test]
    fn start_at_once_skips_only_the_first_wait() -> io::Result<()> {
        let (step, runs) = counting(u32::MAX);
        let timer = IntervalTimer::start_at_once("test", NEVER, step)?;
        assert_eq!(runs.recv_timeout(WITHIN), Ok(1));
        drop(timer);
        assert_eq!(runs.recv_timeout(WITHIN), ENDED);
        Ok(())
    }

    #[test]
    fn dropping_the_handle_does_not_wait_for_a_step_in_progress() -> io::Result<()> {
        let ((mut step, runs), (began, beginnings)) = (counting(u32::MAX), flume::unbounded());
        let timer = IntervalTimer::start("test", SHORT, move || {
            began.send(()).expect("the test is receiving");
            step()
        })?;
        assert_eq!(beginnings.recv_timeout(WITHIN), Ok(()));
        drop(timer);
        assert_eq!([(); 2].map(|()| runs.recv_timeout(WITHIN)), [Ok(1), ENDED]);
        Ok(())
    }

    #[test]
    fn a_detached_timer_outlives_its_handle() -> io::Result<()> {
        let (step, runs) = counting(2);
        IntervalTimer::start("test", SHORT, step)?.detach();
        assert_eq!([(); 3].map(|()| runs.recv_timeout(WITHIN)), [Ok(1), Ok(2), ENDED]);
        Ok(())
    }

    #[test]
    fn steps_that_hang_do_not_stop_another_timer() -> io::Result<()> {
        let (began, beginnings) = flume::unbounded();
        let (_release, released) = flume::bounded::<()>(0);
        for _ in 0..3 {
            let (began, released) = (began.clone(), released.clone());
            let hang = move || {
                began.send(()).expect("the test is receiving");
                released.recv().expect_err("nothing is sent");
                ControlFlow::Break(())
            };
            IntervalTimer::start_at_once("test", NEVER, hang)?.detach();
            assert_eq!(beginnings.recv_timeout(WITHIN), Ok(()));
        }
        let (step, runs) = counting(2);
        let _timer = IntervalTimer::start("test", SHORT, step)?;
        assert_eq!([(); 3].map(|()| runs.recv_timeout(WITHIN)), [Ok(1), Ok(2), ENDED]);
        Ok(())
    }
}
