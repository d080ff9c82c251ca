//! Finds what keeps a due sweep from running, for the status and the metrics.

use core::time::Duration;

use rondo_protocol::cluster::Gossip;
use rondo_protocol::cluster::gossip::{MemberView, Standing};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::Instant;
use rondo_protocol::topology::Topology;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::view::ClusterView;

/// A member or a standby for which a due sweep waits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SweepWait {
    pub name: String,
    pub cause: SweepWaitCause,
    /// How long the sweep has been due.
    pub time: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SweepWaitCause {
    Unreachable,
    /// The member has not finished repair, or still holds hints.
    Repair,
    /// The member receives keys in the current step of a move.
    Move,
    /// The member has no disk space for the current step of a move.
    PausedMove,
    /// The standby has not copied the previous sweep.
    Standby,
}

impl SweepWaitCause {
    /// The name in metrics and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            SweepWaitCause::Unreachable => "unreachable",
            SweepWaitCause::Repair => "repair",
            SweepWaitCause::Move => "move",
            SweepWaitCause::PausedMove => "move-paused",
            SweepWaitCause::Standby => "standby",
        }
    }
}

/// Lists the standbys that block the sweep, and the members with the first cause that any has. The others only wait for
/// those: no member finishes its repair while another one is away.
pub(super) fn sweep_waits(
    (due_since, now): (Instant, Instant),
    view: &ClusterView,
    topology: &Topology,
    gossip: &Gossip,
) -> Vec<SweepWait> {
    let others = gossip.members(now).filter(|member| member.node != view.me);
    let away: Vec<NodeId> = others.filter(is_away).map(|member| member.node).collect();
    let is_in_step = topology.next.is_some() && !topology.is_resting();
    let has_cause = |node: NodeId, cause: SweepWaitCause| match cause {
        SweepWaitCause::Unreachable => away.contains(&node),
        SweepWaitCause::PausedMove => is_in_step && is_paused(gossip, node),
        SweepWaitCause::Move => is_in_step && gossip.said_by(node).is_none_or(|said| said.complete != view.epoch),
        SweepWaitCause::Repair => gossip.said_by(node).is_none_or(|said| said.settled != view.epoch),
        SweepWaitCause::Standby => false,
    };
    let wait = |name: &String, cause| SweepWait { name: name.clone(), cause, time: now - due_since };
    let members_with = |cause| {
        let members = topology.members.iter().filter(|member| has_cause(member.id(), cause));
        Some(members.map(|member| wait(&member.name, cause)).collect::<Vec<_>>()).filter(|waits| !waits.is_empty())
    };
    let causes =
        [SweepWaitCause::Unreachable, SweepWaitCause::PausedMove, SweepWaitCause::Move, SweepWaitCause::Repair];
    let mut waits = causes.into_iter().find_map(members_with).unwrap_or_default();
    let standbys = topology.site.unconfirmed(topology.sweeps.latest.epoch);
    waits.extend(standbys.map(|standby| wait(&standby.address, SweepWaitCause::Standby)));
    waits
}

pub(super) fn is_away(member: &MemberView) -> bool {
    matches!(member.standing, Standing::Unheard | Standing::Suspected)
}

/// True if `node` reports that it has no disk space for the current step of a move.
pub(super) fn is_paused(gossip: &Gossip, node: NodeId) -> bool {
    let details = gossip.said_by(node).and_then(|said| said.details.as_ref());
    details.is_some_and(|details| details.troubles.contains(Trouble::MovePaused))
}
