//! Formats the result of a measurement as text.

use core::time::Duration;

use comfy_table::Table;

use crate::limits::{LOW_STEAL_PERCENT, OUTAGES_SHOWN, STAMP_BYTES};
use crate::results::outages::NodeOutage;
use crate::results::slo::Verdict;
use crate::results::summary::{Setup, Summary, Verb};
use crate::results::tally::{Kind, MISSES, NOT_SENT, Tally, UNREACHABLE};
use crate::results::timeline::{Second, Timeline};
use crate::workload::part::Part;
use crate::workload::value::Wrong;

/// The reported latency percentiles.
pub(super) const PERCENTILES: [(&str, f64); 5] =
    [("p50", 50.0), ("p90", 90.0), ("p99", 99.0), ("p99.9", 99.9), ("max", 100.0)];

pub(crate) fn as_text(result: &Summary) -> String {
    let mut text = format!("{}\n{}\n", title(result), latencies(result));
    let tally = &result.tally;
    let mut line = |line: String| {
        text.push_str(&line);
        text.push('\n');
    };
    failures(tally).for_each(&mut line);
    if tally.failed_total() != 0 && result.setup.verb == Verb::Run {
        line(if result.setup.objectives.iter().all(|slo| slo.misses_max().is_some()) {
            "NO OBJECTIVE LIMITS THESE FAILURES: add one, such as --slo errors=0.01%".to_owned()
        } else {
            "the table has the latencies of the operations that succeeded; the objectives count all".to_owned()
        });
    }
    line(repetitions(&result.setup, tally));
    result.timeline.worst().map(worst_second).into_iter().chain(steal_time(&result.timeline)).for_each(&mut line);
    result.outages.0.iter().take(OUTAGES_SHOWN).map(outage).for_each(&mut line);
    if result.setup.verb == Verb::Run && !result.spread.is_zero() {
        line(format!("the parts began up to {:.2?} apart, which is added to the time of the run", result.spread));
    }
    stalls(result).into_iter().for_each(&mut line);
    for (what, count) in [
        ("gets that found nothing", tally.not_found),
        ("retries", tally.retries),
        ("sent to another node, because the connections to the first were full or closed", tally.rerouted),
        ("late answers", tally.late_answers),
        ("connections lost", tally.connections_lost),
        ("requests that were due and not yet sent at the end", tally.behind),
        ("requests due and never sent", tally.unsent),
        ("keys that were written before this load resumed", result.skipped),
        ("values of another writer, whose content was not checked", tally.unchecked),
        ("keys that have expired", tally.expired),
    ] {
        if count != 0 {
            line(format!("{what}: {count}"));
        }
    }
    if result.setup.verb == Verb::Run && tally.are_misses() {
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
    if result.setup.verb == Verb::Verify {
        let (read, expected, wrong) = (
            tally.done_total(),
            tally.expected_values.saturating_sub(tally.expired + tally.perhaps_gone),
            tally.wrong_total(),
        );
        line(format!("{read} keys read, {expected} of them must hold something, {wrong} wrong"));
    }
    tally.wrong_examples.iter().for_each(|example| line(format!("wrong: {example}")));
    if [Wrong::Short, Wrong::Overwritten].iter().any(|wrong| tally.wrong_keys.contains_key(wrong.name())) {
        line(format!(
            "if another program or a run at the same time writes these keys, or version 0.5 wrote values below \
             {STAMP_BYTES} bytes, use --foreign-values accept"
        ));
    }
    if result.setup.verb == Verb::Verify && tally.wrong_keys.contains_key(Wrong::Missing.name()) {
        line(
            "`verify` needs the keys, --ttl and --workload of the writes: a key that was never written is missing too"
                .to_owned(),
        );
    }
    if result.setup.verb == Verb::Run && tally.not_found != 0 && result.may_overlook_misses() {
        line("NO OBJECTIVE LIMITS THE GETS THAT FOUND NOTHING: if all keys must exist, add --slo misses=0%".to_owned());
    }
    result.verdicts().iter().map(objective).for_each(line);
    text
}

pub(crate) fn objective(verdict: &Verdict) -> String {
    let word = if verdict.is_met { "met" } else { "NOT MET" };
    format!("objective {}: {word} ({})", verdict.slo, verdict.found)
}

/// A line for each kind of failure, with the messages of the servers.
pub(crate) fn failures(tally: &Tally) -> impl Iterator<Item = String> {
    tally.failures().map(|(kind, failure, count)| {
        let quoted = messages(tally, failure).into_iter().map(|message| format!(" {message:?}"));
        format!("failed: {} {failure} {count}{}", kind.name(), String::from_iter(quoted))
    })
}

/// Requests that were not sent have no message of their own, but a connection that could not be opened has.
pub(super) fn messages<'a>(tally: &'a Tally, failure: &str) -> Vec<&'a str> {
    let own = tally.messages(failure);
    if own.is_empty() && failure == NOT_SENT { tally.messages(UNREACHABLE) } else { own }
}

