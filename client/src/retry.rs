//! Retry policy and retry budget.
//!
//! The policy decides whether a retry is safe and how long to wait. The budget limits the retries of all requests of a
//! client together, because retry storms prolong a cluster's overload.
//!
//! Policy and budget are pure: time and randomness are arguments.

use core::time::Duration;
use std::hash::{BuildHasher, RandomState};

use rondo_wire::message::reply::Refusal;

use crate::error::{Changed, Error};
use crate::limits::{ATTEMPTS_MAX, GATE_RESERVE_MAX, LAST_RETRY_TIME_MIN};

/// Exponential backoff between attempts, and the maximum number of attempts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RetryPolicy {
    /// Maximum delay before the first retry; it doubles with each further retry. Default: 10 ms.
    pub backoff_first: Duration,
    /// Upper limit of the backoff. Default: 1 s.
    pub backoff_max: Duration,
    /// Maximum number of attempts per request, including the first; 1 disables retries. Default: 16.
    ///
    /// An attempt that the user's quota refuses does not count. With 1, the call returns that refusal instead.
    pub attempts_max: usize,
}

impl Default for RetryPolicy {
    fn default() -> RetryPolicy {
        RetryPolicy {
            backoff_first: Duration::from_millis(10),
            backoff_max: Duration::from_secs(1),
            attempts_max: ATTEMPTS_MAX,
        }
    }
}

impl RetryPolicy {
    /// A policy that never retries.
    pub fn never() -> RetryPolicy {
        RetryPolicy { attempts_max: 1, ..RetryPolicy::default() }
    }

    /// The default backoff without a limit of attempts, so that only the timeout and the retry budget end the retries.
    /// [`Client::connect`](crate::Client::connect) uses this policy.
    pub fn until_timeout() -> RetryPolicy {
        RetryPolicy { attempts_max: usize::MAX, ..RetryPolicy::default() }
    }

    /// Returns the delay before the next attempt, or `None` if the request must not be retried. `attempt` is the number
    /// of the attempt that failed with `error`, counted from 1. `is_repeatable` means that executing the request twice
    /// is harmless, as for every get. `random` is a random number for jitter.
    pub fn retry_after(&self, error: &Error, is_repeatable: bool, attempt: usize, random: u64) -> Option<Duration> {
        let is_safe = is_repeatable || error.changed() == Changed::Nothing;
        let may_help = error.is_retryable() && attempt < self.attempts_max;
        (is_safe && may_help).then(|| self.wait(error, attempt, random))
    }

    /// Returns the delay before the next attempt: exponential backoff with full jitter, but at least the delay that the
    /// server requested. The first retry is immediate if the failure is specific to one node.
    fn wait(&self, error: &Error, attempt: usize, random: u64) -> Duration {
        if attempt == 1 && is_the_nodes_own_trouble(error) {
            return Duration::ZERO;
        }
        let doubled = self.backoff_first.saturating_mul(1 << (attempt - 1).min(20)).min(self.backoff_max);
        jittered(doubled, random).max(asked_delay(error))
    }
}

/// Fits the `delay` after `error` into the time that is `left` until the deadline. Returns `None` if no retry fits.
pub(crate) fn fit_delay(delay: Duration, error: &Error, left: Duration) -> Option<Duration> {
    let reserve = delay.saturating_sub(asked_delay(error)).min(LAST_RETRY_TIME_MIN);
    if delay < left.saturating_sub(reserve) {
        return Some(delay);
    }
    Some(asked_delay(error).max(left / 2)).filter(|delay| LAST_RETRY_TIME_MIN <= left.saturating_sub(*delay))
}

/// The last part of `time` that is kept for the answer to a request that has to wait in the client.
pub(crate) fn reserve_of(time: Duration) -> Duration {
    GATE_RESERVE_MAX.min(time / 2)
}

/// The delay that the node has asked for, or zero.
fn asked_delay(error: &Error) -> Duration {
    if let Error::Refused { retry_after: Some(asked), .. } = error { *asked } else { Duration::ZERO }
}

/// Exponential backoff with full jitter, for attempts that compete with other clients.
#[derive(Debug)]
pub(crate) struct Backoff {
    bound: Duration,
    bound_max: Duration,
}

impl Backoff {
    pub(crate) fn new(bound: Duration, bound_max: Duration) -> Backoff {
        Backoff { bound, bound_max }
    }

    pub(crate) fn next_delay(&mut self) -> Duration {
        let delay = jittered(self.bound, RandomState::new().hash_one(std::process::id()));
        self.bound = (2 * self.bound).min(self.bound_max);
        delay
    }
}

