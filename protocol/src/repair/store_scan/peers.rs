//! The scans that peers request: admits them, reports on them while they run, and sends their answers.

use super::begin;
use super::operation::{RecordExport, ScanRequester, StoreScan, Task};
use super::peer_scan::PeerScan;
use crate::limits::{PEER_SCANS_BYTES_MAX, PEER_SCANS_MAX, SCAN_HUNG_AFTER, SCANS_PER_PEER_MAX};
use crate::now::Instant;
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe::{self, Probe};
use crate::repair::change_scan::ChangeScan;
use crate::repair::digest_sums::Trust;
use crate::repair::messages::{ChangeAsk, CursorBase, PageAsk, StartOffer, Wanted};
use crate::repair::rate_limiter::RepairTraffic;
use crate::repair::tree_node::TreeNode;
use crate::replica::peer_request::PeerRequest;
use crate::ring::ReplicaGroup;
use crate::shard_state::context::Context;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

pub(crate) fn asked(
    question: PeerRequest,
    group: ReplicaGroup,
    ask: PeerAsk,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if let Err(refusal) = admit(question, group, operations, cx) {
        let ticket = question.ticket;
        return cx.send_back(question.peer, PeerMessage::PullRefused { ticket, refusal });
    }
    let task = match ask {
        PeerAsk::Compare { parts, reads_store } => {
            let trust = if reads_store { Trust::NoLeaf } else { Trust::AllLeaves };
            Task::compare(group, in_order(parts, |part| *part), None, trust)
        }
        PeerAsk::Want(wanted, objects_max) => Task::give(in_order(wanted, |wanted| wanted.part), objects_max),
        PeerAsk::Page(PageAsk { tokens, dictionaries, bytes_max }) => {
            if tokens.first == cx.members.view().ring.bits().tokens(group.vnode).first {
                cx.state.repair.scheduler.pull_for_heir(group, question.peer.node, cx.now.instant);
            }
            Task::Export(RecordExport::new(tokens, dictionaries, bytes_max))
        }
        PeerAsk::Start => Task::Start,
        PeerAsk::Changes(ask) => {
            let repair = &cx.state.repair;
            match repair.history.since(group, ask.cursor) {
                Some(since) if repair.logs_all_changes(cx.members.view(), group) => {
                    let since = since.max(repair.hints.since(group).unwrap_or_default());
                    let vnode = cx.members.view().ring.bits().tokens(group.vnode);
                    Task::Changes(ChangeScan::answering(since, ask, vnode, cx.now.instant))
                }
                Some(_) | None => Task::RefuseCursor,
            }
        }
    };
    begin(ScanRequester::Peer(question), group, task, operations, cx);
}

fn admit(
    question: PeerRequest,
    group: ReplicaGroup,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) -> Result<(), Refusal> {
    if !cx.members.view().has(group) {
        return Err(Refusal::UnknownKeyspace);
    }
    // A repeated request means that the peer has given up on the first one, so cancel the earlier scan. The Merkle tree
    // hashes that it computed stay cached.
    let peer_scans = &mut cx.state.repair.peer_scans;
    if let Some(place) =
        peer_scans.iter().position(|store_scan| (store_scan.peer, store_scan.group) == (question.peer, group))
    {
        operations.remove(peer_scans.swap_remove(place).ticket);
    }
    let of_peer = peer_scans.iter().filter(|store_scan| store_scan.peer == question.peer).count();
    let has_room = peer_scans.len() < PEER_SCANS_MAX && of_peer < SCANS_PER_PEER_MAX && operations.has_room();
    if !has_room {
        probe::reach(Probe::TooManyPeerScans);
        return Err(Refusal::Busy);
    }
    Ok(())
}

#[derive(Debug)]
pub(crate) enum PeerAsk {
    /// A request for the digests of Merkle tree nodes, from [`PeerMessage::Compare`].
    Compare {
        parts: Vec<TreeNode>,
        reads_store: bool,
    },
    /// A request for objects, from [`PeerMessage::Want`], with the maximum number of objects in the answer.
    Want(Vec<Wanted>, u16),
    /// A request for the objects written after a cursor, from [`PeerMessage::WantChanges`].
    Changes(ChangeAsk),
    Page(PageAsk),
    Start,
}

/// Sorts the requested Merkle tree nodes by token, and drops any that overlap an earlier one. So a request with
/// overlapping tree nodes gets no valid answer.
fn in_order<T>(mut asked: Vec<T>, part: impl Fn(&T) -> TreeNode) -> Vec<T> {
    asked.sort_by_key(|one| part(one).span());
    let mut end = 0;
    asked.retain(|one| {
        let (first, behind) = part(one).span();
        let is_apart = end <= first;
        end = end.max(behind);
        is_apart
    });
    asked
}

/// Tells a peer whether this shard works on its request. A scan whose store hangs stays silent, so that the peer turns to
/// another source.
pub(crate) fn send_status(question: PeerRequest, group: ReplicaGroup, operations: &mut InFlight, cx: &mut Context<'_>) {
    let PeerRequest { peer, ticket, .. } = question;
    let known = cx.state.repair.peer_scans.iter().find(|scan| (scan.peer, scan.group) == (peer, group));
    let scan = match known.and_then(|known| operations.get_mut(known.ticket)) {
        Some(Operation::StoreScan(scan)) => Some(scan),
        Some(_) | None => None,
    };
    let scan = scan.filter(|scan| matches!(scan.requester, ScanRequester::Peer(asked) if asked.ticket == ticket));
    // The store reads pages in the order of their requests. While it returns those of other scans, this one only queues.
    let is_hung = |since: Instant| {
        cx.state.durability.is_failing() || since.max(cx.state.repair.page_read_at) + SCAN_HUNG_AFTER <= cx.now.instant
    };
    if scan.as_ref().and_then(|scan| scan.waits_since).is_some_and(is_hung) {
        return;
    }
    let working = scan.map(|scan| if let Task::Compare(sums) = &scan.task { sums.estimate() } else { 0 });
    cx.send_back(peer, PeerMessage::ScanStatus { ticket, working });
}

