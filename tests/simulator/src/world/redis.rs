//! The connections of Redis clients: their bytes in both directions, their turns on a shard, and the interpreter of
//! their scripts.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use rondo_driver::clients::{Next, RedisGreeting, ScriptCall};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_script::Interpreter;

use super::{Occurrence, ShardLife, World};
use crate::checkers::{Violation, connection_order};
use crate::random::{Permille, Random};
use crate::redis::{Expectation, Pipeline, RedisHistory, Reply, SHARED_KEYS};
use crate::registers::KEYSPACE;
use crate::shard::SimShard;
use crate::shard_event::{RedisEvent, ShardEvent};

/// The number of pipelines that each client sends.
const PIPELINES: u32 = 14;
/// The interval at which a client checks whether its node is still up.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The tick interval of a shard that has requests to retry, as on a real node.
const TICK_INTERVAL: Duration = Duration::from_millis(5);
/// The time within which a healthy cluster must answer a pipeline.
const ANSWERED_WITHIN: Duration = Duration::from_secs(30);
/// The maximum number of attempts in a healthy cluster, where a request may still hit a new epoch or a damaged copy.
const ATTEMPTS_MAX: usize = 8;

pub(super) struct RedisWorld {
    random: Random,
    history: RedisHistory,
    clients: Vec<Client>,
    connections: BTreeMap<u64, Connection>,
    opened: u64,
    /// One interpreter serves all nodes, which works because clients always send the full script text.
    interpreter: Interpreter,
    /// The scripts that have run, with their replies, until their shards take them.
    scripts: BTreeMap<u64, (ScriptCall, Vec<u8>)>,
    scripts_run: u64,
    /// The shards that have a tick scheduled.
    ticks: BTreeSet<ShardLife>,
}

#[derive(Debug)]
struct Client {
    connection: Option<u64>,
    pipelines_left: u32,
    /// The `WATCH` that ended the client's last pipeline.
    watch: Option<usize>,
}

#[derive(Debug)]
struct Connection {
    of: ShardLife,
    ticket: Ticket,
    /// Bytes that have reached the node, and that its shard has not read.
    unread: Vec<u8>,
    /// Bytes that have reached the client but do not yet form a complete reply.
    received: String,
    expected: VecDeque<Expectation>,
    /// The arrival time of the last bytes sent to the node. `last_to_client` is the same for the other direction.
    last_to_node: Instant,
    last_to_client: Instant,
}

/// An event for a Redis client.
#[derive(Clone, Debug)]
pub(crate) enum RedisOccurrence {
    Turn { client: usize },
    Replies { connection: u64, bytes: Bytes },
}

impl RedisWorld {
    pub(super) fn new(random: Random) -> RedisWorld {
        RedisWorld {
            random,
            history: RedisHistory::default(),
            clients: Vec::new(),
            connections: BTreeMap::new(),
            opened: 0,
            interpreter: Interpreter::default(),
            scripts: BTreeMap::new(),
            scripts_run: 0,
            ticks: BTreeSet::new(),
        }
    }
}

/// The client side.
impl World {
    pub fn begin_redis_clients(&mut self) {
        for client in 0..self.profile.redis_clients {
            self.redis.clients.push(Client { connection: None, pipelines_left: PIPELINES, watch: None });
            self.plan_redis_turn(client, LOOK_INTERVAL);
        }
    }

    pub(super) fn happen_to_redis_client(&mut self, occurrence: RedisOccurrence) {
        match occurrence {
            RedisOccurrence::Turn { client } => self.take_redis_turn(client),
            RedisOccurrence::Replies { connection, bytes } => self.read_redis_replies(connection, &bytes),
        }
    }

    fn plan_redis_turn(&mut self, client: usize, latest: Duration) {
        let time = self.redis.random.time(Duration::from_micros(10), latest);
        self.schedule.after(time, Occurrence::Redis(RedisOccurrence::Turn { client }));
    }

