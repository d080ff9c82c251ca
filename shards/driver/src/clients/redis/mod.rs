//! Connections that speak the Redis protocol.
//!
//! ```text
//! bytes ─► Parser ─► Session ─┬─► a reply ───────────────────────────────────────┬─► ReplyQueue ─► outgoing
//!                             ├─► operations ─► lane of the key ─► one request ──┤
//!                             ├─► a task: script, listing, flush or rename ──────╯
//!                             ╰─► held: waits for earlier commands, a keyspace, or its quota
//! ```
//! # The rule of order
//!
//! The commands of a connection on one key take effect in the order in which they were sent. Inside `MULTI` and `MSET`,
//! the order also holds across keys.
//!
//! Submitting all commands concurrently would break this rule, even though a shard's protocol core serves the requests
//! for a key in order. The core may refuse one request as busy and accept the next, re-plan requests in a new epoch, or
//! answer two reads from different replicas. Waiting for each reply would keep the order, but costs one disk sync per
//! command. Instead:
//!
//! 1. A connection has at most one request in progress per key. Later commands on the key wait in its queue, called a
//!    *lane* (`lanes`), while commands on other keys proceed.
//! 2. The commands that wait in a lane are combined into one request (`joining`). All commands of a turn are parsed
//!    before a lane is sent, so a read that follows a write is part of the same change.
//! 3. A command of a *sequence* (a multi-key transaction or an `MSET`) enters its lane only when all other lanes are
//!    empty. If the cluster fails on one command, the remaining ones are refused (`keys`). A transaction's consecutive
//!    commands on one key enter their lane as one operation (`transaction`).
//! 4. An operation carries all the connection state that it needs: its keyspace and its read options. Commands that
//!    change the user or the protocol wait for all replies.
//! 5. Nothing depends on the socket. If the client disconnects, the connection's state is kept until its commands have
//!    run (`front`).
//!
//! For example, a client sends `SET a 1`, `INCR b`, `INCR a` and `GET a` at once. The three commands on `a` become one
//! request, and `INCR b` another. An `INCR a` that arrives before the first request is answered waits for it. The
//! replies are sent in the order of the commands, whichever request ends first.
//!
//! A change with an unknown outcome cannot take effect after a later, acknowledged change, because the later one has a
//! higher ballot.

mod atomicity;
mod commands;
mod edit;
mod failover;
mod flush;
mod front;
mod gets;
mod input;
mod inquiry;
mod joining;
mod keys;
mod keyspaces;
mod lanes;
mod lists;
mod login;
mod monitoring;
mod quota;
mod rename;
mod replies;
mod script_call;
mod script_queue;
mod scripts;
mod tasks;
#[cfg(test)]
mod tests;
mod texts;
mod transaction;
mod turns;
mod unsupported;

use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_redis::{Arguments, RespSession, Step, Transaction};

use super::Connections;
use super::codec::{ConnectionNeed, Demand};
use super::connection::Connection;
use super::limits::CONNECTION_BYTES_MAX;
pub(super) use front::RedisFront;
use front::SharedState;
use input::Input;
pub use inquiry::Inquiry;
use keys::{PendingItems, Sequence};
pub(crate) use keyspaces::database_keyspace;
use lanes::Lanes;
pub use login::{RedisGreeting, RefusedLogin};
use replies::ReplyQueue;
pub use script_call::ScriptCall;
pub use script_queue::ScriptQueue;
use tasks::{FollowUp, Task};
use transaction::TransactionEnding;

/// The state of a connection that speaks the Redis protocol.
#[derive(Debug)]
struct RedisConnection {
    client: Ticket,
    session: RespSession,
    input: Input,
    /// The next command, which cannot begin yet.
    held: Option<Held>,
    /// The remaining commands of a transaction that runs key by key, not as one atomic change.
    transaction: Option<Box<Transaction>>,
    sequence: Sequence,
    lanes: Lanes,
    task: Option<Task>,
    replies: ReplyQueue,
    /// True while parsing of new commands is paused until all earlier commands are answered.
    is_exclusive: bool,
    /// The command number of an atomic transaction in progress, and what remains to be done when it has its reply.
    ending: Option<(u32, Box<TransactionEnding>)>,
    /// The epoch at the time when the Redis command `WATCH` read its key.
    watch_epoch: u64,
    /// When the connection's next command stops waiting for its keyspace to be created.
    keyspace_until: Option<Instant>,
    /// When the connection's next request stops waiting for the shard's request memory to free up.
    room_until: Option<Instant>,
    /// Since when the connection's next command, or the next step of its task, waits for the user's quota.
    quota_since: Option<Instant>,
    /// True if the connection is queued to be woken at the next tick.
    awaits_tick: bool,
    /// True if the connection should retry a blocked command or request, because an event may have unblocked it.
    is_woken: bool,
    /// True while the connection submits its queued commands as requests, after it has parsed the available input.
    is_sending: bool,
    /// True if the connection is from the time when this cluster was the primary, and is to be closed.
    must_reconnect: bool,
    /// The number of other replicas that have acknowledged the connection's last write, as reported by `WAIT`.
    replicas: i64,
}

/// A command that cannot start yet.
#[derive(Debug)]
enum Held {
    /// A parsed command that waits for all earlier commands.
    Arguments(Arguments),
    /// A command that is blocked until its keyspace exists, or until the earlier commands that it depends on are done.
    Step(Step),
    /// The rest of a multi-key command: the keys whose operations are not queued yet.
    Items(Box<PendingItems>),
    /// The input is malformed. Holds the error to send as the connection's last reply, if any.
    Malformed(Option<String>),
}

