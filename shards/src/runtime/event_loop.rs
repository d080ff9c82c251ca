//! The event loop, in which an executor waits for its sockets, timers, disk reads and other threads with one
//! `epoll_wait`.
//!
//! A [`Scheduler`], normally the glommio runtime, polls the tasks. By default glommio would also do the waiting, at a
//! cost of six system calls and a memory barrier each time. To keep glommio from waiting, one task, the *idle task*, is
//! always ready. It runs after all previously woken tasks, and blocks in `epoll_wait` if no other task is ready.
//!
//! ```text
//! woken tasks ─► idle task: epoll_wait ─► sockets, timers, reads, wakes by other threads ─► woken tasks
//! ```
//! The idle task must observe every wake-up. So tasks get wakers of their own (see [`Task`]), and no glommio waker
//! leaves its thread. glommio's files, sockets, timers and channels must not be used, because it polls them only once
//! every [`PREEMPT_AFTER`](super::scheduler).

use core::cell::{Cell, RefCell};
use core::future::{Future, poll_fn};
use core::task::Poll;
use std::io;
use std::os::fd::AsFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_lite::future::yield_now;
use rondo_protocol::ticket::Ticket;

use super::alarm::Alarm;
use super::device_reader::Ring;
use super::poller::{Polled, Poller, Wait};
use super::remote_wakes::RemoteWakes;
use super::scheduler::{self, Scheduler};
use super::task::Task;
use super::tasks::Tasks;
use super::timers::Timers;

/// Number of event loop iterations after which the loop polls for new I/O events even if tasks are runnable.
const TURNS_WITHOUT_EVENTS: u32 = 4;
/// The number of times that a task may call [`yield_if_needed`] within one poll without actually yielding.
const STEPS_PER_TURN: u32 = 4;

thread_local! {
    static CURRENT: RefCell<Option<Rc<EventLoop>>> = const { RefCell::new(None) };
}

#[derive(Debug)]
pub(super) struct EventLoop {
    pub(super) tasks: Tasks,
    pub(super) remote_wakes: Arc<RemoteWakes>,
    /// The eventfd through which other threads wake the executor.
    _eventfd: Polled<Arc<RemoteWakes>>,
    pub(super) poller: Rc<Poller>,
    /// The io_uring instances of the executor's disk readers.
    pub(super) rings: RefCell<Vec<Weak<Ring>>>,
    pub(super) timers: RefCell<Timers>,
    /// The kernel timer (timerfd) that wakes the executor at the earliest deadline of its sleeping tasks.
    alarm: Alarm,
    remotely_woken: RefCell<Vec<Ticket>>,
    /// Number of event loop iterations since the loop last polled for I/O events.
    turns: Cell<u32>,
    /// The current task's remaining budget of `yield_if_needed` calls, out of [`STEPS_PER_TURN`].
    steps_left: Cell<u32>,
    has_ended: Cell<bool>,
}

