//! Exit codes, and the errors that lead to them.

use std::fmt::Display;
use std::io;

use rondo_client::{Changed, Error};
use rondo_shards::StartError;
use rondo_storage::DirectoryError;
use rondo_storage::backup::BackupError;

use crate::config::Problems;

/// The exit codes. Their numbers are a stable interface (docs/reference.md).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    NotFound = 1,
    /// The command line or the input is invalid; nothing was sent.
    BadInput = 2,
    /// The command was refused and had no effect; the error message gives the reason.
    Refused = 3,
    /// A write may or may not have happened.
    Unknown = 4,
    /// The command completed, and found damage.
    Damaged = 5,
    /// The node or cluster answered, but is not fully healthy.
    Unwell = 6,
    /// A resource that the node needs to start is missing or in use; the same start may succeed later.
    Unavailable = 69,
    /// An internal component of rondo failed.
    Failed = 70,
    /// The node stopped, but its drain timeout expired before all requests in flight were answered.
    CutShort = 75,
    /// The configuration is invalid, or the machine does not meet its requirements. Restarting does not help.
    Config = 78,
    /// A second signal terminated the node immediately.
    Interrupted = 130,
    /// The reader of the output closed the pipe.
    BrokenPipe = 141,
}

/// The exit code and the error message of a failed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub exit: Exit,
    /// The error message. It is printed to standard error, unless it is empty.
    pub message: String,
}

/// The result of every command.
pub type Outcome = Result<Exit, Failure>;

impl Failure {
    pub fn new(exit: Exit, message: impl Display) -> Failure {
        Failure { exit, message: message.to_string() }
    }

    /// Converts a read error into a command failure. The exit code is never `Unknown`, because a read changes nothing.
    pub fn of_read(error: &Error) -> Failure {
        let exit = if matches!(error, Error::BadInput(_)) { Exit::BadInput } else { Exit::Refused };
        Failure::new(exit, error)
    }

    pub fn of_write(error: &Error) -> Failure {
        match error.changed() {
            Changed::Perhaps => Failure::new(Exit::Unknown, error),
            Changed::Nothing => Failure::of_read(error),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure { exit: Exit::BrokenPipe, message: String::new() },
            _ => Failure::new(Exit::Failed, format!("cannot write the output: {error}")),
        }
    }
}

impl From<Problems> for Failure {
    fn from(problems: Problems) -> Failure {
        let exit = match &problems {
            problems if problems.may_pass() => Exit::Unavailable,
            problems if problems.is_usage => Exit::BadInput,
            _ => Exit::Config,
        };
        Failure::new(exit, problems)
    }
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Failure {
        Failure::new(if error.may_pass() { Exit::Unavailable } else { Exit::Config }, error)
    }
}

impl From<DirectoryError> for Failure {
    /// Converts an error about an unusable data directory into a command failure. Nothing was changed.
    fn from(error: DirectoryError) -> Failure {
        let exit = if matches!(error, DirectoryError::Encrypted { .. }) { Exit::Config } else { Exit::Refused };
        Failure::new(exit, error)
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Failure {
        let exit = match error {
            BackupError::Damaged { .. } | BackupError::Parent(_) | BackupError::Undecided(_) => Exit::Damaged,
            BackupError::Directory(DirectoryError::Encrypted { .. }) => Exit::Config,
            BackupError::Directory(_) | BackupError::Bucket { .. } => Exit::BadInput,
            BackupError::Cut | BackupError::Store { .. } => Exit::Failed,
        };
        Failure::new(exit, error)
    }
}
