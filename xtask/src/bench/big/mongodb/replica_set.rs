//! Three `mongod` processes with a memory limit each. The Go program makes a replica set of them.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;

use crate::ports::free_address;
use crate::servers::{ControlGroup, Server, spawn, wait_within};

const READY_WITHIN: Duration = Duration::from_secs(60);
/// The default is 5 % of the free disk.
const OPLOG_MIB: u64 = 990;

/// The field order is the drop order: the processes, their cgroups, their files.
pub(super) struct ReplicaSet {
    pub(super) members: Vec<Server>,
    groups: Vec<ControlGroup>,
    directory: TempDir,
}

impl ReplicaSet {
    pub(super) fn start(mongod: &Path, memory_mib: u64) -> Result<ReplicaSet, String> {
        let directory = TempDir::new().map_err(|error| error.to_string())?;
        let mut set = ReplicaSet { members: Vec::new(), groups: Vec::new(), directory };
        // MongoDB's manual asks to set the cache in a container: half of the memory beyond 1 GiB, at least 256 MiB.
        let cache_gib = (memory_mib.saturating_sub(1024) / 2).max(256) as f64 / 1024.0;
        for index in 0..3 {
            let (address, data) = (free_address()?, set.directory.path().join(index.to_string()));
            fs::create_dir(&data).map_err(|error| format!("{}: {error}", data.display()))?;
            set.groups.push(ControlGroup::with_memory(memory_mib)?);
            let mut command = ControlGroup::command_in(&set.groups[index..], mongod);
            command.args(["--replSet=bench", "--nounixsocket", "--dbpath"]).arg(data).stdout(Stdio::null());
            command.args([format!("--bind_ip={}", address.ip()), format!("--port={}", address.port())]);
            command.args([format!("--wiredTigerCacheSizeGB={cache_gib}"), format!("--oplogSize={OPLOG_MIB}")]);
            set.members.push(spawn(&mut command, address)?);
        }
        wait_within("MongoDB", READY_WITHIN, || set.members.iter().all(|it| TcpStream::connect(it.address).is_ok()))?;
        Ok(set)
    }
}

impl Drop for ReplicaSet {
    /// A clean stop would wait for an election and for clients.
    fn drop(&mut self) {
        self.members.iter_mut().for_each(Server::kill);
    }
}
