//! One key of the watched cache. It puts the results of all reads of the key into one order.
//!
//! Results come from the watch, and from gets that have missed the cache. Both read a majority and write back, so a
//! read is not older than any read that ended before it began. The order of overlapping reads is unknown.
//!
//! 1. A result is *accepted* if it equals the last accepted one, or its read began after that one had arrived.
//! 2. Gets return only accepted results. So no get returns an older state than an earlier get.
//! 3. A result that is not accepted may be the newer one. So the key is read again.

use core::time::Duration;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;

use crate::cache::{compact, expiry_of};
use crate::outcome::{Context, Get};

#[derive(Debug)]
pub(super) struct WatchedEntry {
    cached: Option<CachedState>,
    /// The context and number of values of the last accepted result, and when it first arrived.
    accepted: Option<((Context, usize), Duration)>,
    /// True if the watch's last event was accepted. Its confirmations then apply to the cached state.
    is_followed: bool,
    /// The number of times that this client has written the key.
    pub(super) writes: u64,
    /// True if the last result did not fit into the memory. Gets then use the ordinary cache.
    pub(super) is_too_large: bool,
    pub(super) stage: EntryStage,
    /// When this key was last requested by a get, and the `max_staleness` of that get.
    pub(super) wanted: (Duration, Duration),
    /// Held by the one get that reads the key after a miss. The others wait for its result.
    pub(super) reader: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug)]
struct CachedState {
    get: Get,
    asked_at: Duration,
    expires_at: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EntryStage {
    /// The key has not been added to the watch yet.
    New,
    /// The watch must read the key again, and has not been asked to yet.
    Outdated,
    /// The key is being watched. Events whose reads began before the given time may be stale.
    Watched(Duration),
}

/// The result of a read, when that read began, and when the result arrived.
#[derive(Clone, Copy)]
pub(super) struct ReadResult<'a> {
    pub(super) get: &'a Get,
    pub(super) asked_at: Duration,
    pub(super) now: Duration,
}

impl WatchedEntry {
    pub(super) fn new(wanted: (Duration, Duration)) -> WatchedEntry {
        let (cached, accepted, is_followed, writes, is_too_large, reader) = Default::default();
        WatchedEntry { cached, accepted, is_followed, writes, is_too_large, stage: EntryStage::New, wanted, reader }
    }

    /// Returns the cached state for a get that began at `began`. The watch is up to date as of `current`.
    pub(super) fn look(&self, began: Duration, max_staleness: Duration, current: Duration) -> Option<Get> {
        let CachedState { get, asked_at, expires_at } = self.cached.as_ref()?;
        let known_at = if self.is_followed { current.max(*asked_at) } else { *asked_at };
        let is_recent = began.saturating_sub(known_at) <= max_staleness && began < *expires_at;
        (is_recent || began <= *asked_at).then(|| get.clone())
    }

    /// Invalidates the cached state, because this client has written the key.
    pub(super) fn on_write(&mut self) {
        self.writes += 1;
        self.outdate();
    }

    /// Takes an event of the watch. The entry may hold `space` bytes.
    pub(super) fn on_event(&mut self, result: ReadResult<'_>, space: usize) {
        match self.stage {
            EntryStage::Watched(since) if since <= result.asked_at => match self.accept(result) {
                true => {
                    self.is_followed = true;
                    self.store(result, space);
                }
                false => self.outdate(),
            },
            // A later event is due.
            EntryStage::New | EntryStage::Outdated | EntryStage::Watched(_) => {}
        }
    }

    /// Takes the result of a get that began when the entry had seen `writes` writes. Returns whether the get may return
    /// it.
    pub(super) fn on_read(&mut self, result: ReadResult<'_>, writes: u64, space: usize) -> bool {
        let is_accepted = self.accept(result);
        match is_accepted {
            true if writes == self.writes => self.store(result, space),
            true => self.cached = None,
            false => {}
        }
        is_accepted
    }

    /// The size of the cached state.
    pub(super) fn bytes(&self) -> usize {
        self.cached.as_ref().map_or(0, |cached| bytes_of(&cached.get))
    }

    fn outdate(&mut self) {
        (self.cached, self.is_followed) = (None, false);
        if self.stage != EntryStage::New {
            self.stage = EntryStage::Outdated;
        }
    }

    fn accept(&mut self, ReadResult { get, asked_at, now }: ReadResult<'_>) -> bool {
        match &self.accepted {
            Some(((context, values), _)) if *context == get.context && *values == get.values.len() => true,
            Some((_, arrived_at)) if asked_at < *arrived_at => false,
            Some(_) | None => {
                let context = Context::from_bytes(Bytes::copy_from_slice(get.context.as_bytes()));
                self.accepted = Some(((context, get.values.len()), now));
                true
            }
        }
    }

    fn store(&mut self, ReadResult { get, asked_at, now }: ReadResult<'_>, space: usize) {
        self.is_too_large = space < bytes_of(get);
        let expires_at = expiry_of(get, now, SystemTime::now());
        self.cached = (!self.is_too_large).then(|| CachedState { get: compact(get), asked_at, expires_at });
    }
}

fn bytes_of(get: &Get) -> usize {
    get.context.as_bytes().len() + get.values.iter().map(Bytes::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Receipt;

    const SECOND: Duration = Duration::from_secs(1);
    const SPACE: usize = 1 << 20;

    fn version(number: u8) -> Get {
        let (values, context) = (vec![vec![number].into()], Context::from_bytes(vec![number]));
        Get { values, context, expires_at: None, receipt: Receipt::default() }
    }

    fn during(get: &Get, from: u32, to: u32) -> ReadResult<'_> {
        ReadResult { get, asked_at: from * SECOND, now: to * SECOND }
    }

    fn watched() -> WatchedEntry {
        WatchedEntry { stage: EntryStage::Watched(Duration::ZERO), ..WatchedEntry::new(Default::default()) }
    }

    #[test]
    fn of_two_overlapping_reads_that_differ_the_second_is_not_returned() {
        let (old, new, look) =
            (version(1), version(2), |entry: &WatchedEntry| entry.look(9 * SECOND, 9 * SECOND, SECOND));
        let mut entry = watched();
        assert!(entry.on_read(during(&new, 2, 3), 0, SPACE));
        entry.on_event(during(&old, 1, 4), SPACE);
        assert_eq!((look(&entry), entry.stage), (None, EntryStage::Outdated));

        let mut entry = watched();
        entry.on_event(during(&new, 2, 3), SPACE);
        assert!(!entry.on_read(during(&old, 1, 4), 0, SPACE) && entry.on_read(during(&new, 1, 4), 0, SPACE));
        assert_eq!(look(&entry), Some(new));
    }

    #[test]
    fn the_watch_vouches_only_for_a_key_that_it_has_reported() {
        let (mut entry, get) = (watched(), version(1));
        assert!(entry.on_read(during(&get, 1, 2), 0, SPACE));
        assert_eq!(entry.look(9 * SECOND, SECOND, 9 * SECOND), None);
        entry.on_event(during(&get, 1, 3), SPACE);
        assert_eq!(entry.look(9 * SECOND, SECOND, 9 * SECOND), Some(get));
    }

    #[test]
    fn a_read_that_overlaps_a_write_of_this_client_is_not_cached() {
        let (mut entry, get) = (watched(), version(1));
        entry.on_write();
        assert!(entry.on_read(during(&get, 1, 2), 0, SPACE));
        entry.on_event(during(&get, 1, 3), SPACE);
        assert_eq!(entry.look(3 * SECOND, 9 * SECOND, 3 * SECOND), None);
    }
}