/// A borrowed view of one Redis connection, with the shard state that its commands need.
#[derive(Debug)]
pub(super) struct RedisClient<'a> {
    state: &'a mut RedisConnection,
    shared: &'a mut SharedState,
    connections: &'a mut Connections,
    now: Instant,
}

impl RedisConnection {
    fn new(session: RespSession) -> RedisConnection {
        RedisConnection {
            client: Ticket::from_u64(0),
            input: Input::new(session.needs_login()),
            session,
            held: None,
            transaction: None,
            sequence: Sequence::default(),
            lanes: Lanes::default(),
            task: None,
            replies: ReplyQueue::default(),
            is_exclusive: false,
            ending: None,
            watch_epoch: 0,
            keyspace_until: None,
            room_until: None,
            quota_since: None,
            awaits_tick: false,
            is_woken: false,
            is_sending: false,
            must_reconnect: false,
            replicas: 0,
        }
    }

    /// True if any command has been started but not yet answered.
    fn has_unanswered(&self) -> bool {
        !self.replies.is_empty() || self.held.is_some() || self.transaction.is_some()
    }

    /// True if the Redis connection may start another command: it is within its limits, and need not wait for the
    /// replies to earlier commands.
    fn may_begin(&self) -> bool {
        let is_behind_replies = self.is_exclusive || CONNECTION_BYTES_MAX <= self.replies.bytes();
        self.lanes.has_space() && self.room_until.is_none() && (self.replies.is_empty() || !is_behind_replies)
    }

    /// True if too many reply bytes are queued behind the oldest unanswered command. The connection then sends one
    /// request at a time, preferring the oldest waiting command.
    fn is_congested(&self) -> bool {
        CONNECTION_BYTES_MAX <= self.replies.bytes_behind_first()
    }

    fn may_send(&self, connection: &Connection) -> bool {
        self.lanes.has_ready() && (!self.is_congested() || connection.in_flight == 0)
    }

    /// Tells the shard what the connection needs next, and how much memory it holds.
    fn demand(&self, connection: &Connection) -> Demand {
        let has_input = self.input.has_more(connection);
        Demand {
            need: self.need(connection, has_input),
            bytes: self.bytes(),
            has_work: has_input || self.has_unanswered() || self.input.owes_errors(),
            reads_ahead: self.input.reads_ahead(),
            needs_login: self.session.needs_login(),
        }
    }

    /// The first case that applies decides: urgent work, work on the commands that have begun, and new commands.
    #[inline]
    fn need(&self, connection: &Connection, has_input: bool) -> ConnectionNeed {
        let has_follow_up = match self.task.as_ref().and_then(|task| task.next.as_ref()) {
            // Scripts of other clients may wait for this one, and a key has two names until its rename ends.
            Some(FollowUp::Script(_) | FollowUp::Rename(_)) => return ConnectionNeed::UrgentTurn,
            Some(FollowUp::Requests(_)) => true,
            None => false,
        };
        // Answering refused input with errors frees its memory.
        if self.input.is_refused() && has_input {
            return ConnectionNeed::UrgentTurn;
        }
        if self.may_continue(connection, has_follow_up) {
            return ConnectionNeed::Turn;
        }
        // A command waits for its quota. Reading notices a client that gives up.
        if self.quota_since.is_some() && !has_input {
            return ConnectionNeed::Input;
        }
        // No command may overtake a blocked one, or exceed the limits.
        if has_follow_up || self.held.is_some() || !self.may_begin() {
            return ConnectionNeed::Wait;
        }
        let has_command = has_input || self.transaction.is_some() || self.input.owes_errors();
        if has_command { ConnectionNeed::Turn } else { ConnectionNeed::Input }
    }

    /// True if a command that has begun can take its next step. A step that was blocked is tried again only after an
    /// event has woken the connection, or the shard would spin.
    #[inline]
    fn may_continue(&self, connection: &Connection, has_follow_up: bool) -> bool {
        // The next requests of a task come before a held command.
        let may_step = if has_follow_up {
            self.quota_since.is_none() || self.is_woken
        } else {
            self.held.is_some() && self.is_woken
        };
        may_step || self.may_send(connection) && (self.room_until.is_none() || self.is_woken)
    }

    /// The memory that the connection's commands and replies take.
    #[inline]
    fn bytes(&self) -> usize {
        let held = match &self.held {
            Some(Held::Arguments(arguments)) => arguments.size(),
            Some(Held::Step(step)) => step.size(),
            Some(Held::Items(items)) => items.bytes(),
            Some(Held::Malformed(_)) | None => 0,
        };
        let task = self.task.as_ref().map_or(0, Task::bytes);
        let transaction = self.session.transaction_bytes() + self.transaction.as_ref().map_or(0, |rest| rest.size());
        self.input.bytes() + held + task + transaction + self.lanes.unsent_bytes() + self.replies.bytes()
    }
}

impl RedisClient<'_> {
    fn connection(&mut self) -> &mut Connection {
        self.connections.all.get_mut(self.state.client).expect("the state is removed with its connection")
    }

    /// Calls `work` with the Redis connection's state and its send buffer.
    fn send(&mut self, work: impl FnOnce(&mut RedisConnection, &mut Vec<u8>)) {
        self.connections.send(self.state.client, self.now, |out| work(self.state, out));
        self.state.replies.count_ended(&mut self.shared.command_stats, self.now);
    }

    /// Replies to the command that was just parsed. The reply is sent immediately, or queued until all earlier commands
    /// are answered.
    fn reply(&mut self, encode: impl FnOnce(&mut rondo_redis::Reply<'_>)) {
        self.send(|state, out| {
            let protocol = state.session.protocol();
            state.replies.push_complete(out, |out| encode(&mut rondo_redis::Reply::new(out, protocol)));
        });
    }

    fn fail(&mut self, error: &str) {
        self.reply(|reply| reply.error(error));
    }
}
