//! The ring: which nodes keep a key.
//!
//! The token space is divided into 2^b equal virtual nodes, each with an owner. The replicas of a key are the owner of
//! its virtual node and the next distinct nodes on the ring, from distinct racks as far as possible.

pub mod object_key;
mod preference_list;
pub mod replica_group;
pub mod token;
mod topology;
pub mod vnode;
mod vnode_assignment;

pub use object_key::{KeyRef, ObjectKey};
pub use replica_group::{Copies, ReplicaGroup};
pub use token::{Token, TokenRange};
pub use topology::{Ring, RingError, RingNode, RingShare, rack_indexes};
pub use vnode::{VNode, VNodeBits};
