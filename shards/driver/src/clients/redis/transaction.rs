//! Implements `EXEC`. A transaction on one key of a register keyspace is applied as one atomic change. Any other
//! transaction runs its commands one after the other.

use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::now::Now;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_redis::{
    CommandError, KeyAccess, Queued, ScriptTask, ScriptTransaction, Step, Transaction, TransactionScope, WatchState,
};

use super::commands::{BEGUN, Progress};
use super::edit::{TransactionEdit, is_of_absent_key};
use super::keys::object_key;
use super::keyspaces::{is_allowed, lifetimes_of};
use super::lanes::{KeyAction, KeyOperation};
use super::{Held, RedisClient};
use crate::clients::limits::{SCRIPT_TRANSACTION_COMMANDS_MAX, SCRIPTS_TOGETHER_MAX};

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
                self.fail(
                    "CROSSSLOT a transaction with WATCH may use only one key in rondo, but this one uses several",
                );
            }
            (TransactionScope::SeveralKeys, ..) if self.shared.node.rules.has_atomic_multi => {
                self.fail(
                    "CROSSSLOT this transaction uses several keys, but the setting redis-multi = \"one-key\" allows \
                     only one",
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
        let has_scripts = transaction.has_scripts();
        let queued = match self.parse_all(*transaction, now, view) {
            Ok(queued) => queued,
            Err(error) => {
                before.into_iter().for_each(|before| self.state.session = *before);
                self.fail(&error);
                return BEGUN;
            }
        };
        // If the transaction changes the session state, block later commands. The state that they must see depends on
        // whether the transaction is applied.
        self.state.is_exclusive = before.is_some();
        self.state.rollback = before.map(|before| (self.state.replies.next_number(), before));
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

    /// Parses the commands of a single-key transaction. Commands that use no key, such as `SELECT`, take effect on the
    /// session immediately.
    fn parse_all(&mut self, transaction: Transaction, now: Now, view: &ClusterView) -> Result<Vec<Queued>, String> {
        let (mut all, mut bytes, mut scripts) = (Vec::new(), 0, 0);
        for arguments in transaction {
            let mut reply = Vec::new();
            let queued = match self.handle(&arguments, now, view, &mut reply) {
                Step::Keys(request) => Queued::Keys(request),
                Step::Script(task) => Queued::Script(task),
                step @ (Step::Select(_) | Step::Wait) => {
                    self.answer_locally(step, view, &mut reply);
                    Queued::Answered(reply.into())
                }
                step => {
                    debug_assert!(matches!(step, Step::Replied), "{step:?} is not part of a transaction on one key");
                    Queued::Answered(reply.into())
                }
            };
            bytes += queued.size();
            scripts += usize::from(matches!(queued, Queued::Script(_)));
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
