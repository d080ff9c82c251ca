//! The memory of the watches and feeds of the HTTP port, and the decision to end a stream that holds some and is not
//! read.
//!
//! The node cannot tell a slow reader from one that has stopped. Socket buffers and HTTP/2 windows hold megabytes, and
//! report new space only in large steps. So a stream that can send nothing is kept until other streams lack memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

use crate::limits::{API_FOLLOWERS_BYTES_MAX, API_WATCH_NEED_LOOK_INTERVAL, API_WATCH_VALUES_BYTES_MAX};

pub(super) struct FollowerMemory {
    /// One permit for each byte of the followers' own state.
    states: Arc<Semaphore>,
    /// One permit for each byte of the values that are read and not sent yet.
    pub(super) values: Arc<Semaphore>,
    refusals: AtomicU64,
}

impl Default for FollowerMemory {
    fn default() -> FollowerMemory {
        let [states, values] = [API_FOLLOWERS_BYTES_MAX, API_WATCH_VALUES_BYTES_MAX].map(Semaphore::new).map(Arc::new);
        FollowerMemory { states, values, refusals: AtomicU64::new(0) }
    }
}

impl FollowerMemory {
    /// Reserves the state of one follower. Returns `None` if the node has too many.
    pub(super) fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.states).try_acquire_many_owned(bytes.min(API_FOLLOWERS_BYTES_MAX) as u32).ok();
        self.refusals.fetch_add(permit.is_none().into(), Ordering::Relaxed);
        permit
    }

    /// Waits for `patience`, and then until other streams lack memory: one was refused since the call, or a large value
    /// might not fit.
    pub(super) async fn needed_after(&self, patience: Duration) {
        let refusals = self.refusals.load(Ordering::Relaxed);
        sleep(patience).await;
        while refusals == self.refusals.load(Ordering::Relaxed)
            && API_WATCH_VALUES_BYTES_MAX - self.values.available_permits() <= API_WATCH_VALUES_BYTES_MAX / 4
        {
            sleep(API_WATCH_NEED_LOOK_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    #[test]
    fn a_stream_that_cannot_send_is_kept_until_another_one_lacks_memory() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        for lacks_values in [false, true] {
            runtime.block_on(async {
                let memory = FollowerMemory::default();
                let _all = memory.reserve(usize::MAX).expect("the first follower fits");
                let mut needed = pin!(memory.needed_after(Duration::ZERO));
                assert!(timeout(Duration::from_millis(20), needed.as_mut()).await.is_err());
                match lacks_values {
                    true => assert_ne!(memory.values.forget_permits(API_WATCH_VALUES_BYTES_MAX / 2), 0),
                    false => assert!(memory.reserve(1).is_none()),
                }
                assert!(timeout(Duration::from_secs(60), needed).await.is_ok());
            });
        }
    }
}
