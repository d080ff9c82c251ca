//! `rondo lock`: holds a lock while a command runs.

mod descendants;
mod guard;
mod running;
mod stop_signals;

use std::ffi::OsString;
use std::fmt::Display;
use std::time::Duration;

use rondo_client::blocking::Lock;
use rondo_client::{Error, Options};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::signals::die_of;
use rondo_common::text::parse_time;

use super::connection::target::Target;
use super::eprint_line;
use super::output::refusal::explain;
use crate::limits::LOCK_LOST_GRACE;
pub(crate) use guard::{GuardArguments, exec, guard};
use running::{Ending, Running};
use stop_signals::StopSignals;

pub(super) const HELP: &str = "Examples:
  rondo lock nightly-report -- ./report.sh
  rondo lock migration --wait 0s --lease 30s -- sh -c 'echo fence $RONDO_FENCE'

Waits for the lock, runs the command, and releases the lock. RONDO_FENCE has a number that is greater than that of each earlier
holder. If the lock is lost, the command and all its descendants get SIGTERM and, after --kill-after, SIGKILL.

Exits with the command's code; with 3 if the lock was not acquired, and with 75 if it was lost.";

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
    /// The command's time to stop between SIGTERM and SIGKILL, up to a third of the lease [default: 400ms, but unlimited
    /// after the first stop signal]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    kill_after: Option<Duration>,
    #[command(flatten)]
    target: Target,
}

pub(crate) fn lock(arguments: &LockArguments) -> Outcome {
    let LockArguments { name, command, lease, kill_after, .. } = arguments;
    // A lease that is renewed on time always has more than this much left.
    if kill_after.is_some_and(|time| LOCK_LOST_GRACE.max(*lease / 3) < time) {
        let problem = "--kill-after is too long: the command must end within its lease; choose a --lease of at least \
            three times that time";
        return Err(Failure::new(Exit::BadInput, problem));
    }
    let signals = StopSignals::listen().map_err(cannot_run)?;
    let lock = acquire(arguments, &signals);
    if let Some(signal) = signals.end_waiting() {
        drop(lock);
        die_of(signal);
    }
    let lock = lock?;
    let running = Running::start(command, lock.fence(), *kill_after).map_err(cannot_run)?;
    let code = match running.supervise(&lock, &signals.received) {
        Ok(Ending::Exited(code)) => code,
        Ok(Ending::LockLost) => {
            return Err(Failure::new(
                Exit::CutShort,
                format!("the lock {name:?} was lost: the command was terminated"),
            ));
        }
        Ok(Ending::Survivors(pids)) => {
            let pids: Vec<String> = pids.iter().map(|pid| pid.as_raw_pid().to_string()).collect();
            return Err(abandon(lock, format!("cannot kill the processes {} of the command", pids.join(", "))));
        }
        Err(error) => return Err(abandon(lock, format!("cannot list the processes of the command: {error}"))),
    };
    match lock.release() {
        Ok(true) => {}
        Ok(false) => {
            return Err(Failure::new(
                Exit::CutShort,
                format!(
                    "the lock {name:?} was lost before it could be released; the command has finished, but may have \
                     ended without the lock"
                ),
            ));
        }
        Err(error) => eprint_line(format!("rondo: cannot release the lock, so it expires with its lease: {error}")),
    }
    exit(code)
}

fn acquire(arguments: &LockArguments, signals: &StopSignals) -> Result<Lock, Failure> {
    let LockArguments { name, keyspace, lease, wait, target, .. } = arguments;
    let (client, options) = (target.connect()?, Options::new().keyspace(keyspace).timeout(target.timeout));
    let refused = |error: Error| match explain(&error, &client.routing(), keyspace.as_bytes(), None) {
        Some(words) => Failure::new(Exit::Refused, format!("refused: {words}")),
        None => Failure::of_read(&error),
    };
    let (wait, first_signal) = (wait.unwrap_or(Duration::MAX), signals.first.clone());
    let stop = async move {
        if !wait.is_zero() {
            let _ = tokio::time::timeout(wait, first_signal.recv_async()).await;
        }
    };
    let lock = client.lock_until(name, *lease, stop, &options).map_err(refused)?;
    lock.ok_or_else(|| Failure::new(Exit::Refused, format!("another client holds the lock {name:?}")))
}

/// Leaves the lock to expire, because processes of the command may still run.
fn abandon(lock: Lock, problem: String) -> Failure {
    core::mem::forget(lock);
    Failure::new(Exit::Failed, format!("{problem}; end them before the lock expires with its lease"))
}

fn cannot_run(error: impl Display) -> Failure {
    Failure::new(Exit::Failed, format!("cannot run the command: {error}"))
}

fn exit(code: i32) -> ! {
    rondo_common::logging::flush();
    std::process::exit(code)
}
