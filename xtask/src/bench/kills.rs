//! Repeatedly kills nodes with `kill -9` under full load, then checks that every acknowledged write survived.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::report::Report;
use super::{BenchOptions, CONNECTIONS, cluster, loadgen, number, say};
use crate::proc::{dist, json};

const KEYS: u64 = 100_000;
/// The time between two kills. The nodes serve under full load for most of it.
const GAP: Duration = Duration::from_secs(8);
/// Every n-th kill hits all nodes at once.
const ALL_AT_ONCE_EVERY: usize = 4;

/// Reports the writes acknowledged in ten minutes (one with `--quick`), and the keys that lost their last one.
pub fn measure(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let mut cluster = cluster(3, &[])?;
    let seconds = 60 * options.seconds();
    let record = cluster.directory.path().join("acknowledged");
    let mut run = loadgen(&cluster, "run", &format!("--reads 0 -w quorum --keys {KEYS} --connections {CONNECTIONS}"));
    run.args(["--depth", "16", "--retry-for", "60s", "--json", "-", "--duration", &format!("{seconds}s")]);
    run.arg("--record").arg(&record);
    let mut verify = Command::new(dist("rondo-loadgen"));
    verify.args(["verify", "--addr", &cluster.addresses(), "--quiet", "-r", "quorum", "--json", "-"]);
    verify.args(["--connections", "8", "--depth", "16", "--record"]).arg(&record);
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
    let read = json_of_verify(&mut verify)?;
    report.add_amount(format!("acknowledged puts in {seconds} s"), number(&load, "done"), "", None);
    report.add_amount("puts that failed although they were tried for a minute", number(&load, "failed"), "", None);
    report.add_amount("kills, a quarter of them of all three nodes", kills as f64, "", None);
    report.add_amount("keys read afterwards", number(&read, "done"), "", None);
    report.add_amount("keys without their last acknowledged write", number(&read, "wrong_keys"), "", Some(0.0));
    Ok(())
}

/// Runs `verify` and parses its JSON. Ignores the exit status: wrong keys fail it, but the result is still printed.
fn json_of_verify(verify: &mut Command) -> Result<serde_json::Value, String> {
    let output = verify.output().map_err(|error| error.to_string())?;
    serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
}
