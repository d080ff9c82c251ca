//! Maps keys to the connections of one thread. The table stores only a small index for each virtual node, so that the
//! whole table fits in the CPU cache.

use ahash::AHashMap;
use rondo_client::Routing;
use rondo_client::routing::Target;
use rondo_protocol::ring::{Token, VNode, VNodeBits};

/// Identifies one shard of one node, and with it this thread's group of connections to that shard. It is an index into
/// the list of targets.
pub(crate) type Group = usize;

/// The routing table: maps each key to the node shards that can serve it, best first.
#[derive(Debug)]
pub(crate) struct Routes {
    bits: VNodeBits,
    /// For each vnode, an index into `lists`. Empty with `--unrouted`, where there is only one list.
    lists_of_vnodes: Vec<u32>,
    /// The preference lists, without duplicates. Many vnodes share the same list.
    lists: Vec<Vec<Group>>,
}

impl Routes {
    /// Builds the routing table from the topology `routing`. The table refers to node shards by their index in
    /// `targets`. New shards are only appended to `targets`, so existing indices stay valid.
    pub(crate) fn new(routing: &Routing, is_routed: bool, targets: &mut Vec<Target>) -> Routes {
        let bits = routing.ring().bits();
        let mut numbers: AHashMap<Target, Group> = targets.iter().cloned().zip(0..).collect();
        let mut number_of = |target: Target| {
            *numbers.entry(target.clone()).or_insert_with(|| {
                targets.push(target);
                targets.len() - 1
            })
        };
        if !is_routed {
            let anywhere = routing.addresses().map(|address| Target { address: address.clone(), shard: None });
            return Routes { bits, lists_of_vnodes: Vec::new(), lists: vec![anywhere.map(&mut number_of).collect()] };
        }
        let (mut lists, mut known) = (Vec::new(), AHashMap::new());
        let mut list_of = |vnode: usize| {
            let list: Vec<Group> = routing.targets(VNode(vnode as u16)).map(&mut number_of).collect();
            *known.entry(list).or_insert_with_key(|list| {
                lists.push(list.clone());
                lists.len() as u32 - 1
            })
        };
        let lists_of_vnodes = (0..bits.count()).map(&mut list_of).collect();
        Routes { bits, lists_of_vnodes, lists }
    }

    /// Returns the node shards that can serve the key with this token, best first. Each is an index into the list of
    /// targets.
    pub(crate) fn groups(&self, token: Token) -> &[Group] {
        let list = self.lists_of_vnodes.get(usize::from(self.bits.vnode(token).0));
        &self.lists[list.map_or(0, |list| *list as usize)]
    }
}
