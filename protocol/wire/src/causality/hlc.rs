//! A hybrid logical clock. It follows the wall clock while that moves forward, and otherwise increments its last
//! timestamp, so that it respects causality.
//!
//! The clock has two limits. It never runs further ahead of the wall clock than the cluster tolerates. It also never
//! passes an upper bound that is stored on disk: after a restart it continues from that bound, so that no timestamp is
//! issued twice.
//!
//! This module does no I/O: the current time is an argument, and the caller writes the bound to the log.

use crate::encoding::newtypes;
use crate::limits::{CLOCK_SKEW_MAX, HLC_BOUND_AHEAD};
use crate::now::Now;
use crate::planted::{Planted, is_planted};
use core::time::Duration;

/// Number of low bits of a timestamp that hold the fraction of a millisecond.
const FRACTION_BITS: u32 = 16;
const MILLI_NANOS: u32 = 1_000_000;
/// The last millisecond that fits into 48 bits.
const MILLIS_MAX: u64 = u64::MAX >> FRACTION_BITS;

/// A hybrid logical timestamp: Unix time in units of 2^-16 ms (15 ns). The upper 48 bits are whole milliseconds.
///
/// The unit is fine enough to order two successive writes correctly, even on different nodes, if their clocks agree.
/// While the wall clock does not advance, each tick adds one unit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Hlc(pub u64);

newtypes!(Hlc);

impl Hlc {
    /// The timestamp at the start of the Unix millisecond `millis`. Values that exceed 48 bits (the year 10889)
    /// saturate.
    #[inline]
    pub fn from_millis(millis: u64) -> Hlc {
        Hlc(millis.min(MILLIS_MAX) << FRACTION_BITS)
    }

    /// The time `since_epoch` after the Unix epoch.
    pub fn from_unix(since_epoch: Duration) -> Hlc {
        let whole = Hlc::from_millis(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX));
        let nanos = u64::from(since_epoch.subsec_nanos() % MILLI_NANOS);
        Hlc(whole.0 + (nanos << FRACTION_BITS) / u64::from(MILLI_NANOS))
    }

    /// Returns the expiry time `ttl` after this time, rounded up to a whole millisecond. Returns `None`, meaning that
    /// the value never expires, if the milliseconds exceed 48 bits.
    #[inline]
    pub fn expiry_after(self, ttl: Duration) -> Option<Hlc> {
        let millis = u64::try_from(ttl.as_nanos().div_ceil(MILLI_NANOS.into())).unwrap_or(u64::MAX);
        let expiry = millis.saturating_add(self.0.div_ceil(1 << FRACTION_BITS));
        Hlc::is_expiry(expiry).then(|| Hlc::from_millis(expiry))
    }

    /// True if `millis` is a valid expiry time: not 0, and within 48 bits.
    #[inline]
    pub(crate) fn is_expiry(millis: u64) -> bool {
        (1..=MILLIS_MAX).contains(&millis)
    }

    #[inline]
    pub fn millis(self) -> u64 {
        self.0 >> FRACTION_BITS
    }

    /// The whole seconds from this time until `later`; 0 if that is earlier.
    #[inline]
    pub fn seconds_until(self, later: Hlc) -> u64 {
        later.millis().saturating_sub(self.millis()) / 1000
    }

    /// Subtracts the duration `earlier`, saturating at zero.
    #[inline]
    pub fn minus(self, earlier: Duration) -> Hlc {
        Hlc(self.0.saturating_sub(Hlc::from_millis(earlier.as_millis() as u64).0))
    }

    /// Adds the whole milliseconds of `later`, saturating at the largest time.
    #[inline]
    pub fn plus(self, later: Duration) -> Hlc {
        Hlc(self.0.saturating_add(Hlc::from_millis(later.as_millis() as u64).0))
    }
}

/// Why the clock cannot issue a timestamp. The clock is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockError {
    /// An observed time is too far ahead of this node's wall clock, or the wall clock was set back. A retry may succeed
    /// on another node, or here once the wall clock has caught up.
    TooFarAhead,
    /// The clock has reached the upper bound that is stored on disk. The caller must first persist a higher bound,
    /// which [`HybridClock::bound_wanted`] returns.
    BoundReached,
}

