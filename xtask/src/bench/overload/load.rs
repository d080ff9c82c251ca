//! The load that the clients offer in one phase, and what they observe.

use std::time::Duration;

/// The keys, which all exist.
pub const KEYS: u64 = 10_000;
/// The share of gets in a mixed load.
pub const READS: f64 = 0.9;
/// The time after which a client gives up a request.
pub const TIMEOUT: Duration = Duration::from_secs(1);
/// The first seconds of a phase, which count for neither goodput nor P99.
pub const WARMUP_SECONDS: usize = 1;

#[derive(Clone, Copy)]
pub struct Phase {
    pub load: Load,
    /// Includes the warm-up.
    pub seconds: usize,
}

#[derive(Clone, Copy)]
pub enum Load {
    /// A fixed number of requests in progress.
    Closed,
    /// Random arrivals, at `factor` times `capacity` requests a second.
    Open { capacity: f64, factor: f64 },
}

/// The requests that have ended in one second. Each command of a pipeline counts.
#[derive(Clone, Copy, Default)]
pub struct Second {
    pub done: u64,
    pub failed: u64,
    /// Of the successful requests; NaN if there are none.
    pub p99_millis: f64,
}

pub struct Observed {
    pub phase: Phase,
    /// The seconds of the phase, and perhaps further ones in which its last requests have ended.
    pub seconds: Vec<Second>,
    /// Of the successful requests after the warm-up; NaN if there are none.
    pub p99_millis: f64,
    /// Why the generator could not offer the whole load, if that was so.
    pub generator_limit: Option<String>,
}

impl Observed {
    /// Successful requests a second.
    pub fn goodput(&self) -> f64 {
        let measured = self.seconds.iter().take(self.phase.seconds).skip(WARMUP_SECONDS);
        measured.map(|second| second.done).sum::<u64>() as f64 / (self.phase.seconds - WARMUP_SECONDS) as f64
    }

    pub fn done(&self) -> u64 {
        self.seconds.iter().map(|second| second.done).sum()
    }

    pub fn failed(&self) -> u64 {
        self.seconds.iter().map(|second| second.failed).sum()
    }
}
