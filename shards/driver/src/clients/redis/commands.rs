//! Parses the commands of a Redis connection, and starts or defers each one. A command's operations are appended to
//! lanes, from which they are later submitted as requests.

use rondo_protocol::access::Principal;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::view::ClusterView;
use rondo_redis::{Arguments, CommandIndex, Step, WatchState};

use super::keyspaces::{Resolved, is_allowed, keyspace_of, moment_of};
use super::quota::QuotaDecision;
use super::{Held, RedisClient};
use crate::clients::limits::TURN_REQUESTS_MAX;
use crate::clients::{ClientWork, LocalReads};

/// The outcome of an attempt to start the next command of a Redis connection.
#[derive(Debug)]
pub(super) enum Progress {
    /// The command has started. Holds the request, if any, that the caller must carry out for it.
    Begun(Option<ClientWork>),
    /// No command was started. The next one has not fully arrived, or has to wait.
    Stopped,
}

#[derive(Debug)]
enum NextCommand {
    Arguments(Arguments),
    /// Input was processed without yielding a command to run, for example gets that the fast path has answered.
    Handled,
    Incomplete,
}

pub(super) const BEGUN: Progress = Progress::Begun(None);

impl RedisClient<'_> {
    /// Returns the next request of this Redis connection. `None` means that the event loop must stop serving the
    /// connection for now.
    pub(in crate::clients) fn next_request(&mut self, now: Now, own: &mut impl LocalReads) -> Option<ClientWork> {
        if self.state.input.is_unusual() {
            self.limit_read_ahead();
            self.drop_refused();
        }
        loop {
            if let Some(asked) = self.continue_task(now) {
                return Some(asked);
            }
            let mut has_begun = core::mem::replace(&mut self.state.is_sending, false);
            if !has_begun {
                while self.connections.turn.begun < TURN_REQUESTS_MAX && self.has_room() {
                    let Progress::Begun(asked) = self.begin_next(now, own) else { break };
                    self.connections.turn.begun += 1;
                    if asked.is_some() {
                        return asked;
                    }
                    has_begun = true;
                }
            }
            if let Some(asked) = self.send_lane(now) {
                self.state.is_sending = true;
                return Some(asked);
            }
            if !has_begun {
                return None;
            }
        }
    }

    /// True if the connection's limits allow it to start another request.
    pub(super) fn has_room(&mut self) -> bool {
        let admission = self.connections.admission();
        self.connection().has_room(admission)
    }

    fn begin_next(&mut self, now: Now, own: &mut impl LocalReads) -> Progress {
        let arguments = match self.state.held.take() {
            Some(Held::Arguments(arguments)) => arguments,
            Some(Held::Step(step)) => return self.take_step(step, now, own.view()),
            Some(Held::Items(items)) => return self.begin_items(items),
            Some(held @ Held::Malformed(_)) if !self.state.replies.is_empty() => return self.hold(held),
            Some(Held::Malformed(error)) => {
                self.connections.counters.malformed += 1;
                self.end(error.as_deref());
                return Progress::Stopped;
            }
            None if !self.state.may_begin() => return Progress::Stopped,
            None => match self.next_arguments(now, own) {
                NextCommand::Arguments(arguments) => arguments,
                NextCommand::Handled => return BEGUN,
                NextCommand::Incomplete => return Progress::Stopped,
            },
        };
        if !self.state.replies.is_empty() && self.state.session.waits_for_all(&arguments) {
            return self.hold(Held::Arguments(arguments));
        }
        if let Some(error) = self.refusal_if_suspended(&arguments) {
            self.fail(&error);
            return BEGUN;
        }
        let mut reply = core::mem::take(&mut self.shared.reply);
        let step = self.handle(&arguments, now, own.view(), &mut reply);
        self.state.input.parser.reuse(arguments);
        if !reply.is_empty() {
            self.reply(|out| out.encoded(&reply));
            reply.clear();
        }
        self.shared.reply = reply;
        self.take_step(step, now, own.view())
    }

    /// Returns the next command: from the transaction being executed if there is one, otherwise from the client's
    /// input.
    fn next_arguments(&mut self, now: Now, own: &mut impl LocalReads) -> NextCommand {
        self.state.is_exclusive = false;
        if let Some(transaction) = &mut self.state.transaction {
            if let Some(run) = transaction.next_run(self.state.session.keyspace()) {
                (self.state.held, self.state.is_woken) = (Some(Held::Step(Step::Execute(run))), true);
                return NextCommand::Handled;
            }
            match transaction.next() {
                Some(arguments) => return NextCommand::Arguments(arguments),
                None => self.state.transaction = None,
            }
        }
        if self.state.input.is_refused() {
            return if self.answer_refused() { NextCommand::Handled } else { NextCommand::Incomplete };
        }
        if self.shared.is_leaving {
            self.state.input.ignore();
            return NextCommand::Incomplete;
        }
        if self.take_gets(now, own) != 0 {
            return NextCommand::Handled;
        }
        let Some(connection) = self.connections.all.get_mut(self.state.client) else { return NextCommand::Incomplete };
        match self.state.input.next(&mut connection.incoming) {
            Ok(Some(arguments)) if arguments.is_empty() => NextCommand::Handled,
            Ok(Some(arguments)) => {
                let is_alone = self.state.replies.is_empty() && !self.state.input.has_more(connection);
                connection.pipelines_until = if is_alone { Instant::default() } else { Instant(u64::MAX) };
                self.connections.counters.redis_commands += 1;
                let command = CommandIndex::of(&arguments[0]);
                command.into_iter().for_each(|command| self.shared.command_stats.count_calls(command, 1));
                self.state.replies.expect(command, self.now);
                NextCommand::Arguments(arguments)
            }
            Ok(None) => NextCommand::Incomplete,
            Err(error) => {
                self.state.held = Some(Held::Malformed(error.reply()));
                NextCommand::Handled
            }
        }
    }

    /// Passes a command to the Redis session and returns the resulting action. If the session answers the command
    /// itself, it appends to `reply`.
    pub(super) fn handle(&mut self, arguments: &Arguments, now: Now, view: &ClusterView, reply: &mut Vec<u8>) -> Step {
        let mut moment = moment_of(now.wall, keyspace_of(view, self.state.session.keyspace()));
        self.shared.draws += 1;
        moment.seed ^= self.shared.draws.rotate_left(40);
        let principal = self.connection().principal;
        let is_allowed = |keyspace: &str, access| is_allowed(view, principal, keyspace, access);
        self.state.session.handle(arguments, (&moment, &self.shared.node), is_allowed, reply)
    }

    /// Carries out a parsed Redis command, or defers it if it must wait. `step` describes the action that the command
    /// requires.
    fn take_step(&mut self, step: Step, now: Now, view: &ClusterView) -> Progress {
        if self.refuse_non_atomic(&step, view) {
            return BEGUN;
        }
        if self.must_wait(&step) {
            return self.hold(Held::Step(step));
        }
        if matches!(step, Step::Keys(_) | Step::Watch(_) | Step::Script(_) | Step::Execute(_) | Step::Rename(_)) {
            match self.ask_quota() {
                QuotaDecision::Admitted => {}
                QuotaDecision::Waits => return self.hold(Held::Step(step)),
                QuotaDecision::Refused(error) => {
                    if matches!(step, Step::Watch(_)) {
                        *self.state.session.watch() = WatchState::Failed;
                    }
                    self.fail(&error);
                    return BEGUN;
                }
            }
        }
        let keyspace = match self.resolve_keyspace(&step, view) {
            Resolved::Keyspace(keyspace) => keyspace,
            Resolved::Refused => return BEGUN,
            Resolved::Missing(created) => {
                self.hold(Held::Step(step));
                return created
                    .map_or(Progress::Stopped, |keyspace| Progress::Begun(Some(ClientWork::Keyspace(keyspace))));
            }
        };
        match (step, keyspace) {
            (Step::Keys(request), Some(keyspace)) => return self.begin_keys(request, keyspace),
            (Step::Watch(keys), Some(keyspace)) => self.begin_watch(&keys, keyspace, view.epoch),
            (Step::List(list), Some(keyspace)) => self.begin_listing(list, keyspace, now),
            (Step::Rename(rename), Some(keyspace)) => self.begin_rename(&rename, keyspace),
            (Step::Keys(_) | Step::Watch(_) | Step::List(_) | Step::Rename(_), None) => {
                unreachable!("these steps need a keyspace")
            }
            (Step::Flush(flushed), keyspace) => self.begin_flush(flushed, keyspace, view),
            (Step::Script(task), keyspace) => return self.begin_script(task, keyspace),
            (Step::Inquire(topic), _) => return self.begin_inquiry(topic),
            (Step::Execute(transaction), keyspace) => return self.begin_transaction(transaction, keyspace, now, view),
            (step @ (Step::Select(_) | Step::Wait | Step::Info(_)), _) => {
                let mut reply = Vec::new();
                self.answer_locally(step, view, &mut reply);
                self.reply(|out| out.encoded(&reply));
            }
            (Step::Replied, _) => {}
            (Step::Unsupported(refused), _) => self.count_unsupported(*refused),
            (Step::Quit, _) => self.end(None),
            (Step::Reset, _) => {
                self.connections.set_principal(self.state.client, Principal::Anonymous);
                self.state.input.parser.restrict(self.state.session.needs_login());
            }
            // The socket is closed, so the login cannot be checked: accepting a password depends on how the client is
            // connected. Drop the later commands too, because they are meant to run as the new user.
            (Step::Login(..), _) if self.connection().is_detached() => self.drop_input(),
            (Step::Login(login, hello), _) => {
                return Progress::Begun(Some(ClientWork::RedisLogin(Box::new((login, hello)))));
            }
        }
        BEGUN
    }

    /// True if the parsed Redis command `step` must wait until earlier commands are answered. Waiting for earlier
    /// operations on the same key is not decided here.
    fn must_wait(&self, step: &Step) -> bool {
        let state = &*self.state;
        match step {
            // Wait for an earlier script command, which may still be loading the script that an `EVALSHA` refers to.
            Step::Script(_) => state.task.is_some() || state.transaction.is_some() && !state.lanes.is_empty(),
            Step::List(_) | Step::Flush(_) | Step::Rename(_) | Step::Inquire(_) => !state.replies.is_empty(),
            // The transaction may contain scripts. So, like a script, it waits for any running script, key listing or
            // flush. A run also waits for the earlier commands of its transaction.
            Step::Execute(transaction) => state.task.is_some() || transaction.is_run() && !state.lanes.is_empty(),
            _ => false,
        }
    }

    pub(super) fn hold(&mut self, held: Held) -> Progress {
        self.state.is_woken = false;
        self.state.held = Some(held);
        Progress::Stopped
    }
}
