//! Redis commands that take several steps: scripts, key listings, flushes and renames. A connection runs at most one
//! such task at a time.

use rondo_protocol::now::{Instant, Now};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::DataRequest;
use rondo_redis::KeyRename;

use super::RedisClient;
use super::flush::Flush;
use super::keys::object_key;
use super::lists::Listing;
use super::quota::QuotaDecision;
use super::rename::{RenameProgress, RunningRename};
use super::replies::ReplyAddress;
use super::scripts::{RunningScript, ScriptStep};
use super::texts::{append_error, error_of};
use crate::clients::calls::{Call, CallAnswers, RequestKind};
use crate::clients::{ClientWork, busy};

#[derive(Debug)]
pub(super) struct Task {
    /// The sequence number, on its connection, of the Redis command that is being run.
    pub(super) number: u32,
    pub(super) kind: TaskKind,
    /// The next step of this multi-step Redis command. `None` while the command waits for answers, for the script
    /// interpreter, or for other scripts on its key.
    pub(super) next: Option<FollowUp>,
}

#[derive(Debug)]
pub(super) enum TaskKind {
    Script(Box<RunningScript>),
    Listing(Box<Listing>),
    Flush(Box<Flush>),
    Rename(Box<RunningRename>),
    /// An [`Inquiry`](super::Inquiry) is visiting the shards. It fails at `until`.
    Inquiry {
        until: Instant,
    },
}

/// The next step of a multi-step Redis command.
#[derive(Debug)]
pub(super) enum FollowUp {
    /// Send these requests as one batch, and continue when all of them are answered.
    Requests(Vec<DataRequest>),
    Script(ScriptStep),
    /// Send this request without waiting for the quota or the connection's limits, so that both keys exist only briefly.
    Rename(Box<DataRequest>),
}

/// The next step of a key listing or a flush.
#[derive(Debug)]
pub(super) enum TaskProgress {
    More(Vec<DataRequest>),
    Reply(Vec<u8>),
    Failed(String),
}

impl Task {
    /// The bytes of the values that the task keeps and that no request accounts for.
    pub(super) fn bytes(&self) -> usize {
        if let TaskKind::Rename(rename) = &self.kind { rename.bytes() } else { 0 }
    }
}

