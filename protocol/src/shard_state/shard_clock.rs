//! The hybrid logical clock from which a shard timestamps its writes.
//!
//! The shard regularly logs an upper bound for the clock, and the clock never passes the last bound that is durable.
//! After a crash it starts at that bound, so it never issues the same timestamp twice.
//!
//! A new bound is 400 ms ahead of the wall clock. If a disk sync took longer than that, each bound would be in the past
//! by the time it became durable, and no write would ever get a timestamp. So the clock measures how long a bound takes
//! to become durable. While this lag is long, two things change:
//!
//! 1. Each bound is set further ahead, by twice the lag, because its record may have to wait for the previous sync as
//!    well as its own.
//! 2. The next bound is logged as soon as the previous one is durable. Writes can then be sent to the other replicas
//!    without waiting for this disk. The first fast sync restores the normal behaviour.
//!
//! A bound that a wrong wall clock has put far into the future stays in the log. An operator can let the clock start
//! before it (`ShardClock::rewind`).

use core::time::Duration;

use crate::causality::{ActorId, ClockError, Dot, Hlc, HybridClock, Incarnation};
use crate::limits::{
    CLOCK_REWIND_MIN, DISK_SLOW_FOR, DISK_SLOW_LAG, HLC_BOUND_AHEAD, HLC_BOUND_LATE_AFTER, HLC_BOUND_LEAD_MAX,
};
use crate::now::{Instant, Now};
use crate::planted::{Planted, is_planted};
use crate::ticket::Ticket;

#[derive(Debug)]
pub(crate) struct ShardClock {
    actor: ActorId,
    /// True if this shard writes under a temporary actor ID (writer identity), instead of the one that the node has
    /// saved on disk.
    is_renamed: bool,
    /// True if this shard has delivered and deleted hints since it took its current actor ID (writer identity). Those
    /// hints may have been its only copies of writes that it made under this ID.
    has_handed_over: bool,
    clock: HybridClock,
    /// The time from which the clock was rewound, or 0. Stored objects may have timestamps up to it.
    rewound_from: Hlc,
    /// The highest upper bound of the hybrid clock that has been appended to the log, whether or not it is durable yet.
    bound_appended: Hlc,
    /// True from a start that may have lost the latest bound until the next one is appended.
    pub(crate) has_lost_bound: bool,
    /// A sample for measuring the disk's sync delay. Holds a timestamp limit of the clock that is logged but not
    /// durable yet, and the time of the append.
    timed: Option<(Hlc, Instant)>,
    /// The latest measured sync delay: the time from appending an upper bound of the clock to the log until it was
    /// durable.
    lag: Duration,
    /// When the disk became slow, or `None` if it is not slow. It counts as slow while every log record of the clock's
    /// timestamp limit takes at least [`DISK_SLOW_LAG`] to become durable.
    slow_since: Option<Instant>,
    /// The writes that cannot get a timestamp until a higher upper bound of the clock is durable.
    waiting: Vec<Ticket>,
    /// The number of write IDs (dots) issued. Used only when the simulator injects the bug that reuses write IDs after
    /// a restart.
    given: u64,
}

impl ShardClock {
    /// Creates a clock that starts at `bound`, the clock's upper bound as recovered from disk.
    pub(crate) fn new(actor: ActorId, bound: Hlc) -> ShardClock {
        ShardClock {
            actor,
            is_renamed: false,
            has_handed_over: false,
            clock: HybridClock::new(bound),
            rewound_from: Hlc::default(),
            bound_appended: bound,
            has_lost_bound: false,
            timed: None,
            lag: Duration::ZERO,
            slow_since: None,
            waiting: Vec::new(),
            given: 0,
        }
    }

