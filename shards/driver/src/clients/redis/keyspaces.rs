//! Maps Redis databases to keyspaces, which are created on first use.

use std::sync::Arc;

use rondo_protocol::access::{GuardedAction, Principal};
use rondo_protocol::causality::Hlc;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::reply::Refusal;
use rondo_redis::{
    CommandError, Flushed, KeyAccess, Lifetimes, Moment, Reply, Step, TransactionScope, WatchState, database_of,
};

use super::RedisClient;
use super::texts::{NO_RIGHT_FOR_SCRIPTS, SEQUENCE_FAILED};
use crate::clients::limits::KEYSPACE_CREATED_WITHIN;
use crate::clients::standby::ReadOnly;

/// The replication factor N of a database created on first use; the same default as in `rondo keyspace create`.
const DATABASE_REPLICAS: u8 = 3;

/// The result of looking up the keyspace that a command uses.
#[derive(Debug)]
pub(super) enum Resolved<'a> {
    /// The command's keyspace; `None` if it uses none.
    Keyspace(Option<&'a Keyspace>),
    /// The command is answered with an error.
    Refused,
    /// The keyspace is not available yet, so the command waits. The first lookup returns the definition from which the
    /// caller must create the keyspace. Later lookups return `None` here.
    Missing(Option<Box<Keyspace>>),
}

impl RedisClient<'_> {
    /// Finds the keyspace that a command uses, after checking the user's permission, so that a refused command creates
    /// no keyspace.
    pub(super) fn resolve_keyspace<'a>(&mut self, step: &Step, view: &'a ClusterView) -> Resolved<'a> {
        let Some(connection) = self.connections.all.get(self.state.client) else { return Resolved::Refused };
        let selected = self.state.session.keyspace();
        if let Some(read_only) = self.connections.read_only.as_ref().filter(|read_only| is_refused(step, read_only)) {
            let error =
                format!("{} {}", if read_only.refuses_reads { "LOADING" } else { "READONLY" }, read_only.reason);
            self.connections.count_role_refusal(self.state.client);
            return self.refuse(step, &error);
        }
        if let Step::Script(task) = step
            && !view.access.allows_scripts(connection.principal, task.key().map(|_| selected.as_bytes()))
        {
            return self.refuse(step, NO_RIGHT_FOR_SCRIPTS);
        }
        let (name, access) = match step {
            Step::Keys(request) => (selected, request.access()),
            Step::Watch(_) | Step::List(_) => (selected, KeyAccess::Read),
            Step::Script(task) if task.key().is_some() => (selected, KeyAccess::Read),
            Step::Flush(Flushed::Selected) | Step::Rename(_) => (selected, KeyAccess::Write),
            // The permissions for the transaction's commands were already checked when they were queued.
            Step::Execute(transaction) => {
                let TransactionScope::OneKey { keyspace, .. } = transaction.scope() else {
                    return Resolved::Keyspace(None);
                };
                (keyspace, KeyAccess::Read)
            }
            Step::Flush(Flushed::Databases) if self.has_sequence_failed() => return self.refuse(step, SEQUENCE_FAILED),
            _ => return Resolved::Keyspace(None),
        };
        if self.has_sequence_failed() {
            return self.refuse(step, SEQUENCE_FAILED);
        }
        if !is_allowed(view, connection.principal, name, access) {
            self.connections.answers.count_refusal(Refusal::UnknownKeyspace);
            self.connections.count_unadmitted(self.state.client);
            return self.refuse(step, &CommandError::no_right(access).to_string());
        }
        let keyspace = keyspace_of(view, name);
        if let Some(error) = refuse_keyspace(name, keyspace) {
            return self.refuse(step, &error);
        }
        if let Some(keyspace) = keyspace.filter(|keyspace| !self.shared.awaited.contains(&keyspace.name)) {
            self.state.keyspace_until = None;
            return Resolved::Keyspace(Some(keyspace));
        }
        let name = Arc::clone(name);
        match self.state.keyspace_until {
            _ if keyspace.is_none() && self.connections.read_only.is_some() => self
                .refuse(step, &format!("READONLY this cluster is a standby, and its primary has no keyspace {name}")),
            Some(until) if until <= self.now => {
                self.refuse(step, &format!("TRYAGAIN keyspace {name} could not be created: too few nodes answer"))
            }
            Some(_) => Resolved::Missing(None),
            None => {
                self.state.keyspace_until = Some(self.now + KEYSPACE_CREATED_WITHIN);
                Resolved::Missing(Some(Box::new(database_keyspace(&name))))
            }
        }
    }

    fn refuse(&mut self, step: &Step, error: &str) -> Resolved<'static> {
        if self.state.keyspace_until.take().is_some() && matches!(step, Step::Watch(_)) {
            *self.state.session.watch() = WatchState::Failed;
        }
        self.fail_running_transaction();
        match step {
            Step::Execute(transaction) => self.fail_transaction(transaction.is_run().then(|| transaction.len()), error),
            _ => self.fail(error),
        }
        Resolved::Refused
    }

    /// Appends the reply to `SELECT`, `WAIT` or `INFO`. They are answered from local state, without contacting a replica.
    pub(super) fn answer_locally(&mut self, step: Step, view: &ClusterView, out: &mut Vec<u8>) {
        let mut reply = Reply::new(out, self.state.session.protocol());
        if let Step::Info(request) = step {
            let only_user = self.only_visible_user();
            return reply.text(&request.text(&self.shared.node, only_user.as_deref()));
        }
        let Step::Select(name) = step else { return reply.integer(self.state.replicas) };
        match refuse_keyspace(&name, keyspace_of(view, &name)) {
            Some(error) => reply.error(&error),
            None => {
                self.state.session.select(name.into());
                reply.ok();
            }
        }
    }
}

