//! Read repair: when a read finds a stale replica, that replica fetches the key from a replica with a newer version.
//!
//! The repair runs after the reply, so no reader waits for it. Each key has at most one fetch in progress, and the
//! total number of fetches is limited. If that limit is reached or a fetch gets no answer, the whole replica group is
//! compared instead.

use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation, Progress};
use crate::limits::{PEER_WAIT_MAX, READ_REPAIRS_MAX};
use crate::node::{NodeId, PeerShard};
use crate::object::EncodedObject;
use crate::replica;
use crate::ring::{ObjectKey, Token, shard_of};
use crate::ticket::Ticket;
use crate::wire::peer::{FetchAnswer, PeerMessage};
use std::collections::BTreeMap;

/// A read repair in progress: the fetch of `key` from `holder`, a replica with a newer version.
#[derive(Debug)]
pub(crate) struct ReadRepair {
    key: ObjectKey,
    holder: NodeId,
}

/// A shard's read repair state. It tracks the fetches in progress. It also notes when a peer reports a stale key under
/// a topology that this node has not adopted yet.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The keys that read repair is fetching, by token. If a key is reported as stale again during its fetch, the value
    /// names the replica to fetch it from next.
    under_way: BTreeMap<Token, Option<NodeId>>,
    /// The highest topology epoch in which a peer has reported a stale key prematurely. A report is premature if this
    /// node has not reached that epoch, and does not replicate the key yet.
    early: Option<u64>,
}

impl Repairs {
    fn note_early(&mut self, epoch: u64) {
        self.early = self.early.max(Some(epoch));
    }

    /// Returns true if a peer has reported a stale key prematurely, before this node adopted the topology that makes it
    /// a replica of the key. Call it on entering the topology `epoch`; it clears the reports up to that epoch.
    pub(super) fn take_early(&mut self, epoch: u64) -> bool {
        let had_some = self.early.is_some();
        self.early = self.early.filter(|early| epoch < *early);
        had_some
    }
}

/// Identifies a replica whose copy of a key is stale. It is detected by a read, or by a missing write acknowledgement.
#[derive(Debug)]
pub(crate) enum Finding {
    /// The local replica is stale and lacks `object`.
    Here { key: ObjectKey, object: EncodedObject },
    /// The replica `behind` lacks a version of `key` that `holder` has.
    There { key: ObjectKey, behind: NodeId, holder: NodeId },
}

pub(super) fn repair_key(finding: Finding, operations: &mut InFlight, cx: &mut Context<'_>) {
    match finding {
        Finding::Here { key, object } => {
            cx.state.stats.read_repairs += 1;
            replica::absorb(None, key, object, operations, cx);
        }
        Finding::There { key, behind, holder } if behind == cx.state.view.me => begin(key, holder, operations, cx),
        Finding::There { key, behind, holder } => {
            let (state, vnode) = (&*cx.state, cx.state.view.ring.vnode(key.token()));
            // Send the stale-key notice even if the node is unreachable. The connection then records that the node has
            // missed a message.
            let shards = state.reach.shards(behind).unwrap_or(state.shards);
            let to = PeerShard { node: behind, shard: shard_of(vnode, shards) };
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
    if !state.group(&key).is_some_and(|group| state.view.is_replica(group)) {
        state.stats.read_repairs_dropped += 1;
        if state.view.epoch < epoch {
            state.repair.repairs.note_early(epoch);
        }
        return;
    }
    begin(key, holder, operations, cx);
}

fn begin(key: ObjectKey, holder: NodeId, operations: &mut InFlight, cx: &mut Context<'_>) {
    let state = &mut *cx.state;
    let repairs = &mut state.repair.repairs.under_way;
    if let Some(again) = repairs.get_mut(&key.token()) {
        // The fetch in progress may return a version older than the one just reported, so fetch the key again
        // afterwards.
        *again = Some(holder);
        return;
    }
    let source = state.reach.owner(holder, state.view.ring.vnode(key.token()));
    match source.filter(|_| repairs.len() < READ_REPAIRS_MAX) {
        Some(source) => {
            repairs.insert(key.token(), None);
            let repair = ReadRepair { key: key.clone(), holder };
            let ticket = operations.insert(Operation::ReadRepair(repair), Some(cx.now.instant + PEER_WAIT_MAX));
            cx.send_back(source, PeerMessage::Fetch { ticket, key, digest_only: false, cover: None });
        }
        None if source.is_none() => compare_with_all(&key, cx),
        None => compare(&key, holder, cx),
    }
}

/// The fallback when read repair cannot fetch `key`: schedules anti-entropy repair of the key's whole replica group
/// from `holder`.
fn compare(key: &ObjectKey, holder: NodeId, cx: &mut Context<'_>) {
    cx.state.stats.read_repairs_dropped += 1;
    if let Some(group) = cx.state.group(key) {
        cx.state.repair.rounds.missed(group, holder, cx.now.instant);
    }
}

/// Schedules pulls of the key's whole replica group from all other replicas, because it is unknown which of them has
/// the missing version.
pub(crate) fn compare_with_all(key: &ObjectKey, cx: &mut Context<'_>) {
    cx.state.stats.read_repairs_dropped += 1;
    if let Some(group) = cx.state.group(key) {
        cx.state.repair.rounds.missed_of_any(group, cx.now.instant);
    }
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
        FetchAnswer::Object(object) if epoch == cx.state.view.epoch => {
            cx.state.stats.read_repairs += 1;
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

impl ReadRepair {
    pub(crate) fn link_down(&mut self, node: NodeId, cx: &mut Context<'_>) -> Progress {
        if node == self.holder { self.woken(cx) } else { Progress::Waits }
    }

    pub(crate) fn woken(&mut self, cx: &mut Context<'_>) -> Progress {
        self.end(cx);
        compare_with_all(&self.key, cx);
        Progress::Settled
    }

    /// Ends this read repair fetch. If the key was reported as stale again meanwhile, queues a new fetch from the
    /// replica named in that report.
    fn end(&self, cx: &mut Context<'_>) {
        if let Some(Some(holder)) = cx.state.repair.repairs.under_way.remove(&self.key.token()) {
            let (key, behind) = (self.key.clone(), cx.state.view.me);
            cx.state.repair.findings.push(Finding::There { key, behind, holder });
        }
    }
}
