//! Signals a process and waits for its end, within the time limit of tests.

use std::process::{Child, ExitStatus};

use rondo_test_common::eventually;
use rondo_test_common::launcher::send_signal;
use rustix::process::Signal;

/// Sends a signal. After SIGSTOP it waits for all threads to stop: each goes on answering until the signal reaches it.
pub fn send(pid: u32, signal: Signal) {
    send_signal(pid, signal).expect("the process is ours and runs");
    assert!(signal != Signal::STOP || eventually(|| is_stopped(pid)), "process {pid} does not stop");
}

pub(super) fn is_stopped(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process exists");
    let mut statuses = threads.flatten().flat_map(|thread| std::fs::read_to_string(thread.path().join("status")));
    statuses.all(|status| status.contains("State:\tT"))
}

/// Waits for a child process to exit. Returns `None` on timeout.
pub fn end_of(child: &mut Child) -> Option<ExitStatus> {
    let mut status = None;
    eventually(|| {
        status = child.try_wait().expect("our own child can be waited for");
        status.is_some()
    });
    status
}
