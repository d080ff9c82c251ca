//! A cgroup (v1 or v2) that limits the memory or the CPU of its processes.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rondo_test_common::launcher::wait_until;

const ROOT: &str = "/sys/fs/cgroup";
/// The period of a CPU quota. It is short, because a process that has used its quota stalls for the rest of it.
const PERIOD_MICROS: u64 = 10_000;
/// The kernel's smallest quota. Below 10 % of a core it needs a longer period.
const QUOTA_MICROS_MIN: u64 = 1_000;
/// The kernel's threads of a killed process may stay in the cgroup for a moment.
const EMPTY_WITHIN: Duration = Duration::from_secs(3);

/// A cgroup. It is removed on drop, so the processes that were added to it must have exited by then.
pub struct ControlGroup {
    path: PathBuf,
    is_v1: bool,
    /// The cgroup to which this process returns on drop, if it has entered this one.
    home: Option<PathBuf>,
}

impl ControlGroup {
    pub fn with_memory(mib: u64) -> Result<ControlGroup, String> {
        let group = ControlGroup::create("memory")?;
        let (limit, no_swap) = if group.is_v1 {
            ("memory.limit_in_bytes", "memory.swappiness")
        } else {
            ("memory.max", "memory.swap.max")
        };
        group.set(limit, mib << 20)?;
        // A kernel without swap has no such file.
        let _ = group.set(no_swap, 0);
        Ok(group)
    }

    /// A cgroup with the highest CPU weight, so that other work on the machine disturbs it little.
    pub fn with_priority() -> Result<ControlGroup, String> {
        let group = ControlGroup::create("cpu")?;
        let (file, highest) = if group.is_v1 { ("cpu.shares", 262_144) } else { ("cpu.weight", 10_000) };
        group.set(file, highest)?;
        Ok(group)
    }

    /// Like [`ControlGroup::with_priority`], for this process and those that it starts.
    pub fn prioritise_this_process() -> Result<ControlGroup, String> {
        let mut group = ControlGroup::with_priority()?;
        let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let home = cpu_group_in(&memberships, group.is_v1).ok_or("/proc/self/cgroup names no cgroup for the CPU")?;
        group.add(std::process::id())?;
        group.home = group.path.parent().map(|root| root.join(home));
        Ok(group)
    }

    fn create(controller: &str) -> Result<ControlGroup, String> {
        static CREATED: AtomicU32 = AtomicU32::new(0);
        let v1_root = Path::new(ROOT).join(controller);
        let is_v1 = v1_root.is_dir();
        let root = if is_v1 { &v1_root } else { Path::new(ROOT) };
        let path = root.join(format!("rondo-bench-{}-{}", std::process::id(), CREATED.fetch_add(1, Ordering::Relaxed)));
        fs::create_dir(&path).map_err(|error| format!("cannot create {}: {error}; that needs root", path.display()))?;
        Ok(ControlGroup { path, is_v1, home: None })
    }

    /// Limits a cgroup of [`ControlGroup::with_priority`] to `percent` of one core.
    pub fn limit_cpu(&self, percent: u64) -> Result<(), String> {
        let quota = QUOTA_MICROS_MIN.max(PERIOD_MICROS * percent / 100);
        let period = quota * 100 / percent;
        if self.is_v1 {
            self.set("cpu.cfs_period_us", period)?;
            self.set("cpu.cfs_quota_us", quota)
        } else {
            self.set("cpu.max", format_args!("{quota} {period}"))
        }
    }

    /// Moves a running process into the cgroup.
    pub fn add(&self, pid: u32) -> Result<(), String> {
        self.set("cgroup.procs", pid)
    }

    /// Limits the CPU of the processes of [`ControlGroup::with_memory`]. Version 1 needs a second cgroup for that.
    pub fn add_cpu_limit(&self, percent: u64) -> Result<Option<ControlGroup>, String> {
        let second = self.is_v1.then(|| ControlGroup::create("cpu")).transpose()?;
        second.as_ref().unwrap_or(self).limit_cpu(percent)?;
        Ok(second)
    }

    /// A command that joins `groups` before it executes `program`.
    pub fn command_in(groups: &[ControlGroup], program: &Path) -> Command {
        let mut words = Vec::<OsString>::new();
        for group in groups {
            words.extend(["sh", "-c", r#"echo $$ > "$0" && exec "$@""#].map(OsString::from));
            words.push(group.path.join("cgroup.procs").into());
        }
        words.push(program.into());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        command
    }

    fn set(&self, file: &str, value: impl std::fmt::Display) -> Result<(), String> {
        let path = self.path.join(file);
        fs::write(&path, value.to_string()).map_err(|error| format!("cannot set {}: {error}", path.display()))
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        if let Some(home) = &self.home {
            // A failure shows in the removal.
            let _ = fs::write(home.join("cgroup.procs"), std::process::id().to_string());
        }
        if !wait_until(EMPTY_WITHIN, Duration::from_millis(20), || fs::remove_dir(&self.path).is_ok()) {
            eprintln!("cannot remove {}", self.path.display());
        }
    }
}

/// The cgroup that controls the CPU, relative to its root, in the text of `/proc/PID/cgroup`.
fn cpu_group_in(memberships: &str, is_v1: bool) -> Option<&str> {
    let wanted = if is_v1 { "cpu" } else { "" };
    memberships.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        controllers.split(',').any(|controller| controller == wanted).then_some(path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_of_the_cpu_is_found_in_both_versions() {
        let memberships = "3:cpuset:/a\n2:cpu,cpuacct:/b/c\n0::/d\n";
        assert_eq!([true, false].map(|is_v1| cpu_group_in(memberships, is_v1)), [Some("b/c"), Some("d")]);
    }
}
