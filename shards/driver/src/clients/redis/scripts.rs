//! `EVAL` and its kin. A script runs on a thread of its own, on what its key holds, and its change is made if the key still holds that.
//!
//! ```text
//! EVAL ─► turn ─► get ─► interpreter ─┬─► edit ─┬─► made: reply
//!          ▲       │         ▲        │         │
//!          │       ╰─result of the    │         │
//!          │         script before    │         │
//!          ├──────the key holds another value───╯
//!          │                          ╰─► nothing changed ─┬─► it ran on what a get has found: reply
//!          │                                               ╰─► get ─┬─► the same value: reply
//!          ╰───it changes the key──── interpreter ◄──another value──╯
//! ```
//! Scripts that cannot change their key take no turn, see [`turns`](super::turns).

use core::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_redis::{CommandError, KeyState, Lifetimes, Moment, Protocol, Reply, ScriptKey, ScriptTask, Step};

use super::answer::version_in;
use super::begin::{FollowUp, Requests, ScriptStep, object_key};
use super::edit::{MADE, ReplaceEdit};
use super::keyspaces::moment_of;
use super::replies::{Expected, Tokens, Work, state_of};
use super::texts::{append_error, error_of, needs_register};
use super::turns::{ScriptPlace, ScriptTurn, WaitingScript};
use super::{Held, RedisConnection, RedisProgress};
use crate::clients::calls::RequestKind;
use crate::clients::connection::ConnectionStage;
use crate::clients::{Asked, Clients, OwnCopies, busy};

/// The reply to a script whose key always changes while it runs.
const CONTENDED: &str = "TRYAGAIN other clients have changed the key each time while the script ran";

/// The reply to a script that has waited too long.
const LATE: &str = "TRYAGAIN the script has not begun: others on its key took too long";

const NO_RIGHT: &str = "NOPERM this user has no right to run scripts here: they need the right to read the keyspace";

/// A task for the interpreter, which returns it with [`Clients::answer_script`].
#[derive(Debug)]
pub struct ScriptCall {
    /// The shard that has the connection.
    pub home: ShardIndex,
    pub task: Arc<ScriptTask>,
    /// The interpreter changes what it holds.
    pub key: ScriptKey,
    pub protocol: Protocol,
    client: Ticket,
    /// The number of the command.
    number: u32,
    /// What the key holds when the script begins.
    before: KeyState,
    /// Bytes that are counted for it.
    bytes: usize,
}

/// A script that is not answered yet.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct RunningScript {
    task: Arc<ScriptTask>,
    /// In its keyspace. `None`: the task uses none.
    key: Option<ObjectKey>,
    lifetimes: Lifetimes,
    write_error: Option<CommandError>,
    begun: Instant,
    place: ScriptPlace,
    /// It runs on the result of another script, which may not be what the key holds.
    is_on_result: bool,
    /// What it has run on without a change. The reply is sent if the key holds that.
    unconfirmed: Option<KeyState>,
    /// Of the last run.
    reply: Vec<u8>,
}

impl RunningScript {
    /// When the command began.
    pub(super) fn begun(&self) -> Instant {
        self.begun
    }

    /// Until when it may run again.
    fn until(&self) -> Instant {
        self.begun + REQUEST_TIMEOUT_DEFAULT
    }
}

impl Clients {
    /// Begins a script, or holds it. A connection has one at a time, because `EVALSHA` needs the script that an earlier command has brought.
    pub(super) fn begin_script(
        &mut self,
        client: Ticket,
        redis: &mut RedisConnection,
        task: Arc<ScriptTask>,
        now: Now,
        own: &mut impl OwnCopies,
    ) -> RedisProgress {
        let principal = self.connections.get(client).map(|connection| connection.principal).unwrap_or_default();
        let keyspace = task.key().map(|_| redis.session.keyspace().as_bytes());
        if !own.view().access.allows_scripts(principal, keyspace) {
            return self.fail_redis(client, redis, NO_RIGHT, now.instant);
        }
        let (mut key, mut lifetimes, mut write_error) = (None, Lifetimes::default(), None);
        if let Some(name) = task.key() {
            let keyspace = match self.find_keyspace(client, redis, own.view(), now, || Step::Script(Arc::clone(&task)))
            {
                ControlFlow::Continue(keyspace) => keyspace,
                ControlFlow::Break(progress) => return progress,
            };
            key = Some(object_key(name, keyspace));
            lifetimes = moment_of(now.wall, Some(keyspace)).lifetimes;
            write_error = match keyspace.policy {
                _ if task.is_read_only() => Some(CommandError::READ_ONLY_SCRIPT),
                ConflictPolicy::Register => None,
                ConflictPolicy::Lww | ConflictPolicy::Siblings => {
                    Some(CommandError::new(needs_register("eval", &keyspace.name)))
                }
            };
        }
        let tokens = key.as_ref().map_or_else(|| Tokens::Many(Box::default()), |key| Tokens::One(key.token()));
        if redis.replies.has_script() || redis.replies.conflicts(tokens.as_slice(), Work::Script) {
            return redis.hold(Held::Step(Step::Script(task)));
        }
        let (get, may_change) = (key.clone().map(get_of), write_error.is_none());
        let script = RunningScript {
            task,
            key,
            lifetimes,
            write_error,
            begun: now.instant,
            place: ScriptPlace::Alone,
            is_on_result: false,
            unconfirmed: None,
            reply: Vec::new(),
        };
        let number = redis.replies.push(tokens, Work::Script, now.wall.millis(), Expected::Script(Box::new(script)));
        match get {
            Some(_) if may_change => {
                self.join_turns(client, redis, number, now.instant);
                RedisProgress::Begun(None)
            }
            Some(get) => self.begin_requests(client, redis, number, get, now),
            None => self.interpret(client, redis, number, KeyState::default(), now),
        }
    }

