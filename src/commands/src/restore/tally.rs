//! Counts and reports the results of restoring keys into a running cluster.

use rondo_common::backups::coverage::Coverage;
use rondo_common::exit::{Exit, Outcome};
use rondo_common::text::{counted, key_text};
use rondo_storage::backup::Losses;
use serde_json::json;

use super::RestoreArguments;
use super::lost::{lost_json, print_losses};
use super::selection::SelectedKeys;
use crate::eprint_line;
use crate::limits::RESTORE_TROUBLES_NAMED;
use crate::show;

/// The results of a restore: the number of keys with each outcome.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Tally {
    /// The number of keys that were written successfully, with the durability that their keyspace requires.
    pub(super) restored: u64,
    /// The number of keys for which the cluster already had the backup's values.
    pub(super) already: u64,
    /// The number of keys that were not restored because the cluster already had different values for them.
    pub(super) left_alone: u64,
    /// The part of `left_alone` that has only its oldest siblings, and that an interrupted restore may have written.
    pub(super) partial: u64,
    /// The number of keys that were already deleted when the backup was made, or have expired since.
    pub(super) deleted: u64,
    /// The part of `deleted` that has expired.
    pub(super) expired: u64,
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
        self.partial += other.partial;
        self.deleted += other.deleted;
        self.expired += other.expired;
        self.refused += other.refused;
        self.undecodable += other.undecodable;
        other.troubles.into_iter().for_each(|trouble| self.name(trouble));
    }
}

/// Prints the tally of a restore of `keys` from the backup named `backup`, and returns the exit code.
pub(super) fn report(
    tally: &Tally,
    coverage: &Coverage,
    backup: &str,
    keys: &SelectedKeys,
    arguments: &RestoreArguments,
) -> Outcome {
    let Tally { restored, already, left_alone, partial, deleted, expired, refused, undecodable, troubles, lost } =
        tally;
    let object = json!({
        "restored": restored, "already": already, "left_alone": left_alone, "partial": partial, "deleted": deleted,
        "backup": backup, "expired": expired, "refused": refused, "undecodable": undecodable, "troubles": troubles,
        "lost_records": lost.records, "withheld": lost.withheld, "lost": lost_json(lost),
        "whole": coverage.is_whole(), "coverage": coverage,
    });
    show(arguments.target.json, &object, |out| {
        let (have, were) = if *left_alone == 1 { ("has", "was") } else { ("have", "were") };
        writeln!(
            out,
            "{} restored; {already} already existed, {left_alone} {have} a different value and {were} left unchanged",
            counted(restored, "key")
        )?;
        writeln!(
            out,
            "{deleted} had been deleted when the backup was made, or have expired; {refused} were refused, {undecodable} are damaged"
        )
    })?;
    troubles.iter().for_each(|trouble| eprint_line(format!("rondo: {trouble}")));
    print_losses(lost);
    if *refused > 0 {
        eprint_line(
            "rondo: run the same command again, with --resume, to retry the refused keys; restored keys are not written twice",
        );
    }
    let is_undecided = *left_alone > 0 && arguments.existing.is_none();
    if is_undecided {
        eprint_line(format!("rondo: {}", left_alone_text(*left_alone, keys)));
    }
    if *partial > 0 {
        eprint_line(format!(
            "rondo: only the oldest siblings of {} are in the cluster, as after an interrupted restore; --existing \
             overwrite adds the others",
            counted(partial, "key")
        ));
    }
    Ok(match () {
        () if *refused > 0 => Exit::Unknown,
        () if *undecodable > 0 || !lost.is_empty() => Exit::Damaged,
        () if !coverage.gaps.is_empty() => {
            eprint_line("rondo: the backups did not hold every key (see the warning above)");
            Exit::Damaged
        }
        () if *partial > 0 && is_undecided => Exit::Refused,
        () => match keys {
            SelectedKeys::All => Exit::Done,
            SelectedKeys::Key(_) | SelectedKeys::Prefix(_) if is_undecided => Exit::Refused,
            SelectedKeys::Key(_) | SelectedKeys::Prefix(_) if restored + already + left_alone > 0 => Exit::Done,
            SelectedKeys::Key(key) => {
                let key = format!("the key {} of keyspace {}", key_text(key.key()), key_text(key.keyspace()));
                let why = match (expired, deleted) {
                    (1.., _) => format!("{key} is in the backup {backup}, but its value has expired"),
                    (0, 1..) => format!("{key} had been deleted when the backup {backup} was made"),
                    (0, 0) => format!("{key} did not exist when the backup {backup} was made"),
                };
                eprint_line(format!("rondo: nothing was restored: {why}; a current value is not deleted"));
                Exit::NotFound
            }
            SelectedKeys::Prefix(prefix) => {
                let (keyspace, prefix) = (key_text(prefix.keyspace()), key_text(prefix.key()));
                eprint_line(format!(
                    "rondo: nothing was restored: the backup {backup} has no live key with the prefix {prefix} in \
                     keyspace {keyspace}"
                ));
                Exit::NotFound
            }
        },
    })
}

/// Explains that `count` keys were kept because they have other values, and names the flags that change that.
fn left_alone_text(count: u64, keys: &SelectedKeys) -> String {
    match keys {
        SelectedKeys::Key(key) => format!(
            "the key {} was not restored, because it has another value or expiry time in the cluster; add --existing \
             overwrite to replace that, or --as NAME to restore it into another keyspace",
            key_text(key.key())
        ),
        SelectedKeys::All | SelectedKeys::Prefix(_) if count == 1 => String::from(
            "1 key was not restored, because it has another value or expiry time in the cluster; add --existing \
             overwrite to replace that, or --existing skip to keep it",
        ),
        SelectedKeys::All | SelectedKeys::Prefix(_) => format!(
            "{count} keys were not restored, because they have other values or expiry times in the cluster; add \
             --existing overwrite to replace those, or --existing skip to keep them"
        ),
    }
}
