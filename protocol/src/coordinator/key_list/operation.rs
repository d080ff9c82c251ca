//! The state of one key listing: selects the virtual nodes and replicas of each round, and compares their answers.

use bytes::Bytes;

use crate::coordinator::context::{Context, refused};
use crate::coordinator::plan::{Access, Plan};
use crate::coordinator::replica_set::ReplicaSet;
use crate::coordinator::requester::Requester;
use crate::key_list::KeyCursor;
use crate::key_list::messages::{HeldKeys, KeyAsk};
use crate::limits::KEY_LIST_DOUBTS_MAX;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ring::{ObjectKey, VNode};
use crate::wire::reply::{DataReply, Receipt, Refusal};
use crate::wire::request::RequestOptions;

#[derive(Debug)]
pub(crate) struct KeyList {
    pub(super) requester: Requester,
    pub(super) begun: Instant,
    pub(super) deadline: Instant,
    pub(super) options: RequestOptions,
    pub(super) keyspace: Bytes,
    pub(super) prefix: Bytes,
    pub(super) keys_max: u16,
    /// The listing's progress on the token ring: all keys before this cursor have been collected in `keys`.
    pub(super) position: KeyCursor,
    pub(super) keys: Vec<ObjectKey>,
    /// The number of virtual nodes to list in the next round of requests. It grows with each round, and faster if few
    /// keys are found, because most virtual nodes may be empty.
    pub(super) span: usize,
    pub(super) round: Round,
    /// Nodes that have not answered in time. They are asked only if the others make no quorum.
    pub(super) silent: Vec<NodeId>,
    /// The refusals so far: each entry is a replica and the virtual node whose keys it refused to list.
    pub(super) refusing: Vec<(NodeId, VNode)>,
    /// The reason for the most recent refusal by a replica.
    pub(super) refusal: Refusal,
    /// Nodes whose software version is too old to list keys.
    pub(super) too_old: Vec<NodeId>,
}

/// One round of a key listing: the requests to the replicas of a batch of virtual nodes, and their results.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) epoch: u64,
    pub(super) receipt: Receipt,
    /// The virtual nodes that this round of the key listing covers, in ascending order. Each comes with the number of
    /// its replicas that are asked.
    vnodes: Vec<(VNode, u8)>,
    pub(super) asked: Vec<Asked>,
    /// The position on the token ring at which this round of the key listing ends. `found` holds the keys that the
    /// round has collected before this position.
    pub(super) end: KeyCursor,
    /// True if this round of the key listing stopped before the end of its virtual nodes, so they may hold more keys.
    pub(super) is_cut: bool,
    pub(super) found: Vec<Found>,
    /// The number of outstanding gets in this round of the key listing. Each get checks whether a key exists, because
    /// the replicas disagree about it.
    pub(super) doubts: usize,
}

#[derive(Debug)]
pub(super) struct Asked {
    pub(super) peer: PeerShard,
    pub(super) vnodes: Vec<VNode>,
    pub(super) answer: Option<HeldKeys>,
}

#[derive(Debug)]
pub(super) struct Found {
    pub(super) key: ObjectKey,
    pub(super) exists: bool,
}

impl KeyList {
    /// Selects the next batch of virtual nodes to list, and the replicas to ask for each of them.
    pub(super) fn plan(&mut self, cx: &Context<'_>) -> Result<(), Refusal> {
        let view = cx.members.view();
        let bits = view.ring.bits();
        let begun = u32::from(bits.vnode(self.position.token()).0);
        let own = (begun..bits.count() as u32).map(|vnode| VNode(vnode as u16));
        let mut own = own.filter(|vnode| cx.members.owns_vnode(*vnode));
        self.round = Round { epoch: view.epoch, ..Round::default() };
        for vnode in own.clone().take(self.span) {
            let place = ObjectKey::place(&self.keyspace, bits.tokens(vnode).first).ok_or(Refusal::UnknownKeyspace)?;
            let mut plan = Plan::new(
                place.borrowed(),
                Access::Read,
                self.options,
                self.begun,
                cx.members,
                cx.state.local_replica(),
                cx.now,
            )?;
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
                let own = PeerShard { node, shard: cx.members.shard() };
                let Some(peer) = (if node == view.me { Some(own) } else { cx.members.reach().owner(node, vnode) })
                else {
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
        let (view, quorum, own) = (cx.members.view(), plan.quorum.anew(), plan.me.map(usize::from));
        let nodes = plan.nodes(view);
        let can_answer = |place: &usize| {
            let node = nodes[*place];
            let is_there = if node == view.me { own == Some(*place) } else { cx.members.is_reachable(node, vnode) };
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

    pub(super) fn question(&self, asked: &Asked) -> KeyAsk {
        let (keyspace, prefix) = (self.keyspace.clone(), self.prefix.clone());
        KeyAsk { keyspace, vnodes: asked.vnodes.clone(), from: self.position, prefix, keys_max: self.keys_max }
    }

    pub(super) fn refuse(&self, refusal: Refusal, cx: &mut Context<'_>) {
        let reply = match self.too_old.last() {
            Some(&node) if refusal == Refusal::NotEnoughReplicas => {
                let name =
                    cx.members.view().ring.node(node).map_or_else(|| node.to_string(), |node| node.name.to_string());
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
    pub(super) fn compare(&mut self, position: KeyCursor, cx: &Context<'_>) {
        let bits = cx.members.view().ring.bits();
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
