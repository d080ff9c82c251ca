//! Checks at a start that the runs of each column are in the order of their records.
//!
//! A newer run hides the older ones, so it must not end at a lower LSN. A column that does becomes a wound, once: the
//! inventory notes up to which run that was recorded.

use super::RunDisk;
use super::run_set::RunSet;
use crate::set_aside::unix_seconds;
use crate::wounds::Wound;
use rondo_protocol::repair::SelfCheck;

impl<D: RunDisk> RunSet<D> {
    /// A wound for each column that is out of order. Runs up to the number `recorded` are not compared with each other.
    pub(super) fn disorder(&self, recorded: u32) -> Vec<Wound> {
        let run = |index: u32| &self.parts[index as usize].run;
        let mut wounds = Vec::new();
        for (tokens, stack) in self.layout.columns() {
            let mut pairs = stack.windows(2).map(|pair| (run(pair[0]), run(pair[1])));
            let wrong = pairs.find(|(older, newer)| {
                newer.footer().upto < older.footer().upto && recorded < older.name.number.max(newer.name.number)
            });
            if let Some((older, newer)) = wrong {
                let what =
                    format!("{}: {} has older records than {}", SelfCheck::RunOrder.finding(), newer.name, older.name);
                wounds.push(Wound::of_store(tokens, self.upto(), None, &what, unix_seconds()));
            }
        }
        wounds
    }
}
