//! Maps keys to the connections of one thread. The table stores only a small index for each virtual node, so that the
//! whole table fits in the CPU cache.

use ahash::AHashMap;
use rondo_client::Routing;
use rondo_client::routing::Target;
use rondo_wire::ring::{Token, VNode, VNodeBits};

use crate::cli::CommonArguments;

/// Identifies one shard of one node, and with it this thread's group of connections to that shard. It is an index into
/// the list of targets.
pub(crate) type Group = usize;

/// The routing table: maps each key to the node shards that can serve it, best first.
#[derive(Debug)]
pub(crate) struct Routes {
    bits: VNodeBits,
    /// For each vnode, an index into `lists`. Empty with `--unrouted`, where there is only one list.
    lists_of_vnodes: Vec<u32>,
    /// The same for gets with `--rack`, and otherwise empty.
    lists_of_gets: Vec<u32>,
    /// The preference lists, without duplicates. Many vnodes share the same list.
    lists: Vec<Vec<Group>>,
}

impl Routes {
    /// Builds the routing table from the topology `routing`. The table refers to node shards by their index in
    /// `targets`. New shards are only appended to `targets`, so existing indices stay valid.
    pub(crate) fn new(routing: &Routing, common: &CommonArguments, targets: &mut Vec<Target>) -> Routes {
        let bits = routing.ring().bits();
        let mut numbers: AHashMap<Target, Group> = targets.iter().cloned().zip(0..).collect();
        let mut number_of = |target: Target| {
            *numbers.entry(target.clone()).or_insert_with(|| {
                targets.push(target);
                targets.len() - 1
            })
        };
        if common.unrouted {
            let anywhere = routing.addresses().map(|address| Target { address: address.clone(), shard: None });
            let lists = vec![anywhere.map(&mut number_of).collect()];
            return Routes { bits, lists_of_vnodes: Vec::new(), lists_of_gets: Vec::new(), lists };
        }
        let (mut lists, mut known) = (Vec::new(), AHashMap::new());
        let mut list_of = |route: &mut dyn Iterator<Item = Target>| {
            let list: Vec<Group> = route.map(&mut number_of).collect();
            *known.entry(list).or_insert_with_key(|list| {
                lists.push(list.clone());
                lists.len() as u32 - 1
            })
        };
        let vnodes = (0..bits.count()).map(|vnode| VNode(vnode as u16));
        let lists_of_vnodes = vnodes.clone().map(|vnode| list_of(&mut routing.targets(vnode))).collect();
        let lists_of_gets = match routing.keyspace(common.keyspace()).zip(common.rack.as_deref()) {
            Some((keyspace, rack)) => {
                vnodes.map(|vnode| list_of(&mut routing.targets_from_rack(vnode, keyspace, rack))).collect()
            }
            None => Vec::new(),
        };
        Routes { bits, lists_of_vnodes, lists_of_gets, lists }
    }

    /// Returns the node shards that can serve a request for the key with this token, best first. Each is an index into
    /// the list of targets.
    pub(crate) fn groups(&self, token: Token, is_get: bool) -> &[Group] {
        let table = if is_get && !self.lists_of_gets.is_empty() { &self.lists_of_gets } else { &self.lists_of_vnodes };
        let list = table.get(usize::from(self.bits.vnode(token).0));
        &self.lists[list.map_or(0, |list| *list as usize)]
    }
}
