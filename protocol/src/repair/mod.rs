//! Anti-entropy repair: makes replicas converge after delays, outages, corruption and data loss.
//!
//! ```text
//! scheduler: next group and source ──► pull: compare, fetch what differs, merge ──► scheduler: ended
//!                                        │ requests      ▲ digests, objects
//!                                        ▼               │
//!                                      store_scan: reads the store, here and at the source
//! ```
//! The scheduler picks a replica group and another replica to repair it from. The two replicas scan their stores and
//! compare the results, and the differing objects are fetched and merged.
//!
//! Every repair is a *pull*: the replica that lacks data fetches it from a source replica, which keeps no session. A
//! pull asks for what the source has written since a *cursor*, the log position that the previous pull reached. Without
//! a valid cursor, it compares Merkle trees whose fingerprints are computed from the store.
//!
//! A *wound* is a range of tokens in which this replica may have lost data. A *hint* is an object at a node that is not
//! a replica of its key. `docs/adr/0017` gives the rules.

mod behind_cause;
mod change_scan;
mod command;
mod complete;
mod digest_sums;
mod disk_space;
mod dropped_keyspaces;
mod fingerprints;
mod hints;
mod history;
mod ingest;
mod interface;
pub mod messages;
pub(crate) mod order;
pub(crate) mod peer_messages;
pub(crate) mod pull;
mod rate_limiter;
pub(crate) mod read_repair;
mod record_check;
mod repair_limits;
mod saved;
pub mod scheduler;
pub(crate) mod state;
pub(crate) mod store_scan;
pub mod tree_node;
pub(crate) mod wounds;

use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::now::Instant;
use crate::ring::ReplicaGroup;
use crate::view::ClusterView;
pub use behind_cause::BehindCause;
pub use command::RepairCommand;
use state::RepairState;

pub(crate) use ingest::ingested;
pub use record_check::{RecordCheck, RecordChunk};
pub use repair_limits::RepairLimits;
pub(crate) use saved::saved_timeline;
pub use tree_node::{NodeDigest, TreeNode};
pub use wounds::state::Wounded;

/// Starts the repair pulls that are due, up to [`crate::limits::PULLS_MAX`] concurrent ones, and any other repair work
/// that is due.
pub(crate) fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    hints::count_once(operations, cx);
    dropped_keyspaces::remove_once(operations, cx);
    // Unused Merkle leaves are dropped at the end of a pull, so the round rests only once there are none.
    if cx.state.repair.fingerprints.bytes() == 0 {
        cx.state.repair.scheduler.skip_quiet_pairs(cx.now.instant);
    }
    while cx.state.repair.may_pull() && !cx.state.is_stopping {
        let Some(task) = cx.state.repair.scheduler.next(cx.now.instant) else { break };
        pull::begin(task, operations, cx);
    }
    hints::drop_former_copies(cx);
    ingest::proceed(cx);
    hints::offer(operations, cx);
}

/// Runs the repair work queued during the current event: delivers merge results to their repair sessions, and starts
/// read repairs.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    if !cx.state.repair.merged.is_empty() {
        pull::merged(operations, cx);
        proceed(operations, cx);
    }
    while let Some(finding) = cx.state.repair.findings.pop() {
        read_repair::repair_key(finding, operations, cx);
    }
}

/// Returns the time at which repair next has work to do. [`proceed`] must be called by then.
pub(crate) fn next_deadline(repair: &RepairState) -> Option<Instant> {
    let pulls = if repair.may_pull() { repair.scheduler.next_at() } else { None };
    let drop = repair.hints.next_drop().filter(|_| !repair.ingest.is_under_way());
    let later = [repair.ingest.next_at(), repair.hints.next_offer(), drop];
    pulls.into_iter().chain(later.into_iter().flatten()).min()
}

/// Adapts the repair state to a new cluster view. Replica groups whose replicas have changed are compared again.
pub(crate) fn view_changed(before: &ClusterView, operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.members.view().sweeps.latest.epoch != before.sweeps.latest.epoch {
        cx.state.stats.sweeps += 1;
        end_all(operations, cx, |_| true);
        cx.state.repair.scheduler.compare_anew(cx.now.instant);
    }
    let state = &mut *cx.state;
    state.repair.dropped_keyspaces.adopt(before, state.members.view());
    let was_told_early = state.repair.read_repairs.take_early(state.members.view().epoch);
    if state.members.view().has_regrouped(before) {
        state.repair.fingerprints.forget_all();
    } else if state.members.view().keeps_as(before) {
        if was_told_early {
            state.repair.scheduler.missed_something(cx.now.instant);
        }
        return;
    }
    // This node may become a replica of keys for which it has delivered and deleted hints. In that case take a new
    // writer ID, or new writes would wrongly appear to supersede those hints.
    cx.state.clock.stand_in(cx.now);
    end_all(operations, cx, |_| true);
    cx.state.repair.ingest.forget();
    let state = &mut *cx.state;
    state.repair.hints.adopt(before, state.members.view(), state.members.shard(), state.members.shards());
    state.repair.scheduler.adopt(state.members.view(), state.members.shard(), state.members.shards(), cx.now.instant);
    let repair = &mut state.repair;
    repair.draw_lineages(before, state.members.view());
    repair.wounds.keep(|vnode| repair.scheduler.owe(vnode, cx.now.instant));
    repair.begin_to_complete(state.members.view());
    wounds::conclude(cx);
}

/// Aborts the repair pulls of all replica groups for which `concerns` returns true. They are retried later.
fn end_all(operations: &mut InFlight, cx: &mut Context<'_>, concerns: impl Fn(ReplicaGroup) -> bool) {
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        if let Some(Operation::Pull(pull)) = operations.get_mut(ticket)
            && concerns(pull.group())
        {
            pull::fail(ticket, operations, cx);
        }
    }
}
