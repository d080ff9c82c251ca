//! Decides whether and when a failed request to object storage is repeated.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::s3_failure::S3Failure;
use crate::limits::{
    S3_BRIEF_RETRY_MAX, S3_FIRST_ANSWER_WITHIN, S3_OUTAGE_MAX, S3_RETRY_PAUSE_MAX, S3_RETRY_PAUSE_MIN,
};

/// How long transient failures are retried.
#[derive(Clone, Debug)]
pub enum RetryPolicy {
    /// For jobs and commands: each request outlasts an outage of `S3_OUTAGE_MAX`, unless `stop` is set.
    Patient { stop: Arc<AtomicBool> },
    /// For work that a caller waits for: all requests share one deadline, and a server that has never answered gets no
    /// second attempt.
    Brief { until: Instant },
}

impl RetryPolicy {
    pub fn brief() -> RetryPolicy {
        RetryPolicy::Brief { until: Instant::now() + S3_BRIEF_RETRY_MAX }
    }

    /// True if a request that was first sent at `began`, and was repeated `retries` times, is sent again.
    pub(super) fn allows(&self, failure: &S3Failure, has_answered: bool, began: Instant, retries: u32) -> bool {
        let has_time = match self {
            RetryPolicy::Patient { stop } => {
                let limit = if has_answered { S3_OUTAGE_MAX } else { S3_FIRST_ANSWER_WITHIN };
                !stop.load(Ordering::Acquire) && (retries == 0 || began.elapsed() < limit)
            }
            RetryPolicy::Brief { until } => has_answered && Instant::now() < *until,
        };
        failure.may_pass() && has_time
    }
}

/// The pause after a request was repeated `retries` times: exponential backoff, plus up to a quarter at random, so that
/// members that were refused together do not retry together.
pub(super) fn retry_pause(retries: u32) -> Duration {
    let pause = S3_RETRY_PAUSE_MIN.saturating_mul(2_u32.saturating_pow(retries)).min(S3_RETRY_PAUSE_MAX);
    pause + pause * u32::from(RandomState::new().hash_one(retries) as u8) / 1024
}
