//! The two rules that keep a request from waiting for a late node. Coordinators and clients share them.
//!
//! 1. **Hedging** ([`HedgePolicy`]). A get without an answer after the *hedge delay* is sent to another node as well.
//!    A write is never hedged, because both nodes would execute it.
//! 2. **Overdue nodes come last** ([`Lateness`]). A node is overdue while its oldest unanswered get is older than the
//!    hedge delay, or its oldest unanswered write is older than [`WRITE_OVERDUE_AFTER`]. The answer or a closed
//!    connection ends that, so a recovered node needs no probe.

use core::time::Duration;
use std::collections::VecDeque;

use crate::limits::{
    HEDGE_DELAY_MAX, HEDGE_DELAY_MIN, HEDGE_SAMPLES, READ_HEDGES_SAVED_MAX, UNANSWERED_GROUPS_MAX, WRITE_OVERDUE_AFTER,
};
use crate::now::Instant;
use crate::remedy_budget::RemedyBudget;

/// The resolution of the latency histogram and of the times of unanswered requests.
const STEP: Duration = Duration::from_micros(250);
/// The buckets reach up to the latency at which the delay has its maximum. The last one takes all slower gets.
const BUCKETS: usize = (HEDGE_DELAY_MAX.as_micros() / 2 / STEP.as_micros()) as usize;

/// The hedge delay and the budget for hedges.
///
/// A coordinator's delay is twice the 90th percentile of recent gets, between [`HEDGE_DELAY_MIN`] and
/// [`HEDGE_DELAY_MAX`]. A higher percentile would grow to the length of the stalls that hedging is meant to hide.
///
/// If the whole cluster is slow, hedges only add load. So they have a [`RemedyBudget`]. A useful hedge is
/// refunded, which lets all gets bypass a single slow node.
#[derive(Clone, Debug)]
pub struct HedgePolicy {
    /// The delay as a multiple of a coordinator's.
    scale: u32,
    delay: Duration,
    budget: RemedyBudget<READ_HEDGES_SAVED_MAX>,
    /// A histogram of the latencies of recent gets.
    latencies: [u32; BUCKETS],
    /// The gets since the delay was computed.
    samples: u32,
}

impl HedgePolicy {
    pub fn for_coordinator() -> HedgePolicy {
        HedgePolicy::scaled(1)
    }

    /// A client waits twice as long, so that the coordinator's own hedge comes first.
    pub fn for_client() -> HedgePolicy {
        HedgePolicy::scaled(2)
    }

    #[inline]
    fn scaled(scale: u32) -> HedgePolicy {
        HedgePolicy {
            scale,
            delay: HEDGE_DELAY_MAX * scale,
            budget: RemedyBudget::default(),
            latencies: [0; BUCKETS],
            samples: 0,
        }
    }

    /// The time after which a get is hedged.
    #[inline]
    pub fn delay(&self) -> Duration {
        self.delay
    }

    /// Takes one hedge from the budget. Returns false if the budget is too low: the get then tries again when it has
    /// waited twice as long.
    #[inline]
    pub fn spend(&mut self) -> bool {
        self.budget.spend()
    }

    /// Returns a useful hedge to the budget: the get has completed while a node asked earlier had not answered.
    #[inline]
    pub fn refund(&mut self) {
        self.budget.refund();
    }

    /// Records the latency of a get that has completed.
    #[inline]
    pub fn note(&mut self, latency: Duration) {
        self.budget.earn();
        let bucket = latency.min(HEDGE_DELAY_MAX).subsec_nanos() / STEP.subsec_nanos();
        self.latencies[(bucket as usize).min(BUCKETS - 1)] += 1;
        self.samples += 1;
        if self.samples == HEDGE_SAMPLES {
            self.compute_delay();
        }
    }

    /// Computes the delay from the histogram, and halves the weight of its samples.
    fn compute_delay(&mut self) {
        let mut slower = self.latencies.iter().sum::<u32>() / 10;
        let mut bucket = BUCKETS - 1;
        while 0 < bucket && self.latencies[bucket] <= slower {
            slower -= self.latencies[bucket];
            bucket -= 1;
        }
        let p90 = STEP * (bucket as u32 + 1);
        self.delay = (2 * p90).clamp(HEDGE_DELAY_MIN, HEDGE_DELAY_MAX) * self.scale;
        self.latencies.iter_mut().for_each(|count| *count /= 2);
        self.samples = 0;
    }
}

/// The kinds of requests whose answers are due after different times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Awaited {
    Get,
    /// A write waits for disks, and so takes longer than a get.
    Write,
}

/// The requests that one node, connection or disk has not answered.
///
/// The owner reports each request once when it is sent and once when its answer arrives, also if the caller has given
/// up meanwhile. An answer counts for the oldest request of its kind. So one slow request among many quick ones does
/// not make a node overdue, and a request needs no identity here.
#[derive(Clone, Debug, Default)]
pub struct Lateness {
    gets: Unanswered,
    writes: Unanswered,
}

/// Groups of requests that were sent at about the same time, oldest first: the time and the number of each.
#[derive(Clone, Debug, Default)]
struct Unanswered(VecDeque<(Instant, u32)>);

impl Lateness {
    #[inline]
    pub fn on_request(&mut self, kind: Awaited, now: Instant) {
        let groups = &mut self.unanswered(kind).0;
        let is_full = UNANSWERED_GROUPS_MAX <= groups.len();
        match groups.back_mut() {
            Some((sent, count)) if is_full || now.0 < sent.0 + u64::from(STEP.subsec_nanos()) => {
                *count = count.saturating_add(1);
            }
            Some(_) | None => groups.push_back((now, 1)),
        }
    }

