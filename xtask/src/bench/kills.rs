//! Repeatedly kills nodes with `kill -9` under full load, then checks that every acknowledged write survived.

use std::thread;
use std::time::{Duration, Instant};

use super::case::CONNECTIONS;
use super::harness::load_generator::{number, result_of};
use super::harness::{Harness, say};
use super::report::Report;
use crate::proc::json;

const KEYS: u64 = 100_000;
/// The time between two kills. The nodes serve under full load for most of it.
const GAP: Duration = Duration::from_secs(8);
/// Every n-th kill hits all nodes at once.
const ALL_AT_ONCE_EVERY: usize = 4;

/// Reports the writes acknowledged in ten minutes (one with `--quick`), and the keys that lost their last one.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let mut cluster = harness.cluster(3, "")?;
    let seconds = 60 * harness.seconds();
    let record = cluster.directory.path().join("acknowledged");
    let generator = harness.load_generator(&cluster, KEYS);
    let mut run = generator.writing("run");
    run.args(["--reads", "0", "-w", "quorum", "--connections", &CONNECTIONS.to_string()]);
    run.args(["--depth", "16", "--retry-for", "60s", "--duration", &format!("{seconds}s")]);
    run.arg("--record").arg(&record);
    let mut verify = generator.command("verify");
    verify.args(["-r", "quorum", "--connections", "8", "--depth", "16", "--record"]).arg(&record);
    let load = thread::spawn(move || json(&mut run));
    let ends = Instant::now() + Duration::from_secs(seconds);
    let mut kills = 0;
    while Instant::now() + GAP < ends && !load.is_finished() {
        thread::sleep(GAP);
        kills += 1;
        let nodes = cluster.nodes.len();
        let victims = if kills % ALL_AT_ONCE_EVERY == 0 { 0..nodes } else { kills % nodes..kills % nodes + 1 };
        say(&format!("kill {kills}: nodes {victims:?}"));
        cluster.restart_killed(victims)?;
    }
    let load = load.join().expect("the load does not panic")?;
    say("what is left");
    let read = result_of(&mut verify)?;
    report.add_amount(format!("acknowledged puts in {seconds} s"), number(&load, "done"), "", None);
    report.add_amount("puts that failed although they were tried for a minute", number(&load, "failed"), "", None);
    report.add_amount("kills, a quarter of them of all three nodes", kills as f64, "", None);
    report.add_amount("keys read afterwards", number(&read, "done"), "", None);
    report.add_amount("keys without their last acknowledged write", number(&read, "wrong_keys"), "", Some(0.0));
    Ok(())
}
