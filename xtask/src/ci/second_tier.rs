//! Divides the ignored tests into the groups that the steps run.

use std::collections::BTreeSet;

use crate::proc::{cargo, output};

/// The gate runs one of this many parts of the slow tests.
pub const PARTS: u64 = 8;
/// The reasons of the ignored tests that need no optional program.
const SLOW: [&str; 2] = ["second tier: slow", "second tier: needs the released programs"];

/// Each test of the second tier is in one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Group {
    Linters,
    /// The tests that open the data of each release.
    Released,
    Slow,
    /// These take both cores at a raised priority, which would starve any test beside them.
    Troubles,
    /// These need other programs, root or the packages.
    WithTools,
}

impl Group {
    /// `None` for an ignored function that is not a test, such as the writer of golden files.
    fn of(name: &str, reason: &str) -> Option<Group> {
        Some(match name {
            _ if name.starts_with("storage::golden_directories::") && !reason.starts_with("second tier") => {
                return None;
            }
            _ if name.starts_with("sources::linters::") => Group::Linters,
            _ if name.starts_with("released::opens::") => Group::Released,
            _ if name.contains("::troubles::") => Group::Troubles,
            _ if SLOW.contains(&reason) => Group::Slow,
            _ => Group::WithTools,
        })
    }

    /// The names of the group's tests, in alphabetical order.
    pub fn tests(self) -> Result<Vec<String>, String> {
        let listed = ask_harness(["--list", "--ignored"])?;
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        // The list has no reasons. The harness prints them when it is asked to run an ignored test.
        let tests = self.tests_in(&ask_harness(["--exact"].into_iter().chain(names))?);
        if tests.is_empty() { Err(format!("the group {self:?} has no test")) } else { Ok(tests) }
    }

    fn tests_in(self, printed: &str) -> Vec<String> {
        let ignored = printed.lines().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... ignored"));
        let own = ignored.filter(|(name, reason)| Group::of(name, reason.trim_start_matches(", ")) == Some(self));
        own.map(|(name, _)| name.to_owned()).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// The part of `tests` that `seed` chooses. Neighbours are in different parts, so each part has many subjects.
pub fn part(tests: Vec<String>, seed: u64) -> Vec<String> {
    tests.into_iter().skip((seed % PARTS) as usize).step_by(PARTS as usize).collect()
}

fn ask_harness<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Result<String, String> {
    let printed = output(cargo().args(["test", "--workspace", "--tests", "--"]).args(arguments))?;
    Ok(String::from_utf8_lossy(&printed).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_grouped_by_their_names_and_reasons() {
        let printed = "running 7 tests\n\
            test sources::linters::go ... ignored, second tier: needs Go\n\
            test released::opens::first ... ignored, second tier: needs the released programs\n\
            test released::lock::fences ... ignored, second tier: needs the released programs\n\
            test clusters::healing::refill ... ignored, second tier: slow\n\
            test http::page::opens ... ignored, second tier: needs Chromium\n\
            test new::without_a_reason ... ignored\n\
            test storage::golden_directories::make ... ignored, makes the golden directories\n";
        assert_eq!(Group::Linters.tests_in(printed), ["sources::linters::go"]);
        assert_eq!(Group::Released.tests_in(printed), ["released::opens::first"]);
        assert_eq!(Group::Slow.tests_in(printed), ["clusters::healing::refill", "released::lock::fences"]);
        assert_eq!(Group::WithTools.tests_in(printed), ["http::page::opens", "new::without_a_reason"]);
    }

    #[test]
    fn the_parts_have_each_test_once() {
        let tests: Vec<String> = (10..61).map(|number| number.to_string()).collect();
        let mut chosen: Vec<String> = (1000..1000 + PARTS).flat_map(|seed| part(tests.clone(), seed)).collect();
        chosen.sort();
        assert_eq!(chosen, tests);
    }
}
