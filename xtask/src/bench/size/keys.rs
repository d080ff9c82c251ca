//! Writes all keys at the start, and verifies them at the end.

use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::bench::harness::load_generator::{number, without_failures};
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::bench::site::{Site, ended, parse, time_row};

/// Writing or reading all keys may take this many times the bound of a step.
const LIMITS: u32 = 4;
/// Deep pipelines, at which a request takes the least CPU.
const FULL_RATE: [&str; 4] = ["--connections=6", "--depth=256", "--timeout=20s", "--retry-for=120s"];

/// Writes all keys into a cluster that keeps one copy of each.
pub fn load(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    let took = write(site, "key-", site.keys)?;
    let logged = site.final_metric(&site.members, "rondo_wal_record_bytes_total")?;
    site.record_bytes = logged / site.metric(&site.members, "rondo_wal_records_total")?;
    let what = format!("a load of {} keys with records of {:.0} bytes", grouped(site.keys as i64), site.record_bytes);
    report.add_row(time_row(what, Some(took)));
    Ok(())
}

/// Writes `count` keys with this prefix at the highest rate, and returns the time that took.
pub fn write(site: &Site<'_>, prefix: &str, count: u64) -> Result<Duration, String> {
    let result = without_failures(at_full_rate(site, site.generator(count).writing("load"), prefix)?)?;
    Ok(Duration::from_secs_f64(number(&result, "seconds")))
}

/// Checks that no acknowledged put of the steady load is lost, and that every key has an intact value.
pub fn verify(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    let command = |keys| site.generator(keys).command("verify");
    let (mut recorded, mut loaded) = (command(site.keys), command(site.keys));
    recorded.arg("--record").arg(site.record());
    // The node that is asked answers from its own copy, so that no other replica hides a gap.
    loaded.args(["--r=one", "--unrouted"]);
    let further =
        site.further_keys.iter().map(|(prefix, count)| ("later keys that are wrong", command(*count), *prefix));
    let checks = [("keys without their last acknowledged put", recorded, "key-")].into_iter().chain(further).chain([(
        "loaded keys that are missing or damaged",
        loaded,
        "key-",
    )]);
    let mut problems = Vec::new();
    for (what, command, prefix) in checks {
        match at_full_rate(site, command, prefix) {
            Ok(result) => {
                let what = format!("{what}, of {}", grouped(number(&result, "done") as i64));
                report.add_row(Row::new(what, number(&result, "wrong_keys"), "").with_goal(Goal::AtMost(0.0)));
            }
            // The load generator fails if a key is wrong or unreadable, and prints which.
            Err(error) => problems.push(format!("{what}: {error}")),
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

fn at_full_rate(site: &Site<'_>, mut command: Command, prefix: &str) -> Result<Value, String> {
    parse(&ended(site.run(command.args(FULL_RATE).args(["--prefix", prefix]), LIMITS * site.limit)?)?)
}
