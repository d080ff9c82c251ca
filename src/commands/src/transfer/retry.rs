//! The retry rule and the retry loop of import, export and restore.
//!
//! The client retries a request only within its timeout, and does not repeat a write with an unknown outcome. It also
//! does the waiting that a quota asks for. This loop runs above it, to outlast longer trouble such as a node restart.
//! In an overload a client without a budget for retries fails at once, so this loop does that waiting too.
//! The caller must make each attempt safe after any earlier one.

use std::time::Duration;

use rondo_client::{Changed, Error, Refusal};
use rondo_protocol::wire::quota::QuotaRefusal;

use crate::limits::{
    TRANSFER_OVERLOAD_REPEATS, TRANSFER_PAUSES_MILLIS, TRANSFER_READ_ATTEMPTS_MAX, TRANSFER_WRITE_ATTEMPTS_MAX,
};

/// Repeats failed attempts, with growing pauses and up to a limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retrier {
    attempts_max: usize,
    sleep: fn(Duration),
}

/// Counts the failed attempts of one piece of work.
#[derive(Debug)]
pub(crate) struct Attempts {
    pauses: &'static [u64],
    failures: usize,
    overloads: usize,
}

/// One attempt of [`Retrier::run`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    /// The pause before the next attempt. `None` in the last attempt.
    pause: Option<Duration>,
    /// Replaces `pause` after the refusal of an overloaded cluster.
    overload_pause: Option<Duration>,
}

/// The permission to make another attempt. Only [`Attempt::retry_after`] gives it, which bounds the loop.
#[derive(Debug)]
pub(crate) struct Retry {
    pause: Duration,
    limit: AttemptLimit,
}

/// The limit towards which an attempt counts.
#[derive(Clone, Copy, Debug)]
enum AttemptLimit {
    None,
    Failures,
    Overloads,
}

/// The result of an attempt.
#[derive(Debug)]
pub(crate) enum Next<T> {
    Done(T),
    /// The work has advanced. The next attempt starts without a pause, and counts as the first.
    Continue,
    Retry(Retry),
}

impl Retrier {
    pub(crate) const READS: Retrier = Retrier { attempts_max: TRANSFER_READ_ATTEMPTS_MAX, sleep: std::thread::sleep };
    pub(crate) const WRITES: Retrier = Retrier { attempts_max: TRANSFER_WRITE_ATTEMPTS_MAX, sleep: std::thread::sleep };

    #[cfg(test)]
    pub(super) fn without_pauses(self) -> Retrier {
        Retrier { sleep: drop, ..self }
    }

    /// Calls `attempt` until it is done or fails.
    pub(crate) fn run<T, E>(self, mut attempt: impl FnMut(Attempt) -> Result<Next<T>, E>) -> Result<T, E> {
        let mut attempts = self.attempts();
        loop {
            match attempt(attempts.current())? {
                Next::Done(result) => return Ok(result),
                Next::Continue => attempts = self.attempts(),
                Next::Retry(retry) => (self.sleep)(attempts.fail(retry)),
            }
        }
    }

    /// The count of attempts, for a caller that has a loop of its own.
    pub(crate) fn attempts(self) -> Attempts {
        Attempts { pauses: &TRANSFER_PAUSES_MILLIS[..self.attempts_max - 1], failures: 0, overloads: 0 }
    }
}

impl Attempts {
    pub(crate) fn current(&self) -> Attempt {
        let pause = self.pauses.get(self.failures).copied().map(Duration::from_millis);
        let overload_pause = TRANSFER_PAUSES_MILLIS.get(self.overloads / TRANSFER_OVERLOAD_REPEATS).copied();
        Attempt { pause, overload_pause: overload_pause.map(Duration::from_millis) }
    }

    /// Ends the current attempt, and returns the pause before the next one.
    pub(crate) fn fail(&mut self, Retry { pause, limit }: Retry) -> Duration {
        match limit {
            AttemptLimit::None => {}
            AttemptLimit::Failures => self.failures += 1,
            AttemptLimit::Overloads => self.overloads += 1,
        }
        pause
    }
}

impl Attempt {
    /// Returns `None` if `error` is permanent, or if this is the last attempt. A user's rate only slows the work down, so
    /// it never ends the attempts.
    pub(crate) fn retry_after(self, error: &Error) -> Option<Retry> {
        if let Some(QuotaRefusal::Rate { after }) = error.quota() {
            return Some(Retry { pause: after, limit: AttemptLimit::None });
        }
        let is_overload = matches!(error, Error::Refused { refusal: Refusal::Busy | Refusal::DeadlinePassed, .. });
        if is_overload && error.quota().is_none() {
            return self.overload_pause.map(|pause| Retry { pause, limit: AttemptLimit::Overloads });
        }
        self.pause.filter(|_| is_worth_retrying(error)).map(|pause| Retry { pause, limit: AttemptLimit::Failures })
    }
}

