//! Serves a pull: reads one page of objects or marks from the store.
//!
//! ```text
//! begin ──► scanning ──the range has ended, the page is full, or its time is over──► syncing ──durable──► replied
//!   ╰───────────╰──another epoch or shard, wounded, stopping, too many, a hung disk──► refused
//! ```
//! A scan that reads much from the disk is paced like a fill, so it yields to the shard's requests.
//!
//! The shard keeps nothing between two pulls. To find what is new, it uses the best starting point that the request has
//! (`method_for`):
//!
//! | Starting point | Valid | The shard reads |
//! |---|---|---|
//! | a position in its log | until it restarts, or gets objects that bypass the log | the later records |
//! | a watermark | while it knows a record of the virtual node from before that time | the records after that one |
//! | the horizon | always | all objects, and skips those up to that time |

use super::limits::{
    JOINED_VNODES_MAX, PULL_BYTES_MAX, PULL_ITEMS_MAX, PULL_PACED_FROM_BYTES, PULL_SCAN_TIME_MAX, PULLS_SERVED_MAX,
};
use super::operation::PageRead;
use super::pages::{
    ObjectMark, PullOutcome, PullPage, PullPosition, PullQuery, PullSelection, PullSince, StandbyOutcome,
};
use crate::causality::Hlc;
use crate::effect::Effect;
use crate::event::{ScannedObject, ScannedPage};
use crate::limits::{PEER_WAIT_MAX, SCAN_RANGES_MAX};
use crate::object::KeyedObject;
use crate::operations::in_flight::{InFlight, Operation};
use crate::operations::progress::Progress;
use crate::probe::{self, Probe};
use crate::ring::{Copies, ReplicaGroup, Token, TokenRange, VNode};
use crate::shard_state::context::Context;
use crate::ticket::{Lsn, Origin, Ticket};
use crate::view::ClusterView;
use crate::watch::feed::serve as feed;
use crate::wire::reply::Refusal;

/// How a range is read from the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ScanMethod {
    /// The objects that were logged after this record, or their digests.
    ObjectsAfter(Lsn),
    DigestsAfter(Lsn),
    Objects,
    Digests,
}

pub(super) fn begin(origin: Origin, query: Box<PullQuery>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let has_room = cx.state.standby.pulls < PULLS_SERVED_MAX && operations.has_room();
    let is_undone = matches!(&query.selection, PullSelection::Changes(PullSince { watermark: Some(mark), .. })
        if feed::is_undone(mark.time, cx));
    let outcome = match admit(&query, cx) {
        Err(refusal) => PullOutcome::Refused(refusal),
        Ok(()) if is_undone => PullOutcome::Undone,
        Ok(()) if !has_room => PullOutcome::Refused(Refusal::Busy),
        Ok(()) => return start(origin, query, operations, cx),
    };
    cx.effects.push(Effect::Standby { origin, outcome: Box::new(StandbyOutcome::Pulled(outcome)) });
}

/// Checks that this shard may answer `query`. It is checked again after each scan, because the view may have changed.
fn admit(query: &PullQuery, cx: &Context<'_>) -> Result<(), Refusal> {
    let members = cx.members;
    let view = members.view();
    if cx.state.is_stopping {
        return Err(Refusal::Stopping);
    }
    if !is_well_formed(query) {
        return Err(Refusal::BadRequest);
    }
    // Invariant 3: the standby counts this reply towards a majority of the ring that it knows.
    let is_meant = query.cluster_id == view.cluster_id
        && query.epoch == view.epoch
        && query.node == view.me
        && query.shard == members.shard()
        && query.shards == members.shards();
    if !is_meant {
        return Err(Refusal::EpochTooOld);
    }
    if cx.state.standby.is_in_grace(view, cx.now.instant) || cx.state.future_keys.has_unretimed(view) {
        return Err(Refusal::Busy);
    }
    if cx.state.rollback.awaits_checks() {
        return Err(Refusal::Busy);
    }
    // A replica that has lost data must not count either: it may lack a write that it has acknowledged.
    let is_asked = |group: ReplicaGroup| view.ring.bits().tokens(group.vnode).intersection(query.tokens).is_some();
    if cx.state.local_replica().is_recovering_any(view, is_asked) { Err(Refusal::Unreadable) } else { Ok(()) }
}

/// True if the tokens of `query` ascend, as the scans of the store require.
fn is_well_formed(query: &PullQuery) -> bool {
    let is_sorted = match &query.selection {
        PullSelection::Prefixes(prefixes) | PullSelection::ChangedPrefixes((_, prefixes)) => {
            prefixes.is_sorted_by(|one, other| ObjectMark::tokens(*one).last < ObjectMark::tokens(*other).first)
        }
        PullSelection::Changes(_) | PullSelection::Marks => true,
    };
    is_sorted && query.tokens.first <= query.tokens.last
}

