//! Coverage counters, which guard against runs that pass because nothing happened.
//!
//! Counts requests and outcomes, and how often each kind of fault had an *effect* (a partition that blocks no message
//! tests nothing). The counters of many runs are summed before they are checked.

mod moves;
mod size;

use core::fmt;
use std::collections::BTreeMap;

use rondo_protocol::probe::Probe;

use crate::checkers::Violation;
use crate::fault::FaultKind;
use crate::history::{History, Outcome};

pub use moves::MoveCoverage;
pub use size::{SizeCoverage, WorkShares};

/// The minimum average number of acknowledged writes, and of answered reads, per run.
const ANSWERS_MIN: u64 = 20;
/// The number of runs in which a fault must be enabled before its lack of effect counts as a failure.
const ENABLED_RUNS_MIN: u64 = 10;

/// The counters of one run, or their sums over many.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Coverage {
    pub runs: u64,
    pub writes_acknowledged: u64,
    /// Reads answered, found or not.
    pub reads_answered: u64,
    pub refused: u64,
    /// Operations with an unknown outcome.
    pub unknown: u64,
    pub dots: u64,
    pub messages: u64,
    pub checkpoints: u64,
    /// Reads of sorted runs on behalf of gets. `pieces_merged` counts the pieces written by compaction.
    pub device_reads: u64,
    pub pieces_merged: u64,
    /// Covered answers that counted towards a quorum, and overwrites without a look-up. All were checked.
    pub covered_reads: u64,
    /// Fills that have ended by cursor, and were compared with their source.
    pub checked_fills: u64,
    pub blind_overwrites: u64,
    /// Recoveries that replayed at least one record.
    pub recoveries: u64,
    /// Requests that a core forwarded to a replica.
    pub forwards: u64,
    /// Reads whose replicas returned different versions.
    pub mismatches: u64,
    /// Reads that were coalesced with another read.
    pub reads_shared: u64,
    /// Turns that ended with replication messages held back.
    pub sends_delayed: u64,
    /// Values that a read would have returned if they had not expired.
    pub expired: u64,
    /// Tombstones that shards took while their disks were full.
    pub deletes_on_full: u64,
    pub register_operations: u64,
    /// Register operations that got a definite outcome while faults were active.
    pub registers_told: u64,
    /// Key listings that completed.
    pub lists: u64,
    /// States that watchers received.
    pub watch_events: u64,
    /// `Current` events that were checked while faults were active.
    pub watch_currents: u64,
    /// States that the consumers of feeds received, their restarts, and the resets of their cursors.
    pub feed_events: u64,
    pub feed_resumes: u64,
    pub feed_resets: u64,
    /// Operations of Redis clients that were acknowledged, and whose order was checked.
    pub redis_operations: u64,
    /// Runs whose registers were checked for linearizability.
    pub registers_checked: u64,
    /// Register histories that were too long for that check.
    pub registers_undecided: u64,
    /// Sweeps. It takes three to purge a tombstone.
    pub sweeps: u64,
    /// Losses of stored data that the cluster had to survive without any excuse.
    pub survivable_losses: u64,
    pub moves: MoveCoverage,
    pub size: SizeCoverage,
    /// The number of runs that reached each rare branch.
    pub probes: BTreeMap<Probe, u64>,
    /// Effects of faults, by kind.
    pub effects: BTreeMap<FaultKind, u64>,
    /// The number of runs in which each kind of fault was enabled.
    pub enabled: BTreeMap<FaultKind, u64>,
}

impl Coverage {
    /// Counts one effect of a fault of this kind.
    pub fn met(&mut self, kind: FaultKind) {
        self.met_times(kind, 1);
    }

    /// Counts `times` effects of a fault of this kind.
    pub fn met_times(&mut self, kind: FaultKind, times: u64) {
        if times > 0 {
            *self.effects.entry(kind).or_default() += times;
        }
    }

    /// Counts the outcomes of a history.
    pub fn count_history(&mut self, history: &History) {
        for (_, operation) in history.iter() {
            match operation.outcome {
                Outcome::Read { .. } => self.reads_answered += 1,
                Outcome::Written { .. } => self.writes_acknowledged += 1,
                Outcome::Refused(_) => self.refused += 1,
                Outcome::Pending | Outcome::Unknown => self.unknown += 1,
            }
        }
    }

