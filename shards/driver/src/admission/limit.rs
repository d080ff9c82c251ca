//! The limit on the cost of started requests, which follows their latency as a TCP window follows the round-trip time.
//!
//! Time is divided into *rounds*. The signal of a round is the least latency of the requests that began and ended in it.
//! A burst, a contended key or one slow replica leaves that low; only a queue in front of every request raises it. By
//! Little's law, a change of the limit by `rate * time` changes the latency by `time`. So each round moves the limit by
//! the distance of the signal from its target.
//!
//! The target is [`QUEUEING_TARGET`] above the *base*, the latency without queues. Under lasting overload the base would
//! rise with the queue. So a congested shard uses its least limit for the first round of each period. The periods follow
//! the wall clock, because the queue at a replica empties only if all its coordinators pause together.

use core::time::Duration;

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::wire::reply::DataReply;

use super::Claim;
use super::limits::{
    BASE_MAX, BASE_PERIOD_SECONDS, DEADLINES_CHECKED_FROM, LIMIT_CALM, LIMIT_MIN, LIMIT_TRICKLE, QUEUEING_TARGET,
    ROUND_MAX, ROUND_MIN, TIME_NEEDED_MAX, WEIGHT_MAX,
};

#[derive(Debug)]
pub(super) struct AdaptiveLimit {
    cost_max: u32,
    /// The limit that applies: `cost_max`, or the least one while the base is measured.
    effective: u32,
    in_progress: u32,
    is_lifted: bool,
    /// The rounds that say nothing about `cost_max`: the one that measures the base, and the one in which queues refill.
    held_rounds: u8,
    round: Round,
    /// The least latency of the current period, and that of the previous one.
    base: [Duration; 2],
    period: u64,
    /// True if many requests were in progress in the last round, and all were slow.
    is_saturated: bool,
    /// The time that a write and a read should have left to be started.
    needed: [Duration; 2],
}

#[derive(Debug, Default)]
struct Round {
    begun: Instant,
    /// When the limit last changed in this round.
    trickled: Instant,
    peak: u32,
    ended_cost: u32,
    least_nanos: Option<u64>,
    /// The successful writes and reads: the sum of their latencies in nanoseconds, and their number.
    latencies: [(u64, u64); 2],
}

impl Default for AdaptiveLimit {
    fn default() -> AdaptiveLimit {
        AdaptiveLimit {
            cost_max: LIMIT_CALM,
            effective: LIMIT_CALM,
            in_progress: 0,
            is_lifted: false,
            held_rounds: 0,
            round: Round::default(),
            base: [BASE_MAX; 2],
            period: 0,
            is_saturated: false,
            needed: [Duration::ZERO; 2],
        }
    }
}

impl AdaptiveLimit {
    #[inline]
    pub(super) fn has_room(&self, claim: Claim) -> bool {
        self.in_progress + weight_of(claim) <= self.effective || self.is_lifted
    }

    #[inline]
    pub(super) fn on_start(&mut self, claim: Claim) {
        self.in_progress += weight_of(claim);
        self.round.peak = self.round.peak.max(self.in_progress);
    }

    #[inline]
    pub(super) fn on_reply(&mut self, claim: Claim, reply: &DataReply, timings: RequestTimings, now: Now) {
        self.in_progress = self.in_progress.saturating_sub(weight_of(claim));
        // A request that is answered in the turn in which it began has waited for neither disk nor peer.
        let nanos = timings.answered.0.saturating_sub(timings.begun.0);
        let is_read = match reply {
            _ if nanos == 0 => return,
            DataReply::Refused { .. } | DataReply::Unknown { .. } => return,
            DataReply::Found { .. }
            | DataReply::NotFound { .. }
            | DataReply::Watched { .. }
            | DataReply::Keys { .. } => true,
            DataReply::Stored { .. }
            | DataReply::Changed { .. }
            | DataReply::Conflict { .. }
            | DataReply::Edited { .. } => false,
        };
        let round = &mut self.round;
        round.ended_cost += weight_of(claim);
        let (sum, count) = &mut round.latencies[usize::from(is_read)];
        *sum += nanos;
        *count += 1;
        if round.begun <= timings.begun {
            let least = round.least_nanos.map_or(nanos, |least| least.min(nanos));
            round.least_nanos = Some(least);
            if round.begun + ROUND_MIN <= now.instant {
                self.end_round(Duration::from_nanos(least), now);
            }
        }
    }