    /// Continues the script of the command `number`.
    pub(super) fn take_script_step(
        &mut self,
        client: Ticket,
        redis: &mut RedisConnection,
        number: u32,
        step: ScriptStep,
        now: Now,
    ) -> RedisProgress {
        let Some(Expected::Script(script)) = redis.replies.expected(number) else { return RedisProgress::Begun(None) };
        let Some(key) = script.key.clone() else { return RedisProgress::Begun(None) };
        let request = match step {
            ScriptStep::Run(state) => return self.interpret(client, redis, number, state, now),
            ScriptStep::Read => get_of(key),
            ScriptStep::Change { before, after } => {
                script.place = self.turns.pass(&key, script.place, after.clone());
                let watched = script.task.watched();
                let (options, edit) = (RequestOptions::default(), Arc::new(ReplaceEdit { before, after, watched }));
                Requests::One(DataRequest::Edit { key, options, edit })
            }
        };
        self.begin_requests(client, redis, number, request, now)
    }

    /// Has the interpreter run the script of the command `number` on `before`, which its key holds.
    fn interpret(
        &mut self,
        client: Ticket,
        redis: &mut RedisConnection,
        number: u32,
        mut before: KeyState,
        now: Now,
    ) -> RedisProgress {
        let Some(Expected::Script(script)) = redis.replies.expected(number) else { return RedisProgress::Begun(None) };
        if before.expires_at.is_some_and(|at| at <= now.wall.millis()) {
            before = KeyState::default();
        }
        let task = Arc::clone(&script.task);
        let key = ScriptKey {
            key: task.key().cloned(),
            state: before.clone(),
            moment: Moment { now: now.wall.millis(), lifetimes: script.lifetimes, seed: now.wall.0 },
            write_error: script.write_error.clone(),
        };
        let bytes = task.size() + before.value.as_ref().map_or(0, Bytes::len);
        let (home, protocol) = (self.shard, redis.session.protocol());
        let call = ScriptCall { home, task, key, protocol, client, number, before, bytes };
        if !self.has_request_room(RequestKind::Put, bytes) {
            self.answer_encoded(client, redis, number, busy_reply(), now.instant);
            return RedisProgress::Begun(None);
        }
        self.count_script(client, bytes);
        RedisProgress::Begun(Some(Asked::Script(Box::new(call))))
    }

    /// Handles the reply of the interpreter. `None`: it had no room for the task.
    pub fn answer_script(&mut self, call: ScriptCall, reply: Option<Vec<u8>>, now: Instant) {
        let ScriptCall { client, number, before, bytes, key: ScriptKey { state: after, .. }, .. } = call;
        self.uncount_script(client, bytes);
        self.with_redis(client, |clients, redis| {
            let Some(Expected::Script(script)) = redis.replies.expected(number) else { return };
            let Some(reply) = reply else {
                return clients.answer_encoded(client, redis, number, busy_reply(), now);
            };
            match (before != after, script.place) {
                (true, ScriptPlace::Turn { .. }) => {
                    script.reply = reply;
                    redis.take_next(number, ScriptStep::Change { before, after });
                }
                (true, _) if script.until() <= now => {
                    clients.answer_encoded(client, redis, number, error_reply(CONTENDED), now);
                }
                // It changes nothing on the result of another script, but does on what the key holds.
                (true, _) => clients.join_turns(client, redis, number, now),
                (false, _) => {
                    if let Some(key) = &script.key {
                        clients.turns.end_read(key, core::mem::take(&mut script.place));
                    }
                    if !script.is_on_result {
                        return clients.answer_encoded(client, redis, number, reply, now);
                    }
                    (script.reply, script.unconfirmed) = (reply, Some(before));
                    redis.take_next(number, ScriptStep::Read);
                }
            }
        });
    }

