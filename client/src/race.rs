//! Runs several attempts at the same thing in one task, and returns their results as they end.

use core::future::poll_fn;
use core::pin::Pin;
use core::task::Poll;

use tokio::time::{Instant, timeout_at};

/// Attempts in progress, each with a number that the caller has given it. Dropping the race cancels them.
pub(crate) struct Race<F>(Vec<(usize, Pin<Box<F>>)>);

impl<F: Future> Race<F> {
    pub(crate) fn new() -> Race<F> {
        Race(Vec::new())
    }

    pub(crate) fn start(&mut self, number: usize, attempt: F) {
        self.0.push((number, Box::pin(attempt)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The numbers of the attempts in progress, in the order of their start.
    pub(crate) fn running(&self) -> impl ExactSizeIterator<Item = usize> {
        self.0.iter().map(|(number, _)| *number)
    }

    /// Waits until an attempt ends, and returns its number and result. Returns `None` at the time `until`.
    pub(crate) async fn next(&mut self, until: Option<Instant>) -> Option<(usize, F::Output)> {
        let ended = poll_fn(|context| {
            for index in 0..self.0.len() {
                if let Poll::Ready(result) = self.0[index].1.as_mut().poll(context) {
                    return Poll::Ready((self.0.remove(index).0, result));
                }
            }
            Poll::Pending
        });
        match until {
            Some(until) => timeout_at(until, ended).await.ok(),
            None => Some(ended.await),
        }
    }
}
