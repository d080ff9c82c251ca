//! Bounds the values that have arrived for watches and feeds, and that their programs have not consumed yet.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::SHARED_MEMORY_BYTES_EACH;

/// One follower's access to a budget that many share, in bytes.
#[derive(Clone, Debug)]
pub(crate) struct ValueMemory {
    shared: Arc<Semaphore>,
    /// The follower's own quota, so that one that is not read leaves memory for the others.
    own: Arc<Semaphore>,
}

/// Reserved memory, which is returned on drop.
pub(super) type Permits = [OwnedSemaphorePermit; 2];

impl ValueMemory {
    pub(crate) fn new(shared: Arc<Semaphore>) -> ValueMemory {
        ValueMemory { shared, own: Arc::new(Semaphore::new(SHARED_MEMORY_BYTES_EACH as usize)) }
    }

    /// Reserves `bytes` if they are free. More than the quota is granted only to a follower that holds nothing.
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
