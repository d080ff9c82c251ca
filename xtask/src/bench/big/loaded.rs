//! A cluster of three nodes that holds more data than memory, and what its requests cost.

use std::path::Path;
use std::time::{Duration, Instant};

use super::Setup;
use crate::bench::harness::load_generator::{LoadGenerator, VALUE_BYTES, number, without_failures};
use crate::bench::harness::process::{settle, with_cpu};
use crate::bench::harness::resources::OBJECT_OVERHEAD_BYTES;
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row};
use crate::bench::site::{Site, SiteOptions, ended};

pub(super) const CONNECTIONS: usize = 48;
/// The rate at which latencies are compared.
pub(super) const CALM_RATE: u64 = 4000;
/// Every repair cursor advances within this time.
pub(super) const CURSOR_TIME: Duration = Duration::from_secs(65);
pub(super) const QUIET_FOR: Duration = Duration::from_secs(2);

/// The number of keys whose values are four times the memory of a node.
pub(super) fn keys(memory_mib: u64) -> u64 {
    4 * (memory_mib << 20) / VALUE_BYTES as u64
}

/// A cluster that holds all keys.
pub(super) struct Loaded<'a> {
    pub(super) site: Site<'a>,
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

impl<'a> Loaded<'a> {
    /// Loads the keys, and waits for the merges.
    pub(super) fn start(
        setup: &Setup<'a>,
        program: &Path,
        (keys, is_json): (u64, bool),
        is_compressed: bool,
    ) -> Result<Loaded<'a>, String> {
        let mut loaded = Loaded::unsettled(setup, program, (keys, is_json), is_compressed)?;
        let pids = loaded.site.cluster.pids();
        let (_, cpu_micros) = with_cpu(&pids, || settle(&pids, QUIET_FOR, loaded.site.limit))?;
        loaded.load_micros += cpu_micros / keys as f64;
        Ok(loaded)
    }

    /// Loads the keys, and returns once the nodes are in sync.
    pub(super) fn unsettled(
        setup: &Setup<'a>,
        program: &Path,
        (keys, is_json): (u64, bool),
        is_compressed: bool,
    ) -> Result<Loaded<'a>, String> {
        say(&format!("{}: loading {keys} keys{}", program.display(), if is_compressed { ", compressed" } else { "" }));
        let site = setup.site(SiteOptions { program: Some(program), is_json, ..SiteOptions::of(keys) })?;
        if is_compressed {
            site.order(&["keyspace", "alter", "default", "--compression=zstd"])?;
        }
        let (generator, began) = (site.generator(keys), Instant::now());
        let load = || generator.load().and_then(|_| ended(site.until(site.limit, || Ok(site.is_in_sync()))?));
        let (_, cpu_micros) = with_cpu(&site.cluster.pids(), load).map_err(|error| site.explain(error))?;
        Ok(Loaded { site, generator, load_micros: cpu_micros / keys as f64, load_time: began.elapsed() })
    }

    /// The reads of all nodes for look-ups, since their start.
    pub(super) fn device_reads(&self) -> Result<f64, String> {
        let site = &self.site;
        let reads = site.final_metric(&site.members, "rondo_store_device_reads_total")?;
        Ok(reads + site.metric(&site.members, "rondo_store_slow_lookups_total")?)
    }

    pub(super) fn cost(&self, setup: &Setup<'_>, reads: f64, rate: Option<u64>) -> Result<Cost, String> {
        let cross_rack_bytes = || self.site.metric(&self.site.members, "rondo_cross_rack_sent_bytes_total");
        let (reads_before, bytes_before) = (self.device_reads()?, cross_rack_bytes()?);
        let (result, cpu_micros) = with_cpu(&self.site.cluster.pids(), || match rate {
            Some(rate) => without_failures(self.generator.open_loop(reads, CONNECTIONS, setup.case_seconds, rate)?),
            None => self.generator.closed_loop(reads, CONNECTIONS, setup.case_seconds),
        })?;
        let done = number(&result, "done");
        Ok(Cost {
            device_reads: (self.device_reads()? - reads_before) / done,
            cpu_micros: cpu_micros / done,
            cross_rack_bytes: (cross_rack_bytes()? - bytes_before) / done,
            get_p99_millis: number(&result["get"], "p99_micros") / 1e3,
        })
    }
}

/// The disk bytes of one copy of a key, among those that have left the memtables. NaN unless most have.
pub(super) fn key_bytes(site: &Site<'_>) -> Result<f64, String> {
    let sum = |name| site.metric(&site.members, name);
    let in_memory = sum("rondo_memtable_bytes")? / (VALUE_BYTES as u64 + OBJECT_OVERHEAD_BYTES) as f64;
    let on_disk = 3.0 * site.keys as f64 - in_memory;
    Ok(if on_disk < in_memory { f64::NAN } else { sum("rondo_store_disk_bytes")? / on_disk })
}

/// The row of a ratio that should be at most `most`.
pub(super) fn times(what: &str, figure: f64, base: f64, most: f64) -> Row {
    Row::new(what, figure / base, "x").with_goal(Goal::AtMost(most))
}
