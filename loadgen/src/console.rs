//! Writes progress to the standard error, which may be closed or blocked after an `ssh` session has dropped.

use std::io::{self, Write};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Prints a line, and ignores a failure. `eprintln!` would panic.
pub(crate) fn say(line: &str) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

/// Like [`say`], but drops the line if the reader has stalled, so that a measurement never waits for it.
pub(crate) fn say_if_read(line: &str) {
    let (errors, at_once) = (io::stderr(), Timespec { tv_sec: 0, tv_nsec: 0 });
    if poll(&mut [PollFd::new(&errors, PollFlags::OUT)], Some(&at_once)) != Ok(0) {
        say(line);
    }
}
