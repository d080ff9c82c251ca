//! Access to the shards for threads outside the executors: they send closures, which the shards run between other work.

use flume::{Receiver, Sender};
use rondo_protocol::node::ShardIndex;

use crate::limits::TELL_LIMIT;
use crate::node::Node;
use crate::shard::mesh::WaitForRoom;
use crate::shard::reactor::Reactor;

impl Node {
    /// Runs `call` on a shard. The returned channel yields its result, or nothing if the shard's inbox stays full for
    /// [`TELL_LIMIT`] or the shard stops.
    pub(crate) fn ask<T: Send + 'static>(
        &self,
        shard: ShardIndex,
        call: impl FnOnce(&mut Reactor) -> T + Send + 'static,
    ) -> Receiver<T> {
        let (sender, answer) = flume::bounded(1);
        self.mesh.run(shard, WaitForRoom::Briefly, move |reactor| {
            // Ignore a failed send: the caller may have stopped waiting.
            let _ = sender.try_send(call(reactor));
        });
        answer
    }

    /// Runs `call` on each shard and returns the results in shard order. Returns `None` if a shard does not answer
    /// within [`TELL_LIMIT`]; that shard may still run `call` later.
    pub(crate) fn ask_each<T: Send + 'static>(
        &self,
        call: impl Fn(&mut Reactor) -> T + Clone + Send + 'static,
    ) -> Option<Vec<T>> {
        let answers: Vec<_> = self.mesh.shards().map(|shard| self.ask(shard, call.clone())).collect();
        answers.into_iter().map(|answer| answer.recv_timeout(TELL_LIMIT).ok()).collect()
    }
}

/// Threads that are waiting for this shard to complete an operation. Each is stored with the ID of its operation.
#[derive(Debug)]
pub(crate) struct WaitingThreads<T> {
    last: u64,
    waiting: Vec<(u64, Sender<T>)>,
}

impl<T> Default for WaitingThreads<T> {
    fn default() -> WaitingThreads<T> {
        WaitingThreads { last: 0, waiting: Vec::new() }
    }
}

impl<T> WaitingThreads<T> {
    /// Registers a thread that waits for the outcome of an operation. `thread` is the channel that receives the
    /// outcome. Returns a new ID for the operation, never 0.
    pub(crate) fn add(&mut self, thread: Sender<T>) -> u64 {
        self.last += 1;
        self.waiting.push((self.last, thread));
        self.last
    }

    /// Passes the outcome of an operation to the thread that waits for it.
    pub(crate) fn complete(&mut self, number: u64, outcome: T) {
        if let Some(place) = self.waiting.iter().position(|(waiting, _)| *waiting == number) {
            // Ignore a failed send: the thread may have stopped waiting.
            let _ = self.waiting.swap_remove(place).1.try_send(outcome);
        }
    }
}