/// A uniformly distributed duration below `bound`.
fn jittered(bound: Duration, random: u64) -> Duration {
    bound.mul_f64((random >> 11) as f64 / (1u64 << 53) as f64)
}

/// Returns true if the error is specific to one node, so that the next node is likely to succeed.
fn is_the_nodes_own_trouble(error: &Error) -> bool {
    match error {
        Error::Refused { .. } => is_refused_by_one_node(error),
        Error::ConnectionLost { .. } | Error::Unreachable { .. } | Error::NoAnswer { .. } => true,
        Error::Unknown { .. }
        | Error::NotSent
        | Error::Protocol { .. }
        | Error::Rejected { .. }
        | Error::BadInput(_) => false,
    }
}

/// Returns true for a refusal that another node may not share. A node that is cut off from its peers lacks replicas.
fn is_refused_by_one_node(error: &Error) -> bool {
    error.quota().is_none()
        && matches!(
            error,
            Error::Refused {
                refusal: Refusal::Stopping
                    | Refusal::DiskFull
                    | Refusal::DiskFailed
                    | Refusal::ClockSkew
                    | Refusal::Unreadable
                    | Refusal::EpochTooOld
                    | Refusal::NotEnoughReplicas,
                ..
            }
        )
}

/// A token bucket that limits retries. Each success adds a tenth of a token, and each retry takes one. Tokens also
/// accrue over time, so that a client with little traffic can retry.
///
/// A retry that succeeds returns its token. So one node that fails all its requests does not empty the bucket, although
/// it gets more than a tenth of them.
#[derive(Clone, Debug)]
pub struct RetryBudget {
    /// The balance of the retry budget, in thousandths of a retry so that the arithmetic is exact.
    millis_of_retries: u64,
    last_drip: Duration,
    refused: u64,
}

/// The amount that a success adds to the retry budget, in thousandths of a retry.
const DEPOSIT_MILLIS: u64 = 100;
/// The cost of one retry, in thousandths of a retry.
const RETRY_MILLIS: u64 = 1_000;
/// The amount added to the retry budget every second, in thousandths of a retry. This equals ten retries per second.
const DRIP_MILLIS_PER_SECOND: u64 = 10_000;
/// Capacity of the retry token bucket, in thousandths of a retry. It is large because a node failure under full load
/// fails all requests in flight at the same time.
const BUDGET_MILLIS_MAX: u64 = 4 * 1024 * RETRY_MILLIS;

impl Default for RetryBudget {
    fn default() -> RetryBudget {
        RetryBudget { millis_of_retries: BUDGET_MILLIS_MAX / 4, last_drip: Duration::ZERO, refused: 0 }
    }
}

impl RetryBudget {
    /// Adds a tenth of a retry to the budget. Call it for each first attempt that succeeds. A batch counts as one, here
    /// and in `withdraw`.
    pub fn deposit(&mut self) {
        self.add(DEPOSIT_MILLIS);
    }

    /// Returns a retry that has succeeded to the budget.
    pub(crate) fn refund(&mut self) {
        self.add(RETRY_MILLIS);
    }

    /// Takes one retry from the budget; returns false if none is left. `now` is the time since any fixed start.
    pub fn withdraw(&mut self, now: Duration) -> bool {
        // Both times are rounded, not their difference: frequent withdrawals would round all of it away.
        let waited_millis = now.as_millis().saturating_sub(self.last_drip.as_millis()).min(3_600_000);
        self.last_drip = self.last_drip.max(now);
        self.add(waited_millis as u64 * DRIP_MILLIS_PER_SECOND / 1_000);
        if self.millis_of_retries < RETRY_MILLIS {
            self.refused += 1;
            return false;
        }
        self.millis_of_retries -= RETRY_MILLIS;
        true
    }

    /// The number of retries left in the budget. The budget also refills over time, but that refill is only added by
    /// the next call of `withdraw`.
    pub fn retries_left(&self) -> u64 {
        self.millis_of_retries / RETRY_MILLIS
    }

    /// The number of retries denied because the budget was empty.
    pub fn refused_total(&self) -> u64 {
        self.refused
    }

