//! Tracks whether a file descriptor is readable and writable, based on the executor's epoll events.
//!
//! The events are edge-triggered: the kernel reports each change only once. A descriptor therefore counts as readable
//! until a read finds it empty, and as writable until a write finds it full. A new descriptor counts as neither, until
//! the kernel reports its initial state after registration.

use core::cell::{Cell, RefCell};
use core::task::{Context, Poll, Waker};

use rustix::event::epoll::EventFlags;

#[derive(Debug, Default)]
pub(super) struct Readiness {
    is_readable: Cell<bool>,
    is_writable: Cell<bool>,
    /// True if the other side has closed the connection, or an error has occurred. From then on, reads never block.
    has_ended: Cell<bool>,
    task: RefCell<Option<Waker>>,
    is_of_client: Cell<bool>,
    /// The events that the poller has not announced yet.
    deferred: Cell<EventFlags>,
    has_departed: Cell<bool>,
}

impl Readiness {
    /// Registers the waker of the current task, replacing the previous one.
    pub(super) fn listen(&self, cx: &Context<'_>) {
        let mut task = self.task.borrow_mut();
        if !task.as_ref().is_some_and(|task| task.will_wake(cx.waker())) {
            *task = Some(cx.waker().clone());
        }
    }

    /// Wakes the task that registered its waker with `listen`, if any.
    pub(super) fn wake(&self) {
        self.task.borrow().iter().for_each(Waker::wake_by_ref);
    }

    /// Returns `Ready` if the file descriptor is marked as readable. Otherwise registers the current task to be woken
    /// when it becomes readable.
    pub(super) fn poll_readable(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll(&self.is_readable, cx)
    }

    /// Returns `Ready` if the file descriptor is marked as writable. Otherwise registers the current task to be woken
    /// when it becomes writable.
    pub(super) fn poll_writable(&self, cx: &Context<'_>) -> Poll<()> {
        self.poll(&self.is_writable, cx)
    }

    pub(super) fn is_readable(&self) -> bool {
        self.is_readable.get()
    }

    fn poll(&self, is_ready: &Cell<bool>, cx: &Context<'_>) -> Poll<()> {
        if is_ready.get() {
            return Poll::Ready(());
        }
        self.listen(cx);
        Poll::Pending
    }

    /// Clears the readable flag after a read has consumed all available data. A closed connection stays readable.
    pub(super) fn note_empty(&self) {
        self.is_readable.set(self.has_ended.get());
    }

    /// Clears the writable flag after a write has found the kernel's send buffer full.
    pub(super) fn note_full(&self) {
        self.is_writable.set(false);
    }

    /// Lets the events of other descriptors overtake those of this one.
    pub(super) fn set_of_client(&self) {
        self.is_of_client.set(true);
    }

    pub(super) fn is_of_client(&self) -> bool {
        self.is_of_client.get()
    }

    /// Keeps `events` for [`Readiness::announce_deferred`]. Returns true if they are the first ones.
    pub(super) fn defer(&self, events: EventFlags) -> bool {
        self.deferred.replace(self.deferred.get() | events).is_empty()
    }

    /// Announces the kept events. `is_late` is true if they have waited for long.
    pub(super) fn announce_deferred(&self, is_late: bool) {
        let events = self.deferred.take();
        self.has_departed.set(is_late && events.contains(EventFlags::RDHUP));
        self.update(events);
    }

    /// True if the client has closed the connection while its input waited for long. It awaits no replies.
    pub(super) fn has_departed(&self) -> bool {
        self.has_departed.get()
    }

    /// Updates the readiness from an epoll event, and wakes the waiting task if it changed.
    pub(super) fn update(&self, events: EventFlags) {
        let is_broken = events.intersects(EventFlags::HUP | EventFlags::ERR);
        let has_ended = is_broken || events.contains(EventFlags::RDHUP);
        self.has_ended.set(self.has_ended.get() || has_ended);
        let was_readable = self.is_readable.get();
        let was_writable = self.is_writable.get();
        self.is_readable.set(was_readable || has_ended || events.contains(EventFlags::IN));
        self.is_writable.set(was_writable || is_broken || events.contains(EventFlags::OUT));
        if (was_readable, was_writable) != (self.is_readable.get(), self.is_writable.get()) {
            self.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    impl Wakes {
        fn take(&self) -> usize {
            self.0.swap(0, Ordering::Relaxed)
        }
    }

    #[test]
    fn a_change_wakes_the_task_once_and_lasts_until_a_call_has_found_its_end() {
        let (readiness, wakes) = (Readiness::default(), Arc::new(Wakes::default()));
        let waker = Waker::from(Arc::clone(&wakes));
        let cx = Context::from_waker(&waker);
        assert!(readiness.poll_readable(&cx).is_pending() && readiness.poll_writable(&cx).is_pending());
        readiness.update(EventFlags::OUT);
        assert_eq!(wakes.take(), 1);
        assert!(readiness.poll_readable(&cx).is_pending() && readiness.poll_writable(&cx).is_ready());
        readiness.update(EventFlags::IN | EventFlags::OUT);
        readiness.update(EventFlags::IN | EventFlags::OUT);
        assert_eq!(wakes.take(), 1, "the second event says nothing new");
        assert!(readiness.poll_readable(&cx).is_ready());
        readiness.note_empty();
        readiness.note_full();
        assert!(readiness.poll_readable(&cx).is_pending() && readiness.poll_writable(&cx).is_pending());
        readiness.update(EventFlags::IN);
        assert_eq!(wakes.take(), 1);
    }

    #[test]
    fn the_end_stays_readable_because_the_kernel_reports_it_once() {
        let readiness = Readiness::default();
        let cx = Context::from_waker(Waker::noop());
        readiness.update(EventFlags::IN | EventFlags::RDHUP);
        readiness.note_empty();
        assert!(readiness.poll_readable(&cx).is_ready(), "the next read finds the end");
        assert!(readiness.poll_writable(&cx).is_pending(), "the other side may still read");
        readiness.update(EventFlags::HUP);
        assert!(readiness.poll_writable(&cx).is_ready(), "the next write finds the error");
    }
}
