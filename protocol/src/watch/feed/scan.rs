//! Serves a change feed request by scanning the store. A scan either lists the existing keys, or finds the changes that
//! arrived after a given time.
//!
//! Each request reads one page. The request carries the scan's progress, so a scan survives restarts of the shard. A
//! concurrent write may land in a range that the scan has already passed. The feed still sees that write, because it
//! continues from the time at which the scan began. The write is then found in the buffer of recent writes, or by
//! another scan.

pub(crate) mod operation;

use super::feeds::FeedRequest;
use super::serve::{FeedPosition, Page};
use super::{FeedProgress, FeedStart, FeedStatus, serve};
use crate::causality::Hlc;
use crate::effect::Effect;
use crate::event::{ScannedObject, ScannedPage};
use crate::limits::{FEED_OVERLAP, SCAN_RANGES_MAX};
use crate::operations::in_flight::{InFlight, Operation};
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::ring::{ReplicaGroup, Token, TokenRange};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::watch::state;
use crate::wire::reply::Refusal;
use operation::{FeedScan, Method, ScanPosition};

/// Starts reading the page of a feed's scan at `position`, or the first page if `position` is `None`.
pub(super) fn begin(
    request: FeedRequest,
    position: Option<ScanPosition>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let swept = cx.members.view().sweeps.swept.time;
    let swept = if is_planted(Planted::NoReset) { Hlc(0) } else { swept };
    let is_swept = |floor| swept != Hlc(0) && floor < swept.plus(FEED_OVERLAP);
    // The sweeps of a standby have the times of its primary, which say nothing about the arrival of a tombstone.
    let view = cx.members.view();
    let is_swept_on_standby = |epoch| view.site.link().is_some() && epoch < view.sweeps.swept.epoch;
    if let FeedStart::After(resume) = request.query.filter.start
        && (is_swept(resume.floor)
            || is_swept_on_standby(resume.watermark.epoch)
            || serve::is_undone(resume.watermark.time, cx))
    {
        probe::reach(Probe::FeedCursorExpired);
        return serve::reject(&request, FeedStatus::Expired, cx);
    }
    if !cx.state.feeds.may_scan() || !operations.has_room() {
        probe::reach(Probe::TooManyFeedScans);
        return serve::refuse(&request, Refusal::Busy, cx);
    }
    let watermark = serve::watermark(cx);
    let tail = cx.state.feeds.tail().end();
    let position = position.unwrap_or(ScanPosition { next: Token(0), tail, watermark });
    let Some((method, ranges)) = next_ranges(&request, position.next, cx) else {
        return finish(Page::new(&request.query.filter), &request, position, cx);
    };
    let (keyspace, last) = (request.query.filter.selection.keyspace.clone(), ranges[ranges.len() - 1].last);
    let scan = FeedScan { request, position, method, last, generation: tail.generation };
    let ticket = operations.insert(Operation::FeedScan(Box::new(scan)), None);
    cx.state.feeds.begin_scan();
    match method {
        Method::Names => cx.scan_keyspace(ticket, ranges, keyspace),
        Method::After(since) => cx.effects.push(Effect::ScanSince { ticket, ranges, whole: false, since }),
        Method::Recent => {
            // Only the object has the time that decides whether it is older than the horizon.
            let whole = cx.members.view().sweeps.horizon.time != Hlc(0);
            match cx.members.view().keyspaces.len() {
                1 => cx.scan(ticket, ranges, whole),
                _ => cx.effects.push(Effect::ScanAmong {
                    ticket,
                    ranges,
                    whole,
                    since: None,
                    keyspaces: [keyspace].into(),
                }),
            }
        }
    }
}

