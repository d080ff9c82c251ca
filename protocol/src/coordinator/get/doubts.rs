//! Decides whether the quorum of a get may have missed a write that stand-ins have taken.
//!
//! Such a write is on nodes that every answering replica [doubts](crate::leases). If these could be a quorum:
//!
//! | The doubted nodes | The get |
//! |---|---|
//! | include a reachable one | [searches](super::search) it, and asks the replicas again |
//! | are unreachable, and the replicas have not caught up with them since a restart or a pause | is refused |
//! | are unreachable, and a replica has merely lost contact, as in a partition | is answered as sloppy; a strict get is refused |
//!
//! The replicas are asked again because a stand-in deletes its hints once they have them. Its answer that it has nothing
//! therefore holds only together with a later answer of a replica.

use super::operation::Get;
use crate::coordinator::requester::Requester;
use crate::object::EncodedObject;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::view::{ConflictPolicy, Keyspace};
use crate::wire::peer::Doubt;
use crate::wire::request::QuorumKind;

/// The doubts of a get, and the results of its searches.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    /// The doubts of the replicas in this round, each with the replica's index in the preference list.
    pub(super) of_replicas: Vec<(usize, Doubt)>,
    /// The nodes that may have a write which the last round has missed.
    pub(super) open: ReplicaSet,
    /// The nodes that searches have asked, and those that have answered.
    pub(super) searched: ReplicaSet,
    pub(super) heard: ReplicaSet,
    /// The merge of their objects.
    pub(super) found: Option<EncodedObject>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Certainty {
    /// The get has missed no write that a majority of nodes has acknowledged, or it has not asked for that.
    Complete,
    /// It may have missed one on unreachable nodes.
    Partial,
    NeedsSearch,
    Refused,
}

impl Get {
    #[cold]
    pub(crate) fn note_doubt(&mut self, place: usize, doubt: Doubt) {
        self.doubts.get_or_insert_default().of_replicas.push((place, doubt));
    }

    /// Judges a get that has reached its quorum.
    #[inline]
    pub(super) fn certainty(&mut self, cx: &Context<'_>) -> Certainty {
        if self.doubts.is_none() && self.plan.quorum.fallbacks().is_empty() {
            return Certainty::Complete;
        }
        self.judge_doubts(cx)
    }

    #[cold]
    fn judge_doubts(&mut self, cx: &Context<'_>) -> Certainty {
        if !self.must_find_stand_ins(cx) {
            return Certainty::Complete;
        }
        let (view, plan) = (cx.members.view(), &self.plan);
        let doubts = self.doubts.get_or_insert_default();
        let answers = plan.quorum.answers();
        let others = plan.quorum.replicas().or(view.stand_ins(plan.group)).without(answers).without(doubts.heard);
        // A future replica has had no lease for long, and lacks the earlier writes.
        let replicas = answers.and(view.placement(plan.group).ring);
        let mut shared = Doubt { nodes: others, owing: if replicas.is_empty() { ReplicaSet::NONE } else { others } };
        for place in replicas.places() {
            let doubt = doubts.of_replicas.iter().find(|(of, _)| *of == place).map_or(Doubt::default(), |(_, it)| *it);
            shared.owing = shared.owing.and(doubt.owing);
            // Less than a quorum of replicas can also miss the writes that had no stand-in.
            if plan.quorum.is_strict() {
                shared.nodes = shared.nodes.and(doubt.nodes);
            }
        }
        doubts.open = shared.nodes;
        let reachable = plan.reachable(shared.nodes, cx);
        if !view.could_hold_write(plan.group, shared.nodes) {
            Certainty::Complete
        } else if !reachable.is_subset(doubts.searched) {
            Certainty::NeedsSearch
        } else if !reachable.is_empty() || !plan.is_sloppy || view.could_hold_write(plan.group, shared.owing) {
            Certainty::Refused
        } else {
            Certainty::Partial
        }
    }

    /// True for a client's get of a majority, if it or its keyspace allows stand-ins.
    fn must_find_stand_ins(&self, cx: &Context<'_>) -> bool {
        let (view, quorum) = (cx.members.view(), &self.plan.quorum);
        let is_sloppy = |keyspace: &Keyspace| keyspace.quorum == QuorumKind::Sloppy;
        matches!(self.requester, Requester::Client(_))
            && self.plan.policy != ConflictPolicy::Register
            && quorum.copies().max(2) / 2 < quorum.required()
            && view.site.is_primary()
            && (self.plan.is_sloppy || view.keyspace(self.key.keyspace()).is_some_and(is_sloppy))
    }
}
