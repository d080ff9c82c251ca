//! Serves change feed requests from a shard's *tail*, its in-memory buffer of recent writes. The `scan` module serves
//! the requests that need the store.
//!
//! ```text
//! begin ──the tail has no later key──► waiting ──such a key is written, or the wait ends──► replied
//!   │ ╲──it has some──────────────────────────────────────────────────────────────────────► replied
//!   │  ╲──a listing, or the position is invalid──► one page of a scan─────────────────────► replied
//!   ╰──no right, another epoch or shard, wounded, stopping, too many──► refused
//! ```
//! A request carries the tail position at which the previous reply ended. If matching keys were written since, the
//! shard replies immediately. Otherwise the request waits for such a write or for its deadline. A listing of existing
//! keys is answered from the store, and so is a request with an invalid position.
//!
//! A request is refused if the client lacks read permission, or if it is meant for another topology epoch or shard. It
//! is also refused if the shard is wounded, is stopping or has too many requests.

use bytes::Bytes;

use super::feeds::FeedRequest;
use super::scan::operation::ScanPosition;
use super::signature::{is_signed_by, signed};
use super::{FeedFilter, FeedProgress, FeedStart, FeedStatus, scan};
use crate::access::GuardedAction;
use crate::causality::Hlc;
use crate::effect::Effect;
use crate::encoding::{Field, kinds, read_body};
use crate::limits::{FEED_REPLY_BYTES_MAX, FEED_WATERMARK_STALE_AFTER};
use crate::operations::in_flight::InFlight;
use crate::repair::view_change::ViewChange;
use crate::ring::{ObjectKey, VNode};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::watch::tail::TailPosition;
use crate::watch::{ChangesOutcome, ChangesReply, ChangesRequest, Notification};
use crate::wire::reply::Refusal;

/// The resume token of a change feed on one shard. It points either into the buffer of recent writes or into a scan of
/// the store. Clients see it only as opaque bytes.
#[derive(Clone, Copy, Debug)]
pub(super) enum FeedPosition {
    Tail(TailPosition),
    Scan(ScanPosition),
}

kinds!(FeedPosition: Tail(position) = 1, Scan(position) = 2);

/// One reply to a change feed while it is being built. It collects change notifications up to the request's size limit.
#[derive(Debug)]
pub(super) struct Page {
    notifications: Vec<Notification>,
    bytes_left: usize,
}

/// Starts serving a client's feed request.
pub(crate) fn begin(request: FeedRequest, operations: &mut InFlight, cx: &mut Context<'_>) {
    let is_recreated = match admit(&request, cx) {
        Ok(is_recreated) => is_recreated,
        Err(refusal) => return refuse(&request, refusal, cx),
    };
    if is_recreated {
        // A keyspace from before this term was dropped and created again by a new copy of the same data.
        let (site, name) = (&cx.members.view().site, String::from_utf8_lossy(&request.query.filter.selection.keyspace));
        let is_copied = site.keyspace_id_of(&name).is_some_and(|id| id < site.ballot_base);
        return reject(&request, if is_copied { FeedStatus::Expired } else { FeedStatus::Recreated }, cx);
    }
    if !cx.state.feeds.accept(&request.query.filter, cx.now.instant) {
        return cx.effects.push(Effect::Changes { origin: request.origin, outcome: ChangesOutcome::TooManyWatches });
    }
    let awaits_bound = lacks_bound(cx);
    if awaits_bound {
        cx.raise_bound();
    }
    let position = read_body(request.query.position.clone(), "position").ok();
    let tail = cx.state.feeds.tail();
    let position = match (request.query.filter.start, position) {
        (FeedStart::Now, _) if cx.state.clock_skew.is_ours_off(cx.now) => {
            return refuse(&request, Refusal::ClockSkew, cx);
        }
        (FeedStart::Now, _) if awaits_bound => return cx.state.feeds.insert(request, cx.now.instant),
        (FeedStart::Now, _) => return reply_from_tail(&request, tail.end(), cx),
        (FeedStart::After(_), Some(FeedPosition::Tail(position))) if tail.after(position).is_some() => position,
        (_, Some(FeedPosition::Scan(position))) => return scan::begin(request, Some(position), operations, cx),
        (_, Some(FeedPosition::Tail(_)) | None) => return scan::begin(request, None, operations, cx),
    };
    let is_selected = |(key, _): &(ObjectKey, u64)| request.query.filter.selection.contains(key);
    if tail.after(position).is_some_and(|mut writes| writes.any(is_selected)) {
        reply_from_tail(&request, position, cx);
    } else {
        cx.state.feeds.insert(request, cx.now.instant);
    }
}

