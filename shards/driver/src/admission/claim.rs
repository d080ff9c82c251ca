//! The facts about a request that its connection knows, and that admission control needs.

use rondo_protocol::ticket::Origin;

use super::limits::{COST_BYTES, COST_MAX};

const COST_SHIFT: u32 = 32;
const INTERACTIVE_SHIFT: u32 = 42;
const SENDER_SHIFT: u32 = 43;
const SENDER_MASK: u32 = (1 << (u64::BITS - SENDER_SHIFT)) - 1;

const _: () = assert!(COST_MAX == 1 << (INTERACTIVE_SHIFT - COST_SHIFT));

/// A request's claim on its shard. It travels in the upper half of the second word of the request's [`Origin`], so it
/// reaches the shard that owns the key, and returns with the reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Claim {
    /// The index of the connection at its own shard.
    pub(crate) connection: u32,
    /// From 1, the cost of a small request, to [`COST_MAX`].
    pub(crate) cost: u32,
    /// True if the client waits for this reply before it sends much more.
    pub(crate) is_interactive: bool,
}

impl Claim {
    /// The cost of a request that moves `bytes`.
    #[inline]
    pub(crate) fn cost_of(bytes: usize) -> u32 {
        (1 + bytes / COST_BYTES).min(COST_MAX as usize) as u32
    }

    #[inline]
    pub(crate) fn added_to(self, Origin(first, second): Origin) -> Origin {
        let bits = u64::from(self.cost - 1) << COST_SHIFT
            | u64::from(self.is_interactive) << INTERACTIVE_SHIFT
            | u64::from(self.connection & SENDER_MASK) << SENDER_SHIFT;
        Origin(first, second | bits)
    }

    #[inline]
    pub(crate) fn of(Origin(_, second): Origin) -> Claim {
        Claim {
            connection: (second >> SENDER_SHIFT) as u32,
            cost: (second >> COST_SHIFT) as u32 % COST_MAX + 1,
            is_interactive: second >> INTERACTIVE_SHIFT & 1 == 1,
        }
    }
}