fn start(origin: Origin, mut query: Box<PullQuery>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let (standby, as_of) = query.progress;
    cx.state.standby.note(standby, as_of, cx.members.view());
    if feed::lacks_bound(cx) {
        cx.raise_bound();
    }
    let watermark = feed::watermark(cx);
    // The position is taken before the first scan. A write that arrives during the scans may be missing from the page,
    // but it has a later record, so the next pass finds it.
    let page = PullPage {
        position: PullPosition { generation: cx.state.feeds.generation(), lsn: cx.state.durability.appended() },
        watermark,
        wall: if watermark == Hlc(0) { watermark } else { cx.now.wall },
        latest: cx.state.clock.last(),
        next: Some(query.tokens.first),
        marks: Vec::new(),
        objects: Vec::new(),
    };
    query.bytes_max = query.bytes_max.min(cx.standby_page_bytes() as u32);
    let scanned = query.tokens;
    let ends_at = cx.now.instant + PULL_SCAN_TIME_MAX;
    let read = PageRead {
        origin,
        query,
        page,
        bytes: 0,
        scanned,
        reads_all: false,
        width: u128::MAX,
        is_dense: false,
        ends_at,
        is_full: false,
        is_resting: false,
    };
    let ticket = operations.insert(Operation::StandbyPull(Box::new(read)), Some(ends_at + PEER_WAIT_MAX));
    cx.state.standby.pulls += 1;
    let Some(Operation::StandbyPull(read)) = operations.get_mut(ticket) else { return };
    let progress = scan_next(ticket, read, cx);
    operations.settle(ticket, progress);
}

/// Handles a page that the store has read.
pub(crate) fn scanned(ticket: Ticket, found: ScannedPage, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::StandbyPull(read)) = operations.get_mut(ticket) else { return };
    let view = cx.members.view();
    // Other replicas deliver an object that is damaged here, unless its keyspace has no others.
    let lacks_only_copy = || view.keyspaces.iter().any(|keyspace| view.copies_of(keyspace) == 1);
    let progress = match admit(&read.query, cx) {
        Err(refusal) => read.refuse(refusal, cx),
        Ok(()) if found.has_loss && lacks_only_copy() => read.refuse(Refusal::Unreadable, cx),
        Ok(()) => take_scan(ticket, read, found, cx),
    };
    operations.settle(ticket, progress);
}

/// Adds the objects of a scan to the page. Then begins the next scan, or finishes the page.
fn take_scan(ticket: Ticket, read: &mut PageRead, found: ScannedPage, cx: &mut Context<'_>) -> Progress {
    let last = found.upto.unwrap_or(read.scanned.last);
    if found.upto.is_some() {
        // The store has stopped early, so this width fills a scan.
        read.width = last.0.saturating_sub(read.scanned.first.0);
        read.is_dense |= found.bytes != 0 && read.width <= joined_width(cx);
    } else {
        read.width = read.width.saturating_add(read.width / 2 + 1);
    }
    let view = cx.members.view();
    let left_out = found.objects.into_iter().try_for_each(|found| add(read, found, view)).err();
    read.is_full = left_out.is_some();
    read.page.next = left_out.or((last < read.query.tokens.last).then(|| Token(last.0 + 1)));
    let is_paced = probe::small(PULL_PACED_FROM_BYTES as usize) as u64 <= found.bytes;
    match is_paced.then(|| cx.spend_on_standby(found.bytes)).flatten() {
        Some(until) => {
            probe::reach(Probe::StandbyPullRests);
            read.is_resting = true;
            Progress::WaitsUntil(until.min(read.ends_at))
        }
        None => go_on(ticket, read, cx),
    }
}

/// Handles the timer of a pull: the end of its rest, or its deadline.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::StandbyPull(read)) = operations.get_mut(ticket) else { return };
    let has_rested = core::mem::take(&mut read.is_resting);
    let progress = match admit(&read.query, cx) {
        _ if !has_rested => read.refuse(Refusal::DiskFailed, cx),
        Err(refusal) => read.refuse(refusal, cx),
        Ok(()) => match go_on(ticket, read, cx) {
            Progress::Waits => Progress::WaitsUntil(read.ends_at + PEER_WAIT_MAX),
            other => other,
        },
    };
    operations.settle(ticket, progress);
}

fn go_on(ticket: Ticket, read: &mut PageRead, cx: &mut Context<'_>) -> Progress {
    if read.is_full || read.ends_at <= cx.now.instant { finish(ticket, read, cx) } else { scan_next(ticket, read, cx) }
}

