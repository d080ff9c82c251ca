//! `rondo slow`: the slowest requests of all nodes, and their likeliest cause.

use std::io::{self, Write};
use std::time::Duration;

use indicatif::{HumanBytes, HumanCount};
use rondo_command_line::parse_duration;
use rondo_common::admin_api::insight::{OBJECTIVE_MICROS, SLOW, SlowEntry, SlowQuery, SlowReport};
use rondo_common::exit::Outcome;
use rondo_common::text::parse_time;
use rondo_shards::SECONDS_KEPT;

use super::top::wrap;
use crate::connection::admin_port::AdminTarget;
use crate::output::report::{completeness, key_cell, micros_cell, name_cell, time_cell};
use crate::output::table::{Table, cells, or_unknown};

pub(crate) const HELP: &str = "Examples:
  rondo slow
  rondo slow --last 15m --objective 50ms --top 50

The first sentence names the likeliest cause, and the others follow. Each shard keeps its five slowest requests of each second, for 15 minutes.
A request waits for: queue (its shard, or other writers of the key), disk (of the node that serves it), replicas (the others),
and reply (the shard with its connection). Keys are hidden unless you may read their keyspace.
Exits with 3 if a member is missing from the report.";

#[derive(clap::Args, Debug)]
pub(crate) struct SlowArguments {
    /// How far to look back, at most 15m
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_window)]
    last: Duration,
    /// The latency that 99 in 100 requests should keep, at most 1s
    #[arg(long, value_name = "TIME", default_value = "10ms", value_parser = parse_objective)]
    objective: Duration,
    /// How many requests to print; JSON has up to 100
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    top: usize,
    #[command(flatten)]
    target: AdminTarget,
}

pub(crate) fn slow(arguments: &SlowArguments) -> Outcome {
    let query =
        SlowQuery { seconds: arguments.last.as_secs(), objective_micros: arguments.objective.as_micros() as u64 };
    let answer = arguments.target.call(&SLOW, query)?;
    answer.show(arguments.target.json, |out, report| print(out, report, arguments.top))?;
    Ok(completeness(&answer.value.unanswered))
}

fn print(out: &mut dyn Write, report: &SlowReport, top: usize) -> io::Result<()> {
    let causes = [&report.cause].into_iter().chain(&report.other_causes);
    for line in causes.flat_map(|cause| [&cause.text].into_iter().chain(&cause.remedy)).flat_map(|text| wrap(text)) {
        writeln!(out, "{line}")?;
    }
    if report.slowest.is_empty() || top == 0 {
        return Ok(());
    }
    let (late, all, objective) =
        (HumanCount(report.late), HumanCount(report.requests), Duration::from_micros(report.objective_micros));
    writeln!(
        out,
        "\n{late} of {all} requests in {} s took longer than {objective:?}. The slowest:",
        report.window_seconds
    )?;
    let heading = ["time", "took", "waited for", "request", "keyspace", "key", "size", "user", "address", "node/core"];
    let table = Table::of(heading, report.slowest.iter().take(top), |entry| {
        cells![
            time_cell(entry.unix_ms, "%H:%M:%S"),
            micros_cell(entry.took_micros),
            longest_wait(entry),
            entry.operation,
            name_cell(&entry.key.keyspace),
            key_cell(&entry.key),
            HumanBytes(entry.bytes),
            entry.user,
            format!("{} {}", or_unknown(entry.address.as_ref()), entry.protocol),
            format!("{}/{}", entry.node, entry.shard)
        ]
    });
    writeln!(out, "{table}")
}

fn longest_wait(entry: &SlowEntry) -> String {
    let waits = [entry.queue_micros, entry.disk_micros, entry.replicas_micros, entry.reply_micros];
    let (micros, what) = waits.into_iter().zip(["queue", "disk", "replicas", "reply"]).max().expect("there are four");
    format!("{what} {} %", 100 * micros / entry.took_micros.max(1))
}

fn parse_window(typed: &str) -> Result<Duration, String> {
    let is_kept = |window: &Duration| (1..=SECONDS_KEPT as u64).contains(&window.as_secs());
    Some(parse_time(typed)?).filter(is_kept).ok_or_else(|| format!("the nodes keep from 1s to {}m", SECONDS_KEPT / 60))
}

fn parse_objective(typed: &str) -> Result<Duration, String> {
    let is_countable =
        |time: &Duration| u64::try_from(time.as_micros()).is_ok_and(|micros| OBJECTIVE_MICROS.contains(&micros));
    Some(parse_duration(typed)?).filter(is_countable).ok_or_else(|| "the objective must be from 20us to 1s".to_owned())
}
