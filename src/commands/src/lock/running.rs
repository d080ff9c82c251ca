//! Supervises the command of `rondo lock`, and ends all its processes before another client can get the lock.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::{Duration, Instant};

use flume::Receiver;
use rondo_client::blocking::Lock;
use rustix::process::{Pid, Signal};
use signal_hook::consts::{SIGINT, SIGTSTP};

use super::descendants::Descendants;
use super::guard::hidden_command;
use crate::limits::{LOCK_CHECK_INTERVAL, LOCK_LOST_GRACE};

pub(super) struct Running {
    descendants: Descendants,
    /// The guard, until it is reaped. It exits with the command's code.
    guard: Option<Pid>,
    code: Option<i32>,
    /// The time between SIGTERM and SIGKILL, if the user has set one.
    kill_after: Option<Duration>,
    is_on_terminal: bool,
}

/// How a command has ended.
pub(super) enum Ending {
    Exited(i32),
    LockLost,
    /// These processes could not be killed.
    Survivors(Vec<Pid>),
}

impl Running {
    pub(super) fn start(command: &[OsString], fence: u64, kill_after: Option<Duration>) -> io::Result<Running> {
        let (descendants, is_on_terminal) = (Descendants::track()?, io::stdin().is_terminal());
        if !is_on_terminal {
            // Catch and ignore Ctrl-Z. It would suspend only this process, and the command would keep running after
            // the lease has expired.
            signal_hook::flag::register(SIGTSTP, Arc::default())?;
        }
        let guard = hidden_command("lock-guard", command).env("RONDO_FENCE", fence.to_string()).spawn()?;
        Ok(Running { descendants, guard: Some(Pid::from_child(&guard)), code: None, kill_after, is_on_terminal })
    }

    /// Waits until the command exits, or ends it because of a stop signal or because the lock is lost.
    ///
    /// A command that exits by itself may leave processes behind, as when it starts a daemon. In all other cases no
    /// process is left when this function returns, because the caller releases the lock next.
    pub(super) fn supervise(mut self, lock: &Lock, signals: &Receiver<i32>) -> io::Result<Ending> {
        let grace = self.kill_after.unwrap_or(LOCK_LOST_GRACE);
        // A longer grace must begin while the lock is still held.
        let lead = grace.saturating_sub(LOCK_LOST_GRACE);
        let mut is_stopping = false;
        while !self.has_exited() {
            if lock.time_left() <= lead {
                return self.end(lock, grace, Ending::LockLost.into());
            }
            let Ok(signal) = signals.recv_timeout(LOCK_CHECK_INTERVAL) else { continue };
            // Ctrl-C on a terminal reaches the command directly.
            let has_reached_command = self.is_on_terminal && signal == SIGINT;
            if is_stopping || self.kill_after.is_some() && !has_reached_command {
                return self.end(lock, grace, None);
            }
            is_stopping = true;
            if !has_reached_command {
                self.descendants.signal(Signal::TERM, self.guard)?;
            }
        }
        match self.code {
            // These codes stand for a signal, which has killed the command or its guard.
            Some(code) if !(129..=192).contains(&code) && !is_stopping && signals.is_empty() => {
                Ok(Ending::Exited(code))
            }
            Some(_) | None => self.end(lock, grace, None),
        }
    }

    fn has_exited(&mut self) -> bool {
        if let Some(code) = self.descendants.reap(self.guard) {
            (self.guard, self.code) = (None, Some(code));
        }
        self.guard.is_none()
    }

    /// Sends SIGTERM to all processes, and SIGKILL to those that outlast `grace` or the lock. Returns `ending`, or else
    /// the command's code.
    fn end(mut self, lock: &Lock, grace: Duration, ending: Option<Ending>) -> io::Result<Ending> {
        let mut kill_at = Instant::now() + grace;
        self.descendants.signal(Signal::TERM, self.guard)?;
        while Instant::now() < kill_at && !(self.has_exited() && self.descendants.running()?.is_empty()) {
            if !lock.is_held() {
                kill_at = kill_at.min(Instant::now() + LOCK_LOST_GRACE);
            }
            std::thread::sleep(LOCK_CHECK_INTERVAL.min(kill_at.saturating_duration_since(Instant::now())));
        }
        let survivors = self.descendants.kill(self.guard)?;
        self.has_exited();
        Ok(match self.code.filter(|_| survivors.is_empty()) {
            Some(code) => ending.unwrap_or(Ending::Exited(code)),
            None => Ending::Survivors(survivors),
        })
    }
}
