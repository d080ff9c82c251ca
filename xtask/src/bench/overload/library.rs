//! Offers load through the Rust client, with one process of the load generator for each phase.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;

use super::load::{Load, Observed, Phase, Second, TIMEOUT, WARMUP_SECONDS};
use crate::bench::harness::load_generator::{Background, LoadGenerator, number};

/// The time in which the generators of all phases connect, before the first phase begins.
const LEAD_TIME: Duration = Duration::from_millis(500);
/// The calls in progress of a closed loop, unless the values are large.
pub const CLOSED_CALLS: usize = 768;

pub struct LibraryClients {
    pub generator: LoadGenerator,
    pub keyspace: &'static str,
    pub prefix: &'static str,
    pub reads: f64,
    pub closed_calls: usize,
}

impl LibraryClients {
    /// Runs the phases without a pause between them.
    pub fn offer(&self, phases: &[Phase]) -> Result<Vec<Observed>, String> {
        let mut begins = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|error| error.to_string())? + LEAD_TIME;
        let mut running = Vec::new();
        for phase in phases {
            running.push(self.start(*phase, begins)?);
            begins += Duration::from_secs(phase.seconds as u64);
        }
        phases.iter().zip(running).map(|(phase, process)| Ok(observed(*phase, &process.finish()?))).collect()
    }

    fn start(&self, phase: Phase, begins: Duration) -> Result<Background, String> {
        let [warmup, duration] =
            [WARMUP_SECONDS, phase.seconds - WARMUP_SECONDS].map(|seconds| Duration::from_secs(seconds as u64));
        let mut command = self.generator.run(self.reads, warmup, duration);
        command.args(["--client", "--keyspace", self.keyspace, "--prefix", self.prefix]);
        command.arg(format!("--timeout={}ms", TIMEOUT.as_millis()));
        command.arg(format!("--start-at={:.3}", begins.as_secs_f64()));
        match phase.load {
            Load::Closed => command.args(["--connections=3", &format!("--depth={}", self.closed_calls / 3)]),
            // The limit of calls in progress is so high that no arrival waits in the generator.
            Load::Open { capacity, factor } => command
                .args(["--connections=300", "--depth=1024", "--arrivals=poisson"])
                .arg(format!("--rate={}", (capacity * factor).ceil())),
        };
        Background::start(&mut command)
    }
}

fn observed(phase: Phase, result: &Value) -> Observed {
    let second = |entry: &Value| Second {
        done: number(entry, "done") as u64,
        failed: number(entry, "failed") as u64,
        p99_millis: number(entry, "p99_micros") / 1e3,
    };
    Observed {
        phase,
        seconds: result["timeline"].as_array().into_iter().flatten().map(second).collect(),
        p99_millis: p99_millis(&result["mergeable"]["tally"]["latencies"]),
        generator_limit: result["load_generator"]["was_the_limit"].as_str().map(str::to_owned),
    }
}

/// The P99 of all kinds of operation together, from their histograms of `NANOSECONDS:COUNT` pairs.
fn p99_millis(histograms: &Value) -> f64 {
    let bucket = |pair: &str| {
        let (nanos, count) = pair.split_once(':')?;
        Some((nanos.parse::<u64>().ok()?, count.parse::<u64>().ok()?))
    };
    let histograms = histograms.as_array().into_iter().flatten().filter_map(Value::as_str);
    let mut buckets: Vec<_> = histograms.flat_map(str::split_whitespace).filter_map(bucket).collect();
    buckets.sort_unstable();
    let total: u64 = buckets.iter().map(|(_, count)| count).sum();
    let mut counted = 0;
    for (nanos, count) in buckets {
        counted += count;
        if total * 99 / 100 < counted {
            return nanos as f64 / 1e6;
        }
    }
    f64::NAN
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_p99_is_that_of_gets_and_puts_together() {
        assert_eq!(p99_millis(&json!(["1000000:197 9000000:1", "2000000:1 5000000:1", ""])), 5.0);
        assert!(p99_millis(&json!(["", ""])).is_nan());
    }
}