impl Retry {
    /// Keeps an attempt that has done a part of the work from counting towards the limit.
    pub(super) fn forgive(&mut self) {
        self.limit = AttemptLimit::None;
    }
}

/// True if the cause of `error` may pass, or if another attempt can settle a write with an unknown outcome.
pub(crate) fn is_worth_retrying(error: &Error) -> bool {
    error.is_retryable()
        || error.changed() == Changed::Perhaps
        || matches!(error, Error::Refused { refusal: Refusal::NotRemembered, .. })
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    thread_local!(static PAUSES: RefCell<Vec<Duration>> = const { RefCell::new(Vec::new()) });

    fn refused(refusal: Refusal) -> Error {
        Error::Refused { refusal, retry_after: None }
    }

    /// Runs one attempt for each of `steps`, of which `Ok` is progress, and then succeeds. Returns the kind of the
    /// final error, if any, and the pauses.
    fn run(retrier: Retrier, steps: Vec<Result<(), Error>>) -> (Result<(), &'static str>, Vec<Duration>) {
        let retrier = Retrier { sleep: |pause| PAUSES.with_borrow_mut(|pauses| pauses.push(pause)), ..retrier };
        let mut steps = steps.into_iter();
        let result = retrier.run(|attempt| match steps.next() {
            None => Ok(Next::Done(())),
            Some(Ok(())) => Ok(Next::Continue),
            Some(Err(error)) => attempt.retry_after(&error).map(Next::Retry).ok_or(error.kind()),
        });
        (result, PAUSES.take())
    }

    #[test]
    fn a_lasting_error_is_returned_after_the_last_attempt() {
        for (retrier, attempts, millis) in [(Retrier::READS, 8, 2_800), (Retrier::WRITES, 12, 19_600)] {
            assert_eq!(run(retrier, vec![Err(Error::NotSent); attempts - 1]).0, Ok(()));
            let (result, pauses) = run(retrier, vec![Err(Error::NotSent); attempts]);
            assert_eq!((result, pauses.len()), (Err("not_sent"), attempts - 1));
            assert_eq!(pauses.iter().sum::<Duration>(), Duration::from_millis(millis));
            assert!(pauses.is_sorted());
        }
    }

    #[test]
    fn a_rate_limit_never_ends_the_attempts() {
        let after = QuotaRefusal::DELAY_MIN;
        let over_quota = Error::Refused { refusal: Refusal::Busy, retry_after: Some(after) };
        assert_eq!(run(Retrier::READS, vec![Err(over_quota); 100]), (Ok(()), vec![after; 100]));
    }

    #[test]
    fn an_overload_slows_the_work_down_for_minutes_before_it_is_reported() {
        let busy = Error::Refused { refusal: Refusal::Busy, retry_after: Some(Duration::from_millis(20)) };
        for retrier in [Retrier::READS, Retrier::WRITES] {
            let (result, pauses) = run(retrier, vec![Err(busy.clone()); 1000]);
            assert_eq!(result, Err("busy"));
            assert!(pauses.is_sorted() && Duration::from_secs(120) < pauses.iter().sum::<Duration>());
        }
    }

    #[test]
    fn success_and_permanent_errors_cause_no_pause() {
        assert_eq!(run(Retrier::WRITES, vec![Ok(()); 20]), (Ok(()), Vec::new()));
        for error in [Refusal::UnknownKeyspace, Refusal::BadQuorum, Refusal::TooManySiblings].map(refused) {
            assert_eq!(run(Retrier::WRITES, vec![Err(error.clone())]), (Err(error.kind()), Vec::new()));
        }
    }

    #[test]
    fn progress_restarts_the_count_and_the_pauses() {
        let failures = vec![Err(Error::NotSent); TRANSFER_READ_ATTEMPTS_MAX - 1];
        let (result, pauses) = run(Retrier::READS, [&failures[..], &[Ok(())], &failures[..]].concat());
        assert_eq!(result, Ok(()));
        assert_eq!(pauses[..failures.len()], pauses[failures.len()..]);
    }

    #[test]
    fn quotas_full_replies_and_unknown_outcomes_are_retried() {
        let quota = |refusal| Error::Refused { refusal, retry_after: Some(Duration::from_secs(10)) };
        for error in [
            quota(Refusal::Busy),
            quota(Refusal::DiskFull),
            refused(Refusal::ReplyFull),
            refused(Refusal::NotRemembered),
            Error::NoAnswer { address: "n1".into(), waited: Duration::ZERO },
            Error::Protocol { address: "n1".into(), reason: "a bad frame".into() },
        ] {
            assert!(is_worth_retrying(&error), "{error}");
        }
    }
}