/// The hybrid logical clock of one shard.
#[derive(Clone, Debug)]
pub struct HybridClock {
    /// The latest timestamp that this clock has issued or observed.
    last: Hlc,
    /// The clock issues only later timestamps. Unlike `last`, it can decrease.
    floor: Hlc,
    bound: Hlc,
    /// Extra time by which each new upper bound of the clock is set further ahead. On a slow disk, it keeps the bound
    /// from being outdated by the time it is durable.
    lead: Duration,
}

impl HybridClock {
    /// Creates a clock that starts at `bound`, the upper bound recovered from disk. No timestamp issued before the
    /// restart is later than it.
    pub fn new(bound: Hlc) -> HybridClock {
        let last = if is_planted(Planted::HlcBackwards) { Hlc::default() } else { bound };
        HybridClock { last, floor: Hlc::default(), bound, lead: Duration::ZERO }
    }

    /// Issues a new timestamp. It is later than all timestamps issued or observed so far, and not earlier than the wall
    /// clock.
    ///
    /// Fails with `BoundReached` if the timestamp would exceed the upper bound stored on disk. Fails with `TooFarAhead`
    /// if it would be more than [`CLOCK_SKEW_MAX`] ahead of the wall clock, because peers would refuse it.
    #[inline]
    pub fn tick(&mut self, now: Now) -> Result<Hlc, ClockError> {
        let next = self.next(now);
        check_skew(now, next)?;
        // `next == self.last` means that the clock has saturated at the largest timestamp. Fail then too, because no
        // timestamp may be issued twice.
        if next > self.bound || next == self.last.max(self.floor) {
            return Err(ClockError::BoundReached);
        }
        self.last = next;
        Ok(next)
    }

    /// Advances the clock so that all future timestamps are later than `seen`. Fails, leaving the clock unchanged, if
    /// `seen` is more than [`CLOCK_SKEW_MAX`] ahead of the wall clock.
    ///
    /// Before a shard timestamps a put, it calls this for the stored object ([`EncodedObject::latest`]) and for the
    /// writer's causal context. Observed times are not persisted, so after a restart the clock may be behind them.
    ///
    /// [`EncodedObject::latest`]: crate::object::EncodedObject::latest
    #[inline]
    pub fn observe(&mut self, now: Now, seen: Hlc) -> Result<(), ClockError> {
        check_skew(now, seen)?;
        self.last = self.last.max(seen);
        Ok(())
    }

    /// Advances the clock so that all future timestamps are later than `seen`, without checking for clock skew. If
    /// `seen` is too far ahead, the clock issues no timestamps until the wall clock has caught up.
    #[inline]
    pub fn pass(&mut self, seen: Hlc) {
        self.last = self.last.max(seen);
    }

    /// Makes the clock issue only timestamps later than `floor`, in place of the previous floor.
    #[inline]
    pub fn set_floor(&mut self, floor: Hlc) {
        self.floor = floor;
    }

    /// Sets the clock back to `time`. It may then repeat timestamps, so the caller must change its actor.
    pub fn rewind(&mut self, time: Hlc) {
        self.last = time;
    }

    /// Returns a new, higher limit for the clock's timestamps if one is due. The caller must persist it. A new limit is
    /// due when the clock is close to the current one: within half of [`HLC_BOUND_AHEAD`], plus the margin for a slow
    /// disk. After a `BoundReached` error the result is always `Some`.
    #[inline]
    pub fn bound_wanted(&self, now: Now) -> Option<Hlc> {
        let next = self.next(now);
        // Cap the new bound at the tolerated clock skew, as `tick` does, so that a node that restarts at its bound can
        // write again after a millisecond.
        let wanted = next.plus(HLC_BOUND_AHEAD).min(latest_tolerated(now)).plus(self.lead);
        let is_low = self.bound < next.plus(HLC_BOUND_AHEAD / 2 + self.lead);
        // When the clock runs almost as far ahead as tolerated, `wanted` grows only slightly with each put. Raise the
        // persisted bound only if the increase is worth a log record.
        let is_worth_it = self.bound < next || self.bound.plus(HLC_BOUND_AHEAD / 4) <= wanted;
        (is_low && is_worth_it && self.bound < wanted).then_some(wanted)
    }

