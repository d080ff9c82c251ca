//! A shard's state for feeds: the waiting requests, their indexes, the tail and the timeline.

use std::collections::{BTreeMap, BTreeSet};

use super::timeline::{SavedTimeline, Timeline};
use super::{FeedFilter, FeedStart, FeedStatus, Watermark};
use crate::boot::Boot;
use crate::causality::Hlc;
use crate::limits::{
    FEED_LAG_KEPT, FEED_PREFIX_LENGTHS_MAX, FEED_SCANS_MAX, FEED_WAITING_BYTES_MAX, WATCH_REQUEST_OVERHEAD_BYTES,
    WATCH_TAIL_KEPT,
};
use crate::now::{Instant, Now};
use crate::object::EncodedObject;
use crate::repair::view_change::ViewChange;
use crate::ring::{ObjectKey, ReplicaGroup, VNode};
use crate::slab::Slab;
use crate::stats::Stats;
use crate::ticket::{Lsn, Ticket};
use crate::view::ClusterView;
use crate::watch::tail::{Tail, TailPosition};
use crate::watch::watches::end_of_wait;
use crate::watch::{ChangesRequest, state};

pub(super) type FeedRequest = ChangesRequest<Box<FeedFilter>>;

/// A shard's state for feeds.
#[derive(Debug)]
pub(crate) struct Feeds {
    timeline: Timeline,
    tail: Tail<(ObjectKey, u64)>,
    /// The time until which writes are recorded for feeds. `None` means that recording is off.
    active_until: Option<Instant>,
    waiting: Slab<WaitingRequest>,
    /// The memory used by the requests in `waiting`, in bytes.
    bytes: usize,
    /// An index for finding the waiting requests whose prefix matches a written key. For each prefix length, it holds
    /// pairs of a prefix hash and the request's slot in `waiting`.
    prefixes: BTreeMap<usize, BTreeSet<(u64, u32)>>,
    /// The deadlines of the waiting requests, each with the request's slot in `waiting`.
    wait_ends: BTreeSet<(Instant, u32)>,
    /// The waiting feed requests for which a matching key was just written. They are answered when the shard has
    /// finished handling its current event.
    notified: Vec<Ticket>,
    /// The number of scans in progress.
    scans: usize,
    /// The largest recent lag of any feed in milliseconds, and the time at which this measurement expires.
    lag: Option<(u64, Instant)>,
    /// See [`Stats::watches_refused`].
    refused: u64,
    /// See [`Stats::watch_notifications`].
    notifications: u64,
    /// See [`Stats::feed_resets`].
    resets: u64,
    /// See [`Stats::feed_scanned_keys`].
    scanned_keys: u64,
}

#[derive(Debug)]
struct WaitingRequest {
    request: FeedRequest,
    until: Instant,
    /// The position from which the reply will read the shard's buffer of recent writes. It is just before the first
    /// write that matches the request, and `None` until there is such a write.
    notified_at: Option<TailPosition>,
}

impl Feeds {
    pub(crate) fn new(boot: &Boot, saved: Option<(u64, SavedTimeline)>) -> Feeds {
        Feeds {
            timeline: Timeline::new(boot, saved),
            tail: Tail::new(boot.salt),
            active_until: None,
            waiting: Slab::default(),
            bytes: 0,
            prefixes: BTreeMap::new(),
            wait_ends: BTreeSet::new(),
            notified: Vec::new(),
            scans: 0,
            lag: None,
            refused: 0,
            notifications: 0,
            resets: 0,
            scanned_keys: 0,
        }
    }

    /// Records that the log is durable up to `upto` at the time `wall`.
    #[inline]
    pub(crate) fn on_durable(&mut self, wall: Hlc, upto: Lsn) {
        self.timeline.advance(wall, upto);
    }

    pub(crate) fn save(&self) -> SavedTimeline {
        self.timeline.save()
    }

    /// A number that stays the same while all new objects have log records.
    pub(crate) fn generation(&self) -> u64 {
        self.timeline.generation
    }

    /// See [`Timeline::record_before`].
    pub(crate) fn record_before(&self, vnode: VNode, watermark: Watermark) -> Option<Lsn> {
        self.timeline.record_before(vnode, watermark)
    }

    /// True if `keyspace` was created again after `epoch`.
    pub(super) fn is_recreated(&self, keyspace: &str, epoch: u64) -> bool {
        self.timeline.is_newer(keyspace, epoch)
    }