    /// Adds another run, or a sum of them.
    pub fn add(&mut self, other: &Coverage) {
        self.runs += other.runs;
        self.writes_acknowledged += other.writes_acknowledged;
        self.reads_answered += other.reads_answered;
        self.refused += other.refused;
        self.unknown += other.unknown;
        self.dots += other.dots;
        self.messages += other.messages;
        self.checkpoints += other.checkpoints;
        self.device_reads += other.device_reads;
        self.pieces_merged += other.pieces_merged;
        self.covered_reads += other.covered_reads;
        self.checked_fills += other.checked_fills;
        self.blind_overwrites += other.blind_overwrites;
        self.recoveries += other.recoveries;
        self.forwards += other.forwards;
        self.mismatches += other.mismatches;
        self.reads_shared += other.reads_shared;
        self.sends_delayed += other.sends_delayed;
        self.expired += other.expired;
        self.deletes_on_full += other.deletes_on_full;
        self.register_operations += other.register_operations;
        self.registers_told += other.registers_told;
        self.lists += other.lists;
        self.watch_events += other.watch_events;
        self.watch_currents += other.watch_currents;
        self.feed_events += other.feed_events;
        self.feed_resumes += other.feed_resumes;
        self.feed_resets += other.feed_resets;
        self.redis_operations += other.redis_operations;
        self.registers_checked += other.registers_checked;
        self.registers_undecided += other.registers_undecided;
        self.sweeps += other.sweeps;
        self.survivable_losses += other.survivable_losses;
        self.moves.add(other.moves);
        self.size.add(&other.size);
        for (kind, times) in &other.effects {
            *self.effects.entry(*kind).or_default() += times;
        }
        for (probe, runs) in &other.probes {
            *self.probes.entry(*probe).or_default() += runs;
        }
        for (kind, runs) in &other.enabled {
            *self.enabled.entry(*kind).or_default() += runs;
        }
    }

    /// Fails if the runs exercised too little for their success to mean anything.
    pub fn check(&self) -> Result<(), Violation> {
        let empty = |what: String| Err(Violation::new("coverage", what));
        if self.runs < ENABLED_RUNS_MIN {
            return Ok(()); // Too few for averages. Each run checks that it is not empty.
        }
        if self.writes_acknowledged < ANSWERS_MIN * self.runs {
            return empty(format!("only {} writes were acknowledged in {} runs", self.writes_acknowledged, self.runs));
        }
        if self.reads_answered < ANSWERS_MIN * self.runs {
            return empty(format!("only {} reads were answered in {} runs", self.reads_answered, self.runs));
        }
        for (kind, runs) in &self.enabled {
            if *runs >= ENABLED_RUNS_MIN && !self.effects.contains_key(kind) {
                return empty(format!("{kind:?} was switched on in {runs} runs and never had an effect"));
            }
        }
        if self.reads_shared == 0 {
            return empty(format!("no read went with another in {} runs", self.runs));
        }
        if self.feed_events == 0 || self.feed_resumes == 0 {
            return empty(format!("no consumer of a feed got a state, or none resumed, in {} runs", self.runs));
        }
        if self.watch_events == 0 || self.watch_currents == 0 {
            return empty(format!("no watcher got a state, or none was current under faults, in {} runs", self.runs));
        }
        if self.sends_delayed == 0 {
            return empty(format!("no shard delayed its copies in {} runs", self.runs));
        }
        if self.device_reads == 0 || self.pieces_merged == 0 {
            return empty(format!("no get read a run, or no run was merged, in {} runs", self.runs));
        }
        if self.covered_reads == 0 || self.blind_overwrites == 0 {
            return empty(format!("no answer was covered, or no overwrite skipped its look-up, in {} runs", self.runs));
        }
        if self.checked_fills == 0 {
            return empty(format!("no fill ended by cursor in {} runs", self.runs));
        }
        if self.moves.is_lacking() {
            return empty(self.moves.to_string());
        }
        if self.expired == 0 {
            return empty(format!("no read came after the time of a value in {} runs", self.runs));
        }
        if self.sweeps < self.runs {
            return empty(format!("there were only {} sweeps in {} runs", self.sweeps, self.runs));
        }
        let full_runs = self.enabled.get(&FaultKind::FullDisk).copied().unwrap_or_default();
        if full_runs >= ENABLED_RUNS_MIN && self.deletes_on_full == 0 {
            return empty(format!("disks were full in {full_runs} runs, and no delete was taken meanwhile"));
        }
        Ok(())
    }

    /// Fails if no run has reached some probe.
    pub fn check_probes(&self) -> Result<(), Violation> {
        match &self.unreached()[..] {
            [] => Ok(()),
            unreached => Err(Violation::new("coverage", format!("no run has reached {unreached:?}"))),
        }
    }

