//! The scenarios and events for the planted bugs that a random run does not reveal.

use rondo_protocol::planted::Planted as ProtocolBug;

use super::Bug;
use crate::availability::NodeFault;
use crate::objective::Event;

/// The scenario of this name.
macro_rules! scenario {
    ($name:literal) => {
        Some(include_str!(concat!("../../scenarios/", $name, ".txt")))
    };
}

impl Bug {
    /// For races that chance seldom meets: the scenario in which the bug does harm.
    pub(super) fn scenario(self) -> Option<&'static str> {
        match self {
            Bug::Protocol(ProtocolBug::CopyServedBeforeDurable) => {
                scenario!("a_read_shows_nothing_that_a_crash_takes_back")
            }
            Bug::Protocol(ProtocolBug::ComparisonStartsOver) => scenario!("a_comparison_ends_beside_writes"),
            Bug::Protocol(ProtocolBug::MissingQuorumUnreported) => {
                scenario!("status_knows_the_quorum_of_the_next_ring")
            }
            Bug::Protocol(ProtocolBug::HlcBackwards) => {
                scenario!("a_clock_set_back_does_not_lose_against_its_own_past")
            }
            Bug::Protocol(ProtocolBug::MissedChangeForgotten) => scenario!("who_misses_a_change_of_a_register_is_told"),
            Bug::Protocol(ProtocolBug::GoneAtFirstSweep) => scenario!("one_sweep_forgets_no_delete"),
            Bug::Protocol(_) | Bug::Storage(_) => None,
        }
    }

    /// For bugs that let a half-broken node fail requests: that node's fault.
    pub(super) fn node_fault(self) -> Option<NodeFault> {
        match self {
            Bug::Protocol(ProtocolBug::StoppingPeerStillChosen) => Some(NodeFault::Restart),
            Bug::Protocol(_) | Bug::Storage(_) => None,
        }
    }

    /// For bugs that cost time or availability: the event during which the objective is missed.
    pub(super) fn event(self) -> Option<Event> {
        let Bug::Protocol(bug) = self else { return None };
        match bug {
            ProtocolBug::NoHedge => Some(Event::SlowDiskPlainClient),
            ProtocolBug::QuotaForEachNode => Some(Event::QuotaRestart),
            _ => None,
        }
    }
}
