//! Counts tests from the output of the test harness, so that only tests that ran are counted.

/// The totals of the test harness's summary lines.
#[derive(Default)]
pub struct Count {
    pub passed: u64,
    pub failed: u64,
    pub skipped: u64,
    /// The harness's lines about tests that failed, and where they panicked.
    pub failed_tests: Vec<String>,
}

impl Count {
    /// Counts one line of output: a summary (`test result: ok. 12 passed; 0 failed; 1 ignored; …`), or `SKIPPED` from a
    /// test that cannot run on this machine. Ignored tests belong to the other tier and are not counted.
    pub fn add_line(&mut self, line: &str) {
        if line.starts_with("SKIPPED") {
            self.skipped += 1;
        }
        if line.starts_with("test ") && line.ends_with("... FAILED") || line.starts_with("thread '") {
            self.failed_tests.push(line.to_owned());
        }
        let Some(counts) = line.strip_prefix("test result: ") else { return };
        for part in counts.split([';', '.']) {
            let mut words = part.split_whitespace();
            let Some(Ok(number)) = words.next().map(str::parse::<u64>) else { continue };
            match words.next() {
                Some("passed") => self.passed += number,
                Some("failed") => self.failed += number,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Count;

    #[test]
    fn closing_lines_of_the_harness_are_added_up() {
        let mut count = Count::default();
        count
            .add_line("test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 3 filtered out; finished in 0.10s");
        count.add_line(
            "test result: FAILED. 2 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1.00s",
        );
        count.add_line("test something ... ok");
        count.add_line("SKIPPED network namespaces: not root");
        count.add_line("test something_else ... FAILED");
        assert_eq!((count.passed, count.failed, count.skipped), (14, 1, 1));
        assert_eq!(count.failed_tests, ["test something_else ... FAILED"]);
    }
}
