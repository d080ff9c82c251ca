//! Recovery: the members decide an epoch instead of the keepers, when most keepers are permanently lost or run on
//! copies of their data directories.
//!
//! The members decide a far later epoch. Most keepers take part in that, or all that are left. A member that has
//! promised the epoch accepts no earlier one, so a keeper that was given up decides nothing if it comes back. Each
//! member reports the latest earlier topology that it knows, and the members continue from the latest of these.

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

    /// True if this node may vote on readmitting copied data directories, its own included: it runs on a copy of the
    /// directory recorded for `own`, at the recorded address. At another address the original cluster may still be
    /// running, and must not learn a later epoch from its copy.
    pub(super) fn may_be_readmitted(&self, own: &Member) -> bool {
        self.is_in_place && is_copy(self.durable_state.disk, own.disk)
    }

    /// The recovery epoch that this node has promised. Earlier epochs are neither voted on nor adopted.
    pub(super) fn promised_recovery(&self) -> u64 {
        if is_planted(Planted::LostKeepersDecide) { 0 } else { self.durable_state.vote.recovery }
    }

    /// Requests the end of an unfinished recovery, after another node was seen deciding epochs before the one that this
    /// member has promised. Either this member was given up, or the recovery's proposer has stopped. The other members
    /// would continue without this one, so it completes the recovery, or makes all members continue from that epoch.
    pub(super) fn end_recovery(&mut self, now: Instant, actions: &mut Vec<AgreementAction>) {
        let change = Change::EndRecovery { epoch: self.promised_recovery() };
        if self.pending.iter().all(|change| change.change.by() == Voters::Keepers) {
            self.request(NOBODY, change, now, actions);
        }
    }

    /// Applies the first pending change to `base`, which is later than the topology that was known here.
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

    /// True if enough voters have agreed to the proposal. In a recovery they must include a majority of the keepers, or
    /// all surviving keepers, so that every decision in which those keepers took part is known.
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
