//! Finds out when this process was created, which an `exec` does not change.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// `/proc` counts in this unit, whatever the kernel's own tick rate.
const TICK: Duration = Duration::from_millis(10);

/// True if `file` was last written after this process was created. False if either time is unknown.
pub(super) fn is_written_since_start(file: &Path) -> bool {
    let written = fs::metadata(file).and_then(|metadata| metadata.modified()).ok();
    written.zip(earliest_start()).is_some_and(|(written, start)| start <= written)
}

/// The creation of this process, rounded down by the coarseness of `/proc` and of file times.
fn earliest_start() -> Option<SystemTime> {
    let (now, stat) = (SystemTime::now(), fs::read_to_string("/proc/self/stat").ok()?);
    // The name in parentheses may contain any character; `starttime` is the 20th field after it.
    let ticks: u64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
    let uptime: f64 = fs::read_to_string("/proc/uptime").ok()?.split_whitespace().next()?.parse().ok()?;
    let started = Duration::from_millis(ticks.checked_mul(TICK.as_millis() as u64)?);
    now.checked_sub(Duration::try_from_secs_f64(uptime).ok()?.saturating_sub(started) + 2 * TICK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_of_this_process_counts() -> std::io::Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        assert!(is_written_since_start(file.path()));
        let test_program = fs::metadata("/proc/self/exe")?.modified()?;
        file.as_file().set_modified(test_program - Duration::from_secs(1))?;
        assert!(!is_written_since_start(file.path()));
        assert!(!is_written_since_start(&file.path().join("missing")));
        Ok(())
    }
}
