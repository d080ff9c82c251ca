//! Counts and reports the results of restoring keys into a running cluster.

use rondo_storage::backup::Losses;
use serde_json::json;

use super::lost::{lost_json, print_losses};
use crate::cli::{Exit, Outcome, eprint_line, show};
use crate::jobs::coverage::Coverage;
use crate::limits::RESTORE_TROUBLES_NAMED;

/// The results of a restore: the number of keys with each outcome.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Tally {
    /// The number of keys that were written successfully, with the durability that their keyspace requires.
    pub(super) restored: u64,
    /// The number of keys for which the cluster already had the backup's values.
    pub(super) already: u64,
    /// The number of keys that were not restored because the cluster already had different values for them.
    pub(super) left_alone: u64,
    /// The number of keys that were already deleted when the backup was made, or have expired since.
    pub(super) deleted: u64,
    /// The number of keys that could not be written. Keys that are known to exist in the cluster are not counted.
    pub(super) refused: u64,
    /// The number of records that were read intact from the backup, but do not decode as valid objects.
    pub(super) undecodable: u64,
    /// Descriptions of the first few keys that the restore could not write or decode.
    pub(super) troubles: Vec<String>,
    /// The data that could not be read because the backup itself is damaged.
    pub(super) lost: Losses,
}

impl Tally {
    /// Records a message about a key that could not be restored, for the final report. Only the first few messages are
    /// kept.
    pub(super) fn name(&mut self, trouble: String) {
        if self.troubles.len() < RESTORE_TROUBLES_NAMED {
            self.troubles.push(trouble);
        }
    }

    /// Adds the counts in `other` to this total. Skips the field `lost` (unreadable backup data), which only the backup
    /// reader tracks.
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
            "{restored} keys restored; {already} already existed, {left_alone} have a different value and \
             were left unchanged"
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
