//! Passes one task at a time from the reactor to the loop that performs it.

use std::rc::Rc;

use crate::runtime::Notify;

#[derive(Debug)]
pub(super) struct TaskSlot<T> {
    task: Option<T>,
    notify: Rc<Notify>,
}

impl<T> TaskSlot<T> {
    pub(super) fn empty() -> TaskSlot<T> {
        TaskSlot { task: None, notify: Rc::default() }
    }

    /// The signal for which the loop waits while the slot is empty.
    pub(super) fn signal(&self) -> Rc<Notify> {
        Rc::clone(&self.notify)
    }

    pub(super) fn put(&mut self, task: T) {
        debug_assert!(self.task.is_none(), "the driver waits for the result of a task before it outputs the next");
        self.task = Some(task);
        self.wake();
    }

    /// Wakes the loop, even if there is no task.
    pub(super) fn wake(&self) {
        self.notify.notify();
    }

    pub(super) fn take(&mut self) -> Option<T> {
        self.task.take()
    }
}
