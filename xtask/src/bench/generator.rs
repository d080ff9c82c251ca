//! Checks that the load generator is not the bottleneck, by comparing its peak on one core with a shard's.
//!
//! Against a fake server that answers from memory, the generator runs at its own limit. Both peaks are given as CPU
//! time per operation. Their ratio is how many times more requests the generator can send than one shard can answer.

use serde_json::Value;

use super::case::CONNECTIONS;
use super::harness::load_generator::{Target, VALUE_BYTES};
use super::harness::programs::build_other;
use super::harness::{Harness, say};
use super::report::Report;
use crate::servers::Server;

const KEYS: u64 = 1_000;
/// The required ratio of the generator's peak rate to a shard's.
const RATIO_MIN: f64 = 1.5;

/// The name of each case and its load generator arguments.
const CASES: [(&str, &str); 2] = [("gets", "--reads 1 -r one"), ("9 gets to 1 put", "--reads 0.9 -r one -w one")];

/// Adds both peaks and their ratio.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    // The fake server speaks the protocol and answers from memory.
    let fake = Server::start(&build_other("rondo-fake-server")?, &[])?;
    let on_fake = harness.load_generator(Target::Rondo(fake.address.to_string()), KEYS);
    on_fake.fill("")?;
    let cluster = harness.cluster(1, &[])?;
    let on_shard = harness.load_generator(&cluster, KEYS).watching(cluster.pids());
    on_shard.fill("")?;
    for (name, case) in CASES {
        let arguments = format!("{case} --connections {CONNECTIONS} --depth 16 --cpus 1");
        say(&format!("the load generator's peak, {name}"));
        let own = on_fake.measure(harness.seconds(), &arguments)?;
        say(&format!("a shard's peak, {name}"));
        let shard = on_shard.measure(harness.seconds(), &arguments)?;
        let own_micros = number(&own["load_generator"]["cpu_micros_per_operation"])?;
        let shard_micros = number(&shard["server_cpu_micros_per_operation"])?;
        for (who, micros) in [("load generator", own_micros), ("one shard", shard_micros)] {
            report.add_amount(format!("{who}, {name} of {VALUE_BYTES} B"), micros, "us of CPU an operation", None);
        }
        let what = format!("load generator's peak per core x shard's, {name}");
        report.add_amount(what, shard_micros / own_micros, "", Some(RATIO_MIN));
    }
    Ok(())
}

fn number(value: &Value) -> Result<f64, String> {
    value.as_f64().ok_or_else(|| "nothing was answered".to_owned())
}