    /// Sets an extra margin for a slow disk. The margin is added to each future timestamp limit that the clock asks to
    /// have persisted. Issued timestamps still stay within [`CLOCK_SKEW_MAX`] of the wall clock.
    pub fn set_lead(&mut self, lead: Duration) {
        self.lead = lead;
    }

    /// Would every tick fail because the clock is too far ahead of the wall clock?
    #[inline]
    pub fn is_ahead(&self, now: Now) -> bool {
        check_skew(now, self.next(now)).is_err()
    }

    /// The latest timestamp that this clock has issued or observed.
    #[inline]
    pub fn last(&self) -> Hlc {
        self.last
    }

    /// The clock's upper bound, as stored on disk. The clock issues no later timestamp.
    #[inline]
    pub fn bound(&self) -> Hlc {
        self.bound
    }

    /// Raises the clock's upper bound to `bound`, which must be durable.
    #[inline]
    pub fn raise_bound(&mut self, bound: Hlc) {
        self.bound = self.bound.max(bound);
    }

    #[inline]
    fn next(&self, now: Now) -> Hlc {
        let wall = now.wall;
        Hlc(self.last.max(self.floor).0.saturating_add(1)).max(wall)
    }
}

#[inline]
fn latest_tolerated(now: Now) -> Hlc {
    now.wall.plus(CLOCK_SKEW_MAX)
}

#[inline]
fn check_skew(now: Now, time: Hlc) -> Result<(), ClockError> {
    if time <= latest_tolerated(now) { Ok(()) } else { Err(ClockError::TooFarAhead) }
}

