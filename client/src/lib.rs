//! The client of rondo, a leaderless key-value store. It sends each request to the shard (core) that owns the key and
//! retries when that is safe. Every error reports whether a write may have happened.
//!
//! ```no_run
//! use rondo_client::{Client, Error, Level, Options};
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Error> {
//!     // Any node will do: it tells of the others.
//!     let client = Client::connect(&["127.0.0.1:7600"]).await?;
//!
//!     let options = Options::new().level(Level::Quorum);
//!     client.put("user:1", "ada", &options).await?;
//!
//!     let found = client.get("user:1", &options).await?;
//!     assert_eq!(found.value().map(|value| &value[..]), Some(&b"ada"[..]));
//!     Ok(())
//! }
//! ```
//!
//! | To | see |
//! |---|---|
//! | read, write and delete keys | [`Client`]; without an async runtime [`blocking::Client`] |
//! | choose keyspace, quorum, timeout and time to live | [`Options`] |
//! | do many operations at once | [`Client::batch`], [`Operation`] |
//! | change a value without losing concurrent writes | [`Client::update`] |
//! | follow the changes of keys | [`Client::watch`] |
//! | follow a prefix or a keyspace, and resume later | [`Client::feed`] |
//! | hold a lock | [`Client::lock`] |
//! | count, or write only if nothing has changed | [`Client::change`], [`Condition`], [`Action`] |
//! | list keys | [`Client::keys`], [`KeysWanted`] |
//! | merge what concurrent writers have written | [`Get::values`], [`Options::context`] |
//! | log in, and use TLS | [`Client::connect_as`], [`Login`] |
//! | follow a switch to a standby | [`Client::connect_to_sites`], [`Sites`] |
//! | keep gets in the own zone | [`Client::set_rack`] |
//! | bound the connections | [`Client::set_max_connections`] |
//! | know what an error means for a write | [`Error::changed`], [`Error::is_retryable`] |
//!
//! Keys are borrowed. Values are moved without a copy (`String`, `Vec<u8>`, [`Bytes`], literals); the `…_slice` methods
//! copy borrowed values.
//!
//! # Custom I/O drivers
//!
//! The client has three layers, each usable without those above it. [`session`] is the protocol of one connection as a
//! state machine without I/O or clock, and [`tls`] encrypts it. [`routing`] and [`retry`] decide which shard owns a key
//! and which requests may be retried. The async and the blocking client add connections and timers.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod backlog;
mod batch;
pub mod blocking;
mod cache;
mod channel;
pub mod client;
mod connection;
mod dial;
mod dispatch;
pub mod error;
pub mod feed;
mod gate;
pub mod keys;
pub mod limits;
pub mod lock;
pub mod login;
mod metrics;
mod mutex;
mod node_health;
pub mod options;
pub mod outcome;
mod place;
mod pool;
mod race;
pub mod retry;
pub mod routing;
#[doc(hidden)]
pub mod sent_frames;
pub mod session;
pub mod sites;
mod slow_nodes;
mod sockets;
pub mod tls;
mod trust;
pub mod update;
pub mod watch;

pub use bytes::Bytes;
pub use cache::CacheBounds;
pub use client::Client;
pub use error::{BadInput, Changed, Error};
pub use feed::{CursorError, Feed, FeedCursor, FeedEvent, FeedWanted};
pub use keys::{Keys, KeysWanted};
pub use lock::Lock;
pub use login::Login;
pub use options::Options;
pub use outcome::{Change, Context, Get, Operation, Outcome, Written};
pub use rondo_wire::key_list::KeyCursor;
pub use rondo_wire::message::quota::QuotaRefusal;
pub use rondo_wire::message::reply::{Receipt, Refusal};
pub use rondo_wire::message::request::{Action, Condition, Level, QuorumKind};
pub use routing::Routing;
pub use sites::{Sites, SitesError};
pub use update::Update;
pub use watch::{Watch, WatchEvent};

/// Runs the examples in the README as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