    fn unreached(&self) -> Vec<Probe> {
        Probe::ALL.iter().copied().filter(|probe| !self.probes.contains_key(probe)).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} runs: {} writes acknowledged, {} reads answered, {} refused, {} unknown; {} dots, {} peer messages, {} delayed sends,",
            self.runs,
            self.writes_acknowledged,
            self.reads_answered,
            self.refused,
            self.unknown,
            self.dots,
            self.messages,
            self.sends_delayed
        )?;
        writeln!(
            f,
            "{} forwards, {} reads with replicas of different minds, {} checkpoints, {} recoveries with a replay, {} deletes on full disks, {} reads that went with others, {} values expired",
            self.forwards,
            self.mismatches,
            self.checkpoints,
            self.recoveries,
            self.deletes_on_full,
            self.reads_shared,
            self.expired
        )?;
        writeln!(
            f,
            "{} operations on registers, {} of them answered under faults, in one order in {} runs, {} histories too long to say; {} sweeps",
            self.register_operations,
            self.registers_told,
            self.registers_checked,
            self.registers_undecided,
            self.sweeps
        )?;
        writeln!(f, "{} states for watchers, {} times current under faults", self.watch_events, self.watch_currents)?;
        writeln!(
            f,
            "{} states in feeds, {} resumes, {} resets",
            self.feed_events, self.feed_resumes, self.feed_resets
        )?;
        writeln!(f, "{} reads of runs, {} pieces merged", self.device_reads, self.pieces_merged)?;
        writeln!(f, "{} covered answers, {} overwrites without a look-up", self.covered_reads, self.blind_overwrites)?;
        writeln!(f, "{} fills ended by cursor", self.checked_fills)?;
        writeln!(f, "{} operations of Redis clients in the order of their connections", self.redis_operations)?;
        writeln!(f, "{} losses of stored data that excused nothing", self.survivable_losses)?;
        writeln!(f, "{}", self.moves)?;
        write!(f, "{}", self.size)?;
        write!(f, "runs that reached rare branches:")?;
        self.probes.iter().try_for_each(|(probe, runs)| write!(f, " {probe:?} {runs}"))?;
        writeln!(f, "\nrare branches that no run reached: {:?}", self.unreached())?;
        write!(f, "faults that had an effect:")?;
        for (kind, times) in &self.effects {
            write!(f, " {kind:?} {times}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn full(runs: u64) -> Coverage {
        Coverage {
            runs,
            writes_acknowledged: ANSWERS_MIN * runs,
            reads_answered: ANSWERS_MIN * runs,
            reads_shared: 1,
            sends_delayed: 1,
            device_reads: 1,
            pieces_merged: 1,
            covered_reads: 1,
            checked_fills: 1,
            blind_overwrites: 1,
            expired: 1,
            watch_events: 1,
            watch_currents: 1,
            feed_events: 1,
            feed_resumes: 1,
            sweeps: runs,
            ..Coverage::default()
        }
    }

    #[test]
    fn runs_without_answers_are_no_success() {
        assert!(Coverage { writes_acknowledged: 0, ..full(ENABLED_RUNS_MIN) }.check().is_err());
        assert!(Coverage { reads_answered: 0, ..full(ENABLED_RUNS_MIN) }.check().is_err());
        assert_eq!(full(ENABLED_RUNS_MIN).check(), Ok(()));
    }

    #[test]
    fn a_single_seed_need_not_reach_the_average() {
        assert_eq!(Coverage { writes_acknowledged: ANSWERS_MIN / 2, ..full(1) }.check(), Ok(()));
    }

    #[test]
    fn a_fault_that_never_had_an_effect_is_no_test() {
        let mut coverage = full(50);
        coverage.enabled.insert(FaultKind::Crash, 25);
        assert!(coverage.check().is_err_and(|violation| violation.what.contains("Crash")));
        coverage.met(FaultKind::Crash);
        assert_eq!(coverage.check(), Ok(()));
    }

    #[test]
    fn runs_in_which_no_read_went_with_another_did_not_test_that() {
        let coverage = Coverage { reads_shared: 0, ..full(ENABLED_RUNS_MIN) };
        assert!(coverage.check().is_err_and(|violation| violation.what.contains("no read went with another")));
    }

    #[test]
    fn runs_without_a_delayed_send_are_no_success() {
        let coverage = Coverage { sends_delayed: 0, ..full(ENABLED_RUNS_MIN) };
        assert!(coverage.check().is_err_and(|violation| violation.what.contains("no shard delayed")));
    }

    #[test]
    fn the_probes_that_no_run_reached_are_named() {
        let mut total = Coverage::default();
        for probe in Probe::ALL.iter().filter(|probe| **probe != Probe::HintsFull) {
            total.add(&Coverage { probes: [(*probe, 1)].into(), ..Coverage::default() });
        }
        assert!(total.to_string().contains("no run reached: [HintsFull]"), "{total}");
        assert!(total.check_probes().is_err_and(|violation| violation.what.contains("HintsFull")));
    }

    #[test]
    fn few_runs_are_not_asked_for_every_fault() {
        let mut coverage = full(2);
        coverage.enabled.insert(FaultKind::Crash, 2);
        assert_eq!(coverage.check(), Ok(()));
    }
}
