//! Reads the total and available memory of the machine and of this process's cgroups.

use core::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::{fs, io};

use super::control_group::{Limit, limit_files, own_groups, read_limit};
use crate::config::CacheSizing;
use crate::interval_timer::IntervalTimer;
use crate::limits::MEMORY_LOOK_INTERVAL;

const MEMORY: Limit = Limit { controller: "memory", unified: "memory.max", legacy: "memory.limit_in_bytes" };
/// Above this limit the kernel throttles all processes of the group. Cgroup v1 has no such limit.
const THROTTLE: &str = "memory.high";
/// The object caches leave `1 / RESERVE_PARTS` of the machine's or cgroup's memory free. This reserve is for other
/// programs, and for rondo's needs other than caching.
const RESERVE_PARTS: u64 = 4;

/// Returns the total memory that the process may use, in bytes: that of the machine, or its cgroup limit if that is
/// lower. Returns `None` if it cannot be determined.
pub fn memory_of_machine() -> Option<u64> {
    scopes().map(|scope| scope.total).min()
}

/// Monitors how much memory is available beyond a reserve, until it is dropped.
#[derive(Debug)]
pub(crate) struct MemoryWatch {
    /// The available memory minus the reserve that caches must leave free, in bytes. It is negative if memory is short,
    /// and `i64::MAX` if it is unknown or not monitored.
    pub(crate) headroom: Arc<AtomicI64>,
    _timer: Option<IntervalTimer>,
}

impl MemoryWatch {
    pub(crate) fn start(sizing: CacheSizing) -> io::Result<MemoryWatch> {
        let headroom = Arc::new(AtomicI64::new(i64::MAX));
        if sizing != CacheSizing::Yielding {
            return Ok(MemoryWatch { headroom, _timer: None });
        }
        let published = Arc::clone(&headroom);
        let look = move || {
            let least = scopes().filter_map(Scope::headroom).min();
            published.store(least.unwrap_or(i64::MAX), Ordering::Relaxed);
        };
        look();
        let timer = IntervalTimer::start("memory", MEMORY_LOOK_INTERVAL, move || {
            look();
            ControlFlow::Continue(())
        })?;
        Ok(MemoryWatch { headroom, _timer: Some(timer) })
    }
}

/// The total and available memory, in bytes, of either the whole machine or one memory-limited cgroup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Scope {
    total: u64,
    /// The available memory in bytes: free memory plus the page cache.
    available: Option<u64>,
}

impl Scope {
    fn of_machine(meminfo: &str) -> Option<Scope> {
        let bytes = |name| number_of(meminfo, name).map(|kib| kib << 10);
        Some(Scope { total: bytes("MemTotal:")?, available: bytes("MemAvailable:") })
    }

    /// Reads the total and available memory of a cgroup, given the path of its limit file. Returns `None` if the cgroup
    /// has no limit below `machine_bytes`.
    fn of_group(limit_file: &str, machine_bytes: u64) -> Option<Scope> {
        let read = |name| read_limit(&Path::new(limit_file).with_file_name(name).to_string_lossy());
        // In cgroup v1, this is the only trace of parent groups that a container cannot see.
        let inherited = read("memory.stat").and_then(|text| number_of(&text, "hierarchical_memory_limit"));
        let throttle = read(THROTTLE);
        let own = [read_limit(limit_file), throttle].into_iter().filter_map(|limit| limit?.parse().ok());
        let total: u64 = own.chain(inherited).min().filter(|limit| *limit < machine_bytes)?;
        let (usage, prefix) = match limit_file.ends_with(MEMORY.legacy) {
            true => ("memory.usage_in_bytes", "total_"),
            false => ("memory.current", ""),
        };
        let available = || {
            let (used, statistics) = (read(usage)?.parse().ok()?, read("memory.stat")?);
            let page_cache = |list| number_of(&statistics, &format!("{prefix}{list}_file"));
            Some((total + page_cache("active")? + page_cache("inactive")?).saturating_sub(used))
        };
        Some(Scope { total, available: available() })
    }

    fn headroom(self) -> Option<i64> {
        self.available?.checked_signed_diff(self.total / RESERVE_PARTS)
    }
}

fn scopes() -> impl Iterator<Item = Scope> {
    let machine = fs::read_to_string("/proc/meminfo").ok().and_then(|text| Scope::of_machine(&text));
    let machine_bytes = machine.map_or(1 << 60, |machine| machine.total);
    let groups = limit_files(&own_groups(), &MEMORY).into_iter();
    groups.filter_map(move |file| Scope::of_group(&file, machine_bytes)).chain(machine)
}

/// Parses the number that follows `name` on the line of `text` that begins with that word.
fn number_of(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| words.next().filter(|first| *first == name).and(words.next()))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarter_of_the_machine_is_reserved() {
        let headroom = |meminfo| Scope::of_machine(meminfo).and_then(Scope::headroom);
        assert_eq!(headroom("MemTotal:   4000 kB\nMemFree: 1 kB\nMemAvailable: 1500 kB\n"), Some(500 << 10));
        assert_eq!(headroom("MemTotal:   4000 kB\nMemAvailable: 900 kB\n"), Some(-100 << 10));
        assert_eq!(headroom("MemTotal:   4000 kB\nMemAvailable: much\n"), None);
        assert!(memory_of_machine().is_some_and(|bytes| bytes > 1 << 20));
    }

    #[test]
    fn the_lowest_of_the_hard_the_throttling_and_the_inherited_limit_counts() -> io::Result<()> {
        let inherited = ("memory.stat", "cache 5\nhierarchical_memory_limit 600\n");
        for (files, total) in [
            ([(MEMORY.unified, "max"), (THROTTLE, "700")], Some(700)),
            ([(MEMORY.unified, "500"), (THROTTLE, "700")], Some(500)),
            ([(MEMORY.unified, "max"), (THROTTLE, "max")], None),
            ([(MEMORY.legacy, "9223372036854771712"), inherited], Some(600)),
        ] {
            let group = tempfile::tempdir()?;
            files.iter().try_for_each(|(name, text)| fs::write(group.path().join(name), text))?;
            let scope = Scope::of_group(&group.path().join(files[0].0).to_string_lossy(), 2000);
            assert_eq!(scope.map(|scope| scope.total), total, "{files:?}");
        }
        Ok(())
    }

    #[test]
    fn the_page_cache_of_a_control_group_counts_as_available() -> io::Result<()> {
        for (limit, usage, statistics) in [
            (MEMORY.unified, "memory.current", "anon 600\ninactive_file 200\nactive_file 100\n"),
            (MEMORY.legacy, "memory.usage_in_bytes", "active_file 1\ntotal_inactive_file 200\ntotal_active_file 100\n"),
        ] {
            let group = tempfile::tempdir()?;
            let of_group = |machine| Scope::of_group(&group.path().join(limit).to_string_lossy(), machine);
            fs::write(group.path().join(limit), "1000\n")?;
            assert_eq!(of_group(2000), Some(Scope { total: 1000, available: None }));
            fs::write(group.path().join(usage), "900\n")?;
            fs::write(group.path().join("memory.stat"), statistics)?;
            assert_eq!(of_group(2000), Some(Scope { total: 1000, available: Some(400) }));
            assert_eq!(of_group(1000), None, "the machine limits it");
        }
        Ok(())
    }
}
