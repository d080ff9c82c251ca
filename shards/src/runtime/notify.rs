//! A wake-up signal for one waiting task, within one executor.
//!
//! A notification is stored if no task is waiting; several notifications count as one.

use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::task::{Poll, Waker};

#[derive(Debug, Default)]
pub(crate) struct Notify {
    notified: Cell<bool>,
    waiter: RefCell<Option<Waker>>,
}

impl Notify {
    /// Wakes the waiting task. If no task is waiting, the next call of `wait` returns at once.
    pub(crate) fn notify(&self) {
        if self.notified.replace(true) {
            return; // The next wait returns at once.
        }
        // Take the waker out first, so that no borrow is held while it runs.
        let waiter = self.waiter.borrow_mut().take();
        if let Some(waiter) = waiter {
            waiter.wake();
        }
    }

    /// Waits for a notification; returns at once if there was one since the last wait.
    pub(crate) async fn wait(&self) {
        poll_fn(|cx| {
            if self.notified.replace(false) {
                return Poll::Ready(());
            }
            *self.waiter.borrow_mut() = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }
}
