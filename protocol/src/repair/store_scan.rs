//! Scans of the local store: for the repairs of this shard and of its peers, for counting and removing hints, for
//! removing dropped keyspaces, for trimming expired objects, and for versions from the future.
//!
//! ```text
//! begun ──all fingerprints are known────────────┬──► answered, for a peer when everything is durable
//!   ╰──reads pages, as the rate limiter allows──╯
//! ```
//! A scan reads the store page by page, unless cached Merkle tree fingerprints already give the answer. An answer to a
//! peer is sent only once the data that it describes are durable. The peer gets a refusal instead if the virtual node has
//! been wounded since the scan began.
//!
//! No scan sees a page that was requested in an earlier epoch: see [`take_awaited`].
//!
//! A scan for one replica group names its keyspaces, so that the store reads little of the others.
//!
//! A repair pull sends the same request to the other replica and to the local store, and compares the answers.

use core::time::Duration;
use std::collections::VecDeque;

use super::cursors::RelayedCursors;
use super::messages::SourceState;
use super::rate_limiter::RepairTraffic;
use super::tree_node::{mark_of, part_of};
use super::{SelfCheck, dropped_keyspaces, future_keys, hints, pull, trims};
use crate::effect::Effect;
use crate::event::{ScannedObject, ScannedPage};
use crate::limits::{
    ESTIMATE_PART_OF_SLICE, FAILED_SCAN_PAUSE, OBJECTS_ANSWER_BYTES, RETIME_PAUSE, SCAN_RANGES_MAX,
    SCANNED_ENTRY_BYTES, TRIM_PAUSE,
};
use crate::object::KeyedObject;
use crate::operations::in_flight::{InFlight, Operation};
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::replica::peer_request::PeerRequest;
use crate::ring::{Copies, ReplicaGroup, Token, TokenRange, VNode, VNodeBits};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use operation::{ScanRequester, StoreScan, Task};
use peer_scan::PeerScan;
use peers::take_room;

pub(crate) use export::exported;
pub(crate) use peers::{PeerAsk, asked, send_status};

mod export;
pub(crate) mod operation;
pub(crate) mod peer_scan;
mod peers;

/// The shortest possible pause between two steps. It yields to the event loop, so that client requests can run.
pub(super) const PAUSE_BETWEEN_STEPS: Duration = Duration::from_nanos(1);

/// Starts a scan of the local store, or answers the requester immediately if nothing has to be read.
pub(crate) fn begin(
    requester: ScanRequester,
    group: ReplicaGroup,
    task: Task,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let (mut source_state, epoch) = (SourceState::of(group, cx), cx.members.epoch());
    let cursors = match (requester, &task) {
        (ScanRequester::Peer(PeerRequest { peer, .. }), Task::Changes(scan))
            if scan.tokens.first != cx.members.view().ring.bits().tokens(group.vnode).first =>
        {
            RelayedCursors { proofs: Vec::new(), hint: cx.state.repair.scheduler.fetched_from(group, peer.node) }
        }
        (ScanRequester::Peer(PeerRequest { peer, .. }), Task::Start | Task::Changes(_))
            if source_state.cursor.is_some() =>
        {
            cx.state.repair.scheduler.cursors_for(group, peer.node)
        }
        _ => RelayedCursors::default(),
    };
    // A damaged record gets a new one when it is repaired, so a cursor may pass it.
    if let (Task::Changes(_), ScanRequester::Peer(_), None) = (&task, requester, source_state.cursor) {
        probe::reach(Probe::DamagedSourceKeepsCursor);
        source_state.cursor = Some(cx.state.repair.history.cursor(group, cx.appended()));
    }
    let rest = VecDeque::new();
    let mut store_scan = StoreScan { requester, group, task, source_state, cursors, epoch, rest, waits_since: None };
    store_scan.plan(cx);
    let ticket = operations.insert(Operation::StoreScan(Box::new(store_scan)), None);
    if let ScanRequester::Peer(question) = requester {
        cx.state.repair.peer_scans.push(PeerScan { peer: question.peer, group, ticket, bytes: 0 });
    }
    go_on(ticket, operations, cx);
}