    /// Ends a round that no reply has ended, or lets a few more requests start.
    pub(super) fn tick(&mut self, now: Now) {
        if now.instant < self.round.trickled + ROUND_MAX {
            return;
        }
        if let Some(least) = self.round.least_nanos {
            return self.end_round(Duration::from_nanos(least), now);
        }
        self.round.trickled = now.instant;
        if self.in_progress == 0 {
            self.needed = [Duration::ZERO; 2];
            self.is_saturated = false;
            self.set(self.cost_max.saturating_mul(2).min(LIMIT_CALM));
            self.begin_round(now.instant);
        } else if self.effective < self.in_progress + WEIGHT_MAX {
            self.effective = self.effective.max(self.in_progress.min(self.cost_max)) + LIMIT_TRICKLE;
            self.cost_max = self.cost_max.max(self.effective);
        }
    }

    pub(super) fn lift(&mut self) {
        self.is_lifted = true;
    }

    pub(super) fn cost_max(&self) -> u32 {
        self.cost_max
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.is_saturated
    }

    pub(super) fn in_progress(&self) -> u32 {
        self.in_progress
    }

    /// The time that a request should have left when it starts. It is zero unless many requests are in progress.
    #[inline]
    pub(super) fn time_needed(&self, is_read: bool) -> Duration {
        self.needed[usize::from(is_read)]
    }

    #[inline(never)]
    fn end_round(&mut self, least: Duration, now: Now) {
        let period = now.wall.millis() / (1000 * BASE_PERIOD_SECONDS);
        let is_new_period = core::mem::replace(&mut self.period, period) != period;
        if is_new_period {
            self.base = [BASE_MAX, self.base[0]];
        }
        self.base[0] = self.base[0].min(least);
        self.set(if self.held_rounds == 0 { self.adapted(least, now.instant) } else { self.cost_max });
        self.held_rounds = self.held_rounds.saturating_sub(1);
        if is_new_period && QUEUEING_TARGET <= least {
            self.effective = LIMIT_MIN;
            self.held_rounds = 2;
        }
        // A congested shard has other requests to start, so a wider margin costs it nothing.
        let margin: u32 = if least < QUEUEING_TARGET / 2 { 2 } else { 4 };
        self.is_saturated = LIMIT_MIN / 2 <= self.round.peak && QUEUEING_TARGET / 2 <= least;
        let is_busy = DEADLINES_CHECKED_FROM <= self.round.peak;
        self.needed = self.round.latencies.map(|(sum, count)| match sum.checked_div(count) {
            Some(mean) if is_busy => (margin * Duration::from_nanos(mean)).min(TIME_NEEDED_MAX),
            Some(_) | None => Duration::ZERO,
        });
        self.begin_round(now.instant);
    }

    /// The limit after a round with the signal `least`.
    fn adapted(&self, least: Duration, now: Instant) -> u32 {
        let Round { begun, peak, ended_cost, .. } = self.round;
        let target = self.base[0].min(self.base[1]) + QUEUEING_TARGET;
        let cost_in =
            |time: Duration| (u128::from(ended_cost) * time.as_nanos() / (now - begun).as_nanos().max(1)) as u32;
        let used = peak.min(self.cost_max);
        let Some(spare) = target.checked_sub(least) else { return used.saturating_sub(cost_in(least - target)) };
        if used + WEIGHT_MAX <= self.cost_max {
            return (used + cost_in(spare)).max((self.cost_max + cost_in(spare).max(LIMIT_TRICKLE)).min(LIMIT_CALM));
        }
        // Requests that wait for an unreachable replica fill the limit, and add nothing to the rate.
        let stuck = used.saturating_sub(2 * cost_in(target));
        self.cost_max + cost_in(spare).max(stuck)
    }

    fn set(&mut self, cost_max: u32) {
        self.cost_max = cost_max.max(LIMIT_MIN);
        self.effective = self.cost_max;
    }

    fn begin_round(&mut self, now: Instant) {
        self.round = Round { begun: now, trickled: now, peak: self.in_progress, ..Round::default() };
    }
}

/// The part of the limit that a request takes.
#[inline]
fn weight_of(claim: Claim) -> u32 {
    claim.cost.min(WEIGHT_MAX)
}
