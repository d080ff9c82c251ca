//! Measures goodput under overload. Ideally, a server keeps its peak goodput even at ten times its peak load.
//!
//! A reply counts only if it arrives within the timeout, because a later one is useless to the caller. The timeout
//! starts at the request's scheduled send time. A request fails immediately if all connections are at their limit of
//! requests in flight.

use std::io;

use comfy_table::Table;
use serde::Serialize;
use serde_json::json;

use crate::cli::TimedArguments;
use crate::console::say;
use crate::report::{self, Findings};
use crate::results::slo::Verdict;
use crate::results::summary::Summary;
use crate::run::find_peak;
use crate::run::series::Series;

/// The result at one offered rate.
#[derive(Clone, Debug, Serialize)]
struct Step {
    /// The offered request rate, as a multiple of the peak rate.
    factor: f64,
    offered_per_second: f64,
    good_per_second: f64,
    failed_per_second: f64,
    retries_per_second: f64,
    p50_micros: Option<f64>,
    p99_micros: Option<f64>,
    /// Why the load generator was the bottleneck, if it was.
    was_the_limit: Option<String>,
    objectives: Vec<Verdict>,
    errors: Vec<String>,
}

/// The command `step`.
pub(crate) fn perform(timed: &TimedArguments, factors: &[f64]) -> io::Result<Findings> {
    let mut series = Series::new(timed, true)?;
    let good = |summary: &Summary| summary.tally.latencies(None).count_within(timed.common.timeout);
    let (mut peak, mut trials, mut steps) = (timed.run.rate, Vec::new(), Vec::new());
    // Overload is expected to miss the objectives, and a peak that was searched for misses them half of the time.
    let lowest = factors.iter().copied().fold(f64::INFINITY, f64::min);
    let must_hold = |factor: f64| if timed.run.rate.is_some() { factor <= lowest.max(1.0) } else { factor < 1.0 };
    if peak.is_none() {
        say(&format!(
            "searching for the peak rate first, with trials of {:?}; pass --rate to skip this",
            timed.run.duration
        ));
        let found = find_peak::find(&mut series, good)?;
        (peak, trials) = (found.rate, found.trials);
        series.problems.extend(peak.is_none().then(|| "cannot find the peak: every rate was missed".to_owned()));
    }
    for (factor, offered) in factors.iter().filter_map(|factor| Some((*factor, peak? * factor))) {
        let Some(summary) = series.measure(Some(offered))? else { break };
        let step = Step::of(factor, offered, good(&summary), &summary);
        say(&format!("{offered:>10.0}/s asked, {:.0}/s answered in time", step.good_per_second));
        let problems = summary.problems_with(|_| must_hold(factor));
        series.problems.extend(problems.iter().map(|problem| format!("{problem} at {factor} x peak")));
        steps.push(step);
    }
    let text = if steps.is_empty() { String::new() } else { as_text(&steps, series.is_through_client) };
    let document = json!({
        "peak_per_second": peak,
        "trials": trials,
        "steps": steps,
        "through_client": series.is_through_client,
    });
    Ok(series.finish(text, document))
}

impl Step {
    /// Summarises a run at `offered` requests per second, in which `good` replies came within the timeout.
    fn of(factor: f64, offered: f64, good: u64, summary: &Summary) -> Step {
        let tally = &summary.tally;
        let micros = |percent| tally.latency(None, percent).map(|latency| latency.as_secs_f64() * 1e6);
        Step {
            factor,
            offered_per_second: offered,
            good_per_second: summary.per_second(good),
            failed_per_second: summary.per_second(tally.failed_total()),
            retries_per_second: summary.per_second(tally.retries),
            p50_micros: micros(50.0),
            p99_micros: micros(99.0),
            was_the_limit: summary.own_cost.limit(tally),
            objectives: summary.verdicts(),
            errors: report::failures(tally).collect(),
        }
    }
}

fn as_text(steps: &[Step], is_through_client: bool) -> String {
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
    let mut text = format!("{table}\n{}\n", report::sender(is_through_client));
    for step in steps {
        let lines = step.errors.iter().cloned().chain(step.objectives.iter().map(report::objective));
        text.extend(lines.map(|line| format!("{} x peak: {line}\n", step.factor)));
    }
    text
}
