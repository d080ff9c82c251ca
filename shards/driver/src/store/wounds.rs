//! Tells the protocol core and the operator of changes to a shard's wounds, which the store keeps.

use rondo_protocol::ShardCore;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::ring::TokenRange;
use rondo_storage::{ShardStore, Wound, WoundCause, Wounds};

/// Reports that `store` has got `count` new wounds.
pub(crate) fn notify_loss(shard: ShardIndex, count: usize, store: &ShardStore, core: &mut ShardCore) {
    tracing::error!(
        shard = shard.0,
        wounds = count,
        "stored values are corrupt; their keys are marked as lost on this replica"
    );
    core.set_recorded_losses(losses_of(store.wounds()));
}

/// Unmarks the token ranges whose lost data was repaired from other replicas. Data without another replica stays marked
/// as lost. If `votes` is false, this replica remains barred from Paxos votes on keys in these ranges.
pub(crate) fn clear(shard: ShardIndex, votes: bool, store: &mut ShardStore, core: &mut ShardCore) {
    let view = core.view();
    let has_single_copies = view.keyspaces.iter().any(|keyspace| view.copies_of(keyspace) == 1);
    if store.clear_wounds(has_single_copies, votes) {
        notify_repair(shard, store, core);
    }
}

/// Reports that wounds of `store` have ended.
pub(crate) fn notify_repair(shard: ShardIndex, store: &ShardStore, core: &mut ShardCore) {
    let votes = store.wounds().iter().all(|wound| wound.cause != WoundCause::Promises);
    tracing::info!(shard = shard.0, votes, "the missing data was repaired from the other replicas");
    core.set_recorded_losses(losses_of(store.wounds()));
}

/// The ranges in which the data directory has lost data that it once had.
pub(crate) fn losses_of(wounds: &Wounds) -> Vec<TokenRange> {
    ranges_of(wounds.iter().filter(|wound| wound.cause.is_loss()))
}

pub(crate) fn ranges_of<'a>(wounds: impl Iterator<Item = &'a Wound>) -> Vec<TokenRange> {
    wounds.map(Wound::tokens).collect()
}