    /// Sends the client's next pipeline: usually after the previous one is answered, sometimes before.
    fn take_redis_turn(&mut self, client: usize) {
        let Client { connection, pipelines_left, watch } = self.redis.clients[client];
        if pipelines_left == 0 {
            return;
        }
        let open = connection.filter(|connection| self.is_redis_open(*connection));
        let waits = open.is_some_and(|connection| !self.redis.connections[&connection].expected.is_empty());
        if waits && !self.redis.random.happens(Permille(50)) {
            return self.plan_redis_turn(client, LOOK_INTERVAL);
        }
        let Some(connection) = open.or_else(|| self.open_redis()) else {
            return self.plan_redis_turn(client, LOOK_INTERVAL);
        };
        let (mut random, mut next_watch) = (self.redis.random.fork(), None);
        self.send_redis(connection, |pipeline| {
            watch.filter(|_| open.is_some()).into_iter().for_each(|watch| pipeline.confirm(watch));
            (0..random.between(1, 7)).for_each(|_| pipeline.draw(&mut random));
            next_watch = random.happens(Permille(300)).then(|| pipeline.watch());
        });
        let leaves = random.happens(Permille(100));
        if leaves {
            self.close_redis(connection, random.time(Duration::ZERO, Duration::from_millis(10)));
        }
        let connection = (!leaves).then_some(connection);
        self.redis.clients[client] = Client { connection, pipelines_left: pipelines_left - 1, watch: next_watch };
        self.plan_redis_turn(client, LOOK_INTERVAL * random.between(1, 2) as u32 / 2);
    }

    fn is_redis_open(&self, connection: u64) -> bool {
        self.redis
            .connections
            .get(&connection)
            .is_some_and(|Connection { of, .. }| self.nodes[of.seat.0].serving() == Some(of.life))
    }

    /// Connects to a random shard of a random member. `None` if that member is down.
    fn open_redis(&mut self) -> Option<u64> {
        let seat = *self.redis.random.pick(&self.cluster.members());
        let life = self.nodes[seat.0].serving()?;
        let shard = ShardIndex(self.redis.random.below(self.cluster.shards(seat).get().into()) as u16);
        let (of, address, mut ticket) =
            (ShardLife { seat, life, shard }, SocketAddr::from(([127, 0, 0, 1], 6379)), None);
        let greeting = RedisGreeting { from: address, to: address, needs_login: false };
        self.act(of, "redis", |shard, now, _| {
            // The clients test the order within `MSET` and transactions on several keys.
            shard.clients.node_facts().rules.allows_non_atomic = true;
            ticket = Some(shard.clients.open_redis(&greeting, now));
        });
        let (unread, received, expected, now) = (Vec::new(), String::new(), VecDeque::new(), self.now());
        let connection =
            Connection { of, ticket: ticket?, unread, received, expected, last_to_node: now, last_to_client: now };
        self.redis.opened += 1;
        self.redis.connections.insert(self.redis.opened, connection);
        self.send_redis(self.redis.opened, |pipeline| pipeline.select(KEYSPACE));
        Some(self.redis.opened)
    }

