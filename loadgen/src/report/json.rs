//! Formats the result of a run as JSON. Fields may be added to this format, but are never removed.

use core::time::Duration;

use serde_json::{Value, json};

use super::text::{PERCENTILES, cpu_per_operation, messages, title};
use crate::results::summary::Summary;
use crate::results::tally::{Kind, Tally};
use crate::results::timeline::KindSummary;

/// Converts a result to JSON. Latencies and CPU times are in microseconds.
pub(crate) fn as_json(result: &Summary) -> Value {
    let tally = &result.tally;
    let micros = |latency: Option<Duration>| latency.map(|latency| latency.as_nanos() as f64 / 1e3);
    let mut kinds = Vec::new();
    for kind in Kind::ALL {
        let mut fields = json!({
            "done": tally.done(kind),
            "failed": tally.failed(kind),
            "per_second": result.per_second(tally.done(kind)),
            "mean_micros": micros(tally.latencies(Some(kind)).mean()),
            "distribution": distribution(tally, kind),
        });
        for (name, percent) in PERCENTILES {
            fields[format!("{name}_micros")] = json!(micros(tally.latency(Some(kind), percent)));
        }
        kinds.push((kind.name(), fields));
    }
    let failures: Vec<Value> = tally
        .failures()
        .map(|(kind, failure, count)| {
json!({ "kind": kind.name(), "failure": failure, "count": count, "messages": messages(tally, failure) })
})
        .collect();
    let repeated: Vec<Value> = tally
        .repeated()
        .map(|(kind, after, count)| json!({ "kind": kind.name(), "after": after, "count": count }))
        .collect();
    let timeline = &result.timeline;
    let mut low_steal = json!({ "seconds": timeline.low_steal_seconds() });
    for kind in Kind::ALL {
        low_steal[kind.name()] = json!(KindSummary::of(&timeline.low_steal, kind));
    }
    let cpu = cpu_per_operation(result);
    let stalls = json!({
        "count": result.stalls.lengths.count(),
        "share": result.stalls.share(),
        "longest": result.stalls.longest,
        "explained_p99_micros": micros(result.setup.rate.map(|_| result.stalls.explained(99.0))),
        "explained_p99.9_micros": micros(result.setup.rate.map(|_| result.stalls.explained(99.9))),
    });
    let mut document = json!({
        "what": title(result),
        "seconds": result.length().as_secs_f64(),
        "is_interrupted": result.is_interrupted,
        "seed": result.seed,
        "per_second": result.per_second(tally.done_total()),
        "done": tally.done_total(),
        "failed": tally.failed_total(),
        "error_share": tally.error_share(),
        "failures": failures,
        "not_found": tally.not_found,
        "through_client": result.setup.through_client,
        "retries": tally.retries,
        "repeated": repeated,
        "rerouted": tally.rerouted,
        "late_answers": tally.late_answers,
        "connections_lost": tally.connections_lost,
        "behind": tally.behind,
        "unsent": tally.unsent,
        "server_cpu_micros": result.server_cpu.map(|time| time.as_micros() as u64),
        "server_cpu_micros_per_operation": cpu.map(|(_, micros)| micros),
        "load_generator": {
            "cpu_micros": result.own_cost.cpu.as_micros() as u64,
            "cpu_micros_per_operation": (tally.done_total() != 0)
                .then(|| result.own_cost.cpu.as_secs_f64() * 1e6 / tally.done_total() as f64),
            "waited_for_processor_micros": result.own_cost.waited.as_micros() as u64,
            "busy_share": result.own_cost.busy_share,
            "lag_p99_micros": micros(tally.lags.percentile(99.0)),
            "lag_max_micros": micros(tally.lags.percentile(100.0)),
            "was_the_limit": result.own_cost.limit(tally),
        },
        "wrong_keys": tally.wrong_total(),
        "wrong_keys_by_kind": tally.wrong_keys,
        "objectives": result.verdicts(),
        "host_stalls": stalls,
        "steal_percent": timeline.steal_percent(),
        "low_steal": low_steal,
        "worst_second": timeline.worst(),
        "timeline": timeline.seconds,
        "mergeable": result,
    });
    (document["unchecked"], document["expired"]) = (json!(tally.unchecked), json!(tally.expired));
    document["outages"] = json!(result.outages);
    kinds.into_iter().for_each(|(name, fields)| document[name] = fields);
    document
}

/// Returns the latency distribution as `[r, microseconds]` pairs, where `r` counts the nines of a percentile. For
/// example, r = 2 is p99 and r = 3 is p99.9. The list ends when there are too few samples for a higher `r`.
fn distribution(tally: &Tally, kind: Kind) -> Vec<(f64, f64)> {
    let rarities = (0..=50u32).map(|tenths| f64::from(tenths) / 10.0);
    let known = rarities.take_while(|rarity| 10f64.powf(*rarity) <= tally.done(kind) as f64);
    let point = |rarity: f64| {
        let latency = tally.latency(Some(kind), 100.0 - 100.0 / 10f64.powf(rarity))?;
        Some((rarity, latency.as_secs_f64() * 1e6))
    };
    known.filter_map(point).collect()
}

/// Adds the command line, the machine and the time, which a reader needs to judge or reproduce a result.
/// A result that `report` has read keeps its own.
pub(super) fn add_circumstances(document: &mut Value) {
    if !document["machine"].is_null() {
        return;
    }
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpus = read("/proc/cpuinfo");
    let model = cpus.lines().find_map(|line| Some(line.strip_prefix("model name")?.split_once(':')?.1.trim()));
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let kernel = read("/proc/sys/kernel/osrelease");
    document["machine"] =
        json!(format!("{cores} cores, {}, Linux {}", model.unwrap_or("of an unknown kind"), kernel.trim()));
    document["command"] = json!(std::env::args().collect::<Vec<_>>().join(" "));
    document["ended_at_unix_seconds"] = json!(crate::units::wall_clock().as_secs());
}
