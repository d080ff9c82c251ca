//! Scans of the local store: for the repairs of this shard and of its peers, for counting and removing hints, and for
//! removing dropped keyspaces.
//!
//! ```text
//! begun ──all fingerprints are known────────────┬──► answered, for a peer when everything is durable
//!   ╰──reads pages, as the rate limiter allows──╯
//! ```
//! A scan reads the store page by page, unless cached Merkle tree fingerprints already give the answer. An answer to a
//! peer is sent only once the data that it describes are durable. The peer gets a refusal instead if the epoch has
//! changed, or the virtual node has been wounded, since the scan began.
//!
//! A repair pull sends the same request to the other replica and to the local store, and compares the answers.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;

use super::change_scan::ChangeScan;
use super::messages::{ChangeAnswer, ChangeAsk, FillPage, PageAsk, RecordPage, SourceState, StartOffer, Wanted};
use super::rate_limiter::RepairTraffic;
use super::tree_node::{TreeNode, mark_of, part_of};
use super::{dropped_keyspaces, hints, pull};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::effect::Effect;
use crate::event::{ScannedObject, ScannedPage};
use crate::limits::{
    OBJECTS_ANSWER_BYTES, PEER_SCANS_BYTES_MAX, PEER_SCANS_MAX, SCAN_RANGES_MAX, SCANNED_ENTRY_BYTES,
    SCANS_PER_PEER_MAX,
};
use crate::object::KeyedObject;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::replica::peer_request::PeerRequest;
use crate::ring::{ReplicaGroup, Token, TokenRange, VNodeBits};
use crate::ticket::Ticket;
use crate::view::ClusterView;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;
use operation::{RecordExport, ScanRequester, StoreScan, Task};
use peer_scan::PeerScan;

pub(crate) use export::exported;

mod export;
pub(crate) mod operation;
pub(crate) mod peer_scan;

