//! Clients connect to nodes and send requests.

use bytes::Bytes;
use core::time::Duration;

use rondo_client::session::{RequestId, Session};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::wire::BatchKind;
use rondo_protocol::wire::request::{DataRequest, QuorumKind, RequestOptions};

use super::{Occurrence, World};
use crate::client::{ClientLink, PlannedRequest, Target, Waiting};
use crate::fault::Seat;
use crate::history::{History, Key, Kind, OpId, Operation, Outcome};

/// The limit on requests in flight per connection. Abandoned requests may still count.
const IN_FLIGHT_MAX: usize = 64;
/// How long a client waits beyond its request's timeout. A running node always replies at the timeout, so a longer
/// silence is a hang.
const GRACE: Duration = Duration::from_secs(4);
/// The timeout for establishing a connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

impl World {
    /// Starts all clients of the workload.
    pub fn begin_clients(&mut self) {
        for client in 0..self.profile.workload.clients {
            self.wake_later(client, Duration::from_millis(1), Duration::from_millis(50));
        }
    }

    /// The index of the extra client, which sends the simulator's own requests.
    pub fn operator(&self) -> usize {
        self.clients.len() - 1
    }

    pub fn ask(&mut self, client: usize, planned: PlannedRequest) {
        self.clients[client].planned_requests.push_back(planned);
        if self.clients[client].waiting.is_none() {
            self.wake_later(client, Duration::ZERO, Duration::ZERO);
        }
    }

    /// Wakes a client, which abandons its overdue request or sends the next one.
    pub(super) fn wake(&mut self, client: usize, waking: u64) {
        if self.clients[client].wakings != waking {
            return;
        }
        if self.clients[client].waiting.is_some() {
            return self.give_up(client);
        }
        if self.clients[client].planned_requests.is_empty() && client != self.operator() {
            let planned_requests = self.workload.draw(&self.cluster);
            self.clients[client].planned_requests.extend(planned_requests);
        }
        self.ask_next(client);
    }

    fn ask_next(&mut self, client: usize) {
        let Some(planned) = self.clients[client].planned_requests.front() else { return };
        let target = planned.target;
        if !self.clients[client].links.contains_key(&target) && !self.open_link(client, target) {
            // The node is down. Drop the request: retrying it would block the client until the node is back.
            self.clients[client].planned_requests.pop_front();
            return self.pause(client);
        }
        if self.clients[client].links[&target].session.welcome().is_some() {
            self.send_next(client, target);
        } else {
            self.clients[client].waiting = Some(Waiting { target, request: None, operations: Vec::new() });
            self.wake_later(client, CONNECT_TIME_MAX, CONNECT_TIME_MAX);
        }
    }

    fn open_link(&mut self, client: usize, target: Target) -> bool {
        let Some((connection, life)) = self.connect(client, target) else { return false };
        let mut hello = Vec::new();
        let session = Session::open(IN_FLIGHT_MAX, Some(ShardIndex(target.1)), "simulated", &mut hello);
        let now = self.now();
        let last_to_server = self.send_to_server((connection, target.0, life), hello, now);
        self.clients[client].links.insert(target, ClientLink { connection, life, session, last_to_server });
        true
    }

    pub(super) fn send_next(&mut self, client: usize, target: Target) {
        let Some(mut planned) = self.clients[client].planned_requests.pop_front() else { return };
        // At most one delete per key may be unsettled, so that each tombstone can be attributed to its delete.
        for (key, kind) in &mut planned.items {
            if *kind == Kind::Delete && self.history.has_open_delete(*key) {
                *kind = Kind::Put { value_bytes: 16 };
            }
        }
        let operations: Vec<OpId> =
            planned.items.iter().map(|(key, kind)| self.begin_operation(client, &planned, *key, *kind)).collect();
        let now = self.now();
        let sim = &mut self.clients[client];
        let contexts: Vec<Bytes> = planned
            .items
            .iter()
            .map(|(key, _)| if planned.informed { sim.context(*key).0 } else { Bytes::new() })
            .collect();
        let Some(link) = sim.links.get_mut(&target) else { return };
        let mut out = Vec::new();
        let sent = encode(&mut link.session, &planned, now, &operations, contexts, &mut out);
        let (connection, life, last) = (link.connection, link.life, link.last_to_server);
        let patience = planned.timeout + GRACE;
        sim.waiting = Some(Waiting { target, request: sent, operations });
        let begun = last.max(now) + self.network.request_delay(&mut self.coverage);
        let last = self.send_to_server((connection, target.0, life), out, begun);
        if let Some(link) = self.clients[client].links.get_mut(&target) {
            link.last_to_server = last;
        }
        self.wake_later(client, patience, patience);
    }

