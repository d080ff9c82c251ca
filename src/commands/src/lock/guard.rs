//! The two hidden commands between `rondo lock` and the user's command, which end that command if one of them is killed.
//!
//! ```text
//! rondo lock ──► rondo lock-guard ──► rondo lock-exec, which becomes the command ──► its descendants
//! ```
//!
//! If `rondo lock` dies, the guard kills all descendants. If the guard dies, the kernel kills the command, and
//! `rondo lock` ends the rest. The guard has its own process group, so that a signal to a group cannot kill both.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::Command;

use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::signals::termination_signals;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal, setpgid};
use signal_hook::consts::SIGCHLD;
use signal_hook::iterator::Signals;

use super::descendants::Descendants;
use super::{cannot_run, exit};
use crate::eprint_line;

/// The arguments of `rondo lock-guard` and `rondo lock-exec`.
#[derive(clap::Args, Debug)]
pub(crate) struct GuardArguments {
    /// The parent process
    parent: i32,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Prepares the hidden command `name` as a child of this process.
pub(super) fn hidden_command(name: &str, command: &[OsString]) -> Command {
    let mut hidden = Command::new("/proc/self/exe");
    hidden.args([name, &std::process::id().to_string(), "--"]).args(command);
    hidden
}

/// Runs `rondo lock-guard`: starts the command, and exits with its code.
pub(crate) fn guard(GuardArguments { parent, command }: &GuardArguments) -> Outcome {
    // A service manager sends its stop signal to all processes. The guard must outlive the command.
    let mut signals = Signals::new(termination_signals().iter().chain(&[SIGCHLD])).map_err(cannot_run)?;
    bind_to_parent(*parent, Signal::CHILD)?;
    let mut descendants = Descendants::track().map_err(cannot_run)?;
    let mut child = hidden_command("lock-exec", command);
    // On a terminal the command must stay in the foreground process group to read input.
    if !io::stdin().is_terminal() {
        child.process_group(0);
    }
    let child = child.spawn().map_err(cannot_run)?;
    setpgid(None, None).map_err(cannot_run)?;
    loop {
        if getppid() != Pid::from_raw(*parent) {
            descendants.kill(None).map_err(cannot_run)?;
            return Ok(Exit::CutShort);
        }
        if let Some(code) = descendants.reap(Some(Pid::from_child(&child))) {
            exit(code);
        }
        signals.wait().for_each(drop);
    }
}

/// Runs `rondo lock-exec`: replaces this process with the user's command.
pub(crate) fn exec(GuardArguments { parent, command }: &GuardArguments) -> Outcome {
    bind_to_parent(*parent, Signal::KILL)?;
    let error = Command::new(&command[0]).args(&command[1..]).exec();
    eprint_line(format!("rondo: cannot run {}: {error}", command[0].display()));
    // Use the shell's exit codes: 127 for "not found", 126 for "cannot execute".
    exit(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
}

/// Asks the kernel to send `signal` to this process when `parent` exits. Fails if it already has.
fn bind_to_parent(parent: i32, signal: Signal) -> Result<(), Failure> {
    set_parent_process_death_signal(Some(signal)).map_err(cannot_run)?;
    if getppid() != Pid::from_raw(parent) {
        return Err(cannot_run("the `rondo lock` process that held the lock has exited"));
    }
    Ok(())
}