/// Checks that this shard can serve the feed request. Returns `Ok(true)` if the keyspace has been dropped and created
/// again since the feed's resume point, and `Ok(false)` otherwise.
pub(super) fn admit(ChangesRequest { principal, query, .. }: &FeedRequest, cx: &Context<'_>) -> Result<bool, Refusal> {
    let (view, filter) = (cx.members.view(), &query.filter);
    if cx.state.is_stopping {
        return Err(Refusal::Stopping);
    }
    // Check the epoch before the keyspace: this node may not know a new keyspace yet, and an unknown keyspace would end
    // the feed.
    if view.epoch < query.epoch {
        return Err(Refusal::EpochTooOld);
    }
    let may_read = view.access.allows(*principal, GuardedAction::Read(&filter.selection.keyspace));
    let keyspace = view.keyspace(&filter.selection.keyspace).filter(|_| may_read).ok_or(Refusal::UnknownKeyspace)?;
    if (query.epoch, filter.node, filter.shard, filter.shards)
        != (view.epoch, view.me, cx.members.shard().0, cx.members.shards())
    {
        return Err(Refusal::EpochTooOld);
    }
    let copies = view.place(&filter.selection.keyspace).map(|(_, copies)| copies).unwrap_or_default();
    if cx.state.local_replica().is_recovering_any(view, |group| group.copies == copies) {
        return Err(Refusal::Unreadable);
    }
    Ok(match filter.start {
        FeedStart::After(resume) => cx.state.feeds.is_recreated(&keyspace.name, resume.watermark.epoch),
        FeedStart::Now | FeedStart::Listing => false,
    })
}

fn durable_bound(cx: &Context<'_>) -> Hlc {
    cx.state.clock.bound()
}

/// True if the shard should persist a new upper bound for its hybrid clock, because the persisted bound is too old.
/// Change feeds are never told a time beyond that bound, so their progress would stall. Always false while the disk
/// accepts no writes.
pub(crate) fn lacks_bound(cx: &Context<'_>) -> bool {
    let is_stale = durable_bound(cx).plus(FEED_WATERMARK_STALE_AFTER) < cx.now.wall;
    is_stale && cx.state.durability.check_append(false).is_ok()
}

/// Returns the time up to which a change feed can consider this shard's changes complete. Every write that arrived by
/// then is already in the log. Returns 0 if this node's clock cannot be trusted.
pub(crate) fn watermark(cx: &mut Context<'_>) -> Hlc {
    cx.state.feeds.on_durable(cx.now.wall, cx.state.durability.durable());
    if cx.state.clock_skew.is_ours_off(cx.now) {
        return Hlc(0);
    }
    let watermark = signed(cx.now.wall.min(durable_bound(cx)), cx.members.own_shard());
    cx.state.feeds.on_watermark_issued(watermark);
    watermark
}

/// True if this shard has issued `watermark`, and its data directory has since been replaced with an older copy.
pub(crate) fn is_undone(watermark: Hlc, cx: &Context<'_>) -> bool {
    is_signed_by(watermark, cx.members.own_shard()) && cx.state.feeds.was_down_at(watermark)
}

/// Replies to the waiting feed requests for which a matching key was just written. Called after each event that the
/// shard handles.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some(ticket) = cx.state.feeds.take_notified() {
        end_wait(ticket, operations, cx);
    }
}

/// Replies to the waiting feed requests whose deadline has passed.
pub(crate) fn end_waits(operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.feeds.forget_old_lag(cx.now.instant);
    while let Some(ticket) = cx.state.feeds.take_due(cx.state.is_stopping, cx.now.instant) {
        end_wait(ticket, operations, cx);
    }
}

fn end_wait(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some((request, position)) = cx.state.feeds.remove(ticket) else { return };
    if cx.state.is_stopping || cx.state.feeds.tail().after(position).is_none() {
        return begin(request, operations, cx);
    }
    reply_from_tail(&request, position, cx);
}

