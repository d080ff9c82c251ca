//! All calls between members. Their numbers, names and fields are part of the wire format (`docs/spec/wire.md`).

use rondo_common::admin_api::insight::{RecordedCommand, SlowQuery};
use serde::{Deserialize, Serialize};

/// The kind of a call. Request and response are JSON, unless the kind is binary. The number 10 is retired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u16)]
pub(crate) enum CallKind {
    /// Starts a backup job on the called node. The JSON request holds the backup's parameters (`order`) and the cluster
    /// backup's name (`common`). The response holds the job's ID (`job`).
    Backup = 1,
    /// Returns the state of a job, in the same JSON as `/admin/jobs`. The request holds the job's ID in the field
    /// `job`.
    ShowJob = 2,
    /// Cancels a job on the called node. The JSON request holds the job's ID in the field `job`.
    CancelJob = 3,
    /// Returns the called node's encryption state as a `KeyReport`. The request is an empty JSON object.
    Keys = 4,
    /// Checks that the called node can write backups to the location in the request's field `to`. The response is an
    /// empty JSON object.
    CheckTarget = 5,
    /// Exchanges the times of the last backups. The called node merges the caller's `BackupRecord` into its own. It
    /// returns the merged record (`record`), whether it is coordinating a backup (`is_busy`), and its current time
    /// (`now`).
    BackupRecord = 6,
    /// Starts a job that removes expired backups. The request is a `PruneParams`, and the response holds the job's ID
    /// in the field `job`.
    Prune = 7,
    /// Members of 0.6.0 send it before they turn on compression or a quota. Request and response are empty JSON objects.
    CheckVersion = 8,
    /// Asks for the called node's part of a report ([`crate::insight`]). The request is a [`Question`].
    Insight = 9,
    /// Binary. Returns the keeper's own `KeeperAnswer`.
    OwnAnswer = 11,
    /// Binary. Returns the byte 1 if the node stores any key, and otherwise 0.
    HasKeys = 12,
    /// Binary. Proves that the node runs a version with standbys. The answer is empty.
    CheckStandbyVersion = 13,
    /// Delays the next step of a move while the request's field `is_held` is true. The response's field `lacks_snapshot`
    /// is true if a backup runs on the called node and has not taken its snapshot.
    HoldMove = 14,
    /// Binary. Takes the `MemberReport` of a standby's member, and returns a `KeeperAnswer`.
    BoundReport = 15,
}

/// The request of [`CallKind::Insight`].
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "about", rename_all = "kebab-case")]
pub(crate) enum Question {
    Slow(SlowQuery),
    Evidence(Period),
    Clients {
        user: Option<String>,
    },
    Close {
        connection: u64,
    },
    HotKeys,
    BigKeys {
        starts: bool,
    },
    FutureKeys {
        page: u64,
    },
    Load,
    Trend,
    Space,
    /// Adds `news` to the record of commands. The answer is the whole record, unless it has the `digest`.
    Commands {
        news: Vec<RecordedCommand>,
        digest: Option<u64>,
    },
    Reload,
    Restart(RestartCall),
}

/// The `seconds` that ended `ago` seconds ago.
#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
pub(crate) struct Period {
    pub(crate) ago: u64,
    pub(crate) seconds: u64,
    pub(crate) objective_micros: u64,
}

/// A member's part of a rolling restart. The answer is a `RestartReadiness`, except to `Check`.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(crate) enum RestartCall {
    State,
    /// Checks the installed program. The answer is a `CheckedMember`, or the problem.
    Check,
    /// Makes the member due.
    Begin,
    /// It is set only after `Begin` has reached all members. So a member that is not due has then restarted.
    SetUnfinished {
        is_unfinished: bool,
    },
    /// Checks the installed program, and allows `Stop`.
    Reserve,
    Release,
    Stop,
}

impl CallKind {
    const ALL: [CallKind; 14] = [
        CallKind::Backup,
        CallKind::ShowJob,
        CallKind::CancelJob,
        CallKind::Keys,
        CallKind::CheckTarget,
        CallKind::BackupRecord,
        CallKind::Prune,
        CallKind::CheckVersion,
        CallKind::Insight,
        CallKind::OwnAnswer,
        CallKind::HasKeys,
        CallKind::CheckStandbyVersion,
        CallKind::HoldMove,
        CallKind::BoundReport,
    ];

    /// Returns `None` for a kind that only later versions have.
    pub(super) fn of(number: u16) -> Option<CallKind> {
        CallKind::ALL.into_iter().find(|kind| *kind as u16 == number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kinds_keep_their_released_numbers() {
        let known: Vec<String> =
            (0..100).filter_map(|number| Some(format!("{number} {:?}", CallKind::of(number)?))).collect();
        let released = "1 Backup, 2 ShowJob, 3 CancelJob, 4 Keys, 5 CheckTarget, 6 BackupRecord, 7 Prune, \
            8 CheckVersion, 9 Insight, 11 OwnAnswer, 12 HasKeys, 13 CheckStandbyVersion, 14 HoldMove, \
            15 BoundReport";
        assert_eq!(known.join(", "), released);
    }
}
