//! A rondo node or a Kvrocks server, with a memory limit and its own directory.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use rondo_test_common::launcher::Log;
use tempfile::TempDir;

use crate::bench::harness::Harness;
use crate::bench::harness::interrupt::check_interrupt;
use crate::bench::harness::load_generator::{LoadGenerator, Target};
use crate::bench::harness::process::Usage;
use crate::ports::free_address;
use crate::servers::{MemoryGroup, QUOTED_LOG_LINES, Server, http_get, series, spawn, wait_within};

const READY_WITHIN: Duration = Duration::from_secs(600);
const SETTINGS_FILE: &str = "settings";

/// A server in a memory cgroup. The field order is the drop order: the process, its cgroup, its files.
pub(super) struct LimitedServer {
    process: Server,
    command: Command,
    log: Log,
    /// The admin address; `None` for Kvrocks.
    admin: Option<SocketAddr>,
    _group: MemoryGroup,
    pub(super) directory: TempDir,
}

impl LimitedServer {
    /// Starts rondo. `settings` are configuration lines in addition to the data directory and the addresses.
    pub(super) fn rondo(program: &Path, memory_mib: u64, settings: &str) -> Result<LimitedServer, String> {
        let (clients, admin) = (free_address()?, free_address()?);
        let mut settings = format!("{settings}listen = \"{clients}\"\nadmin-listen = \"{admin}\"\n");
        for key in ["peer-listen", "http-listen", "redis-listen"] {
            settings += &format!("{key} = \"{}\"\n", free_address()?);
        }
        let configure = |data: &Path| format!("{settings}data = {}\n", toml::Value::from(data.display().to_string()));
        LimitedServer::start((program, &["serve", "--config"]), memory_mib, (clients, Some(admin)), configure)
    }

    /// Starts Kvrocks with a quarter of the memory as block cache. `settings` are further configuration lines.
    pub(super) fn kvrocks(program: &Path, memory_mib: u64, settings: &str) -> Result<LimitedServer, String> {
        let clients = free_address()?;
        let (host, port, cache) = (clients.ip(), clients.port(), memory_mib / 4);
        let configure = |data: &Path| {
            let data = data.display();
            format!("bind {host}\nport {port}\ndir \"{data}\"\nrocksdb.block_cache_size {cache}\n{settings}")
        };
        LimitedServer::start((program, &["-c"]), memory_mib, (clients, None), configure)
    }

    fn start(
        (program, arguments): (&Path, &[&str]),
        memory_mib: u64,
        (clients, admin): (SocketAddr, Option<SocketAddr>),
        configure: impl Fn(&Path) -> String,
    ) -> Result<LimitedServer, String> {
        let failed = |error| format!("cannot create the files of a server: {error}");
        let (directory, group) = (TempDir::new().map_err(failed)?, MemoryGroup::create(memory_mib)?);
        let [settings, data, log] = [SETTINGS_FILE, "data", "log"].map(|name| directory.path().join(name));
        fs::write(&settings, configure(&data)).map_err(failed)?;
        let (log, mut command) = (Log(log), group.command(program));
        log.capture(command.args(arguments).arg(settings))?;
        let server =
            LimitedServer { process: spawn(&mut command, clients)?, command, log, admin, _group: group, directory };
        server.wait_until_ready()?;
        Ok(server)
    }

    pub(super) fn pids(&self) -> [u32; 1] {
        [self.process.pid()]
    }

    pub(super) fn load_generator(&self, harness: &Harness, keys: u64) -> LoadGenerator {
        let target = match self.admin {
            Some(_) => Target::Rondo(self.process.address.to_string()),
            None => Target::Redis(self.process.address),
        };
        harness.load_generator(target, keys)
    }

    /// The values of one of rondo's metrics. Empty for Kvrocks.
    pub(super) fn series(&self, name: &str) -> Vec<f64> {
        self.admin.map_or_else(Vec::new, |admin| series(admin, name))
    }

    /// Makes Kvrocks merge all its files, in the background.
    pub(super) fn compact(&self) -> Result<(), String> {
        match answer(self.process.address, "COMPACT") {
            Ok([b'+', ..]) => Ok(()),
            other => Err(format!("COMPACT was answered {other:?}")),
        }
    }

    /// Changes a setting of rondo for the next start.
    pub(super) fn set(&self, name: &str, value: impl Into<toml::Value>) -> Result<(), String> {
        let path = self.directory.path().join(SETTINGS_FILE);
        let failed = |error: &dyn ToString| format!("{}: {}", path.display(), error.to_string());
        let text = fs::read_to_string(&path).map_err(|error| failed(&error))?;
        let mut settings: toml::Table = text.parse().map_err(|error| failed(&error))?;
        settings.insert(name.to_owned(), value.into());
        fs::write(&path, settings.to_string()).map_err(|error| failed(&error))
    }

    /// A command of the rondo `program` for this node.
    pub(super) fn command(&self, program: &Path, words: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(words.split_whitespace())
            .arg(format!("--addr={}", self.process.address))
            .env_remove("RONDO_ADMIN");
        command
    }

    /// Sends SIGKILL and starts it again. Returns the time until it is ready.
    pub(super) fn kill_and_restart(&mut self) -> Result<Duration, String> {
        Usage::of(&self.pids())?;
        self.process.kill();
        let began = Instant::now();
        self.process = spawn(&mut self.command, self.process.address)?;
        self.wait_until_ready()?;
        Ok(began.elapsed())
    }

    /// Adds the end of the log to an error, and whether the server still runs.
    pub(super) fn explain(&self, error: &str) -> String {
        let state = if Usage::of(&self.pids()).is_ok() { "runs" } else { "has ended, perhaps for lack of memory" };
        let last = self.log.last_lines(QUOTED_LOG_LINES);
        format!("{error}\nthe server {state}; its log ends:\n    {}", last.join("\n    "))
    }

    fn wait_until_ready(&self) -> Result<(), String> {
        let is_ready = || match self.admin {
            Some(admin) => http_get(admin, "/health/ready").is_ok(),
            None => answer(self.process.address, "PING").is_ok_and(|answer| &answer == b"+PONG"),
        };
        let is_alive = || check_interrupt().and_then(|()| Usage::of(&self.pids())).map(drop);
        let waited = wait_within("the server", READY_WITHIN, || is_alive().is_err() || is_ready());
        waited.and_then(|()| is_alive()).map_err(|error| self.explain(&error))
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
