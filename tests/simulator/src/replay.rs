//! Scenario files that repeat a failed run. They have its settings and faults as text, so they keep their meaning when
//! the generators or the product change.
//!
//! ```text
//! seed 4711
//! tries 12
//! shows OldPieceCredited to fills
//! plays clients
//! set workload.operations 40
//! at 1200ms rebalance
//! ```
//!
//! A change of the product changes the order of events, so one seed cannot pin a race. The faults make it likely instead,
//! and one of `tries` seeds from `seed` on meets it. `shows` names a planted bug that proves this, and its checker.
//!
//! | `plays` | The other lines are |
//! |---|---|
//! | `clients` | a [`Plan`], with random clients |
//! | `sites` | a [`SitesPlan`] |
//! | `single-fault NAME` | none: see [`availability`] |
//! | no such line | a [`Scenario`], which has its requests too |

use core::ops::Range;

use clap::ValueEnum;

use crate::availability::{self, NodeFault};
use crate::fault;
use crate::plan::Plan;
use crate::planted::Bug;
use crate::scenario::Scenario;
use crate::simulation::{self, Report};
use crate::sites::{self, SitesPlan};

#[derive(Clone, Debug)]
pub struct Replay {
    seed: u64,
    tries: u64,
    /// A planted bug, and the checker that finds it here.
    pub shows: Option<(Bug, String)>,
    run: ReplayedRun,
}

#[derive(Clone, Debug)]
enum ReplayedRun {
    Clients(Box<Plan>),
    Sites(Box<SitesPlan>),
    SingleFault(NodeFault),
    /// The text of a scenario. Other lines are empty, so that an error has the right number.
    Scenario(String),
}

impl Replay {
    /// Parses a file. The error names the line.
    pub fn parse(text: &str) -> Result<Replay, String> {
        let mut replay = Replay { seed: 0, tries: 1, shows: None, run: ReplayedRun::Scenario(String::new()) };
        for (number, line) in (1..).zip(text.lines()) {
            replay.read(line).map_err(|what| format!("line {number}: {what}"))?;
            if let ReplayedRun::Scenario(text) = &mut replay.run {
                text.push('\n');
            }
        }
        if let ReplayedRun::Scenario(text) = &replay.run {
            Scenario::parse(text)?;
        }
        Ok(replay)
    }

    fn read(&mut self, line: &str) -> Result<(), String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        match (words.as_slice(), &mut self.run) {
            ([], _) => {}
            ([first, ..], _) if first.starts_with('#') => {}
            (["seed", seed], _) => self.seed = fault::number(seed)?,
            (["tries", tries], _) => self.tries = fault::number(tries)?,
            (["shows", bug, "to", checker], _) => self.shows = Some((bug.parse()?, (*checker).to_owned())),
            (["plays", "clients"], run) => *run = ReplayedRun::Clients(Box::default()),
            (["plays", "sites"], run) => *run = ReplayedRun::Sites(Box::default()),
            (["plays", "single-fault", name], run) => {
                *run = ReplayedRun::SingleFault(NodeFault::from_str(name, false)?)
            }
            (words, ReplayedRun::Clients(plan)) => plan.read(words)?,
            (words, ReplayedRun::Sites(plan)) => plan.read(words)?,
            (_, ReplayedRun::SingleFault(_)) => return Err("a single fault has no further lines".into()),
            (_, ReplayedRun::Scenario(text)) => text.push_str(line),
        }
        Ok(())
    }

    /// The seeds of which at least one meets the fault.
    pub fn seeds(&self) -> Range<u64> {
        self.seed..self.seed.saturating_add(self.tries)
    }

    pub fn play(&self, seed: u64, readable: bool) -> Report {
        match &self.run {
            ReplayedRun::Clients(plan) => simulation::play(plan, seed, readable),
            ReplayedRun::Sites(plan) => sites::play(plan, seed, readable),
            ReplayedRun::SingleFault(fault) => availability::run(Some(*fault), seed, readable),
            ReplayedRun::Scenario(text) => Scenario::parse(text).expect("it was parsed before").play(seed, readable),
        }
    }
}
