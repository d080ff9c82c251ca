//! Computes the cluster health that `rondo status` shows. The input is each member's report on itself and its
//! connections to the other members.
//!
//! If a quorum request fails or would fail, [`Verdict::is_well`] must be false. [`Verdict::keeps_quorum`] must then be
//! false too, unless overloaded stores have refused a write. The simulator checks both rules (`checkers/status.rs`).
//!
//! The caller may reach every member even if the members cannot reach each other. So each member is asked which peers
//! it reaches, and whether they are enough for its quorums.

use std::collections::BTreeMap;

use crate::node::NodeId;
use crate::trouble::{Trouble, Troubles};
use crate::wire::{SyncState, TopologyNode};

/// The health of a member, as reported by the member itself.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberReport {
    pub troubles: Troubles,
    pub sync: SyncState,
    /// The members that the reporting member cannot reach.
    pub unreachable: Vec<NodeId>,
}

/// The health of a cluster: all problems that its members' reports show.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// For each trouble (health problem), the members that have it. Members that sent no report are listed under
    /// [`Trouble::OutOfReach`].
    pub troubles: BTreeMap<Trouble, Vec<NodeId>>,
    /// Network partitions: each member that cannot reach other running members, with those members.
    pub partitions: Vec<(NodeId, Vec<NodeId>)>,
    /// True if every member that sent a health report can reach a quorum for all keys.
    pub keeps_quorum: bool,
}

impl MemberReport {
    /// Builds the report from a member's reply to `HELLO`, which lists `nodes`.
    pub fn new(troubles: Troubles, sync: SyncState, nodes: &[TopologyNode]) -> MemberReport {
        let unreachable = nodes.iter().filter(|node| !node.up).map(|node| node.id).collect();
        MemberReport { troubles, sync, unreachable }
    }
}

impl Verdict {
    /// Computes the cluster's health from the members' reports. `None` stands for a member that does not answer.
    pub fn of(members: &[(NodeId, Option<MemberReport>)]) -> Verdict {
        let reports = |id: &NodeId| members.iter().any(|(member, report)| member == id && report.is_some());
        let mut verdict = Verdict { keeps_quorum: true, ..Verdict::default() };
        for (id, report) in members {
            let Some(MemberReport { troubles, sync, unreachable }) = report else {
                verdict.troubles.entry(Trouble::OutOfReach).or_default().push(*id);
                continue;
            };
            let behind: Troubles = (!sync.is_in_sync()).then_some(Trouble::Behind).into_iter().collect();
            troubles.and(behind).iter().for_each(|trouble| verdict.troubles.entry(trouble).or_default().push(*id));
            verdict.keeps_quorum &= sync.wounded_vnodes == 0 && !troubles.iter().any(Trouble::weakens_quorum);
            let cut_off: Vec<NodeId> = unreachable.iter().copied().filter(reports).collect();
            if !cut_off.is_empty() {
                verdict.partitions.push((*id, cut_off));
                // Assume that a partition breaks quorums. One side may have removed the other side's nodes from the
                // ring, and these nodes would not know it.
                verdict.keeps_quorum = false;
            }
        }
        verdict
    }

    /// True if the cluster has no troubles and no partitions. Any one node may then be restarted.
    pub fn is_well(&self) -> bool {
        self.troubles.is_empty() && self.partitions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    fn cannot_reach(others: &[NodeId]) -> Option<MemberReport> {
        Some(MemberReport { unreachable: others.to_vec(), ..MemberReport::default() })
    }

    fn judge(reports: [Option<MemberReport>; 3]) -> Verdict {
        Verdict::of(&IDS.into_iter().zip(reports).collect::<Vec<_>>())
    }

    #[test]
    fn members_that_answer_but_cannot_reach_each_other_are_not_well() {
        assert!(judge([cannot_reach(&[]), cannot_reach(&[]), cannot_reach(&[])]).is_well());
        let verdict = judge([cannot_reach(&[IDS[1]]), cannot_reach(&[]), cannot_reach(&[])]);
        assert_eq!(verdict.partitions, [(IDS[0], vec![IDS[1]])]);
        assert!(!verdict.is_well() && !verdict.keeps_quorum);
    }

    #[test]
    fn a_dead_member_is_no_partition() {
        let verdict = judge([cannot_reach(&[IDS[2]]), cannot_reach(&[IDS[2]]), None]);
        assert_eq!(verdict.troubles, [(Trouble::OutOfReach, vec![IDS[2]])].into());
        assert!(verdict.partitions.is_empty() && verdict.keeps_quorum);
    }

    #[test]
    fn no_quorum_is_promised_while_a_remaining_member_refuses_requests() {
        let stopping = MemberReport { troubles: [Trouble::Stopping].into_iter().collect(), ..MemberReport::default() };
        assert!(!judge([cannot_reach(&[IDS[2]]), Some(stopping), None]).keeps_quorum);
    }
}
