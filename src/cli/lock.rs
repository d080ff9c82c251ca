//! `rondo lock`: holds a lock while a command runs.
//!
//! The command is started through `rondo lock-exec`, which asks the kernel to kill the command when this process exits.
//! So even after `kill -9`, the command does not keep running without its lock.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use rondo_client::blocking::{Client, Lock};
use rondo_client::{Error, Options};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getppid, kill_process, kill_process_group, set_parent_process_death_signal,
    waitid,
};
use signal_hook::consts::{SIGINT, SIGTSTP};
use signal_hook::iterator::Signals;

use super::refusal::explain;
use super::target::Target;
use super::text::parse_time;
use super::{Exit, Failure, Outcome, eprint_line};
use crate::signals::termination_signals;

pub(super) const HELP: &str = "Examples:
  rondo lock nightly-report -- ./report.sh
  rondo lock migration --wait 0s --lease 30s -- sh -c 'echo fence $RONDO_FENCE'

Waits for the lock, runs the command, and releases the lock. RONDO_FENCE has a number that is greater than that of each earlier
holder. If the lock is lost, the command gets SIGTERM and, after 0.4 s, SIGKILL.

Exits with the command's code; with 3 if the lock was not acquired, and with 75 if it was lost.";

/// How often `rondo lock` checks that its child command is still running and that it still holds the lock's lease.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The delay between SIGTERM and SIGKILL when `rondo lock` stops its command. After a lock is lost, another client can
/// acquire it in half a second at the earliest. The delay must be shorter than that.
const KILL_AFTER: Duration = Duration::from_millis(400);

/// The arguments of `rondo lock`.
#[derive(clap::Args, Debug)]
pub(crate) struct LockArguments {
    /// The name of the lock
    name: String,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
    /// The keyspace that stores the lock; its policy must be `register`
    #[arg(long, value_name = "NAME", default_value = "registers")]
    keyspace: String,
    /// How long the lock stays held if this process dies, from 2s to 24h
    #[arg(long, value_name = "TIME", value_parser = parse_time, default_value = "10s")]
    lease: Duration,
    /// How long to wait if another client holds the lock [default: forever]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    wait: Option<Duration>,
    #[command(flatten)]
    target: Target,
}

/// The arguments of `rondo lock-exec`.
#[derive(clap::Args, Debug)]
pub(crate) struct ExecArguments {
    /// The process that holds the lock
    parent: i32,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// The running command.
struct Running {
    child: Child,
    /// True if the child command runs in its own process group. False on a terminal, where it must stay in the
    /// foreground process group to read input.
    has_group: bool,
}

pub(crate) fn lock(arguments: &LockArguments) -> Outcome {
    let client = arguments.target.connect()?;
    let lock = acquire(&client, arguments)?;
    let failed = |error| Failure::new(Exit::Failed, format!("cannot run the command: {error}"));
    let signals = Signals::new(termination_signals()).map_err(failed)?;
    let running = Running::start(&arguments.command, lock.fence()).map_err(failed)?;
    let Some(status) = running.supervise(&lock, signals).map_err(failed)? else {
        let message = format!("the lock {:?} was lost: the command was terminated", arguments.name);
        return Err(Failure::new(Exit::CutShort, message));
    };
    match lock.release() {
        Ok(true) => {}
        Ok(false) => {
            return Err(Failure::new(
                Exit::CutShort,
                format!(
                    "the lock {:?} was lost before it could be released; the command has finished, but may have ended \
                     without the lock",
                    arguments.name
                ),
            ));
        }
        Err(error) => eprint_line(format!("rondo: cannot release the lock, so it expires with its lease: {error}")),
    }
    crate::logging::flush();
    std::process::exit(status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(Exit::Failed as i32))
}

fn acquire(
    client: &Client,
    LockArguments { name, keyspace, lease, wait, target, .. }: &LockArguments,
) -> Result<Lock, Failure> {
    let options = Options::new().keyspace(keyspace).timeout(target.timeout);
    let refused = |error: Error| match explain(&error, &client.routing(), keyspace.as_bytes(), None) {
        Some(words) => Failure::new(Exit::Refused, format!("refused: {words}")),
        None => Failure::of_read(&error),
    };
    let lock = client.lock_within(name, *lease, wait.unwrap_or(Duration::MAX), &options).map_err(refused)?;
    lock.ok_or_else(|| Failure::new(Exit::Refused, format!("another client holds the lock {name:?}")))
}

impl Running {
    fn start(command: &[OsString], fence: u64) -> io::Result<Running> {
        let (mut wrapper, has_group) = (Command::new("/proc/self/exe"), !io::stdin().is_terminal());
        wrapper.args(["lock-exec", &std::process::id().to_string(), "--"]).args(command);
        if has_group {
            wrapper.process_group(0);
        }
        Ok(Running { child: wrapper.env("RONDO_FENCE", fence.to_string()).spawn()?, has_group })
    }