/// Starts a scan for this shard's housekeeping that concerns no single replica group.
pub(super) fn begin_own(task: Task, operations: &mut InFlight, cx: &mut Context<'_>) {
    let nowhere = ReplicaGroup { vnode: VNode(0), copies: Copies::default() };
    begin(ScanRequester::Own, nowhere, task, operations, cx);
}

/// Returns the scan for which the store has answered, unless its request predates the current epoch. Such an answer may
/// have other keyspaces or tokens than its group has now, and is dropped. A scan for this shard then asks again, and a peer
/// is refused.
fn take_awaited<'a>(ticket: Ticket, operations: &'a mut InFlight, cx: &mut Context<'_>) -> Option<&'a mut StoreScan> {
    let mut is_outdated =
        matches!(operations.get_mut(ticket), Some(Operation::StoreScan(scan)) if scan.is_outdated(cx));
    if is_planted(Planted::OutdatedPageCached) {
        is_outdated = false;
    }
    if is_outdated {
        probe::reach(Probe::OutdatedPageDropped);
        go_on(ticket, operations, cx);
        return None;
    }
    match operations.get_mut(ticket) {
        Some(Operation::StoreScan(scan)) => Some(scan),
        Some(_) | None => None,
    }
}

/// Processes a page of scan results from the store, and charges the rate limiter for it.
pub(crate) fn scanned(ticket: Ticket, page: ScannedPage, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.repair.page_read_at = cx.now.instant;
    let bytes = (page.objects.len() + page.skipped) as u64 * SCANNED_ENTRY_BYTES + page.bytes;
    cx.state.repair.rate_limiter.spend(RepairTraffic::Objects, bytes, cx.now.instant);
    let Some(store_scan) = take_awaited(ticket, operations, cx) else { return };
    // The keys are still there. A survey, a count of hints or their removal would take them for absent.
    if page.has_failed {
        return operations.wake_at(ticket, cx.now.instant + FAILED_SCAN_PAUSE);
    }
    let rate_limiter = &mut cx.state.repair.rate_limiter;
    if matches!(store_scan.task, Task::Forget { .. } | Task::RemoveDropped) {
        rate_limiter.spend_removals(page.objects.len(), cx.now.instant);
    }
    cx.state.repair.counters.repair_scanned_keys += page.objects.len() as u64;
    store_scan.waits_since = None;
    store_scan.take(page, cx);
    match (&mut store_scan.task, store_scan.requester) {
        (Task::Changes(scan), _) => scan.after_page(&mut store_scan.rest, cx.now.instant),
        (Task::Survey(_), ScanRequester::Pull(step)) => pull::on_survey_page(step, operations, cx),
        _ => {}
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
    match store_scan.requester {
        ScanRequester::Peer(_) if store_scan.is_outdated(cx) => return answer(ticket, operations, cx),
        ScanRequester::Peer(_) => {}
        ScanRequester::Pull(_) | ScanRequester::Own => store_scan.epoch = cx.members.epoch(),
    }
    if matches!(operations.get_mut(ticket), Some(Operation::StoreScan(scan)) if matches!(scan.task, Task::Trim)) {
        if !trims::is_needed(cx) {
            return answer(ticket, operations, cx);
        }
        if let Some(bytes) = trims::step(operations, cx) {
            let (rate_limiter, now) = (&mut cx.state.repair.rate_limiter, cx.now.instant);
            if bytes != 0 {
                rate_limiter.spend(RepairTraffic::Objects, bytes, now);
            }
            let rested = rate_limiter.rests_until(RepairTraffic::Objects, now).unwrap_or(now);
            return operations.wake_at(ticket, rested.max(now + TRIM_PAUSE));
        }
    }
    if matches!(operations.get_mut(ticket), Some(Operation::StoreScan(scan)) if matches!(scan.task, Task::FindFuture))
        && future_keys::step(operations, cx)
    {
        return operations.wake_at(ticket, cx.now.instant + RETIME_PAUSE);
    }
    let Some(Operation::StoreScan(store_scan)) = operations.get_mut(ticket) else { return };
    if let Some(until) = store_scan.export_waits_until(&cx.state.repair.rate_limiter, cx.now.instant) {
        return operations.wake_at(ticket, until);
    }
    store_scan.waits_since = Some(cx.now.instant);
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
        let ranges = store_scan.rest.iter().copied().take(SCAN_RANGES_MAX).collect();
        let keyspaces = match &store_scan.task {
            Task::RemoveDropped => return dropped_keyspaces::scan(ticket, ranges, operations, cx),
            Task::Count { keyspaces, .. } => keyspaces.clone(),
            Task::Trim | Task::FindFuture => None,
            _ => cx.state.repair.keyspaces_among(cx.members.view(), store_scan.group.copies),
        };
        let whole = store_scan.task.reads_objects();
        probe::reach(if whole { Probe::ObjectPageRequested } else { Probe::DigestPageRequested });
        return cx.effects.push(match (keyspaces, store_scan.task.since()) {
            (Some(keyspaces), since) => Effect::ScanAmong { ticket, ranges, whole, since, keyspaces },
            (None, Some(since)) => Effect::ScanSince { ticket, ranges, whole, since },
            (None, None) => Effect::Scan { ticket, ranges, whole, keyspace: None, entries_max: usize::MAX },
        });
    }
    // The pages of a fill come from runs, which are durable.
    let is_for_peer =
        matches!(store_scan.requester, ScanRequester::Peer(_)) && !matches!(store_scan.task, Task::Export(_));
    let speaks_of_disk =
        is_for_peer || matches!(store_scan.task, Task::RemoveDropped | Task::Forget { .. } | Task::FindFuture);
    // A scan for this shard's own repair session need not wait for durability here. The session waits once, at its end.
    if !speaks_of_disk || cx.await_all_durable(ticket) {
        answer(ticket, operations, cx);
    }
}