    fn begin_operation(&mut self, client: usize, planned: &PlannedRequest, key: Key, kind: Kind) -> OpId {
        let context = if planned.informed && kind != Kind::Get {
            self.clients[client].context(key).1
        } else {
            Default::default()
        };
        let (started, required) = (self.now(), self.cluster.required(planned.level));
        let id = self.history.begin(Operation {
            client,
            key,
            kind,
            until: started + planned.timeout,
            required,
            replicas: self.cluster.copies(),
            is_sloppy: planned.is_sloppy,
            is_cut_off: kind == Kind::Get && required == 1 && self.is_cut_off(planned.target.0, key),
            ttl: planned.ttl,
            context,
            started,
            ended: None,
            outcome: Outcome::Pending,
        });
        self.trace.note(started, "ask", &[id.0 as u64], || {
            let (seat, shard) = planned.target;
            format!("{id}: client {client} asks {seat}/{shard} to {kind:?} {key} with {required}")
        });
        id
    }

    /// Handles a client's timeout. An unanswered request to a serving node is a liveness violation.
    fn give_up(&mut self, client: usize) {
        let Some(waiting) = self.clients[client].waiting.take() else { return };
        if let Some(id) = waiting.operations.first() {
            let seat: Seat = waiting.target.0;
            self.broken("liveness", format!("{id} was never answered by {seat}, which serves"));
            return;
        }
        self.clients[client].planned_requests.pop_front();
        self.lose_link(client, waiting.target);
        self.pause(client);
    }

    pub(super) fn pause(&mut self, client: usize) {
        let pause = self.profile.workload.pause;
        self.wake_later(client, Duration::from_micros(10), pause);
    }

    fn wake_later(&mut self, client: usize, soonest: Duration, latest: Duration) {
        let time = self.random.time(soonest, latest);
        self.clients[client].wakings += 1;
        let waking = self.clients[client].wakings;
        self.schedule.after(time, Occurrence::Wake { client, waking });
    }
}

fn encode(
    session: &mut Session<Vec<OpId>>,
    planned: &PlannedRequest,
    now: Instant,
    operations: &[OpId],
    contexts: Vec<Bytes>,
    out: &mut Vec<u8>,
) -> Option<RequestId> {
    let quorum = if planned.is_sloppy { QuorumKind::Sloppy } else { QuorumKind::Strict };
    let (options, until) = (
        RequestOptions { level: planned.level, quorum, ttl: planned.ttl, ..RequestOptions::default() },
        now + planned.timeout,
    );
    let items = planned.items.iter().zip(operations).zip(contexts);
    let requests: Vec<DataRequest> = items
        .map(|(((key, kind), id), context)| {
            let key = key.object_key();
            match *kind {
                Kind::Get => DataRequest::Get { key, options },
                Kind::Put { value_bytes } => {
                    DataRequest::Put { key, options, context, value: History::value_of(*id, value_bytes) }
                }
                Kind::Delete => DataRequest::Delete { key, options, context },
            }
        })
        .collect();
    let tag = operations.to_vec();
    match requests.as_slice() {
        [request] => session.request(request, until, tag, out).ok(),
        batch => session.batch(BatchKind::of(batch.first()?), &options, batch, until, tag, out).ok(),
    }
}
