//! Consumers of feeds, one for each keyspace: they keep a copy, store cursors, vanish and resume.
//!
//! `watchers` sends their requests.

use core::time::Duration;
use std::collections::BTreeSet;

use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::watch::feed::{FeedBeginning, FeedCursor, FeedFollower, FeedFollowerEvent, FeedSelection};

use super::watchers::{AnyFollower, TIMEOUT, WatchOccurrence};
use super::{Occurrence, World};
use crate::checkers::Violation;
use crate::random::{Permille, Random};

/// The longest absence of a consumer: longer than the overlap of a scan.
const ABSENCE_MAX: Duration = Duration::from_secs(6);

#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) follower: FeedFollower,
    selection: FeedSelection,
    /// The text of the stored cursor.
    saved: Option<String>,
    /// When the last reset came.
    reset_at: Instant,
    /// The keys with an event since the last reset.
    named: BTreeSet<ObjectKey>,
    /// When the last listing ended; `None` during a listing.
    loaded_at: Option<Instant>,
}

impl Consumer {
    /// Creates a consumer of the keys that begin like `key`.
    pub(super) fn new(key: &ObjectKey, random: &mut Random) -> Consumer {
        let tokens = FeedSelection::slice(0, 1).expect("the whole ring");
        let selection =
            FeedSelection { keyspace: key.keyspace().to_vec().into(), prefix: key.key()[..1].to_vec().into(), tokens };
        let follower = follower_of(&selection, FeedBeginning::Listing, random);
        let (saved, named, loaded_at) = Default::default();
        Consumer { follower, selection, saved, reset_at: Instant(0), named, loaded_at }
    }

    fn save(&mut self, cursor: &FeedCursor) {
        self.saved = Some(cursor.to_string());
    }

    /// Starts again from the stored cursor.
    fn restart(&mut self, random: &mut Random) {
        let cursor = self.saved.as_ref().map(|text| text.parse().expect("it is the text of a cursor"));
        self.follower =
            follower_of(&self.selection, cursor.map_or(FeedBeginning::Listing, FeedBeginning::Cursor), random);
    }
}

fn follower_of(selection: &FeedSelection, beginning: FeedBeginning, random: &mut Random) -> FeedFollower {
    let wait = random.time(Duration::from_millis(100), Duration::from_millis(900));
    // With the least memory no state is remembered, and each shard has one read in progress. With 128 KiB all shards
    // send short pages at the same time.
    let memory_bytes = *random.pick(&[0, 1 << 10, 1 << 17, 1 << 25]);
    FeedFollower::new(selection.clone(), beginning, (wait, TIMEOUT), memory_bytes)
}

impl World {
    /// Applies the events of the consumer `index`, and checks them.
    pub(super) fn take_feed_events(&mut self, index: usize) -> Result<(), Violation> {
        let (now, excuses, has_faults) = (self.now(), self.watch_excuses(index), self.has_watch_faults());
        let restored_at = self.watchers.restored_at;
        // The other runs list seldom, because a listing hides the changes that a feed has missed.
        let loses_cursors = self.watchers.buffered_writes.is_some();
        let (watcher, random) = (&mut self.watchers.all[index], &mut self.watchers.random);
        let AnyFollower::Feed(consumer) = &mut watcher.follower else { return Ok(()) };
        let mut vanishes = false;
        while let Some(event) = consumer.follower.next_event(now) {
            self.trace.note(now, "feed", &[index as u64], || format!("consumer {index}: {event:?}"));
            match event {
                FeedFollowerEvent::Key { key, answer } => {
                    watcher.keys.get_mut(&key).into_iter().for_each(|view| view.deliver(&answer));
                    consumer.named.insert(key);
                    self.coverage.feed_events += 1;
                }
                FeedFollowerEvent::Reset => {
                    self.coverage.feed_resets += u64::from(consumer.saved.is_some());
                    (consumer.reset_at, consumer.loaded_at, watcher.current) = (now, None, None);
                    // The shard that has caused the reset may not do so again.
                    consumer.saved = None;
                    consumer.named.clear();
                }
                FeedFollowerEvent::Listing(cursor) => {
                    consumer.save(&cursor);
                    vanishes |= random.happens(Permille(500));
                }
                FeedFollowerEvent::Loaded(cursor) => {
                    for (_, view) in watcher.keys.iter_mut().filter(|(key, _)| !consumer.named.contains(*key)) {
                        view.check_omitted(restored_at..consumer.reset_at, &self.history, excuses)?;
                        view.omit();
                    }
                    consumer.loaded_at = Some(now);
                    consumer.save(&cursor);
                }
                FeedFollowerEvent::Progress { cursor, current } => {
                    let Some(loaded_at) = consumer.loaded_at else {
                        return Err(Violation::new("feed", "progress has come before the end of the listing"));
                    };
                    if random.happens(Permille(800)) {
                        consumer.save(&cursor);
                    }
                    vanishes |= random.happens(Permille(150));
                    let Some(time) = current else { continue };
                    for view in watcher.keys.values() {
                        view.check_events()?;
                        view.check_current(
                            loaded_at.max(restored_at)..time,
                            (&self.history, &self.registers.history),
                            excuses,
                        )?;
                    }
                    watcher.current = Some(time);
                }
                FeedFollowerEvent::Stalled { .. } => vanishes |= random.happens(Permille(100)),
                FeedFollowerEvent::Recreated => {
                    return Err(Violation::new("feed", "the keyspace was not dropped".to_owned()));
                }
            }
        }
        if vanishes && has_faults {
            // A consumer that loses its cursor lists keys that exist. The first listing finds none.
            consumer.saved.take_if(|_| loses_cursors && consumer.loaded_at.is_some() && random.happens(Permille(500)));
            self.end_consumer(index);
            let absence = self.watchers.random.time(Duration::ZERO, ABSENCE_MAX);
            self.schedule.after(absence, Occurrence::Watch(index, WatchOccurrence::Return));
        }
        Ok(())
    }

    /// Ends the consumer `index`. It resumes from its stored cursor at [`WatchOccurrence::Return`].
    pub(super) fn end_consumer(&mut self, index: usize) {
        let watcher = &mut self.watchers.all[index];
        if let AnyFollower::Feed(consumer) = &mut watcher.follower {
            consumer.restart(&mut self.watchers.random);
            watcher.forget_requests();
            self.coverage.feed_resumes += 1;
        }
    }
}
