//! Writes all keys at the start, and verifies them at the end.

use std::process::Command;
use std::time::Duration;

use crate::bench::harness::load_generator::{number, without_failures};
use crate::bench::harness::table::grouped;
use crate::bench::report::Report;
use crate::bench::site::{Site, time_row};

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
    let result = without_failures(site.on_all_keys(&mut at_full_rate(site.generator(count).writing("load"), prefix))?)?;
    Ok(Duration::from_secs_f64(number(&result, "seconds")))
}

/// Checks that no acknowledged put of the steady load is lost, and that every key has an intact value.
pub fn verify(site: &mut Site<'_>, report: &mut Report) -> Result<(), String> {
    let command = |keys, prefix: &str| at_full_rate(site.generator(keys).command("verify"), prefix);
    let mut recorded = command(site.keys, "key-");
    recorded.arg("--record").arg(site.record());
    let mut checks = vec![("keys without their last acknowledged put", recorded)];
    checks
        .extend(site.further_keys.iter().map(|(prefix, count)| ("later keys that are wrong", command(*count, prefix))));
    // The node that is asked answers from its own copy, so that no other replica hides a gap.
    let mut loaded = command(site.keys, "key-");
    loaded.args(["--r=one", "--unrouted"]);
    checks.push(("loaded keys that are missing or damaged", loaded));
    site.verify(checks, report)
}

fn at_full_rate(mut command: Command, prefix: &str) -> Command {
    command.args(FULL_RATE).args(["--prefix", prefix]);
    command
}