/// True if this scan is useless, because the pull that requested it has failed or moved on. The Merkle tree hashes
/// computed so far stay cached for the retry.
fn is_abandoned(ticket: Ticket, operations: &mut InFlight) -> bool {
    match operations.get_mut(ticket) {
        Some(Operation::StoreScan(store_scan)) => match store_scan.requester {
            ScanRequester::Pull(step) => !pull::awaits_scan(step, operations),
            ScanRequester::Peer(_) | ScanRequester::Own => false,
        },
        Some(_) | None => false,
    }
}

/// Ends a scan and sends its result to the requester. The caller has already waited for durability where it is
/// required.
pub(crate) fn answer(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::StoreScan(store_scan)) = operations.remove(ticket) else { return };
    match store_scan.requester {
        ScanRequester::Pull(step) => pull::on_scan_ended(step, store_scan.task, operations, cx),
        ScanRequester::Own => end_own(store_scan.group, &store_scan.task, cx),
        ScanRequester::Peer(question) => {
            cx.state.repair.peer_scans.retain(|known| known.ticket != ticket);
            peers::answer(question, *store_scan, cx);
        }
    }
}

/// Reports the end of a housekeeping scan to the job that has begun it.
fn end_own(group: ReplicaGroup, task: &Task, cx: &mut Context<'_>) {
    match task {
        Task::Forget { removal, .. } => hints::on_forgotten(group, *removal, cx),
        Task::Count { .. } => hints::on_count_ended(cx),
        Task::RemoveDropped => cx.state.dropped_keyspaces.on_scan_ended(),
        Task::Trim => cx.state.trims.on_scan_ended(),
        Task::FindFuture => cx.state.future_keys.on_scan_ended(cx.now.instant),
        Task::Compare(_)
        | Task::Changes(_)
        | Task::RefuseCursor
        | Task::Start
        | Task::Survey(_)
        | Task::Export(_)
        | Task::List { .. }
        | Task::Give { .. }
        | Task::Doubt { .. } => {}
    }
}

impl StoreScan {
    fn is_outdated(&self, cx: &Context<'_>) -> bool {
        self.epoch != cx.members.epoch()
    }

    /// True if the current step has read all its token ranges, but the scan needs a further step.
    fn has_step_left(&self) -> bool {
        self.rest.is_empty()
            && (matches!(&self.task, Task::Compare(sums) if !sums.is_covered())
                || matches!(&self.task, Task::Count { parts, .. } if !parts.is_empty()))
    }

