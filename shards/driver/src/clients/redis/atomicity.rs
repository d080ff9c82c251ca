//! Refuses the writes that are atomic in Redis and would not be here, unless the operator allows them.
//!
//! The decision is made before anything happens, and once for a whole transaction. So a change of the setting does not
//! cut a running transaction short.
//!
//! `DEL` of several keys is not refused. It leaves no mixture of values, and repeating it completes it. Caches
//! invalidate with it and often ignore its errors, so a refusal would make them serve stale values.

use rondo_protocol::view::{ClusterView, ConflictPolicy};
use rondo_redis::{Joined, KeyRequest, Step, Transaction, TransactionScope, UnsupportedUse, WatchState};

use super::RedisClient;
use super::keyspaces::keyspace_of;

/// A write that cannot be atomic.
#[derive(Clone, Copy, Debug)]
struct NonAtomicWrite {
    /// The name under which its refusals are counted.
    name: &'static str,
    description: &'static str,
}

impl RedisClient<'_> {
    /// Answers `step` with an error if it is such a write, and returns true in that case.
    pub(super) fn refuse_non_atomic(&mut self, step: &Step, view: &ClusterView) -> bool {
        if self.shared.node.rules.allows_non_atomic || self.state.transaction.is_some() {
            return false;
        }
        let Some(NonAtomicWrite { name, description }) = non_atomic_write(step, view) else { return false };
        self.count_unsupported(UnsupportedUse::not_atomic(name));
        self.fail(&format!(
            "CROSSSLOT {description} is not atomic in rondo, so nothing was changed; to allow it, set redis-multi = \
             \"in-order\" and run `rondo config reload`"
        ));
        true
    }
}

fn non_atomic_write(step: &Step, view: &ClusterView) -> Option<NonAtomicWrite> {
    match step {
        Step::Keys(KeyRequest::Many(items, Joined::Ok)) if 1 < items.len() => {
            Some(NonAtomicWrite { name: "mset", description: "MSET of several keys" })
        }
        Step::Rename(rename) if rename.source != rename.target => {
            let name = if rename.overwrites { "rename" } else { "renamenx" };
            Some(NonAtomicWrite { name, description: "a rename" })
        }
        Step::Execute(transaction) => non_atomic_transaction(transaction, view),
        _ => None,
    }
}

fn non_atomic_transaction(transaction: &Transaction, view: &ClusterView) -> Option<NonAtomicWrite> {
    // After `WATCH` a transaction is atomic or does nothing, whatever the setting.
    if !transaction.may_write() || *transaction.watch() != WatchState::Nothing {
        return None;
    }
    match transaction.scope() {
        TransactionScope::NoKey => None,
        TransactionScope::OneKey { keyspace, .. } => {
            let is_lww = keyspace_of(view, keyspace).is_some_and(|keyspace| keyspace.policy == ConflictPolicy::Lww);
            (is_lww && 1 < transaction.key_commands()).then_some(NonAtomicWrite {
                name: "exec|lww",
                description: "a transaction that writes in an lww keyspace",
            })
        }
        TransactionScope::SeveralKeys => Some(NonAtomicWrite {
            name: "exec|several-keys",
            description: "a transaction that writes and has several keys",
        }),
    }
}