/// Sends the result of a scan to the peer that has asked for it.
pub(super) fn answer(question: PeerRequest, scan: StoreScan, cx: &mut Context<'_>) {
    let refusal = scan.why_outdated(cx);
    let StoreScan { group, task, source_state, cursors, .. } = scan;
    let PeerRequest { peer, ticket, .. } = question;
    if let Some(refusal) = refusal {
        let is_of_epoch = refusal == Refusal::EpochTooOld;
        probe::reach(if is_of_epoch { Probe::PeerScanOutlivesEpoch } else { Probe::PeerScanMeetsDamage });
        return cx.send_back(peer, PeerMessage::PullRefused { ticket, refusal });
    }
    let cursors = cursors.into_wire(peer.node);
    let answer = match task {
        Task::Compare(sums) => PeerMessage::Compared { ticket, source_state, summaries: sums.into_digests() },
        Task::Changes(scan) => {
            let is_behind = cx.state.repair.scheduler.is_behind(group, peer.node);
            let answer = Box::new(Some(scan.into_answer(is_behind, cursors)));
            PeerMessage::Changes { ticket, source_state, answer }
        }
        Task::Export(RecordExport { page: Some(page), .. }) => {
            PeerMessage::Page { ticket, source_state, page: Box::new(page) }
        }
        Task::Start => {
            let base = if source_state.cursor.is_some() { base_of(group, cx) } else { None };
            PeerMessage::Start { ticket, source_state, offer: Box::new(StartOffer { base, cursors }) }
        }
        Task::RefuseCursor => PeerMessage::Changes { ticket, source_state, answer: Box::new(None) },
        Task::Give { wanted, objects, lsns, left, .. } => {
            let done = wanted.len().saturating_sub(left.into());
            let unknown = wanted.into_iter().take(done).flat_map(|(_, marks)| marks).collect();
            PeerMessage::Objects { ticket, source_state: Box::new(source_state), left, objects, unknown, lsns }
        }
        Task::Export(_)
        | Task::Survey(_)
        | Task::List { .. }
        | Task::Doubt { .. }
        | Task::Forget { .. }
        | Task::Count { .. }
        | Task::RemoveDropped
        | Task::Trim
        | Task::FindFuture => {
            return;
        }
    };
    cx.send_back(peer, answer);
}

/// The base from which a replica without a cursor can pull `group`. For hints it is the record before the first of them.
fn base_of(group: ReplicaGroup, cx: &Context<'_>) -> Option<CursorBase> {
    let (repair, is_replica) = (&cx.state.repair, cx.members.view().is_replica(group));
    let of_hints = repair.hints.since(group).map(|upto| CursorBase { upto, imported: None, older: None });
    // A requester takes any plain base of a holder for that of hints, and names none of its own objects.
    of_hints.or(repair.history.base(group).filter(|base| is_replica || base.imported.is_some()))
}

impl StoreScan {
    /// The reason why a peer must not rely on this scan, if there is one.
    ///
    /// An answer is stamped with the current epoch, and the peer concludes that it has all writes of earlier epochs.
    /// A scan that began in such an epoch lacks the writes that arrived behind its position. Likewise, a scan that has
    /// met damage omits objects, although its `source_state` says that this replica is intact.
    fn why_outdated(&self, cx: &Context<'_>) -> Option<Refusal> {
        if self.is_outdated(cx) {
            return Some(Refusal::EpochTooOld);
        }
        let is_intact = cx.state.repair.is_intact_source(cx.members.view(), self.group);
        (self.source_state.is_whole && !is_intact).then_some(Refusal::Unreadable)
    }
}

/// Reserves `bytes` from the memory budget that all scans for peers share. Returns false if the budget is exhausted;
/// the peer then asks again later.
pub(super) fn take_room(
    peer_scans: &mut [PeerScan],
    requester: ScanRequester,
    group: ReplicaGroup,
    bytes: usize,
) -> bool {
    let ScanRequester::Peer(PeerRequest { peer, .. }) = requester else { return true };
    let held: usize = peer_scans.iter().map(|store_scan| store_scan.bytes).sum();
    let own = peer_scans.iter_mut().find(|store_scan| (store_scan.peer, store_scan.group) == (peer, group));
    let has_room = held + bytes <= PEER_SCANS_BYTES_MAX;
    if has_room && let Some(own) = own {
        own.bytes += bytes;
    }
    has_room
}

/// Reserves the memory for a page of at most `wanted` bytes, and returns its size. `None` if there is no room.
pub(super) fn reserve_page(
    requester: ScanRequester,
    group: ReplicaGroup,
    wanted: usize,
    cx: &mut Context<'_>,
) -> Option<usize> {
    let repair = &mut cx.state.repair;
    let bytes = repair.rate_limiter.page_bytes(cx.now.instant).min(wanted);
    take_room(&mut repair.peer_scans, requester, group, bytes).then_some(bytes)
}

/// Charges the read of a page that is `excess` bytes larger than its reservation. Returns false if it has no room.
pub(super) fn charge_page(
    requester: ScanRequester,
    group: ReplicaGroup,
    read_bytes: usize,
    excess: usize,
    cx: &mut Context<'_>,
) -> bool {
    let repair = &mut cx.state.repair;
    repair.page_read_at = cx.now.instant;
    repair.rate_limiter.spend(RepairTraffic::Records, read_bytes as u64, cx.now.instant);
    take_room(&mut repair.peer_scans, requester, group, excess)
}
