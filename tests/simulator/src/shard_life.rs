//! The identity of a simulated shard, by which the network and the schedule address it.

use rondo_protocol::node::ShardIndex;

use crate::fault::Seat;

/// Identifies a shard in one life (process start) of its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ShardLife {
    pub seat: Seat,
    pub life: u64,
    pub shard: ShardIndex,
}
