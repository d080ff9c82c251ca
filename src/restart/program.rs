//! The program that is installed at the path from which this process was started: its check, and its execution.

use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use rondo_common::version::is_too_old;
use rondo_shards::Node;
use toml::Table;
use xxhash_rust::xxh3::xxh3_64;

use super::exec_signals::StopSignalGuard;
use super::limits::{CHECK_ERROR_CHARACTERS_MAX, CHECK_OUTPUT_BYTES_MAX, CHECK_POLL_INTERVAL, CHECK_WITHIN};
use super::next_start;

/// The file that this process runs, even if it has been replaced or deleted.
const RUNNING: &str = "/proc/self/exe";
/// With another value of one of these settings, a node does not return as the same member.
const IDENTITY: [&str; 3] = ["cluster", "name", "data"];
/// The variable by which a process learns that a restart has executed it.
const RESTARTED: &str = "RONDO_RESTARTED";

pub(crate) struct InstalledProgram {
    /// Symbolic links are not resolved, because an upgrade may point one at a new version.
    pub(super) path: PathBuf,
    /// The first word of the command line.
    name: OsString,
    arguments: Vec<OsString>,
    config: Option<PathBuf>,
    /// The settings with which this process has started.
    settings: Table,
    /// The hash of the keys and the certificate with which it has started.
    secrets: u64,
}

pub(super) struct CheckedProgram {
    pub(super) version: String,
    /// A hash of the program's file, its settings, keys and certificate. Any reader of JSON keeps its 32 bits exactly.
    pub(super) installation: u64,
    /// True if any of these differ from those of this process.
    pub(super) is_changed: bool,
}

impl InstalledProgram {
    /// Must be called at the start, while the path still leads to the running file.
    pub(crate) fn of_process(config: Option<PathBuf>, settings: Table) -> InstalledProgram {
        let mut words = std::env::args_os();
        let name = words.next().unwrap_or_default();
        let path = locate(&name, &std::env::var_os("PATH").unwrap_or_default());
        let secrets = next_start::hash_of_secrets(&settings);
        InstalledProgram { path, name, arguments: words.collect(), config, settings, secrets }
    }

    /// True if a restart has started this process.
    pub(super) fn is_restarted() -> bool {
        std::env::var_os(RESTARTED).is_some()
    }

    /// Makes the installed program read this node's flags and settings. The error says why the node would not return.
    pub(super) fn check(&self, node: &Node) -> Result<CheckedProgram, String> {
        let (path, until) = (self.path.display(), Instant::now() + CHECK_WITHIN);
        // A pipe is empty the second time, which would reset all settings to their defaults.
        if let Some(file) = self.config.as_ref().filter(|file| file.exists() && !file.is_file()) {
            return Err(format!("its settings in {} cannot be read again: restart it by hand", file.display()));
        }
        let command = || Command::new(&self.path);
        let version =
            output_of(command().arg("--version"), until).map_err(|why| format!("cannot run {path}: {why}"))?;
        let version = version.lines().next().and_then(|line| line.strip_prefix("rondo "));
        let version = version.ok_or_else(|| format!("{path} is not rondo: install the program again"))?.to_owned();
        if is_too_old(&version) {
            return Err(format!("{path} is version {version}, which is too old for this command: downgrade by hand"));
        }
        let settings = output_of(command().args(&self.arguments).arg("--print-config"), until)
            .and_then(|text| text.parse::<Table>().map_err(io::Error::other))
            .map_err(|why| format!("{path} does not accept the settings: {why}"))?;
        if let Some(name) = IDENTITY.into_iter().find(|name| settings.get(*name) != self.settings.get(*name)) {
            return Err(format!("the setting `{name}` has changed: change it back, or restart the node by hand"));
        }
        next_start::check(node, &self.settings, &settings)?;
        let file = self.path.metadata().map_err(|why| format!("cannot read {path}: {why}"))?;
        let (file, secrets) =
            ((file.dev(), file.ino(), file.size(), file.mtime()), next_start::hash_of_secrets(&settings));
        let installation = xxh3_64(format!("{version} {file:?} {secrets} {settings}").as_bytes()) >> 32;
        let is_changed = settings != self.settings || secrets != self.secrets || !is_running(&self.path);
        Ok(CheckedProgram { version, installation, is_changed })
    }