/// Returns the next token ranges for a feed's scan, starting at the token `first`. Also returns the `Method` for
/// reading them, which is the same for all. Returns `None` if nothing is left; the list is never empty.
fn next_ranges(request: &FeedRequest, first: Token, cx: &Context<'_>) -> Option<(Method, Vec<TokenRange>)> {
    let (filter, view) = (&request.query.filter, cx.members.view());
    let (_, copies) = view.place(&filter.selection.keyspace)?;
    let (first, last) = (first.max(filter.selection.tokens.first), filter.selection.tokens.last);
    let mut ranges = cx.members.own_vnodes().filter_map(|vnode| {
        let whole = view.ring.bits().tokens(vnode);
        let range = TokenRange { first: whole.first.max(first), last: whole.last.min(last) };
        if range.last < range.first || !view.is_present(ReplicaGroup { vnode, copies }) {
            return None;
        }
        let FeedStart::After(resume) = filter.start else { return Some((Method::Names, range)) };
        match cx.state.feeds.record_before(vnode, resume.watermark) {
            Some(lsn) => cx.state.local_replica().has_changed(vnode, lsn).then_some((Method::After(lsn), range)),
            None => Some((Method::Recent, range)),
        }
    });
    let (method, range) = ranges.next()?;
    let others = ranges.take(SCAN_RANGES_MAX - 1).map_while(|(other, range)| (other == method).then_some(range));
    Some((method, [range].into_iter().chain(others).collect()))
}

/// Handles a page that the store has read for a feed, and replies with its keys.
pub(crate) fn scanned(ticket: Ticket, found: ScannedPage, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::FeedScan(scan)) = operations.remove(ticket) else { return };
    let FeedScan { request, position, method, last, generation } = *scan;
    cx.state.feeds.end_scan(found.objects.len() + found.skipped);
    if generation != cx.state.feeds.tail().end().generation || serve::admit(&request, cx).is_err() {
        probe::reach(Probe::FeedScanRestarted);
        return serve::begin(request, operations, cx);
    }
    if found.has_loss && cx.members.view().has_one_copy(&request.query.filter.selection.keyspace) {
        return serve::refuse(&request, Refusal::Unreadable, cx);
    }
    let mut page = Page::new(&request.query.filter);
    let mut next = found.upto.unwrap_or(last).0.checked_add(1).map(Token);
    for object in found.objects.iter().filter(|object| request.query.filter.selection.contains(&object.key)) {
        if digest_to_notify(object, method, cx).is_some_and(|digest| !page.add(&object.key, digest)) {
            probe::reach(Probe::FeedPageFull);
            next = Some(object.key.token());
            break;
        }
    }
    let Some(next) = next.filter(|next| next_ranges(&request, *next, cx).is_some()) else {
        return finish(page, &request, position, cx);
    };
    let progress = FeedProgress { status: FeedStatus::Partial, watermark: Hlc(0) };
    page.reply(&request, FeedPosition::Scan(ScanPosition { next, ..position }), progress, cx);
}

fn digest_to_notify(found: &ScannedObject, method: Method, cx: &Context<'_>) -> Option<u64> {
    match (method, &found.object) {
        (Method::Names, _) => (found.purge_at == Hlc(0) || cx.now.wall < found.purge_at).then_some(0),
        (Method::Recent, Some(object)) => {
            (cx.members.view().sweeps.horizon.time < object.touched()).then(|| state::digest(object))
        }
        (Method::Recent, None) | (Method::After(_), _) => Some(found.digest),
    }
}

/// Replies to a feed request with the last page of a store scan. A listing of existing keys ends with the status
/// `Complete`. A scan for changes ends with `Partial`, because the feed must still fetch the writes made during the
/// scan from the in-memory buffer.
fn finish(page: Page, request: &FeedRequest, position: ScanPosition, cx: &mut Context<'_>) {
    let is_listing = request.query.filter.start == FeedStart::Listing;
    let status = if is_listing { FeedStatus::Complete } else { FeedStatus::Partial };
    let progress = FeedProgress { status, watermark: position.watermark };
    page.reply(request, FeedPosition::Tail(position.tail), progress, cx);
}
