//! Implements `EXEC`. A transaction on one key of a register keyspace is applied as one atomic change. Any other
//! transaction that [`atomicity`](super::atomicity) admits is carried out in order, and each *run* of consecutive
//! commands on one register is one such change.
//!
//! ```text
//! MULTI   DEL h, HSET h a 1, HSET h b 2   GET x     SET done 1   EXEC
//!         ╰────── run: one edit ──────╯   one get   run: one edit
//! ```
//! A change that exceeds a limit is not made. If it is a run, the later commands on keys are refused too.

use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::now::Now;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_redis::{
    CommandError, KeyAccess, Queued, RespSession, ScriptTask, ScriptTransaction, Step, Transaction, TransactionScope,
    UnsupportedUse, WatchState,
};

use super::commands::{BEGUN, Progress};
use super::edit::{TransactionEdit, is_of_absent_key};
use super::keys::object_key;
use super::keyspaces::{is_allowed, lifetimes_of};
use super::lanes::{KeyAction, KeyOperation};
use super::texts::{RUN_UNKNOWN, SEQUENCE_FAILED, append_error};
use super::{Held, RedisClient, RedisConnection};
use crate::clients::limits::{SCRIPT_TRANSACTION_COMMANDS_MAX, SCRIPTS_TOGETHER_MAX, TRANSACTION_KEYLESS_MAX};

/// What remains to be done when an atomic transaction has its reply.
#[derive(Debug)]
pub(super) enum TransactionEnding {
    /// Restore this copy of the session from before the transaction, unless the transaction is applied.
    Rollback(Box<RespSession>),
    /// Turn the reply into this many items of the reply to the enclosing transaction.
    Run { commands: usize },
}

impl RedisClient<'_> {
    /// Starts a transaction, or defers it if it must wait for earlier commands. `keyspace` is set for a single-key
    /// transaction.
    pub(super) fn begin_transaction(
        &mut self,
        transaction: Box<Transaction>,
        keyspace: Option<&Keyspace>,
        now: Now,
        view: &ClusterView,
    ) -> Progress {
        let register = keyspace.filter(|keyspace| keyspace.policy == ConflictPolicy::Register);
        let principal = self.connection().principal;
        // If tombstones were purged since the `WATCH`, an absent key may have been written and deleted in between
        // without leaving a trace.
        let may_be_swept = self.state.watch_epoch < view.sweeps.swept.epoch;
        match (transaction.scope(), transaction.watch(), register) {
            (_, WatchState::Failed, _) => self.reply(|reply| reply.null_array()),
            (TransactionScope::SeveralKeys, WatchState::Key { .. } | WatchState::Several, _) => {
                self.count_unsupported(UnsupportedUse::watched_keys());
                self.fail(
                    "CROSSSLOT a transaction with WATCH may use only one key in rondo, but this one uses several",
                );
            }
            (_, WatchState::Key { version, .. }, _)
                if register.is_none() || may_be_swept && is_of_absent_key(*version) =>
            {
                self.reply(|reply| reply.null_array());
            }
            // An atomic transaction is sent as a write request, so it needs write permission even if it only reads.
            (TransactionScope::OneKey { key, .. }, watch, Some(keyspace))
                if *watch != WatchState::Nothing || is_allowed(view, principal, &keyspace.name, KeyAccess::Write) =>
            {
                let key = key.clone();
                return self.begin_atomic(transaction, (keyspace, key), now, view);
            }
            _ if transaction.is_run() => self.state.transaction.iter_mut().for_each(|rest| rest.put_back(&transaction)),
            _ => {
                let count = transaction.len();
                self.reply(|reply| reply.array(count));
                self.state.sequence.begin();
                self.state.transaction = Some(transaction);
            }
        }
        BEGUN
    }

    fn begin_atomic(
        &mut self,
        transaction: Box<Transaction>,
        (keyspace, key): (&Keyspace, Bytes),
        now: Now,
        view: &ClusterView,
    ) -> Progress {
        let object_key = object_key(&keyspace.name, &key);
        if transaction.has_scripts() && self.state.lanes.has(object_key.token()) {
            return self.hold(Held::Step(Step::Execute(transaction)));
        }
        let watched = if let WatchState::Key { version, .. } = transaction.watch() { Some(*version) } else { None };
        let before = transaction.changes_session().then(|| Box::new(self.state.session.clone()));
        let (has_scripts, run) = (transaction.has_scripts(), transaction.is_run().then(|| transaction.len()));
        let queued = match self.parse_all(*transaction, now, view) {
            Ok(queued) => queued,
            Err(error) => {
                before.into_iter().for_each(|before| self.state.session = *before);
                self.fail_transaction(run, &error);
                return BEGUN;
            }
        };
        let ending =
            run.map(|commands| TransactionEnding::Run { commands }).or(before.map(TransactionEnding::Rollback));
        // Later commands wait if they depend on whether this transaction is applied.
        self.state.is_exclusive = ending.is_some();
        self.state.ending = ending.map(|ending| (self.state.replies.next_number(), Box::new(ending)));
        if has_scripts {
            let task = ScriptTask::Transaction(ScriptTransaction { key, queued, watched });
            return self.begin_script(Arc::new(task), Some(keyspace));
        }
        let edit = TransactionEdit {
            queued,
            watched,
            lifetimes: lifetimes_of(keyspace),
            protocol: self.state.session.protocol(),
        };
        let address = self.state.replies.push();
        self.enqueue(KeyOperation::new(address, object_key, KeyAction::Transaction(Arc::new(edit)), None));
        BEGUN
    }

    /// Answers an atomic transaction that has not begun with `error`. `run` is its number of commands if it is a run.
    pub(super) fn fail_transaction(&mut self, run: Option<usize>, error: &str) {
        let Some(commands) = run else { return self.fail(error) };
        self.state.sequence.fail_latest();
        self.reply(|reply| reply.encoded(&errors_of_run(commands, error)));
    }

    /// Parses the commands of a single-key transaction. Commands that use no key, such as `SELECT`, take effect on the
    /// session immediately.
    fn parse_all(&mut self, transaction: Transaction, now: Now, view: &ClusterView) -> Result<Vec<Queued>, String> {
        let (mut all, mut bytes, mut scripts, mut keyless) = (Vec::new(), 0, 0, 0);
        for arguments in transaction {
            let mut reply = Vec::new();
            let queued = match self.handle(&arguments, now, view, &mut reply) {
                Step::Keys(request) => Queued::Keys(request),
                Step::Script(task) => Queued::Script(task),
                step @ (Step::Select(_) | Step::Wait | Step::Info(_)) => {
                    self.answer_locally(step, view, &mut reply);
                    Queued::Answered(reply.into())
                }
                Step::Unsupported(refused) => {
                    self.count_unsupported(*refused);
                    Queued::Answered(reply.into())
                }
                step => {
                    debug_assert!(matches!(step, Step::Replied), "{step:?} is not part of a transaction on one key");
                    if let Some(limit) = CommandError::limit_in(&reply) {
                        return Err(CommandError::discarded(limit).to_string());
                    }
                    Queued::Answered(reply.into())
                }
            };
            bytes += queued.size();
            scripts += usize::from(matches!(queued, Queued::Script(_)));
            keyless += usize::from(matches!(queued, Queued::Answered(_)));
            if TRANSACTION_KEYLESS_MAX < keyless {
                return Err(format!(
                    "ERR a transaction on one key may have at most {TRANSACTION_KEYLESS_MAX} commands that are invalid \
                     or name no key"
                ));
            }
            if rondo_redis::limits::TRANSACTION_BYTES_MAX < bytes {
                return Err(CommandError::TRANSACTION_TOO_LONG.to_string());
            }
            all.push(queued);
        }
        if SCRIPTS_TOGETHER_MAX < scripts {
            return Err(format!(
                "ERR a transaction on one key may have at most {SCRIPTS_TOGETHER_MAX} scripts, but this one has \
                 {scripts}"
            ));
        }
        if scripts != 0 && SCRIPT_TRANSACTION_COMMANDS_MAX < all.len() {
            return Err(format!(
                "ERR a single-key transaction with scripts may have at most {SCRIPT_TRANSACTION_COMMANDS_MAX} commands"
            ));
        }
        Ok(all)
    }
}

