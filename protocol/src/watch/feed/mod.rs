//! Change feeds: a feed delivers the changes of all keys with a given prefix. A consumer can resume it from a small
//! cursor.
//!
//! A feed uses the same notifications and reads as a watch. It adds a way to ask a shard what it has stored since a
//! given time.
//!
//! ```text
//! follower ──position, watermark──► shard: position in the tail? ──yes──► the tail's keys, or wait for a write
//!                                             ╰──no──► timeline: watermark → log record ──► scan of later records
//! ```
//! Each shard keeps a buffer of recent writes, called the tail. The client (the follower) sends both a position in that
//! buffer and a time. If the position is still in the buffer, the shard answers from there. Otherwise it maps the time
//! to a log record, and scans the store for later records.
//!
//! A cursor of log record numbers would be large, and would become invalid when a disk is lost. A cursor of version
//! timestamps would miss hints and repairs, which arrive late. So a cursor holds *watermarks*: arrival times, by the
//! shard's clock.
//!
//! Invariants:
//!
//! 1. A shard sends a watermark only once it has reported the keys of all earlier log records, at the latest in the
//!    same reply.
//! 2. A watermark never exceeds the persisted upper bound of the shard's clock. After a restart, the clock resumes at
//!    that bound. Later records therefore get later times, even if the wall clock was set back.
//! 3. Objects can enter a virtual node without a log record: through a bulk import, or because the ring changes. The
//!    `timeline` records when that happens, and a scan from an earlier time reads the whole virtual node.
//! 4. The *floor* is a watermark that all members of one epoch have reached. A scan is refused as expired unless the
//!    floor is later than the second-latest sweep. Tombstones are purged only up to the third-latest sweep, the
//!    *horizon*. Every write older than the horizon had reached all replicas by the second-latest sweep, and was
//!    reported to the feed. Purging therefore hides no delete from the feed, and the scan in invariant 3 can skip
//!    objects older than the horizon.
//! 5. The follower advances a watermark only when it has queued the events for all notifications before it.
//! 6. A listing begins after each shard has a watermark, and runs concurrently with the changes. It is complete when,
//!    for every key, a majority of the replicas has finished listing under the same ring. Shards list in the order of
//!    tokens. So a listing can resume at the token up to which that holds, also under another ring.
//! 7. A shard refuses a watermark as expired if it has issued it in a history that a restore has undone (`downtimes`).
//!    A cursor holds the latest watermark of the feed, and a resumed feed shows it to the shard that has issued it.
//!
//! The simulator's checker `feed` detects violations of these invariants.

mod downtimes;
pub(crate) mod feeds;
pub(crate) mod scan;
pub(crate) mod serve;
pub(crate) mod timeline;

pub use rondo_wire::watch::feed::{
    CursorError, FeedBeginning, FeedCursor, FeedFilter, FeedFollower, FeedFollowerEvent, FeedProgress, FeedResume,
    FeedRoute, FeedSelection, FeedStart, FeedStatus, RouteError, Watermark, signature,
};
