//! The trim of one key. It queues behind the key's writes, and judges the object that they leave.

use crate::causality::Hlc;
use crate::event::LoadResult;
use crate::ring::{ObjectKey, ReplicaGroup};
use crate::shard_state::context::Context;
use crate::view::ConflictPolicy;

#[derive(Debug)]
pub(crate) struct Trim {
    pub(crate) key: ObjectKey,
    pub(super) upto: Hlc,
}

impl Trim {
    /// Replaces `current` if it has expired. Nothing waits for the log: after a crash the key is trimmed again.
    pub(crate) fn apply(&self, current: Option<&mut LoadResult>, cx: &mut Context<'_>) {
        let Some(LoadResult::Object { object, lsn }) = current else { return };
        let Some(purge_at) = object.purge_at().filter(|at| *at <= self.upto && !object.is_deleted()) else { return };
        let Some((policy, group)) = trimmed_here(&self.key, purge_at, cx) else { return };
        if policy == ConflictPolicy::Register {
            // Any round deletes an expired value, on all replicas.
            cx.state.registers.queue_settling(None, self.key.clone());
        } else {
            let Some(trimmed) = object.trimmed(policy, self.upto, &mut cx.state.arena) else { return };
            if cx.check_append(&trimmed).is_err() || cx.observe(purge_at).is_err() {
                return;
            }
            *lsn = cx.append(group, &self.key, &trimmed);
            *object = trimmed;
        }
        cx.state.standby.count_trim();
    }
}

/// The policy and the group of `key`, if this shard may trim its object, whose purge time is `purge_at`.
pub(super) fn trimmed_here(key: &ObjectKey, purge_at: Hlc, cx: &Context<'_>) -> Option<(ConflictPolicy, ReplicaGroup)> {
    let view = cx.members.view();
    // Invariants 2 and 3.
    if purge_at <= view.sweeps.latest.time || cx.now.wall < view.writable_from {
        return None;
    }
    let (keyspace, group) = cx.members.place(key.borrowed())?;
    // The rounds of several replicas would outbid each other.
    let is_first = || {
        let mut before = view.ring.preference_list(group.vnode).iter().take_while(|node| **node != view.me);
        before.all(|node| !cx.members.is_reachable(*node, group.vnode))
    };
    let is_intact = view.is_present(group) && !cx.state.local_replica().is_recovering(group, key.token());
    (is_intact && (keyspace.policy != ConflictPolicy::Register || is_first())).then_some((keyspace.policy, group))
}
