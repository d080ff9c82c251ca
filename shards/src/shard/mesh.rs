//! Message passing between the shards of one node, each of which runs on its own CPU core.
//!
//! Each shard has one inbox for work and one for replies, so that queued work never blocks replies. In each turn, a
//! shard sends every other shard at most one batch of each kind.
//!
//! Sending never blocks. If the work inbox is full, the requests are answered with `Busy`. If the reply inbox is full,
//! the sender keeps the replies and retries. It cannot hold more replies than there are requests in progress.

use core::fmt;
use std::os::fd::OwnedFd;

use bytes::BytesMut;
use flume::{Receiver, Sender, TrySendError};
use rondo_driver::clients::{ClientGreeting, RedisGreeting};
use rondo_protocol::ClientRequest;
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ticket::Origin;
use rondo_protocol::wire::reply::DataReply;

use crate::limits::{INBOX_BATCHES_MAX, MESH_BATCH_ITEMS_FIRST, REPLY_BATCHES_MAX, TELL_LIMIT};
use crate::net::Channel;
use crate::security::anonymous_clients::Connected;
use crate::shard::reactor::Reactor;

/// The shard that runs the node's control plane: gossip, the topology agreement, and calls between nodes.
pub(crate) const FIRST_SHARD: ShardIndex = ShardIndex(0);

/// A connection being handed over to the shard that will serve it.
#[derive(Debug)]
pub(crate) struct HandedConnection {
    pub(crate) descriptor: OwnedFd,
    pub(crate) channel: Channel,
    pub(crate) first: FirstMessage,
    /// Bytes already read after the first message.
    pub(crate) rest: BytesMut,
}

/// The first message of a connection, decoded and accepted.
#[derive(Debug)]
pub(crate) enum FirstMessage {
    /// A client of the binary protocol. If the client has not logged in, `Connected` is a guard that keeps it listed as
    /// a connected anonymous client.
    Client(ClientGreeting, Option<Connected>),
    /// A client that speaks the Redis protocol. Nothing has been read from its connection yet.
    Redis(Box<RedisGreeting>, Option<Connected>),
    Peer(Box<rondo_protocol::cluster::links::Caller>),
}

/// A closure sent to another shard, which runs it in the next turn.
pub(crate) struct ShardTask(Box<dyn FnOnce(&mut Reactor) + Send>);

impl ShardTask {
    pub(crate) fn run(self, reactor: &mut Reactor) {
        (self.0)(reactor);
    }
}

impl fmt::Debug for ShardTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShardTask")
    }
}

/// How long a sender waits if the inbox of the receiving shard is full. If the inbox is still full after that time, the
/// task is dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WaitForRoom {
    /// Do not wait. For executors, which must not block.
    No,
    /// Wait for space in the receiving shard's inbox, but no longer than [`TELL_LIMIT`].
    Briefly,
    /// Wait for space in the receiving shard's inbox for as long as that shard runs. Used for messages that must not be
    /// dropped, because the sender does not retry.
    Always,
}

#[derive(Debug)]
pub(crate) enum Inbound {
    /// Client requests forwarded to this shard because it owns their keys.
    Requests(Vec<ClientRequest>),
    /// A connection handed over to this shard, because the connection's first message asked for this shard.
    Connection(Box<HandedConnection>),
    Task(ShardTask),
}

/// A reply and its timings, sent to the shard that owns the client's connection.
pub(crate) type MeshReply = (Origin, DataReply, RequestTimings);

/// The receiving ends of one shard's two channels: one for work and one for replies.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    pub(crate) work: Receiver<Inbound>,
    pub(crate) replies: Receiver<Vec<MeshReply>>,
}

/// The sending ends of the inboxes of all shards on this node. Messages for each shard are collected here during a
/// turn, and then sent as a batch.
#[derive(Debug)]
pub(crate) struct Mesh {
    routes: Vec<Route>,
}

#[derive(Debug)]
struct Route {
    work: Sender<Inbound>,
    answers: Sender<Vec<MeshReply>>,
    requests: Vec<ClientRequest>,
    replies: Vec<MeshReply>,
}

impl Mesh {
    /// Creates the channels between `shards` shards. Returns a handle that can send to all of them, and the inbox of
    /// each.
    pub(crate) fn new(shards: usize) -> (Mesh, Vec<Inbox>) {
        Mesh::with_bounds(shards, INBOX_BATCHES_MAX, REPLY_BATCHES_MAX)
    }

    fn with_bounds(shards: usize, work_max: usize, replies_max: usize) -> (Mesh, Vec<Inbox>) {
        let ends = |_| {
            let (work_in, work) = flume::bounded(work_max);
            let (answers, replies) = flume::bounded(replies_max);
            (Route { work: work_in, answers, requests: Vec::new(), replies: Vec::new() }, Inbox { work, replies })
        };
        let (routes, inboxes) = (0..shards).map(ends).unzip();
        (Mesh { routes }, inboxes)
    }

    /// Returns another mesh handle that sends to the same inboxes.
    pub(crate) fn again(&self) -> Mesh {
        let again = |route: &Route| Route {
            work: route.work.clone(),
            answers: route.answers.clone(),
            requests: Vec::new(),
            replies: Vec::new(),
        };
        Mesh { routes: self.routes.iter().map(again).collect() }
    }

