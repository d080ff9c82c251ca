//! Checks the messages of peers, and passes each to its operation.

use crate::coordinator::{forward, key_list, register};
use crate::effect::Effect;
use crate::event::LoadResult;
use crate::key_list::messages::KeyAnswer;
use crate::key_list::replica as held_keys;
use crate::key_list::scan::KeyAsker;
use crate::leases::state::Grant;
use crate::limits::{
    COMPARE_PARTS_MAX, FILL_DICTIONARIES_MAX, LEASE_GROUPS_MAX, LIST_ITEMS_MAX, NAMED_CHANGES, WANTED_PARTS_MAX,
};
use crate::node::PeerShard;
use crate::operations::answers;
use crate::operations::in_flight::InFlight;
use crate::register::acceptor;
use crate::register::voting::{Ask, Asker};
use crate::repair::read_repair;
use crate::replica::peer_request::PeerRequest;
use crate::ring::{TokenRange, VNode, VNodeBits};
use crate::shard_state::context::Context;
use crate::standby::operation::BatchSender;
use crate::wire::peer::{PeerMessage, Stamp};
use crate::wire::reply::Refusal;
use crate::{coordinator, leases, repair, replica, rollback, standby};

pub(super) fn on_message(
    (from, stamp): (PeerShard, Stamp),
    message: PeerMessage,
    known: Option<LoadResult>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if let PeerMessage::Alive { echo: Some(echo) } = message {
        cx.state.clock_skew.on_round_trip(from.node, (echo, stamp.wall), cx.now.instant);
    }
    if stamp.epoch != cx.members.epoch() {
        if cx.members.epoch() < stamp.epoch {
            cx.state.first_contact.on_later_epoch(from, stamp.epoch);
        }
        if refuse_by_epoch((from, stamp.epoch), &message, cx) {
            return;
        }
    } else if cx.state.first_contact.is_awaited() {
        coordinator::confirm_topology(operations, cx);
    }
    if is_valid(from, &message, cx) {
        cx.state.late.on_received(from, &message, cx.now.instant);
        cx.state.flow.windows.on_received(from, &message, cx.now.instant);
        deliver(from, stamp.epoch, (message, known), operations, cx);
    }
}

/// Refuses a message of another epoch if it names virtual nodes by number, which a split changes. Returns true if so.
#[cold]
fn refuse_by_epoch((from, epoch): (PeerShard, u64), message: &PeerMessage, cx: &mut Context<'_>) -> bool {
    let refusal = Refusal::EpochTooOld;
    let answer = match *message {
        PeerMessage::Compare { ticket, .. }
        | PeerMessage::Want { ticket, .. }
        | PeerMessage::WantChanges { ticket, .. }
        | PeerMessage::WantStart { ticket, .. }
        | PeerMessage::WantScanStatus { ticket, .. }
        | PeerMessage::WantPage { ticket, .. } => PeerMessage::PullRefused { ticket, refusal },
        PeerMessage::CopyBatch { ticket, .. } => PeerMessage::Replicated { ticket, outcome: Err(refusal) },
        PeerMessage::ListKeys { ticket, .. } => PeerMessage::KeysListed { ticket, answer: KeyAnswer::Refused(refusal) },
        // The holder offers its hints again.
        PeerMessage::HintsHeld { .. } | PeerMessage::HintsTaken { .. } => return true,
        _ => return false,
    };
    cx.state.replica_counters.epoch_refused += u64::from(epoch < cx.members.epoch());
    cx.state.late.on_received(from, message, cx.now.instant);
    cx.send_back(from, answer);
    true
}

/// Checks that a peer's message concerns this shard's virtual nodes and is within the protocol's limits. If not,
/// disconnects the peer and returns false.
fn is_valid(from: PeerShard, message: &PeerMessage, cx: &mut Context<'_>) -> bool {
    let ring = &cx.members.view().ring;
    let vnode = message.vnode(ring);
    let exists = vnode.is_none_or(|vnode| usize::from(vnode.0) < ring.bits().count());
    let is_sound = exists && is_within_limits(message, ring.bits());
    // A sound message reaches the wrong shard if its sender has assumed another number of shards.
    let is_valid = is_sound && vnode.is_none_or(|vnode| cx.members.owns_vnode(vnode));
    if !is_valid {
        cx.state.replica_counters.invalid_messages += u64::from(!is_sound);
        cx.effects.push(Effect::Disconnect { peer: from });
    }
    is_valid
}

