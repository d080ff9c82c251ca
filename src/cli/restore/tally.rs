//! Counts the results of a restore through the ring, and reports them.

use rondo_storage::backup::Losses;
use serde_json::json;

use super::lost::{lost_json, print_losses};
use crate::cli::{Exit, Outcome, eprint_line, show};
use crate::jobs::cover::Coverage;
use crate::limits::RESTORE_TROUBLES_NAMED;

/// The number of keys for each outcome.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Tally {
    /// Written with the durability that the keyspace requires.
    pub(super) restored: u64,
    /// The cluster already had the same values.
    pub(super) already: u64,
    /// The cluster had other values, which were kept.
    pub(super) left_alone: u64,
    /// Deleted when the backup was made, or expired since.
    pub(super) deleted: u64,
    /// Not written, and not known to exist.
    pub(super) refused: u64,
    /// The backup is intact, but the record is not a valid object.
    pub(super) undecodable: u64,
    /// Descriptions of the first refused or undecodable keys.
    pub(super) troubles: Vec<String>,
    /// The losses in the backup itself.
    pub(super) lost: Losses,
}

impl Tally {
    /// Records a key that could not be restored, unless the list is full.
    pub(super) fn name(&mut self, trouble: String) {
        if self.troubles.len() < RESTORE_TROUBLES_NAMED {
            self.troubles.push(trouble);
        }
    }

    /// Adds the counts of a group. Losses are not added: only the reader of the backup knows them.
    pub(super) fn add(&mut self, other: Tally) {
        self.restored += other.restored;
        self.already += other.already;
        self.left_alone += other.left_alone;
        self.deleted += other.deleted;
        self.refused += other.refused;
        self.undecodable += other.undecodable;
        other.troubles.into_iter().for_each(|trouble| self.name(trouble));
    }
}

/// Prints the tally, and returns the exit code.
pub(super) fn report(tally: &Tally, coverage: &Coverage, is_json: bool) -> Outcome {
    let Tally { restored, already, left_alone, deleted, refused, undecodable, troubles, lost } = tally;
    let object = json!({
        "restored": restored, "already": already, "left_alone": left_alone, "deleted": deleted,
        "refused": refused, "undecodable": undecodable, "troubles": troubles,
        "lost_records": lost.records, "withheld": lost.withheld, "lost": lost_json(lost),
        "whole": coverage.is_whole(), "coverage": coverage,
    });
    show(is_json, &object, |out| {
        writeln!(
            out,
            "{restored} keys restored; {already} were there already, {left_alone} have a different value and \
             were left alone"
        )?;
        writeln!(
            out,
            "{deleted} had been deleted when the backup was made, or have expired; {refused} were refused, {undecodable} are damaged"
        )
    })?;
    troubles.iter().for_each(|trouble| eprint_line(format!("rondo: {trouble}")));
    print_losses(lost);
    if *refused > 0 {
        eprint_line("rondo: run the same command again to retry the refused keys; restored keys are not written twice");
    }
    Ok(match () {
        () if *refused > 0 => Exit::Unknown,
        () if *undecodable > 0 || !lost.is_empty() => Exit::Damaged,
        () if !coverage.gaps.is_empty() => {
            eprint_line("rondo: the backups did not hold every key (see the warning above)");
            Exit::Damaged
        }
        () => Exit::Done,
    })
}
