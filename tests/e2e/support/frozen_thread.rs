//! Freezes one thread of a node.

use std::path::PathBuf;

/// The mount point of the cgroup v1 freezer. Only cgroup v1 can freeze individual threads.
const FREEZER: &str = "/sys/fs/cgroup/freezer";

/// A guard that keeps one thread of another process frozen until it is dropped.
pub struct FrozenThread {
    group: PathBuf,
    thread: String,
}

impl FrozenThread {
    /// Freezes the thread called `name`; `None` where that is not possible.
    pub fn freeze(process: u32, name: &str) -> Option<FrozenThread> {
        let threads = std::fs::read_dir(format!("/proc/{process}/task")).expect("the process runs");
        let is_meant =
            |thread: &PathBuf| std::fs::read_to_string(thread.join("comm")).is_ok_and(|found| found.trim() == name);
        let thread =
            threads.filter_map(|thread| Some(thread.ok()?.path())).find(is_meant).expect("a thread of that name");
        let thread = thread.file_name().expect("a number").to_string_lossy().into_owned();
        let group = PathBuf::from(FREEZER).join(format!("rondo-{thread}"));
        std::fs::create_dir(&group).ok()?;
        let frozen = FrozenThread { group, thread };
        std::fs::write(frozen.group.join("tasks"), &frozen.thread).ok()?;
        std::fs::write(frozen.group.join("freezer.state"), "FROZEN").ok()?;
        Some(frozen)
    }
}

impl Drop for FrozenThread {
    fn drop(&mut self) {
        let _ = std::fs::write(self.group.join("freezer.state"), "THAWED");
        let _ = std::fs::write(PathBuf::from(FREEZER).join("tasks"), &self.thread);
        let _ = std::fs::remove_dir(&self.group);
    }
}
