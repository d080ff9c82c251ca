//! Checks periodically that this node still has exclusive use of the data directory.
//!
//! If the file `LOCK` is removed, rondo 0.1.0 could start a second node in the same directory. The check therefore
//! recreates the file. If another process has locked it first, this node immediately stops writing and exits. Otherwise
//! the two processes would overwrite each other's files.

use core::ops::ControlFlow;
use std::io;
use std::sync::Arc;

use flume::Sender;
use rondo_protocol::node::ShardIndex;
use rondo_storage::{Hold, HoldState};

use crate::limits::LOCK_LOOK_INTERVAL;
use crate::node::start_error::ShardFailure;
use crate::periodic_thread::PeriodicThread;
use crate::shard::free_space::FreeSpace;

/// Starts a thread that periodically checks `hold`, the lock on the data directory. If the lock is lost, the thread
/// marks each shard's file system state in `spaces` as unwritable, which stops the shard's writes.
pub(crate) fn start(
    hold: Arc<Hold>,
    spaces: Vec<Arc<FreeSpace>>,
    failed: Sender<ShardFailure>,
) -> io::Result<PeriodicThread> {
    PeriodicThread::start("lock", LOCK_LOOK_INTERVAL, move || {
        if hold.look() != HoldState::Taken {
            return ControlFlow::Continue(());
        }
        spaces.iter().for_each(|space| space.take_away());
        let reason = "the LOCK file was removed, and another process now uses the data directory";
        // Ignore a failed send: if the receiver is gone, the node is already shutting down.
        let _ = failed.send(ShardFailure { shard: ShardIndex(0), reason: reason.to_owned() });
        ControlFlow::Break(())
    })
}
