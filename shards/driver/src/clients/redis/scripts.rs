//! `EVAL` and related commands. A script runs on a separate thread against the value of its key. Its change is applied
//! only if the key still has that value.
//!
//! A script first waits for the earlier scripts on its key ("turn" in the diagram). Its input is either the stored
//! value, read with a get, or the previous script's result. Its change is written with a compare-and-set ("edit" in the
//! diagram). If that fails, the script queues again.
//!
//! The previous script's result may never be stored. So if a script ran on that result and changed nothing, a get must
//! confirm the value before the reply is sent.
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
//! Scripts that may change the same key take turns; read-only scripts skip that queue. See [`turns`](super::turns).

use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::{ObjectKey, Token};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_redis::{CommandError, KeyState, Lifetimes, Moment, Reply, ScriptKey, ScriptTask, Step, UnsupportedUse};

use super::commands::{BEGUN, Progress};
use super::edit::{ReplaceEdit, operations_in, replaced_as, version_in};
use super::keys::object_key;
use super::keyspaces::lifetimes_of;
use super::replies::state_of;
use super::script_call::ScriptCall;
use super::tasks::{FollowUp, Task, TaskKind};
use super::texts::{error_of, needs_register};
use super::turns::{ScriptPlace, ScriptTurn, WaitingScript};
use super::{Held, RedisClient, RedisConnection, RedisFront};
use crate::clients::calls::{Call, RequestKind};
use crate::clients::{ClientWork, Connections};

/// The error for a script that runs out of time because other clients changed its key during every attempt.
const CONTENDED: &str = "TRYAGAIN other clients modified the key during every attempt to run the script";

/// The error for a script that has waited too long for other scripts on its key.
const LATE: &str = "TRYAGAIN the script did not start: timed out waiting for other scripts on its key";

/// A script that is not answered yet.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct RunningScript {
    task: Arc<ScriptTask>,
    /// The script's key, including the keyspace; `None` if it uses no key.
    key: Option<ObjectKey>,
    lifetimes: Lifetimes,
    write_error: Option<CommandError>,
    begun: Instant,
    place: ScriptPlace,
    /// True if the script runs speculatively, on the key content that the previous script produced. That content may
    /// differ from the stored value.
    is_on_result: bool,
    /// The key content on which the script ran without making a change. The reply is withheld until a read confirms
    /// that the key really holds this content.
    unconfirmed: Option<KeyState>,
    /// The encoded reply from the most recent run of the script.
    reply: Vec<u8>,
    /// What that run has tried in vain. It counts once, when the script ends.
    pub(super) unsupported: Option<UnsupportedUse>,
}

/// The next step of a script.
#[derive(Debug)]
pub(super) enum ScriptStep {
    /// Read the script's key.
    Read,
    /// Run the script on this content.
    Run(KeyState),
    /// Write the script's result with a compare-and-set.
    Change { before: KeyState, after: KeyState },
}

impl RunningScript {
    /// Returns the token of the script's key, if it has one. The connection's other operations on that key wait for the
    /// script.
    pub(super) fn token(&self) -> Option<Token> {
        self.key.as_ref().map(ObjectKey::token)
    }

    /// The time after which the script is not retried, even if another client has changed its key.
    fn until(&self) -> Instant {
        self.begun + REQUEST_TIMEOUT_DEFAULT
    }
}

