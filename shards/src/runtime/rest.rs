//! A sleep that another task can end early.

use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::task::{Poll, Waker};
use core::time::Duration;

use futures_lite::future;

use super::sleep;

#[derive(Debug, Default)]
pub(crate) struct Rest {
    lasts: Cell<bool>,
    waiter: RefCell<Option<Waker>>,
}

impl Rest {
    /// Waits for `duration`. Returns true if the sleep was ended early.
    pub(crate) async fn take(&self, duration: Duration) -> bool {
        self.lasts.set(true);
        let is_ended = poll_fn(|cx| {
            if !self.lasts.get() {
                return Poll::Ready(true);
            }
            *self.waiter.borrow_mut() = Some(cx.waker().clone());
            Poll::Pending
        });
        let has_passed = async {
            sleep(duration).await;
            false
        };
        let is_ended = future::or(is_ended, has_passed).await;
        self.lasts.set(false);
        is_ended
    }

    /// Ends the current sleep, if there is one. Has no effect on later ones.
    pub(crate) fn end(&self) {
        if self.lasts.replace(false) {
            self.waiter.borrow().iter().for_each(Waker::wake_by_ref);
        }
    }
}