impl RedisClient<'_> {
    pub(super) fn begin_rename(&mut self, rename: &KeyRename, keyspace: &Keyspace) {
        if keyspace.policy != ConflictPolicy::Register {
            return self.fail_without_register(if rename.overwrites { "rename" } else { "renamenx" }, &keyspace.name);
        }
        let [source, target] = [&rename.source, &rename.target].map(|key| object_key(&keyspace.name, key));
        self.charge(2, source.routed().len() + target.routed().len());
        let rename = Box::new(RunningRename::new(source, target, rename.overwrites, self.now));
        let first = FollowUp::Rename(Box::new(rename.first_request()));
        self.begin_task(TaskKind::Rename(rename), Some(first));
    }

    /// Starts a multi-step Redis command, which blocks the connection's later commands until it ends. A script does
    /// so only inside a multi-key transaction.
    pub(super) fn begin_task(&mut self, kind: TaskKind, next: Option<FollowUp>) {
        debug_assert!(self.state.task.is_none(), "a connection has one task at a time");
        self.state.is_exclusive |= !matches!(kind, TaskKind::Script(_)) || self.state.transaction.is_some();
        self.state.task = Some(Task { number: self.state.replies.push().number, kind, next });
    }

    /// Advances the connection's multi-step command. Returns the next request for the
    /// caller to execute. A key listing or flush waits while the connection is at its request limits; a script does
    /// not.
    pub(super) fn continue_task(&mut self, now: Now) -> Option<ClientWork> {
        let task = self.state.task.as_mut()?;
        match task.next.take() {
            // Scripts bypass the connection's request limits. Otherwise a client that stops reading replies could stall
            // its script, and with it other clients' scripts on the same key.
            Some(FollowUp::Script(step)) => return self.take_script_step(step, now),
            Some(FollowUp::Rename(request)) => {
                let call = self.call_for(core::slice::from_ref(&*request))?;
                let call = self.connections.register(Call { prepaid: Some(0), ..call })?;
                return self.connections.dispatch_with_retry(self.state.client, (call, 0), *request, self.now);
            }
            Some(FollowUp::Requests(requests)) => match self.ask_quota() {
                QuotaDecision::Admitted => {
                    if let Some(call) = self.call_for(&requests) {
                        self.connections.begin_batch(call, requests.into_iter().map(Ok).collect());
                    }
                }
                QuotaDecision::Waits => self.state.task.as_mut()?.next = Some(FollowUp::Requests(requests)),
                QuotaDecision::Refused(error) => self.fail_task(&error),
            },
            None => {}
        }
        let has_item = self.connection().rest.is_some() && self.has_room();
        has_item.then(|| self.connections.next_item(self.state.client, self.now))?
    }

    /// Creates the `Call` that tracks `requests` until they are answered. They are the next step of the connection's
    /// task. If the shard has no memory for them, fails that command and returns `None`.
    pub(super) fn call_for(&mut self, requests: &[DataRequest]) -> Option<Call> {
        let (first, number) = (requests.first()?, self.state.task.as_ref()?.number);
        let (kind, bytes) = (RequestKind::of(first), requests.iter().map(DataRequest::payload_bytes).sum());
        let keyspace = self.connections.answers.place_of(first.key().keyspace());
        if !self.connections.has_request_room(kind, bytes) {
            self.connections.answers.count(keyspace, kind, &busy());
            self.fail_busy();
            return None;
        }
        Some(Call::new((self.state.client, number), kind, (keyspace, first.key().token()), bytes, self.now))
    }

    pub(super) fn answer_task(&mut self, answers: &CallAnswers) {
        let answers: Vec<&DataReply> = match answers {
            CallAnswers::One(answer) => vec![answer],
            CallAnswers::Batch(batch) => batch.replies().collect(),
        };
        answers.iter().for_each(|answer| self.state.note_written(answer));
        let (protocol, layout) = (self.state.session.protocol(), self.connections.layout);
        let Some(task) = &mut self.state.task else { return };
        let progress = match &mut task.kind {
            TaskKind::Script(_) => return self.continue_script(answers[0]),
            TaskKind::Listing(listing) => listing.take(&answers, layout, protocol, self.now),
            TaskKind::Flush(flush) => flush.take(&answers, layout, self.now),
            TaskKind::Rename(rename) => match rename.on_answer(answers[0], self.now) {
                RenameProgress::Next(request) => {
                    task.next = Some(FollowUp::Rename(Box::new(request)));
                    return;
                }
                RenameProgress::Reply(reply) => return self.end_task(reply),
                RenameProgress::Failed(error) => TaskProgress::Failed(error),
            },
            TaskKind::Inquiry { .. } => unreachable!("an inquiry sends no requests"),
        };
        match progress {
            TaskProgress::More(requests) => task.next = Some(FollowUp::Requests(requests)),
            TaskProgress::Reply(reply) => self.end_task(&reply),
            TaskProgress::Failed(error) => self.fail_task(&error),
        }
    }

    /// Ends the connection's multi-step command, and sends `reply` to the client.
    pub(super) fn end_task(&mut self, reply: &[u8]) {
        self.leave_turns(false);
        let Some(Task { number, kind, .. }) = self.state.task.take() else { return };
        if let TaskKind::Script(script) = kind {
            if let Some(token) = script.token()
                && let Some(lane) = self.state.lanes.take(token)
            {
                self.state.lanes.restore(token, lane);
            }
            script.unsupported.into_iter().for_each(|refused| self.count_unsupported(refused));
        }
        self.state.is_woken = true;
        let address = ReplyAddress { number, item: 0 };
        self.send(|state, out| _ = state.complete(address, out, |out| out.extend_from_slice(reply)));
    }

    /// Ends the connection's multi-step command with an `error` reply, because the
    /// command has failed or has an unknown outcome.
    pub(super) fn fail_task(&mut self, error: &str) {
        let mut reply = Vec::new();
        match &self.state.task {
            Some(Task { kind: TaskKind::Rename(rename), .. }) => append_error(&rename.error_for(error), &mut reply),
            Some(_) | None => append_error(error, &mut reply),
        }
        self.fail_running_transaction();
        self.end_task(&reply);
    }

    pub(super) fn fail_busy(&mut self) {
        self.fail_task(&error_of(&busy(), false).unwrap_or_default());
    }
}
