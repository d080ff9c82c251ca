//! Lists the keys of this shard's virtual nodes between two positions on the token ring.
//!
//! ```text
//!  ╭─╮ a replica has stopped at its limit of entries: it is asked for the rest
//!  │ ▼
//! asking ──each asked replica has answered──► reading keys on which they differ ──► replied
//!  │ ▲
//!  ╰─╯ a replica refuses or does not answer: another one is asked
//! ```
//! The reply ends where the first replica has stopped, and the keys of the others beyond that are read again for the
//! next page. Asking that replica for the rest saves their work.
//!
//! For each virtual node, the listing asks as many replicas as a get would. A key exists if all of them hold it. Any
//! other key may be in the middle of a write or delete, so a get decides whether it exists.

pub(crate) mod operation;

use bytes::Bytes;

use super::plan::Plan;
use super::requester::Requester;
use crate::key_list::messages::{KeyAnswer, KeyAsk};
use crate::key_list::scan::KeyAsker;
use crate::key_list::{KeyCursor, replica};
use crate::limits::KEY_LIST_SILENT_AFTER;
use crate::node::PeerShard;
use crate::operations::in_flight::{InFlight, Operation};
use crate::ring::ObjectKey;
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::{DataReply, Refusal};
use crate::wire::request::DataRequest;
use operation::{Asked, KeyList, Round};

/// Starts coordinating a key listing whose quorum and deadline are already determined.
pub(super) fn start(
    requester: Requester,
    (from, upto, prefix, keys_max): (&ObjectKey, KeyCursor, Bytes, u16),
    plan: &Plan,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let list = KeyList {
        requester,
        begun: cx.now.instant,
        deadline: plan.deadline,
        options: plan.options,
        keyspace: Bytes::copy_from_slice(from.keyspace()),
        prefix,
        keys_max,
        position: KeyCursor::at(from.token()),
        upto: upto.token(),
        round: Round::default(),
        silent: Vec::new(),
        refusing: Vec::new(),
        refusal: Refusal::NotEnoughReplicas,
    };
    ask(Box::new(list), operations, cx);
}

/// Selects the replicas, and asks them from the start of the listing.
fn ask(mut list: Box<KeyList>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let planned = list.plan(cx).or_else(|_| {
        list.silent.clear();
        list.plan(cx)
    });
    if let Err(refusal) = planned {
        return list.refuse(refusal, cx);
    }
    send_questions(list, operations, cx);
}

/// Sends a request to each awaited replica. The requests have a new ticket, so late answers to earlier ones are ignored.
fn send_questions(list: Box<KeyList>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let awaited = list.round.asked.iter().filter(|asked| asked.is_awaited);
    let asks: Vec<(PeerShard, KeyAsk)> = awaited.map(|asked| (asked.peer, list.question(asked))).collect();
    let wake = list.deadline.min(cx.now.instant + KEY_LIST_SILENT_AFTER);
    let ticket = operations.insert(Operation::KeyList(list), Some(wake));
    for (peer, ask) in asks {
        if peer.node == cx.members.view().me {
            replica::begin(KeyAsker::Own(ticket), ask, operations, cx);
        } else {
            cx.send_back(peer, PeerMessage::ListKeys { ticket, ask: ask.into() });
        }
    }
}

fn take(ticket: Ticket, operations: &mut InFlight) -> Option<Box<KeyList>> {
    let Some(Operation::KeyList(_)) = operations.get_mut(ticket) else { return None };
    match operations.remove(ticket) {
        Some(Operation::KeyList(list)) => Some(list),
        Some(_) | None => None,
    }
}

/// Handles a replica's answer to a key listing request.
pub(crate) fn on_answer(
    ticket: Ticket,
    (from, epoch): (PeerShard, u64),
    answer: KeyAnswer,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some(Operation::KeyList(list)) = operations.get_mut(ticket) else {
        cx.state.request_counters.late_answers += 1;
        return;
    };
    let is_asked = |asked: &&mut Asked| asked.peer == from && asked.is_awaited;
    let Some(asked) = list.round.asked.iter_mut().find(is_asked) else { return };
    let answer = if epoch == list.round.epoch { answer } else { KeyAnswer::Refused(Refusal::EpochTooOld) };
    match answer {
        KeyAnswer::Held(held) => asked.add(held, cx.members.view().ring.bits()),
        KeyAnswer::Refused(refusal) => {
            let refused = asked.vnodes.first().map(|vnode| (from.node, *vnode));
            list.refusing.extend(refused);
            list.refusal = refusal;
            return on_failed_replica(ticket, operations, cx);
        }
    }
    if list.round.asked.iter().any(|asked| asked.is_awaited) {
        return;
    }
    if !list.plan_rest(cx) {
        return compare(ticket, operations, cx);
    }
    if let Some(list) = take(ticket, operations) {
        send_questions(list, operations, cx);
    }
}