    fn send_redis(&mut self, number: u64, write: impl FnOnce(&mut Pipeline<'_>)) {
        let now = self.now();
        let mut pipeline = Pipeline::new(&mut self.redis.history, number, now);
        write(&mut pipeline);
        let Pipeline { bytes, expectations, .. } = pipeline;
        self.trace.note(now, "redis", &[number], || format!("connection {number} sends {}", bytes.escape_ascii()));
        let pieces = self.cut(bytes.into());
        let Some(connection) = self.redis.connections.get_mut(&number) else { return };
        connection.expected.extend(expectations);
        for bytes in pieces {
            let arrival = now + self.redis.random.time(Duration::from_micros(20), Duration::from_millis(1));
            connection.last_to_node = connection.last_to_node.max(arrival);
            let event = ShardEvent::Redis(RedisEvent::Commands { connection: number, bytes });
            self.schedule.at(connection.last_to_node, Occurrence::Shard(connection.of, event));
        }
    }

    /// Closes a connection. The node notices it with the delay `after`, counted from the arrival of the last bytes.
    fn close_redis(&mut self, connection: u64, after: Duration) {
        let Connection { of, last_to_node, .. } = self.redis.connections[&connection];
        self.schedule
            .at(last_to_node + after, Occurrence::Shard(of, ShardEvent::Redis(RedisEvent::Closed { connection })));
    }

    fn read_redis_replies(&mut self, number: u64, bytes: &[u8]) {
        let now = self.now();
        self.trace.note(now, "redis", &[number], || format!("connection {number} reads {}", bytes.escape_ascii()));
        let Some(connection) = self.redis.connections.get_mut(&number) else { return };
        connection.received += &String::from_utf8_lossy(bytes);
        while let Some((reply, rest)) = Reply::read(&connection.received) {
            connection.received = rest.to_owned();
            let expectation = connection.expected.pop_front().ok_or_else(|| format!("{reply:?} answers no command"));
            if let Err(what) = expectation.and_then(|expectation| self.redis.history.note(&expectation, &reply, now)) {
                return self.broken("connection_order", format!("connection {number}: {what}"));
            }
        }
    }
}

/// The server side.
impl World {
    pub(super) fn serve_redis(&mut self, of: ShardLife, event: RedisEvent) {
        match event {
            RedisEvent::Commands { connection, bytes } => self.serve_redis_connection(connection, &bytes),
            RedisEvent::Closed { connection } => {
                let Some(Connection { ticket, .. }) = self.redis.connections.remove(&connection) else { return };
                self.act(of, "redis", |shard, now, _| shard.clients.close(ticket, now.instant));
            }
            RedisEvent::ScriptRun { script } => {
                let Some((call, reply)) = self.redis.scripts.remove(&script) else { return };
                self.act(of, "script", |shard, now, output| {
                    shard.clients.answer_script(call, Some(reply), now.instant);
                    shard.go_on(now, output);
                });
            }
            RedisEvent::Tick => {
                self.redis.ticks.remove(&of);
                self.act(of, "redis-tick", SimShard::tick_clients);
            }
        }
    }

    fn serve_redis_connection(&mut self, number: u64, bytes: &[u8]) {
        let next = self.next_of_redis(number);
        let Some(connection) = self.redis.connections.get_mut(&number) else { return };
        connection.unread.extend_from_slice(bytes);
        let read = match next {
            Some(Next::Read) if !connection.unread.is_empty() => core::mem::take(&mut connection.unread),
            Some(Next::Turn) => Vec::new(),
            _ => return,
        };
        let Connection { of, ticket, .. } = *connection;
        self.act(of, "redis", |shard, now, output| shard.serve_client(now, ticket, &read, output));
        self.plan_redis_connection(number);
    }

    fn next_of_redis(&self, number: u64) -> Option<Next> {
        let Connection { of, ticket, .. } = self.redis.connections.get(&number)?;
        Some(self.nodes[of.seat.0].shards().get(usize::from(of.shard.0))?.clients.next(*ticket))
    }

    /// Schedules the next turn of a connection that has work to do.
    fn plan_redis_connection(&mut self, number: u64) {
        let (Some(next), Some(connection)) = (self.next_of_redis(number), self.redis.connections.get(&number)) else {
            return;
        };
        if next == Next::Turn || next == Next::Read && !connection.unread.is_empty() {
            let event = ShardEvent::Redis(RedisEvent::Commands { connection: number, bytes: Bytes::new() });
            self.schedule.after(Duration::from_micros(1), Occurrence::Shard(connection.of, event));
        }
    }

    /// Sends a shard's bytes to a Redis client. Returns false if the ticket is not that of a Redis connection.
    pub(super) fn reply_to_redis_client(&mut self, of: ShardLife, ticket: Ticket, bytes: &Bytes) -> bool {
        let (now, mut all) = (self.now(), self.redis.connections.iter_mut());
        let Some((&number, connection)) = all.find(|(_, known)| (known.of, known.ticket) == (of, ticket)) else {
            return false;
        };
        if !bytes.is_empty() {
            let arrival = now + self.redis.random.time(Duration::from_micros(20), Duration::from_millis(1));
            connection.last_to_client = connection.last_to_client.max(arrival);
            let replies = RedisOccurrence::Replies { connection: number, bytes: bytes.clone() };
            self.schedule.at(connection.last_to_client, Occurrence::Redis(replies));
        }
        self.plan_redis_connection(number);
        true
    }

