//! Applies changed settings to the shards of a running node.

use crate::config::Tuning;
use crate::node::Node;
use crate::shard::mesh::WaitForRoom;

impl Node {
    /// Passes new settings to all shards. Waits for space in their inboxes.
    pub fn tune(&self, tuning: Tuning) {
        self.mesh
            .shards()
            .for_each(|shard| self.mesh.run(shard, WaitForRoom::Always, move |reactor| reactor.tune(tuning)));
    }
}
