//! The rate limiter of one user on one shard: a token bucket for requests, and one for bytes.
//!
//! The rates of a user's buckets on all shards add up to the quota ([`crate::cluster::quotas`]):
//!
//! - At or above the quota, a shard's rate is its share of the demand.
//! - Below it, a shard gets its demand and a part of the rest. Its bucket saves up to a second of the whole quota, which
//!   admits a new load until the other shards have heard of it.
//!
//! A request is admitted while the balance is positive, and may overdraw it. So a batch or a value that exceeds a
//! second's quota is admitted whole. The debt counts as demand, so that the shard repays it with most of the quota.
//!
//! The items of a batch that exceed the balance are a *loan*. Further batches wait until it is repaid, but single requests
//! get a part of the rate meanwhile, because the renewal of a lock may be among them.

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_protocol::topology::UserQuota;
use rondo_protocol::wire::quota::{QuotaDemand, QuotaRefusal};

use super::stats::usage::Usage;

/// The time for which a bucket saves while the demand exceeds the quota, in seconds. It covers the delay of a refusal.
const SAVED_WHEN_OVER: f64 = 0.2;
/// How long the demand must exceed the quota until a bucket loses its savings. A shorter burst may spend them.
const BURST: Duration = Duration::from_millis(800);
/// The part of an unused quota that goes to the shards with demand. All shards share the rest.
const SPARE_BY_DEMAND: f64 = 0.75;
/// The part of the rate that repays a loan.
const REPAID: f64 = 0.75;
/// The weight of one reply in the expected size of the next.
const FOUND_WEIGHT: f64 = 0.25;
/// The units of a [`QuotaDemand`] in a request or a byte a second.
const DEMAND_UNITS: f64 = 1000.0;

#[derive(Debug)]
pub(super) struct Limiter {
    /// For requests and for bytes.
    buckets: [Bucket; 2],
    /// The number of shards in the cluster.
    shards: f64,
    refilled_at: Instant,
    demand: [f64; 2],
    /// The usage up to the last measurement of the demand, and its time.
    measured: (Usage, Instant),
    /// The mean bytes of an admitted request with its reply.
    request_bytes: f64,
    /// The expected bytes of the reply to a get. Without them a whole pipeline would be admitted before its first reply
    /// is charged.
    found_bytes: f64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    /// The quota of the cluster; 0 if there is no limit.
    quota: f64,
    rate: f64,
    depth: f64,
    balance: f64,
    loan: f64,
    over_since: Option<Instant>,
}

impl Bucket {
    fn debt(&self) -> f64 {
        (-self.balance).max(0.0)
    }
}

impl Limiter {
    pub(super) fn new(usage: Usage, now: Instant) -> Limiter {
        Limiter {
            buckets: Default::default(),
            shards: 1.0,
            refilled_at: now,
            demand: [0.0; 2],
            measured: (usage, now),
            request_bytes: 0.0,
            found_bytes: 0.0,
        }
    }

    /// Sets the quota and the number of shards in the cluster. A bucket whose quota changes starts full.
    pub(super) fn set_quota(&mut self, quota: &UserQuota, shards: usize) {
        self.shards = shards as f64;
        for (bucket, quota) in self.buckets.iter_mut().zip([quota.requests_per_second, quota.bytes_per_second]) {
            let quota = quota as f64;
            if bucket.quota != quota {
                *bucket =
                    Bucket { quota, rate: quota / self.shards, depth: quota, balance: quota, ..Bucket::default() };
            }
        }
    }

    /// The number of requests that are admitted now. If it is 0, returns the refusal instead. `gets` are the unanswered
    /// gets ahead of the request on its connection.
    pub(super) fn allowance(&mut self, gets: usize, now: Instant) -> Result<usize, QuotaRefusal> {
        self.refill(now);
        let costs = [(1.0, 0.0), (self.found_bytes, self.found_bytes * gets as f64)];
        let limited = || self.buckets.iter().zip(costs).filter(|(bucket, _)| bucket.quota != 0.0);
        // Expected replies may turn out small, so the delay is for the debt alone.
        let overdrawn = limited().filter(|(bucket, (_, expected))| bucket.balance <= *expected);
        if let Some(seconds) = overdrawn.map(|(bucket, _)| bucket.debt() / bucket.rate).reduce(f64::max) {
            return Err(refusal_for(seconds));
        }
        let counts = limited().map(|(bucket, (cost, expected))| ((bucket.balance - expected) / cost).ceil() as usize);
        Ok(counts.min().unwrap_or(usize::MAX))
    }

    /// Admits all `items` of a batch or none, and charges them.
    pub(super) fn admit_batch(&mut self, items: usize, gets: usize, now: Instant) -> Result<(), QuotaRefusal> {
        self.allowance(gets, now)?;
        let bucket = &mut self.buckets[0];
        if 0.0 < bucket.loan {
            return Err(refusal_for(bucket.loan / bucket.rate));
        }
        if bucket.quota != 0.0 {
            let paid = bucket.balance.min(items as f64);
            (bucket.balance, bucket.loan) = (bucket.balance - paid, items as f64 - paid);
        }
        Ok(())
    }

