//! A cluster of three nodes that holds more data than memory, and what its requests cost.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::Setup;
use crate::bench::harness::load_generator::{LoadGenerator, VALUE_BYTES, number, without_failures};
use crate::bench::harness::process::{Usage, settle};
use crate::bench::harness::resources::OBJECT_OVERHEAD_BYTES;
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row};
use crate::proc::output;
use crate::servers::{Cluster, ClusterOptions, series, wait_within};

pub(super) const CONNECTIONS: usize = 48;
/// The rate at which latencies are compared.
pub(super) const CALM_RATE: u64 = 4000;
/// Every repair cursor advances within this time.
pub(super) const CURSOR_TIME: Duration = Duration::from_secs(65);
pub(super) const QUIET_FOR: Duration = Duration::from_secs(2);
/// Shards publish their counters within this time.
const REPORT_TIME: Duration = Duration::from_millis(400);

/// The number of keys whose values are four times the memory of a node.
pub(super) fn keys(memory_mib: u64) -> u64 {
    4 * (memory_mib << 20) / VALUE_BYTES as u64
}

/// A cluster that holds all keys.
pub(super) struct Loaded {
    pub(super) cluster: Cluster,
    pub(super) generator: LoadGenerator,
    /// The CPU of all nodes for one key of the load, with its checkpoints and merges.
    pub(super) load_micros: f64,
    /// The time from the start of the load until the nodes were in sync.
    pub(super) load_time: Duration,
}

/// The cost of one request, on all nodes together.
#[derive(Clone, Copy)]
pub(super) struct Cost {
    pub(super) device_reads: f64,
    pub(super) cpu_micros: f64,
    pub(super) cross_rack_bytes: f64,
    pub(super) get_p99_millis: f64,
}

impl Loaded {
    /// Loads the keys, and waits for the merges.
    pub(super) fn start(
        setup: &Setup<'_>,
        program: &Path,
        (keys, is_json): (u64, bool),
        is_compressed: bool,
    ) -> Result<Loaded, String> {
        let mut loaded = Loaded::unsettled(setup, program, (keys, is_json), is_compressed)?;
        let before = Usage::of(&loaded.cluster.pids())?;
        settle(&loaded.cluster.pids(), QUIET_FOR, setup.resources.wait_limit)?;
        loaded.load_micros += (Usage::of(&loaded.cluster.pids())?.cpu_micros - before.cpu_micros) / keys as f64;
        Ok(loaded)
    }

    /// Loads the keys, and returns once the nodes are in sync.
    pub(super) fn unsettled(
        setup: &Setup<'_>,
        program: &Path,
        (keys, is_json): (u64, bool),
        is_compressed: bool,
    ) -> Result<Loaded, String> {
        say(&format!("{}: loading {keys} keys{}", program.display(), if is_compressed { ", compressed" } else { "" }));
        let cluster = Cluster::start(
            program,
            3,
            ClusterOptions {
                settings: "redis-listen = \"\"\n".to_owned(),
                memory_mib: Some(setup.resources.memory_mib),
                ..ClusterOptions::default()
            },
        )?;
        cluster.wait_until_in_sync()?;
        if is_compressed {
            let admin = format!("--admin={}", cluster.admin());
            output(Command::new(program).args(["keyspace", "alter", "default", "--compression=zstd", &admin]))?;
        }
        let generator = setup.harness.load_generator(&cluster, keys).with_json(is_json);
        let mut loaded = Loaded { cluster, generator, load_micros: 0.0, load_time: Duration::ZERO };
        let (before, began) = (Usage::of(&loaded.cluster.pids())?, Instant::now());
        loaded.generator.load().map_err(|error| loaded.cluster.with_logs(error))?;
        wait_within("the repair", setup.resources.wait_limit, || loaded.cluster.is_in_sync())?;
        loaded.load_time = began.elapsed();
        loaded.load_micros = (Usage::of(&loaded.cluster.pids())?.cpu_micros - before.cpu_micros) / keys as f64;
        Ok(loaded)
    }

    pub(super) fn key_bytes(&self, keys: u64) -> f64 {
        key_bytes(&self.cluster, keys)
    }

    /// The reads of all nodes for look-ups, since their start.
    pub(super) fn device_reads(&self) -> f64 {
        thread::sleep(REPORT_TIME);
        sum(&self.cluster, "rondo_store_device_reads_total") + sum(&self.cluster, "rondo_store_slow_lookups_total")
    }

    pub(super) fn cost(&self, setup: &Setup<'_>, reads: f64, rate: Option<u64>) -> Result<Cost, String> {
        let counters = || (self.device_reads(), sum(&self.cluster, "rondo_cross_rack_sent_bytes_total"));
        let (before, used) = (counters(), Usage::of(&self.cluster.pids())?);
        let result: Value = match rate {
            Some(rate) => without_failures(self.generator.open_loop(reads, CONNECTIONS, setup.case_seconds, rate)?)?,
            None => self.generator.closed_loop(reads, CONNECTIONS, setup.case_seconds)?,
        };
        let (cpu_micros, after) = (Usage::of(&self.cluster.pids())?.cpu_micros - used.cpu_micros, counters());
        let done = number(&result, "done");
        Ok(Cost {
            device_reads: (after.0 - before.0) / done,
            cpu_micros: cpu_micros / done,
            cross_rack_bytes: (after.1 - before.1) / done,
            get_p99_millis: number(&result["get"], "p99_micros") / 1e3,
        })
    }
}

/// The sum of a metric over all nodes.
fn sum(cluster: &Cluster, name: &str) -> f64 {
    cluster.admins().iter().flat_map(|admin| series(*admin, name)).sum()
}

/// The disk bytes of one copy of a key, among those that have left the memtables. NaN unless most have.
pub(super) fn key_bytes(cluster: &Cluster, keys: u64) -> f64 {
    let in_memory = sum(cluster, "rondo_memtable_bytes") / (VALUE_BYTES as u64 + OBJECT_OVERHEAD_BYTES) as f64;
    let on_disk = 3.0 * keys as f64 - in_memory;
    if on_disk < in_memory { f64::NAN } else { sum(cluster, "rondo_store_disk_bytes") / on_disk }
}

/// The row of a ratio that should be at most `most`.
pub(super) fn times(what: &str, figure: f64, base: f64, most: f64) -> Row {
    Row::new(what, figure / base, "x").with_goal(Goal::AtMost(most))
}