    /// Replaces this process with the installed program. Returns only if that fails, or if a signal has asked the node
    /// to stop. The main thread must call it, because the program inherits the caller's cores and priority.
    pub(crate) fn execute(&self, signals: &StopSignalGuard) -> Result<(), String> {
        if !signals.prepare_exec() {
            return Ok(());
        }
        let error = Command::new(&self.path).arg0(&self.name).args(&self.arguments).env(RESTARTED, "1").exec();
        Err(format!("cannot restart as {}: {error}", self.path.display()))
    }
}

/// Finds the path by which a shell starts `name`. A parent can pass any name, so it must lead to the running file.
fn locate(name: &OsStr, search_path: &OsStr) -> PathBuf {
    let candidates: Vec<PathBuf> = match name.as_encoded_bytes().contains(&b'/') {
        true => vec![name.into()],
        false => std::env::split_paths(search_path).map(|directory| directory.join(name)).collect(),
    };
    let found = candidates.into_iter().find(|path| is_running(path));
    found.map_or_else(std::env::current_exe, std::path::absolute).unwrap_or_else(|_| name.into())
}

fn is_running(path: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    identity(path).is_some_and(|file| Some(file) == identity(Path::new(RUNNING)))
}

/// Returns the standard output of a command that succeeds by `until`.
fn output_of(command: &mut Command, until: Instant) -> io::Result<String> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let output = read_aside(child.stdout.take().expect("it is piped"));
    let errors = read_aside(child.stderr.take().expect("it is piped"));
    let late = || io::Error::other(format!("it did not finish within {CHECK_WITHIN:?}"));
    let status = loop {
        match child.try_wait()? {
            Some(status) => break status,
            None if Instant::now() < until => std::thread::sleep(CHECK_POLL_INTERVAL),
            None => return child.kill().and_then(|()| child.wait()).and(Err(late())),
        }
    };
    let text = if status.success() { output } else { errors }?.recv_deadline(until).map_err(|_| late())??;
    if status.success() {
        return Ok(text);
    }
    let text: String = text.trim_start_matches("rondo: ").chars().take(CHECK_ERROR_CHARACTERS_MAX).collect();
    Err(io::Error::other(if text.trim().is_empty() { status.to_string() } else { text.trim().to_owned() }))
}

/// Reads a pipe on a thread of its own, so that a full pipe does not block the program.
fn read_aside(pipe: impl Read + Send + 'static) -> io::Result<flume::Receiver<io::Result<String>>> {
    let (sender, receiver) = flume::bounded(1);
    let read = move || drop(sender.send(io::read_to_string(pipe.take(CHECK_OUTPUT_BYTES_MAX))));
    std::thread::Builder::new().name("restart-check".to_owned()).spawn(read).map(|_| receiver)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_stays_unresolved_and_a_false_name_is_ignored() {
        let (directory, running) =
            (tempfile::tempdir().expect("a directory"), std::env::current_exe().expect("it runs"));
        let link = directory.path().join("rondo");
        std::os::unix::fs::symlink(&running, &link).expect("a link");
        assert_eq!(locate(link.as_os_str(), "".as_ref()), link);
        assert_eq!(locate("rondo".as_ref(), format!("/bin:{}", directory.path().display()).as_ref()), link);
        assert_eq!(locate("sh".as_ref(), "/bin".as_ref()), running);
    }

    #[test]
    fn a_program_that_hangs_is_killed() {
        let error = output_of(Command::new("sleep").arg("3600"), Instant::now()).expect_err("it is late");
        assert!(error.to_string().contains("did not finish"), "{error}");
    }
}
