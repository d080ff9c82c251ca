//! A cgroup (v1 or v2) with a memory limit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

const LEGACY_ROOT: &str = "/sys/fs/cgroup/memory";
const UNIFIED_ROOT: &str = "/sys/fs/cgroup";

/// A memory cgroup. It is removed on drop, so its processes must have exited by then.
pub struct MemoryGroup {
    path: PathBuf,
}

impl MemoryGroup {
    pub fn create(mib: u64) -> Result<MemoryGroup, String> {
        let (root, limit, no_swap) = match Path::new(LEGACY_ROOT).is_dir() {
            true => (LEGACY_ROOT, "memory.limit_in_bytes", "memory.swappiness"),
            false => (UNIFIED_ROOT, "memory.max", "memory.swap.max"),
        };
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let path = Path::new(root).join(format!("rondo-bench-{}-{number}", std::process::id()));
        let failed = |error| format!("cannot limit the memory with {}: {error}; that needs root", path.display());
        fs::create_dir(&path).map_err(failed)?;
        let group = MemoryGroup { path: path.clone() };
        fs::write(path.join(limit), (mib << 20).to_string()).map_err(failed)?;
        // A kernel without swap has no such file.
        let _ = fs::write(path.join(no_swap), "0");
        Ok(group)
    }

    /// A command that joins the cgroup before it executes `program`.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(self.path.join("cgroup.procs")).arg(program);
        command
    }
}

impl Drop for MemoryGroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.path) {
            eprintln!("cannot remove {}: {error}", self.path.display());
        }
    }
}
