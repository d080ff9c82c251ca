//! A future that sleeps for a duration.

use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;
use std::rc::Rc;
use std::time::Instant;

use super::event_loop::EventLoop;
use super::timers::Timer;

/// A future that is ready at a given time. Must be created inside an executor.
#[derive(Debug)]
pub(crate) struct Sleep {
    until: Instant,
    timer: Option<Timer>,
    event_loop: Rc<EventLoop>,
}

/// Waits for at least `duration`.
pub(crate) fn sleep(duration: Duration) -> Sleep {
    Sleep { until: Instant::now() + duration, timer: None, event_loop: EventLoop::current() }
}

impl Sleep {
    fn remove_timer(&mut self) {
        let mut timers = self.event_loop.timers.borrow_mut();
        self.timer.take().into_iter().for_each(|timer| timers.remove(timer));
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // Replace the timer on every poll. It may not have expired yet, and its waker may belong to a task that polled
        // this future earlier.
        self.remove_timer();
        if self.until <= Instant::now() {
            return Poll::Ready(());
        }
        let timer = self.event_loop.timers.borrow_mut().insert(self.until, cx.waker().clone());
        self.timer = Some(timer);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.remove_timer();
    }
}
