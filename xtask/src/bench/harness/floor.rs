//! Runs `rondo-floor`: three processes that do the least that quorums take.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::Command;
use std::thread;

use tempfile::TempDir;

use super::load_generator::number;
use super::process::Usage;
use super::programs::build_other;
use crate::proc::json;
use crate::servers::Server;

const CONNECTIONS: usize = 48;

pub struct FloorFigures {
    /// The CPU of all nodes for one request.
    pub cpu_micros: f64,
    /// Of gets and of puts.
    pub p99_millis: [f64; 2],
}

pub struct Floor {
    program: PathBuf,
    /// Declared before the directory, so that the nodes stop before their files are deleted.
    nodes: Vec<Server>,
    _directory: TempDir,
}

impl Floor {
    /// Starts the nodes on the cores that those of a cluster get.
    pub fn start() -> Result<Floor, String> {
        let (program, directory) = (build_other("rondo-floor")?, TempDir::new().map_err(|error| error.to_string())?);
        let mut nodes: Vec<Server> = Vec::new();
        for index in 0..3 {
            let core = index % thread::available_parallelism().map_or(1, NonZeroUsize::get);
            let mut arguments = vec!["node".to_owned(), directory.path().display().to_string(), core.to_string()];
            arguments.extend(nodes.iter().map(|node| node.address.to_string()));
            nodes.push(Server::start(&program, &arguments.iter().map(String::as_str).collect::<Vec<_>>())?);
        }
        Ok(Floor { program, nodes, _directory: directory })
    }

    pub fn measure(&self, reads: f64, seconds: u64, rate: u64) -> Result<FloorFigures, String> {
        let pids: Vec<u32> = self.nodes.iter().map(Server::pid).collect();
        let mut load = Command::new(&self.program);
        load.arg("load").args([rate.to_string(), seconds.to_string(), reads.to_string(), CONNECTIONS.to_string()]);
        let before = Usage::of(&pids)?;
        let result = json(load.args(self.nodes.iter().map(|node| node.address.to_string())))?;
        Ok(FloorFigures {
            cpu_micros: (Usage::of(&pids)?.cpu_micros - before.cpu_micros) / number(&result, "done"),
            p99_millis: ["get", "put"].map(|kind| number(&result[kind], "p99_micros") / 1e3),
        })
    }
}
