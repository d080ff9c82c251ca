//! Coordinates a get: one replica sends the full object, and the others send digests. If the digests differ, full
//! objects are fetched and merged.
//!
//! ```text
//! asking ──R agree, one of them in full──────────────────────────────► replied ──► stale replicas are repaired
//!    │ ╲──hedge delay────► hedged: the replicas not yet asked are asked too ──►   ▲
//!    │──answers differ──► merging: R in full, merged ────────────────────────────╯
//!    ╰──too few left, or the deadline──► refused (a read changes nothing)
//! ```
//! The get replies once R replicas agree and one of them has sent the full object. If replicas are slow, it asks the
//! remaining ones too (hedging). It is refused if too few replicas are left to form the quorum.
//!
//! The local copy is the full one unless its disk is far later than those of the peers ([`asking`]). It counts as an
//! answer once it is durable. In a sloppy quorum, fallback nodes are asked in place of failed replicas: they contribute
//! versions, but cannot prove that a key is absent. Concurrent gets of one key can share an answer: see
//! [`super::sharing`].
//!
//! Replicas that may lack a write of stand-ins say so. The get then asks those nodes too, and begins again: see [`doubts`].
//!
//! A replica that would have to read its copy from the disk may answer that it has nothing new instead: see [`cover`].
//!
//! A get on behalf of a watch waits for the local copy even if the other replicas form a quorum. If the answers differ,
//! it continues as a [`super::write_back`].

mod asking;
mod cover;
mod doubts;
pub(crate) mod operation;
pub(crate) mod search;

use super::plan::{Access, Plan};
use super::requester::Requester;
use crate::event::OwnCopy;
use crate::limits::KEY_COPIED_AFTER;
use crate::operations::in_flight::{InFlight, Operation};
use crate::planted::{Planted, is_planted};
use crate::ring::ObjectKey;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::reply::Refusal;
use cover::Covers;
use doubts::Doubts;
use operation::{Get, Hedge};
use search::Search;

/// Starts a get whose replicas, quorum and deadline are already selected. If a get of the same key is in progress and
/// can share its answer, the new get joins that one instead. `own` is the local copy, if it is known already.
pub(crate) fn start(
    requester: Requester,
    (key, own): (ObjectKey, Option<OwnCopy>),
    plan: Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if !plan.is_possible(cx) {
        return cx.refuse(requester, Refusal::NotEnoughReplicas);
    }
    if let Some(Operation::Get(get)) = cx.state.sharing.latest(&key).and_then(|latest| operations.get_mut(latest))
        && get.can_share_answer(&key, &plan, cx.now.instant)
        && get.requester.is_watcher() == requester.is_watcher()
    {
        cx.state.read_counters.reads_shared += 1;
        return get.joined.push(requester);
    }
    begin((requester, Vec::new()), (key, own), plan, None, operations, cx);
}

/// Continues the get of `ticket` with a search, or a search that has ended with another round of its get.
#[cold]
pub(crate) fn next_round(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    match operations.remove(ticket) {
        Some(Operation::Get(get)) => {
            let deadline = get.plan.deadline;
            let ticket = operations.insert(Operation::Search(Box::new(Search::new(get))), Some(deadline));
            let Some(Operation::Search(search)) = operations.get_mut(ticket) else { return };
            let progress = search.ask(ticket, cx);
            operations.settle(ticket, progress);
        }
        Some(Operation::Search(search)) => {
            let Search { requester, joined, key, plan, doubts, .. } = *search;
            let (local, now) = (cx.state.local_replica(), cx.now);
            match Plan::new(key.borrowed(), Access::Read, plan.options, now.instant, cx.members, local, now) {
                Ok(plan) if plan.is_possible(cx) => {
                    begin((requester, joined), (key, None), plan, Some(doubts), operations, cx);
                }
                Ok(_) | Err(_) => {
                    joined.into_iter().chain([requester]).for_each(|each| cx.refuse(each, Refusal::NotEnoughReplicas));
                }
            }
        }
        Some(_) | None => {}
    }
}

/// Asks the replicas. `doubts` has the results of an earlier search.
#[inline(always)]
fn begin(
    (requester, joined): (Requester, Vec<Requester>),
    (key, own): (ObjectKey, Option<OwnCopy>),
    plan: Plan,
    doubts: Option<Box<Doubts>>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let mut may_hedge = 1 < plan.quorum.replicas().count();
    if is_planted(Planted::NoHedge) {
        may_hedge = false;
    }
    let delay = if may_hedge { cx.state.late.hedging.delay() } else { KEY_COPIED_AFTER };
    let wake = plan.deadline.min(cx.now.instant + delay);
    let get = Get {
        requester,
        joined,
        key,
        plan,
        asked: ReplicaSet::NONE,
        asked_whole: ReplicaSet::NONE,
        whole: ReplicaSet::NONE,
        agreed: None,
        is_merging: false,
        object: None,
        told: Vec::new(),
        own: None,
        begun: cx.now.instant,
        own_at: Some(cx.now.instant),
        hedge: Hedge::NotDue,
        hedged_at: cx.now.instant,
        silent: ReplicaSet::NONE,
        refusal: Refusal::NotEnoughReplicas,
        other_epoch: ReplicaSet::NONE,
        covers: Covers::default(),
        doubts,
        bypasses_own: false,
    };
    let ticket = operations.insert(Operation::Get(get), Some(wake));
    let Some(Operation::Get(get)) = operations.get_mut(ticket) else { return };
    // A search has begun before the gets that would join.
    if get.doubts.is_none() {
        cx.state.sharing.note(&get.key, ticket);
    }
    get.begin_asking(own, ticket, cx);
    if get.plan.quorum.is_reached() {
        let progress = get.advance(ticket, cx);
        operations.settle(ticket, progress);
    }
}