/// The shortest possible pause between scan steps. It yields to the event loop, so that client requests can run.
const PAUSE_BETWEEN_STEPS: Duration = Duration::from_nanos(1);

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
        PeerAsk::Compare(parts) => Task::compare(group, in_order(parts, |part| *part)),
        PeerAsk::Want(wanted, objects_max) => Task::give(in_order(wanted, |wanted| wanted.part), objects_max),
        PeerAsk::Records(tokens) => Task::Export(RecordExport::new(tokens, None)),
        PeerAsk::Page(PageAsk { tokens, dictionaries }) => Task::Export(RecordExport::new(tokens, Some(dictionaries))),
        PeerAsk::Start => Task::Start,
        PeerAsk::Changes(ChangeAsk { cursor, tokens, known }) => {
            match cx.state.local_replica().merged_upto(cx.members.view(), group, cursor) {
                Some(since) => Task::Changes(ChangeScan::answering(since, tokens, known, cx.now.instant)),
                None => Task::RefuseCursor,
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
    Compare(Vec<TreeNode>),
    /// A request for objects, from [`PeerMessage::Want`], with the maximum number of objects in the answer.
    Want(Vec<Wanted>, u16),
    /// A request for the objects written after a cursor, from [`PeerMessage::WantChanges`].
    Changes(ChangeAsk),
    /// A request for raw stored records to import in bulk, from [`PeerMessage::WantRecords`].
    Records(TokenRange),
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

/// Starts a scan of the local store, or answers the requester immediately if nothing has to be read.
pub(crate) fn begin(
    requester: ScanRequester,
    group: ReplicaGroup,
    task: Task,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let (source_state, epoch) = (SourceState::of(group, cx), cx.members.epoch());
    let cursors = match (requester, &task) {
        (ScanRequester::Peer(_), Task::Start | Task::Changes(_)) if source_state.cursor.is_some() => {
            cx.state.repair.scheduler.cursors_for(group)
        }
        _ => Vec::new(),
    };
    let mut store_scan = StoreScan { requester, group, task, source_state, cursors, epoch, rest: VecDeque::new() };
    store_scan.plan(cx);
    let ticket = operations.insert(Operation::StoreScan(Box::new(store_scan)), None);
    if let ScanRequester::Peer(question) = requester {
        cx.state.repair.peer_scans.push(PeerScan { peer: question.peer, group, ticket, bytes: 0 });
    }
    go_on(ticket, operations, cx);
}

/// Processes a page of scan results from the store, and charges the rate limiter for it.
pub(crate) fn scanned(ticket: Ticket, page: ScannedPage, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::StoreScan(store_scan)) = operations.get_mut(ticket) else { return };
    let (rate_limiter, entries) = (&mut cx.state.repair.rate_limiter, page.objects.len() + page.skipped);
    rate_limiter.spend(RepairTraffic::Objects, entries as u64 * SCANNED_ENTRY_BYTES + page.bytes, cx.now.instant);
    if matches!(store_scan.task, Task::Forget | Task::RemoveDropped) {
        rate_limiter.spend_removals(page.objects.len(), cx.now.instant);
    }
    cx.state.repair.counters.repair_scanned_keys += page.objects.len() as u64;
    store_scan.take(page, cx);
    if let Task::Changes(scan) = &mut store_scan.task {
        scan.after_page(&mut store_scan.rest, cx.now.instant);
    }
    // Apply the rate limit after the last page too. Most virtual nodes fit in one page, and would otherwise escape the
    // limit.
    match cx.state.repair.rate_limiter.rests_until(RepairTraffic::Objects, cx.now.instant) {
        Some(rested) => operations.wake_at(ticket, rested),
        None => go_on(ticket, operations, cx),
    }
}

/// Continues a scan: requests the next page from the store, or answers the requester if nothing is left to read.
pub(crate) fn go_on(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if is_abandoned(ticket, operations) {
        operations.remove(ticket);
        return;
    }
    let Some(Operation::StoreScan(store_scan)) = operations.get_mut(ticket) else { return };
    if store_scan.begin_export(ticket, cx) {
        return;
    }
    if store_scan.has_step_left() {
        store_scan.plan(cx);
        if store_scan.has_step_left() {
            // This step needs no read from the store. Yield, so that client requests can run before the next step.
            return operations.wake_at(ticket, cx.now.instant + PAUSE_BETWEEN_STEPS);
        }
    }
    if !store_scan.rest.is_empty() {
        let whole = store_scan.task.reads_objects();
        let ranges = store_scan.rest.iter().copied().take(SCAN_RANGES_MAX).collect();
        if let Task::Changes(ChangeScan { since, .. }) = store_scan.task {
            return cx.effects.push(Effect::ScanSince { ticket, ranges, whole, since });
        }
        if let Task::RemoveDropped = store_scan.task {
            return dropped_keyspaces::scan(ticket, ranges, operations, cx);
        }
        let needs_names = !whole && matches!(store_scan.task, Task::Forget | Task::Survey(_));
        return match needs_names.then(|| lone_keyspace(store_scan.group, cx.members.view())).flatten() {
            Some(keyspace) => cx.scan_keyspace(ticket, ranges, keyspace),
            None => cx.scan(ticket, ranges, whole),
        };
    }
    // The pages of a fill come from runs, which are durable.
    let is_for_peer =
        matches!(store_scan.requester, ScanRequester::Peer(_)) && !matches!(store_scan.task, Task::Export(_));
    let speaks_of_disk = is_for_peer || matches!(store_scan.task, Task::RemoveDropped);
    // A scan for this shard's own repair session need not wait for durability here. The session waits once, at its end.
    if !speaks_of_disk || cx.await_all_durable(ticket) {
        answer(ticket, operations, cx);
    }
}

/// The keyspace of `group`, if it has only one and this node keeps other groups of its virtual node. The store can list a
/// small keyspace without reading those.
fn lone_keyspace(group: ReplicaGroup, view: &ClusterView) -> Option<Bytes> {
    let keeps_others =
        view.copies().any(|copies| copies != group.copies && view.is_replica(ReplicaGroup { copies, ..group }));
    let names = view.keyspaces.iter().map(|keyspace| keyspace.name.as_bytes());
    let mut names = names.filter(|name| view.place(name).is_some_and(|(_, copies)| copies == group.copies));
    names.next().filter(|_| keeps_others && names.next().is_none()).map(Bytes::copy_from_slice)
}

/// Ends the scans for pulls and peers, whose virtual nodes a split has renumbered. The peers repeat their requests.
pub(super) fn end_for_others(operations: &mut InFlight, cx: &mut Context<'_>) {
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        let Some(Operation::StoreScan(scan)) = operations.get_mut(ticket) else { continue };
        match scan.requester {
            ScanRequester::Own => continue,
            ScanRequester::Pull(_) => {}
            ScanRequester::Peer(PeerRequest { peer, ticket, .. }) => {
                cx.send_back(peer, PeerMessage::PullRefused { ticket, refusal: Refusal::EpochTooOld });
            }
        }
        operations.remove(ticket);
    }
    cx.state.repair.peer_scans.clear();
}

