//! The conditions on which the linearizability of registers rests. One real core runs, and the test plays its peers.

mod acceptor;
mod coordinator;
mod records;

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::{ActorId, Ballot, Dot, Hlc};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::register::vote::Vote;
use rondo_protocol::register::{Edit, Held, RegisterRecord};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::Boot;
use rondo_protocol::topology::Topology;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{Action, Change, Condition};
use rondo_protocol::{Effect, Event};

use crate::support::topologies::{NAMES, NodeSet, member, owned_by};
use crate::support::{self, SmallShard};

const NOW: Now = Now { instant: Instant(5_000_000), wall: Hlc(1_000_000 << 16) };
const EPOCH: u64 = 2;

/// The first member of a cluster.
struct Node {
    shard: SmallShard,
    outputs: Outputs,
}

#[derive(Default)]
struct Outputs {
    replies: Vec<DataReply>,
    votes: Vec<Vote>,
    /// The requests of Paxos rounds.
    requests: Vec<PeerMessage>,
}

/// An edit that is a plain function.
#[derive(Debug)]
struct EditFn(fn(Held) -> Held);

impl Node {
    fn new(topology: &Topology) -> Node {
        Node::booted(topology, |_| {})
    }

    fn booted(topology: &Topology, change: impl FnOnce(&mut Boot)) -> Node {
        let mut boot = support::boot(Arc::new(topology.view(member(0).id()).expect("a ring")));
        change(&mut boot);
        let mut node = Node { shard: SmallShard::new(boot, NOW), outputs: Outputs::default() };
        for peer in 1..NAMES.len() {
            node.handle(support::link(member(peer).id(), true));
            node.handle(node.message(peer, topology.epoch, PeerMessage::Missed));
        }
        node
    }

    fn message(&self, from: usize, epoch: u64, message: PeerMessage) -> Event {
        Event::Message { from: support::peer(member(from).id()), stamp: Stamp::new(epoch, self.shard.now), message }
    }

    /// Handles an event, and makes its records durable.
    fn handle(&mut self, event: Event) {
        self.shard.handle(event, |effect| self.outputs.note(effect));
        self.shard.sync(|effect| self.outputs.note(effect));
    }

    fn pass(&mut self, time: Duration) {
        self.shard.pass(time, |effect| self.outputs.note(effect));
        self.shard.sync(|effect| self.outputs.note(effect));
    }

    fn adopt(&mut self, topology: &Topology) {
        self.handle(Event::ViewChanged { view: Arc::new(topology.view(member(0).id()).expect("a ring")) });
    }
}

impl Outputs {
    fn note(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Reply { reply, .. } => self.replies.push(reply),
            Effect::Send { message: PeerMessage::RegVote { vote, .. }, .. } => self.votes.push(vote),
            Effect::Send {
                message:
                    request @ (PeerMessage::RegRead { .. } | PeerMessage::RegPrepare { .. } | PeerMessage::RegAccept { .. }),
                ..
            } => self.requests.push(request),
            _ => {}
        }
        None
    }
}

impl Edit for EditFn {
    /// Answers with the value that it has found.
    fn apply(&self, _: Hlc, held: Held) -> (Held, Bytes) {
        let answer = held.value.clone().unwrap_or_default();
        (self.0(held), answer)
    }

    fn bytes(&self) -> usize {
        0
    }
}

/// A cluster in which these members, at most five, are the replicas of all registers.
fn registers(replicas: NodeSet) -> Topology {
    Topology {
        keyspaces: vec![Keyspace::new("registers", 5, ConflictPolicy::Register)],
        ..owned_by(NAMES.len(), replicas)
    }
}

fn key() -> ObjectKey {
    ObjectKey::new(b"registers", b"leader").expect("a short name")
}

/// A ballot of another coordinator. It is in the past, unless `round` exceeds the time of [`NOW`].
fn ballot(round: u64) -> Ballot {
    Ballot { epoch: EPOCH, dot: Dot { hlc: Hlc(round), actor: ActorId::from_u64(7) } }
}

/// The record of a put in `round`.
fn record(round: u64, value: &'static str) -> RegisterRecord {
    let (accepted, value) = (ballot(round), Some(value.into()));
    RegisterRecord { accepted, written: accepted, promised: accepted.successor(), value, ..RegisterRecord::default() }
}

/// The first change of `client`.
fn change(client: u64, condition: Condition, action: Action) -> Change {
    Change { client, number: 1, since: EPOCH, context: Bytes::new(), condition, action }
}