    /// Takes back the charge for an item that [`Limiter::admit_batch`] has charged already.
    pub(super) fn refund_item(&mut self) {
        self.buckets[0].balance += 1.0;
    }

    pub(super) fn charge(&mut self, requests: u64, bytes: u64) {
        self.buckets[0].balance -= requests as f64;
        self.buckets[1].balance -= bytes as f64;
    }

    /// Notes the size of the reply to a get.
    pub(super) fn note_found(&mut self, bytes: u64) {
        self.found_bytes += FOUND_WEIGHT * (bytes as f64 - self.found_bytes);
    }

    /// Measures the demand, given the user's total usage on this shard. `waiting` is the number of connections that
    /// wait for the quota.
    pub(super) fn take_demand(&mut self, total: Usage, waiting: usize, now: Instant) -> QuotaDemand {
        let (before, since) = core::mem::replace(&mut self.measured, (total, now));
        let (usage, seconds) = (total.since(before), (now - since).as_secs_f64().max(0.001));
        if usage.admitted() != 0 {
            self.request_bytes = usage.bytes as f64 / usage.admitted() as f64;
        }
        // A client that waits sends nothing more. It counts like one that paces itself, and sends twice its share.
        let unsent = if waiting == 0 && usage.delayed == 0 { 0 } else { usage.admitted() + waiting as u64 };
        let bytes = usage.bytes as f64 + (usage.over_quota + unsent) as f64 * self.request_bytes.max(1.0);
        for (demand, count) in self.demand.iter_mut().zip([(usage.requests + unsent) as f64, bytes]) {
            *demand = (*demand + count / seconds) / 2.0;
        }
        self.refill(now);
        [0, 1].map(|index| {
            let bucket = self.buckets[index];
            (self.demand[index].max((bucket.debt() + bucket.loan).min(bucket.quota)) * DEMAND_UNITS) as u64
        })
    }

    /// Sets the rates, given the demand at this shard and in the whole cluster.
    pub(super) fn set_share(&mut self, (own, all): (QuotaDemand, QuotaDemand), now: Instant) {
        self.refill(now);
        for (index, bucket) in self.buckets.iter_mut().enumerate() {
            let [own, all] = [own[index], all[index]].map(|demand| demand as f64 / DEMAND_UNITS);
            let (quota, even) = (bucket.quota, 1.0 / self.shards);
            let share = if all == 0.0 { even } else { own / all };
            bucket.over_since = (quota <= all).then(|| bucket.over_since.unwrap_or(now));
            bucket.rate = match bucket.over_since {
                Some(_) => quota * share,
                None => own + (quota - all) * (SPARE_BY_DEMAND * share + (1.0 - SPARE_BY_DEMAND) * even),
            };
            // A bucket of two requests loses no tokens while it waits for the next one.
            let least = 2.0 * [1.0, self.request_bytes][index];
            let has_lasted = bucket.over_since.is_some_and(|since| BURST <= now - since);
            bucket.depth = if has_lasted { (bucket.rate * SAVED_WHEN_OVER).max(least).min(quota) } else { quota };
        }
    }

    fn refill(&mut self, now: Instant) {
        let seconds = (now - core::mem::replace(&mut self.refilled_at, now)).as_secs_f64();
        for bucket in &mut self.buckets {
            let gained = bucket.rate * seconds;
            // While it has a loan, a bucket saves for one request alone.
            let repaid = bucket.loan.min((REPAID * gained).max(bucket.balance + gained - 1.0));
            bucket.loan -= repaid;
            bucket.balance = (bucket.balance + gained - repaid).min(bucket.depth);
        }
    }
}