/// Adds an object or its mark to the page, if the pull selects it. Returns its token as the error if the page is full.
fn add(read: &mut PageRead, found: ScannedObject, view: &ClusterView) -> Result<(), Token> {
    let PageRead { query, page, .. } = read;
    let token = found.key.token();
    let keyspace = found.key.keyspace();
    let is_selected = query.keyspaces.is_empty() || query.keyspaces.iter().any(|name| name.as_bytes() == keyspace);
    if !is_selected || view.keyspace(keyspace).is_none() || view.is_gone(found.purge_at) {
        return Ok(());
    }
    let object = match (&query.selection, found.object) {
        // The standby has everything up to the horizon.
        (PullSelection::Changes(since), Some(object)) if read.reads_all && object.touched() <= since.horizon => {
            return Ok(());
        }
        // Without its object, the key is sent as a mark.
        (PullSelection::Changes(since), object) => object.filter(|_| is_lead(view.ring.vnode(token), since, view)),
        (PullSelection::Marks | PullSelection::Prefixes(_) | PullSelection::ChangedPrefixes(_), object) => object,
    };
    let keyed = object.map(|object| KeyedObject { key: found.key, object });
    let items = page.marks.len() + page.objects.len();
    let bytes = keyed.as_ref().map_or(ObjectMark::BYTES, KeyedObject::bytes);
    let is_full =
        probe::small(PULL_ITEMS_MAX) <= items || PULL_BYTES_MAX.min(query.bytes_max as usize) < read.bytes + bytes;
    // The first item always fits, or a large object would stop the pass for ever.
    if is_full && items != 0 {
        return Err(token);
    }
    read.bytes += bytes;
    match keyed {
        Some(keyed) => page.objects.push(keyed),
        None => page.marks.push(ObjectMark::new(token, found.digest)),
    }
    Ok(())
}

/// True if this node sends the objects of `vnode`, and the other replicas their marks.
fn is_lead(vnode: VNode, since: &PullSince, view: &ClusterView) -> bool {
    view.ring.preference_list(vnode).iter().find(|node| !since.passed_over.contains(node)) == Some(&view.me)
}

fn scan_next(ticket: Ticket, read: &mut PageRead, cx: &mut Context<'_>) -> Progress {
    let Some((method, ranges)) = read.rest().and_then(|rest| next_ranges(read, rest, cx)) else {
        read.page.next = None;
        return finish(ticket, read, cx);
    };
    read.scanned = TokenRange { first: ranges[0].first, last: ranges[ranges.len() - 1].last };
    read.reads_all = matches!(method, ScanMethod::Objects | ScanMethod::Digests);
    match method {
        ScanMethod::ObjectsAfter(since) => cx.effects.push(Effect::ScanSince { ticket, ranges, whole: true, since }),
        ScanMethod::DigestsAfter(since) => cx.effects.push(Effect::ScanSince { ticket, ranges, whole: false, since }),
        ScanMethod::Objects | ScanMethod::Digests => cx.scan(ticket, ranges, method == ScanMethod::Objects),
    }
    Progress::Waits
}

/// Returns the first ranges within `rest` that need the same method, or `None` if nothing is left to read.
fn next_ranges(read: &PageRead, rest: TokenRange, cx: &Context<'_>) -> Option<(ScanMethod, Vec<TokenRange>)> {
    let members = cx.members;
    let bits = members.view().ring.bits();
    let factors: Vec<Copies> = members.view().copies().collect();
    let own = (bits.vnode(rest.first).0..=bits.vnode(rest.last).0).map(VNode);
    let own = own.filter(|vnode| members.owns_vnode(*vnode));
    let part_of = |vnode| bits.tokens(vnode).intersection(rest);
    match &read.query.selection {
        PullSelection::Changes(since) => {
            let parts =
                own.filter_map(|vnode| method_for(vnode, &factors, since, read.is_dense, cx).zip(part_of(vnode)));
            let (method, ranges) = leading(parts, read.width)?;
            // The virtual nodes in the gaps have no changes, but they may have former copies.
            let gap_max = match method {
                ScanMethod::ObjectsAfter(_) | ScanMethod::DigestsAfter(_) => joined_width(cx),
                ScanMethod::Objects | ScanMethod::Digests => 0,
            };
            Some((method, joined(ranges, gap_max)))
        }
        PullSelection::Marks => leading(own.filter_map(part_of).map(|part| (ScanMethod::Digests, part)), read.width),
        PullSelection::Prefixes(prefixes) => of_prefixes(prefixes, rest, ScanMethod::Objects),
        PullSelection::ChangedPrefixes((position, prefixes)) => {
            of_prefixes(prefixes, rest, record_at(*position, cx).map_or(ScanMethod::Objects, ScanMethod::ObjectsAfter))
        }
    }
}

