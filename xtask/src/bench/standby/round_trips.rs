//! Counts the round trips and bytes of the commands that read or write all keys, on clusters of 3, 48 and 192 shards.

use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::sites::Sites;
use crate::bench::harness::table::Row;
use crate::bench::harness::{Harness, say};
use crate::bench::report::Report;
use crate::proc::output;

/// It must be long compared with the work of a node. Otherwise concurrent requests drift apart, and count as a chain.
const ROUND_TRIP: Duration = Duration::from_millis(300);
const KEYS: u64 = 30_000;
const VALUE_BYTES: usize = 100;

pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    [1, 16, 64].into_iter().try_for_each(|shards| measure_at(harness, shards, report))
}

fn measure_at(harness: &Harness, shards: u16, report: &mut Report) -> Result<(), String> {
    say(&format!("the round trips of {} shards", 3 * shards));
    let sites = Sites::start_hidden(harness, (3, shards))?;
    harness.load_generator(&sites.primary, KEYS).with_value_bytes(VALUE_BYTES).load()?;
    sites.link.set_round_trip(ROUND_TRIP);
    let (address, admin) = (sites.addresses_through_link(&sites.primary)?, sites.primary.admin());
    let backups = sites.primary.directory.path().join("backups").display().to_string();
    let rondo = |line: &str| {
        let mut command = Command::new(&harness.programs.rondo);
        command.args(line.split(' ')).env("RONDO_ADDR", &address).current_dir(sites.primary.directory.path());
        output(&mut command).map(drop)
    };
    let mut count = |what: &str, line: &str| {
        let counts = || [&sites.link.round_trips, &sites.link.bytes].map(|count| count.load(Ordering::Relaxed) as f64);
        let before = counts();
        rondo(line)?;
        let (name, after) = (format!("{} shards, {what}", 3 * shards), counts());
        report.add_row(Row::new(format!("{name}: round trips"), after[0] - before[0], ""));
        report.add_row(Row::new(format!("{name}: bytes"), (after[1] - before[1]) / 1e6, "MB"));
        Ok::<_, String>(())
    };
    count("a listing", "keys default --all")?;
    count("a feed with its listing", "watch --all --once")?;
    count("an export", "export default --to keys.jsonl")?;
    rondo(&format!("backup create --cluster --to {backups} --admin {admin}"))?;
    rondo(&format!("keyspace create restored --admin {admin}"))?;
    count("a restore", &format!("backup restore {backups} latest --keyspace default --as restored"))?;
    rondo(&format!("keyspace drop restored --yes --admin {admin}"))?;

    // The standby follows past the link, and its commands would too. So it is detached, and then compares as a former
    // primary does.
    sites.command(&["follow", &sites.primary.addresses()])?;
    sites.await_copy()?;
    sites.command(&["detach"])?;
    let own = format!("--addr {} --admin {}", sites.standby.addresses(), sites.standby.admin());
    count("the comparison of `standby verify` and `rejoin`", &format!("standby rejoin {address} --save unsent {own}"))
}