/// True if a standby refuses `step`. A script or a transaction on one key runs as a change of that key.
#[cold]
fn is_refused(step: &Step, read_only: &ReadOnly) -> bool {
    match step {
        Step::Keys(request) => read_only.refuses_reads || request.access() == KeyAccess::Write,
        Step::Watch(_) | Step::List(_) => read_only.refuses_reads,
        Step::Script(task) => task.key().is_some(),
        Step::Execute(transaction) => matches!(transaction.scope(), TransactionScope::OneKey { .. }),
        Step::Flush(_) | Step::Rename(_) => true,
        _ => false,
    }
}

pub(super) fn is_allowed(view: &ClusterView, principal: Principal, keyspace: &str, access: KeyAccess) -> bool {
    let action = match access {
        KeyAccess::Read => GuardedAction::Read(keyspace.as_bytes()),
        KeyAccess::Write => GuardedAction::Write(keyspace.as_bytes()),
    };
    view.access.allows(principal, action)
}

/// Returns the default keyspace definition for a Redis database. It is used when the database is created automatically
/// on first use.
pub(crate) fn database_keyspace(name: &str) -> Keyspace {
    Keyspace::new(name, DATABASE_REPLICAS, ConflictPolicy::Register)
}

pub(super) fn keyspace_of<'a>(view: &'a ClusterView, name: &str) -> Option<&'a Keyspace> {
    view.keyspace(name.as_bytes())
}

pub(super) fn moment_of(now: Hlc, keyspace: Option<&Keyspace>) -> Moment {
    Moment { now: now.millis(), lifetimes: keyspace.map(lifetimes_of).unwrap_or_default(), seed: now.0 }
}

pub(super) fn lifetimes_of(keyspace: &Keyspace) -> Lifetimes {
    let millis = |time: Option<core::time::Duration>| time.map(|time| time.as_millis() as u64);
    Lifetimes { default: millis(keyspace.ttl), longest: millis(keyspace.ttl_max) }
}

/// The error for a `SELECT` of this keyspace; `None` if it can be selected.
fn refuse_keyspace(name: &str, keyspace: Option<&Keyspace>) -> Option<String> {
    match keyspace {
        Some(keyspace) if keyspace.policy == ConflictPolicy::Siblings => Some(format!(
            "ERR cannot use keyspace {name}: it keeps concurrent versions of a value, which Redis clients cannot merge"
        )),
        Some(_) => None,
        None if database_of(name).is_some() => None,
        None => Some(format!("ERR there is no keyspace {}", name.escape_default())),
    }
}