    /// Handles the answer to a get or an edit for the script of the command `number`.
    pub(super) fn continue_script(
        &mut self,
        client: Ticket,
        redis: &mut RedisConnection,
        number: u32,
        answer: &DataReply,
        now: Instant,
    ) {
        let Some(Expected::Script(script)) = redis.replies.expected(number) else { return };
        let reply = match answer {
            DataReply::Found { .. } | DataReply::NotFound { .. }
                if script.task.watched().is_some_and(|version| version != version_in(answer)) =>
            {
                let mut reply = Vec::new();
                Reply::new(&mut reply, redis.session.protocol()).null_array();
                reply
            }
            DataReply::Found { .. } | DataReply::NotFound { .. } => {
                let state = state_of(answer);
                if script.unconfirmed.take().is_none_or(|before| before != state) {
                    script.is_on_result = false;
                    return redis.take_next(number, ScriptStep::Run(state));
                }
                core::mem::take(&mut script.reply)
            }
            DataReply::Edited { answer, .. } if answer == MADE => {
                let reply = core::mem::take(&mut script.reply);
                self.leave_turns(client, script, true);
                reply
            }
            DataReply::Edited { .. } if now < script.until() => {
                script.reply.clear();
                self.leave_turns(client, script, false);
                return self.join_turns(client, redis, number, now);
            }
            DataReply::Edited { .. } => error_reply(CONTENDED),
            refused => {
                let is_read = !matches!(script.place, ScriptPlace::Changing { .. });
                error_reply(&error_of(refused, is_read).unwrap_or_default())
            }
        };
        self.answer_encoded(client, redis, number, reply, now);
    }

    /// Has the script of the command `number` run in its turn.
    fn join_turns(&mut self, client: Ticket, redis: &mut RedisConnection, number: u32, now: Instant) {
        let Some(Expected::Script(script)) = redis.replies.expected(number) else { return };
        let (Some(key), Some(connection)) = (&script.key, self.connections.get(client)) else { return };
        if matches!(connection.stage, ConnectionStage::Ending { .. }) {
            return;
        }
        let bytes = script.task.size();
        if !self.has_request_room(RequestKind::Put, bytes) {
            return self.answer_encoded(client, redis, number, busy_reply(), now);
        }
        match self.turns.join(key, WaitingScript { client, number, until: script.until(), bytes }) {
            Some(turn) => redis.take_turn(number, turn),
            None => {
                script.place = ScriptPlace::Waiting;
                self.count_script(client, bytes);
            }
        }
    }

    /// Gives free turns to the scripts that wait for them.
    pub(in crate::clients) fn give_turns(&mut self) {
        while let Some((WaitingScript { client, number, bytes, .. }, turn)) = self.turns.next() {
            self.uncount_script(client, bytes);
            self.with_redis(client, |_, redis| redis.take_turn(number, turn));
        }
    }

    /// Answers the scripts that have waited too long for their turn.
    pub(in crate::clients) fn refuse_late_scripts(&mut self, now: Instant) {
        for WaitingScript { client, number, .. } in self.turns.late(now) {
            self.with_redis(client, |clients, redis| {
                clients.answer_encoded(client, redis, number, error_reply(LATE), now);
            });
        }
    }

    /// The connection ends, so others need not wait for its script.
    pub(in crate::clients) fn abandon_script(&mut self, client: Ticket, redis: &mut RedisConnection) {
        if let Some(script) = redis.replies.script() {
            self.leave_turns(client, script, true);
        }
    }

    /// `is_made`: the edit of the script has not failed.
    pub(super) fn leave_turns(&mut self, client: Ticket, script: &mut RunningScript, is_made: bool) {
        let place = core::mem::take(&mut script.place);
        let left = script.key.as_ref().and_then(|key| self.turns.leave(key, client, place, is_made));
        if let Some(waiting) = left {
            self.uncount_script(client, waiting.bytes);
        }
    }

    /// Counts a script that waits for its turn or for the interpreter.
    fn count_script(&mut self, client: Ticket, bytes: usize) {
        self.scripts += 1;
        self.request_bytes += bytes;
        if let Some(connection) = self.connections.get_mut(client) {
            connection.in_flight += 1;
            connection.request_bytes += bytes;
        }
    }

    fn uncount_script(&mut self, client: Ticket, bytes: usize) {
        self.scripts -= 1;
        self.request_bytes -= bytes;
        if let Some(connection) = self.connections.get_mut(client) {
            connection.in_flight -= 1;
            connection.request_bytes -= bytes;
        }
    }
}

impl RedisConnection {
    /// Its script has the turn.
    fn take_turn(&mut self, number: u32, turn: ScriptTurn) {
        let Some(Expected::Script(script)) = self.replies.expected(number) else { return };
        // Watched keys must be read: only that tells the version.
        let base = turn.base.filter(|_| script.task.watched().is_none());
        (script.place, script.is_on_result) = (turn.place, base.is_some());
        self.take_next(number, base.map_or(ScriptStep::Read, ScriptStep::Run));
    }

    /// The next step of a script comes before all others, because scripts of other connections may wait for it.
    fn take_next(&mut self, number: u32, step: ScriptStep) {
        self.follow_ups.push_front((number, FollowUp::Script(step)));
    }
}

/// A majority answers it, whatever the connection has asked for: the change is compared with it.
fn get_of(key: ObjectKey) -> Requests {
    Requests::One(DataRequest::Get { key, options: RequestOptions::default() })
}

fn error_reply(text: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    append_error(text, &mut reply);
    reply
}

fn busy_reply() -> Vec<u8> {
    error_reply(&error_of(&busy(), false).unwrap_or_default())
}
