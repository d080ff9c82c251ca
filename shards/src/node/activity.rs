//! Lets threads ask the shards who uses them and what they wait for.

use core::time::Duration;
use std::sync::Arc;

use rondo_driver::SiblingKey;
use rondo_driver::clients::ClientCensus;
use rondo_protocol::hot_keys::Hottest;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_storage::StoreJob;

use crate::limits::TELL_LIMIT;
use crate::node::Node;
use crate::node::first_uses::FirstUse;
use crate::shard::mesh::{FIRST_SHARD, WaitForRoom};
use crate::shard::seconds::ShardSecond;

/// The recent past of one shard.
#[derive(Clone, Debug)]
pub struct ShardPast {
    /// Newest first.
    pub seconds: Vec<Arc<ShardSecond>>,
    pub hottest: Hottest,
}

impl Node {
    pub fn take_first_uses(&self) -> Vec<FirstUse> {
        self.local.first_uses.take()
    }

    /// The time on the clock of the shards.
    pub fn now(&self) -> Instant {
        self.local.clock.instant()
    }

    /// Returns the last `window` of each shard, or `None` for a shard that does not answer in time.
    pub fn past(&self, window: Duration) -> Vec<Option<ShardPast>> {
        let from = Instant(self.now().0.saturating_sub(window.as_nanos() as u64));
        let ask = |shard| self.ask(shard, move |reactor| reactor.past(from));
        let answers: Vec<_> = self.mesh.shards().map(ask).collect();
        let until = std::time::Instant::now() + TELL_LIMIT;
        answers.into_iter().map(|answer| answer.recv_deadline(until).ok()).collect()
    }

    /// Returns the users and connections of each shard. `user` selects the connections of one user.
    pub fn census(&self, user: Option<String>) -> Option<Vec<ClientCensus>> {
        self.ask_each(move |reactor| reactor.census(user.as_deref()))
    }

    /// Closes a client's connection. Returns whether it was open, or `None` if its shard does not answer.
    pub fn close_connection(&self, id: u64) -> Option<bool> {
        let Some(shard) = self.mesh.shards().find(|shard| shard.0 == id as u16) else { return Some(false) };
        self.ask(shard, move |reactor| reactor.expel_client(id)).recv_timeout(TELL_LIMIT).ok()
    }

    /// Returns the keys with most bytes in the last minute, as the clients of each shard have moved them.
    pub fn heaviest_keys(&self) -> Option<Vec<Hottest>> {
        self.ask_each(|reactor| reactor.heaviest_keys())
    }

    pub fn sibling_keys(&self) -> Option<Vec<Vec<SiblingKey>>> {
        self.ask_each(|reactor| reactor.sibling_keys())
    }

    /// The size that counts for the quota of each of these keyspaces, once it is known.
    pub fn sizes_for_quotas(&self, keyspaces: Vec<String>) -> Option<Vec<Option<u64>>> {
        let sizes =
            self.ask(FIRST_SHARD, move |reactor| keyspaces.iter().map(|name| reactor.size_for_quota(name)).collect());
        sizes.recv_timeout(TELL_LIMIT).ok()
    }

    /// Runs a job on a shard's store thread. The job is dropped if the shard does not take it.
    pub fn run_on_store(&self, shard: ShardIndex, job: StoreJob) {
        self.mesh.run(shard, WaitForRoom::Briefly, |reactor| reactor.run_on_store(job));
    }
}
