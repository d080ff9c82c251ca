//! The code that rondo's clients and nodes share. Like `rondo-protocol`, this crate has no I/O, clock, threads or
//! randomness.
//!
//! | To | see |
//! |---|---|
//! | encode and decode the frames between a client and a node | [`message`], [`encoding`] |
//! | find the replicas of a key | [`ring`], [`view`] |
//! | read versions, contexts and registers | [`object`], [`causality`], [`register`] |
//! | follow a watch or a feed, and list keys | [`watch`], [`key_list`] |
//! | time requests, and hedge them | [`now`], [`deadline`], [`lateness`] |
//!
//! Messages between nodes, and the decisions of a node, belong in `rondo-protocol`. That crate re-exports each module
//! of this one under the same name, and adds the node's part to it. Only [`message`] is called `wire` there.
//!
//! A node calls many small functions of this crate for each request. They are marked `#[inline]`, because a release
//! build does not inline others across crates.

#![forbid(unsafe_code)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

pub mod causality;
pub mod deadline;
pub mod encoding;
pub mod key_list;
pub mod lateness;
pub mod limits;
pub mod message;
pub mod node;
pub mod now;
pub mod object;
pub mod planted;
pub mod register;
pub mod remedy_budget;
pub mod ring;
pub mod slab;
pub mod text;
pub mod ticket;
pub mod trouble;
pub mod view;
pub mod watch;
