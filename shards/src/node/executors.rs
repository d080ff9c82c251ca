//! Starts the executor thread of each shard, waits until all of them serve, and reports those that exit unexpectedly.

use core::time::Duration;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};

use rondo_protocol::causality::{ActorId, Incarnation};
use rondo_protocol::node::ShardIndex;

use super::Node;
use super::boot::OpenShard;
use super::processors::Processors;
use super::start_error::{ShardFailure, StartError};
use crate::net::Port;
use crate::runtime::{Executor, ThreadDisk};
use crate::shard::executor::{ExecutorParts, run_shard};
use crate::shard::mesh::Inbox;
use crate::shard::reactor::ReactorParts;

/// How long to wait for the error report of a shard's executor that has exited.
const FAILURE_REPORT_LIMIT: Duration = Duration::from_secs(5);

impl Node {
    pub(super) fn start_executors(
        &mut self,
        open: Vec<OpenShard>,
        inboxes: Vec<Inbox>,
        mut listeners: Vec<(Port, TcpListener)>,
        failed: &flume::Sender<ShardFailure>,
    ) -> Result<(), StartError> {
        let ((ready, readies), processors) = (flume::unbounded(), Processors::of_thread());
        for ((open, inbox), index) in open.into_iter().zip(inboxes).zip(0..) {
            let shard = ShardIndex(index);
            let directory = self.directory.shard_path(index);
            let start_disk = |role| {
                ThreadDisk::start(&directory, self.keyring().clone(), &format!("{role}-{index}"))
                    .map_err(StartError::Thread)
            };
            let core = self.cores[usize::from(index)];
            let [disk, housekeeping_disk] = processors.beside(core, || ["disk", "manifest"].map(start_disk));
            let (disk, housekeeping_disk) = (disk?, housekeeping_disk?);
            let reactor = ReactorParts {
                index: shard,
                log_times: disk.times(),
                local: Arc::clone(&self.local),
                watches: self.watches.clone(),
                mesh: self.mesh.again(),
                tasks: self.tasks.clone(),
                scripts: self.scripts.clone(),
                space: Arc::clone(&self.spaces[usize::from(index)].space),
                throttle: rondo_storage::ShardThrottle::of(&directory),
                cache_limit: self.cache_limit.clone(),
            };
            let parts = ExecutorParts {
                reactor,
                view: self.view(),
                durable_state: self.durable_state.take(),
                actor: ActorId { node: self.local.node, incarnation: Incarnation(self.incarnation) },
                directory,
                disk,
                housekeeping_disk,
                open,
                inbox,
                listeners: core::mem::take(&mut listeners),
                ready: ready.clone(),
            };
            self.executors.push(self.start_executor(shard, parts, failed.clone())?);
        }
        drop(ready);
        self.await_ready(&readies)
    }

    /// Starts the executor of one shard, and a second thread that waits for the executor to exit. The second thread is
    /// needed because glommio reports an executor's error only to the thread that joins it.
    fn start_executor(
        &self,
        shard: ShardIndex,
        parts: ExecutorParts,
        failed: flume::Sender<ShardFailure>,
    ) -> Result<JoinHandle<bool>, StartError> {
        let name = format!("shard-{}", shard.0);
        let core = self.cores[usize::from(shard.0)];
        let executor = Executor::spawn(&name, core, move || run_shard(parts)).map_err(StartError::Thread)?;
        let life = Arc::clone(&self.life);
        let watch = move || {
            let ended = executor.join();
            if !life.is_stopping.load(Ordering::Acquire) {
                life.has_failed.store(true, Ordering::Release);
                let reason = ended.as_ref().err().cloned().unwrap_or_else(|| "it returned".to_owned());
                tracing::error!(shard = shard.0, reason, "a shard's thread exited unexpectedly");
                // Ignore a failed send: if the receiver is gone, the node is already shutting down.
                let _ = failed.send(ShardFailure { shard, reason });
            }
            ended.unwrap_or(false)
        };
        thread::Builder::new().name(format!("watch-{}", shard.0)).spawn(watch).map_err(StartError::Thread)
    }

    fn await_ready(&self, readies: &flume::Receiver<ShardIndex>) -> Result<(), StartError> {
        let mut missing = self.watches.len();
        while missing > 0 {
            match readies.recv() {
                Ok(_) => missing -= 1,
                Err(flume::RecvError::Disconnected) => return Err(self.first_failure()),
            }
        }
        Ok(())
    }

    /// Waits for the first failure report of an executor, and converts it to a startup error.
    fn first_failure(&self) -> StartError {
        match self.failures.recv_timeout(FAILURE_REPORT_LIMIT) {
            Ok(ShardFailure { shard, reason }) => StartError::Executor { shard, reason },
            Err(_) => StartError::Executor {
                shard: ShardIndex(0),
                reason: "the thread exited without reporting a reason".to_owned(),
            },
        }
    }
}
