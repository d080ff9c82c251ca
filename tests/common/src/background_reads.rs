//! Counts the bytes that the background work of a node reads.

use std::path::Path;
use std::{fs, io};

/// The names of the threads that read sockets, pages for gets, and runs for compaction begin so.
const OTHER_THREADS: [&str; 3] = ["shard-", "read-", "rondo-runs"];

/// The bytes of the node's read calls, with or without the page cache, except those of requests and of compaction.
///
/// The count of the process includes threads that have ended, such as those of jobs. So the threads that do not count
/// are subtracted from it.
pub fn background_read_bytes(pid: u32) -> io::Result<u64> {
    let process = Path::new("/proc").join(pid.to_string());
    let mut others = 0;
    for thread in fs::read_dir(process.join("task"))? {
        let thread = thread?.path();
        // A thread may end meanwhile.
        let name = fs::read_to_string(thread.join("comm")).unwrap_or_default();
        if OTHER_THREADS.iter().any(|prefix| name.starts_with(prefix)) {
            others += read_bytes(&thread)?;
        }
    }
    Ok(read_bytes(&process)?.saturating_sub(others))
}

fn read_bytes(task: &Path) -> io::Result<u64> {
    let text = fs::read_to_string(task.join("io"))?;
    let bytes = text.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok());
    bytes.ok_or_else(|| io::Error::other(format!("{}/io has no rchar", task.display())))
}
