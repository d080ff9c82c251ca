//! The ring: nodes, racks, the owner of each vnode, and all preference lists.
//!
//! The lists are computed in advance, so a lookup is a shift and a slice, without a search or an allocation.

use super::preference_list::{PreferenceLists, Stop};
use super::vnode_assignment::assign_vnodes;
use super::{Token, VNode, VNodeBits};
use crate::limits::{NODE_NAME_BYTES_MAX, REPLICAS_MAX};
use crate::node::{NodeId, NodeKey};

/// A member of the ring.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RingNode {
    /// The node's ID, derived from its name.
    pub id: NodeId,
    /// The node's name: 1 to [`NODE_NAME_BYTES_MAX`] bytes of `[A-Za-z0-9._-]`.
    pub name: String,
    /// The node's rack or availability zone, with the same allowed characters as `name`. Replicas are placed in
    /// different racks.
    pub rack: String,
    /// The `HOST:PORT` at which peers reach the node; empty where it is not needed.
    pub peer_addr: String,
    /// The key with which the node authenticates its links; `None` if they use no TLS.
    pub key: Option<NodeKey>,
}

impl RingNode {
    /// A node without an address. Its id is derived from `name`.
    pub fn new(name: &str, rack: &str) -> RingNode {
        let (id, peer_addr) = (NodeId::of_name(name), String::new());
        RingNode { id, name: name.to_owned(), rack: rack.to_owned(), peer_addr, key: None }
    }
}

/// Why a list of nodes does not form a valid ring. A retry does not help.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RingError {
    #[error("a ring needs at least one node")]
    Empty,
    /// There are more nodes than vnodes.
    #[error("the ring cannot have more nodes ({nodes}) than virtual nodes ({vnodes})")]
    TooManyNodes { nodes: usize, vnodes: usize },
    /// The name of a node or rack is empty, too long or has invalid characters.
    #[error("{name:?} is not a valid node or rack name: use 1 to {NODE_NAME_BYTES_MAX} of A-Z a-z 0-9 . _ -")]
    BadName { name: String },
    /// The list of vnode owners has the wrong length or refers to unknown nodes, or the nodes are not sorted by name.
    #[error(
        "invalid ring ({owners} owners for {vnodes} virtual nodes): each virtual node must be owned by one known node, \
         and the nodes must be sorted by name"
    )]
    OwnersUnfit {
        owners: usize,
        /// The expected number of owners.
        vnodes: usize,
    },
    #[error("duplicate node name {name:?}")]
    DuplicateName { name: String },
    /// Two node names hash to the same ID.
    #[error("the node names {first:?} and {second:?} hash to the same ID; rename one")]
    NumberCollision { first: String, second: String },
}

/// The owner and the preference list of each vnode.
#[derive(Clone, Debug)]
pub struct Ring {
    bits: VNodeBits,
    nodes: Vec<RingNode>,
    /// Each node's ID with its index in `nodes`, sorted by ID.
    by_number: Vec<(NodeId, u16)>,
    owners: Vec<u16>,
    lists: PreferenceLists,
    fingerprint: u64,
}

/// The share of one node in the ring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RingShare {
    pub node: NodeId,
    /// The number of vnodes that the node owns.
    pub owned: usize,
    /// The number of vnodes that the node replicates.
    pub held: usize,
}

impl Ring {
    /// Creates a new ring. Each node owns the same number of vnodes, plus or minus one, and neighbours are in different
    /// racks as far as possible. The result does not depend on the order of `nodes`.
    pub fn lay_out(bits: VNodeBits, mut nodes: Vec<RingNode>) -> Result<Ring, RingError> {
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let by_number = check_and_number(&nodes, bits.count())?;
        let owners = assign_vnodes(bits, &nodes);
        Ok(Ring::assemble(bits, nodes, by_number, owners))
    }

    /// Creates a ring with the given vnode `owners`, which are indices in `nodes`. The nodes must be sorted by name.
    /// Members that own no vnode are on no preference list.
    pub fn from_owners(bits: VNodeBits, nodes: Vec<RingNode>, owners: &[u16]) -> Result<Ring, RingError> {
        let by_number = check_and_number(&nodes, usize::from(u16::MAX))?;
        let are_sorted = nodes.is_sorted_by(|a, b| a.name < b.name);
        let are_members = owners.iter().all(|owner| usize::from(*owner) < nodes.len());
        if !are_sorted || !are_members || owners.len() != bits.count() {
            return Err(RingError::OwnersUnfit { owners: owners.len(), vnodes: bits.count() });
        }
        Ok(Ring::assemble(bits, nodes, by_number, owners.to_vec()))
    }

    fn assemble(bits: VNodeBits, nodes: Vec<RingNode>, by_number: Vec<(NodeId, u16)>, owners: Vec<u16>) -> Ring {
        let lists = PreferenceLists::walk(&owners, &stops(&nodes), REPLICAS_MAX);
        let fingerprint = fingerprint(bits, &nodes, &owners);
        Ring { bits, nodes, by_number, owners, lists, fingerprint }
    }

    #[inline]
    pub fn bits(&self) -> VNodeBits {
        self.bits
    }

    /// Members, sorted by name.
    #[inline]
    pub fn nodes(&self) -> &[RingNode] {
        &self.nodes
    }

