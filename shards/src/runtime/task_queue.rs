//! A first-in, first-out task queue for one thread, used as the scheduler when glommio cannot start.
//!
//! Like glommio's, its wakers work only on that thread. The queue never blocks.

use core::cell::RefCell;
use core::future::Future;
use core::pin::{Pin, pin};
use core::task::{Context, Poll, Waker};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Wake;

use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;

type BoxedTask = Pin<Box<dyn Future<Output = ()>>>;

thread_local! {
    static CURRENT: RefCell<Option<Rc<TaskQueue>>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct TaskQueue {
    /// The tasks with their wakers. An entry is `None` while its task is being polled.
    tasks: RefCell<Slab<Option<(BoxedTask, Waker)>>>,
    woken: RefCell<VecDeque<Ticket>>,
}

/// Runs the scheduler loop, which alternates between polling `main` and polling the currently woken tasks. When `main`
/// returns, all tasks are dropped.
pub(super) fn run<T>(main: impl Future<Output = T>) -> T {
    let running = Running::enter();
    let mut main = pin!(main);
    loop {
        if let Poll::Ready(result) = main.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
        running.0.poll_woken();
    }
}

/// True if the current thread is executing the task queue's [`run`] loop.
pub(super) fn is_running() -> bool {
    current().is_some()
}

/// Adds a task, and polls it once.
pub(super) fn spawn(future: BoxedTask) {
    let queue = current().expect("only called inside a task queue");
    let task = queue.tasks.borrow_mut().insert(None);
    queue.poll(task, future, Waker::from(Arc::new(QueueWaker(task))));
}

fn current() -> Option<Rc<TaskQueue>> {
    // `try_with` fails if the thread is exiting.
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

impl TaskQueue {
    fn poll_woken(&self) {
        let count = self.woken.borrow().len();
        for _ in 0..count {
            let Some(task) = self.woken.borrow_mut().pop_front() else { return };
            let taken = self.tasks.borrow_mut().get_mut(task).and_then(Option::take);
            taken.into_iter().for_each(|(future, waker)| self.poll(task, future, waker));
        }
    }

    /// Polls one task. The queue is not borrowed while the task runs or is dropped, because the task may spawn and wake
    /// other tasks.
    fn poll(&self, task: Ticket, mut future: BoxedTask, waker: Waker) {
        if future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            self.tasks.borrow_mut().remove(task);
        } else if let Some(entry) = self.tasks.borrow_mut().get_mut(task) {
            *entry = Some((future, waker));
        }
    }
}

struct QueueWaker(Ticket);

impl Wake for QueueWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        current().into_iter().for_each(|queue| queue.woken.borrow_mut().push_back(self.0));
    }
}

/// A guard that installs a new task queue as this thread's current queue. Dropping the guard drops all tasks, even
/// after a panic.
struct Running(Rc<TaskQueue>);

impl Running {
    fn enter() -> Running {
        let queue = Rc::new(TaskQueue::default());
        CURRENT.set(Some(Rc::clone(&queue)));
        Running(queue)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.tasks.take());
        CURRENT.set(None);
    }
}
