//! Lets a thread outside the executors ask all replicas of a key what they store for it.

use rondo_protocol::limits::KEY_INSPECTION_WITHIN;
use rondo_protocol::ring::ObjectKey;

use crate::limits::TELL_LIMIT;
use crate::node::Node;
use crate::shard::mesh::WaitForRoom;
use crate::shard::waiting_threads::KeyInspected;

impl Node {
    /// Returns what each replica currently stores for `key`. Returns `None` if the local shard that owns the key does
    /// not answer.
    pub fn key_inspection(&self, key: ObjectKey) -> Option<KeyInspected> {
        let owner = self.view().ring.bits().shard_at(key.token(), self.local.shards);
        let (sender, outcome) = flume::bounded(1);
        self.mesh.run(owner, WaitForRoom::Briefly, move |reactor| reactor.inspect_key(key, sender));
        outcome.recv_timeout(KEY_INSPECTION_WITHIN + TELL_LIMIT).ok()
    }
}
