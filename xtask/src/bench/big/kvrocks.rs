//! A Kvrocks server, with a memory limit and its own directory.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use rondo_test_common::launcher::Log;
use tempfile::TempDir;

use crate::bench::harness::Harness;
use crate::bench::harness::load_generator::{LoadGenerator, Target};
use crate::bench::harness::waiting::wait_for;
use crate::ports::free_address;
use crate::servers::{ControlGroup, QUOTED_LOG_LINES, Server, spawn};

const READY_WITHIN: Duration = Duration::from_secs(60);

/// The field order is the drop order: the process, its cgroup, its files.
pub(super) struct Kvrocks {
    process: Server,
    log: Log,
    _group: ControlGroup,
    pub(super) directory: TempDir,
}

impl Kvrocks {
    /// Starts Kvrocks with a quarter of the memory as block cache. `settings` are further configuration lines.
    pub(super) fn start(program: &Path, memory_mib: u64, settings: &str) -> Result<Kvrocks, String> {
        let failed = |error| format!("cannot create the files of Kvrocks: {error}");
        let (directory, group) = (TempDir::new().map_err(failed)?, ControlGroup::with_memory(memory_mib)?);
        let [file, data, log] = ["settings", "data", "log"].map(|name| directory.path().join(name));
        let address = free_address()?;
        let (host, port, data, cache) = (address.ip(), address.port(), data.display(), memory_mib / 4);
        let settings =
            format!("bind {host}\nport {port}\ndir \"{data}\"\nrocksdb.block_cache_size {cache}\n{settings}");
        fs::write(&file, settings).map_err(failed)?;
        let (log, mut command) = (Log(log), ControlGroup::command_in(std::slice::from_ref(&group), program));
        log.capture(command.arg("-c").arg(file))?;
        let server = Kvrocks { process: spawn(&mut command, address)?, log, _group: group, directory };
        let is_ready = wait_for(READY_WITHIN, || answer(address, "PING").is_ok_and(|answer| &answer == b"+PONG"))?;
        if is_ready { Ok(server) } else { Err(server.explain("Kvrocks does not answer")) }
    }

    pub(super) fn pids(&self) -> [u32; 1] {
        [self.process.pid()]
    }

    pub(super) fn load_generator(&self, harness: &Harness, keys: u64) -> LoadGenerator {
        harness.load_generator(Target::Redis(self.process.address), keys)
    }

    /// Makes Kvrocks merge all its files, in the background.
    pub(super) fn compact(&self) -> Result<(), String> {
        match answer(self.process.address, "COMPACT") {
            Ok([b'+', ..]) => Ok(()),
            other => Err(format!("COMPACT was answered {other:?}")),
        }
    }

    /// Adds the end of the log to an error.
    pub(super) fn explain(&self, error: &str) -> String {
        format!("{error}\nits log ends:\n    {}", self.log.last_lines(QUOTED_LOG_LINES).join("\n    "))
    }
}

/// The first bytes of the reply to a Redis command.
fn answer(address: SocketAddr, command: &str) -> std::io::Result<[u8; 5]> {
    let (mut stream, mut answer) = (TcpStream::connect(address)?, [0; 5]);
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    stream.write_all(format!("{command}\r\n").as_bytes())?;
    stream.read_exact(&mut answer)?;
    Ok(answer)
}
