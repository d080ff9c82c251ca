//! The reasons why a measurement is not met.
//!
//! Wrong data and shortfalls miss the verdict. There is no verdict if the load generator cannot tell whether the
//! cluster is at fault, and has found nothing else.

use crate::results::slo::Slo;
use crate::results::summary::{Summary, Verb};
use crate::workload::part::Part;
use crate::workload::value::Wrong;

impl Summary {
    /// The reasons for which the measurement is not met; none if it is.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.problems_with(|_| true)
    }

    /// Like [`Summary::problems`], with only the objectives that `counts` selects.
    pub(crate) fn problems_with(&self, counts: impl Fn(&Slo) -> bool) -> Vec<String> {
        let mut shortfalls = self.shortfalls(counts);
        if let Some(message) = self.tally.own_limit().filter(|_| !shortfalls.is_empty()) {
            shortfalls = vec![format!("the load generator ran out of open files, so raise `ulimit -Hn`: {message}")];
        }
        [self.wrong_data(), shortfalls, self.doubts()].concat()
    }

    /// True if none of the problems is known to be the cluster's.
    pub(crate) fn is_undecided(&self) -> bool {
        let is_excused = self.tally.own_limit().is_some() || self.shortfalls(|_| true).is_empty();
        is_excused && self.wrong_data().is_empty() && !self.problems().is_empty()
    }

    /// True if nothing explains a key that is absent, and no objective judges it.
    pub(crate) fn may_overlook_misses(&self) -> bool {
        let is_judged = self.setup.objectives.iter().any(|slo| slo.misses_max().is_some());
        !is_judged && self.keys.is_some_and(|keys| !keys.may_be_absent)
    }

    pub(crate) fn wrong_data(&self) -> Vec<String> {
        let (one, several) = if self.setup.verb == Verb::Run { ("read", "reads") } else { ("key", "keys") };
        let problems = Wrong::ALL.into_iter().filter_map(|wrong| {
            let count = match self.tally.wrong_keys.get(wrong.name()) {
                Some(count) => *count,
                // Up to version 0.5 a run has only its failures.
                None if wrong == Wrong::Damaged && self.tally.wrong_total() == 0 => self.tally.damaged(),
                None => 0,
            };
            let what = match wrong {
                Wrong::Missing => "no value, although it must exist",
                Wrong::Stale => "an older value than the acknowledged one",
                Wrong::Damaged => "a damaged value",
                Wrong::Short => "a value that is too short",
                Wrong::Overwritten => "a value of another writer",
                Wrong::OfOtherKey => "the value of another key",
                Wrong::Unread => return None,
            };
            (count != 0).then(|| format!("{} had {what}", counted(count, one, several)))
        });
        problems.collect()
    }

    fn shortfalls(&self, counts: impl Fn(&Slo) -> bool) -> Vec<String> {
        let (tally, failed) = (&self.tally, self.tally.failed_total());
        let unread = tally.wrong_keys.get(Wrong::Unread.name()).copied().unwrap_or_default();
        // One part of a small load may have nothing to do.
        let had_work = self.part == Part::WHOLE || failed != 0;
        let problems = [
            (self.is_interrupted, "it was interrupted".to_owned()),
            (had_work && tally.done_total() + self.skipped == 0, "no operation succeeded".to_owned()),
            (self.setup.verb == Verb::Load && failed != 0, counted(failed, "key was", "keys were") + " not written"),
            (unread != 0, counted(unread, "key was", "keys were") + " not read"),
        ];
        let verdicts = self.verdicts().into_iter().zip(self.setup.objectives.iter().cycle());
        let objectives = verdicts.map(|(verdict, slo)| (!verdict.is_met && counts(slo), verdict.slo));
        problems.into_iter().chain(objectives).filter_map(|(applies, problem)| applies.then_some(problem)).collect()
    }

    fn doubts(&self) -> Vec<String> {
        let doubts = [
            (self.tally.perhaps_gone, "no value, perhaps after an expiry or a delete: only --record can tell"),
            (
                self.tally.perhaps_foreign,
                "a value that cannot be checked: for your own data, use --foreign-values accept",
            ),
        ];
        let found = doubts.into_iter().filter(|(count, _)| *count != 0);
        found.map(|(count, what)| format!("{} had {what}", counted(count, "key", "keys"))).collect()
    }
}

fn counted(count: u64, one: &str, several: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { several })
}
