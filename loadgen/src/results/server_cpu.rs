//! Reads the CPU time of the server processes from `/proc`. When other programs share the machine, CPU time per
//! operation varies far less than throughput.

use core::time::Duration;
use std::io;

/// Clock ticks per second in `/proc`: 100 on every architecture that rondo runs on.
const TICKS_PER_SECOND: u64 = 100;

/// Returns the total user and system CPU time of the processes `pids` since they started, including all threads.
pub(crate) fn time_of(pids: &[u32]) -> io::Result<Duration> {
    let mut ticks = 0;
    for pid in pids {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot read the CPU time of --server-pid process {pid}: {error}"))
        })?;
        let (user, system) = parse_stat(&stat).ok_or_else(|| {
            io::Error::other(format!("cannot read the server's CPU time: /proc/{pid}/stat has an unexpected format"))
        })?;
        ticks += user + system;
    }
    Ok(Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

/// Parses the user and system ticks of a `/proc/PID/stat` line. The process name is in parentheses and may contain any
/// character, so fields are counted from the last closing parenthesis.
fn parse_stat(stat: &str) -> Option<(u64, u64)> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_ascii_whitespace().skip(11);
    Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let stat = "42 (a) b (c) S 1 42 42 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 1 0 100 1000 10";
        assert_eq!(parse_stat(stat), Some((250, 50)));
    }

    #[test]
    fn this_process_has_spent_some_time_and_a_missing_one_is_named() {
        assert!(time_of(&[std::process::id()]).is_ok());
        let error = time_of(&[u32::MAX]).expect_err("no such process");
        assert!(error.to_string().contains("4294967295"));
    }
}
