//! The limits of a rolling restart.

use std::time::Duration;

use crate::limits::RESTART_COMMAND_WITHIN;

/// How long the installed program may take for all checks. It is less than the time that the asking member waits.
pub(super) const CHECK_WITHIN: Duration = Duration::from_secs(8);
const _: () = assert!(CHECK_WITHIN.as_millis() < crate::limits::INSIGHT_COMMAND_WITHIN.as_millis());
/// The bytes that are read of each output of the installed program. The settings with all keyspaces are far smaller.
pub(super) const CHECK_OUTPUT_BYTES_MAX: u64 = 4 << 20;
/// The characters of the installed program's error that are passed on. They suffice for several wrong settings.
pub(super) const CHECK_ERROR_CHARACTERS_MAX: usize = 2000;
/// How often a member looks whether the installed program has exited.
pub(super) const CHECK_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a reservation lasts if the member that has made it fails.
pub(super) const RESERVED_FOR: Duration = RESTART_COMMAND_WITHIN;
/// The least time that a member serves on after the command to restart, so that the command is answered and recorded.
pub(crate) const RESTART_UNREADY_MIN: Duration = Duration::from_millis(500);
