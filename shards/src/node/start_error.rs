//! Errors that prevent a node from starting or that stop a running node.

use std::io;
use std::net::SocketAddr;

use rondo_protocol::node::ShardIndex;
use rondo_storage::{DirectoryError, RelayoutError, StorageError, may_pass};

use crate::node::preflight::PreflightError;

/// Why a node failed to start. The node has served no requests, and no durable data is lost.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Preflight(#[from] PreflightError),
    #[error("{reason}")]
    Config {
        /// A description of the invalid configuration and its remedy.
        reason: String,
    },
    /// The data directory is in use, or belongs to another node.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The virtual nodes could not be moved to the configured number of shards.
    #[error(
        "cannot change the number of shards from {from} to {to}: {error}. Start with --shards {from} to keep the \
         current layout"
    )]
    Move {
        /// The number of shards in the data directory.
        from: u16,
        to: u16,
        error: Box<RelayoutError>,
    },
    /// The start was cancelled.
    #[error("the node was stopped during startup")]
    Interrupted,
    #[error("cannot listen on {address}: {error}")]
    Listen { address: SocketAddr, error: io::Error },
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("shard {}: {reason}", shard.0)]
    Store {
        shard: ShardIndex,
        reason: String,
        /// True if the error may be transient; see [`StartError::may_pass`].
        may_pass: bool,
    },
    #[error("the thread of shard {} did not start: {reason}", shard.0)]
    Executor { shard: ShardIndex, reason: String },
}

impl StartError {
    pub(crate) fn store(shard: ShardIndex, error: &StorageError) -> StartError {
        StartError::Store { shard, reason: error.to_string(), may_pass: error.may_pass() }
    }

    /// True if the error may be transient, so that a retry can succeed with the same settings, permissions and files.
    /// Also true when in doubt, because a futile retry only costs some log lines, while a missed one leaves a node
    /// down.
    pub fn may_pass(&self) -> bool {
        match self {
            StartError::Preflight(error) => error.may_pass(),
            // Configuration errors are permanent, including a node name that is already in use. If this node kept
            // retrying, it would take over the name as soon as its owner restarts.
            StartError::Config { .. } => false,
            StartError::Directory(error) => error.may_pass(),
            StartError::Move { error, .. } => match &**error {
                RelayoutError::Shard { error, .. } => error.may_pass(),
                RelayoutError::Directory(error) => error.may_pass(),
                RelayoutError::Interrupted => true,
            },
            StartError::Listen { error, .. } => may_pass(error),
            StartError::Store { may_pass, .. } => *may_pass,
            StartError::Interrupted | StartError::Thread(_) | StartError::Executor { .. } => true,
        }
    }
}

/// An error for contradictory settings or files; `reason` includes the remedy.
pub(crate) fn contradiction(reason: String) -> StartError {
    StartError::Config { reason }
}

/// Reports that an executor has exited without being told to stop. The node cannot continue, and the process should
/// exit soon.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("shard {} ended unexpectedly: {reason}", shard.0)]
pub struct ShardFailure {
    pub shard: ShardIndex,
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_cures_what_others_may_put_right_and_nothing_that_stays() {
        let address = SocketAddr::from(([10, 0, 0, 1], 7600));
        let listen = |kind: io::ErrorKind| StartError::Listen { address, error: kind.into() };
        let directory = |kind: io::ErrorKind| DirectoryError::io("open", "d".as_ref())(kind.into());
        let passing = [
            listen(io::ErrorKind::AddrInUse),
            listen(io::ErrorKind::AddrNotAvailable),
            PreflightError::Port { purpose: "clients", address, error: io::ErrorKind::AddrNotAvailable.into() }.into(),
            directory(io::ErrorKind::StorageFull).into(),
            directory(io::ErrorKind::ReadOnlyFilesystem).into(),
            directory(io::ErrorKind::Other).into(),
            DirectoryError::Unavailable("it is in use".to_owned()).into(),
            StartError::Thread(io::ErrorKind::WouldBlock.into()),
        ];
        for error in passing {
            assert!(error.may_pass(), "{error}");
        }
        let lasting = [
            listen(io::ErrorKind::PermissionDenied),
            PreflightError::Descriptors { found: 0, needed: 1 }.into(),
            directory(io::ErrorKind::PermissionDenied).into(),
            DirectoryError::Unfit("it belongs to another node".to_owned()).into(),
            contradiction("the name is taken".to_owned()),
        ];
        for error in lasting {
            assert!(!error.may_pass(), "{error}");
        }
    }
}
