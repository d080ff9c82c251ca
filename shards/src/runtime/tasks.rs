//! The registry of an executor's tasks, through which other tasks, sockets and threads wake them. It also counts the
//! woken tasks that have not run yet.

use core::cell::{Cell, RefCell};
use core::task::Waker;

use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;

#[derive(Debug, Default)]
pub(super) struct Tasks {
    all: RefCell<Slab<Entry>>,
    woken: Cell<usize>,
}

#[derive(Debug)]
struct Entry {
    /// The scheduler's waker for this task. It must only be used on the executor's thread.
    waker: Waker,
    /// True if the task was woken and has not been polled since.
    is_woken: Cell<bool>,
}

impl Tasks {
    pub(super) fn insert(&self, waker: Waker) -> Ticket {
        self.all.borrow_mut().insert(Entry { waker, is_woken: Cell::new(false) })
    }

    pub(super) fn remove(&self, task: Ticket) {
        self.note_polled(task);
        // Drop the entry only after the borrow has ended, because dropping a waker can run arbitrary code.
        let _removed = self.all.borrow_mut().remove(task);
    }

    /// Schedules `task` to be polled, unless it has ended.
    pub(super) fn wake(&self, task: Ticket) {
        if let Some(entry) = self.all.borrow().get(task)
            && !entry.is_woken.replace(true)
        {
            self.woken.set(self.woken.get() + 1);
            entry.waker.wake_by_ref();
        }
    }

    pub(super) fn wake_all(&self) {
        let tasks: Vec<_> = self.all.borrow_mut().iter_mut().map(|(task, _)| task).collect();
        tasks.into_iter().for_each(|task| self.wake(task));
    }

    /// Clears the woken flag of `task`. Must be called whenever the executor polls the task.
    pub(super) fn note_polled(&self, task: Ticket) {
        if self.all.borrow().get(task).is_some_and(|entry| entry.is_woken.replace(false)) {
            self.woken.set(self.woken.get() - 1);
        }
    }

    /// True if the executor has a woken task to poll.
    pub(super) fn has_woken(&self) -> bool {
        self.woken.get() != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_counts_as_woken_until_it_is_polled_or_gone() {
        let tasks = Tasks::default();
        let [first, second] = [0, 1].map(|_| tasks.insert(Waker::noop().clone()));
        assert!(!tasks.has_woken());
        tasks.wake(first);
        tasks.wake(first);
        tasks.note_polled(first);
        assert!(!tasks.has_woken(), "two wakes before a poll are one");
        tasks.wake_all();
        tasks.note_polled(first);
        assert!(tasks.has_woken());
        tasks.remove(second);
        assert!(!tasks.has_woken());
        tasks.wake(second);
        assert!(!tasks.has_woken(), "a task that has ended cannot be woken");
    }
}
