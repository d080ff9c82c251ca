//! The handshake between nodes.
//!
//! Both sides of a link first show that they are members of the same cluster. A refusal contains the reason and the
//! remedy.

use core::num::NonZeroU16;
use std::sync::Arc;

use super::frame::append_frame;
use super::peer::Stamp;
use super::{NamedFeatures, Opcode, PeerVersion};
use crate::encoding::{fields, numbered};
pub use crate::limits::PEER_HELLO_BODY_BYTES_MAX;
use crate::node::PeerShard;
use crate::topology::{Member, Topology};

/// The part of the handshake that both sides send.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerGreeting {
    /// The sender's epoch, and its clocks when the link was dialled or accepted.
    pub stamp: Stamp,
    pub from: PeerShard,
    /// The number of shards of the node.
    pub shards: NonZeroU16,
    /// Identifies the current life of the sender's process, so that peers can detect a restart.
    pub life: u64,
    /// The address at which clients reach the sender; `None` if it is not configured.
    pub client_addr: Option<Arc<str>>,
    pub features: NamedFeatures,
}

/// The first message of the node that opens a link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerHello {
    /// The lowest peer protocol version that the caller supports.
    pub version_min: u8,
    pub version_max: u8,
    pub cluster_id: u64,
    pub cluster: String,
    pub name: String,
    pub rack: String,
    pub greeting: PeerGreeting,
    /// The node and shard that the caller wants to reach. If the node has no shard with this index, another of its
    /// shards answers.
    pub target: PeerShard,
}

/// The handshake reply that accepts a link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerWelcome {
    /// The protocol version of the link.
    pub version: PeerVersion,
    pub greeting: PeerGreeting,
}

/// The first message of a node that wants to become a member. The node repeats the message until it is admitted. If the
/// receiver is not a member either, it answers with its own `PeerJoin`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerJoin {
    /// The name of the cluster to join.
    pub cluster: String,
    /// The ID of the cluster whose backup was restored into the data directory; 0 if there is none.
    pub cluster_id: u64,
    /// The ID of the node's data directory from an earlier membership, or 0 if it has none. With a non-zero ID the node
    /// does not ask to join. It only asks whether it is still a member.
    pub former: u64,
    pub member: Member,
    /// The highest common peer version, or `None` if the node is too old. It is the low byte of the frame's request ID.
    pub version: Option<PeerVersion>,
    pub features: NamedFeatures,
}

/// The proof that the sender knows the cluster key. The called node answers a valid proof with its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerProof {
    /// An HMAC-SHA-256 over two inputs: the sender's role in the connection, and the TLS channel binding.
    pub proof: [u8; 32],
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerAdmitted {
    /// The current topology.
    pub topology: Topology,
}

numbered! {
    /// Why a link is refused. The numbers are those on the wire.
    RejectReason: u16 {
        /// No common protocol version: upgrade one of the two nodes.
        Version = 1,
        /// The address is wrong, or the data directory belongs to another cluster.
        OtherCluster = 2,
        /// The caller is not a member.
        UnknownNode = 3,
        /// The node that answers at this address is not the expected one.
        WrongTarget = 4,
        /// The hello is invalid.
        Malformed = 5,
        /// Another node of this name is running with another data directory.
        NameTaken = 6,
        /// The caller should try again later. Either the members have not yet agreed to admit the caller, or the
        /// answering node is not yet a member itself.
        NotYet = 7,
        /// The caller is not authenticated. Its data directory is unknown to the cluster, and it has not proved that it
        /// knows the cluster key.
        NoClusterKey = 8,
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerReject {
    pub reason: RejectReason,
    /// An explanation for the operator: what was expected, what was found, and what to do.
    pub message: String,
}

fields!(PeerGreeting: stamp, from, shards, life, client_addr; features);
fields!(PeerHello: version_min, version_max, cluster_id, cluster, name, rack, greeting, target);
fields!(PeerWelcome: version, greeting);
fields!(PeerReject: reason, message);
fields!(PeerJoin: cluster, cluster_id, former, member; version, features);
fields!(PeerAdmitted: topology);
fields!(PeerProof: proof);

/// Generates the `encode` method of each listed handshake message type. The method writes the message as one frame,
/// whose opcode has the same name as the type.
macro_rules! frames {
    ($($name:ident),*) => {$(
        impl $name {
            pub fn encode(&self, out: &mut Vec<u8>) {
                append_frame(Opcode::$name, 0, self, out);
            }
        }
    )*};
}

frames!(PeerReject, PeerAdmitted, PeerProof);

impl PeerReject {
    /// The refusal of the node `name`, which has no peer version in common with this one.
    pub fn too_old(name: &str) -> PeerReject {
        let message = format!(
            "{name} runs a version of rondo before 0.6.0: upgrade it to 0.6.0 first, or stop all nodes and upgrade them \
             together"
        );
        PeerReject { reason: RejectReason::Version, message }
    }
}

impl PeerHello {
    pub fn encode(&self, out: &mut Vec<u8>) {
        append_frame(Opcode::PeerHello, self.greeting.features.to_request_id(), self, out);
    }
}

impl PeerWelcome {
    pub fn encode(&self, out: &mut Vec<u8>) {
        append_frame(Opcode::PeerWelcome, self.greeting.features.to_request_id(), self, out);
    }
}

impl PeerJoin {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let version = self.version.map_or(0, |version| version as u32);
        append_frame(Opcode::PeerJoin, self.features.to_request_id() | version, self, out);
    }
}