    fn add(&mut self, millis: u64) {
        self.millis_of_retries = (self.millis_of_retries + millis).min(BUDGET_MILLIS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_wire::message::reply::Receipt;

    const HALF: u64 = 1 << 63;

    fn refused(refusal: Refusal, retry_after: Option<Duration>) -> Error {
        Error::Refused { refusal, retry_after }
    }

    fn unknown() -> Error {
        Error::Unknown { receipt: Receipt::default() }
    }

    const REPEATABLE: bool = true;

    fn check(error: &Error, is_repeatable: bool, attempt: usize, millis: Option<u64>) {
        let after = RetryPolicy::default().retry_after(error, is_repeatable, attempt, HALF);
        assert_eq!(after, millis.map(Duration::from_millis), "{error} attempt {attempt}");
    }

    #[test]
    fn a_refusal_is_retried_even_for_writes_because_nothing_happened() {
        check(&refused(Refusal::NotEnoughReplicas, None), !REPEATABLE, 1, Some(0));
        check(&refused(Refusal::NotEnoughReplicas, None), !REPEATABLE, 2, Some(10));
        check(&refused(Refusal::Stopping, None), !REPEATABLE, 1, Some(0));
        check(&refused(Refusal::DiskFull, None), !REPEATABLE, 1, Some(0));
    }

    #[test]
    fn an_unknown_write_is_never_sent_again_unless_the_caller_said_that_it_does_no_harm() {
        check(&unknown(), !REPEATABLE, 1, None);
        check(&unknown(), REPEATABLE, 1, Some(5));
    }

    #[test]
    fn what_is_wrong_with_the_request_stays_wrong() {
        check(&refused(Refusal::BadContext, None), REPEATABLE, 1, None);
        check(&refused(Refusal::UnknownKeyspace, None), REPEATABLE, 1, None);
    }

    #[test]
    fn waits_double_up_to_the_largest_and_attempts_end() {
        let busy = refused(Refusal::Busy, None);
        for (attempt, millis) in [(1, 5), (2, 10), (3, 20), (7, 320), (8, 500), (15, 500)] {
            check(&busy, !REPEATABLE, attempt, Some(millis));
        }
        check(&busy, !REPEATABLE, ATTEMPTS_MAX, None);
    }

    #[test]
    fn a_long_backoff_shrinks_to_fit_the_deadline_but_not_below_the_asked_delay() {
        let millis = Duration::from_millis;
        let fit = |asked: Option<u64>, left| fit_delay(millis(900), &refused(Refusal::Busy, asked.map(millis)), left);
        assert_eq!(fit(None, millis(1001)), Some(millis(900)));
        assert_eq!(fit(None, millis(800)), Some(millis(400)));
        assert_eq!(fit(None, millis(199)), None);
        assert_eq!(fit(Some(600), millis(800)), Some(millis(600)));
        assert_eq!(fit(Some(900), millis(800)), None);
    }

    #[test]
    fn a_backoff_leaves_time_for_its_retry() {
        let millis = Duration::from_millis;
        let fit =
            |delay, asked, left| fit_delay(millis(delay), &refused(Refusal::Busy, Some(millis(asked))), millis(left));
        assert_eq!(fit(900, 0, 902), Some(millis(451)));
        assert_eq!(fit(150, 0, 152), None);
        assert_eq!(fit(9, 0, 20), Some(millis(9)), "a short timeout has retries too");
        assert_eq!(fit(0, 0, 2), Some(Duration::ZERO));
        assert_eq!(fit(50, 50, 60), Some(millis(50)), "the node expects to serve it then");
    }

    #[test]
    fn a_server_that_says_when_to_return_is_not_asked_sooner() {
        check(&refused(Refusal::Busy, Some(Duration::from_millis(40))), !REPEATABLE, 1, Some(40));
    }

    #[test]
    fn an_empty_budget_says_no_until_successes_or_time_fill_it() {
        let mut budget = RetryBudget::default();
        let now = Duration::from_secs(5);
        while budget.withdraw(now) {}
        assert_eq!((budget.retries_left(), budget.refused_total()), (0, 1));
        for _ in 0..10 {
            budget.deposit();
        }
        assert!(budget.withdraw(now));
        assert!(!budget.withdraw(now));
        assert!(budget.withdraw(now + Duration::from_millis(100)));
        assert!(!budget.withdraw(now + Duration::from_millis(100)));
    }

    #[test]
    fn time_fills_the_budget_during_a_storm_of_retries() {
        let mut budget = RetryBudget::default();
        while budget.withdraw(Duration::ZERO) {}
        assert_eq!((1..=10_000).filter(|step| budget.withdraw(Duration::from_micros(100 * step))).count(), 10);
    }

    #[test]
    fn a_budget_never_grows_past_its_size() {
        let mut budget = RetryBudget::default();
        assert!(budget.withdraw(Duration::from_secs(1_000_000)));
        assert_eq!(budget.retries_left(), BUDGET_MILLIS_MAX / RETRY_MILLIS - 1);
    }
}
