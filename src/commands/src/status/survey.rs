//! Asks each member of a cluster for its report, and summarises the answers for `rondo status`.

use std::sync::Arc;
use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::{Error, Login, Routing};
use rondo_common::quorums::{emptied, keyless};
use rondo_common::summary::{Member, RingFacts, Summary};
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::{Availability, MoveProgress};
use rondo_protocol::verdict::{MemberReport, Verdict};
use rondo_protocol::wire::{ClockReport, TopologyNode};

/// Each cluster member's response to a status query, in routing-table order.
pub(super) struct Survey {
    routing: Arc<Routing>,
    answers: Vec<Answer>,
}

pub(super) enum Answer {
    /// The member answered a ping directly; `time` is the round-trip time.
    Direct {
        time: Duration,
        version: String,
        clock: Option<ClockReport>,
        moving: Option<MoveProgress>,
        report: MemberReport,
    },
    /// The member's status is known only from another member's gossip. A direct query failed, because the member's TLS
    /// certificate does not match its advertised address.
    ByGossip {
        reason: String,
        report: MemberReport,
    },
    None {
        reason: String,
    },
}

impl Survey {
    /// Collects a status report from every member that `client` knows.
    pub(super) fn take(client: &Client, login: &Login) -> Survey {
        let routing = client.routing();
        let answers = routing.nodes().iter().map(|node| ask(login, &routing, node)).collect();
        Survey { routing, answers }
    }

    pub(super) fn members(&self) -> impl Iterator<Item = (&TopologyNode, &Answer)> {
        self.routing.nodes().iter().zip(&self.answers)
    }

    /// Returns the cluster's health summary and its availability. The availability says which quorums can be reached,
    /// and how many more nodes may fail. During a network partition, it is computed from the viewpoint of the
    /// worst-affected member.
    pub(super) fn judge(&self) -> (Summary, Availability) {
        let (ring, keyspaces) = (self.routing.ring(), self.routing.keyspaces());
        let reports = || self.members().filter_map(|(node, answer)| Some((node.id, answer.report()?)));
        let emptied = emptied(ring, keyspaces, reports().map(|(id, report)| (id, report.sync.wounded_vnodes)));
        let answering: Vec<NodeId> = reports().map(|(id, _)| id).filter(|id| !emptied.contains(id)).collect();
        let without = |unreachable: &[NodeId]| {
            Availability::of(ring, keyspaces, |_, id| answering.contains(&id) && !unreachable.contains(&id))
        };
        let cut_off = reports().filter(|(_, report)| report.unreachable.iter().any(|id| answering.contains(id)));
        let availability = cut_off
            .map(|(_, report)| without(&report.unreachable))
            .max_by_key(|seen| (seen.vnodes_below_quorum, usize::MAX - seen.spare_nodes))
            .unwrap_or_else(|| without(&[]));
        let members: Vec<Member<'_>> = self
            .members()
            .map(|(node, answer)| Member {
                id: node.id,
                name: &node.name,
                report: answer.report().cloned(),
                clock: answer.clock(),
            })
            .collect();
        // A member that has restarted has seen only the rest of the move.
        let moving = self.answers.iter().filter_map(Answer::moving).max_by_key(|moving| moving.done_permille);
        let facts = RingFacts {
            keyless: keyless(ring),
            vnodes_below_quorum: availability.vnodes_below_quorum,
            moving: moving.map(Into::into),
            ..RingFacts::default()
        };
        (Summary::of(&members, facts), availability)
    }

    /// True if every responding member can reach a quorum for all keys.
    pub(super) fn keeps_quorum(&self) -> bool {
        let reports: Vec<_> = self.members().map(|(node, answer)| (node.id, answer.report().cloned())).collect();
        Verdict::of(&reports).keeps_quorum
    }
}

impl Answer {
    fn report(&self) -> Option<&MemberReport> {
        match self {
            Answer::Direct { report, .. } | Answer::ByGossip { report, .. } => Some(report),
            Answer::None { .. } => None,
        }
    }

    fn moving(&self) -> Option<MoveProgress> {
        match self {
            Answer::Direct { moving, .. } => *moving,
            Answer::ByGossip { .. } | Answer::None { .. } => None,
        }
    }

    fn clock(&self) -> Option<ClockReport> {
        match self {
            Answer::Direct { clock, .. } => *clock,
            Answer::ByGossip { .. } | Answer::None { .. } => None,
        }
    }
}

/// Requests the status of the member `node` at its advertised address. If the member's TLS certificate does not match
/// that address, derives the status from `entry` instead. `entry` is the routing table received from the seed node.
fn ask(login: &Login, entry: &Routing, node: &TopologyNode) -> Answer {
    let Some(address) = &node.client_addr else {
        return Answer::None { reason: "its address is not known yet".to_owned() };
    };
    let asked = Client::connect_as(login.clone(), &[address])
        .and_then(|client| Ok((client.routing(), client.ping(Some(address))?)));
    match asked {
        Ok((own, time)) => Answer::Direct {
            time,
            version: own.extras().map(|extras| extras.program.clone()).unwrap_or_default(),
            clock: own.extras().map(|extras| extras.clock),
            moving: own.extras().and_then(|extras| extras.moving),
            report: MemberReport::new(own.troubles(), own.sync(), own.nodes()),
        },
        Err(error) if node.up && is_for_another_name(&error) => {
            // Gossip reports the other members' health problems only in aggregate. Assume that this member may have any
            // of them.
            let of_others = entry.extras().map(|extras| extras.troubles_of_others).unwrap_or_default();
            let report = MemberReport::new(entry.troubles().and(of_others), entry.sync(), entry.nodes());
            Answer::ByGossip { reason: error.to_string(), report }
        }
        Err(error) => Answer::None { reason: error.to_string() },
    }
}

fn is_for_another_name(error: &Error) -> bool {
    matches!(error, Error::Rejected { reason, .. } if reason.contains("its certificate is not for"))
}