    /// Queues a request for the shard `owner`. It is sent at the end of the current turn.
    pub(crate) fn forward(&mut self, owner: ShardIndex, request: ClientRequest) {
        push(&mut self.routes[usize::from(owner.0)].requests, request);
    }

    /// Queues a reply for the shard `home`, which owns the client's connection. The reply is sent at the end of the
    /// current turn.
    pub(crate) fn reply(&mut self, home: ShardIndex, reply: MeshReply) {
        if let Some(route) = self.routes.get_mut(usize::from(home.0)) {
            push(&mut route.replies, reply);
        }
    }

    /// Hands a connection over to `shard`. Returns the connection as the error if that shard's inbox is full.
    pub(crate) fn hand_over(
        &self,
        shard: ShardIndex,
        connection: HandedConnection,
    ) -> Result<(), Box<HandedConnection>> {
        let route = &self.routes[usize::from(shard.0)];
        route.work.try_send(Inbound::Connection(Box::new(connection))).map_err(|error| match error.into_inner() {
            Inbound::Connection(connection) => connection,
            _ => unreachable!("it gives back what it was given"),
        })
    }

    /// Iterates over the indexes of the node's shards.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardIndex> {
        (0..).zip(&self.routes).map(|(index, _)| ShardIndex(index))
    }

    /// Sends the closure `task` to `shard`, which runs it. `wait` determines how long to wait if that shard's inbox is
    /// full.
    pub(crate) fn run(&self, shard: ShardIndex, wait: WaitForRoom, task: impl FnOnce(&mut Reactor) + Send + 'static) {
        let (inbox, task) = (&self.routes[usize::from(shard.0)].work, Inbound::Task(ShardTask(Box::new(task))));
        match wait {
            WaitForRoom::No => drop(inbox.try_send(task)),
            WaitForRoom::Briefly => drop(inbox.send_timeout(task, TELL_LIMIT)),
            WaitForRoom::Always => drop(inbox.send(task)),
        }
    }

    /// Sends all queued requests and replies to the other shards. Requests whose destination inbox is full are moved to
    /// `refused`.
    pub(crate) fn flush(&mut self, refused: &mut Vec<ClientRequest>) {
        for route in &mut self.routes {
            route.flush_replies();
            route.flush_requests(refused);
        }
    }
}

/// Appends `item` to a batch of messages for another shard. The batch is allocated on first use, so that no memory is
/// held for a shard to which nothing is sent.
fn push<T>(batch: &mut Vec<T>, item: T) {
    if batch.capacity() == 0 {
        batch.reserve(MESH_BATCH_ITEMS_FIRST);
    }
    batch.push(item);
}

impl Route {
    fn flush_requests(&mut self, refused: &mut Vec<ClientRequest>) {
        if self.requests.is_empty() {
            return;
        }
        let batch = Inbound::Requests(core::mem::take(&mut self.requests));
        if let Err(error) = self.work.try_send(batch)
            && let Inbound::Requests(mut batch) = error.into_inner()
        {
            refused.append(&mut batch);
            self.requests = batch; // Its allocation is reused.
        }
    }

    fn flush_replies(&mut self) {
        if self.replies.is_empty() {
            return;
        }
        match self.answers.try_send(core::mem::take(&mut self.replies)) {
            Ok(()) => {}
            Err(TrySendError::Full(replies)) => self.replies = replies,
            Err(TrySendError::Disconnected(_)) => {} // That core has ended, and its connections with it.
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::access::Principal;
    use rondo_protocol::now::Instant;
    use rondo_protocol::ring::ObjectKey;
    use rondo_protocol::wire::reply::Refusal;
    use rondo_protocol::wire::request::DataRequest;

    const OTHER: ShardIndex = ShardIndex(1);

    fn request(number: u64) -> ClientRequest {
        let key = ObjectKey::new(b"default", b"key").expect("it is a valid key");
        let request = DataRequest::Get { key, options: Default::default() };
        ClientRequest { origin: Origin(number, 0), principal: Principal::Anonymous, arrived: Instant(0), request }
    }

    #[test]
    fn requests_for_a_full_inbox_come_back_to_be_refused() {
        let (mut mesh, inboxes) = Mesh::with_bounds(2, 1, 1);
        let mut refused = Vec::new();
        mesh.forward(OTHER, request(1));
        mesh.flush(&mut refused);
        assert!(refused.is_empty());
        mesh.forward(OTHER, request(2));
        mesh.forward(OTHER, request(3));
        mesh.flush(&mut refused);
        assert_eq!(refused.iter().map(|request| request.origin.0).collect::<Vec<_>>(), [2, 3]);
        assert!(matches!(inboxes[1].work.try_recv(), Ok(Inbound::Requests(batch)) if batch.len() == 1));
    }

    #[test]
    fn answers_for_a_full_inbox_stay_and_leave_later_in_one_piece() {
        let (mut mesh, inboxes) = Mesh::with_bounds(2, 1, 1);
        let reply = || DataReply::Refused { refusal: Refusal::Busy, retry_after: None };
        let answer = |number| (Origin(number, 1), reply(), RequestTimings::default());
        for number in 1..=3 {
            mesh.reply(OTHER, answer(number));
            mesh.flush(&mut Vec::new());
        }
        let sizes = core::iter::from_fn(|| {
            let batch = inboxes[1].replies.try_recv().ok()?;
            mesh.flush(&mut Vec::new());
            Some(batch.len())
        });
        assert_eq!(sizes.collect::<Vec<_>>(), [1, 2]);
    }
}
