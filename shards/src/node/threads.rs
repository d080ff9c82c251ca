//! Access to the shards for threads outside the executors: they send closures, which the shards run between other work.

use flume::Receiver;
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
