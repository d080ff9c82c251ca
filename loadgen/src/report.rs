//! Reports the result: as a table, as JSON, and as a page that compares runs.

pub(crate) mod html;
mod json;

use comfy_table::Table;
use core::time::Duration;

use crate::limits::{BAD_KEYS_SHOWN, LOW_STEAL_PERCENT, STAMP_BYTES};
use crate::plan::{Plan, Work};
use crate::results::tally::{Kind, MISSES, Tally};
use crate::results::timeline::{Second, Timeline};
use crate::run::measure::Measured;
use crate::run::watch::Result;
use crate::workload::ValueKind;
use crate::workload::value::Wrong;
pub(crate) use json::{add_circumstances, as_json};

/// The reported latency percentiles.
const PERCENTILES: [(&str, f64); 5] = [("p50", 50.0), ("p90", 90.0), ("p99", 99.0), ("p99.9", 99.9), ("max", 100.0)];

pub(crate) fn as_text(Measured { plan, result, verdicts }: &Measured) -> String {
    let mut text = format!("{}\n{}\n", title(plan, result), latencies(result));
    let tally = &result.measured;
    let mut line = |line: String| {
        text.push_str(&line);
        text.push('\n');
    };
    for (kind, failure, count) in tally.failures() {
        line(format!("failed: {} {failure} {count}", kind.name()));
    }
    line(repetitions(plan, tally));
    result.timeline.worst().map(worst_second).into_iter().chain(steal_time(&result.timeline)).for_each(&mut line);
    for (what, count) in [
        ("gets that found nothing", tally.not_found),
        ("retries", tally.retries),
        ("sent to another node, because the connections to the first were full or closed", tally.rerouted),
        ("late answers", tally.late_answers),
        ("connections lost", tally.connections_lost),
        ("requests that were due and could be sent only after the end", tally.behind),
        ("requests due and never sent", tally.unsent),
    ] {
        if count != 0 {
            line(format!("{what}: {count}"));
        }
    }
    if matches!(plan.work, Work::Run(..)) && tally.are_misses() {
        line(MISSES.to_owned());
    }
    if let Some((cpu, micros)) = cpu_per_operation(result) {
        line(format!(
            "server processor time: {:.2?} ({cpu:.1}% of one core), {micros:.2} us an operation",
            result.server_cpu.unwrap_or_default()
        ));
    }
    line(own_cost(result));
    if let Some(why) = result.own_cost.limit(tally) {
        line(format!("THE LOAD GENERATOR WAS THE LIMIT, not the server: {why}"));
    }
    if let Work::Verify { keys, record } = &plan.work {
        let acknowledged = record.as_ref().map_or(keys.len() as u64, |record| record.acknowledged_keys());
        line(format!(
            "{} keys read, {acknowledged} of them must hold something, {} wrong",
            if plan.is_interrupted() { tally.done(Kind::Get) } else { keys.len() as u64 },
            tally.wrong_keys.len()
        ));
        for (key, what) in tally.wrong_keys.iter().take(BAD_KEYS_SHOWN) {
            line(format!("wrong: {} {what}", plan.keys.name(*key)));
        }
        let overwritten = tally.wrong_keys.iter().filter(|(_, what)| *what == Wrong::Overwritten.name()).count();
        if overwritten != 0 {
            line(format!(
                "{overwritten} keys were overwritten by another program, by a run at the same time, or by one \
                 with values below {STAMP_BYTES} bytes: they cannot be verified"
            ));
        }
    }
    for verdict in verdicts {
        let word = if verdict.is_met { "met" } else { "NOT MET" };
        line(format!("objective {}: {word} ({})", verdict.slo, verdict.found));
    }
    text
}

/// Says which rules routed and retried the requests.
pub(crate) fn sender(is_through_client: bool) -> &'static str {
    if is_through_client {
        "sent through the client library, with its routing, hedging and retries"
    } else {
        "sent with the load generator's own routing and retries (--client shows what programs see)"
    }
}

/// Names the attempts that the load generator repeated, and that a program might have seen fail.
fn repetitions(plan: &Plan, tally: &Tally) -> String {
    let repeated = tally.repeated().map(|(kind, after, count)| format!("{count} x {} after {after}", kind.name()));
    let repeated = repeated.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "nothing".to_owned());
    match &plan.common.target {
        Some(_redis) => format!("repeated by the load generator: {repeated}"),
        None if plan.common.client => sender(true).to_owned(),
        None => format!("{}; repeated: {repeated}", sender(false)),
    }
}

