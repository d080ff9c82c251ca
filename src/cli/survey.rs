//! Asks each member of a cluster for its report, and summarises the answers for `rondo status`.

use std::sync::Arc;
use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::{Error, Login, Routing};
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::Availability;
use rondo_protocol::verdict::{MemberReport, Verdict};
use rondo_protocol::wire::TopologyNode;

use crate::quorums::{emptied, keyless};
use crate::summary::{Member, RingFacts, Summary};

/// The version assumed for nodes that do not report theirs.
const FIRST_VERSION: &str = "0.1.0";

/// The answers of all cluster members to a status query, in the order of the nodes in the routing table.
pub(super) struct Survey {
    routing: Arc<Routing>,
    answers: Vec<Answer>,
}

pub(super) enum Answer {
    /// The member answered a ping directly; `time` is the round-trip time.
    Direct {
        time: Duration,
        version: String,
        report: MemberReport,
    },
    /// The member could not be queried directly, because its TLS certificate does not match its advertised address.
    /// `report` is instead derived from what another member has learned through gossip.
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

    /// Returns the cluster's health summary and its availability, that is, which quorums it has and how many more nodes
    /// it can lose. If some members cannot reach each other, the availability is that of the member with the worst
    /// view.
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
            .map(|(node, answer)| Member { id: node.id, name: &node.name, report: answer.report().cloned() })
            .collect();
        let facts = RingFacts { keyless: keyless(ring), vnodes_below_quorum: availability.vnodes_below_quorum };
        (Summary::of(&members, facts), availability)
    }

    /// True if every member that answers can serve quorum requests for all keys.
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
}

/// Requests the status report of the member `node` at its advertised address. `entry` is the routing table of the node
/// that the operator named. If the member's TLS certificate does not match its address, the report is derived from
/// `entry` instead.
fn ask(login: &Login, entry: &Routing, node: &TopologyNode) -> Answer {
    let Some(address) = &node.client_addr else {
        return Answer::None { reason: "its address is not known yet".to_owned() };
    };
    let asked = Client::connect_as(login.clone(), &[address])
        .and_then(|client| Ok((client.routing(), client.ping(Some(address))?)));
    match asked {
        Ok((own, time)) => Answer::Direct {
            time,
            version: own.extras().map_or(FIRST_VERSION, |extras| &extras.program).to_owned(),
            report: MemberReport::new(own.troubles(), own.sync(), own.nodes()),
        },
        Err(error) if node.up && is_for_another_name(&error) => {
            // Gossip does not say which member has a problem, so assume that this member may have any of the reported
            // ones.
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