impl RedisClient<'_> {
    /// Starts a script, or defers it until the connection's earlier commands on the script's key are answered.
    /// `keyspace` is the keyspace of that key.
    pub(super) fn begin_script(&mut self, task: Arc<ScriptTask>, keyspace: Option<&Keyspace>) -> Progress {
        let key = keyspace.zip(task.key()).map(|(keyspace, name)| object_key(&keyspace.name, name));
        if let Some(key) = &key {
            if self.state.lanes.has(key.token()) {
                return self.hold(Held::Step(Step::Script(task)));
            }
            self.state.lanes.occupy(key.token());
        }
        let requests =
            if let ScriptTask::Transaction(transaction) = &*task { operations_in(&transaction.queued) } else { 1 };
        self.charge(requests, key.as_ref().map_or(0, |key| key.routed().len()));
        let write_error = keyspace.and_then(|keyspace| match keyspace.policy {
            _ if task.is_read_only() => Some(CommandError::READ_ONLY_SCRIPT),
            ConflictPolicy::Register => None,
            ConflictPolicy::Lww | ConflictPolicy::Siblings => {
                Some(CommandError::no_register(needs_register("eval", &keyspace.name)))
            }
        });
        let step = match (&key, &write_error) {
            (Some(_), None) => None,
            (Some(_), Some(_)) => Some(ScriptStep::Read),
            (None, _) => Some(ScriptStep::Run(KeyState::default())),
        };
        let script = RunningScript {
            task,
            key,
            lifetimes: keyspace.map(lifetimes_of).unwrap_or_default(),
            write_error,
            begun: self.now,
            place: ScriptPlace::Alone,
            is_on_result: false,
            unconfirmed: None,
            reply: Vec::new(),
            unsupported: None,
        };
        let takes_turns = step.is_none();
        self.begin_task(TaskKind::Script(Box::new(script)), step.map(FollowUp::Script));
        if takes_turns {
            self.join_turns();
        }
        BEGUN
    }

    pub(super) fn take_script_step(&mut self, step: ScriptStep, now: Now) -> Option<ClientWork> {
        let script = self.state.script()?;
        // Always read from a majority, regardless of the connection's read settings, because the script's
        // compare-and-set is checked against the value read.
        let (begun, options) = (script.begun, RequestOptions::default());
        let request = match step {
            ScriptStep::Run(state) => return self.interpret(state, now),
            ScriptStep::Read => DataRequest::Get { key: script.key.clone()?, options },
            ScriptStep::Change { before, after } => {
                let key = script.key.clone()?;
                script.place = self.shared.turns.pass(&key, script.place, after.clone());
                let edit = Arc::new(ReplaceEdit { before, after, watched: script.task.watched() });
                DataRequest::Edit { key, options, edit }
            }
        };
        let call = self.call_for(core::slice::from_ref(&request))?;
        // The script counts once, however often it reads and tries to write. The answers add their bytes.
        let call = self.connections.register(Call { prepaid: Some(0), ..call })?;
        // Use the script's start time as the arrival time, so that all its requests share one timeout.
        self.connections.dispatch_with_retry(self.state.client, (call, 0), request, begun)
    }

    /// Asks the interpreter to run the script with `before` as the content of its key.
    fn interpret(&mut self, before: KeyState, now: Now) -> Option<ClientWork> {
        let (client, protocol) = (self.state.client, self.state.session.protocol());
        let script = self.state.script()?;
        let task = Arc::clone(&script.task);
        // Never let the script see the value as expired, even if it has expired since the read. In that case the
        // script's compare-and-set fails, and the script runs again.
        let time = before.time_of_reading(now.wall.millis());
        let key = ScriptKey {
            key: task.key().cloned(),
            state: before.clone(),
            moment: Moment { now: time, lifetimes: script.lifetimes, seed: now.wall.0 },
            write_error: script.write_error.clone(),
            is_written: false,
            unsupported: None,
        };
        let bytes = task.size() + before.value.as_ref().map_or(0, Bytes::len);
        if !self.connections.has_request_room(RequestKind::Put, bytes) {
            self.fail_busy();
            return None;
        }
        self.count_script(bytes);
        Some(ClientWork::Script(Box::new(ScriptCall {
            home: self.connections.shard,
            task,
            key,
            protocol,
            client,
            before,
            bytes,
        })))
    }

    /// Handles the interpreter's result for a script.
    ///
    /// - If the script changed its key, the change is written next. A script that ran outside the key's queue joins the
    ///   queue and runs again instead.
    /// - Otherwise `reply` is sent. If the script's input was another script's result, a read must first confirm that
    ///   input.
    fn finish_run(&mut self, ScriptCall { before, key, bytes, .. }: ScriptCall, reply: Option<Vec<u8>>) {
        self.uncount_script(bytes);
        let Some(reply) = reply else { return self.fail_busy() };
        let Some(script) = self.state.script() else { return };
        script.unsupported = key.unsupported;
        match (key.is_written || before != key.state, script.place) {
            (true, ScriptPlace::Turn { .. }) => {
                script.reply = reply;
                self.state.take_next(ScriptStep::Change { before, after: key.state });
            }
            (true, _) if script.until() <= self.now => self.fail_task(CONTENDED),
            // The script changed the key, but ran outside the key's queue because it was expected only to read. It must
            // queue and run again.
            (true, _) => self.join_turns(),
            (false, _) => {
                if let Some(key) = &script.key {
                    self.shared.turns.end_read(key, core::mem::take(&mut script.place));
                }
                if !script.is_on_result {
                    return self.end_task(&reply);
                }
                (script.reply, script.unconfirmed) = (reply, Some(before));
                self.state.take_next(ScriptStep::Read);
            }
        }
    }

    /// Continues the connection's script once its last request is answered. That request was either a read of the key
    /// or the compare-and-set that writes the script's change.
    pub(super) fn continue_script(&mut self, answer: &DataReply) {
        let protocol = self.state.session.protocol();
        let Some(script) = self.state.script() else { return };
        let mut reply = core::mem::take(&mut script.reply);
        match answer {
            DataReply::Found { .. } | DataReply::NotFound { .. }
                if script.task.watched().is_some_and(|version| version != version_in(answer)) =>
            {
                reply.clear();
                Reply::new(&mut reply, protocol).null_array();
            }
            DataReply::Found { .. } | DataReply::NotFound { .. } => {
                let state = state_of(answer);
                if script.unconfirmed.take().is_none_or(|before| before != state) {
                    script.is_on_result = false;
                    return self.state.take_next(ScriptStep::Run(state));
                }
            }
            DataReply::Edited { .. } if replaced_as(answer).is_some() => self.leave_turns(true),
            DataReply::Edited { .. } if self.now < script.until() => {
                self.leave_turns(false);
                return self.join_turns();
            }
            DataReply::Edited { .. } => return self.fail_task(CONTENDED),
            refused => {
                let is_read = !matches!(script.place, ScriptPlace::Changing { .. });
                let error = self.error_after_switch(refused).or_else(|| error_of(refused, is_read));
                return self.fail_task(&error.unwrap_or_default());
            }
        }
        self.end_task(&reply);
    }

    /// Adds the connection's script to the queue of scripts for its key. The script proceeds immediately if no other
    /// script is ahead of it.
    fn join_turns(&mut self) {
        let client = self.state.client;
        let Some(script) = self.state.script() else { return };
        let (Some(key), bytes) = (&script.key, script.task.size()) else { return };
        if !self.connections.has_request_room(RequestKind::Put, bytes) {
            return self.fail_busy();
        }
        match self.shared.turns.join(key, WaitingScript { client, until: script.until(), bytes }) {
            Some(turn) => self.state.take_turn(turn),
            None => {
                script.place = ScriptPlace::Waiting;
                self.count_script(bytes);
            }
        }
    }

    /// Removes the script from the queue of scripts for its key. `is_made` is true if the script's write was applied.
    pub(super) fn leave_turns(&mut self, is_made: bool) {
        let client = self.state.client;
        let Some(script) = self.state.script() else { return };
        let place = core::mem::take(&mut script.place);
        if let Some(waiting) = script.key.as_ref().and_then(|key| self.shared.turns.leave(key, client, place, is_made))
        {
            self.uncount_script(waiting.bytes);
        }
    }

    /// Charges a script of `bytes` bytes to the request limits of its connection and of the shard. The charge applies
    /// while the script waits for its key or for the interpreter.
    fn count_script(&mut self, bytes: usize) {
        self.connections.request_bytes += bytes;
        let connection = self.connection();
        connection.in_flight += 1;
        connection.request_bytes += bytes;
    }

    fn uncount_script(&mut self, bytes: usize) {
        self.connections.request_bytes -= bytes;
        let connection = self.connection();
        connection.in_flight -= 1;
        connection.request_bytes -= bytes;
    }
}