fn refusal_for(seconds: f64) -> QuotaRefusal {
    let after = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
    QuotaRefusal::Rate { after: after.clamp(QuotaRefusal::DELAY_MIN, QuotaRefusal::DELAY_MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers requests of `bytes` to the limiters of 24 shards, in steps of a millisecond. `load` returns the requests
    /// of a shard in a step. Returns the admitted requests of each second.
    fn admitted(quota: (u64, u64), bytes: u64, load: impl Fn(usize, u64) -> u64) -> Vec<u64> {
        let quota = UserQuota { requests_per_second: quota.0, bytes_per_second: quota.1, ..UserQuota::default() };
        let mut shards: Vec<_> =
            (0..24).map(|_| (Limiter::new(Usage::default(), Instant(0)), Usage::default())).collect();
        shards.iter_mut().for_each(|(limiter, _)| limiter.set_quota(&quota, 24));
        let mut seconds = vec![0; 8];
        for millis in 0..8000 {
            let now = Instant::from_millis(millis);
            for (shard, (limiter, usage)) in shards.iter_mut().enumerate() {
                for _ in 0..load(shard, millis) {
                    let is_admitted = u64::from(limiter.allowance(0, now).is_ok());
                    limiter.charge(is_admitted, is_admitted * bytes);
                    let over_quota = 1 - is_admitted;
                    let bytes = is_admitted * bytes;
                    *usage = usage.and(Usage { requests: 1, bytes, refused: over_quota, over_quota, delayed: 0 });
                    seconds[millis as usize / 1000] += is_admitted;
                }
            }
            if millis % 100 == 99 {
                let own: Vec<_> =
                    shards.iter_mut().map(|(limiter, usage)| limiter.take_demand(*usage, 0, now)).collect();
                let all = [0, 1].map(|index| own.iter().map(|demand| demand[index]).sum());
                shards.iter_mut().zip(own).for_each(|((limiter, _), own)| limiter.set_share((own, all), now));
            }
        }
        seconds
    }

    fn assert_near(seconds: &[u64], expected: u64) {
        let is_near = |count: &u64| count.abs_diff(expected) <= expected / 5;
        assert!(seconds[2..].iter().all(is_near), "{seconds:?} instead of {expected}");
    }

    #[test]
    fn a_flood_gets_the_quota_however_it_is_spread() {
        assert_near(&admitted((1000, 0), 1, |_, millis| millis % 2), 1000);
        assert_near(&admitted((1000, 0), 1, |shard, _| if shard == 3 { 10 } else { 0 }), 1000);
        assert_near(
            &admitted((1000, 0), 1, |shard, millis| if shard == 3 { 10 } else { u64::from(millis % 50 == 0) }),
            1000,
        );
        assert_near(&admitted((0, 1_000_000), 5000, |_, millis| u64::from(millis % 10 == 0)), 200);
        assert_near(&admitted((100, 1_000_000), 5000, |_, millis| u64::from(millis % 10 == 0)), 100);
    }

    #[test]
    fn a_flood_that_moves_from_shard_to_shard_finds_no_savings() {
        let seconds = admitted((1000, 0), 1, |shard, millis| if shard as u64 == millis / 1000 { 10 } else { 0 });
        assert_near(&seconds, 1000);
    }

    #[test]
    fn a_large_reply_delays_for_its_own_bytes_at_the_rate_of_the_whole_quota() {
        let (mut limiter, mut usage) = (Limiter::new(Usage::default(), Instant(0)), Usage::default());
        limiter.set_quota(&UserQuota { bytes_per_second: 100_000, ..UserQuota::default() }, 24);
        limiter.charge(1, 600_000);
        limiter.note_found(600_000);
        (usage.requests, usage.bytes) = (1, 600_000);
        let is_admitted = |now: &Instant| {
            // The other shards serve a tenth of the quota.
            let own = limiter.take_demand(usage, 0, *now);
            limiter.set_share((own, [own[0], own[1] + 10_000_000]), *now);
            limiter.allowance(0, *now).is_ok()
        };
        let admitted_at =
            (1..1000).map(|step| Instant::from_millis(100 * step)).find(is_admitted).expect("it is repaid");
        assert!((5..7).contains(&(admitted_at - Instant(0)).as_secs()), "{admitted_at:?}");
        assert_eq!(limiter.allowance(1, admitted_at), Err(QuotaRefusal::Rate { after: QuotaRefusal::DELAY_MIN }));
        (0..40).for_each(|_| limiter.note_found(10));
        assert!(limiter.allowance(20, admitted_at + Duration::from_millis(500)).is_ok());
    }

    #[test]
    fn a_large_batch_delays_other_batches_and_leaves_single_requests_a_share() {
        let mut limiter = Limiter::new(Usage::default(), Instant(0));
        limiter.set_quota(&UserQuota { requests_per_second: 50, ..UserQuota::default() }, 1);
        assert_eq!(limiter.admit_batch(1050, 0, Instant(0)), Ok(()));
        for second in 1..=20 {
            let now = Instant::from_millis(1000 * second);
            assert!(limiter.allowance(0, now).is_ok() && limiter.admit_batch(2, 0, now).is_err(), "second {second}");
            limiter.charge(1, 0);
        }
        assert_eq!(limiter.admit_batch(1050, 0, Instant::from_millis(21_000)), Ok(()));
    }

    #[test]
    fn a_user_below_the_quota_is_never_refused() {
        let moving = |shard, millis: u64| u64::from(shard as u64 == millis / 2000 && !millis.is_multiple_of(10));
        assert_eq!(admitted((1000, 0), 1, moving), [900; 8]);
        let in_bursts = |shard, millis: u64| if shard == 0 && millis.is_multiple_of(1000) { 600 } else { 0 };
        assert_eq!(admitted((1000, 0), 1, in_bursts), [600; 8]);
    }
}
