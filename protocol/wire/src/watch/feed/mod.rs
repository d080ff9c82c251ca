//! The messages, the cursor and the client side of change feeds. `rondo_protocol::watch::feed` describes the protocol,
//! and numbers its invariants.

mod cursor;
mod follower;
mod messages;
pub mod signature;

pub use cursor::{CursorError, FeedCursor};
pub use follower::{FeedBeginning, FeedFollower, FeedFollowerEvent, FeedRoute, RouteError};
pub use messages::{FeedFilter, FeedProgress, FeedResume, FeedSelection, FeedStart, FeedStatus, Watermark};
