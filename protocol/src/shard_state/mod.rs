//! The state that all operations of a shard share, and the `Context` through which they reach it.
//!
//! `context` holds all of it. A part that belongs to one feature is defined beside that feature, like `repair/state`.

pub(crate) mod clock_skew;
pub(crate) mod context;
pub(crate) mod durability;
pub(crate) mod first_contact;
pub(crate) mod reach;
pub(crate) mod shard_clock;
pub(crate) mod stop_notice;
