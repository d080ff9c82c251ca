//! Finds the slowest tests of a step, from the durations that `tests/time_limit` records.

use std::cmp::Reverse;
use std::fs;
use std::process::Command;

use tempfile::NamedTempFile;

const SHOWN: usize = 20;

/// The file to which the tests of one step append their durations.
pub struct TestTimes(NamedTempFile);

impl TestTimes {
    /// Makes the tests that `command` starts record their durations.
    pub fn of(command: &mut Command) -> Result<TestTimes, String> {
        let file = NamedTempFile::new().map_err(|error| format!("cannot create a temporary file: {error}"))?;
        command.env("RONDO_TEST_TIMES", file.path());
        Ok(TestTimes(file))
    }

    /// One line for each of the slowest tests, the slowest first.
    pub fn slowest(&self) -> Result<Vec<String>, String> {
        let path = self.0.path();
        fs::read_to_string(path).map(|text| slowest_in(&text)).map_err(|error| format!("{}: {error}", path.display()))
    }
}

fn slowest_in(text: &str) -> Vec<String> {
    let parsed = text.lines().filter_map(|line| line.split_once(' '));
    let mut times: Vec<(u32, &str)> = parsed.filter_map(|(millis, test)| Some((millis.parse().ok()?, test))).collect();
    times.sort_by_key(|(millis, _)| Reverse(*millis));
    times.iter().take(SHOWN).map(|(millis, test)| format!("{:7.1} s  {test}", f64::from(*millis) / 1000.0)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_twenty_slowest_are_shown_in_order() {
        let text: String = (1..=30).map(|number| format!("{} e2e::test_{number}\n", number * 500)).collect();
        let shown = slowest_in(&text);
        assert_eq!(shown.len(), 20);
        assert_eq!(shown[0], "   15.0 s  e2e::test_30");
        assert_eq!(shown[19], "    5.5 s  e2e::test_11");
    }
}
