//! Checks the windows of a request's replicas for closed windows and silent peers.

use super::window;
use crate::coordinator::plan::Plan;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;

/// The reason why a write cannot start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Obstacle {
    ClosedWindow,
    SilentPeer,
}

#[inline]
pub(super) fn obstacle(plan: &Plan, cx: &mut Context<'_>) -> Option<Obstacle> {
    let (now, mut is_closed, mut silent) = (cx.now.instant, false, ReplicaSet::NONE);
    let own = plan.me.map(usize::from);
    for place in plan.quorum.replicas().places().filter(|place| Some(*place) != own) {
        let Some(window) = window_at(plan, place, cx) else { continue };
        is_closed |= window.holds_writers(now);
        if window.is_silent(now) {
            silent.set(place);
        }
    }
    if !silent.is_empty() && needs_silent(plan, silent, cx) {
        return Some(Obstacle::SilentPeer);
    }
    is_closed.then_some(Obstacle::ClosedWindow)
}

/// True if a peer in `awaited` is silent, and another peer of the preference list is not. If all are silent, the cause
/// is the load or this node.
pub(crate) fn is_silent_unlike_others(plan: &Plan, awaited: ReplicaSet, cx: &mut Context<'_>) -> bool {
    let (now, places) = (cx.now.instant, 0..plan.nodes(cx.members.view()).len());
    let peers: ReplicaSet = places.filter(|place| cx.peer_at(plan, *place).is_some()).collect();
    let silent: ReplicaSet = peers
        .places()
        .filter(|place| window_at(plan, *place, cx).is_some_and(|window| window.is_silent(now)))
        .collect();
    silent != peers && !silent.and(awaited).is_empty()
}

/// True if the quorum is possible only with the replicas in `silent`, or with fallback nodes that are silent too.
#[cold]
fn needs_silent(plan: &Plan, silent: ReplicaSet, cx: &mut Context<'_>) -> bool {
    let (mut without, now) = (plan.clone(), cx.now.instant);
    silent.places().for_each(|place| without.quorum.record_failure(place));
    while !without.quorum.can_still_be_reached() {
        let Some(place) = without.add_fallback(cx) else {
            return plan.is_possible(cx);
        };
        if window_at(plan, place, cx).is_some_and(|window| window.is_silent(now)) {
            without.quorum.record_failure(place);
        }
    }
    false
}

/// The window of the node at index `place` of the preference list, if that node is reachable and has been asked.
#[inline]
pub(super) fn window_at<'a>(plan: &Plan, place: usize, cx: &'a mut Context<'_>) -> Option<&'a mut window::Window> {
    let peer = cx.peer_at(plan, place)?;
    cx.state.flow.windows.get_mut(peer)
}