impl RedisConnection {
    /// Finishes an atomic transaction. `reply` is its encoded reply, which is an array if it is applied.
    #[cold]
    pub(super) fn end_transaction(&mut self, ending: TransactionEnding, reply: &mut Vec<u8>) {
        let is_made = reply.starts_with(b"*") && !reply.starts_with(b"*-");
        match ending {
            TransactionEnding::Rollback(_) if is_made => {}
            TransactionEnding::Rollback(before) => self.session = *before,
            TransactionEnding::Run { .. } if is_made => {
                let header = reply.iter().position(|byte| *byte == b'\n').map_or(0, |last| last + 1);
                reply.drain(..header);
            }
            TransactionEnding::Run { commands } => {
                debug_assert!(reply.starts_with(b"-"), "a run watches no key");
                self.sequence.fail_latest();
                *reply = errors_of_run(commands, String::from_utf8_lossy(&reply[1..]).trim_end());
            }
        }
    }
}

/// Encodes an error for each command of a run that has failed with `error`.
fn errors_of_run(commands: usize, error: &str) -> Vec<u8> {
    // `EXECABORT` would promise that the earlier commands of the transaction have changed nothing.
    let limit = error.strip_prefix("EXECABORT").and_then(|rest| rest.split_once(": "));
    let limit = limit.map(|(_, limit)| format!("ERR the consecutive commands on this key were not executed: {limit}"));
    let later = if error.starts_with("UNKNOWN") { RUN_UNKNOWN } else { SEQUENCE_FAILED };
    let mut out = Vec::new();
    append_error(limit.as_deref().unwrap_or(error), &mut out);
    (1..commands).for_each(|_| append_error(later, &mut out));
    out
}