// These assertions ensure that `bound_wanted` returns a bound above the next timestamp. Otherwise the clock could not
// recover from a `BoundReached` error.
const _: () = assert!(HLC_BOUND_AHEAD.as_millis() < CLOCK_SKEW_MAX.as_millis());
const _: () = assert!(HLC_BOUND_AHEAD.as_millis() >= 4);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall_millis: u64) -> Now {
        Now { wall: Hlc::from_millis(wall_millis), ..Now::default() }
    }

    /// Raises the bound whenever the clock asks for it, as the core does.
    fn tick(clock: &mut HybridClock, wall_millis: u64) -> Result<Hlc, ClockError> {
        if let Some(bound) = clock.bound_wanted(at(wall_millis)) {
            clock.raise_bound(bound);
        }
        clock.tick(at(wall_millis))
    }

    #[test]
    fn the_clock_follows_the_wall_and_counts_on_where_that_stands_still() {
        let mut clock = HybridClock::new(Hlc::default());
        assert_eq!(tick(&mut clock, 1000), Ok(Hlc::from_millis(1000)));
        assert_eq!(tick(&mut clock, 1000), Ok(Hlc(Hlc::from_millis(1000).0 + 1)));
        assert_eq!(tick(&mut clock, 1001), Ok(Hlc::from_millis(1001)));
    }

    #[test]
    fn writes_of_one_millisecond_at_two_nodes_are_ordered_by_the_time_between_them() {
        let at = |micros| Now { wall: Hlc::from_unix(Duration::from_micros(micros)), ..Now::default() };
        let [mut first, mut second] = [HybridClock::new(Hlc::from_millis(2)), HybridClock::new(Hlc::from_millis(2))];
        for clock in [&mut first, &mut second] {
            clock.raise_bound(Hlc::from_millis(9));
        }
        // The first node is busy, and has returned other times in the same millisecond.
        let busy = (0..50).map(|_| first.tick(at(5_200)).expect("below the bound")).last().expect("fifty");
        let later = second.tick(at(5_201)).expect("below the bound");
        assert!(busy < later && later.millis() == 5, "{busy:?} {later:?}");
    }

    #[test]
    fn nothing_expires_early_and_a_time_that_no_clock_shows_is_never() {
        let now = Hlc::from_millis(1000);
        let expiry = |ttl: Duration| now.expiry_after(ttl).map(Hlc::millis);
        assert_eq!(expiry(Duration::from_millis(5)), Some(1005));
        assert_eq!(expiry(Duration::from_micros(1)), Some(1001));
        assert_eq!(Hlc(now.0 + 1).expiry_after(Duration::from_millis(5)), Some(Hlc::from_millis(1006)));
        assert_eq!(expiry(Duration::from_millis(MILLIS_MAX - 1000)), Some(MILLIS_MAX));
        assert_eq!(expiry(Duration::from_millis(MILLIS_MAX - 999)), None);
        assert_eq!((expiry(Duration::from_millis(u64::MAX)), expiry(Duration::MAX)), (None, None));
    }

    #[test]
    fn a_wall_clock_set_back_a_little_does_not_take_the_clock_back() {
        let mut clock = HybridClock::new(Hlc::default());
        let before = tick(&mut clock, 10_000).expect("in bounds");
        assert_eq!(tick(&mut clock, 9_600), Ok(Hlc(before.0 + 1)));
    }

    #[test]
    fn a_wall_clock_set_back_far_stops_the_writes_until_it_catches_up() {
        let mut clock = HybridClock::new(Hlc::default());
        let before = tick(&mut clock, 60_000).expect("in bounds");
        assert_eq!(tick(&mut clock, 10_000), Err(ClockError::TooFarAhead));
        assert!(tick(&mut clock, 59_501).expect("within the skew") > before);
    }

    #[test]
    fn a_count_carries_into_the_milliseconds() {
        let mut clock = HybridClock::new(Hlc::default());
        clock.observe(at(5), Hlc(Hlc::from_millis(6).0 - 1)).expect("near");
        assert_eq!(tick(&mut clock, 5), Ok(Hlc::from_millis(6)));
    }

    #[test]
    fn no_time_passes_the_durable_bound() {
        let mut clock = HybridClock::new(Hlc::default());
        assert_eq!(clock.tick(at(1000)), Err(ClockError::BoundReached));
        let bound = clock.bound_wanted(at(1000)).expect("nothing is left");
        clock.raise_bound(bound);
        assert_eq!(clock.bound_wanted(at(1000)), None, "all of it is left");
        assert_eq!(clock.bound_wanted(at(1150)), None, "more than half is left");
        assert!(clock.bound_wanted(at(1250)).is_some(), "less than half is left");
        assert_eq!(clock.tick(at(1401)), Err(ClockError::BoundReached));
        assert_eq!(clock.tick(at(1399)), Ok(Hlc::from_millis(1399)));
    }

    #[test]
    fn the_next_life_starts_after_every_time_of_this_one_and_can_write_soon() {
        let mut clock = HybridClock::new(Hlc::default());
        // Nearly the largest distance from the wall clock.
        clock.observe(at(1000), Hlc::from_millis(1499)).expect("just within the skew");
        let last = tick(&mut clock, 1000).expect("just within the skew");
        let mut reborn = HybridClock::new(clock.bound);
        let first = tick(&mut reborn, 1001).expect("the bound is no further ahead than the skew");
        assert!(last < first);
    }

    #[test]
    fn what_was_observed_comes_before_what_is_given() {
        let mut clock = HybridClock::new(Hlc::default());
        let seen = Hlc(Hlc::from_millis(1300).0 + 7);
        assert_eq!(clock.observe(at(1000), seen), Ok(()));
        assert_eq!(tick(&mut clock, 1000), Ok(Hlc(seen.0 + 1)));
    }

    #[test]
    fn a_time_from_the_far_future_is_refused_and_leaves_no_trace() {
        let mut clock = HybridClock::new(Hlc::default());
        let seen = Hlc::from_millis(1501);
        assert_eq!(clock.observe(at(1000), seen), Err(ClockError::TooFarAhead));
        assert_eq!(tick(&mut clock, 1000), Ok(Hlc::from_millis(1000)));
    }

    #[test]
    fn at_the_end_of_time_the_clock_stops_rather_than_repeat_itself() {
        let mut clock = HybridClock::new(Hlc(u64::MAX - 1));
        assert_eq!(tick(&mut clock, u64::MAX), Ok(Hlc(u64::MAX)));
        assert_eq!(tick(&mut clock, u64::MAX), Err(ClockError::BoundReached));
    }
}
