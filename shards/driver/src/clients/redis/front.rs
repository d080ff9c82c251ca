//! Holds and schedules the Redis connections of a shard, along with the state that they share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::BytesMut;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::Keyspace;
use rondo_redis::{ClientFacts, CommandStats, NodeFacts, RespSession, UnsupportedCounts};

use super::failover::Announced;
use super::lanes::Lanes;
use super::tasks::{Task, TaskKind};
use super::texts::append_error;
use super::turns::ScriptTurns;
use super::{RedisClient, RedisConnection, RedisGreeting};
use crate::buffers::outgoing::Outgoing;
use crate::clients::Connections;
use crate::clients::codec::{Codec, Demand};
use crate::clients::connection::{Connection, ConnectionStage};
use crate::clients::label::ClientProtocol;

#[derive(Debug, Default)]
pub(in crate::clients) struct RedisFront {
    pub(super) states: Slab<RedisConnection>,
    pub(super) shared: SharedState,
}

/// The state that the Redis connections of a shard share.
#[derive(Debug, Default)]
pub(super) struct SharedState {
    /// The information about this node that Redis commands report to clients.
    pub(super) node: NodeFacts,
    /// True if the node is draining and starts no commands of Redis Cluster clients.
    pub(super) is_leaving: bool,
    pub(super) announced: Announced,
    pub(super) turns: ScriptTurns,
    /// Keyspaces that some shards of the node may not know yet.
    pub(super) awaited: Vec<String>,
    /// Connections that wait for request capacity, to be woken at the next tick.
    pub(super) without_room: Vec<Ticket>,
    /// Connections that wait for their user's quota, by the start of their wait and their ticket.
    pub(super) over_quota: BTreeMap<(Instant, u64), Ticket>,
    /// Connections that still have commands to run although the client has disconnected. Each is woken on every timer
    /// tick, and whenever one of its requests is answered.
    detached: Vec<Ticket>,
    /// Connections that are ready to continue their commands although the client has disconnected.
    woken: VecDeque<Ticket>,
    /// A counter of Redis commands, used to give each command different random numbers.
    pub(super) draws: u64,
    /// Reusable buffer for the session's reply to the current command.
    pub(super) reply: Vec<u8>,
    /// The buffer from which the keys of plain `SET` commands are allocated.
    pub(super) keys: BytesMut,
    pub(super) command_stats: CommandStats,
    /// Shared with the last status report, so it is copied only after a change.
    pub(super) unsupported: Arc<UnsupportedCounts>,
    /// The time of the last `SLOWLOG RESET`.
    pub(super) slowlog_since: Instant,
}

impl RedisFront {
    pub(in crate::clients) fn open(
        &mut self,
        connections: &mut Connections,
        greeting: &RedisGreeting,
        now: Now,
    ) -> Ticket {
        if !connections.admit() {
            return connections.refuse(now.instant, |out| append_error("ERR max number of clients reached", out));
        }
        let label = connections.label(ClientProtocol::Redis, Some(greeting.from), "", now.instant);
        let facts = ClientFacts { id: label.id as i64, from: greeting.from, to: greeting.to, since: now.wall.millis() };
        let state = self.states.insert(RedisConnection::new(RespSession::new(facts, greeting.needs_login)));
        let codec = Codec::Redis { state, demand: Demand { needs_login: greeting.needs_login, ..Demand::default() } };
        let client = connections.all.insert(Connection::new(codec, label));
        self.states.get_mut(state).expect("it was just inserted").client = client;
        client
    }

