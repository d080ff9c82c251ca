//! Checks periodically that the data directory still belongs to this node alone.
//!
//! If the file `LOCK` is removed, a node of version 0.1.0 could start in the same directory. The check creates the file again. If another
//! process was faster, this node stops writing at once and ends, because both would overwrite each other's files.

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
    /// Starts a thread that checks the directory lock `hold`. If the lock is lost, the shards' writes are forbidden
    /// through `spaces`.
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
                    let reason = "the file LOCK was removed, and another process has taken the data directory since";
                    // Without a receiver the node is about to end anyway.
                    let _ = failed.send(ShardFailure { shard: ShardIndex(0), reason: reason.to_owned() });
                    return;
                }
            }
        };
        thread::Builder::new().name("lock".to_owned()).spawn(watch)?;
        Ok(HoldWatch { _alive: alive })
    }
}
