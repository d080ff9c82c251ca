//! Reads the steal time: the time in which a virtual core was runnable while its host ran something else.

use core::time::Duration;

/// The unit of the times in `/proc/stat`.
const TICK: Duration = Duration::from_millis(10);

/// The steal time of all cores since the machine started; `None` if the kernel does not report it.
pub(crate) fn total() -> Option<Duration> {
    parse(&std::fs::read_to_string("/proc/stat").ok()?)
}

/// Takes the eighth number of the first line.
fn parse(stat: &str) -> Option<Duration> {
    let ticks: u64 = stat.lines().next()?.split_ascii_whitespace().nth(8)?.parse().ok()?;
    Some(Duration::from_millis(ticks.saturating_mul(TICK.as_millis() as u64)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steal_time_is_the_eighth_number_and_unknown_without_it() {
        assert_eq!(parse("cpu  1 2 3 4 5 6 7 150 9 10\ncpu0 1"), Some(Duration::from_millis(1500)));
        assert_eq!(parse("cpu  1 2 3 4\ncpu0 1 2 3 4 5"), None);
    }
}
