//! `rondo cluster recover`: lets the cluster continue without permanently lost members.

use std::io::{self, Write};

use rondo_common::admin_api::cluster::RecoveryPlan;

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

/// Prints the consequences of continuing without the permanently lost members. If `plan` has an `epoch`, the recovery
/// was carried out; otherwise this is only a preview.
pub(super) fn print(out: &mut dyn Write, plan: &RecoveryPlan) -> io::Result<()> {
    let (names, voters, is_written_off) = (plan.lost.join(", "), &plan.decided_by, plan.is_written_off);
    if let Some(epoch) = plan.epoch {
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
    let (vnodes, below, gone) = (plan.vnodes, plan.vnodes_below_quorum, plan.vnodes_without_copy);
    if below != 0 {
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
    match plan.epoch.is_some() {
        true if below != 0 && !is_written_off => Ok(()),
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