    #[inline]
    pub fn on_answer(&mut self, kind: Awaited) {
        let groups = &mut self.unanswered(kind).0;
        match groups.front_mut() {
            Some((_, count @ 2..)) => *count -= 1,
            Some(_) | None => drop(groups.pop_front()),
        }
    }

    /// Forgets all requests, because their connection has closed.
    #[inline]
    pub fn clear(&mut self) {
        self.gets.0.clear();
        self.writes.0.clear();
    }

    /// Forgets the requests that were sent before `time`. For an owner whose requests or answers can get lost.
    #[inline]
    pub fn forget_before(&mut self, time: Instant) {
        for Unanswered(groups) in [&mut self.gets, &mut self.writes] {
            while groups.front().is_some_and(|(sent, _)| *sent < time) {
                groups.pop_front();
            }
        }
    }

    /// How long the most overdue answer has been due, given the hedge delay; zero if none is. Of several nodes, a
    /// request goes to the first one with the least value.
    #[inline]
    pub fn overdue_by(&self, now: Instant, delay: Duration) -> Duration {
        self.gets.overdue_by(now, delay).max(self.writes.overdue_by(now, WRITE_OVERDUE_AFTER))
    }

    #[inline]
    fn unanswered(&mut self, kind: Awaited) -> &mut Unanswered {
        match kind {
            Awaited::Get => &mut self.gets,
            Awaited::Write => &mut self.writes,
        }
    }
}

impl Unanswered {
    #[inline]
    fn overdue_by(&self, now: Instant, due_after: Duration) -> Duration {
        self.0.front().map_or(Duration::ZERO, |(sent, _)| now - (*sent + due_after))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::READS_PER_HEDGE;

    const DELAY: Duration = Duration::from_millis(2);

    fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    fn delay_after(mut policy: HedgePolicy, latency_micros: impl Fn(u32) -> u64) -> Duration {
        (0..8 * HEDGE_SAMPLES).for_each(|get| policy.note(Duration::from_micros(latency_micros(get))));
        policy.delay()
    }

    #[test]
    fn stalls_of_one_get_in_twenty_do_not_lengthen_the_delay() {
        let latency = |get| if get % 20 == 0 { 15_000 } else { 700 };
        assert_eq!(delay_after(HedgePolicy::for_coordinator(), latency), Duration::from_micros(1500));
        assert_eq!(delay_after(HedgePolicy::for_client(), latency), Duration::from_micros(3000));
    }

    #[test]
    fn the_delay_follows_recent_gets_within_its_bounds() {
        let quick_then_slow = |get| if get < 7 * HEDGE_SAMPLES { 0 } else { 90_000 };
        assert_eq!(delay_after(HedgePolicy::for_coordinator(), quick_then_slow), HEDGE_DELAY_MAX);
        let slow_then_quick = |get| if get < 4 * HEDGE_SAMPLES { 90_000 } else { 0 };
        assert_eq!(delay_after(HedgePolicy::for_coordinator(), slow_then_quick), HEDGE_DELAY_MIN);
    }

    #[test]
    fn useless_hedges_stay_within_the_budget_and_useful_ones_are_free() {
        let mut policy = HedgePolicy::for_coordinator();
        assert_eq!((0..1000).filter(|_| policy.spend()).count() as u32, READ_HEDGES_SAVED_MAX);
        (0..READS_PER_HEDGE).for_each(|_| policy.note(DELAY));
        for _ in 0..1000 {
            assert!(policy.spend() && !policy.spend());
            policy.refund();
        }
    }

    #[test]
    fn a_node_is_overdue_from_the_delay_until_its_answer() {
        let mut node = Lateness::default();
        node.on_request(Awaited::Get, at(10));
        node.on_request(Awaited::Get, at(14));
        assert_eq!(node.overdue_by(at(12), DELAY), Duration::ZERO);
        assert_eq!(node.overdue_by(at(15), DELAY), Duration::from_millis(3));
        node.on_answer(Awaited::Get);
        assert_eq!(node.overdue_by(at(15), DELAY), Duration::ZERO);
        node.clear();
        node.on_answer(Awaited::Get);
        assert_eq!(node.overdue_by(at(9000), DELAY), Duration::ZERO);
    }

    #[test]
    fn answers_to_gets_do_not_excuse_a_write() {
        let mut node = Lateness::default();
        node.on_request(Awaited::Write, at(0));
        node.on_request(Awaited::Get, at(1));
        node.on_answer(Awaited::Get);
        assert_eq!(node.overdue_by(at(0) + WRITE_OVERDUE_AFTER, DELAY), Duration::ZERO);
        assert_eq!(node.overdue_by(at(7) + WRITE_OVERDUE_AFTER, DELAY), Duration::from_millis(7));
        node.forget_before(at(1));
        assert_eq!(node.overdue_by(at(9000), DELAY), Duration::ZERO);
    }

    #[test]
    fn a_silent_node_takes_bounded_memory_and_each_request_counts() {
        let mut node = Lateness::default();
        (0..10_000).for_each(|millis| node.on_request(Awaited::Get, at(millis)));
        assert_eq!(node.gets.0.len(), UNANSWERED_GROUPS_MAX);
        (1..10_000).for_each(|_| node.on_answer(Awaited::Get));
        assert!(!node.overdue_by(at(20_000), DELAY).is_zero());
        node.on_answer(Awaited::Get);
        assert!(node.overdue_by(at(20_000), DELAY).is_zero());
    }
}
