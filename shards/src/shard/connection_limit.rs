//! Keeps a shard's limit of client connections within the setting, and within the descriptors that the links leave.

use rondo_driver::clients::Clients;
use rondo_protocol::node::ShardIndex;

use crate::node::descriptors::DescriptorBudget;
use crate::node::local_node::LocalNode;
use crate::shard::mesh::FIRST_SHARD;

#[derive(Debug)]
pub(super) struct ConnectionLimit {
    shard: ShardIndex,
    shards: usize,
    configured: usize,
    descriptors: DescriptorBudget,
}

impl ConnectionLimit {
    pub(super) fn new(shard: ShardIndex, local: &LocalNode, clients: &mut Clients) -> ConnectionLimit {
        let (shards, configured) = (local.shards.get().into(), local.tuning.connections_max);
        let limit = ConnectionLimit { shard, shards, configured, descriptors: local.descriptors };
        limit.apply(clients);
        limit
    }

    pub(super) fn configure(&mut self, connections_max: usize, clients: &mut Clients) {
        self.configured = connections_max;
        self.apply(clients);
    }

    /// Takes the most links of the whole node, which change with the members and with their numbers of shards.
    pub(super) fn set_links(&mut self, links: usize, clients: &mut Clients) {
        if self.descriptors.set_links(links) {
            self.apply(clients);
            if self.shard == FIRST_SHARD {
                self.descriptors.warn_of_shortage();
            }
        }
    }

    fn apply(&self, clients: &mut Clients) {
        let connections_max = self.configured.min(self.descriptors.connections_max());
        clients.set_connections_max(connections_max);
        clients.node_facts().clients_max = connections_max * self.shards;
    }
}
