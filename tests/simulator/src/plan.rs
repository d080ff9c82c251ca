//! The plan of one cluster in a run with random clients: its profile and its faults, as data and as text.

use rondo_protocol::now::Instant;

use crate::fault::{self, Fault};
use crate::profile::Profile;

#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub profile: Profile,
    pub steps: Vec<Step>,
}

/// One step of a fault script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    pub at: Instant,
    pub fault: Fault,
}

impl Plan {
    pub fn lines(&self) -> Vec<String> {
        let line = |Step { at, fault }: &Step| format!("at {} {fault}", fault::time_text(*at - Instant(0)));
        self.profile.lines().into_iter().chain(self.steps.iter().map(line)).collect()
    }

    /// Reads the words of one of [`Plan::lines`].
    pub fn read(&mut self, words: &[&str]) -> Result<(), String> {
        match words {
            ["set", setting @ ..] => self.profile.set(setting),
            ["at", at, fault @ ..] => {
                self.steps.push(Step { at: Instant(0) + fault::time(at)?, fault: Fault::parse(fault)? });
                Ok(())
            }
            _ => Err(format!("neither `set` nor `at`: {}", words.join(" "))),
        }
    }
}
