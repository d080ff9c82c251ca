//! Lists the keys of this shard's virtual nodes, starting at a given position on the token ring.
//!
//! ```text
//!  ╭───────────────more virtual nodes, if there were few keys───────────────╮
//!  ▼                                                                        │
//! asking ──each asked replica has answered──► reading keys on which they differ ──► replied
//!  │ ▲
//!  ╰─╯ a replica refuses or does not answer: another one is asked
//! ```
//! The listing works in rounds, each of which covers a batch of virtual nodes. If a round finds too few keys, the next
//! one continues with further virtual nodes.
//!
//! For each virtual node, the listing asks as many replicas as a get would. A key exists if all of them hold it. Any
//! other key may be in the middle of a write or delete, so a get decides whether it exists.

use bytes::Bytes;

use super::Requester;
use super::context::{Context, refused};
use super::in_flight::{InFlight, Operation};
use super::plan::{Access, Plan};
use super::replica_set::ReplicaSet;
use crate::key_list::KeyCursor;
use crate::key_list::replica::{self, HeldKeys, KeyAnswer, KeyAsk, KeyAsker};
use crate::limits::{
    KEY_LIST_BYTES_MAX, KEY_LIST_DOUBTS_MAX, KEY_LIST_SILENT_AFTER, KEY_LIST_VNODES_MAX, KEY_LIST_WITHIN,
};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ring::{ObjectKey, VNode, shard_of};
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;
use crate::wire::reply::{DataReply, Receipt, Refusal};
use crate::wire::request::{DataRequest, RequestOptions};

#[derive(Debug)]
pub(crate) struct KeyList {
    requester: Requester,
    begun: Instant,
    deadline: Instant,
    options: RequestOptions,
    keyspace: Bytes,
    prefix: Bytes,
    keys_max: u16,
    /// The listing's progress on the token ring: all keys before this cursor have been collected in `keys`.
    position: KeyCursor,
    keys: Vec<ObjectKey>,
    /// The number of virtual nodes to list in the next round of requests. It grows with each round, and faster if few
    /// keys are found, because most virtual nodes may be empty.
    span: usize,
    round: Round,
    /// Nodes that have not answered in time. They are asked only if the others make no quorum.
    silent: Vec<NodeId>,
    /// The refusals so far: each entry is a replica and the virtual node whose keys it refused to list.
    refusing: Vec<(NodeId, VNode)>,
    /// The reason for the most recent refusal by a replica.
    refusal: Refusal,
    /// Nodes whose software version is too old to list keys.
    too_old: Vec<NodeId>,
}

/// One round of a key listing: the requests to the replicas of a batch of virtual nodes, and their results.
#[derive(Debug, Default)]
struct Round {
    epoch: u64,
    receipt: Receipt,
    /// The virtual nodes that this round of the key listing covers, in ascending order. Each comes with the number of
    /// its replicas that are asked.
    vnodes: Vec<(VNode, u8)>,
    asked: Vec<Asked>,
    /// The position on the token ring at which this round of the key listing ends. `found` holds the keys that the
    /// round has collected before this position.
    end: KeyCursor,
    /// True if this round of the key listing stopped before the end of its virtual nodes, so they may hold more keys.
    is_cut: bool,
    found: Vec<Found>,
    /// The number of outstanding gets in this round of the key listing. Each get checks whether a key exists, because
    /// the replicas disagree about it.
    doubts: usize,
}

#[derive(Debug)]
struct Asked {
    peer: PeerShard,
    vnodes: Vec<VNode>,
    answer: Option<HeldKeys>,
}

#[derive(Debug)]
struct Found {
    key: ObjectKey,
    exists: bool,
}

/// Starts coordinating a key listing whose quorum and deadline are already determined.
pub(super) fn start(
    requester: Requester,
    (from, prefix, keys_max): (&ObjectKey, Bytes, u16),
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
        keys: Vec::new(),
        span: 1,
        round: Round::default(),
        silent: Vec::new(),
        refusing: Vec::new(),
        refusal: Refusal::NotEnoughReplicas,
        too_old: Vec::new(),
    };
    ask(Box::new(list), operations, cx);
}