    /// Returns a handle for working on the Redis connection `client`. Returns `None` if the connection is closed or
    /// uses the binary protocol.
    #[inline]
    pub(in crate::clients) fn client<'a>(
        &'a mut self,
        connections: &'a mut Connections,
        client: Ticket,
        now: Instant,
    ) -> Option<RedisClient<'a>> {
        let Codec::Redis { state, .. } = connections.all.get(client)?.codec else { return None };
        Some(RedisClient { state: self.states.get_mut(state)?, shared: &mut self.shared, connections, now })
    }

    /// Runs `work` on a Redis connection that the event loop is not currently serving. Then schedules the connection,
    /// so that its waiting commands can continue. Returns false if `client` is not a Redis connection.
    pub(in crate::clients) fn wake(
        &mut self,
        connections: &mut Connections,
        client: Ticket,
        now: Instant,
        work: impl FnOnce(&mut RedisClient<'_>),
    ) -> bool {
        let Some(mut redis) = self.client(connections, client, now) else { return false };
        work(&mut redis);
        redis.state.is_woken = true;
        redis.publish();
        let (is_detached, has_work) = (redis.connection().is_detached(), redis.connection().has_work());
        connections.list(client);
        if is_detached && has_work {
            self.shared.woken.push_back(client);
        } else if is_detached {
            self.remove_if_gone(connections, client);
        }
        true
    }

    /// Pops the next detached connection (one whose client has disconnected) that can continue.
    pub(in crate::clients) fn next_detached(&mut self, connections: &Connections) -> Option<Ticket> {
        core::iter::from_fn(|| self.shared.woken.pop_front()).find(|client| connections.wants_detached_turn(*client))
    }

    pub(in crate::clients) fn needs_ticks(&self) -> bool {
        !self.shared.without_room.is_empty() || !self.shared.detached.is_empty() || !self.shared.over_quota.is_empty()
    }

    /// Wakes the connections whose client has disconnected, and those that wait for request capacity or a quota. No
    /// other event would wake them.
    pub(in crate::clients) fn tick(&mut self, connections: &mut Connections, now: Instant) {
        self.wake_for_quotas(connections, now);
        for client in core::mem::take(&mut self.shared.without_room) {
            self.wake(connections, client, now, |redis| redis.state.awaits_tick = false);
        }
        let mut detached = core::mem::take(&mut self.shared.detached);
        detached.retain(|client| self.wake(connections, *client, now, |_| {}));
        self.shared.detached = detached;
    }

    /// Runs the periodic timeout checks of Redis connections. They cover scripts queued for a key, commands that wait
    /// for a keyspace, and clients that do not read their replies. Also frees the spare memory of idle connections.
    pub(in crate::clients) fn sweep(&mut self, connections: &mut Connections, now: Instant) {
        self.refuse_late_scripts(connections, now);
        // Free the memory that idle connections still hold from their last pipeline.
        for (_, state) in self.states.iter_mut().filter(|(_, state)| state.replies.is_spare()) {
            state.replies.release_memory();
            state.lanes = Lanes::default();
        }
        self.wake_all(connections, now, |state, connection| {
            let has_inquiry = matches!(state.task, Some(Task { kind: TaskKind::Inquiry { .. }, .. }));
            has_inquiry || state.keyspace_until.is_some() || !connection.outgoing.is_empty() || state.input.is_unusual()
        });
    }

    pub(in crate::clients) fn await_keyspaces<'a>(&mut self, keyspaces: impl Iterator<Item = &'a Keyspace>) {
        self.shared.awaited.extend(keyspaces.map(|keyspace| keyspace.name.clone()));
    }

    /// Wakes the connections that wait for a keyspace. Called once all shards of the node know the new keyspaces.
    pub(in crate::clients) fn keyspaces_arrived(&mut self, connections: &mut Connections, now: Instant) {
        self.shared.awaited.clear();
        self.wake_all(connections, now, |state, _| state.keyspace_until.is_some());
    }

    /// Prepares for draining the node. In Redis Cluster mode, stops starting new commands and returns true; otherwise
    /// returns false.
    pub(in crate::clients) fn begin_leaving(&mut self) -> bool {
        self.shared.is_leaving = self.shared.node.rules.is_cluster;
        self.shared.is_leaving
    }

    pub(in crate::clients) fn node_facts(&mut self) -> &mut NodeFacts {
        &mut self.shared.node
    }

    pub(in crate::clients) fn command_stats(&self) -> &CommandStats {
        &self.shared.command_stats
    }

    pub(in crate::clients) fn unsupported(&self) -> &Arc<UnsupportedCounts> {
        &self.shared.unsupported
    }

    /// The session of `connection`, if it speaks the Redis protocol.
    pub(in crate::clients) fn session_of(&self, connection: &Connection) -> Option<&RespSession> {
        let Codec::Redis { state, .. } = connection.codec else { return None };
        Some(&self.states.get(state)?.session)
    }

    /// Returns the number of Redis commands that have started but have no reply yet. The remaining commands of a
    /// running transaction count as one.
    pub(in crate::clients) fn unanswered(&self) -> usize {
        self.states
            .iter()
            .map(|state| state.lanes.len() + usize::from(state.task.is_some() || state.transaction.is_some()))
            .sum()
    }

    fn wake_all(
        &mut self,
        connections: &mut Connections,
        now: Instant,
        is_meant: impl Fn(&RedisConnection, &Connection) -> bool,
    ) {
        let is_meant = |state: &&RedisConnection| {
            connections.all.get(state.client).is_some_and(|connection| is_meant(state, connection))
        };
        let clients: Vec<Ticket> = self.states.iter().filter(is_meant).map(|state| state.client).collect();
        for client in clients {
            self.wake(connections, client, now, |redis| {
                redis.end_late_inquiry();
                redis.check_progress();
            });
        }
    }

    fn remove_if_gone(&mut self, connections: &mut Connections, client: Ticket) {
        if let Some(Connection { codec: Codec::Redis { state, .. }, stage: ConnectionStage::Gone, .. }) =
            connections.all.get(client)
        {
            self.states.remove(*state);
            connections.remove(client);
        }
    }
}

impl RedisClient<'_> {
    /// Finishes serving this connection for now. Call it after taking the last request that the connection can
    /// currently start.
    pub(in crate::clients) fn end_turn(&mut self) {
        self.connections.end_turn(self.state.client, self.now);
        self.publish();
    }

    /// Detaches the connection from its closed socket. Commands already received keep running.
    pub(in crate::clients) fn detach(&mut self) {
        let connection = self.connection();
        let was_gone = core::mem::replace(&mut connection.stage, ConnectionStage::Gone) == ConnectionStage::Gone;
        connection.outgoing = Outgoing::default();
        if self.state.input.is_refused() {
            self.drop_input();
        }
        self.publish();
        if !was_gone && self.connection().has_work() {
            self.shared.detached.push(self.state.client);
        }
    }

    /// Updates the `Demand` of the protocol-independent `Connection`. This summary of the Redis state is used for
    /// scheduling and backpressure.
    fn publish(&mut self) {
        let Some(connection) = self.connections.all.get_mut(self.state.client) else { return };
        let current = self.state.demand(connection);
        if let Codec::Redis { demand, .. } = &mut connection.codec {
            *demand = current;
        }
        self.connections.count(self.state.client, self.now);
    }
}