    /// Waits for the child command to exit, and returns its exit status. If the lock is lost, terminates the command
    /// and returns `None`.
    ///
    /// A termination signal to this process is forwarded to the command as SIGTERM. If the command has its own process
    /// group, the whole group is then killed before this function returns. This matters because the caller releases the
    /// lock next.
    fn supervise(mut self, lock: &Lock, mut signals: Signals) -> io::Result<Option<ExitStatus>> {
        if self.has_group {
            // Catch and ignore Ctrl-Z. It would suspend only this process, and the child command would keep running
            // after the lock's lease has expired.
            signals.add_signal(SIGTSTP)?;
        }
        let mut stop_requests = 0;
        while !self.has_exited()? {
            if !lock.is_held() {
                return self.end().map(|_| None);
            }
            for signal in signals.pending().filter(|signal| *signal != SIGTSTP) {
                stop_requests += 1;
                // Do not forward Ctrl-C on a terminal, because the child command receives it directly.
                if self.has_group || signal != SIGINT {
                    self.signal(Signal::TERM);
                }
            }
            if 1 < stop_requests {
                return self.end().map(Some);
            }
            std::thread::sleep(CHECK_INTERVAL);
        }
        if 0 < stop_requests && self.has_group { self.end() } else { self.child.wait() }.map(Some)
    }

    /// True if the command has exited. Does not reap the process, so that its PID cannot be reused and still identifies
    /// its process group.
    fn has_exited(&self) -> io::Result<bool> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        Ok(waitid(WaitId::Pid(Pid::from_child(&self.child)), options)?.is_some())
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.child);
        // Ignore an error: it means that the processes have already exited.
        let _ = if self.has_group { kill_process_group(pid, signal) } else { kill_process(pid, signal) };
    }

    /// Terminates the command with SIGTERM, then SIGKILL. The child is reaped only after both signals, so that its PID
    /// cannot have been reused.
    fn end(&mut self) -> io::Result<ExitStatus> {
        self.signal(Signal::TERM);
        std::thread::sleep(KILL_AFTER);
        self.signal(Signal::KILL);
        self.child.wait()
    }
}

/// Runs `rondo lock-exec`: replaces this process with the user's command. The kernel kills that command when the parent
/// process, which holds the lock, exits.
pub(crate) fn exec(ExecArguments { parent, command }: &ExecArguments) -> Outcome {
    let is_bound = set_parent_process_death_signal(Some(Signal::KILL)).is_ok() && getppid() == Pid::from_raw(*parent);
    if !is_bound {
        return Err(Failure::new(
            Exit::Failed,
            "the command was not started: the `rondo lock` process that held the lock has exited",
        ));
    }
    let error = Command::new(&command[0]).args(&command[1..]).exec();
    eprint_line(format!("rondo: cannot run {}: {error}", command[0].display()));
    crate::logging::flush();
    // Use the shell's exit codes: 127 for "not found", 126 for "cannot execute".
    std::process::exit(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
}
