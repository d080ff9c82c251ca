//! A simulated client: the real client session over simulated connections, one request at a time.
//!
//! It remembers the context of the last reply for each key, and sends it with the next write if the workload marks that
//! write as informed.

use bytes::Bytes;
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use rondo_client::session::{RequestId, Session};
use rondo_protocol::causality::{VersionVector, decode_context};
use rondo_protocol::now::Instant;
use rondo_protocol::wire::request::Level;

use crate::fault::Seat;
use crate::history::{Key, Kind, OpId};

/// The node and shard that a client connects to.
pub type Target = (Seat, u16);

/// A request that a client is going to send.
#[derive(Clone, Debug)]
pub struct PlannedRequest {
    /// The keys and their operations: one, or a batch of the same kind.
    pub items: Vec<(Key, Kind)>,
    /// The requested R or W.
    pub level: Level,
    pub is_sloppy: bool,
    pub timeout: Duration,
    /// The TTL of the values written.
    pub ttl: Option<Duration>,
    /// Whether the request carries the context of the last reply for its key.
    pub informed: bool,
    pub target: Target,
}

/// A simulated client. It starts without connections.
#[derive(Default)]
pub struct SimClient {
    /// The open connections, by target.
    pub links: BTreeMap<Target, ClientLink>,
    /// The queue of requests to send.
    pub planned_requests: VecDeque<PlannedRequest>,
    pub waiting: Option<Waiting>,
    /// The number of the latest scheduled wake-up. Earlier ones are ignored.
    pub wakings: u64,
    contexts: BTreeMap<Key, (Bytes, VersionVector)>,
}

pub struct ClientLink {
    pub connection: u64,
    /// The life (process start) of the node that the connection belongs to.
    pub life: u64,
    pub session: Session<Vec<OpId>>,
    /// The arrival time of the last byte sent to the node.
    pub last_to_server: Instant,
}

/// A request in progress.
pub struct Waiting {
    pub target: Target,
    /// The request's id on the connection; `None` while the connection is being established.
    pub request: Option<RequestId>,
    pub operations: Vec<OpId>,
}

impl SimClient {
    /// Whether no request is in progress or queued.
    pub fn is_idle(&self) -> bool {
        self.waiting.is_none() && self.planned_requests.is_empty()
    }

    /// The context of the last reply for `key`, encoded and as a version vector; empty if there was no reply.
    pub fn context(&self, key: Key) -> (Bytes, VersionVector) {
        self.contexts.get(&key).cloned().unwrap_or_default()
    }

    /// Stores the context of a reply for `key` and returns its version vector. `None` if it is not valid for this key.
    pub fn remember(&mut self, key: Key, context: &[u8]) -> Option<VersionVector> {
        let seen = decode(key, context)?;
        self.contexts.insert(key, (Bytes::copy_from_slice(context), seen.clone()));
        Some(seen)
    }
}

/// Decodes a context of `key`; an empty context gives an empty vector. `None` if it is not valid for this key.
fn decode(key: Key, context: &[u8]) -> Option<VersionVector> {
    decode_context(&Bytes::copy_from_slice(context), key.object_key().token()).ok()
}