/// Runs `main` and all tasks that it spawns. When `main` returns, the other tasks are dropped.
///
/// # Errors
/// The kernel refuses to create the event loop's file descriptors.
pub(super) fn run<T: 'static>(scheduler: &Scheduler, main: impl Future<Output = T> + 'static) -> io::Result<T> {
    let event_loop = Rc::new(EventLoop::new()?);
    let _entered = Entered::new(Rc::clone(&event_loop));
    Ok(scheduler.run(async move {
        let result = Rc::new(Cell::new(None));
        let returned = Rc::clone(&result);
        spawn(async move { returned.set(Some(main.await)) });
        let idle_task = poll_fn(|cx| match result.take() {
            Some(result) => {
                event_loop.end();
                Poll::Ready(result)
            }
            None => {
                event_loop.turn();
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        });
        idle_task.await
    }))
}

/// Spawns a task that runs until it completes or its executor stops. The task is polled once before this function
/// returns, so the caller must not hold a borrow that the task needs.
pub(crate) fn spawn(future: impl Future<Output = ()> + 'static) {
    scheduler::spawn(Task::new(EventLoop::current(), future));
}

/// Registers the descriptor with the current executor.
///
/// # Errors
/// See [`Polled::new`].
pub(super) fn polled<T: AsFd>(io: T) -> io::Result<Polled<T>> {
    Polled::new(&EventLoop::current().poller, io)
}

/// Tells the executor's poller whether a crowd of clients waits for admission.
pub(crate) fn set_crowded(is_crowded: bool) {
    EventLoop::with_current(|event_loop| event_loop.poller.is_crowded.set(is_crowded));
}

/// How long the oldest input of a client has waited to be read.
pub(crate) fn unread_for() -> Duration {
    EventLoop::with_current(|event_loop| event_loop.poller.deferred_for()).unwrap_or_default()
}

/// Yields to other tasks if the current task has already called this function `STEPS_PER_TURN` times in its current
/// poll.
pub(crate) async fn yield_if_needed() {
    let steps_left = EventLoop::with_current(|event_loop| {
        let left = event_loop.steps_left.get();
        event_loop.steps_left.set(left.saturating_sub(1));
        left
    });
    if steps_left == Some(0) {
        yield_now().await;
    }
}

/// Yields, and lets the event loop look for ready sockets before the current task continues.
pub(crate) async fn yield_to_events() {
    EventLoop::with_current(|event_loop| event_loop.turns.set(TURNS_WITHOUT_EVENTS));
    yield_now().await;
}

impl EventLoop {
    fn new() -> io::Result<EventLoop> {
        let (poller, remote_wakes) = (Rc::new(Poller::new()?), Arc::new(RemoteWakes::new()?));
        Ok(EventLoop {
            tasks: Tasks::default(),
            _eventfd: Polled::new(&poller, Arc::clone(&remote_wakes))?,
            remote_wakes,
            timers: RefCell::default(),
            alarm: Alarm::new(&poller)?,
            poller,
            rings: RefCell::default(),
            remotely_woken: RefCell::default(),
            turns: Cell::new(0),
            steps_left: Cell::new(0),
            has_ended: Cell::new(false),
        })
    }

    pub(super) fn current() -> Rc<EventLoop> {
        EventLoop::with_current(Rc::clone).expect("only called inside an executor")
    }

    /// Calls `call` with the event loop of this thread, if it has one.
    pub(super) fn with_current<R>(call: impl FnOnce(&Rc<EventLoop>) -> R) -> Option<R> {
        // `try_with` fails if the thread is exiting and its thread-local is already destroyed.
        CURRENT.try_with(|current| current.borrow().as_ref().map(call)).ok().flatten()
    }

    /// Polls a task by calling `poll`. First resets how often the task may call `yield_if_needed` without yielding. If
    /// the executor's main future has finished, returns `Ready` without polling the task.
    pub(super) fn poll_task(&self, poll: impl FnOnce() -> Poll<()>) -> Poll<()> {
        if self.has_ended.get() {
            return Poll::Ready(());
        }
        // Save and restore the outer task's yield budget, because a newly spawned task is first polled inside the task
        // that spawns it.
        let outer = self.steps_left.replace(STEPS_PER_TURN);
        let polled = poll();
        self.steps_left.set(outer);
        polled
    }

    /// Runs one iteration of the event loop: wakes the tasks whose events have arrived, and blocks if no task is
    /// runnable.
    fn turn(&self) {
        self.turns.set(self.turns.get() + 1);
        self.announce_completed_reads();
        if !self.tasks.has_woken() && self.remote_wakes.begin_sleep() {
            self.take_events(Wait::UntilEvent);
        } else if TURNS_WITHOUT_EVENTS <= self.turns.get() {
            self.take_events(Wait::No);
        }
        let mut remotely_woken = self.remotely_woken.borrow_mut();
        self.remote_wakes.take(&mut remotely_woken);
        remotely_woken.drain(..).for_each(|task| self.tasks.wake(task));
    }

    fn take_events(&self, wait: Wait) {
        self.turns.set(0);
        self.timers.borrow().next().into_iter().for_each(|next| self.alarm.set(next));
        self.poller.poll(wait);
        self.announce_completed_reads();
        if self.alarm.has_gone_off() {
            let expired = self.timers.borrow_mut().take_expired(Instant::now());
            expired.iter().for_each(|waker| waker.wake_by_ref());
        }
    }

    /// Wakes the tasks that wait for disk reads that have finished. It checks the io_uring completion queues directly
    /// in memory, which avoids an `epoll_wait` call.
    fn announce_completed_reads(&self) {
        self.rings.borrow_mut().retain(|ring| ring.upgrade().inspect(|ring| ring.announce_completed()).is_some());
    }

    /// Shuts the event loop down. Wakes every task, so that the scheduler polls it once more and then drops it.
    fn end(&self) {
        self.has_ended.set(true);
        self.tasks.wake_all();
    }
}

/// Guard that makes an event loop the current one of this thread until the guard is dropped.
struct Entered;

impl Entered {
    fn new(event_loop: Rc<EventLoop>) -> Entered {
        CURRENT.set(Some(event_loop));
        Entered
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        // Take the event loop out first, so that it is dropped only after the borrow of `CURRENT` has ended.
        let _event_loop = CURRENT.take();
    }
}