/// True if this scan is useless, because the repair session that requested it has failed. The Merkle tree hashes
/// computed so far stay cached for the retry.
fn is_abandoned(ticket: Ticket, operations: &mut InFlight) -> bool {
    match operations.get_mut(ticket) {
        Some(Operation::StoreScan(store_scan)) => match store_scan.requester {
            ScanRequester::Pull(pull) => operations.get_mut(pull).is_none(),
            ScanRequester::Peer(_) | ScanRequester::Own => false,
        },
        Some(_) | None => false,
    }
}

/// Ends a scan and sends its result to the requester. The caller has already waited for durability where it is
/// required.
pub(crate) fn answer(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::StoreScan(store_scan)) = operations.remove(ticket) else { return };
    let refusal = store_scan.why_outdated(cx);
    let StoreScan { requester, group, task, source_state, cursors, .. } = *store_scan;
    match requester {
        ScanRequester::Pull(pull) => pull::on_scan_ended(pull, task, operations, cx),
        ScanRequester::Own => hints::on_scan_ended(group, &task, cx),
        ScanRequester::Peer(question) => {
            cx.state.repair.peer_scans.retain(|store_scan| store_scan.ticket != ticket);
            let PeerRequest { peer, ticket, .. } = question;
            if let Some(refusal) = refusal {
                let is_of_epoch = refusal == Refusal::EpochTooOld;
                probe::reach(if is_of_epoch { Probe::PeerScanOutlivesEpoch } else { Probe::PeerScanMeetsDamage });
                return cx.send_back(peer, PeerMessage::PullRefused { ticket, refusal });
            }
            let answer = match task {
                Task::Compare(sums) => PeerMessage::Compared { ticket, source_state, summaries: sums.into_digests() },
                Task::Changes(scan) => {
                    let (first, is_behind) = (scan.tokens.first, cx.state.repair.scheduler.is_behind(group, peer.node));
                    let (objects, next) = scan.into_objects();
                    let answer = Box::new(Some(ChangeAnswer { first, next, is_behind, objects, cursors }));
                    PeerMessage::Changes { ticket, source_state, answer }
                }
                Task::Export(RecordExport { page: Some(page), known_dictionaries: Some(_), .. }) => {
                    PeerMessage::Page { ticket, source_state, page: Box::new(page) }
                }
                Task::Export(RecordExport { page: Some(FillPage { first, next, records, .. }), .. }) => {
                    let page = Box::new(RecordPage { first, next, records: records.records });
                    PeerMessage::Records { ticket, source_state, page }
                }
                Task::Start => {
                    let base = cx.state.repair.history.base(group).filter(|_| source_state.cursor.is_some());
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
                | Task::Forget
                | Task::Count
                | Task::RemoveDropped => {
                    return;
                }
            };
            cx.send_back(peer, answer);
        }
    }
}

