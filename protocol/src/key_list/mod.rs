//! Lists the keys of a keyspace, a page at a time and in the order of their tokens.
//!
//! ```text
//! client ──cursor──► any node ──a part for each shard──► coordinators ──► as many replicas as a get asks
//!        ◄─keys, next cursor──    merges the parts    ◄──   merge    ◄──
//! ```
//! The client sends its cursor to any node, which asks its shards for a few virtual nodes at a time. Each shard merges the
//! key lists of a read quorum of replicas, and the node merges the shards' results into one page.
//!
//! A [`KeyCursor`] is a position on the ring. No node keeps state for it, so it is valid on every node, and across
//! restarts and ring changes. A key that exists during the whole listing is listed exactly once.
//!
//! - [`cursor`] and [`page`] define positions, queries and pages.
//! - [`KeyPageBuilder`] makes the requests to the shards, and merges their answers.
//! - `coordinator/key_list` merges the key lists of the replicas of some virtual nodes.
//! - `replica` scans the local store.

mod builder;
pub(crate) mod messages;
pub mod replica;
pub(crate) mod scan;

pub use builder::KeyPageBuilder;
pub use rondo_wire::key_list::{KeyCursor, KeyPage, KeyQuery, cursor, page};
