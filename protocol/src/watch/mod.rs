//! Key watches: replicas notify a client when a watched key is written, and the client then reads that key.
//!
//! ```text
//! follower ──CHANGES: keys, position──────► each replica's shard; waits there until one of the keys is written
//!          ◄─notifications: key, digest───
//!          ──WATCH_GET: key───────────────► the replica that sent an unknown digest; reads a majority, writes back
//!          ◄─state, digest────────────────
//! ```
//! The client (the follower) keeps a `CHANGES` request open at each replica. The position in the request tells the
//! replica where the previous reply ended. When a reply reports an unknown digest for a key, the client sends
//! `WATCH_GET` to that replica. The replica reads the key from a majority, and writes the result back before it
//! answers.
//!
//! A node keeps no state for a watch between two requests. So a slow client holds no memory and delays no writer.
//!
//! Sending values with the notifications would be wrong: one replica's copy may be older than the last event, or may
//! never reach a majority. An ordinary quorum read would be wrong too. It can return a version that only a minority
//! holds, which the next read may miss. It can also skip the replica that sent the notification. That replica sends no
//! second notification when its version later reaches a majority.
//!
//! Invariants:
//!
//! 1. A replica reports each change of its copy: from its `tail` (the buffer of recent writes), or by listing all keys
//!    if the request's position is invalid.
//! 2. A `WATCH_GET` always reads the coordinator's own copy.
//! 3. A `WATCH_GET` returns only a state that a strict majority holds durably.
//! 4. A [`Follower`] accepts one read of a key at a time. Together with invariant 3, this ensures that no event is
//!    older than the previous one.
//! 5. A key is up to date as of time T if a read of it began after T. It is also up to date if a majority of its
//!    replicas have answered requests sent after T, and all their notifications are processed. These answers must come
//!    from one topology epoch, in which the key is not moving to other replicas.
//!
//! The simulator's checker `watch` detects violations of all five. [`feed`] extends watches to key prefixes.

pub mod feed;
pub(crate) mod reply;
mod request;
pub(crate) mod serve;
pub(crate) mod state;
mod tail;
pub(crate) mod watches;

pub use request::{ChangesOutcome, ChangesRequest};
pub use rondo_wire::watch::{
    ChangesFilter, ChangesQuery, ChangesReply, Follower, FollowerEvent, FollowerFailure, FollowerQuery,
    FollowerRequest, FollowerRequestId, Following, Notification, StateIdentity, WatchedAnswer, follower,
};

use crate::operations::in_flight::InFlight;
use crate::shard_state::context::Context;

/// Starts a client's `CHANGES` request.
pub(crate) fn begin(request: ChangesRequest, operations: &mut InFlight, cx: &mut Context<'_>) {
    match request.take_filter() {
        (request, ChangesFilter::Keys(keys)) => serve::begin(request.with_filter(keys), operations, cx),
        (request, ChangesFilter::Feed(filter)) => feed::serve::begin(request.with_filter(filter), operations, cx),
    }
}
