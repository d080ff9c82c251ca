//! The external effects of a simulated shard, which the world routes and delays.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_driver::ExpectedKey;
use rondo_driver::clients::ScriptCall;
use rondo_protocol::ClientRequest;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::StandbyOutcome;
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::topology::{DurableState, Topology};
use rondo_protocol::watch::ChangesOutcome;
use rondo_protocol::wire::PeerHello;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::reply::DataReply;

/// The external effects of one turn of a shard.
#[derive(Debug, Default)]
pub struct Output {
    /// Commands for the links to other nodes, in order.
    pub words: Vec<LinkCommand>,
    /// Replies, to be routed to the shard of this node that has the connection.
    pub replies: Vec<(Origin, DataReply, RequestTimings)>,
    /// Answers to the `CHANGES` requests of watchers.
    pub changes: Vec<(Origin, ChangesOutcome)>,
    pub standby: Vec<(Origin, StandbyOutcome)>,
    /// Requests from this shard's clients, to be routed to the shard of this node that owns the key.
    pub requests: Vec<ClientRequest>,
    /// Tasks for the interpreter of the node.
    pub scripts: Vec<ScriptCall>,
    /// Bytes to send to this shard's clients.
    pub told: Vec<(Ticket, Bytes)>,
    pub reads: Vec<(rondo_driver::ReadId, rondo_storage::PageRead)>,
    /// Topology state, including promises, that the node must make durable.
    pub keep: Option<Box<DurableState>>,
    /// Topologies that the node must adopt.
    pub adopted: Vec<Topology>,
    /// Objects appended to the log and the memtable.
    pub appended: Vec<(ObjectKey, EncodedObject)>,
    pub shortcuts: Vec<rondo_driver::Shortcut>,
    /// Deletes that were taken though the disk was full.
    pub deletes_on_full: u64,
    /// Turns that ended with replication messages held back.
    pub sends_delayed: u64,
    /// The time that the store spends on the pages that it has begun to read.
    pub read_time: Duration,
    /// An error that no injected fault can explain.
    pub broken: Option<String>,
    /// The turns in which repair has taken a step.
    pub repair_turns: usize,
}

/// A shard's command to a peer connection.
#[derive(Debug)]
pub enum LinkCommand {
    /// Dials this address and sends the hello. The peer must prove the expected key.
    Dial(Arc<str>, Box<PeerHello>, ExpectedKey),
    Message {
        link: Ticket,
        /// The encoded message.
        bytes: Bytes,
        /// The decoded message, for the trace.
        message: PeerMessage,
        /// Whether the network may duplicate the message, to model a resend. Cores never resend a forwarded request,
        /// because writes are not idempotent.
        may_come_twice: bool,
    },
    /// Closes the sending side of this link gracefully.
    Drain(Ticket),
    Break(Ticket),
}