/// Says when the host stopped a core, and how much of the tail that explains.
fn stalls(Summary { stalls, tally, setup, .. }: &Summary) -> Option<String> {
    let longest = stalls.longest.iter().map(|stall| {
        format!("{:.0?} at {}", Duration::from_micros(stall.micros), time_of_day(stall.began_at_unix_seconds))
    });
    let longest = longest.reduce(|all, next| format!("{all}, {next}"))?;
    let (count, percent) = (stalls.lengths.count(), stalls.share() * 100.0);
    let mut text = format!(
        "the host stopped a core of the load generator {count} times, for {percent:.2}% of the time: {longest}"
    );
    // In a closed loop a stall delays only the few requests in flight.
    let tail = &PERCENTILES[if setup.rate.is_some() { 2 } else { 4 }..];
    let explained = tail.iter().filter_map(|(name, percent)| {
        let measured = tally.latency(None, *percent)?;
        Some(format!("{:.2?} of the {name} of {measured:.2?}", stalls.explained(*percent).min(measured)))
    });
    if let Some(explained) = explained.reduce(|all, next| format!("{all}, {next}")) {
        text += &format!("\nthat can explain {explained}; the verdict does not excuse it");
    }
    Some(text)
}

fn outage(NodeOutage { node, rack, began_at_unix_seconds: from, ended_at_unix_seconds: to }: &NodeOutage) -> String {
    format!("node {node} in rack {rack} did not answer from {} to {}", time_of_day(*from), time_of_day(*to))
}

fn time_of_day(unix_seconds: f64) -> String {
    let of_day = unix_seconds as u64 % 86_400;
    format!("{:02}:{:02}:{:02} UTC", of_day / 3600, of_day / 60 % 60, of_day % 60)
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
fn repetitions(setup: &Setup, tally: &Tally) -> String {
    let repeated = tally.repeated().map(|(kind, after, count)| format!("{count} x {} after {after}", kind.name()));
    let repeated = repeated.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "nothing".to_owned());
    match setup {
        Setup { is_redis: true, .. } => format!("repeated by the load generator: {repeated}"),
        Setup { through_client: true, .. } => sender(true).to_owned(),
        Setup { .. } => format!("{}; repeated: {repeated}", sender(false)),
    }
}

fn worst_second(second: &Second) -> String {
    let Second { done, failed, began_at_unix_seconds, .. } = *second;
    let [p99, max] = [second.p99_micros, second.max_micros].map(|micros| shown(micros.map(Duration::from_micros)));
    let began = time_of_day(began_at_unix_seconds);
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
fn own_cost(result: &Summary) -> String {
    let (own, tally) = (&result.own_cost, &result.tally);
    let mut text = format!(
        "load generator: {:.2} us an operation, busiest thread {:.0}% busy",
        own.cpu.as_secs_f64() * 1e6 / tally.done_total().max(1) as f64,
        own.busy_share * 100.0
    );
    if let (Some(p99), Some(max)) = (tally.lags.percentile(99.0), tally.lags.percentile(100.0)) {
        text += &format!(", requests sent late by {p99:.2?} (p99), {max:.2?} (max)");
    }
    text
}

pub(super) fn title(result: &Summary) -> String {
    let part = if result.part == Part::WHOLE { String::new() } else { format!(", part {}", result.part) };
    let how = if result.is_interrupted { "interrupted after" } else { "in" };
    format!("{}{part}, {how} {:.2?}", result.setup.title, result.length())
}

fn latencies(result: &Summary) -> Table {
    let mut table = Table::new();
    let names = PERCENTILES.iter().map(|(name, _)| *name);
    table.set_header(["", "done", "per second", "failed", "mean"].into_iter().chain(names));
    let tally = &result.tally;
    for kind in Kind::ALL.into_iter().filter(|kind| tally.done(*kind) + tally.failed(*kind) != 0) {
        let points = PERCENTILES.iter().map(|(_, percent)| shown(tally.latency(Some(kind), *percent)));
        let done = tally.done(kind);
        let rate = format!("{:.0}", result.per_second(done));
        let start = [
            kind.name().to_owned(),
            done.to_string(),
            rate,
            tally.failed(kind).to_string(),
            shown(tally.latencies(Some(kind)).mean()),
        ];
        table.add_row(start.into_iter().chain(points));
    }
    table
}

/// The servers' CPU use, in percent of one core and in microseconds per operation.
pub(super) fn cpu_per_operation(result: &Summary) -> Option<(f64, f64)> {
    let spent = result.server_cpu?.as_secs_f64();
    let done = result.tally.done_total();
    (done != 0).then(|| (spent / result.length().as_secs_f64() * 100.0, spent * 1e6 / done as f64))
}
