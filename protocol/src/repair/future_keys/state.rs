//! When a shard searches for keys with versions from the future, and what it has found.

use std::collections::VecDeque;

use crate::causality::Hlc;
use crate::limits::{CLOCK_REWIND_MIN, FENCE_KEY, FUTURE_KEYS_LISTED_BYTES, FUTURE_SEARCH_AGAIN_AFTER};
use crate::now::{Instant, Now};
use crate::ring::ObjectKey;
use crate::shard_state::context::CoreState;
use crate::ticket::Ticket;
use crate::view::{ClusterView, ConflictPolicy};

/// A shard's report on the times in the future that it has stored.
#[derive(Clone, Debug)]
pub struct ShardFuture {
    pub keys: FutureKeys,
    /// False while a search is due or runs. `keys` may be incomplete or outdated then.
    pub has_searched: bool,
    /// True if the store may hold an object that a correction of the time would change.
    pub has_unretimed: bool,
    /// True if the shard's own clock is in the future, so that it coordinates no write.
    pub needs_rewind: bool,
}

/// The keys of one shard that have versions from the future.
#[derive(Clone, Default, Debug)]
pub struct FutureKeys {
    pub count: u64,
    /// The time of the last of those versions.
    pub latest: Hlc,
    /// True if one of the keys is a counter of fencing numbers.
    pub has_fence: bool,
    /// The first keys in the order of tokens, each with its latest time.
    pub listed: Vec<(ObjectKey, Hlc)>,
    listed_bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct FutureSearches {
    /// The latest time of an object that a request or repair has met in the store.
    met: Hlc,
    /// The goal of the last search that has reached it, and the keys that it has found.
    reached: SearchGoal,
    found: FutureKeys,
    pub(super) search: Option<Search>,
    not_before: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct SearchGoal {
    /// No stored version is later.
    latest: Hlc,
    /// The mark of the corrections whose results are to be stored.
    mark: Option<Hlc>,
}

#[derive(Debug, Default)]
pub(super) struct Search {
    goal: SearchGoal,
    pub(super) found: FutureKeys,
    /// The keys of one page that wait to be stored.
    pub(super) queued: VecDeque<ObjectKey>,
    pub(super) begun: Vec<Ticket>,
    /// The keys that were queued, and are not stored.
    pub(super) unstored: u64,
}

impl FutureKeys {
    /// Adds `key`, if its `latest` time is far ahead of `wall`.
    pub(super) fn add(&mut self, key: &ObjectKey, policy: ConflictPolicy, latest: Hlc, wall: Hlc) {
        if !is_far_ahead(latest, wall) {
            return;
        }
        self.count += 1;
        self.latest = self.latest.max(latest);
        self.has_fence |= policy == ConflictPolicy::Register && key.key() == FENCE_KEY.as_bytes();
        self.listed_bytes = self.listed_bytes.saturating_add(key.routed().len());
        if self.listed_bytes <= FUTURE_KEYS_LISTED_BYTES {
            self.listed.push((key.copied(), latest));
        }
    }
}

impl FutureSearches {
    /// Notes the `latest` time of a stored object that repair offers to a peer, or that has refused a write. The clock
    /// has passed it, unless a loss has taken the clock's bound.
    pub(crate) fn on_met(&mut self, latest: Hlc) {
        self.met = self.met.max(latest);
    }

    pub(super) fn begin(&mut self, goal: SearchGoal) {
        self.search = Some(Search { goal, ..Search::default() });
    }

    /// Ends the search, whose records are durable.
    pub(in crate::repair) fn on_scan_ended(&mut self, now: Instant) {
        let Some(Search { goal, found, unstored, .. }) = self.search.take() else { return };
        self.found = found;
        match unstored {
            0 => self.reached = goal,
            _ => self.not_before = now + FUTURE_SEARCH_AGAIN_AFTER,
        }
    }

    /// The keys that are known to be far ahead of `wall`: those of the last search, or else of the current one.
    pub(crate) fn known(&self, wall: Hlc) -> Option<&FutureKeys> {
        let current = self.search.as_ref().map(|search| &search.found);
        [&self.found].into_iter().chain(current).find(|keys| is_far_ahead(keys.latest, wall))
    }

    /// True if the store may hold an object that a correction in force would change.
    pub(crate) fn has_unretimed(&self, view: &ClusterView) -> bool {
        retiming_mark(view).is_some_and(|mark| self.reached.mark != Some(mark))
    }
}

impl CoreState {
    pub(crate) fn future(&self, view: &ClusterView, now: Now) -> ShardFuture {
        ShardFuture {
            keys: self.future_keys.known(now.wall).cloned().unwrap_or_default(),
            has_searched: self.needed_future_search(view, now).is_none(),
            has_unretimed: self.future_keys.has_unretimed(view),
            needs_rewind: is_far_ahead(self.clock.last(), now.wall),
        }
    }

    /// The goal of the search that the shard needs, whether or not that has begun.
    #[inline]
    fn needed_future_search(&self, view: &ClusterView, now: Now) -> Option<SearchGoal> {
        let searches = &self.future_keys;
        let latest = self.clock.latest().max(searches.met);
        let is_news =
            searches.reached.latest < latest && is_far_ahead(latest, now.wall) && !self.clock_skew.is_ours_off(now);
        (is_news || searches.has_unretimed(view)).then(|| SearchGoal { latest, mark: retiming_mark(view) })
    }

    #[inline]
    pub(crate) fn due_future_search(&self, view: &ClusterView, now: Now) -> Option<SearchGoal> {
        let may_begin = self.future_keys.search.is_none() && self.future_keys.not_before <= now.instant;
        if !may_begin || self.is_stopping {
            return None;
        }
        self.needed_future_search(view, now)
    }
}

fn retiming_mark(view: &ClusterView) -> Option<Hlc> {
    view.corrections.as_ref().filter(|corrections| corrections.are_applied()).map(|corrections| corrections.mark())
}

#[inline]
fn is_far_ahead(time: Hlc, wall: Hlc) -> bool {
    wall.plus(CLOCK_REWIND_MIN) < time
}
