//! `rondo cluster recover`: lets the cluster continue without permanently lost members.

use std::io::{self, Write};

use serde_json::Value;

use super::Fields;

pub(super) const HELP: &str = "Examples:
  rondo cluster recover --lost n1,n2
  rondo cluster recover --lost n1,n2 --yes
  rondo cluster recover --lost n1,n2 --write-off --yes

Changes of the cluster are agreed on by its keepers (`rondo cluster status` names them). If most of them are permanently lost, the
cluster cannot be changed, though keys are served. This command lets the members decide instead. Never list a node that may come back:
data held only by it is lost, and its data directory is permanently rejected. Start it again if you can.

--write-off accepts data loss: a key with most of its copies on lost nodes cannot be read or written, because a newer write may
exist only on those nodes. With this flag the remaining copies are authoritative, and such a write is lost.

Without --yes it only prints what would happen. Afterwards let the lost nodes leave (`rondo cluster leave n1 n2 --yes`), so that all keys
have all their copies again, and then remove them.";

/// Prints the consequences of continuing without the permanently lost members. `said` is the node's response. If it has
/// an `epoch` (topology version), the recovery was carried out; otherwise this is only a preview.
pub(super) fn print(out: &mut dyn Write, said: &Value) -> io::Result<()> {
    let (names, voters, epoch) = (said.words("lost").join(", "), said.text("decided_by"), &said["epoch"]);
    let (is_done, is_written_off) = (!epoch.is_null(), said["is_written_off"] == true);
    if is_done {
        writeln!(
            out,
            "The {voters} continue without {names} (epoch {epoch}). Their data directories are refused from now \
             on."
        )?;
    } else {
        writeln!(
            out,
            "The {voters} would decide to continue without {names}, and refuse their data directories \
             permanently."
        )?;
    }
    let (vnodes, below, gone) = (&said["vnodes"], &said["vnodes_below_quorum"], &said["vnodes_without_copy"]);
    if *below != 0 {
        writeln!(
            out,
            "Of {vnodes} virtual nodes {below} have lost most of their copies, and {gone} of these have \
            lost all copies."
        )?;
        let keys = match is_written_off {
            true => "They are served from the remaining copies: writes held only by the lost nodes are lost.",
            false => {
                "Their keys stay unavailable until you pass --write-off, which discards data held only by the \
                 lost nodes."
            }
        };
        writeln!(out, "{keys}")?;
    }
    match is_done {
        true if *below != 0 && !is_written_off => Ok(()),
        true => writeln!(out, "To rebuild all copies: rondo cluster leave {} --yes", names.replace(',', "")),
        false => {
            writeln!(
                out,
                "Nothing has changed yet; pass --yes to apply it. If any of the lost nodes can still be started, start \
                 it instead."
            )
        }
    }
}
