//! Read repair: when a read finds a stale replica, that replica fetches the key from a replica with a newer version.
//!
//! The repair runs after the reply, so no reader waits for it. Each key has at most one fetch in progress, and the
//! total number of fetches is limited. If that limit is reached or a fetch gets no answer, the whole replica group is
//! compared instead.

pub(crate) mod operation;
pub(crate) mod state;

use crate::deadline::Deadline;
use crate::limits::PEER_WAIT_MAX;
use crate::node::{NodeId, PeerShard};
use crate::operations::in_flight::{InFlight, Operation};
use crate::replica;
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::{FetchAnswer, PeerMessage};
use operation::{ReadRepair, compare, compare_with_all};
use state::Finding;

pub(super) fn repair_key(finding: Finding, operations: &mut InFlight, cx: &mut Context<'_>) {
    match finding {
        Finding::Here { key, object } => {
            cx.state.read_repairs.count_repaired();
            replica::absorb(None, key, object, operations, cx);
        }
        Finding::There { key, behind, holder } if behind == cx.members.view().me => begin(key, holder, operations, cx),
        Finding::There { key, behind, holder } => {
            let vnode = cx.members.view().ring.vnode(key.token());
            // Send the stale-key notice even if the node is unreachable. The connection then records that the node has
            // missed a message.
            let shards = cx.members.reach().shards(behind).unwrap_or(cx.members.shards());
            let to = PeerShard { node: behind, shard: cx.members.view().ring.bits().shard_of(vnode, shards) };
            cx.send_back(to, PeerMessage::Stale { key, holder });
        }
    }
}

/// Handles a peer's report, sent in `epoch`, that `holder` has a newer version of `key` than this replica.
pub(crate) fn on_stale(
    key: ObjectKey,
    (holder, epoch): (NodeId, u64),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let state = &mut *cx.state;
    if !cx.members.group(&key).is_some_and(|group| cx.members.view().is_replica(group)) {
        state.read_repairs.count_dropped();
        if cx.members.epoch() < epoch {
            state.read_repairs.note_early(epoch);
        }
        return;
    }
    begin(key, holder, operations, cx);
}

fn begin(key: ObjectKey, holder: NodeId, operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.read_repairs.repeat_fetch(&key, holder) {
        return;
    }
    let Some(source) = cx.members.reach().owner(holder, cx.members.view().ring.vnode(key.token())) else {
        return compare_with_all(&key, cx);
    };
    if !cx.state.read_repairs.begin_fetch(&key) {
        return compare(&key, holder, cx);
    }
    let repair = ReadRepair { key: key.clone(), holder };
    let ticket = operations.insert(Operation::ReadRepair(repair), Some(cx.now.instant + PEER_WAIT_MAX));
    cx.send_back(
        source,
        PeerMessage::Fetch { ticket, key, digest_only: false, cover: None, deadline: Deadline::UNSAID },
    );
}

pub(crate) fn fetched(
    ticket: Ticket,
    (from, epoch): (NodeId, u64),
    answer: FetchAnswer,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if !matches!(operations.get_mut(ticket), Some(Operation::ReadRepair(repair)) if repair.holder == from) {
        return; // The answer is unsolicited.
    }
    let Some(Operation::ReadRepair(repair)) = operations.remove(ticket) else { return };
    repair.end(cx);
    match answer {
        // Accept the object only if it was sent in the current topology epoch. Otherwise it may be out of date.
        FetchAnswer::Object(object) if epoch == cx.members.epoch() => {
            cx.state.read_repairs.count_repaired();
            replica::absorb(None, repair.key, object, operations, cx);
        }
        FetchAnswer::Object(_)
        | FetchAnswer::Nothing
        | FetchAnswer::Digest(_)
        | FetchAnswer::Refused(_)
        | FetchAnswer::Covered
        | FetchAnswer::Checked(_) => {
            compare(&repair.key, repair.holder, cx);
        }
    }
}
