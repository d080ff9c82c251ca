//! Recovery of the topology agreement: all members decide an epoch instead of the keepers. It is used when most keepers
//! are permanently lost or run on copies of their data directories.
//!
//! The members decide an epoch with a much higher number than the current one. The voters must include a majority of
//! the keepers, or all surviving keepers. A member that has made a Paxos promise for this epoch accepts no earlier
//! epoch. A keeper that was declared lost therefore cannot get anything decided if it comes back.
//!
//! Each member reports the latest topology that it knows or has accepted from before the recovery. The new topology is
//! based on the one with the highest `BaseRank`.

use super::{Agreement, AgreementAction, NOBODY, Proposal, TopologyBallot};
use crate::node::NodeId;
use crate::now::Instant;
use crate::topology::readmission::is_copy;
use crate::topology::{Member, Topology, TopologyChange, Voters};

/// The order of the topologies on which a recovery may build.
///
/// Keepers can have accepted different topologies for one epoch. As in any Paxos round, only the one with the highest
/// ballot among a majority can be decided.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct BaseRank {
    epoch: u64,
    is_decided: bool,
    ballot: TopologyBallot,
}

impl BaseRank {
    /// The rank of a topology that was accepted under `ballot`. The default ballot marks a decided topology.
    pub(super) fn of(topology: &Topology, ballot: TopologyBallot) -> BaseRank {
        BaseRank { epoch: topology.epoch, is_decided: ballot == TopologyBallot::default(), ballot }
    }
}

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

    /// True if this node may vote on a readmission, which restores the voting rights of members with copied data
    /// directories. `own` is this node's entry in the topology. The node must run on a copy of that entry's directory,
    /// and at that entry's address.
    ///
    /// At another address, the node may belong to a clone of a cluster that is still running. The original cluster must
    /// not learn a later epoch from its clone.
    pub(super) fn may_be_readmitted(&self, own: &Member) -> bool {
        self.is_in_place && is_copy(self.durable_state.disk, own.disk)
    }

    /// Returns the recovery epoch for which this node has made a Paxos promise, or 0 if there is none. In a recovery,
    /// all members vote instead of the regular voters. The node neither votes on nor adopts earlier epochs.
    pub(super) fn promised_recovery(&self) -> u64 {
        self.durable_state.vote.recovery
    }

    /// Proposes to end an unfinished recovery (a vote of all members on a much higher epoch). Called when this member
    /// has made a Paxos promise for that epoch, but sees lower epochs still being decided.
    ///
    /// Either this member was declared lost, or the recovery's proposer has stopped. The promise bars this member from
    /// the lower epochs, so the cluster would continue without it. The proposal either completes the recovery, or moves
    /// all members to the promised epoch.
    pub(super) fn end_recovery(&mut self, now: Instant, actions: &mut Vec<AgreementAction>) {
        let change = TopologyChange::EndRecovery { epoch: self.promised_recovery() };
        if self.pending.iter().all(|change| change.change.by() == Voters::Keepers) {
            self.request(NOBODY, change, now, actions);
        }
    }

    /// Rebases this node's proposal onto the newer topology `base`, by applying the oldest pending change to it.
    pub(super) fn build_on(&mut self, base: Topology, actions: &mut Vec<AgreementAction>) {
        let (Some(change), Some(proposal)) = (self.pending.front(), &mut self.proposal) else { return };
        match base.amended(&change.change) {
            Ok(wanted) => {
                if proposal.taken == TopologyBallot::default() {
                    proposal.topology = wanted.clone();
                }
                proposal.base = base;
                proposal.wanted = wanted;
            }
            Err(senseless) => {
                actions.push(AgreementAction::Tell(change.id, Err(senseless.into())));
                self.pending.pop_front();
                self.proposal = None;
            }
        }
    }

    /// True if a quorum has agreed to the proposed topology. Normally that is a majority of the regular voters
    /// (keepers).
    ///
    /// In a recovery, all members vote. The quorum must then include a majority of the keepers, or all surviving
    /// keepers. This way the proposer learns of every earlier decision that those keepers took part in.
    pub(super) fn is_enough(&self) -> bool {
        let Some(Proposal { by, known, base, heard, .. }) = &self.proposal else { return false };
        let voters = self.voters();
        match by {
            Voters::Keepers => voters.len() / 2 < heard.len(),
            Voters::Members => {
                let has_keepers_of = |topology: &Topology| {
                    let keepers = topology.keepers();
                    let agreed = keepers.iter().filter(|keeper| heard.contains(keeper)).count();
                    let left = keepers.iter().filter(|keeper| voters.contains(keeper)).count();
                    keepers.len() / 2 < agreed || agreed == left
                };
                // `base` may be only accepted, and the keepers of `known` may have decided another topology instead.
                known.present().count() / 2 < heard.len() && has_keepers_of(known) && has_keepers_of(base)
            }
            Voters::WhoeverIsLeft => voters.iter().all(|voter| heard.contains(voter)),
        }
    }
}
