//! The Paxos messages that decide the next topology, and the state that a node persists for that agreement.

use bytes::Bytes;

use crate::encoding::{DecodeError, Field, Reader, fields, read_body};
use crate::node::NodeId;
use crate::topology::readmission::number_of_copy;
use crate::topology::{Member, Topology};

/// The Paxos ballot of a topology proposal, unique within its epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct TopologyBallot {
    pub round: u32,
    pub node: NodeId,
    /// Identifies the current life of the proposer's process. It keeps ballots unique, because a node forgets which
    /// ballots it has used when it restarts.
    pub life: u64,
}

/// A node's Paxos acceptor state for topology changes. Normally only the designated voting members (keepers) act as
/// acceptors, and they vote on the next epoch. In a recovery from the loss of most keepers, every member is an
/// acceptor.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopologyVote {
    /// The epoch of the recovery that this vote belongs to, or 0 for a normal vote. A recovery lets all members vote
    /// when too many of the regular voters are lost.
    pub recovery: u64,
    /// The highest ballot promised. Lower ballots are refused.
    pub promised: TopologyBallot,
    /// The last accepted proposal.
    pub accepted: Option<(TopologyBallot, Topology)>,
}

/// The state of the topology agreement that a node persists across restarts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DurableState {
    /// The ID of the data directory that holds this state. The node may vote only if the topology lists this ID for the
    /// node. Otherwise its Paxos promises may be out of date, or stored in another directory.
    pub disk: u64,
    /// The ID of the data directory that this directory replaces, or 0 if there is none. The old ID stays in the
    /// topology until the members agree on the new one.
    pub replaces: u64,
    /// The latest topology that is known to be decided.
    pub topology: Topology,
    /// This node's vote on the next topology.
    pub vote: TopologyVote,
}

impl DurableState {
    /// The state of a new data directory of the node `name`.
    pub fn new(disk: u64, name: &str, topology: Topology) -> DurableState {
        let replaces = topology.named(name).map_or(0, |own| own.disk);
        DurableState { disk, replaces, topology, vote: TopologyVote::default() }
    }

    /// Creates the topology agreement state for a copied data directory. `kept` is the state found in the copy, and
    /// `topology` is the latest topology.
    ///
    /// The copy gets a new directory ID, derived from the original's. It cannot vote until the members accept that ID.
    /// Its Paxos promise and accepted proposal are binding again from then on. They are therefore kept, unless
    /// `topology` belongs to another epoch.
    pub fn of_copy(kept: DurableState, drawn: u64, name: &str, topology: Topology) -> DurableState {
        let disk = number_of_copy(kept.disk, drawn);
        let vote = if topology.epoch == kept.topology.epoch { kept.vote } else { TopologyVote::default() };
        DurableState { vote, ..DurableState::new(disk, name, topology) }
    }

    /// True if this data directory is obsolete, because the node `name` has since run on another one. In that case the
    /// topology lists neither `disk` nor `replaces` for the node. This directory may have missed many topology changes.
    pub fn has_successor(&self, name: &str) -> bool {
        self.topology.named(name).is_some_and(|own| ![self.disk, self.replaces].contains(&own.disk))
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.append(&mut out);
        out
    }

    /// Decodes the output of [`DurableState::encode`].
    ///
    /// # Errors
    /// The bytes are not a valid encoding of the state.
    pub fn decode(bytes: &[u8]) -> Result<DurableState, DecodeError> {
        read_body(Bytes::copy_from_slice(bytes), "topology consensus state")
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AgreementMessage {
    /// Asks the receiver for its topology, if that is newer than the sender's.
    Wanted {
        /// The epoch of the sender's topology.
        epoch: u64,
    },
    Decided {
        topology: Topology,
    },
    /// Paxos phase 1: asks the receiver to promise that it refuses lower ballots.
    Prepare {
        epoch: u64,
        ballot: TopologyBallot,
    },
    Promise {
        epoch: u64,
        ballot: TopologyBallot,
        /// The proposal that the sender has already accepted, with its ballot. In a recovery (a vote of all members), a
        /// sender without one reports its latest known topology instead, with the default ballot.
        accepted: Option<(TopologyBallot, Topology)>,
    },
    /// Paxos phase 2: asks the receiver to accept this topology for its epoch.
    Accept {
        ballot: TopologyBallot,
        topology: Topology,
    },
    Accepted {
        epoch: u64,
        ballot: TopologyBallot,
    },
    /// Rejects a proposal, because the sender has promised a higher ballot.
    Refused {
        epoch: u64,
        ballot: TopologyBallot,
        promised: TopologyBallot,
    },
}

impl AgreementMessage {
    /// The estimated heap memory of the message, in bytes.
    pub(crate) fn payload_bytes(&self) -> usize {
        let topology = match self {
            AgreementMessage::Decided { topology } | AgreementMessage::Accept { topology, .. } => Some(topology),
            AgreementMessage::Promise { accepted, .. } => accepted.as_ref().map(|(_, topology)| topology),
            AgreementMessage::Wanted { .. }
            | AgreementMessage::Prepare { .. }
            | AgreementMessage::Accepted { .. }
            | AgreementMessage::Refused { .. } => None,
        };
        topology.map_or(0, |topology| 4 * topology.owners.len() + size_of::<Member>() * topology.members.len())
    }
}

fields!(TopologyBallot: round, node, life);
fields!(TopologyVote: recovery, promised, accepted);
fields!(DurableState: disk, replaces, topology, vote);

/// Encoded as `u8 kind`, followed by the fields.
impl Field for AgreementMessage {
    fn append(&self, out: &mut Vec<u8>) {
        match self {
            AgreementMessage::Wanted { epoch } => {
                out.push(1);
                epoch.append(out);
            }
            AgreementMessage::Decided { topology } => {
                out.push(2);
                topology.append(out);
            }
            AgreementMessage::Prepare { epoch, ballot } => {
                out.push(3);
                (*epoch, *ballot).append(out);
            }
            AgreementMessage::Promise { epoch, ballot, accepted } => {
                out.push(4);
                (*epoch, *ballot).append(out);
                accepted.append(out);
            }
            AgreementMessage::Accept { ballot, topology } => {
                out.push(5);
                (*ballot, topology.clone()).append(out);
            }
            AgreementMessage::Accepted { epoch, ballot } => {
                out.push(6);
                (*epoch, *ballot).append(out);
            }
            AgreementMessage::Refused { epoch, ballot, promised } => {
                out.push(7);
                (*epoch, *ballot).append(out);
                promised.append(out);
            }
        }
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<AgreementMessage, DecodeError> {
        let kind: u8 = reader.read(what)?;
        Ok(match kind {
            1 => AgreementMessage::Wanted { epoch: reader.read("epoch")? },
            2 => AgreementMessage::Decided { topology: reader.read("topology")? },
            3 => AgreementMessage::Prepare { epoch: reader.read("epoch")?, ballot: reader.read("ballot")? },
            4 => {
                let (epoch, ballot) = reader.read("ballot")?;
                AgreementMessage::Promise { epoch, ballot, accepted: reader.read("topology")? }
            }
            5 => AgreementMessage::Accept { ballot: reader.read("ballot")?, topology: reader.read("topology")? },
            6 => AgreementMessage::Accepted { epoch: reader.read("epoch")?, ballot: reader.read("ballot")? },
            7 => {
                let (epoch, ballot) = reader.read("ballot")?;
                AgreementMessage::Refused { epoch, ballot, promised: reader.read("ballot")? }
            }
            found => return Err(DecodeError::BadValue { what, found: found.into() }),
        })
    }
}
