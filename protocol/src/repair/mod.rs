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
mod dropped_keyspaces;
mod fingerprints;
pub mod hints;
mod history;
mod ingest;
pub mod messages;
pub(crate) mod order;
pub mod pull;
mod rate_limiter;
pub(crate) mod read_repair;
mod record_check;
mod repair_limits;
mod saved;
pub mod scheduler;
pub mod store_scan;
pub mod tree_node;
pub(crate) mod wounds;

pub use behind_cause::BehindCause;
pub use command::RepairCommand;
pub(crate) use fingerprints::Fingerprints;
pub(crate) use ingest::ingested;
pub use record_check::{RecordCheck, RecordChunk};
pub use repair_limits::RepairLimits;
pub(crate) use saved::saved_timeline;
pub use tree_node::{NodeDigest, TreeNode};
pub use wounds::Wounded;

use crate::boot::Boot;
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::limits::{PULLS_MAX, REGISTER_TRY_MAX};
use crate::now::Instant;
use crate::ring::{ReplicaGroup, TokenRange, VNode};
use crate::ticket::{Lsn, Ticket};
use crate::view::{ClusterView, ConflictPolicy};
use crate::wire::reply::Refusal;
use complete::Incomplete;
use dropped_keyspaces::DroppedKeyspaces;
use hints::Hints;
use history::History;
use ingest::Ingest;
use messages::RepairCursor;
use rate_limiter::RepairRateLimiter;
use read_repair::{Finding, Repairs};
use scheduler::RepairScheduler;
use store_scan::PeerSurvey;
use wounds::Wounds;

/// The repair state of a shard: the data that it knows to be missing, here and on other replicas.
#[derive(Debug)]
pub(crate) struct RepairState {
    pub(crate) fingerprints: Fingerprints,
    pub(crate) history: History,
    pub(crate) rounds: RepairScheduler,
    pub(crate) wounds: Wounds,
    pub(crate) hints: Hints,
    pub(crate) repairs: Repairs,
    pub(crate) ingest: Ingest,
    pub(crate) incomplete: Incomplete,
    pub(crate) dropped_keyspaces: DroppedKeyspaces,
    /// The results of merging objects fetched by repair, each with the ID of its repair session. They are delivered
    /// once the current event has been handled.
    pub(crate) merged: Vec<(Ticket, Result<(), Refusal>)>,
    /// The IDs of the operations that were in progress at the last topology change. They may carry old versions of
    /// deleted objects, so the next tombstone garbage collection waits for them.
    pub(crate) begun_before: Vec<Ticket>,
    /// The stale replicas that reads and writes have detected during the current event.
    pub(crate) findings: Vec<Finding>,
    /// The number of repair pulls (fetches of missing objects from another replica) in progress.
    pub(crate) pulls: usize,
    /// The store scans that this shard is running for its peers' repair requests.
    pub(crate) surveys: Vec<PeerSurvey>,
    pub(crate) rate_limiter: RepairRateLimiter,
}

impl RepairState {
    /// Creates the repair state when a shard starts.
    pub(crate) fn new(boot: &Boot) -> RepairState {
        let Boot { shard, shards, salt, repair: limits, view, wounded, non_voting, .. } = boot;
        let mut repair = RepairState {
            fingerprints: Fingerprints::new(view.ring.bits(), *shard, *shards),
            history: History::new(boot),
            rounds: RepairScheduler::default(),
            wounds: Wounds::default(),
            hints: Hints::new(*salt, limits.hint_bytes_max),
            repairs: Repairs::default(),
            ingest: Ingest::default(),
            incomplete: Incomplete::default(),
            dropped_keyspaces: DroppedKeyspaces::new(view),
            merged: Vec::new(),
            begun_before: Vec::new(),
            findings: Vec::new(),
            pulls: 0,
            surveys: Vec::new(),
            rate_limiter: RepairRateLimiter::new(limits),
        };
        repair.rounds.adopt(view, *shard, *shards, Instant(0));
        repair.resume(boot);
        repair.wound(view, wounded, Instant(0));
        for range in non_voting {
            let bits = view.ring.bits();
            (bits.vnode(range.first).0..=bits.vnode(range.last).0)
                .for_each(|vnode| repair.mute(VNode(vnode), Instant(0)));
        }
        repair.begin_to_complete(view);
        repair
    }

    /// True if other replicas may rely on cursors for `group`: this replica is intact, and no fill is in progress.
    fn has_valid_history(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        self.is_intact_source(view, group) && view.is_present(group) && !self.ingest.has(group.vnode)
    }

    /// Validates another replica's cursor, and returns the local record up to which that replica has all of `group`.
    pub(crate) fn merged_upto(&self, view: &ClusterView, group: ReplicaGroup, cursor: RepairCursor) -> Option<Lsn> {
        self.history.since(group.vnode, cursor).filter(|_| self.has_valid_history(view, group))
    }

