//! The harness of all benchmarks: the programs under test, their clusters and the load generator.
//!
//! The modules below it know no benchmark. [`resources`] is only for those with much data.

pub mod dialogue;
pub mod floor;
pub mod go;
pub mod host_gaps;
pub mod interrupt;
pub mod load_generator;
mod memory_disk;
pub mod process;
pub mod programs;
pub mod resources;
pub mod slow_link;
pub mod statistics;
pub mod table;
pub mod waiting;

use std::path::PathBuf;

use crate::servers::{Cluster, ClusterOptions};
use load_generator::{LoadGenerator, Target};
use programs::Programs;

/// The default of [`Harness::case_seconds`].
pub const CASE_SECONDS: u64 = 10;

/// The programs and the options that all benchmarks share.
pub struct Harness {
    pub programs: Programs,
    /// The rondo program of another version.
    pub beside: Option<PathBuf>,
    /// Whether the cases are shortened to a smoke test.
    pub is_quick: bool,
    /// The duration of a usual case, unless the run is quick.
    pub case_seconds: u64,
}

impl Harness {
    /// The duration of a usual case.
    pub fn seconds(&self) -> u64 {
        if self.is_quick { 1 } else { self.case_seconds }
    }

    /// A fresh cluster of the program under test, with these lines of settings.
    pub fn cluster(&self, nodes: usize, settings: &str) -> Result<Cluster, String> {
        Cluster::start(&self.programs.rondo, nodes, stopping_at_once(settings))
    }

    /// A fresh cluster of the program of `--beside`, if there is one.
    pub fn other_cluster(&self, nodes: usize) -> Result<Option<Cluster>, String> {
        self.beside.as_ref().map(|program| Cluster::start(program, nodes, stopping_at_once(""))).transpose()
    }

    pub fn load_generator(&self, target: impl Into<Target>, keys: u64) -> LoadGenerator {
        LoadGenerator::new(&self.programs.loadgen, target.into(), keys)
    }
}

/// The options of nodes with these `settings` that stop without waiting for load balancers.
pub fn stopping_at_once(settings: &str) -> ClusterOptions {
    ClusterOptions { settings: format!("unready-seconds = 0\n{settings}"), ..ClusterOptions::default() }
}

/// Prints progress to stderr, so that the output of `--json -` stays clean.
pub fn say(what: &str) {
    eprintln!("measuring {what} …");
}