fn of_prefixes(prefixes: &[u64], rest: TokenRange, method: ScanMethod) -> Option<(ScanMethod, Vec<TokenRange>)> {
    let begun = prefixes.partition_point(|prefix| ObjectMark::tokens(*prefix).last < rest.first);
    let parts = prefixes[begun..].iter().filter_map(|prefix| ObjectMark::tokens(*prefix).intersection(rest));
    leading(parts.map(|part| (method, part)), u128::MAX)
}

/// The number of tokens in which this shard owns [`JOINED_VNODES_MAX`] virtual nodes.
fn joined_width(cx: &Context<'_>) -> u128 {
    let of_vnode = cx.members.view().ring.bits().tokens(VNode(0)).last.0;
    of_vnode.saturating_mul(JOINED_VNODES_MAX * u128::from(cx.members.shards().get()))
}

/// Joins the ascending `ranges` that have at most `gap_max` tokens between them.
fn joined(mut ranges: Vec<TokenRange>, gap_max: u128) -> Vec<TokenRange> {
    ranges.dedup_by(|later, earlier| {
        let is_near = later.first.0 - earlier.last.0 - 1 <= gap_max;
        if is_near {
            earlier.last = later.last;
        }
        is_near
    });
    ranges
}

/// Takes the first of `parts`, and the following ones of its method, up to `width` tokens from its start.
fn leading(
    mut parts: impl Iterator<Item = (ScanMethod, TokenRange)>,
    width: u128,
) -> Option<(ScanMethod, Vec<TokenRange>)> {
    let first @ (method, range) = parts.next()?;
    let within = TokenRange::new(range.first.0, range.first.0.saturating_add(width));
    let parts = [first].into_iter().chain(parts).take(SCAN_RANGES_MAX);
    Some((method, parts.map_while(|(other, part)| part.intersection(within).filter(|_| other == method)).collect()))
}

/// How to find the objects of `vnode` that the standby may lack; `None` if there are none.
fn method_for(
    vnode: VNode,
    factors: &[Copies],
    since: &PullSince,
    is_dense: bool,
    cx: &Context<'_>,
) -> Option<ScanMethod> {
    let view = cx.members.view();
    let exact = since.position.and_then(|position| record_at(position, cx));
    let record = exact.or_else(|| cx.state.feeds.record_before(vnode, since.watermark?));
    // A future replica's fill is a copy of the current replicas. Hints have log records.
    let is_present = || factors.iter().any(|copies| view.is_present(ReplicaGroup { vnode, copies: *copies }));
    match record.or_else(|| (!is_present()).then_some(Lsn(0))) {
        Some(lsn) if !cx.state.local_replica().has_changed(vnode, lsn) => None,
        // A scan of its own for the marks pays only where the values fill the scans.
        Some(lsn) if is_dense && !is_lead(vnode, since, view) => Some(ScanMethod::DigestsAfter(lsn)),
        Some(lsn) => Some(ScanMethod::ObjectsAfter(lsn)),
        // Only the object has the time to compare with the horizon.
        None if since.horizon != Hlc(0) || is_lead(vnode, since, view) => Some(ScanMethod::Objects),
        None => Some(ScanMethod::Digests),
    }
}

/// The record of `position`, if that is valid. An invalid position never becomes valid again.
fn record_at(position: PullPosition, cx: &Context<'_>) -> Option<Lsn> {
    (position.generation == cx.state.feeds.generation()).then_some(position.lsn)
}

/// Replies once the log is durable. The page may have objects from the memtable, which a crash could still undo.
fn finish(ticket: Ticket, read: &mut PageRead, cx: &mut Context<'_>) -> Progress {
    if cx.await_all_durable(ticket) { read.durable(cx) } else { Progress::Waits }
}

impl PageRead {
    /// Sends the page, whose objects are durable.
    pub(crate) fn durable(&mut self, cx: &mut Context<'_>) -> Progress {
        debug_assert!(
            cx.state.durability.is_durable(self.page.position.lsn),
            "invariant 1: a page is sent before the log is durable up to its position"
        );
        let marks = core::mem::take(&mut self.page.marks);
        let objects = core::mem::take(&mut self.page.objects);
        cx.state.standby.counters.standby_objects_sent += objects.len() as u64;
        self.reply(PullOutcome::Page(Box::new(PullPage { marks, objects, ..self.page })), cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_joined_only_across_small_gaps() {
        let range = TokenRange::new;
        let parts = vec![range(0, 9), range(10, 19), range(25, 29), range(36, u128::MAX)];
        assert_eq!(joined(parts.clone(), 0), [range(0, 19), range(25, 29), range(36, u128::MAX)]);
        assert_eq!(joined(parts, 5), [range(0, 29), range(36, u128::MAX)]);
    }
}
