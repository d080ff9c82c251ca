//! Real `rondo serve` processes, and a client that uses quorums and contexts.

use super::disk::Disk;
use crate::content::{Found, Version};
use crate::process::{Client, output_of, patiently, run, start};
use core::ops::Range;
use core::time::Duration;
use rondo_client::blocking;
use rondo_client::{Context, Level, Login, Options};
use rondo_storage::Engine;
use rondo_test_common::launcher::Process;
use rondo_test_common::node::{node_addresses, serve_arguments};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;

/// The addresses of node `index`. The loopback host is derived from the process id, to avoid conflicts with other
/// processes.
fn addresses(index: usize) -> [SocketAddr; 5] {
    let pid = std::process::id();
    node_addresses(Ipv4Addr::new(127, 2 + (pid % 240) as u8, 1 + (pid / 240 % 240) as u8, 7), index)
}

/// Starts node `index` of `count` without waiting, with its data on `disk` and everything else beside it.
pub fn launch(
    program: &Path,
    disk: &Disk,
    (index, count): (usize, usize),
    engine: Engine,
    shards: u16,
    cluster_key_file: Option<&Path>,
) -> Result<Process, String> {
    let [client, peer, admin, http, _] = addresses(index);
    let (data, config) = (disk.path().join("data"), disk.beside("rondo.toml"));
    let join: Vec<SocketAddr> = (0..count).map(|node| addresses(node)[1]).collect();
    // The smallest possible memtable, so that checkpoints, new segments and merges are frequent.
    let settings = "cluster = \"faults\"\nredis-listen = \"\"\n\
         memtable-mib = 1\ncache-mib = 1\nstore-cache-mib = 8\nunready-seconds = 0\ndrain-seconds = 5\n";
    let encryption = cluster_key_file.map(|file| format!("cluster-key-file = {file:?}\n"));
    std::fs::write(&config, settings.to_owned() + &encryption.unwrap_or_default())
        .map_err(|error| format!("cannot write {}: {error}", config.display()))?;
    let mut command = Command::new(program);
    command.args(serve_arguments(index, &data, [client, peer, admin, http], &join));
    command.args(["--engine", engine.name(), "--shards", &shards.to_string(), "--config"]).arg(&config);
    start(&mut command, &disk.beside("log"))
}

/// The admin socket of the node on `disk`, for which no login is needed.
fn socket(disk: &Disk) -> String {
    disk.path().join("data/admin.sock").display().to_string()
}

/// Runs `cluster init` on the node on `disk`, unless the cluster already exists. `program` is the rondo binary.
pub fn found(program: &Path, disk: &Disk) -> Result<(), String> {
    patiently(|| match run(&program.to_string_lossy(), ["cluster", "init", "--admin", &socket(disk)]) {
        Err(said) if said.contains("a cluster already") => Ok(()),
        founded => founded,
    })
}

/// Creates a user who may write everything.
pub fn create_user(program: &Path, disk: &Disk) -> Result<Login, String> {
    let mut attempts = 0;
    patiently(|| {
        // An attempt that got no reply may have created the user, so each attempt uses a new name.
        attempts += 1;
        let name = format!("writer-{attempts}");
        let order = ["user", "create", &name, "--write", "*", "--admin-port", &socket(disk)];
        output_of(&program.to_string_lossy(), order).map(|password| Login::new(&name, password.trim_end()))
    })
}

/// Reads and writes at a quorum.
#[derive(Clone)]
pub struct NodeClient(blocking::Client);

impl NodeClient {
    /// Waits until `count` nodes answer.
    pub fn connect(count: usize, login: &Login) -> Result<NodeClient, String> {
        let addresses: Vec<String> = (0..count).map(|index| addresses(index)[0].to_string()).collect();
        let client =
            patiently(|| blocking::Client::connect_as(login.clone(), &addresses).map_err(|error| error.to_string()))?;
        let mut client = NodeClient(client);
        client.read(0..1)?;
        Ok(client)
    }

    fn options() -> Options {
        Options::new().level(Level::Quorum).timeout(Duration::from_secs(3))
    }

    fn get(&self, key: u32) -> Result<(Found, Context), String> {
        let answer = self.0.get(format!("key-{key}"), &NodeClient::options()).map_err(|error| error.to_string())?;
        if answer.values.len() > 1 {
            return Err(format!("{} values in a keyspace where the last write wins", answer.values.len()));
        }
        Ok((Found::of(key, answer.value().map(|value| &**value)), answer.context))
    }
}

impl Client for NodeClient {
    /// Writes with the context of a preceding read, so each version replaces the last regardless of clock skew.
    fn write(&mut self, versions: &[Version]) -> Result<(), String> {
        for version in versions {
            let (_, context) = self.get(version.key)?;
            let (key, options) = (format!("key-{}", version.key), NodeClient::options().context(context));
            let written = match version.is_deletion() {
                true => self.0.delete(key, &options),
                false => self.0.put(key, version.value(), &options),
            };
            written.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Retries each key until the read succeeds or the time limit expires.
    fn read(&mut self, keys: Range<u32>) -> Result<Vec<Found>, String> {
        keys.map(|key| patiently(|| self.get(key)).map(|(found, _)| found)).collect()
    }
}
