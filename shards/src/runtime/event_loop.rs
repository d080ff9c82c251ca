//! The event loop, in which an executor waits for its sockets, timers, reads and other threads with one `epoll_wait`.
//!
//! A [`Scheduler`] polls the tasks. Left alone, glommio would also wait for them, with six system calls and a memory barrier each time. So one task is
//! always ready, the *idle task*. It runs after all tasks that were woken before it, and waits when there are none.
//!
//! ```text
//! woken tasks ─► idle task: epoll_wait ─► sockets, timers, reads, wakes by other threads ─► woken tasks
//! ```
//! The idle task must observe every wake. So tasks get wakers of their own (see [`Task`]), and no waker of glommio
//! leaves its thread. glommio's files, sockets, timers and channels must not be used: it looks at them once in
//! [`PREEMPT_AFTER`](super::scheduler).

use core::cell::{Cell, RefCell};
use core::future::{Future, poll_fn};
use core::task::Poll;
use std::io;
use std::os::fd::AsFd;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Instant;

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

/// Number of idle task turns after which the loop polls for new events even if tasks are runnable.
const TURNS_WITHOUT_EVENTS: u32 = 4;
/// How often a task may call [`yield_if_needed`] in one turn before it yields.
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
    /// The rings of the executor's device readers.
    pub(super) rings: RefCell<Vec<Weak<Ring>>>,
    pub(super) timers: RefCell<Timers>,
    /// The kernel timer that wakes the executor when the next timer expires.
    alarm: Alarm,
    remotely_woken: RefCell<Vec<Ticket>>,
    /// Turns of the idle task since it has last taken events.
    turns: Cell<u32>,
    /// The steps that the current task has left of [`STEPS_PER_TURN`].
    steps_left: Cell<u32>,
    has_ended: Cell<bool>,
}

/// Runs `main` and all tasks that it starts. When `main` returns, the other tasks are dropped.
///
/// The kernel refuses to create the event loop's descriptors.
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

/// Starts a task that runs until it returns or its executor ends. It is polled once before this returns, so the caller must not hold a borrow
/// that the task needs.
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

/// Yields to other tasks once the current task has used up its step budget for this turn.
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
        // Fails if the thread is ending.
        CURRENT.try_with(|current| current.borrow().as_ref().map(call)).ok().flatten()
    }

    /// Calls `poll` as a turn of a task, or ends the task if `main` has returned.
    pub(super) fn poll_task(&self, poll: impl FnOnce() -> Poll<()>) -> Poll<()> {
        if self.has_ended.get() {
            return Poll::Ready(());
        }
        // A task that is started in a turn has its first one inside it.
        let outer = self.steps_left.replace(STEPS_PER_TURN);
        let polled = poll();
        self.steps_left.set(outer);
        polled
    }

    /// A turn of the idle task: wakes the tasks that have a reason to run, and waits if none is woken.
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

    /// Checks the io_uring completion queues in memory, which saves the `epoll_wait` that would report them.
    fn announce_completed_reads(&self) {
        self.rings.borrow_mut().retain(|ring| ring.upgrade().inspect(|ring| ring.announce_completed()).is_some());
    }

    /// Wakes each task for a last poll, which drops it.
    fn end(&self) {
        self.has_ended.set(true);
        self.tasks.wake_all();
    }
}

/// Makes an event loop the current one of this thread, until it is dropped.
struct Entered;

impl Entered {
    fn new(event_loop: Rc<EventLoop>) -> Entered {
        CURRENT.set(Some(event_loop));
        Entered
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        // Dropped after the borrow has ended.
        let _event_loop = CURRENT.take();
    }
}