/// Updates the feed state for a new cluster view. The waiting requests belong to an earlier epoch, so they are refused.
pub(crate) fn view_changed(change: &ViewChange<'_>, operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.feeds.on_durable(cx.now.wall, cx.state.durability.durable());
    cx.state.feeds.adopt(change, cx.members.own_vnodes());
    restart_all(operations, cx);
}

/// Tells the change feeds that `vnodes` have received, or will receive, objects that bypass the log, as in a bulk
/// import.
pub(crate) fn filled(vnodes: &[VNode], operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.feeds.on_durable(cx.now.wall, cx.state.durability.durable());
    if cx.state.feeds.on_filled(vnodes, cx.members.view()) {
        restart_all(operations, cx);
    }
}

fn restart_all(operations: &mut InFlight, cx: &mut Context<'_>) {
    for request in cx.state.feeds.remove_all() {
        begin(request, operations, cx);
    }
}

/// Replies to a feed request from the in-memory buffer of recent writes, starting after `position`. The position must
/// be valid.
fn reply_from_tail(request: &FeedRequest, mut position: TailPosition, cx: &mut Context<'_>) {
    let filter = &request.query.filter;
    let tail = cx.state.feeds.tail();
    // Send no keys to a new feed. It reads none until it has a start time for every shard.
    if filter.start == FeedStart::Now {
        position = tail.end();
    }
    let (mut page, mut status) = (Page::new(filter), FeedStatus::Complete);
    for (key, digest) in tail.after(position).into_iter().flatten() {
        if filter.selection.contains(key) && !page.add(key, *digest) {
            status = FeedStatus::Partial;
            break;
        }
        position.writes += 1;
    }
    // The start time that the shard could give this new feed is stale, and might later be refused as expired. Reply
    // `Partial`, so that the client asks again.
    if filter.start == FeedStart::Now && lacks_bound(cx) {
        status = FeedStatus::Partial;
    }
    let (position, watermark) = match status {
        FeedStatus::Complete => (tail.end(), watermark(cx)),
        _ => (position, Hlc(0)),
    };
    page.reply(request, FeedPosition::Tail(position), FeedProgress { status, watermark }, cx);
}

/// Replies that the feed cannot continue, with `status` as the reason.
pub(super) fn reject(request: &FeedRequest, status: FeedStatus, cx: &mut Context<'_>) {
    let position = FeedPosition::Tail(TailPosition { generation: 0, writes: u64::MAX });
    Page::new(&request.query.filter).reply(request, position, FeedProgress { status, watermark: Hlc(0) }, cx);
}

pub(super) fn refuse(request: &FeedRequest, refusal: Refusal, cx: &mut Context<'_>) {
    cx.effects.push(Effect::Changes { origin: request.origin, outcome: ChangesOutcome::Refused(refusal) });
}

impl Page {
    pub(super) fn new(filter: &FeedFilter) -> Page {
        Page { notifications: Vec::new(), bytes_left: (filter.bytes_max as usize).clamp(1, FEED_REPLY_BYTES_MAX) }
    }

    /// Adds a change notification for `key` to this reply. Returns false, and adds nothing, if the reply is already
    /// full.
    pub(super) fn add(&mut self, key: &ObjectKey, digest: u64) -> bool {
        let has_space = 0 < self.bytes_left;
        if has_space {
            self.bytes_left = self.bytes_left.saturating_sub(Notification::cost(key.key()));
            self.notifications.push(Notification { key: key.routed().slice_ref(key.key()), digest });
        }
        has_space
    }

    pub(super) fn reply(
        self,
        request: &FeedRequest,
        position: FeedPosition,
        progress: FeedProgress,
        cx: &mut Context<'_>,
    ) {
        cx.state.feeds.on_reply(request.query.filter.start, progress.status, self.notifications.len(), cx.now);
        let view = cx.members.view();
        let mut bytes = Vec::new();
        position.append(&mut bytes);
        let reply = ChangesReply {
            epoch: view.epoch,
            is_moving: view.is_moving(),
            position: Bytes::from(bytes),
            notifications: self.notifications,
            feed: Some(progress),
        };
        cx.effects.push(Effect::Changes { origin: request.origin, outcome: ChangesOutcome::Reply(Box::new(reply)) });
    }
}