/// Starts a round of key listing requests to replicas. Each round has a new ticket (operation ID), so late answers to
/// earlier rounds are ignored.
fn ask(mut list: Box<KeyList>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let planned = list.plan(cx).or_else(|_| {
        list.silent.clear();
        list.plan(cx)
    });
    if let Err(refusal) = planned {
        return list.refuse(refusal, cx);
    }
    let asks: Vec<(PeerShard, KeyAsk)> =
        list.round.asked.iter().map(|asked| (asked.peer, list.question(asked))).collect();
    let wake = list.deadline.min(cx.now.instant + KEY_LIST_SILENT_AFTER);
    let ticket = operations.insert(Operation::KeyList(list), Some(wake));
    for (peer, ask) in asks {
        if peer.node == cx.state.view.me {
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
        cx.state.stats.late_answers += 1;
        return;
    };
    let is_asked = |asked: &&mut Asked| asked.peer == from && asked.answer.is_none();
    let Some(asked) = list.round.asked.iter_mut().find(is_asked) else { return };
    let answer = if epoch == list.round.epoch { answer } else { KeyAnswer::Refused(Refusal::EpochTooOld) };
    match answer {
        KeyAnswer::Held(held) => asked.answer = Some(held),
        KeyAnswer::Refused(refusal) => {
            let refused = asked.vnodes.first().map(|vnode| (from.node, *vnode));
            list.refusing.extend(refused);
            list.refusal = refusal;
            return ask_again(ticket, operations, cx);
        }
    }
    if list.round.asked.iter().all(|asked| asked.answer.is_some()) {
        compare(ticket, operations, cx);
    }
}

fn ask_again(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(list) = take(ticket, operations) {
        ask(list, operations, cx);
    }
}

/// Compares the replicas' key lists, and starts a get for each key on which they differ.
fn compare(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::KeyList(list)) = operations.get_mut(ticket) else { return };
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

/// Finishes a round of the key listing: either replies to the client, or starts a round for the next virtual nodes.
fn conclude(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(mut list) = take(ticket, operations) else { return };
    let Round { end, is_cut, found, receipt, .. } = core::mem::take(&mut list.round);
    list.keys.extend(found.into_iter().filter(|found| found.exists).map(|found| found.key));
    list.position = end;
    let bytes: usize = list.keys.iter().map(|key| key.routed().len()).sum();
    let is_full = usize::from(list.keys_max) <= list.keys.len() || KEY_LIST_BYTES_MAX <= bytes;
    let is_late = KEY_LIST_WITHIN <= cx.now.instant - list.begun;
    if !end.is_end() && !is_cut && !is_full && !is_late {
        let growth = if list.keys.len() < usize::from(list.keys_max) / 8 { 8 } else { 2 };
        list.span = (growth * list.span).min(KEY_LIST_VNODES_MAX);
        return ask(list, operations, cx);
    }
    let reply = DataReply::Keys { receipt, keys: core::mem::take(&mut list.keys), next: end };
    cx.answer_after(list.begun, None, list.requester, reply);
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
    let round = core::mem::take(&mut list.round);
    list.silent.extend(round.asked.iter().filter(|asked| asked.answer.is_none()).map(|asked| asked.peer.node));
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
    if list.round.asked.iter().any(|asked| asked.peer == peer && asked.answer.is_none()) {
        ask_again(ticket, operations, cx);
    }
}

/// Handles a `peer` whose software is too old to list keys: repeats the listing's current requests without that node.
pub(crate) fn peer_too_old(ticket: Ticket, peer: PeerShard, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(mut list) = take(ticket, operations) else { return };
    list.too_old.push(peer.node);
    ask(list, operations, cx);
}

/// Restarts the current round of a key listing if the topology epoch has changed.
pub(crate) fn view_changed(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    if let Some(Operation::KeyList(list)) = operations.get_mut(ticket)
        && list.round.epoch != cx.state.view.epoch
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
    let own = PeerShard { node: cx.state.view.me, shard: cx.state.index };
    let epoch = cx.state.view.epoch;
    answers.into_iter().for_each(|(ticket, answer)| on_answer(ticket, (own, epoch), answer, operations, cx));
    gets.into_iter().for_each(|(ticket, place, reply)| decide(ticket, place, &reply, operations, cx));
}

impl KeyList {
    /// Selects the next batch of virtual nodes to list, and the replicas to ask for each of them.
    fn plan(&mut self, cx: &Context<'_>) -> Result<(), Refusal> {
        let (state, view) = (&*cx.state, &cx.state.view);
        let bits = view.ring.bits();
        let begun = u32::from(bits.vnode(self.position.token()).0);
        let own = (begun..bits.count() as u32).map(|vnode| VNode(vnode as u16));
        let mut own = own.filter(|vnode| shard_of(*vnode, state.shards) == state.index);
        self.round = Round { epoch: view.epoch, ..Round::default() };
        for vnode in own.clone().take(self.span) {
            let place = ObjectKey::place(&self.keyspace, bits.tokens(vnode).first).ok_or(Refusal::UnknownKeyspace)?;
            let mut plan = Plan::new(place.borrowed(), Access::Read, self.options, self.begun, state, cx.now)?;
            let asked = self.replicas(vnode, &plan, cx);
            if !plan.quorum.anew().suffice(asked) {
                if self.round.vnodes.is_empty() {
                    return Err(self.refusal);
                }
                break;
            }
            self.round.vnodes.push((vnode, asked.count()));
            asked.places().for_each(|place| plan.quorum.record_answer(place));
            self.round.receipt = plan.receipt();
            for place in asked.places() {
                let node = plan.nodes(view)[place];
                let own = PeerShard { node, shard: state.index };
                let Some(peer) = (if node == view.me { Some(own) } else { state.reach.owner(node, vnode) }) else {
                    continue;
                };
                match self.round.asked.iter_mut().find(|asked| asked.peer == peer) {
                    Some(asked) => asked.vnodes.push(vnode),
                    None => self.round.asked.push(Asked { peer, vnodes: vec![vnode], answer: None }),
                }
            }
        }
        let last = self.round.vnodes.last().map(|(vnode, _)| *vnode);
        let has_more = own.next_back() != last;
        let behind = last.filter(|_| has_more).map(|last| KeyCursor::behind(bits.tokens(last).last));
        self.round.end = behind.unwrap_or(KeyCursor::START);
        Ok(())
    }

    /// Selects the fewest available replicas of `vnode` that form a read quorum, this node first.
    fn replicas(&self, vnode: VNode, plan: &Plan, cx: &Context<'_>) -> ReplicaSet {
        let (view, quorum, own) = (&cx.state.view, plan.quorum.anew(), plan.me.map(usize::from));
        let nodes = plan.nodes(view);
        let can_answer = |place: &usize| {
            let node = nodes[*place];
            let is_there = if node == view.me { own == Some(*place) } else { cx.state.is_reachable(node, vnode) };
            let is_passed_over = self.silent.contains(&node) || self.too_old.contains(&node);
            is_there && !is_passed_over && !self.refusing.contains(&(node, vnode))
        };
        let mut asked = ReplicaSet::NONE;
        for place in own.into_iter().chain(quorum.replicas().places()).filter(can_answer) {
            if quorum.wanted(asked).has(place) {
                asked.set(place);
            }
        }
        asked
    }

    fn question(&self, asked: &Asked) -> KeyAsk {
        let (keyspace, prefix) = (self.keyspace.clone(), self.prefix.clone());
        KeyAsk { keyspace, vnodes: asked.vnodes.clone(), from: self.position, prefix, keys_max: self.keys_max }
    }

    fn refuse(&self, refusal: Refusal, cx: &mut Context<'_>) {
        let reply = match self.too_old.last() {
            Some(&node) if refusal == Refusal::NotEnoughReplicas => {
                let name = cx.state.view.ring.node(node).map_or_else(|| node.to_string(), |node| node.name.to_string());
                DataReply::PeerTooOld { name: name.into() }
            }
            _ => refused(refusal),
        };
        cx.answer_after(self.begun, None, self.requester, reply);
    }
}

impl Round {
    /// Merges the key lists that the replicas have returned. A key exists if every asked replica reports a live value
    /// for it. Any other listed key must be checked with a get.
    fn compare(&mut self, position: KeyCursor, cx: &Context<'_>) {
        let bits = cx.state.view.ring.bits();
        let answers = || self.asked.iter().filter_map(|asked| asked.answer.as_ref());
        let cut = answers().map(|answer| answer.next).filter(|next| !next.is_end()).min();
        let cut = cut.filter(|_| !is_planted(Planted::ListSkipsKeys));
        (self.end, self.is_cut) = (cut.unwrap_or(self.end), cut.is_some());
        let mut held: Vec<_> = answers().flat_map(|answer| &answer.keys).collect();
        held.retain(|held| self.end.is_end() || held.key.token() < self.end.token());
        held.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        let copies = |vnode| self.vnodes.iter().find(|(known, _)| *known == vnode).map_or(0, |(_, copies)| *copies);
        let same = held.chunk_by(|one, other| one.key == other.key);
        let found = same.map(|same| {
            let is_everywhere = same.len() == usize::from(copies(bits.vnode(same[0].key.token())));
            Found { key: same[0].key.clone(), exists: is_everywhere && same.iter().all(|held| held.is_sure) }
        });
        let mut found: Vec<Found> = found.collect();
        let too_many = found.iter().filter(|found| !found.exists).nth(KEY_LIST_DOUBTS_MAX);
        let cut = too_many.map(|found| KeyCursor::at(found.key.token())).filter(|cut| position < *cut);
        if let Some(cut) = cut {
            found.retain(|found| found.key.token() < cut.token());
            (self.end, self.is_cut) = (cut, true);
        }
        self.found = found;
    }
}
