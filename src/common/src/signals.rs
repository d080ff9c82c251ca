//! Delivers termination signals (SIGTERM, SIGINT, SIGHUP) as messages on a channel.

use signal_hook::consts::{SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;

use crate::exit::{Exit, Failure};
use crate::logging;

/// How the process reacts to SIGHUP.
pub enum Hangup {
    /// SIGHUP stops the process, because it indicates that the terminal was closed.
    Ends,
    /// The process reloads its files and keeps running, as service managers expect.
    Reloads(Box<dyn Fn() + Send>),
}

/// Installs the handlers for termination signals. The first signal is sent to the returned receiver; a second one
/// terminates the process immediately.
pub fn listen(hangup: Hangup) -> Result<flume::Receiver<&'static str>, Failure> {
    // Only one signal is ever sent, so one slot is enough.
    let (sender, receiver) = flume::bounded(1);
    forward(Signals::new([SIGTERM]).map_err(failed)?, hangup, sender).map(|()| receiver)
}

/// Queues SIGHUP from now on, for a process that must read its settings before it can call [`forward`]. `nohup` only
/// asks that SIGHUP does not end the process, so it is caught even if it was ignored.
pub fn catch_hangup() -> Result<Signals, Failure> {
    Signals::new([SIGHUP]).map_err(failed)
}

/// Like [`listen`], for a channel that has other senders too. It must have a free slot for the signal. `signals` are
/// those that are caught already.
pub fn forward(mut signals: Signals, hangup: Hangup, sender: flume::Sender<&'static str>) -> Result<(), Failure> {
    termination_signals().iter().try_for_each(|signal| signals.add_signal(*signal)).map_err(failed)?;
    let pass_on = move || {
        let mut ends = signals.forever().filter(|&signal| match &hangup {
            Hangup::Reloads(reload) if signal == SIGHUP => {
                reload();
                false
            }
            Hangup::Reloads(_) | Hangup::Ends => true,
        });
        if let Some(first) = ends.next() {
            // Ignore a send error: the receiver is dropped only when the process is about to exit.
            let _ = sender.try_send(signal_hook::low_level::signal_name(first).unwrap_or("signal"));
        }
        if ends.next().is_some() {
            tracing::warn!(target: "rondo::signals", "received a second stop signal: exiting immediately");
            logging::flush();
            signal_hook::low_level::exit(Exit::Interrupted as i32);
        }
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(pass_on).map(drop).map_err(failed)
}

/// The signals that ask this process to stop. If SIGHUP was ignored at startup, as under `nohup`, it stays ignored.
pub fn termination_signals() -> &'static [i32] {
    if is_ignored(SIGHUP) { &[SIGTERM, SIGINT] } else { &[SIGTERM, SIGINT, SIGHUP] }
}

/// The signals with which users and programs end a command. Those that were ignored at startup stay ignored.
pub fn stop_signals() -> impl Iterator<Item = i32> {
    let others = [SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM].into_iter().filter(|signal| !is_ignored(*signal));
    termination_signals().iter().copied().chain(others)
}

/// Ends this process as `signal` does without a handler, so that a shell sees the cause.
pub fn die_of(signal: i32) -> ! {
    // Process 1 cannot be killed by its own signal.
    if std::process::id() != 1 {
        let _ = signal_hook::low_level::emulate_default_handler(signal);
    }
    signal_hook::low_level::exit(128 + signal)
}

fn failed(error: std::io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("cannot listen for signals: {error}"))
}

/// True if this process ignores `signal`.
fn is_ignored(signal: i32) -> bool {
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores(&status, signal))
}

/// True if `status`, the text of `/proc/self/status`, lists `signal` as ignored.
fn ignores(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal - 1) & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_bits_of_a_mask() {
        let status = |mask: &str| format!("Name:\trondo\nSigBlk:\t0000000000000001\nSigIgn:\t{mask}\n");
        assert!(ignores(&status("0000000000001001"), SIGHUP));
        assert!(!ignores(&status("0000000000001000"), SIGHUP));
        assert!(!ignores("", SIGHUP) && !ignores(&status("?"), SIGHUP));
    }
}
