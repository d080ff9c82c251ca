//! Counts tests from the output of the test harness, so that only tests that ran are counted.

use super::advisories::NO_DATABASE;
use super::steps::Scope;

/// Parts of the reasons for a skip that no installation can remove: an interface that newer kernels lack, another
/// kind of processor, and a database that no package has.
const UNAVOIDABLE: [&str; 3] = ["cgroup v1", "x86-64", NO_DATABASE];
/// Part of the reason for a skip for lack of a released version. Its files are not in the repository.
const NO_RELEASE: &str = "has no program of";

/// The lines of a panic's message that the summary repeats, because a log of CI may keep only its end.
const MESSAGE_LINES_MAX: usize = 12;
const MESSAGE_LINE_CHARACTERS_MAX: usize = 400;

/// The totals of the test harness's summary lines.
#[derive(Default)]
pub struct Count {
    pub passed: u64,
    pub failed: u64,
    /// The reasons of the tests that were skipped.
    pub skips: Vec<String>,
    /// The tests that repeated something after a failure, with the reasons.
    pub repeats: Vec<String>,
    /// The harness's lines about tests that failed: where they panicked, and the start of their messages.
    pub failed_tests: Vec<String>,
    /// The number of further lines that are kept of the current panic's message.
    message_lines_left: usize,
}

impl Count {
    /// Counts one line of output: a summary (`test result: ok. 12 passed; 0 failed; 1 ignored; …`), or `SKIPPED` from a
    /// test that cannot run on this machine. Ignored tests belong to the other tier and are not counted.
    pub fn add_line(&mut self, line: &str) {
        // The harness may have begun the line for another test.
        if let Some((_, reason)) = line.split_once("SKIPPED ") {
            self.skips.push(reason.to_owned());
        }
        if let Some((_, repeat)) = line.split_once("REPEATED ") {
            self.repeats.push(repeat.to_owned());
        }
        if line.starts_with("thread '") {
            self.message_lines_left = 1 + MESSAGE_LINES_MAX;
        }
        self.message_lines_left = if line.is_empty() { 0 } else { self.message_lines_left };
        if line.starts_with("test ") && line.ends_with("... FAILED") || 0 < self.message_lines_left {
            self.failed_tests.push(line.chars().take(MESSAGE_LINE_CHARACTERS_MAX).collect());
        }
        self.message_lines_left = self.message_lines_left.saturating_sub(1);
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

    /// Fails a full run if a test of a released version was skipped.
    pub fn require_releases(&self, scope: Scope) -> Result<(), String> {
        match self.skips.iter().find(|reason| scope == Scope::Full && reason.contains(NO_RELEASE)) {
            Some(reason) => Err(format!("{reason}; the full run needs them: set RONDO_RELEASED to their folder")),
            None => Ok(()),
        }
    }

    /// Fails if a test was skipped for lack of something that can be installed or granted.
    pub fn deny_skips(&self) -> Result<(), String> {
        let is_avoidable = |reason: &&str| !UNAVOIDABLE.iter().chain([&NO_RELEASE]).any(|part| reason.contains(part));
        let avoidable: Vec<_> = self.skips.iter().map(String::as_str).filter(is_avoidable).collect();
        if avoidable.is_empty() {
            return Ok(());
        }
        Err(format!("tests were skipped; .ci/run must install what they need: {}", avoidable.join("; ")))
    }

    /// Adds the count of one step. A step without a test harness counts as one test, as does a step that fails without
    /// a failed test.
    pub fn add_step(&mut self, step: Count, is_ok: bool) {
        self.passed += step.passed.max(u64::from(is_ok && step.skips.is_empty()));
        self.failed += step.failed.max(u64::from(!is_ok));
        self.skips.extend(step.skips);
        self.repeats.extend(step.repeats);
        self.failed_tests.extend(step.failed_tests);
    }
}

#[cfg(test)]
mod tests {
    use super::{Count, Scope};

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
        assert_eq!((count.passed, count.failed, count.skips.len()), (14, 1, 1));
        assert_eq!(count.failed_tests, ["test something_else ... FAILED"]);
        let panicked = count_of(&["thread 'a' panicked at a.rs:1:2:", "get k1: timed out", "", "failures:"]);
        assert_eq!(panicked.failed_tests, ["thread 'a' panicked at a.rs:1:2:", "get k1: timed out"]);
    }

    fn count_of(lines: &[&str]) -> Count {
        let mut count = Count::default();
        lines.iter().for_each(|line| count.add_line(line));
        count
    }

    #[test]
    fn a_skip_for_lack_of_a_program_is_denied_also_in_the_middle_of_a_line() {
        let count = count_of(&["test other ... SKIPPED seaweedfs is not installed", "ok"]);
        assert!(count.deny_skips().expect_err("it can be installed").ends_with(": seaweedfs is not installed"));
    }

    #[test]
    fn a_skip_that_no_installation_removes_is_counted_and_allowed() {
        let count =
            count_of(&["SKIPPED released/6621e0e has no program of 6621e0e", "SKIPPED no freezer of cgroup v1"]);
        assert_eq!((count.deny_skips(), count.skips.len()), (Ok(()), 2));
    }

    #[test]
    fn a_missing_release_fails_the_full_run_alone() {
        let count = count_of(&["SKIPPED released/6621e0e has no program of 6621e0e"]);
        assert_eq!(count.require_releases(Scope::Gate), Ok(()));
        assert!(count.require_releases(Scope::Full).is_err_and(|why| why.contains("RONDO_RELEASED")));
        assert_eq!(count_of(&["SKIPPED no freezer of cgroup v1"]).require_releases(Scope::Full), Ok(()));
    }

    #[test]
    fn repeats_are_listed() {
        let mut count = Count::default();
        count.add_step(count_of(&["test other ... REPEATED page::opens: the browser crashed"]), true);
        assert_eq!(count.repeats, ["page::opens: the browser crashed"]);
    }

    #[test]
    fn a_step_without_a_harness_counts_as_one_test() {
        let mut count = Count::default();
        count.add_step(count_of(&[]), true);
        count.add_step(count_of(&["SKIPPED power cuts: not root"]), true);
        count.add_step(count_of(&["test result: ok. 5 passed; 0 failed"]), false);
        assert_eq!((count.passed, count.failed, count.skips.len()), (6, 1, 1));
    }
}