/// True if a repair request is within the protocol's limits, which bound the memory of its answer.
fn is_within_limits(message: &PeerMessage, bits: VNodeBits) -> bool {
    let is_part_of = |vnode: VNode, TokenRange { first, last }| {
        first <= last && bits.vnode(first) == vnode && bits.vnode(last) == vnode
    };
    match message {
        PeerMessage::WantChanges { group, ask, .. } => {
            is_part_of(group.vnode, ask.tokens) && ask.known.len() <= NAMED_CHANGES
        }
        PeerMessage::WantPage { group, ask, .. } => {
            is_part_of(group.vnode, ask.tokens) && ask.dictionaries.len() <= FILL_DICTIONARIES_MAX
        }
        PeerMessage::Lease { hinted, .. } => hinted.len() <= LEASE_GROUPS_MAX && hinted.is_sorted(),
        PeerMessage::Compare { parts, .. } => parts.len() <= COMPARE_PARTS_MAX,
        PeerMessage::Want { wanted, .. } => {
            let known: usize = wanted.iter().map(|wanted| wanted.known.len()).sum();
            wanted.len() <= WANTED_PARTS_MAX && known <= LIST_ITEMS_MAX
        }
        _ => true,
    }
}

fn deliver(
    peer: PeerShard,
    epoch: u64,
    (message, known): (PeerMessage, Option<LoadResult>),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let question = |ticket| PeerRequest { peer, ticket, epoch };
    match message {
        PeerMessage::Replicate { ticket, key, object, terms } => {
            replica::replicate((question(ticket), terms), key, (object, known), operations, cx);
        }
        PeerMessage::WriteConflict { ticket, seen } => {
            answers::conflict(ticket, (peer, epoch), &seen, operations, cx);
        }
        PeerMessage::CopyBatch { ticket, group, is_first, objects } => {
            standby::receive::begin(BatchSender::Peer(question(ticket)), (group, is_first), objects, operations, cx);
        }
        // The driver answers a fetch whose cursor covers the key unless it is checked, and removes any other cursor.
        PeerMessage::Fetch { ticket, key, digest_only, cover, deadline } => {
            let is_covered = cover.is_some_and(|cover| cover.is_checked);
            replica::fetch(question(ticket), &key, (digest_only, is_covered), deadline, operations, cx);
        }
        PeerMessage::Forward { ticket, request } => {
            coordinator::forwarded_request(question(ticket), *request, operations, cx);
        }
        PeerMessage::Replicated { ticket, outcome } => {
            answers::replicated(ticket, (peer, epoch), outcome, operations, cx)
        }
        PeerMessage::Fetched { ticket, answer, doubt } => {
            if let Some(doubt) = doubt {
                answers::doubted(ticket, peer, doubt, operations, cx);
            }
            answers::fetched(ticket, (peer, epoch), answer, operations, cx);
        }
        PeerMessage::Forwarded { ticket, reply } => forward::answered(ticket, peer, reply, operations, cx),
        PeerMessage::Stopping => {
            cx.state.late.on_stopping(peer, cx.now.instant);
            cx.send_back(peer, PeerMessage::StoppingNoted);
        }
        PeerMessage::KnownBounds { announced, received } => {
            rollback::on_known_bounds(peer, (&announced, received), operations, cx);
        }
        PeerMessage::Bound { bound } => cx.state.rollback.on_bound(peer, bound),
        PeerMessage::WantLease { asked_at } => leases::grant(peer, asked_at, cx),
        PeerMessage::Lease { asked_at, absences, hinted, is_complete } => {
            let grant = Grant { asked_at, absences, hinted: is_complete.then_some(hinted) };
            leases::on_lease((peer, epoch), grant, operations, cx);
        }
        PeerMessage::StoppingNoted => cx.state.stop_notice.forget(peer),
        PeerMessage::RegRead { ticket, key, is_whole, deadline } => {
            acceptor::read(question(ticket), key, is_whole, deadline, operations, cx);
        }
        PeerMessage::RegPrepare { ticket, key, ballot, adds_nothing } => {
            acceptor::begin(Asker::Peer(question(ticket)), key, Ask::Prepare { ballot, adds_nothing }, operations, cx);
        }
        PeerMessage::RegAccept { ticket, key, record } => {
            acceptor::begin(Asker::Peer(question(ticket)), key, Ask::Accept(record), operations, cx);
        }
        PeerMessage::RegVote { ticket, vote } => register::on_answer(ticket, (peer.node, epoch), vote, operations, cx),
        PeerMessage::ListKeys { ticket, ask } => {
            held_keys::begin(KeyAsker::Peer(question(ticket)), *ask, operations, cx);
        }
        PeerMessage::KeysListed { ticket, answer } => {
            key_list::on_answer(ticket, (peer, epoch), answer, operations, cx)
        }
        PeerMessage::Stale { key, holder } => read_repair::on_stale(key, (holder, epoch), operations, cx),
        message => repair::peer_messages::deliver(peer, epoch, message, operations, cx),
    }
}
