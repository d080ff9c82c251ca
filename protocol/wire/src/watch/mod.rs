//! The messages of watches and feeds, and their client side: the [`Follower`] of keys, and the [`feed::FeedFollower`]
//! of a prefix. `rondo_protocol::watch` describes the protocol, and numbers its invariants.

pub mod feed;
pub mod follower;
mod following;
mod identity;
mod messages;

pub use follower::{Follower, FollowerEvent};
pub use following::{FollowerFailure, FollowerQuery, FollowerRequest, FollowerRequestId, Following};
pub use identity::StateIdentity;
pub use messages::{ChangesFilter, ChangesQuery, ChangesReply, Notification, WatchedAnswer};