    pub(super) fn on_watermark_issued(&mut self, watermark: Hlc) {
        self.timeline.downtimes.on_issued(watermark);
    }

    pub(crate) fn on_bound_durable(&mut self, bound: Hlc) {
        if self.is_foreign_bound(bound) {
            self.timeline.downtimes.on_issued(bound);
        }
    }

    /// True if this data directory has never had the clock bound `bound`. The single steps from the bound of a start
    /// stay within a millisecond.
    pub(crate) fn is_foreign_bound(&self, bound: Hlc) -> bool {
        self.was_down_at(bound) && self.was_down_at(Hlc(bound.0.saturating_sub(Hlc::from_millis(1).0)))
    }

    /// True if this data directory was not in use at `time`.
    pub(super) fn was_down_at(&self, time: Hlc) -> bool {
        self.timeline.downtimes.contains(time)
    }

    /// Adopts a new view, in which this shard has the virtual nodes `own`.
    pub(super) fn adopt(&mut self, change: &ViewChange<'_>, own: impl Iterator<Item = VNode>) {
        self.timeline.adopt(change, own);
        if !change.view.keeps_as(change.before) || change.view.has_regrouped(change.before) {
            self.tail.reset();
        }
    }

    /// Records that objects of `vnodes` bypass the log. Returns true if that invalidates the positions in the tail.
    pub(super) fn on_filled(&mut self, vnodes: &[VNode], view: &ClusterView) -> bool {
        self.timeline.fill(vnodes.iter().copied(), view.epoch);
        let is_served = view
            .copies()
            .any(|copies| vnodes.iter().any(|vnode| view.is_present(ReplicaGroup { vnode: *vnode, copies })));
        if is_served {
            self.tail.reset();
        }
        is_served
    }

    /// The recent writes, each with its digest.
    pub(super) fn tail(&self) -> &Tail<(ObjectKey, u64)> {
        &self.tail
    }

    pub(crate) fn limit_tail(&mut self, writes: usize) {
        self.tail.limit(writes);
    }

    /// Adds the counters and gauges of feeds to `stats`.
    pub(crate) fn add_stats(&self, stats: &mut Stats) {
        stats.feeds = (self.waiting.len() + self.scans) as u64;
        stats.feed_lag_millis = self.lag.map_or(0, |(millis, _)| millis);
        stats.watches_refused += self.refused;
        stats.watch_notifications += self.notifications;
        stats.feed_resets += self.resets;
        stats.feed_scanned_keys += self.scanned_keys;
    }

    /// Counts a reply to a request that began at `start`. A partial reply shows how far its feed lags.
    pub(super) fn on_reply(&mut self, start: FeedStart, status: FeedStatus, notifications: usize, now: Now) {
        self.notifications += notifications as u64;
        self.resets += u64::from(status == FeedStatus::Expired);
        if let FeedStart::After(resume) = start
            && status == FeedStatus::Partial
        {
            let lag_millis = now.wall.millis().saturating_sub(resume.watermark.time.millis());
            self.lag = self.lag.max(Some((lag_millis, now.instant + FEED_LAG_KEPT)));
        }
    }

    pub(super) fn forget_old_lag(&mut self, now: Instant) {
        self.lag.take_if(|(_, until)| *until <= now);
    }

