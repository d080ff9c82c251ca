//! The ring ([`rondo_wire::ring`]), and the plans by which a cluster changes it.

mod even_shards;
mod next_ring;
mod plan;
pub mod replica_set;

pub use even_shards::bits_for_even_shards;
pub use next_ring::NextRing;
pub use plan::{CopyMove, PlannedShare, RingPlan, UnevenRack, plan, small_steps};
pub use rondo_wire::ring::{
    Copies, KeyRef, ObjectKey, ReplicaGroup, Ring, RingError, RingNode, RingShare, Token, TokenRange, VNode, VNodeBits,
    object_key, rack_indexes, replica_group, token, vnode,
};
