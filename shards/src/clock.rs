//! The clock that all shards of a process share.

use std::time::{Instant as StdInstant, SystemTime, UNIX_EPOCH};

use rondo_protocol::causality::Hlc;
use rondo_protocol::now::{Instant, Now};

/// A monotonic clock whose origin is common to all shards. A request's arrival time taken on one shard is therefore
/// valid on any other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: StdInstant,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock { start: StdInstant::now() }
    }

    /// Monotonic time since the start.
    pub(crate) fn instant(&self) -> Instant {
        Instant(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Monotonic and wall-clock time.
    pub(crate) fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { instant: self.instant(), wall: Hlc::from_unix(wall) }
    }
}
