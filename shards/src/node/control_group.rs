//! The limits that control groups (versions 1 and 2) set for the process.
//!
//! A missing or malformed file counts as no limit.

use std::fs;
use std::path::Path;

/// The names of the cgroup files that hold one controller's limit.
pub(crate) struct Limit {
    /// The controller's name in cgroup v1.
    pub(crate) controller: &'static str,
    /// The name of the limit file in cgroup v2.
    pub(crate) unified: &'static str,
    /// The name of the limit file in cgroup v1.
    pub(crate) legacy: &'static str,
}

const CPU: Limit = Limit { controller: "cpu", unified: "cpu.max", legacy: "cpu.cfs_quota_us" };
/// The cgroup v1 file that holds the period of the CPU quota.
const CPU_PERIOD: &str = "cpu.cfs_period_us";

/// Returns the number of cores that the cgroup CPU quota lets the process keep busy, rounded down but at least 1.
/// Returns `None` if there is no quota.
pub fn cores_of_quota() -> Option<usize> {
    cpu_quota().map(whole_cores)
}

fn whole_cores(cores: f64) -> usize {
    (cores as usize).max(1)
}

/// The CPU quota of the process in cores, if it has one.
pub(super) fn cpu_quota() -> Option<f64> {
    let quota = |file: String| {
        let text = read_limit(&file)?;
        let period = || read_limit(&format!("{}{CPU_PERIOD}", file.strip_suffix(CPU.legacy)?));
        cores_of(&if file.ends_with(CPU.legacy) { format!("{text} {}", period()?) } else { text })
    };
    limit_files(&own_groups(), &CPU).into_iter().filter_map(quota).min_by(f64::total_cmp)
}

/// Parses a cgroup CPU limit, written as a quota followed by a period. Returns the quota divided by the period.
fn cores_of(text: &str) -> Option<f64> {
    let mut numbers = text.split_whitespace().map(|word| word.parse::<u64>().ok().filter(|number| *number > 0));
    let (quota, period) = (numbers.next()??, numbers.next()??);
    Some(quota as f64 / period as f64)
}

/// Returns the cgroups of this process, in the format of `/proc/self/cgroup`.
pub(crate) fn own_groups() -> String {
    fs::read_to_string("/proc/self/cgroup").unwrap_or_default()
}

pub(crate) fn read_limit(file: &str) -> Option<String> {
    fs::read_to_string(file).ok().map(|text| text.trim().to_owned())
}

/// Returns the paths of the limit files of this process's cgroups and their ancestors, whether or not the files exist.
pub(crate) fn limit_files(groups: &str, limit: &Limit) -> Vec<String> {
    let of_line = |line: &str| {
        let mut parts = line.splitn(3, ':').skip(1);
        let (controllers, group) = (parts.next()?, parts.next()?);
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup".to_owned(), limit.unified),
            // A cgroup v1 line. Controllers may share a directory, but each one has a symlink to it under its own name.
            _ if controllers.split(',').any(|one| one == limit.controller) => {
                (format!("/sys/fs/cgroup/{}", limit.controller), limit.legacy)
            }
            _ => return None,
        };
        let ancestors = Path::new(group).ancestors().map(|group| group.display().to_string());
        let files = ancestors.map(|group| format!("{root}{}/{file}", group.trim_end_matches('/')));
        Some(files.collect::<Vec<_>>())
    };
    groups.lines().filter_map(of_line).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_above_a_process_are_asked_too() {
        let files = limit_files("4:cpu,cpuacct:/a\n1:cpuset:/b\n0::/x/y\n", &CPU);
        assert_eq!(
            files,
            [
                "/sys/fs/cgroup/cpu/a/cpu.cfs_quota_us",
                "/sys/fs/cgroup/cpu/cpu.cfs_quota_us",
                "/sys/fs/cgroup/x/y/cpu.max",
                "/sys/fs/cgroup/x/cpu.max",
                "/sys/fs/cgroup/cpu.max",
            ]
        );
        for odd in ["", "\n\n", ":", "0:", "::", "0:cpu", "x:cpu:", "1:cpu:../../..", "0::/../../x"] {
            limit_files(odd, &CPU);
        }
    }

    #[test]
    fn a_quota_is_whole_cores_and_at_least_one() {
        for (text, cores) in [
            ("200000 100000", Some(2)),
            ("250000 100000", Some(2)),
            ("50000 100000", Some(1)),
            ("400000 100000\n", Some(4)),
            ("max 100000", None),
            ("-1 100000", None),
            ("0 100000", None),
            ("100000 0", None),
            ("100000", None),
            ("", None),
            ("99999999999999999999999 1", None),
            ("many some", None),
        ] {
            assert_eq!(cores_of(text).map(whole_cores), cores, "{text:?}");
        }
    }
}