/// Handles an awaited replica that will not answer. If each replica has answered before, the listing keeps that progress
/// and ends there. Otherwise it selects the replicas again.
fn on_failed_replica(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyList(list)) = operations.get_mut(ticket) else { return };
    if !list.round.is_continued {
        return ask_again(ticket, operations, cx);
    }
    compare(ticket, operations, cx);
}

fn ask_again(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(list) = take(ticket, operations) {
        ask(list, operations, cx);
    }
}

/// Compares the replicas' key lists, and starts a get for each key on which they differ.
fn compare(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyList(list)) = operations.get_mut(ticket) else { return };
    list.round.is_continued = false;
    list.round.asked.iter_mut().for_each(|asked| asked.is_awaited = false);
    list.round.compare(list.position, cx);
    let doubts = list.round.found.iter().enumerate().filter(|(_, found)| !found.exists);
    let doubts: Vec<(usize, ObjectKey)> = doubts.map(|(place, found)| (place, found.key.clone())).collect();
    list.round.doubts = doubts.len();
    let (options, deadline) = (list.options, list.deadline);
    operations.wake_at(ticket, deadline);
    if doubts.is_empty() {
        return conclude(ticket, operations, cx);
    }
    for (place, key) in doubts {
        let requester = Requester::KeyList { ticket, place: place as u32 };
        super::begin(requester, cx.now.instant, DataRequest::Get { key, options }, operations, cx);
    }
}

/// Handles the reply to a get that checks whether a listed key exists. Such a get runs when the replicas disagree about
/// the key.
fn decide(ticket: Ticket, place: u32, reply: &DataReply, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyList(list)) = operations.get_mut(ticket) else { return };
    let Some(found) = list.round.found.get_mut(place as usize) else { return };
    match reply {
        DataReply::Found { .. } => found.exists = true,
        DataReply::Refused { refusal, .. } => {
            let refusal = *refusal;
            if let Some(list) = take(ticket, operations) {
                list.refuse(refusal, cx);
            }
            return;
        }
        _ => {}
    }
    list.round.doubts -= 1;
    if list.round.doubts == 0 {
        conclude(ticket, operations, cx);
    }
}

/// Replies with the keys that exist.
fn conclude(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(mut list) = take(ticket, operations) else { return };
    let Round { end, found, receipt, .. } = core::mem::take(&mut list.round);
    let keys = found.into_iter().filter(|found| found.exists).map(|found| found.key).collect();
    cx.answer_after(list.begun, None, list.requester, DataReply::Keys { receipt, keys, next: end });
}

/// Handles a timeout of a key listing. Repeats the current requests without the replicas that have not answered. If no
/// other replica can take their place, waits for them until the deadline.
pub(crate) fn woken(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyList(list)) = operations.get_mut(ticket) else { return };
    let deadline = list.deadline;
    if deadline <= cx.now.instant {
        list.refuse(list.refusal, cx);
        return drop(operations.remove(ticket));
    }
    if list.round.is_continued {
        return on_failed_replica(ticket, operations, cx);
    }
    let round = core::mem::take(&mut list.round);
    list.silent.extend(round.asked.iter().filter(|asked| asked.is_awaited).map(|asked| asked.peer.node));
    if list.plan(cx).is_ok() {
        return ask_again(ticket, operations, cx);
    }
    list.round = round;
    operations.wake_at(ticket, deadline);
}

/// Handles the loss of the link to `peer`. If the key listing is still waiting for that peer's answer, the listing asks
/// another replica instead.
pub(crate) fn link_down(ticket: Ticket, peer: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyList(list)) = operations.get_mut(ticket) else { return };
    if list.round.asked.iter().any(|asked| asked.peer == peer && asked.is_awaited) {
        on_failed_replica(ticket, operations, cx);
    }
}

/// Restarts the current round of a key listing if the topology epoch has changed.
pub(crate) fn view_changed(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(Operation::KeyList(list)) = operations.get_mut(ticket)
        && list.round.epoch != cx.members.epoch()
    {
        ask_again(ticket, operations, cx);
    }
}

/// Delivers the answers that this shard has queued for the key listings that it coordinates: its own key lists, and the
/// replies to the listings' gets. Returns false if nothing was queued.
#[inline]
pub(crate) fn finish_event(operations: &mut InFlight, cx: &mut Context<'_>) -> bool {
    let has_answers = !(cx.state.key_answers.is_empty() && cx.state.key_gets.is_empty());
    if has_answers {
        handle_own_answers(operations, cx);
    }
    has_answers
}

#[inline(never)]
fn handle_own_answers(operations: &mut InFlight, cx: &mut Context<'_>) {
    let (answers, gets) = (core::mem::take(&mut cx.state.key_answers), core::mem::take(&mut cx.state.key_gets));
    let own = cx.members.own_shard();
    let epoch = cx.members.epoch();
    answers.into_iter().for_each(|(ticket, answer)| on_answer(ticket, (own, epoch), answer, operations, cx));
    gets.into_iter().for_each(|(ticket, place, reply)| decide(ticket, place, &reply, operations, cx));
}
