//! A memory limit for watches and change feeds. It covers received values that the application has not consumed yet.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::SHARED_MEMORY_BYTES_EACH;

/// One watch's or feed's handle to a shared memory budget. It reserves the memory for received values.
#[derive(Clone, Debug)]
pub(crate) struct ValueMemory {
    shared: Arc<Semaphore>,
    /// The memory quota of this watch or feed, with one permit per byte. It keeps a stalled consumer from using up the
    /// whole shared budget.
    own: Arc<Semaphore>,
}

/// A memory reservation, released on drop. It holds two sets of permits: one from the watch's or feed's own quota, and
/// one from the shared budget.
pub(super) type Permits = [OwnedSemaphorePermit; 2];

impl ValueMemory {
    pub(crate) fn new(shared: Arc<Semaphore>) -> ValueMemory {
        ValueMemory { shared, own: Arc::new(Semaphore::new(SHARED_MEMORY_BYTES_EACH as usize)) }
    }

    /// Reserves `bytes` of memory from both the shared budget and this watch's or feed's own quota. Returns `None` if
    /// either lacks the space. A request larger than the quota succeeds only if the quota is entirely unused.
    pub(super) fn reserve(self, bytes: usize) -> Option<Permits> {
        let bytes = u32::try_from(bytes).ok()?;
        let own = self.own.try_acquire_many_owned(bytes.min(SHARED_MEMORY_BYTES_EACH)).ok()?;
        Some([own, self.shared.try_acquire_many_owned(bytes).ok()?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_is_not_read_leaves_memory_for_the_others() {
        let shared = Arc::new(Semaphore::new(8 << 20));
        let [unread, other] = [(); 2].map(|()| ValueMemory::new(Arc::clone(&shared)));
        let held: Vec<Permits> = (0..8).filter_map(|_| unread.clone().reserve(1 << 20)).collect();
        assert_eq!(held.len(), 2);
        assert!(other.clone().reserve(6 << 20).is_some() && other.reserve(7 << 20).is_none());
    }
}
