//! One shard whose threads all share one core, as they do on a node with a shard on every core. The load generator has
//! another core.

use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use super::Setup;
use super::loaded::{CALM_RATE, QUIET_FOR};
use crate::bench::harness::floor::Floor;
use crate::bench::harness::host_gaps::HostGaps;
use crate::bench::harness::load_generator::{number, result_of, without_failures};
use crate::bench::harness::process::settle;
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::bench::site::Site;
use crate::proc::output;

const READS: f64 = 0.9;
/// The rate of the long run, as a share of the highest one.
const SHARE: f64 = 0.7;
const P99_MILLIS_MAX: f64 = 10.0;

pub(super) fn measure(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let [own, other, ..] = core_affinity::get_core_ids().unwrap_or_default()[..] else {
        return Err("`core` needs two cores".to_owned());
    };
    let site = setup.one_shard()?;
    measure_server(setup, &site, [own.id, other.id], report).map_err(|error| site.explain(error))
}

fn measure_server(
    setup: &Setup<'_>,
    site: &Site<'_>,
    [own, other]: [usize; 2],
    report: &mut Report,
) -> Result<(), String> {
    say(&format!("one core: loading {} keys", setup.keys));
    let generator = site.generator(setup.keys);
    generator.load()?;
    settle(&[site.pid(0)], QUIET_FOR, setup.resources.wait_limit)?;
    let (own, pid) = (own.to_string(), site.pid(0).to_string());
    output(Command::new("taskset").args(["--all-tasks", "--cpu-list", "--pid", &own, &pid]))?;
    let mix = |seconds: u64, pace: &str| {
        let mut run = generator.run(READS, Duration::from_secs(1), Duration::from_secs(seconds));
        run.args(["--connections=64", "--threads=1", &format!("--cpus={other}"), pace]);
        without_failures(result_of(&mut run)?)
    };

    let full = mix(setup.case_seconds, "--depth=1")?;
    let highest = number(&full, "done") / number(&full, "seconds");
    report.add_row(Row::new("one core, 90 % gets on 64 connections: highest rate at depth 1", highest, "/s"));
    let arguments = format!("--connections=64 --threads=1 --cpus={other} --rate={:.0}", SHARE * highest);
    let timely = generator.rate_within_objective(READS, setup.case_seconds, &arguments)?;
    // An open loop pipelines its requests, and so can exceed the rate of one request a connection.
    let pipelined = mix(setup.case_seconds, "--depth=32")?;
    let pipelined = number(&pipelined, "done") / number(&pipelined, "seconds");
    report.add_row(Row::new("the same at depth 32", pipelined, "/s"));
    let what = "the highest rate with a P99 below 10 ms, of that";
    report.add_row(Row::new(what, timely / pipelined, "x").with_goal(Goal::AtLeast(0.85)));
    let [floor_p99, _] = Floor::start()?.measure(READS, setup.case_seconds, CALM_RATE)?.p99_millis;
    report.add_row(Row::new(format!("P99 of the floor's gets, at {CALM_RATE} a second"), floor_p99, "ms"));

    let rate = setup.options.mix_rate.unwrap_or((SHARE * highest) as u64);
    say(&format!("one core: {rate} requests a second, for {} s", setup.mix_seconds));
    let gaps = HostGaps::watch();
    let result = mix(setup.mix_seconds, &format!("--rate={rate}"))?;
    let (gaps, seconds) = (gaps.end(), p99_of_seconds(&result));
    let slow = seconds.iter().filter(|(_, millis)| P99_MILLIS_MAX < *millis).count();
    let turn = site.longest_turn_millis();
    let what = format!("P99 of gets at {} a second, for {} s", grouped(rate as i64), setup.mix_seconds);
    let worst = seconds.iter().map(|(_, millis)| *millis).fold(f64::NAN, f64::max);
    let (disturbed, calm): (Vec<_>, Vec<_>) = seconds.iter().partition(|(time, _)| gaps.disturb(time.clone(), SHARE));
    let worst_calm = calm.iter().map(|(_, millis)| *millis).fold(f64::NAN, f64::max);
    report.add_row(Row::new(what, number(&result["get"], "p99_micros") / 1e3, "ms"));
    report.add_row(Row::new("that of the worst second", worst, "ms").with_goal(Goal::AtMost(P99_MILLIS_MAX)));
    report.add_row(Row::new("seconds above 10 ms", slow as f64, ""));
    report.add_row(Row::new("gaps of the host", gaps.count(), ""));
    report.add_row(Row::new("the longest gap", gaps.longest_millis(), "ms"));
    report.add_row(Row::new("seconds with a gap or its backlog", disturbed.len() as f64, ""));
    report.add_row(Row::new("P99 of the worst other second", worst_calm, "ms"));
    report.add_row(Row::new("longest turn, the load included", turn, "ms").with_goal(Goal::AtMost(2.0)));
    generator.expect_all_keys()
}

/// The Unix times of each second, and the P99 of its gets in milliseconds.
fn p99_of_seconds(result: &Value) -> Vec<(Range<f64>, f64)> {
    let seconds = result["timeline"].as_array().into_iter().flatten().filter(|second| second["is_warmup"] == false);
    let read = |second: &Value| {
        let start = number(second, "began_at_unix_seconds");
        (start..start + number(second, "length_seconds"), number(&second["get"], "p99_micros") / 1e3)
    };
    seconds.map(read).collect()
}
