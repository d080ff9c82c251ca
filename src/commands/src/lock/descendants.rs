//! Finds and signals the descendants of this process, whatever their process group or session.
//!
//! This process is a subreaper: the kernel makes it the parent of its orphaned descendants. So a process that detaches
//! itself with a double fork stays a descendant.

use std::collections::HashMap;
use std::io;
use std::time::Instant;

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait};

use crate::limits::{LOCK_CHECK_INTERVAL, LOCK_KILLED_WITHIN};

pub(super) struct Descendants {
    own: ProcessStatus,
    /// The children that this process had at its start, as after `helper & exec rondo lock`. They and their descendants
    /// are left alone.
    inherited: Vec<Pid>,
}

/// The fields of `/proc/PID/status` that place a process in the tree.
#[derive(PartialEq, Eq, Debug)]
struct ProcessStatus {
    /// The process's id in each PID namespace, from that of `/proc` inwards. A container may have the host's `/proc`.
    ids: Vec<i32>,
    /// The parent's id in the namespace of `/proc`.
    parent: i32,
    is_running: bool,
}

impl Descendants {
    /// Makes this process a subreaper, and tracks the children that it starts from now on.
    pub(super) fn track() -> io::Result<Descendants> {
        set_child_subreaper(Some(getpid()))?;
        let own = ProcessStatus::parse(&std::fs::read("/proc/self/status")?);
        let own = own.ok_or_else(|| io::Error::other("/proc/self/status has an unknown format"))?;
        let mut descendants = Descendants { own, inherited: Vec::new() };
        descendants.inherited = descendants.running()?;
        Ok(descendants)
    }

    /// Reaps all children that have exited. If `child` is one of them, returns its exit code as a shell reports it.
    pub(super) fn reap(&mut self, child: Option<Pid>) -> Option<i32> {
        let mut code = None;
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            self.inherited.retain(|inherited| *inherited != pid);
            if Some(pid) == child {
                code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
            }
        }
        code
    }

    /// Sends `signal` to all running descendants but `spared`.
    pub(super) fn signal(&self, signal: Signal, spared: Option<Pid>) -> io::Result<()> {
        for pid in self.running()?.into_iter().filter(|pid| Some(*pid) != spared) {
            // The process may have exited, or may belong to another user. `kill` reports those that remain.
            let _ = kill_process(pid, signal);
        }
        Ok(())
    }

    /// Kills all running descendants but `spared`, and those that they start meanwhile. Returns the survivors.
    pub(super) fn kill(&self, spared: Option<Pid>) -> io::Result<Vec<Pid>> {
        let (began, mut empty_scans) = (Instant::now(), 0);
        loop {
            let running = self.running()?;
            // One scan can miss a process whose parent forks and exits during the scan.
            empty_scans = if running.is_empty() { empty_scans + 1 } else { 0 };
            if 2 <= empty_scans || LOCK_KILLED_WITHIN < began.elapsed() {
                return Ok(running);
            }
            for pid in running.iter().filter(|pid| Some(**pid) != spared) {
                let _ = kill_process(*pid, Signal::KILL);
            }
            if !running.is_empty() {
                std::thread::sleep(LOCK_CHECK_INTERVAL);
            }
        }
    }

    /// The descendants that have not exited, parents first.
    pub(super) fn running(&self) -> io::Result<Vec<Pid>> {
        let mut children: HashMap<i32, Vec<ProcessStatus>> = HashMap::new();
        for entry in std::fs::read_dir("/proc")? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit)
                // A process that has exited since the directory was read has no status.
                && let Ok(text) = std::fs::read(entry.path().join("status"))
                && let Some(status) = ProcessStatus::parse(&text)
            {
                children.entry(status.parent).or_default().push(status);
            }
        }
        let (mut parents, mut running) = (vec![self.own.ids[0]], Vec::new());
        while let Some(parent) = parents.pop() {
            for ProcessStatus { ids, is_running, .. } in children.remove(&parent).unwrap_or_default() {
                let pid = ids.get(self.own.ids.len() - 1).copied().and_then(Pid::from_raw);
                let Some(pid) = pid.filter(|pid| !self.inherited.contains(pid)) else { continue };
                parents.push(ids[0]);
                running.extend(is_running.then_some(pid));
            }
        }
        Ok(running)
    }
}

impl ProcessStatus {
    fn parse(text: &[u8]) -> Option<ProcessStatus> {
        let text = String::from_utf8_lossy(text);
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let ids = field("NSpid:").or(field("Pid:"))?.split_whitespace().map(|id| id.parse().ok());
        let ids = ids.collect::<Option<Vec<i32>>>().filter(|ids| !ids.is_empty())?;
        // A process whose main thread has exited is shown as a zombie, although its other threads run.
        let is_running = !field("State:")?.starts_with(['Z', 'X']) || field("Threads:")?.parse::<u32>().ok()? > 1;
        Some(ProcessStatus { ids, parent: field("PPid:")?.parse().ok()?, is_running })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zombie_runs_while_it_has_other_threads() {
        let parse = |state: &str, threads: u8| {
            let text =
                format!("Name:\tPPid: 1\nState:\t{state}\nPid:\t70\nPPid:\t9\nNSpid:\t70\t2\nThreads:\t{threads}\n");
            ProcessStatus::parse(text.as_bytes()).expect("a status")
        };
        assert_eq!(parse("T (stopped)", 1), ProcessStatus { ids: vec![70, 2], parent: 9, is_running: true });
        assert!(!parse("Z (zombie)", 1).is_running && parse("Z (zombie)", 2).is_running);
    }
}