fn worst_second(second: &Second) -> String {
    let Second { done, failed, began_at_unix_seconds, .. } = *second;
    let [p99, max] = [second.p99_micros, second.max_micros].map(|micros| shown(micros.map(Duration::from_micros)));
    let of_day = began_at_unix_seconds as u64 % 86_400;
    let began = format!("{:02}:{:02}:{:02} UTC", of_day / 3600, of_day / 60 % 60, of_day % 60);
    let steal = second.steal_percent.map(|percent| format!(", steal time {percent}%")).unwrap_or_default();
    format!("worst second: from {began}, {done} done, {failed} failed, p99 {p99}, max {max}{steal}")
}

/// Formats the steal time, if any second had enough of it to distort the latencies.
fn steal_time(timeline: &Timeline) -> Option<String> {
    let is_stolen = |second: &Second| !second.is_warmup && Some(LOW_STEAL_PERCENT) <= second.steal_percent;
    let percent = timeline.steal_percent().filter(|_| timeline.seconds.iter().any(is_stolen))?;
    let (seconds, p99) = (timeline.low_steal_seconds(), shown(timeline.low_steal.latency(None, 99.0)));
    Some(format!(
        "steal time on this machine: {percent:.0}% of one core; the {seconds} seconds with less than \
         {LOW_STEAL_PERCENT}% have a p99 of {p99}"
    ))
}

fn shown(latency: Option<Duration>) -> String {
    latency.map_or("-".to_owned(), |latency| format!("{latency:.2?}"))
}

/// Formats the load generator's own CPU use and send lag.
fn own_cost(result: &Result) -> String {
    let (own, tally) = (&result.own_cost, &result.measured);
    let mut text = format!(
        "load generator: {:.2} us an operation, busiest thread {:.0}% busy",
        own.cpu.as_secs_f64() * 1e6 / tally.done_total().max(1) as f64,
        own.busy_share * 100.0
    );
    if let (Some(p99), Some(max)) = (tally.lag(99.0), tally.lag(100.0)) {
        text += &format!(", requests sent late by {p99:.2?} (p99), {max:.2?} (max)");
    }
    text
}

fn title(plan: &Plan, result: &Result) -> String {
    let workload = &plan.workload;
    let keys = workload.keys;
    let what = match &plan.work {
        Work::Run(run, _) => {
            let loop_kind = run.rate.map_or("closed loop".to_owned(), |rate| format!("open loop at {rate}/s"));
            format!("run: {loop_kind}, {keys} keys, {}, {}", workload.distribution, workload.operations)
        }
        Work::Load => format!("load: {keys} keys"),
        Work::Verify { keys, .. } => format!("verify: {} keys", keys.len()),
    };
    let kind = if workload.values == ValueKind::Json { "JSON " } else { "" };
    let values = plan.values.as_ref().map_or(String::new(), |_| format!(", {kind}values of {}", workload.value_size));
    let how = if plan.is_interrupted() { "interrupted after" } else { "in" };
    format!("{what}{values}, {how} {:.2?}", result.took)
}

fn latencies(result: &Result) -> Table {
    let mut table = Table::new();
    let names = PERCENTILES.iter().map(|(name, _)| *name);
    table.set_header(["", "done", "per second", "failed", "mean"].into_iter().chain(names));
    let tally = &result.measured;
    for kind in Kind::ALL.into_iter().filter(|kind| tally.done(*kind) + tally.failed(*kind) != 0) {
        let points = PERCENTILES.iter().map(|(_, percent)| shown(tally.latency(Some(kind), *percent)));
        let done = tally.done(kind);
        let rate = format!("{:.0}", result.per_second(done));
        let start =
            [kind.name().to_owned(), done.to_string(), rate, tally.failed(kind).to_string(), shown(tally.mean(kind))];
        table.add_row(start.into_iter().chain(points));
    }
    table
}

/// The servers' CPU use, in percent of one core and in microseconds per operation.
fn cpu_per_operation(result: &Result) -> Option<(f64, f64)> {
    let spent = result.server_cpu?.as_secs_f64();
    let done = result.measured.done_total();
    (done != 0).then(|| (spent / result.took.as_secs_f64() * 100.0, spent * 1e6 / done as f64))
}
