//! Compares the Python client with redis-py and hiredis, against the same node and keys.

use std::process::Command;

use super::harness::load_generator::number;
use super::harness::{Harness, say};
use super::report::Report;
use crate::ports::free_address;
use crate::proc::json;

pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let redis = free_address()?;
    let cluster = harness.cluster(1, &[&format!("--redis-listen={redis}")])?;
    say("the Python clients");
    let mut script = Command::new("python3");
    script.arg("client/python/benches/beside_redis_py.py");
    let rows = json(script.args([cluster.addresses(), redis.to_string(), harness.seconds().to_string()]))?;
    for row in rows.as_array().into_iter().flatten() {
        let name =
            format!("{}, {}", row["case"].as_str().unwrap_or_default(), row["client"].as_str().unwrap_or_default());
        report.add_amount(format!("{name}: CPU of the client"), number(row, "cpu_micros"), "us a key", None);
        report.add_amount(format!("{name}: rate"), number(row, "rate"), "keys/s", None);
    }
    Ok(())
}
