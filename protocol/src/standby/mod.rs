//! Standby clusters: one cluster (the *primary*) takes writes, and others copy them asynchronously.
//!
//! ```text
//! standby member ──PULL: tokens, log position──► every shard of the primary
//!                ◄─objects, or marks of them────  the first replica sends an object, the others 12 bytes
//!                ──PULL: unknown marks─────────►
//!                ──batches─► a majority of its own replicas
//! ```
//! A *mark* identifies one state of one key ([`ObjectMark`]).
//!
//! Each member of the standby follows a slice of the ring, in *passes* ([`follower`]). A pass asks every shard of the
//! primary what it has stored since the previous pass (`serve`), and sends that to the standby's replicas (`copy`), which
//! store it (`receive`). The primary keeps no queue, so an absent standby costs it nothing but tombstones. A
//! [`StandbyCursor`] records how far a range of tokens has come. The roles, and the changes between them, are part of the topology ([`crate::topology::site`]).
//!
//! Following one replica of each key would be wrong: an acknowledged write may have missed it, and its disk may be
//! lost. Following timestamps would be wrong too, because hints and repairs arrive late.
//!
//! Invariants:
//!
//! 1. A page has only durable objects, and names each object that the shard has stored since the request's position.
//! 2. A cursor advances only over tokens whose objects a majority of the standby's replicas holds durably.
//! 3. [`StandbyCursor::as_of`] advances only if, for each key, a majority of its replicas in both rings has answered in
//!    one epoch. It is not later than the first request. Each write that a majority acknowledged earlier is then copied.
//! 4. The primary starts a sweep only when each standby has made a pass since the previous one. So a tombstone is
//!    copied before it is purged. A standby that has missed two sweeps stops.
//! 5. A standby sweeps only up to the horizon of its primary, and ignores arriving objects up to its latest sweep.
//! 6. A pass runs only while the standby has the keyspaces of the pass's epoch, and a base above its ballots.
//! 7. A primary hands over only after two passes over all its members while it took no writes. The second pass finds
//!    the hints that moved during the first.
//! 8. A standby that takes over writes only after all times that it has copied or may still copy. Its ballots have a
//!    higher base. A member copies only objects up to the end of its lease from most keepers, so a member that misses
//!    a promotion cannot copy later ones. If a wrong clock has put that time far ahead, the keepers set it back once
//!    the leases are over by their monotonic clocks.
//!
//! Each node asserts the part of an invariant that it can see:
//!
//! | Invariant | Asserted in |
//! |---|---|
//! | 1 | `PageRead::durable`: the log is durable up to the page's position |
//! | 2 | `Pass::commit` |
//! | 3 | `Pass::assert_claim` |
//! | 4 | `Topology::assert_sweep_is_copied` at the primary, `Pass::assert_may_begin` at the standby |
//! | 5 | `Topology::assert_sweep_is_copied`, `copy::send` |
//! | 6 | `Pass::assert_may_begin` |
//! | 7 | `Pass::assert_claim`, `leader::handover` |
//! | 8 | `leader::handover`, `Ledger::answer`, `PendingCopies::send` |
//!
//! The rest spans both clusters. The simulator's checkers `standby` and `takeover` compare their data.

pub mod compare;
pub(crate) mod copy;
mod cursor;
pub mod follower;
pub mod limits;
mod messages;
pub(crate) mod operation;
mod pages;
mod parting;
pub(crate) mod receive;
pub mod record;
pub mod rights;
pub(crate) mod serve;
pub mod standing;
pub(crate) mod state;
pub mod unsent;
pub mod watch;

pub use cursor::{RingCoverage, StandbyCursor};
pub use messages::{
    DescribeQuery, STANDBY_REFUSAL, STANDBY_SINCE_VERSION, SiteDescription, StandbyReply, StandbyRequest,
};
pub use pages::{
    CopyOutcome, CopyTask, ObjectMark, PullOutcome, PullPage, PullPosition, PullQuery, PullSelection, PullSince,
    StandbyOutcome, StandbyTask,
};

use crate::operations::in_flight::InFlight;
use crate::shard_state::context::Context;
use crate::ticket::Origin;

/// Starts a shard's part of the work for a standby.
pub(crate) fn begin(origin: Origin, task: StandbyTask, operations: &mut InFlight, cx: &mut Context<'_>) {
    match task {
        StandbyTask::Pull(query) => serve::begin(origin, query, operations, cx),
        StandbyTask::Copy(task) => copy::begin(origin, task, cx),
        StandbyTask::Note { cluster_id, as_of } => cx.state.standby.note(cluster_id, as_of, cx.members.view()),
    }
}

/// Continues the copies of a standby after an event.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.standby.has_work() {
        proceed(operations, cx);
    }
}

/// The shard is a replica of most batches that it sends, so each side may give the other more to do.
#[inline(never)]
fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    loop {
        receive::proceed(operations, cx);
        if !copy::proceed(operations, cx) {
            return;
        }
    }
}
