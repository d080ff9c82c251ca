//! The coverage counters of moves. A step that ends after all faults are healed meets neither faults nor requests.

use core::fmt;

use super::ENABLED_RUNS_MIN;

/// A detour needs a step that one node blocks, and other keys that can move, so few runs have one.
const RUNS_FOR_A_DETOUR: u64 = 100;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MoveCoverage {
    /// The runs whose faults leave gaps for moves.
    pub runs: u64,
    /// The steps, splits and aborts that were decided while the faults lasted.
    pub steps: u64,
    pub splits: u64,
    pub aborts: u64,
    pub steps_after_faults: u64,
    /// The detours that were proposed.
    pub detours: u64,
}

impl MoveCoverage {
    pub fn add(&mut self, other: MoveCoverage) {
        self.runs += other.runs;
        self.steps += other.steps;
        self.splits += other.splits;
        self.aborts += other.aborts;
        self.steps_after_faults += other.steps_after_faults;
        self.detours += other.detours;
    }

    /// True if enough runs were meant to move keys between faults, and they have not.
    pub fn is_lacking(&self) -> bool {
        let lacks_moves = self.steps < self.runs || self.splits == 0 || self.aborts == 0;
        2 * ENABLED_RUNS_MIN <= self.runs && lacks_moves || RUNS_FOR_A_DETOUR <= self.runs && self.detours == 0
    }
}

impl fmt::Display for MoveCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MoveCoverage { runs, steps, splits, aborts, steps_after_faults, detours } = self;
        write!(
            f,
            "{runs} runs with gaps for moves; {steps} steps, {splits} splits and {aborts} aborts between faults, "
        )?;
        write!(f, "{steps_after_faults} steps after them, {detours} detours")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_after_the_faults_do_not_count() {
        let enough = MoveCoverage { runs: 20, steps: 20, splits: 1, aborts: 1, steps_after_faults: 100, detours: 0 };
        assert!(!enough.is_lacking());
        assert!(MoveCoverage { steps: 19, ..enough }.is_lacking());
        assert!(MoveCoverage { splits: 0, ..enough }.is_lacking());
        assert!(MoveCoverage { aborts: 0, ..enough }.is_lacking());
        assert!(MoveCoverage { runs: RUNS_FOR_A_DETOUR, steps: RUNS_FOR_A_DETOUR, ..enough }.is_lacking());
    }
}