    /// Sets the clock back to the wall clock, if it is far ahead. Must precede the first operation. Returns true if it
    /// has done so.
    ///
    /// The clock normally starts at its bound, for two guarantees. These hold in another way after a rewind:
    ///
    /// 1. No dot is issued twice, and the dots of an actor ascend: the shard takes a new actor.
    /// 2. A write is later than the stored object of its key: each write loads that object while
    ///    [`ShardClock::is_rewound`] holds, and is refused if the object is in the future.
    ///
    /// The bound in the log stays, so it still covers all timestamps, and the next start faces the same choice.
    pub(crate) fn rewind(&mut self, now: Now) -> bool {
        let is_far_ahead = now.wall.plus(CLOCK_REWIND_MIN) < self.clock.last();
        if is_far_ahead {
            self.rewound_from = self.latest();
            self.clock.rewind(now.wall);
            self.renew_actor(now);
        }
        is_far_ahead
    }

    /// True if stored objects may be later than the next dot.
    #[inline]
    pub(crate) fn is_rewound(&self) -> bool {
        self.clock.last() < self.rewound_from
    }

    pub(crate) fn actor(&self) -> ActorId {
        self.actor
    }

    /// Switches to a new actor ID (writer identity), because this shard may have lost versions that it wrote under the
    /// old one. Under the old ID, its later writes would wrongly appear to supersede the lost versions.
    ///
    /// The new ID's incarnation number is the low bits of the wall clock with bit 31 set. It is never persisted. It
    /// cannot collide with a persisted incarnation number, because those count seconds and never have bit 31 set.
    pub(crate) fn renew_actor(&mut self, now: Now) {
        self.actor.incarnation = Incarnation(1 << 31 | now.wall.0 as u32);
        (self.is_renamed, self.has_handed_over) = (true, false);
    }

    /// Makes the actor differ between terms. A node of the other site may have the same name and incarnation.
    pub(crate) fn change_term(&mut self, before: u16, term: u16) {
        let mask = |term: u16| u32::from(term).wrapping_mul(0x9e37_79b1) >> 1;
        self.actor.incarnation.0 ^= mask(before) ^ mask(term);
    }

    /// Records that this shard has delivered a hint to a key's replicas and deleted its own copy. The shard then has no
    /// trace of any writes that it coordinated for that key.
    pub(crate) fn hand_over(&mut self) {
        self.has_handed_over = true;
    }

    /// Prepares this shard to coordinate a write as a fallback node. If the shard has delivered and deleted hints, it
    /// has forgotten the versions that it wrote there. It then switches to a new actor ID (writer identity), so that
    /// the new write does not wrongly supersede them.
    pub(crate) fn stand_in(&mut self, now: Now) {
        if self.has_handed_over {
            self.renew_actor(now);
        }
    }

    /// True if the node may reuse its actor ID (writer identity) after a restart. False once this shard has switched to
    /// a temporary ID, or has delivered and deleted hints.
    pub(crate) fn may_keep_actor(&self) -> bool {
        !self.is_renamed && !self.has_handed_over
    }

    /// Issues a new dot, later than all dots issued or observed so far.
    pub(crate) fn next_dot(&mut self, now: Now) -> Result<Dot, ClockError> {
        if is_planted(Planted::DotReuseAfterRestart) {
            self.given += 1;
            return Ok(Dot { hlc: Hlc(self.given), actor: self.actor });
        }
        Ok(Dot { hlc: self.clock.tick(now)?, actor: self.actor })
    }

    /// Reserves the timestamp in `dot` for a Paxos ballot, so that this clock never issues it. It must directly follow
    /// a timestamp that this clock has issued. Returns false if it cannot be reserved. For example, a timestamp above
    /// the clock's persisted limit could be issued again after a restart.
    pub(crate) fn take_next(&mut self, now: Now, dot: Dot) -> bool {
        dot.actor == self.actor && dot.hlc <= self.clock.bound() && self.clock.observe(now, dot.hlc).is_ok()
    }

    /// The clock's upper bound, as stored on disk. After a restart the clock starts no earlier than this.
    pub(crate) fn bound(&self) -> Hlc {
        self.clock.bound()
    }

    /// The highest upper bound that has been appended to the log. It may not be durable yet.
    pub(crate) fn bound_appended(&self) -> Hlc {
        self.bound_appended
    }

    /// The latest time that the clock has issued or observed, also before a rewind.
    pub(crate) fn latest(&self) -> Hlc {
        self.clock.last().max(self.rewound_from)
    }