    /// Sets `rest` to the token ranges that this scan must read next. They depend on the scan's purpose (`task`).
    fn plan(&mut self, cx: &mut Context<'_>) {
        let (vnode, bits) = (self.group.vnode, cx.members.view().ring.bits());
        self.rest = match &mut self.task {
            Task::Compare(sums) => {
                let repair = &mut cx.state.repair;
                if sums.reads_store() && repair.changes_only_by_writes(vnode) {
                    repair.fingerprints.renew_if_excused(self.group);
                }
                repair.fingerprints.sum(sums, cx.members.view(), cx.now.instant).into()
            }
            Task::List { parts, .. } | Task::Doubt { parts, .. } => {
                parts.iter().map(|part| part.tokens(vnode, bits)).collect()
            }
            Task::Give { wanted, .. } => wanted.iter().map(|(part, _)| part.tokens(vnode, bits)).collect(),
            Task::Changes(scan) => scan.plan(cx.state.repair.history.has_changed(vnode, scan.since), cx.now.instant),
            Task::Export(_) | Task::RefuseCursor | Task::Start => VecDeque::new(),
            Task::Forget { .. } | Task::Survey(_) => [bits.tokens(vnode)].into(),
            Task::Count { parts, keyspaces, .. } => {
                let ranges;
                (ranges, *keyspaces) = parts.pop().unwrap_or_default();
                ranges
            }
            Task::RemoveDropped | Task::Trim | Task::FindFuture => {
                cx.members.own_vnodes().map(|vnode| bits.tokens(vnode)).collect()
            }
        };
    }

    /// Processes one page of scan results, and marks the page's tokens as read.
    fn take(&mut self, page: ScannedPage, cx: &mut Context<'_>) {
        let bits = cx.members.view().ring.bits();
        if let Task::Compare(sums) = &mut self.task {
            // A page that ends the step is no reason to divide the slice.
            if let Some(upto) = page.upto {
                let read = self.rest.iter().take_while(|range| range.first <= upto);
                let names_min = probe::small(cx.state.repair.slice_objects as usize).div_ceil(ESTIMATE_PART_OF_SLICE);
                let read = read.map(|range| TokenRange { last: range.last.min(upto), ..*range });
                sums.count_page((page.objects.len() + page.skipped, names_min), read, bits);
            }
            let view = cx.members.view();
            if page.has_gaps {
                sums.cache_nothing();
            } else if sums.fit_leaves(
                (&page, view),
                self.rest.front(),
                &mut cx.state.repair.fingerprints,
                cx.now.instant,
            ) {
                self.plan(cx);
            }
            if page.has_loss || !cx.state.repair.changes_only_by_writes(self.group.vnode) {
                cx.state.repair.fingerprints.excuse(self.group);
            }
        }
        if matches!(&self.task, Task::Compare(sums) if sums.is_oversized()) {
            return self.rest.clear();
        }
        for found in page.objects {
            if let Task::Count { .. } = self.task {
                hints::counted(&found, cx);
            } else if let Task::RemoveDropped = self.task {
                dropped_keyspaces::found(&found.key, cx);
            } else if let Task::Trim = self.task {
                trims::on_found(found, cx);
            } else if let Task::FindFuture = self.task {
                future_keys::on_found(found, cx);
            } else if cx.members.group(&found.key) == Some(self.group) && !self.note(found, bits, cx) {
                return self.rest.clear();
            }
        }
        self.skip_read(page.upto);
        if let Task::Compare(sums) = &mut self.task
            && sums.finish_leaves(self.rest.front().map(|range| range.first), &mut cx.state.repair.fingerprints)
        {
            // The leaves that are not read yet may be wrong too.
            cx.report_failed_check(SelfCheck::Digest, bits.tokens(self.group.vnode));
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
        if cx.members.view().is_gone(found.purge_at) {
            return true;
        }
        if let Some(object) = &found.object {
            cx.state.future_keys.on_met(object.latest());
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
            Task::Doubt { marks, .. } => {
                let is_old = found.object.is_some_and(|object| cx.members.view().is_old(&found.key, &object));
                if marks.contains(&mark) && is_old && cx.may_remove() {
                    probe::reach(Probe::ResurrectedObjectRemoved);
                    cx.remove(self.group, &found.key);
                }
            }
            Task::Forget { removal, .. } => return hints::forget(self.group, *removal, &found.key, cx),
            Task::Survey(survey) => return survey.add(found, cx.members.view()),
            Task::Export(_)
            | Task::RefuseCursor
            | Task::Start
            | Task::Count { .. }
            | Task::RemoveDropped
            | Task::Trim
            | Task::FindFuture => {}
        }
        true
    }
}