    #[inline]
    pub fn node(&self, id: NodeId) -> Option<&RingNode> {
        self.nodes.get(self.place(id)?)
    }

    #[inline]
    pub fn place(&self, id: NodeId) -> Option<usize> {
        let place = self.by_number.binary_search_by_key(&id, |(number, _)| *number).ok()?;
        Some(self.by_number[place].1.into())
    }

    /// The vnode of a token.
    #[inline]
    pub fn vnode(&self, token: Token) -> VNode {
        self.bits.vnode(token)
    }

    /// Returns the owner of each vnode, as an index in [`Ring::nodes`]. Passing the result to [`Ring::from_owners`]
    /// recreates the ring.
    #[inline]
    pub fn owners(&self) -> &[u16] {
        &self.owners
    }

    #[inline]
    pub fn owner(&self, vnode: VNode) -> NodeId {
        self.preference_list(vnode)[0]
    }

    /// The nodes that keep copies of the vnode, in order: the first N are the replicas, the others the fallbacks. The
    /// length is the number of nodes that own a vnode, up to [`REPLICAS_MAX`].
    ///
    /// # Panics
    /// If `vnode` is not of this ring.
    #[inline]
    pub fn preference_list(&self, vnode: VNode) -> &[NodeId] {
        self.lists.of(usize::from(vnode.0))
    }

    /// The largest possible number of replicas: the length of a preference list.
    #[inline]
    pub fn copies_max(&self) -> u8 {
        u8::try_from(self.lists.length()).expect("at most sixteen")
    }

    /// The share of each node for keys with `replicas` copies, in the order of [`Ring::nodes`].
    pub fn shares(&self, replicas: usize) -> Vec<RingShare> {
        let share_of = |node: &RingNode| RingShare { node: node.id, owned: 0, held: 0 };
        let mut shares: Vec<RingShare> = self.nodes.iter().map(share_of).collect();
        let replicas = replicas.min(self.lists.length());
        for vnode in 0..self.bits.count() {
            for (place, id) in self.lists.of(vnode)[..replicas].iter().enumerate() {
                let share = &mut shares[self.place(*id).expect("lists name members")];
                share.owned += usize::from(place == 0);
                share.held += 1;
            }
        }
        shares
    }

    /// A hash (XXH3-64) of the ring. It is equal for rings with equal vnode bits, node names, racks and owners.
    #[inline]
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }
}

/// Checks that `nodes`, which must be sorted by name, form a valid ring. Returns their IDs with their indices, sorted
/// by ID.
fn check_and_number(nodes: &[RingNode], nodes_max: usize) -> Result<Vec<(NodeId, u16)>, RingError> {
    if nodes.is_empty() {
        return Err(RingError::Empty);
    }
    if nodes.len() > nodes_max {
        return Err(RingError::TooManyNodes { nodes: nodes.len(), vnodes: nodes_max });
    }
    if let Some(name) = nodes.iter().flat_map(|node| [&node.name, &node.rack]).find(|name| !is_name(name)) {
        return Err(RingError::BadName { name: name.clone() });
    }
    if let Some(same) = nodes.windows(2).find(|pair| pair[0].name == pair[1].name) {
        return Err(RingError::DuplicateName { name: same[0].name.clone() });
    }
    let mut by_number: Vec<(NodeId, u16)> = nodes.iter().map(|node| node.id).zip(0..).collect();
    by_number.sort_unstable();
    if let Some(pair) = by_number.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        let name = |place: usize| nodes[usize::from(pair[place].1)].name.clone();
        return Err(RingError::NumberCollision { first: name(0), second: name(1) });
    }
    Ok(by_number)
}

fn is_name(name: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=NODE_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_letter)
}

/// The index of each node's rack. Racks are numbered in name order.
pub fn rack_indexes(nodes: &[RingNode]) -> Vec<u16> {
    let mut racks: Vec<&str> = nodes.iter().map(|node| node.rack.as_str()).collect();
    racks.sort_unstable();
    racks.dedup();
    let rack_of = |node: &RingNode| racks.binary_search(&node.rack.as_str()).expect("every rack is listed");
    nodes.iter().map(|node| rack_of(node) as u16).collect()
}

fn stops(nodes: &[RingNode]) -> Vec<Stop> {
    nodes.iter().zip(rack_indexes(nodes)).map(|(node, rack)| Stop { id: node.id, rack: rack.into() }).collect()
}

/// Hashes the ring's canonical encoding: `u8 bits | u16 nodes | nodes x (u16 length, name, u16 length, rack) | 2^b x
/// u16 owner index`.
fn fingerprint(bits: VNodeBits, nodes: &[RingNode], owners: &[u16]) -> u64 {
    let mut bytes = vec![bits.get()];
    bytes.extend((nodes.len() as u16).to_le_bytes());
    for text in nodes.iter().flat_map(|node| [&node.name, &node.rack]) {
        bytes.extend((text.len() as u16).to_le_bytes());
        bytes.extend(text.as_bytes());
    }
    bytes.extend(owners.iter().flat_map(|owner| owner.to_le_bytes()));
    xxhash_rust::xxh3::xxh3_64(&bytes)
}

#[cfg(test)]
pub(super) mod tests;