impl StoreScan {
    /// The reason why a peer must not rely on this scan, if there is one.
    ///
    /// An answer is stamped with the current epoch, and the peer concludes that it has all writes of earlier epochs.
    /// A scan that began in such an epoch lacks the writes that arrived behind its position. Likewise, a scan that has
    /// met damage omits objects, although its `source_state` says that this replica is intact.
    fn why_outdated(&self, cx: &Context<'_>) -> Option<Refusal> {
        if is_planted(Planted::OutdatedScanAnswered) {
            return None;
        }
        if self.epoch != cx.members.epoch() {
            return Some(Refusal::EpochTooOld);
        }
        let is_intact = cx.state.repair.is_intact_source(cx.members.view(), self.group);
        (self.source_state.is_whole && !is_intact).then_some(Refusal::Unreadable)
    }

    /// True if the current step has read all its token ranges, but the Merkle tree digests need a further step.
    fn has_step_left(&self) -> bool {
        self.rest.is_empty() && matches!(&self.task, Task::Compare(sums) if !sums.is_covered())
    }

    /// Sets `rest` to the token ranges that this scan must read next. They depend on the scan's purpose (`task`).
    fn plan(&mut self, cx: &mut Context<'_>) {
        let (vnode, bits) = (self.group.vnode, cx.members.view().ring.bits());
        self.rest = match &mut self.task {
            Task::Compare(sums) => cx.state.repair.fingerprints.sum(sums, cx.members.view(), cx.now.instant).into(),
            Task::List { parts, .. } | Task::Doubt { parts, .. } => {
                parts.iter().map(|part| part.tokens(vnode, bits)).collect()
            }
            Task::Give { wanted, .. } => wanted.iter().map(|(part, _)| part.tokens(vnode, bits)).collect(),
            Task::Changes(scan) if cx.state.repair.history.has_changed(vnode, scan.since) => [scan.tokens].into(),
            Task::Changes(_) | Task::Export(_) | Task::RefuseCursor | Task::Start => VecDeque::new(),
            Task::Forget | Task::Survey(_) => [bits.tokens(vnode)].into(),
            Task::Count => hints::places(cx.members),
            Task::RemoveDropped => cx.members.own_vnodes().map(|vnode| bits.tokens(vnode)).collect(),
        };
    }

    /// Processes one page of scan results, and marks the page's tokens as read.
    fn take(&mut self, page: ScannedPage, cx: &mut Context<'_>) {
        let bits = cx.members.view().ring.bits();
        if let Task::Compare(sums) = &mut self.task {
            let (first_page, fingerprints) =
                ((&page, bits.tokens(self.group.vnode)), &mut cx.state.repair.fingerprints);
            if sums.fit_leaves(first_page, self.rest.front(), fingerprints, cx.now.instant) {
                self.plan(cx);
            }
        }
        for found in page.objects {
            if let Task::Count = self.task {
                hints::counted(&found, cx);
            } else if let Task::RemoveDropped = self.task {
                dropped_keyspaces::found(&found.key, cx);
            } else if cx.members.group(&found.key) == Some(self.group) && !self.note(found, bits, cx) {
                return self.rest.clear();
            }
        }
        self.skip_read(page.upto);
        if let Task::Compare(sums) = &mut self.task {
            sums.finish_leaves(self.rest.front().map(|range| range.first), &mut cx.state.repair.fingerprints);
        }
    }

