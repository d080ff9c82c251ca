//! Limits the memory used by values that watches and feeds have received but that the program has not consumed yet.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::SHARED_MEMORY_BYTES_EACH;

/// The handle through which one watch or feed reserves bytes from a memory budget that it shares with other watches and
/// feeds.
#[derive(Clone, Debug)]
pub(crate) struct ValueMemory {
    shared: Arc<Semaphore>,
    /// The quota of this watch or feed, with one permit per byte. If the program stops consuming its events, the quota
    /// keeps it from using up the shared budget.
    own: Arc<Semaphore>,
}

/// A memory reservation: the permits taken from the quota of one watch or feed, and from the shared budget. Dropping it
/// releases the memory.
pub(super) type Permits = [OwnedSemaphorePermit; 2];

impl ValueMemory {
    pub(crate) fn new(shared: Arc<Semaphore>) -> ValueMemory {
        ValueMemory { shared, own: Arc::new(Semaphore::new(SHARED_MEMORY_BYTES_EACH as usize)) }
    }

    /// Reserves `bytes` from both the shared budget and the quota of this watch or feed. Returns `None` if either has
    /// too little free. A reservation larger than the quota succeeds only if the whole quota is free.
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
