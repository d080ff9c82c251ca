//! A time limit for each test, which Rust's test harness lacks.
//!
//! `#[macro_use] extern crate rondo_time_limit;` at the root of a test program replaces `#[test]` in all its modules. A thread cannot be
//! cancelled, so a test that exceeds the limit ends the whole program and its child processes.
//!
//! If `RONDO_TEST_TIMES` names a file, each test appends a line to it: its duration in milliseconds, and its name.

use std::fs;
use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

pub use rondo_time_limit_macro::test;
use rustix::process::{Pid, Signal, kill_process};

/// Several times what the slowest test takes on a busy machine.
const LIMIT: Duration = Duration::from_secs(600);
/// The limit for the long variants of tests, which `RONDO_LONG` selects.
const LONG_LIMIT: Duration = Duration::from_secs(3600);
/// The exit code of a test program with a failed test.
const FAILED: i32 = 101;

/// Ends the process unless it is dropped in time.
pub struct TimeLimit {
    _running: Sender<()>,
    test: String,
    began: Instant,
}

impl TimeLimit {
    pub fn start(module: &str, test: &str) -> TimeLimit {
        let limit = if std::env::var_os("RONDO_LONG").is_some() { LONG_LIMIT } else { LIMIT };
        TimeLimit::of(limit, format!("{module}::{test}"))
    }

    fn of(limit: Duration, test: String) -> TimeLimit {
        let (_running, ended) = mpsc::channel();
        let time_limit = TimeLimit { _running, test: test.clone(), began: Instant::now() };
        std::thread::spawn(move || {
            if ended.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
                // Not `println!`, whose output the harness would capture and never show.
                let _ = writeln!(std::io::stdout(), "\ntest {test} exceeded its limit of {limit:?} ... FAILED");
                descendants("self").into_iter().for_each(|child| _ = kill_process(child, Signal::KILL));
                std::process::exit(FAILED);
            }
        });
        time_limit
    }
}

impl Drop for TimeLimit {
    fn drop(&mut self) {
        let Some(path) = std::env::var_os("RONDO_TEST_TIMES") else { return };
        // One write, because several tests append at once.
        let line = format!("{} {}\n", self.began.elapsed().as_millis(), self.test);
        let file = fs::OpenOptions::new().append(true).open(&path);
        if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
            eprintln!("the duration of {} is not recorded in {}: {error}", self.test, path.display());
        }
    }
}

/// The children of a process, and theirs.
fn descendants(process: &str) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let children: String =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    let with_descendants =
        |child: &str| child.parse().ok().and_then(Pid::from_raw).into_iter().chain(descendants(child));
    children.split_whitespace().flat_map(with_descendants).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::{Duration, FAILED, TimeLimit};

    /// Runs itself as a child, which hangs.
    #[test]
    fn a_test_that_hangs_is_named_and_fails() {
        const HANGS: &str = "RONDO_TEST_HANGS";
        if std::env::var_os(HANGS).is_some() {
            // It holds the output open, so the parent waits for it unless it is killed.
            let mut grandchild = Command::new("sh").args(["-c", "sleep 60; echo survived"]).spawn().expect("it starts");
            let _limit = TimeLimit::of(Duration::from_millis(10), "hangs".to_owned());
            grandchild.wait().expect("it is a child");
            std::thread::park_timeout(Duration::from_secs(60));
            return;
        }
        let output =
            Command::new(std::env::current_exe().expect("a path")).env(HANGS, "1").output().expect("it starts");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains("test hangs exceeded its limit") && !printed.contains("survived"), "{printed}");
        assert_eq!(output.status.code(), Some(FAILED));
    }
}
