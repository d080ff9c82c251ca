//! The protocol of rondo: the messages between its nodes, and the decisions of each shard.
//!
//! This crate is pure: it has no I/O, clock, threads or randomness of its own. The caller passes events to
//! [`ShardCore::handle`] and performs the resulting [`Effect`]s.
//!
//! The parts that clients need too are in `rondo-wire`, and are re-exported here.
//!
//! The core has five layers. Imports point downwards, so that circles of imports stay small.
//!
//! | Layer | Modules |
//! |---|---|
//! | routing of events | `shard_core`, `operations/wake`, `operations/answers` |
//! | functions that start, find and end operations | `coordinator/get`, `repair/pull`, `watch/serve`, ... |
//! | the table of operations, and what it asks of each | `operations/in_flight`, `operations/kinds` |
//! | one operation, which knows no other | `coordinator/get/operation`, `replica/merge`, `register/voting`, ... |
//! | the state of the shard | `shard_state/context`, `membership`, `repair/state`, `register/table`, ... |

#![forbid(unsafe_code)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

pub mod access;
pub(crate) mod boot;
pub mod cluster;
pub mod coordinator;
pub mod effect;
pub mod event;
pub mod hot_keys;
pub mod key_list;
pub mod key_queue;
pub(crate) mod leases;
pub mod limits;
pub(crate) mod membership;
pub(crate) mod operations;
pub mod probe;
pub mod register;
pub mod repair;
pub mod replica;
pub mod ring;
pub(crate) mod rollback;
pub mod shard_core;
pub(crate) mod shard_state;
pub mod standby;
pub mod stats;
pub mod topology;
pub mod verdict;
pub mod view;
pub mod watch;
pub mod wire;

pub use effect::{Effect, Effects};
pub use event::{ClientRequest, Event};
pub(crate) use rondo_wire::encoding;
pub use rondo_wire::{
    causality, deadline, lateness, node, now, object, planted, remedy_budget, slab, text, ticket, trouble,
};
pub use shard_core::ShardCore;