    /// Runs the scripts that a shard has requested, and schedules its next tick if it needs one.
    pub(super) fn plan_redis_work(&mut self, of: ShardLife, scripts: Vec<ScriptCall>) {
        for mut call in scripts {
            let reply = self.redis.interpreter.perform(&call.task, &mut call.key, call.protocol);
            self.redis.scripts_run += 1;
            let (script, time) = (self.redis.scripts_run, self.mesh_time());
            self.redis.scripts.insert(script, (call, reply));
            self.schedule.after(time, Occurrence::Shard(of, ShardEvent::Redis(RedisEvent::ScriptRun { script })));
        }
        let shard = self.nodes[of.seat.0].shards().get(usize::from(of.shard.0));
        if shard.is_some_and(|shard| shard.clients.has_repeated()) && self.redis.ticks.insert(of) {
            self.schedule.after(TICK_INTERVAL, Occurrence::Shard(of, ShardEvent::Redis(RedisEvent::Tick)));
        }
    }
}

/// The final checks, after the faults are healed.
impl World {
    /// Checks that all commands are answered, that a transaction completes after its client disconnects, and that all
    /// commands took effect in order.
    pub fn check_redis_clients(&mut self) -> Result<(), Violation> {
        if self.redis.clients.is_empty() {
            return Ok(());
        }
        self.redis.clients.iter_mut().for_each(|client| client.pipelines_left = 0);
        self.await_redis_replies()?;
        self.abandon_transaction()?;
        let logs = self.read_redis_logs()?;
        // If a majority of the replicas lost data, agreed writes may be lost.
        if self.has_lost_majority {
            return Ok(());
        }
        let operations = &self.redis.history.operations;
        self.coverage.redis_operations +=
            operations.iter().filter(|operation| operation.done().is_some()).count() as u64;
        connection_order::check(operations, &logs)
    }

    fn await_redis_replies(&mut self) -> Result<(), Violation> {
        let is_answered = |world: &World| {
            let mut connections = world.redis.connections.iter();
            connections.all(|(number, connection)| connection.expected.is_empty() || !world.is_redis_open(*number))
                && world.shards().all(|shard| !shard.clients.has_repeated())
        };
        self.run(ANSWERED_WITHIN, is_answered)?;
        let what = || format!("Redis clients are not answered, long after all faults: {:?}", self.redis.connections);
        if is_answered(self) { Ok(()) } else { Err(Violation::new("liveness", what())) }
    }

    /// Checks that a transaction on several keys completes although its client disconnects right after sending it.
    fn abandon_transaction(&mut self) -> Result<(), Violation> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(connection) = self.open_redis() else { continue };
            self.send_redis(connection, |pipeline| {
                pipeline.transaction(|pipeline, sequence| {
                    (0..SHARED_KEYS).for_each(|key| pipeline.append(key, sequence, key == 1))
                });
            });
            let last = self.redis.history.operations.len() - 1;
            self.close_redis(connection, Duration::ZERO);
            self.await_redis_replies()?;
            if self.read_redis_logs()?[SHARED_KEYS - 1].contains(&last) {
                return Ok(());
            }
        }
        Err(Violation::new("connection_order", "transactions whose clients go behind EXEC are never finished"))
    }

    /// Reads the log of each key.
    fn read_redis_logs(&mut self) -> Result<Vec<Vec<usize>>, Violation> {
        for _ in 0..ATTEMPTS_MAX {
            let (first, keys) = (self.redis.history.operations.len(), self.redis.history.keys());
            if let Some(connection) = self.open_redis() {
                self.send_redis(connection, |pipeline| (0..keys).for_each(|key| _ = pipeline.read(key, None)));
                self.await_redis_replies()?;
                let logs = self.redis.history.operations[first..].iter().map(|read| Some(read.done()?.1.to_vec()));
                if let Some(logs) = logs.collect() {
                    return Ok(logs);
                }
            }
            self.run(4 * LOOK_INTERVAL, |_| false)?;
        }
        Err(Violation::new("liveness", "Redis clients cannot read their keys, long after all faults"))
    }
}
