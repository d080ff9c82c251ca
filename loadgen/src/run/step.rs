//! Measures goodput under overload. Ideally, a server keeps its peak goodput even at ten times its peak load.
//!
//! A reply counts only if it arrives within the timeout, because a later one is useless to the caller. The timeout
//! starts at the request's scheduled send time. A request fails immediately if all connections are at their limit of
//! requests in flight.

use comfy_table::Table;
use serde::Serialize;

use crate::limits::GOOD_SHARE_MIN;
use crate::report;
use crate::run::find_peak::{self, Trial};
use crate::run::measure::Measured;
use crate::run::watch::Result;

/// The result at one offered rate.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Step {
    /// The offered request rate, as a multiple of the peak rate.
    pub(crate) factor: f64,
    pub(crate) offered_per_second: f64,
    pub(crate) good_per_second: f64,
    pub(crate) failed_per_second: f64,
    pub(crate) retries_per_second: f64,
    pub(crate) p50_micros: Option<f64>,
    pub(crate) p99_micros: Option<f64>,
    /// Why the load generator was the bottleneck, if it was.
    pub(crate) was_the_limit: Option<String>,
}

impl Step {
    /// Summarises a run at `offered` requests per second. Only replies within `timeout` count as goodput.
    pub(crate) fn of(factor: f64, offered: f64, timeout: core::time::Duration, result: &Result) -> Step {
        let tally = &result.measured;
        let micros = |percent| tally.latency(None, percent).map(|latency| latency.as_secs_f64() * 1e6);
        Step {
            factor,
            offered_per_second: offered,
            good_per_second: result.per_second(tally.done_within(timeout)),
            failed_per_second: result.per_second(tally.failed_total()),
            retries_per_second: result.per_second(tally.retries),
            p50_micros: micros(50.0),
            p99_micros: micros(99.0),
            was_the_limit: result.own_cost.limit(tally),
        }
    }
}

/// Decides whether a trial run at `rate` passed. Nearly all requests must be answered within the timeout, and any
/// latency and error objectives must be met.
pub(crate) fn judge(rate: f64, measured: &Measured) -> Trial {
    let (result, timeout) = (&measured.result, measured.plan.common.timeout);
    let good = result.per_second(result.measured.done_within(timeout));
    let mut trial = find_peak::judge(rate, measured);
    trial.found.push(format!("{good:.0}/s answered in time"));
    trial.is_held &= good >= rate * GOOD_SHARE_MIN;
    trial
}

pub(crate) fn as_text(steps: &[Step], is_through_client: bool) -> String {
    let mut table = Table::new();
    table.set_header([
        "x peak",
        "asked/s",
        "answered in time/s",
        "of the best",
        "failed/s",
        "retries/s",
        "p50",
        "p99",
        "load generator",
    ]);
    let best = steps.iter().map(|step| step.good_per_second).fold(1.0, f64::max);
    for step in steps {
        let time = |micros: Option<f64>| {
            micros.map_or("-".to_owned(), |micros| format!("{:.2?}", core::time::Duration::from_secs_f64(micros / 1e6)))
        };
        table.add_row([
            step.factor.to_string(),
            format!("{:.0}", step.offered_per_second),
            format!("{:.0}", step.good_per_second),
            format!("{:.0}%", step.good_per_second / best * 100.0),
            format!("{:.0}", step.failed_per_second),
            format!("{:.0}", step.retries_per_second),
            time(step.p50_micros),
            time(step.p99_micros),
            if step.was_the_limit.is_some() { "LOAD GENERATOR WAS THE LIMIT" } else { "" }.to_owned(),
        ]);
    }
    format!("{table}\n{}\n", report::sender(is_through_client))
}
