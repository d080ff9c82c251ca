//! Warns on the way to a new primary that it makes no backups. The schedule and its destination are each site's own.

use rondo_common::admin_api::backups::SCHEDULE;

use super::StandbyCommand;
use crate::connection::admin_port::NodeParams;

const NO_SCHEDULE: &str = "rondo: this cluster has no backup schedule, and takes over none from another site: set one \
    here with `rondo backup schedule`";

/// The warning to print if `command` succeeds. Call it before the command, which may replace the cluster's users.
pub(super) fn warning_for(command: &StandbyCommand) -> Option<&'static str> {
    let (StandbyCommand::Follow(NodeParams { target, .. })
    | StandbyCommand::Switch(NodeParams { target, .. })
    | StandbyCommand::Promote(NodeParams { target, .. })
    | StandbyCommand::Rejoin(NodeParams { target, .. })
    | StandbyCommand::Forget(NodeParams { target, .. })) = command
    else {
        return None;
    };
    match target.call(&SCHEDULE, ()) {
        Ok(report) => report.value.schedule.is_none().then_some(NO_SCHEDULE),
        Err(_) => Some("rondo: each site has its own backup schedule: check this one's with `rondo backup schedule`"),
    }
}
