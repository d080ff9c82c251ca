//! Repairs replicas that have missed a write.
//!
//! A replica may never receive a write. It may also refuse the write, because it is in another topology epoch, abstains
//! from Paxos votes, or has no space. Only the coordinator knows this. So a write operation continues after its reply,
//! until every replica has answered or the deadline passes. Then each replica that lacks the write is told from which
//! node to fetch it. A replica gets one notice for many writes if [flow control](super::flow) has left it
//! behind, or if the notices exceed their [budget](super::remedies).

use super::plan::Plan;
use crate::node::{NodeId, PeerShard};
use crate::operations::progress::Progress;
use crate::planted::{Planted, is_planted};
use crate::repair::read_repair::state::Finding;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;

/// Tracks a write to a register after the client has its reply, while some replicas have not acknowledged it yet.
#[derive(Debug)]
pub(crate) struct Outstanding {
    key: ObjectKey,
    plan: Plan,
}

impl Outstanding {
    /// Creates an operation that waits for the replicas that have not acknowledged a register change yet. The quorum in
    /// `plan` holds the acknowledgements received so far.
    pub(crate) fn new(key: ObjectKey, plan: Plan) -> Outstanding {
        Outstanding { key, plan }
    }

    pub(crate) fn key(&self) -> &ObjectKey {
        &self.key
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Records a replica's answer. An answer from another epoch counts as a failure.
    pub(crate) fn on_answer(
        &mut self,
        (from, epoch): (NodeId, u64),
        has_taken: bool,
        cx: &mut Context<'_>,
    ) -> Progress {
        let place = self.plan.place(from, cx).filter(|place| self.plan.is_replica(*place));
        match place {
            Some(place) if has_taken && epoch == self.plan.epoch => self.plan.quorum.record_answer(place),
            Some(place) => self.plan.quorum.record_failure(place),
            None => {}
        }
        if self.plan.quorum.is_complete() { self.end(cx) } else { Progress::Waits }
    }

    /// Counts a node as failed because its link went down: it may never answer.
    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        self.on_answer((node, self.plan.epoch), false, cx)
    }

    /// Decides whether to keep waiting for replicas after the client has received its reply. The wait ends once every
    /// replica has answered or failed, or at the deadline.
    pub(crate) fn replied(&self, cx: &mut Context<'_>) -> Progress {
        let is_over = self.plan.quorum.is_complete() || self.plan.deadline <= cx.now.instant;
        if is_over { self.end(cx) } else { Progress::Replied }
    }

    /// Stops waiting and repairs the replicas that have not answered.
    pub(crate) fn end(&self, cx: &mut Context<'_>) -> Progress {
        if !is_planted(Planted::MissedChangeForgotten) {
            notify(&self.plan, &self.key, cx);
        }
        Progress::Settled
    }
}

/// Queues a message to each replica that has missed a write. The message names a node from which the replica can fetch
/// the write. `plan` must be from the current topology epoch.
pub(crate) fn notify(plan: &Plan, key: &ObjectKey, cx: &mut Context<'_>) {
    cx.state.remedies.notices.earn();
    let quorum = &plan.quorum;
    if quorum.replicas().places().all(|place| quorum.has_answered(place)) {
        return;
    }
    let (nodes, own) = (plan.nodes(cx.members.view()), plan.me.map(usize::from));
    let has_own = own.filter(|place| quorum.has_answered(*place));
    let holder = has_own.or_else(|| (0..nodes.len()).find(|place| quorum.has_answered(*place))).or(own);
    let missed = quorum.replicas().places().filter(|place| !quorum.has_answered(*place));
    let missed: Vec<(NodeId, Option<PeerShard>)> =
        missed.map(|place| (nodes[place], cx.peer_at(plan, place))).collect();
    let holder = holder.map(|place| nodes[place]);
    cx.state.write_counters.copies_missed += missed.len() as u64;
    let Some(holder) = holder else { return };
    for (behind, peer) in missed.into_iter().filter(|(behind, _)| *behind != holder) {
        let (state, now) = (&mut *cx.state, cx.now.instant);
        match peer {
            Some(peer) if state.flow.windows.is_left_behind(peer, now) || !state.remedies.notices.spend() => {
                state.flow.windows.owe_notice(peer, now);
            }
            Some(_) | None => state.read_repairs.report_stale(Finding::There { key: key.clone(), behind, holder }),
        }
    }
}

/// Has the replica at index `place` of the preference list pull what it lacks, together with other keys.
pub(crate) fn notify_later(plan: &Plan, place: usize, cx: &mut Context<'_>) {
    cx.state.read_repairs.count_dropped();
    if let Some(peer) = cx.peer_at(plan, place) {
        cx.state.flow.windows.owe_notice(peer, cx.now.instant);
    } else if plan.me.map(usize::from) == Some(place) {
        cx.report_missed(plan.group);
    }
}
