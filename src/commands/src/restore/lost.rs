//! Reports the records that a restore cannot read from a damaged backup.

use rondo_common::text::counted;
use rondo_storage::Wound;
use rondo_storage::backup::Losses;
use serde_json::{Value, json};

use crate::eprint_line;
use crate::limits::RESTORE_TROUBLES_NAMED;

/// Lists the token ranges that could not be read from a damaged backup, as JSON.
pub(super) fn lost_json(losses: &Losses) -> Value {
    let place = |Wound { from, to, keys, what, .. }: &Wound| json!({ "from": format!("{from:032x}"), "to": format!("{to:032x}"), "records": keys, "what": what });
    losses.wounds.iter().map(place).collect()
}

/// Prints to standard error what could not be restored from a damaged backup: the first few token ranges, and the
/// totals.
pub(super) fn print_losses(losses: &Losses) {
    let Losses { wounds, records, withheld } = losses;
    if losses.is_empty() {
        return;
    }
    for Wound { from, to, keys, what, .. } in wounds.iter().take(RESTORE_TROUBLES_NAMED) {
        let records = keys.map_or_else(|| "records".to_owned(), |keys| counted(keys, "record"));
        eprint_line(format!("rondo: not restored: {records} with tokens from {from:032x} to {to:032x}: {what}"));
    }
    let left_out = wounds.len().saturating_sub(RESTORE_TROUBLES_NAMED);
    if left_out > 0 {
        eprint_line(format!(
            "rondo: not restored: records in {left_out} more token ranges; `rondo backup verify` lists them all"
        ));
    }
    let verb = |count| if count == 1 { "is" } else { "are" };
    let (records, are) = (counted(records, "record"), verb(*records));
    eprint_line(format!("rondo: the backup is damaged: {records} of it {are} not restored"));
    if *withheld > 0 {
        let (keys, are) = (counted(withheld, "key"), verb(*withheld));
        eprint_line(format!(
            "rondo: {keys} from the earlier backups that the damaged backup is based on {are} not restored \
             either, because a newer version may have been lost. To get the old versions, restore the parent \
             backup afterwards: existing keys are kept"
        ));
    }
}
