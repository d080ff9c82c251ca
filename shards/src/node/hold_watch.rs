//! Checks periodically that this node still has exclusive use of the data directory.
//!
//! If the file `LOCK` is removed, rondo 0.1.0 could start a second node in the same directory. The check therefore
//! recreates the file. If another process has locked it first, this node immediately stops writing and exits. Otherwise
//! the two processes would overwrite each other's files.

use std::io;
use std::sync::Arc;
use std::thread;

use flume::{RecvTimeoutError, Sender};
use rondo_protocol::node::ShardIndex;
use rondo_storage::{Hold, HoldState};

use crate::limits::LOCK_LOOK_INTERVAL;
use crate::node::start_error::ShardFailure;
use crate::shard::free_space::FreeSpace;

/// Handle of the thread that checks the data directory's lock. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct HoldWatch {
    _alive: Sender<()>,
}

impl HoldWatch {
    /// Starts a thread that periodically checks `hold`, the lock on the data directory. If the lock is lost, the thread
    /// marks each shard's file system state in `spaces` as unwritable, which stops the shard's writes.
    pub(crate) fn start(
        hold: Arc<Hold>,
        spaces: Vec<Arc<FreeSpace>>,
        failed: Sender<ShardFailure>,
    ) -> io::Result<HoldWatch> {
        let (alive, ended) = flume::bounded::<()>(0);
        let watch = move || {
            while ended.recv_timeout(LOCK_LOOK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if hold.look() == HoldState::Taken {
                    spaces.iter().for_each(|space| space.take_away());
                    let reason = "the LOCK file was removed, and another process now uses the data directory";
                    // Ignore a failed send: if the receiver is gone, the node is already shutting down.
                    let _ = failed.send(ShardFailure { shard: ShardIndex(0), reason: reason.to_owned() });
                    return;
                }
            }
        };
        thread::Builder::new().name("lock".to_owned()).spawn(watch)?;
        Ok(HoldWatch { _alive: alive })
    }
}