    /// True if writes are being recorded for change feeds. [`Feeds::record`] must then be called for each stored
    /// object.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.active_until.is_some()
    }

    /// Adds a write to the change feeds' buffer of recent writes, and marks the waiting requests that match its key.
    /// Called only if this node is a replica of the key in the current ring.
    #[inline(never)]
    pub(crate) fn record(&mut self, key: &ObjectKey, object: &EncodedObject, now: Instant) {
        if self.waiting.is_empty() && self.active_until.take_if(|until| *until <= now).is_some() {
            return self.tail.reset();
        }
        let position = self.tail.end();
        self.tail.push((key.copied(), state::digest(object)));
        for (length, slots) in self.prefixes.range(..=key.key().len()) {
            let hash = hash_of(key.keyspace(), &key.key()[..*length]);
            for (_, slot) in slots.range((hash, 0)..=(hash, u32::MAX)) {
                let Some(ticket) = self.waiting.ticket_at(*slot as usize) else { continue };
                let Some(waiting) = self.waiting.get_mut(ticket) else { continue };
                if waiting.notified_at.is_none() && waiting.request.query.filter.selection.contains(key) {
                    waiting.notified_at = Some(position);
                    self.notified.push(ticket);
                }
            }
        }
    }

    /// Returns the time at which [`super::serve::end_waits`] must be called next. A stopping shard ends all waits
    /// immediately.
    pub(crate) fn next_deadline(&self, is_stopping: bool) -> Option<Instant> {
        let wait = self.wait_ends.first().map(|(until, _)| if is_stopping { Instant(0) } else { *until });
        wait.into_iter().chain(self.lag.map(|(_, until)| until)).min()
    }

    /// Accepts a request, and keeps recording writes for its feed. Returns false if the shard lacks the capacity.
    pub(super) fn accept(&mut self, filter: &FeedFilter, now: Instant) -> bool {
        if !self.has_capacity(filter) {
            self.refused += 1;
            return false;
        }
        self.active_until = Some(now + WATCH_TAIL_KEPT);
        true
    }

    /// True if the shard has capacity for another waiting feed request. The limit is lower for requests that start a
    /// new feed. The difference is reserved for established feeds, so that their next request is not refused.
    fn has_capacity(&self, filter: &FeedFilter) -> bool {
        let bytes_max =
            if filter.start == FeedStart::Now { FEED_WAITING_BYTES_MAX / 8 * 7 } else { FEED_WAITING_BYTES_MAX };
        let has_length = self.prefixes.contains_key(&filter.selection.prefix.len());
        self.bytes + bytes_of(filter) <= bytes_max && (has_length || self.prefixes.len() < FEED_PREFIX_LENGTHS_MAX)
    }

    pub(super) fn may_scan(&self) -> bool {
        self.scans < crate::probe::small(FEED_SCANS_MAX)
    }

    pub(super) fn begin_scan(&mut self) {
        self.scans += 1;
    }

    /// Ends a scan that has read `keys` keys.
    pub(super) fn end_scan(&mut self, keys: usize) {
        self.scans -= 1;
        self.scanned_keys += keys as u64;
    }

    pub(super) fn insert(&mut self, request: FeedRequest, now: Instant) {
        let (selection, until) = (&request.query.filter.selection, end_of_wait(request.query.wait, now));
        let (length, hash) = (selection.prefix.len(), hash_of(&selection.keyspace, &selection.prefix));
        self.bytes += bytes_of(&request.query.filter);
        let slot = self.waiting.insert(WaitingRequest { request, until, notified_at: None }).index;
        self.prefixes.entry(length).or_default().insert((hash, slot));
        self.wait_ends.insert((until, slot));
    }

    /// Returns a waiting request that a write has matched during the current event.
    #[inline]
    pub(super) fn take_notified(&mut self) -> Option<Ticket> {
        self.notified.pop()
    }

    /// Returns a request whose wait has ended.
    pub(super) fn take_due(&mut self, is_stopping: bool, now: Instant) -> Option<Ticket> {
        while self.next_deadline(is_stopping)? <= now {
            let (_, slot) = self.wait_ends.pop_first()?;
            if let Some(ticket) = self.waiting.ticket_at(slot as usize) {
                return Some(ticket);
            }
        }
        None
    }

    /// Removes all waiting requests, and returns them.
    pub(super) fn remove_all(&mut self) -> Vec<FeedRequest> {
        let tickets: Vec<Ticket> = self.waiting.iter_mut().map(|(ticket, _)| ticket).collect();
        tickets.into_iter().filter_map(|ticket| self.remove(ticket)).map(|(request, _)| request).collect()
    }

    /// Removes a waiting feed request and returns it. Also returns the position from which its reply must read the
    /// buffer of recent writes.
    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<(FeedRequest, TailPosition)> {
        let WaitingRequest { request, until, notified_at } = self.waiting.remove(ticket)?;
        let selection = &request.query.filter.selection;
        self.bytes -= bytes_of(&request.query.filter);
        self.wait_ends.remove(&(until, ticket.index));
        let slots = self.prefixes.entry(selection.prefix.len()).or_default();
        slots.remove(&(hash_of(&selection.keyspace, &selection.prefix), ticket.index));
        if slots.is_empty() {
            self.prefixes.remove(&selection.prefix.len());
        }
        Some((request, notified_at.unwrap_or(self.tail.end())))
    }
}

fn hash_of(keyspace: &[u8], prefix: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(prefix, xxhash_rust::xxh3::xxh3_64(keyspace))
}

/// The estimated memory of a waiting feed request, in bytes.
fn bytes_of(filter: &FeedFilter) -> usize {
    WATCH_REQUEST_OVERHEAD_BYTES + filter.selection.prefix.len()
}