impl RedisFront {
    pub(in crate::clients) fn answer_script(
        &mut self,
        connections: &mut Connections,
        call: ScriptCall,
        reply: Option<Vec<u8>>,
        now: Instant,
    ) {
        self.wake(connections, call.client, now, |redis| redis.finish_run(call, reply));
    }

    /// Wakes each waiting script that may now run, because no earlier script is using its key.
    #[inline]
    pub(in crate::clients) fn give_turns(&mut self, connections: &mut Connections, now: Instant) {
        while let Some((WaitingScript { client, bytes, .. }, turn)) = self.shared.turns.next() {
            self.wake(connections, client, now, |redis| {
                redis.uncount_script(bytes);
                redis.state.take_turn(turn);
            });
        }
    }

    /// Replies with an error to the scripts that have waited too long for other scripts on their key.
    pub(super) fn refuse_late_scripts(&mut self, connections: &mut Connections, now: Instant) {
        for WaitingScript { client, .. } in self.shared.turns.late(now) {
            self.wake(connections, client, now, |redis| redis.fail_task(LATE));
        }
    }
}

impl RedisConnection {
    fn script(&mut self) -> Option<&mut RunningScript> {
        match &mut self.task {
            Some(Task { kind: TaskKind::Script(script), .. }) => Some(script),
            Some(_) | None => None,
        }
    }

    /// Lets this connection's script proceed, because it is next in the queue for its key.
    fn take_turn(&mut self, turn: ScriptTurn) {
        let Some(script) = self.script() else { return };
        // A script under `WATCH` must check the key's version, which only a read returns. So it cannot run on the
        // previous script's result.
        let base = turn.base.filter(|_| script.task.watched().is_none());
        (script.place, script.is_on_result) = (turn.place, base.is_some());
        self.take_next(base.map_or(ScriptStep::Read, ScriptStep::Run));
    }

    fn take_next(&mut self, step: ScriptStep) {
        if let Some(task) = &mut self.task {
            task.next = Some(FollowUp::Script(step));
        }
    }
}