    /// The time after which the clock continues, unless a sweep is later.
    pub(crate) fn last(&self) -> Hlc {
        self.clock.last()
    }

    /// True if the hybrid clock is so far ahead that it issues no dots until the wall clock catches up.
    pub(crate) fn is_ahead(&self, now: Now) -> bool {
        self.clock.is_ahead(now)
    }

    /// Advances the clock so that future dots are later than `seen`. Fails if `seen` is too far ahead of the wall
    /// clock.
    pub(crate) fn observe(&mut self, now: Now, seen: Hlc) -> Result<(), ClockError> {
        self.clock.observe(now, seen)
    }

    /// Advances the clock so that future dots are later than `seen`, without checking for clock skew.
    pub(crate) fn pass(&mut self, seen: Hlc) {
        self.clock.pass(seen);
    }

    /// Makes future dots later than `time`, that of the latest sweep or takeover. It does not enter the bound in the log, because
    /// the sweep may be retracted.
    pub(crate) fn follow_sweep(&mut self, time: Hlc) {
        self.clock.set_floor(time);
    }

    /// Returns a new, higher limit for the clock's timestamps if one is needed. The caller must append it to the log.
    /// The logged limit then exceeds every timestamp that the clock has issued or observed.
    pub(crate) fn take_bound_to_append(&mut self, now: Now) -> Option<Hlc> {
        let wanted = self.clock.bound_wanted(now).unwrap_or_default();
        let reached = self.clock.last().max(now.wall);
        let is_short = self.bound_appended <= reached;
        // If the last logged timestamp limit is already durable, log any higher one, because a put may be waiting for
        // it. If it is still being synced, log only a much higher one.
        let is_on_its_way = self.clock.bound() < self.bound_appended;
        let step_millis = if is_on_its_way { HLC_BOUND_AHEAD.as_millis() as u64 / 2 } else { 0 };
        let is_news = self.bound_appended < wanted && self.bound_appended.millis() + step_millis <= wanted.millis();
        if !(is_short || is_news || self.wants_renewal()) {
            return None;
        }
        self.bound_appended = wanted.max(Hlc(reached.max(self.bound_appended).0.saturating_add(1)));
        self.has_lost_bound = false;
        self.timed.get_or_insert((self.bound_appended, now.instant));
        Some(self.bound_appended)
    }

    /// Returns the least bound that is higher than all logged ones. The caller must append it to the log.
    pub(crate) fn take_step_to_append(&mut self) -> Hlc {
        self.bound_appended = Hlc(self.bound_appended.0.saturating_add(1));
        self.bound_appended
    }

    /// Lets the clock advance up to the new upper limit `bound`. Called when the bound's log record has become durable.
    pub(crate) fn raise_bound(&mut self, bound: Hlc, now: Instant) {
        self.clock.raise_bound(bound);
        let Some((_, appended_at)) = self.timed.take_if(|(timed, _)| *timed <= bound) else { return };
        self.lag = now - appended_at;
        self.slow_since = (DISK_SLOW_LAG <= self.lag).then(|| self.slow_since.unwrap_or(appended_at));
        let lead = if self.is_lagging() { HLC_BOUND_LEAD_MAX.min(self.lag * 2) } else { Duration::ZERO };
        self.clock.set_lead(lead);
    }

    /// True if the clock's next timestamp limit should be logged right away. That is the case on a slow disk, as soon
    /// as the previous limit is durable.
    pub(crate) fn wants_renewal(&self) -> bool {
        self.is_lagging() && self.timed.is_none()
    }

    fn is_lagging(&self) -> bool {
        HLC_BOUND_LATE_AFTER <= self.lag
    }

    /// True if all log syncs have been slow for some seconds. A single slow sync does not count.
    pub(crate) fn has_slow_disk(&self, now: Instant) -> bool {
        self.slow_since.is_some_and(|since| DISK_SLOW_FOR + self.lag <= now - since)
    }

