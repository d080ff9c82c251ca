//! `rondo cluster recover`: continues without members that are lost for good.

use std::io::{self, Write};

use serde_json::Value;

use super::Fields;

pub(super) const HELP: &str = "Examples:
  rondo cluster recover --lost n1,n2
  rondo cluster recover --lost n1,n2 --yes
  rondo cluster recover --lost n1,n2 --write-off --yes

Changes of the cluster are agreed on by its keepers (`rondo cluster status` names them). If most of them are gone for good nothing can be
changed any more, though keys are served. This has the members decide in their place. Never name a node that may come back: what it alone
had is given up, and its data directory is refused for ever. Start it again if you can.

--write-off is about keys: where most copies of a key were on lost nodes it is neither read nor written, for a later write may have been
on those alone. With it the copies that are left count as all there is, and such a write is gone.

Without --yes it only says what would happen. Afterwards let the lost nodes leave (`rondo cluster leave n1 n2 --yes`), so that all keys
have all their copies again, and then remove them.";

/// Prints the consequences of the loss. If `said` has an epoch, the command was executed; otherwise it is only a plan.
pub(super) fn print(out: &mut dyn Write, said: &Value) -> io::Result<()> {
    let (names, voters, epoch) = (said.words("lost").join(", "), said.text("decided_by"), &said["epoch"]);
    let (is_done, is_written_off) = (!epoch.is_null(), said["is_written_off"] == true);
    if is_done {
        writeln!(
            out,
            "The {voters} go on without {names} (epoch {epoch}). Their data directories are refused from now on."
        )?;
    } else {
        writeln!(
            out,
            "The {voters} would decide to go on without {names}, and refuse their data directories for ever."
        )?;
    }
    let (vnodes, below, gone) = (&said["vnodes"], &said["vnodes_below_quorum"], &said["vnodes_without_copy"]);
    if *below != 0 {
        writeln!(out, "Of {vnodes} virtual nodes {below} have lost most of their copies, and {gone} of these all.")?;
        let keys = match is_written_off {
            true => "They are served with what is left: writes that only the lost nodes had are gone.",
            false => {
                "Their keys stay out of reach until you say --write-off, which gives up what only the lost nodes had."
            }
        };
        writeln!(out, "{keys}")?;
    }
    match is_done {
        true if *below != 0 && !is_written_off => Ok(()),
        true => writeln!(out, "To have all copies made again: rondo cluster leave {} --yes", names.replace(',', "")),
        false => {
            writeln!(
                out,
                "Nothing has changed yet; --yes does it. If any of them can still be started, do that instead."
            )
        }
    }
}
