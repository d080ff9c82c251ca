//! Recovery: all members decide an epoch instead of the keepers (the regular voters). It is used when most keepers are
//! permanently lost or run on copies of their data directories.
//!
//! The members decide an epoch with a much higher number. A majority of the keepers must take part, or all keepers that
//! are left. A member that has promised this epoch accepts no earlier one, so a keeper that was declared lost cannot
//! decide anything if it comes back. Each member reports the latest earlier topology that it knows, and the members
//! continue from the latest of these.

use super::{Agreement, AgreementAction, NOBODY, Proposal, TopologyBallot};
use crate::node::NodeId;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::topology::readmission::is_copy;
use crate::topology::{Change, Member, Topology, Voters};

impl Agreement {
    /// The nodes that vote on the proposal.
    pub(super) fn voters(&self) -> Vec<NodeId> {
        match &self.proposal {
            Some(Proposal { by: Voters::Members | Voters::WhoeverIsLeft, known, wanted, .. }) => {
                let left = known.members.iter().filter(|member| wanted.lost(member).is_none());
                left.map(Member::id).collect()
            }
            Some(_) | None => self.keepers(),
        }
    }

    /// True if this node may vote on readmitting copied data directories, including its own. It must run on a copy of
    /// the directory recorded for `own`, and at the recorded address. If it runs at another address, the original
    /// cluster may still be running, and must not learn a later epoch from its copy.
    pub(super) fn may_be_readmitted(&self, own: &Member) -> bool {
        self.is_in_place && is_copy(self.durable_state.disk, own.disk)
    }

    /// The recovery epoch that this node has promised. Earlier epochs are neither voted on nor adopted.
    pub(super) fn promised_recovery(&self) -> u64 {
        if is_planted(Planted::LostKeepersDecide) { 0 } else { self.durable_state.vote.recovery }
    }

    /// Proposes to end an unfinished recovery. Called when another node is seen deciding epochs below the recovery
    /// epoch that this member has promised.
    ///
    /// In that case either this member was declared lost, or the recovery's proposer has stopped. The other members
    /// would continue without this member. So it completes the recovery, or makes all members continue from the
    /// promised epoch.
    pub(super) fn end_recovery(&mut self, now: Instant, actions: &mut Vec<AgreementAction>) {
        let change = Change::EndRecovery { epoch: self.promised_recovery() };
        if self.pending.iter().all(|change| change.change.by() == Voters::Keepers) {
            self.request(NOBODY, change, now, actions);
        }
    }

    /// Rebases the proposal: applies the first pending change to `base`, a newer topology than the one that this node
    /// knew.
    pub(super) fn build_on(&mut self, base: Topology, actions: &mut Vec<AgreementAction>) {
        let (Some(change), Some(proposal)) = (self.pending.front(), &mut self.proposal) else { return };
        match base.amended(&change.change) {
            Ok(wanted) => {
                if proposal.taken == TopologyBallot::default() {
                    proposal.topology = wanted.clone();
                }
                (proposal.base, proposal.wanted) = (base, wanted);
            }
            Err(senseless) => {
                actions.push(AgreementAction::Tell(change.id, Err(senseless.into())));
                self.pending.pop_front();
                self.proposal = None;
            }
        }
    }

    /// True if enough voters have agreed to the proposal. In a recovery they must include a majority of the keepers
    /// (the regular voters) or all surviving keepers. This ensures that every decision in which those keepers took part
    /// is known.
    pub(super) fn is_enough(&self) -> bool {
        let Some(Proposal { by, known, base, heard, .. }) = &self.proposal else { return false };
        let voters = self.voters();
        match by {
            Voters::Keepers => voters.len() / 2 < heard.len(),
            Voters::Members => {
                let keepers = base.keepers();
                let agreed = keepers.iter().filter(|keeper| heard.contains(keeper)).count();
                let left = keepers.iter().filter(|keeper| voters.contains(keeper)).count();
                known.present().count() / 2 < heard.len() && (keepers.len() / 2 < agreed || agreed == left)
            }
            Voters::WhoeverIsLeft => voters.iter().all(|voter| heard.contains(voter)),
        }
    }
}
