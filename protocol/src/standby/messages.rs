//! The request that one cluster sends to the client port of another, and its reply.

use bytes::Bytes;

use super::pages::{PullOutcome, PullQuery};
use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, fields, kinds, optional, read_body};
use crate::node::NodeId;
use crate::topology::Topology;
use crate::topology::site::LinkRequest;
pub use crate::wire::site_fields::STANDBY_REFUSAL;
use crate::wire::{Opcode, TopologyNode, begin_frame};

/// The first version of the client protocol that has `STANDBY`.
pub const STANDBY_SINCE_VERSION: u8 = 5;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StandbyRequest {
    /// Only the first shard of a node answers this.
    Describe(Box<DescribeQuery>),
    Pull(Box<PullQuery>),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DescribeQuery {
    /// The cluster that the sender expects, and the latest epoch that it knows of it. Both may be 0.
    pub cluster_id: u64,
    pub known_epoch: u64,
    /// A change for the node to propose, if it belongs to that cluster. The sender repeats it until it sees the effect.
    pub link_request: Option<LinkRequest>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StandbyReply {
    Described(Box<SiteDescription>),
    Pulled(PullOutcome),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteDescription {
    pub cluster_id: u64,
    pub epoch: u64,
    /// The node that answers.
    pub node: NodeId,
    /// `None` if the sender knows this epoch. It has the users, but neither options nor the login of a link.
    pub topology: Option<Box<Topology>>,
    pub nodes: Vec<TopologyNode>,
    /// How far each link with another cluster is.
    pub progress: Vec<(u64, Hlc)>,
    /// Why the link request is refused; empty if it is not.
    pub objection: String,
}

impl SiteDescription {
    /// True if the node that answers has left its cluster. Its topology then lacks the users and quotas; see
    /// [`Topology::without_secrets`].
    pub fn is_of_former_member(&self) -> bool {
        self.topology.as_ref().is_some_and(|topology| topology.member(self.node).is_none())
    }
}

kinds!(StandbyRequest: Describe(query) = 1, Pull(query) = 2);
fields!(DescribeQuery: cluster_id, known_epoch, link_request);
kinds!(StandbyReply: Described(description) = 1, Pulled(outcome) = 2);
fields!(SiteDescription: cluster_id, epoch, node, topology, nodes, progress, objection);
optional!(Box<Topology>, LinkRequest);

impl StandbyRequest {
    /// Appends the frame of this request.
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        let frame = begin_frame(out, Opcode::Standby, request_id);
        self.append(out);
        frame.finish(out);
    }

    /// # Errors
    /// `body` is not the body of such a frame.
    pub fn decode(body: Bytes) -> Result<StandbyRequest, DecodeError> {
        read_body(body, "standby request")
    }
}

impl StandbyReply {
    /// Encodes the reply. Its frame holds these bytes compressed.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.append(&mut bytes);
        bytes
    }

    /// # Errors
    /// `bytes` are not the result of [`StandbyReply::to_bytes`].
    pub fn decode(bytes: Bytes) -> Result<StandbyReply, DecodeError> {
        read_body(bytes, "standby reply")
    }
}
