//! Reads the operating system's statistics of this process. This happens during metrics scrapes, and never on a shard's
//! thread.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};

/// A snapshot of the process statistics. Unavailable values are 0.
#[derive(Clone, Debug, Default)]
pub(super) struct Process {
    pub(super) resident_bytes: u64,
    pub(super) virtual_bytes: u64,
    pub(super) threads: u64,
    pub(super) open_files: u64,
    pub(super) open_files_max: u64,
    pub(super) disk_written_bytes: u64,
    pub(super) cpu_time: Duration,
    pub(super) shard_threads: Vec<ShardThread>,
}

/// The CPU usage of a thread that is dedicated to one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ShardThread {
    pub(crate) shard: u16,
    /// The thread's role: `executor`, `log` or `store`.
    pub(crate) work: &'static str,
    pub(crate) cpu_time: Duration,
}

impl Process {
    pub(super) fn look() -> Process {
        let read = |file| fs::read_to_string(file).unwrap_or_default();
        let (status, io) = (read("/proc/self/status"), read("/proc/self/io"));
        Process {
            resident_bytes: number_of(&status, "VmRSS:") << 10,
            virtual_bytes: number_of(&status, "VmSize:") << 10,
            threads: number_of(&status, "Threads:"),
            // Excludes the descriptor of the directory that is being read.
            open_files: fs::read_dir("/proc/self/fd").map_or(0, |files| files.count().saturating_sub(1) as u64),
            open_files_max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
            disk_written_bytes: number_of(&io, "write_bytes:"),
            cpu_time: ticks_of(&read("/proc/self/stat")),
            shard_threads: shard_threads(),
        }
    }
}

/// Finds the first line of `text` that starts with `name`, and parses the number that follows. Returns 0 if there is
/// none.
fn number_of(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

/// Parses the user and system CPU time of the whole process from `stat`, the text of its `/proc` stat file. The time
/// includes threads that have ended. `/proc` always counts in ticks of 1/100 s, whatever the kernel's own tick rate.
fn ticks_of(stat: &str) -> Duration {
    // The process name is in parentheses and may contain any character; `utime` and `stime` are the 12th and 13th
    // fields after it.
    let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
    let ticks: u64 = fields.split_whitespace().skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 10)
}

pub(crate) fn shard_threads() -> Vec<ShardThread> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let mut found: Vec<ShardThread> = Vec::new();
    for thread in threads.filter_map(|thread| shard_thread(&thread.path())) {
        // Keep only the first thread with each name. A new thread briefly inherits its parent's name, and the parent is
        // listed first.
        if !found.iter().any(|known| (known.shard, known.work) == (thread.shard, thread.work)) {
            found.push(thread);
        }
    }
    found
}

/// Reads the CPU time of one thread from its directory under `/proc/self/task`. Returns `None` if the thread does not
/// belong to a shard, or has exited.
fn shard_thread(thread: &Path) -> Option<ShardThread> {
    let name = fs::read_to_string(thread.join("comm")).ok()?;
    let (work, shard) = name.trim_end().split_once('-')?;
    let work = match work {
        "shard" => "executor",
        "disk" => "log",
        "store" => "store",
        _ => return None,
    };
    let nanos = fs::read_to_string(thread.join("schedstat")).ok()?.split_whitespace().next()?.parse().ok()?;
    Some(ShardThread { shard: shard.parse().ok()?, work, cpu_time: Duration::from_nanos(nanos) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_sees_itself_and_the_threads_of_its_shards() {
        // Two barrier waits: the thread has its name only once it runs, and must not end before it is inspected.
        let meeting = std::sync::Barrier::new(2);
        let process = std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("disk-7".to_owned());
            let work = || [meeting.wait(), meeting.wait()];
            thread.spawn_scoped(scope, work).expect("a thread starts");
            meeting.wait();
            let process = Process::look();
            meeting.wait();
            process
        });
        assert!((1 << 20..process.virtual_bytes).contains(&process.resident_bytes), "{process:?}");
        assert!((3..=process.open_files_max).contains(&process.open_files), "{process:?}");
        assert!(2 <= process.threads, "{process:?}");
        let found = process.shard_threads.iter().find(|thread| thread.shard == 7).map(|thread| thread.work);
        assert_eq!(found, Some("log"));
    }

    #[test]
    fn the_time_of_a_process_is_found_whatever_its_name_is() {
        let stat = "1 (a) b (c) S 0 1 1 0 -1 4194560 100 200 300 400 250 50 0 0 20 0 1 0 3 4 5";
        assert_eq!(ticks_of(stat), Duration::from_secs(3));
        assert_eq!(ticks_of(""), Duration::ZERO);
    }
}