    /// Suspends this replica's Paxos voting for `vnode` after a data loss, because it may have forgotten its promises.
    ///
    /// Voting resumes after a repair that starts at least [`REGISTER_TRY_MAX`] from now. No proposer relies on a
    /// promise for longer than that. The repair therefore sees every value that was agreed using a forgotten promise.
    fn mute(&mut self, vnode: VNode, now: Instant) {
        self.rounds.mute(vnode, now + REGISTER_TRY_MAX);
    }

    /// Marks `ranges` as wounded, meaning that this replica may have lost data in them. It does not serve these ranges
    /// until it has repaired them from every other replica.
    pub(crate) fn wound(&mut self, view: &ClusterView, ranges: &[TokenRange], now: Instant) {
        let bits = view.ring.bits();
        let has_registers = view.keyspaces.iter().any(|keyspace| keyspace.policy == ConflictPolicy::Register);
        for range in ranges {
            for vnode in (bits.vnode(range.first).0..=bits.vnode(range.last).0).map(VNode) {
                let whole = bits.tokens(vnode);
                let part = TokenRange { first: whole.first.max(range.first), last: whole.last.min(range.last) };
                self.fingerprints.forget(vnode, part);
                if self.rounds.owe(vnode, now) {
                    self.history.draw_lineage(vnode);
                    self.wounds.add(vnode, part);
                    self.look_whether_complete(view, vnode);
                    if has_registers {
                        self.mute(vnode, now);
                    }
                }
            }
        }
    }
}

/// Starts the repair pulls that are due, up to [`PULLS_MAX`] concurrent ones, and any other repair work that is due.
pub(crate) fn proceed(operations: &mut InFlight, cx: &mut Context<'_>) {
    hints::count_once(operations, cx);
    dropped_keyspaces::remove_once(operations, cx);
    while cx.state.repair.may_pull() && !cx.state.is_stopping {
        let Some(task) = cx.state.repair.rounds.next(cx.now.instant) else { break };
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
    let pulls = if repair.may_pull() { repair.rounds.next_at() } else { None };
    let drop = repair.hints.next_drop().filter(|_| !repair.ingest.is_under_way());
    let later = [repair.ingest.next_at(), repair.hints.next_offer(), drop];
    pulls.into_iter().chain(later.into_iter().flatten()).min()
}

/// Adapts the repair state to a new cluster view. Replica groups whose replicas have changed are compared again.
pub(crate) fn view_changed(before: &ClusterView, operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.view.sweeps != before.sweeps {
        cx.state.stats.sweeps += 1;
        end_all(operations, cx, |_| true);
        cx.state.repair.rounds.compare_anew(cx.now.instant);
    }
    let state = &mut *cx.state;
    state.repair.dropped_keyspaces.adopt(before, &state.view);
    let was_told_early = state.repair.repairs.take_early(state.view.epoch);
    if state.view.has_regrouped(before) {
        state.repair.fingerprints.forget_all();
    } else if state.view.keeps_as(before) {
        if was_told_early {
            state.repair.rounds.missed_something(cx.now.instant);
        }
        return;
    }
    // This node may become a replica of keys for which it has delivered and deleted hints. In that case take a new
    // writer ID, or new writes would wrongly appear to supersede those hints.
    cx.state.clock.stand_in(cx.now);
    end_all(operations, cx, |_| true);
    cx.state.repair.ingest.forget();
    let state = &mut *cx.state;
    state.repair.hints.adopt(before, &state.view, state.index, state.shards);
    state.repair.rounds.adopt(&state.view, state.index, state.shards, cx.now.instant);
    let repair = &mut state.repair;
    repair.draw_lineages(before, &state.view);
    repair.wounds.keep(|vnode| repair.rounds.owe(vnode, cx.now.instant));
    repair.begin_to_complete(&state.view);
    wounds::conclude(cx);
}

/// Aborts the repair pulls of all replica groups for which `concerns` returns true. They are retried later.
pub(crate) fn end_all(operations: &mut InFlight, cx: &mut Context<'_>, concerns: impl Fn(ReplicaGroup) -> bool) {
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        if let Some(Operation::Pull(pull)) = operations.get_mut(ticket)
            && concerns(pull.group())
        {
            pull::fail(ticket, operations, cx);
        }
    }
}

impl RepairState {
    /// After a topology change, invalidates other replicas' repair cursors for each vnode that may gain objects outside
    /// the log. A cursor is a position in this shard's log, so incremental repair would miss those objects. They come
    /// from bulk imports, and from changes of a keyspace's replication factor.
    fn draw_lineages(&mut self, before: &ClusterView, view: &ClusterView) {
        let regrouped = view.regrouped(before);
        let is_joined = |group: ReplicaGroup| regrouped.iter().any(|(was, is)| was != is && *is == group.copies);
        let is_new = |group| !view.is_present(group) || !before.is_present(group);
        for group in self.rounds.groups().filter(|group| is_joined(*group) || is_new(*group)) {
            self.history.draw_lineage(group.vnode);
        }
    }

    fn may_pull(&self) -> bool {
        self.pulls < PULLS_MAX && !self.ingest.delays_pulls()
    }
}