    /// Queues the write identified by `ticket`, which cannot get a timestamp until a higher upper bound of the clock is
    /// durable.
    pub(crate) fn await_bound(&mut self, ticket: Ticket) {
        self.waiting.push(ticket);
    }

    /// Removes and returns the writes that are waiting for the clock's upper bound to be raised, in arrival order.
    pub(crate) fn take_waiting(&mut self) -> Vec<Ticket> {
        core::mem::take(&mut self.waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall_millis: u64) -> Now {
        Now { wall: Hlc::from_millis(wall_millis), ..Now::default() }
    }

    #[test]
    fn a_put_right_after_a_restart_gets_the_bound_that_it_waits_for() {
        // The bound of the previous life is almost as far ahead as a clock may run.
        for ahead_millis in 0..500 {
            let mut clock = ShardClock::new(ActorId::default(), Hlc::from_millis(1000 + ahead_millis));
            assert_eq!(clock.next_dot(at(1000)), Err(ClockError::BoundReached), "{ahead_millis} ms ahead");
            let bound = clock.take_bound_to_append(at(1000)).expect("a put waits for it");
            assert_eq!(clock.take_bound_to_append(at(1000)), None, "one is on its way");
            clock.raise_bound(bound, Instant(0));
            assert!(clock.next_dot(at(1000)).is_ok());
        }
    }

    #[test]
    fn a_sweep_in_the_future_leaves_no_trace_once_it_is_retracted() {
        let mut clock = ShardClock::new(ActorId::default(), Hlc::default());
        clock.follow_sweep(Hlc::from_millis(9_000_000));
        assert_eq!(clock.next_dot(at(1000)), Err(ClockError::TooFarAhead));
        let bound = clock.take_bound_to_append(at(1000)).expect("a copy is stored");
        assert!(bound <= Hlc::from_millis(1500), "{bound:?}");
        clock.raise_bound(bound, Instant(0));
        clock.follow_sweep(Hlc::from_millis(1100));
        assert_eq!(clock.next_dot(at(1000)).map(|dot| dot.hlc), Ok(Hlc(Hlc::from_millis(1100).0 + 1)));
    }

    #[test]
    fn a_rewound_clock_has_a_new_actor_and_keeps_its_bound_and_the_sweep() {
        let bound = Hlc::from_millis(60_000);
        let mut clock = ShardClock::new(ActorId::default(), bound);
        assert!(!clock.rewind(at(57_000)) && clock.may_keep_actor(), "the bound of a slow disk");
        clock.follow_sweep(Hlc::from_millis(2000));
        assert!(clock.rewind(at(1000)) && !clock.may_keep_actor());
        assert_eq!(clock.next_dot(at(1000)), Err(ClockError::TooFarAhead));
        assert_ne!(clock.next_dot(at(3000)).expect("the sweep has passed").actor, ActorId::default());
        assert_eq!((clock.is_rewound(), clock.latest(), clock.take_bound_to_append(at(3000))), (true, bound, None));
        assert!(clock.next_dot(at(60_000)).is_ok() && !clock.is_rewound());
    }

    #[test]
    fn a_slow_disk_gets_bounds_that_are_still_ahead_when_they_are_durable() {
        let after = |millis| Now { instant: Instant::from_millis(millis), wall: Hlc::from_millis(1000 + millis) };
        for sync_millis in [250, 450, 900] {
            let mut clock = ShardClock::new(ActorId::default(), Hlc::default());
            let mut millis = 0;
            for round in 0..20 {
                let bound = clock.take_bound_to_append(after(millis)).expect("each bound is followed by the next");
                millis += sync_millis;
                assert!(round < 2 || clock.next_dot(after(millis)).is_ok(), "{sync_millis} ms, round {round}");
                clock.raise_bound(bound, after(millis).instant);
            }
            assert_eq!(clock.has_slow_disk(after(millis).instant), 400 <= sync_millis);
            let bound = clock.take_bound_to_append(after(millis)).expect("the disk is still slow");
            clock.raise_bound(bound, after(millis + 1).instant);
            assert!(!clock.wants_renewal() && !clock.has_slow_disk(after(millis + 1).instant));
        }
    }
}
