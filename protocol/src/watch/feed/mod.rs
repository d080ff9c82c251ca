//! Feeds: the changes of all keys with a prefix, which a consumer can resume from a small cursor.
//!
//! A feed uses the same notifications and reads as a watch. It adds a way to ask a shard what it has stored since a
//! given time.
//!
//! ```text
//! follower ──position, watermark──► shard: position in the tail? ──yes──► the tail's keys, or wait for a write
//!                                             ╰──no──► timeline: watermark → log record ──► scan of later records
//! ```
//! The client (the follower) sends both a position in the shard's buffer of recent writes (the tail) and a time. If the
//! position is still in the buffer, the shard answers from there. Otherwise it maps the time to a log record, and scans
//! the store for later records.
//!
//! A cursor of log record numbers would be large, and would become invalid when a disk is lost. A cursor of version
//! timestamps would miss hints and repairs, which arrive late. So a cursor holds *watermarks*: arrival times, by the
//! shard's clock.
//!
//! Invariants:
//!
//! 1. A shard sends a watermark only with or after the keys of all records that it has appended before.
//! 2. A watermark never exceeds the persisted upper limit of the shard's clock, at which the clock resumes after a
//!    restart. Later records therefore get later times, even if the wall clock was set back.
//! 3. Objects can enter a virtual node without a log record: through a bulk import, or because the ring changes. The
//!    `timeline` records when that happens, and a scan from an earlier time reads the whole virtual node.
//! 4. The *floor* is a watermark that all members of one epoch have reached. A scan is refused as expired unless the
//!    floor is later than the second-latest tombstone sweep. Every write older than the purge horizon (the third-latest
//!    sweep) had reached all replicas by then, and was reported to the feed. Purging those tombstones therefore hides
//!    no delete from the feed, and the scan in invariant 3 can skip objects older than the horizon.
//! 5. The follower advances a watermark only when it has queued the events for all notifications before it.
//! 6. A listing begins after each shard has a watermark, and runs concurrently with the changes. It is complete when a
//!    majority of each key's replicas has listed its keys in one ring.
//!
//! The simulator's checker `feed` detects violations of these invariants.

mod cursor;
mod follower;
mod messages;
pub(crate) mod scan;
pub(crate) mod serve;
mod tail;
pub(crate) mod timeline;

pub use cursor::{CursorError, FeedCursor};
pub use follower::{FeedBeginning, FeedFollower, FeedFollowerEvent, FeedRoute, RouteError};
pub use messages::{FeedFilter, FeedProgress, FeedResume, FeedSelection, FeedStart, FeedStatus, Watermark};
