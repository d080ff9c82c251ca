//! The wrapper that the scheduler polls for each spawned task. It gives the task a waker that can be used from any
//! thread.

use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Wake;

use rondo_protocol::ticket::Ticket;

use super::event_loop::EventLoop;
use super::remote_wakes::RemoteWakes;

/// A spawned future, wrapped so that it is polled with a waker that works on any thread.
pub(super) struct Task {
    event_loop: Rc<EventLoop>,
    future: Pin<Box<dyn Future<Output = ()>>>,
    /// The task's id and waker, set at the first poll.
    registered: Option<(Ticket, Waker)>,
}

impl Task {
    pub(super) fn new(event_loop: Rc<EventLoop>, future: impl Future<Output = ()> + 'static) -> Task {
        Task { event_loop, future: Box::pin(future), registered: None }
    }
}

impl Future for Task {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Task { event_loop, future, registered } = &mut *self;
        let (task, waker) = registered.get_or_insert_with(|| {
            let task = event_loop.tasks.insert(cx.waker().clone());
            let home = Arc::clone(&event_loop.remote_wakes);
            (task, Waker::from(Arc::new(TaskWaker { task, home })))
        });
        event_loop.tasks.note_polled(*task);
        event_loop.poll_task(|| future.as_mut().poll(&mut Context::from_waker(waker)))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.registered.iter().for_each(|(task, _)| self.event_loop.tasks.remove(*task));
    }
}

struct TaskWaker {
    task: Ticket,
    /// The cross-thread wake queue of the task's executor, which also identifies that executor.
    home: Arc<RemoteWakes>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let is_home = EventLoop::with_current(|event_loop| {
            let is_home = Arc::ptr_eq(&event_loop.remote_wakes, &self.home);
            if is_home {
                event_loop.tasks.wake(self.task);
            }
            is_home
        });
        if is_home != Some(true) {
            self.home.wake(self.task);
        }
    }
}