    /// Marks all tokens up to `upto` as read, by trimming the list of unread ranges (`rest`). `upto` is the end of the
    /// page just read.
    fn skip_read(&mut self, upto: Option<Token>) {
        let Some(upto) = upto else {
            self.rest.drain(..self.rest.len().min(SCAN_RANGES_MAX));
            return;
        };
        while self.rest.front().is_some_and(|range| range.last <= upto) {
            self.rest.pop_front();
        }
        if let Some(range) = self.rest.front_mut() {
            range.first = range.first.max(Token(upto.0 + 1));
        }
    }

    /// Processes one scanned object according to the scan's purpose (`task`), for example by adding it to a digest or
    /// to an answer. Returns false if the scan must stop at this object.
    fn note(&mut self, found: ScannedObject, bits: VNodeBits, cx: &mut Context<'_>) -> bool {
        let gives_nothing =
            matches!(self.requester, ScanRequester::Peer(_)) && is_planted(Planted::WoundedGivesNothing);
        if gives_nothing && !self.source_state.is_whole || cx.members.view().is_gone(found.purge_at) {
            return true;
        }
        if let Some(object) = &found.object {
            cx.state.clock_skew.on_stored(object.latest(), cx.now);
        }
        let mark = mark_of(&found.key, found.digest);
        let token = found.key.token();
        match &mut self.task {
            Task::Compare(sums) => sums.add(token, mark, found.purge_at, bits),
            Task::Changes(scan) => {
                let peer_scans = &mut cx.state.repair.peer_scans;
                return scan.add(found, mark, |bytes| take_room(peer_scans, self.requester, self.group, bytes));
            }
            Task::List { parts, marks } => {
                if let Some(place) = part_of(parts, |part| *part, token, bits) {
                    marks[place].push(mark);
                }
            }
            Task::Give { wanted, objects_max, objects, lsns, bytes, left } => {
                let Some(place) = part_of(wanted, |(part, _)| *part, token, bits) else { return true };
                if wanted[place].1.remove(&mark) {
                    return true;
                }
                let Some(object) = found.object else { return true };
                let keyed = KeyedObject { key: found.key, object };
                let more = keyed.bytes();
                *bytes += more;
                // Limit the answer's bytes as well as its object count: an object of maximum size plus a second one
                // would not fit into a message.
                let is_full = OBJECTS_ANSWER_BYTES < *bytes || *objects_max <= objects.len();
                if is_full && !objects.is_empty()
                    || !take_room(&mut cx.state.repair.peer_scans, self.requester, self.group, more)
                {
                    probe::reach(Probe::ObjectsAnswerFull);
                    *left = u16::try_from(wanted.len() - place).unwrap_or(u16::MAX);
                    return false;
                }
                objects.push(keyed);
                lsns.push(found.lsn);
            }
            Task::Doubt { marks, until, .. } => {
                let is_old = found.object.is_some_and(|object| object.touched() <= *until);
                if marks.contains(&mark) && is_old && cx.may_remove() {
                    probe::reach(Probe::ResurrectedObjectRemoved);
                    cx.remove(self.group, &found.key);
                }
            }
            Task::Forget => return hints::forget(self.group, &found.key, cx),
            Task::Survey(survey) => return survey.add(found),
            Task::Export(_) | Task::RefuseCursor | Task::Start | Task::Count | Task::RemoveDropped => {}
        }
        true
    }
}

/// Reserves `bytes` from the memory budget that all scans for peers share. Returns false if the budget is exhausted;
/// the peer then asks again later.
fn take_room(peer_scans: &mut [PeerScan], requester: ScanRequester, group: ReplicaGroup, bytes: usize) -> bool {
    let ScanRequester::Peer(PeerRequest { peer, .. }) = requester else { return true };
    let held: usize = peer_scans.iter().map(|store_scan| store_scan.bytes).sum();
    let own = peer_scans.iter_mut().find(|store_scan| (store_scan.peer, store_scan.group) == (peer, group));
    let has_room = held + bytes <= PEER_SCANS_BYTES_MAX;
    if let Some(own) = own.filter(|_| has_room) {
        own.bytes += bytes;
    }
    has_room
}
