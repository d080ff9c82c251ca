//! The state of one key listing: selects the replicas of its virtual nodes, and compares their answers.

use bytes::Bytes;

use crate::coordinator::plan::{Access, Plan};
use crate::coordinator::requester::Requester;
use crate::key_list::KeyCursor;
use crate::key_list::messages::{HeldKeys, KeyAsk};
use crate::limits::{KEY_LIST_BYTES_MAX, KEY_LIST_CONTINUED_WITHIN, KEY_LIST_DOUBTS_MAX, KEY_LIST_VNODES_MAX};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ring::replica_set::ReplicaSet;
use crate::ring::{ObjectKey, Token, VNode, VNodeBits};
use crate::shard_state::context::{Context, refused};
use crate::wire::reply::{Receipt, Refusal};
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
    /// The start of the listing.
    pub(super) position: KeyCursor,
    /// A token of its last virtual node, which may belong to another shard.
    pub(super) upto: Token,
    pub(super) round: Round,
    /// Nodes that have not answered in time. They are asked only if the others make no quorum.
    pub(super) silent: Vec<NodeId>,
    /// The refusals so far: each entry is a replica and the virtual node whose keys it refused to list.
    pub(super) refusing: Vec<(NodeId, VNode)>,
    /// The reason for the most recent refusal by a replica.
    pub(super) refusal: Refusal,
}

/// One attempt of a key listing: the requests to the selected replicas, and their results.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) epoch: u64,
    pub(super) receipt: Receipt,
    /// The virtual nodes that this round of the key listing covers, in ascending order. Each comes with the number of
    /// its replicas that are asked.
    vnodes: Vec<(VNode, u8)>,
    pub(super) asked: Vec<Asked>,
    /// True if each replica has answered, and some are awaited again for their rest.
    pub(super) is_continued: bool,
    /// The position before which `found` has all keys; the end-of-listing cursor if it has all that were requested.
    pub(super) end: KeyCursor,
    pub(super) found: Vec<Found>,
    /// The number of outstanding gets in this round of the key listing. Each get checks whether a key exists, because
    /// the replicas disagree about it.
    pub(super) doubts: usize,
}

#[derive(Debug)]
pub(super) struct Asked {
    pub(super) peer: PeerShard,
    pub(super) vnodes: Vec<VNode>,
    pub(super) is_awaited: bool,
    /// Its answers so far. `held.next` is the position from which it is asked.
    held: HeldKeys,
}

#[derive(Debug)]
pub(super) struct Found {
    pub(super) key: ObjectKey,
    pub(super) exists: bool,
}

impl KeyList {
    /// Selects the replicas to ask for each virtual node. The round ends before a virtual node without a quorum.
    pub(super) fn plan(&mut self, cx: &Context<'_>) -> Result<(), Refusal> {
        let view = cx.members.view();
        let bits = view.ring.bits();
        let vnodes = (bits.vnode(self.position.token()).0..=bits.vnode(self.upto).0).map(VNode);
        self.round = Round { epoch: view.epoch, ..Round::default() };
        for vnode in vnodes.filter(|vnode| cx.members.owns_vnode(*vnode)) {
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
            if !plan.quorum.anew().suffice(asked) || self.round.vnodes.len() == KEY_LIST_VNODES_MAX {
                if self.round.vnodes.is_empty() {
                    return Err(self.refusal);
                }
                self.round.end = KeyCursor::at(place.token());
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
                    None => {
                        let held = HeldKeys { keys: Vec::new(), next: self.position };
                        self.round.asked.push(Asked { peer, vnodes: vec![vnode], is_awaited: true, held });
                    }
                }
            }
        }
        Ok(())
    }

    /// Marks the replicas that have stopped early as awaited again, unless the reply must end at one of them anyway.
    /// Returns false if none is to be asked. A stop in the last virtual node wastes no work of other replicas or shards.
    pub(super) fn plan_rest(&mut self, cx: &Context<'_>) -> bool {
        let bits = cx.members.view().ring.bits();
        let is_full = |asked: &Asked| {
            let bytes: usize = asked.held.keys.iter().map(|held| held.key.routed().len()).sum();
            usize::from(self.keys_max) <= asked.held.keys.len() || KEY_LIST_BYTES_MAX <= bytes
        };
        let is_late = KEY_LIST_CONTINUED_WITHIN.min((self.deadline - self.begun) / 2) <= cx.now.instant - self.begun;
        if is_late || self.round.asked.iter().any(is_full) {
            return false;
        }
        for asked in &mut self.round.asked {
            asked.is_awaited = !asked.held.next.is_end() && bits.vnode(asked.held.next.token()) < bits.vnode(self.upto);
        }
        self.round.is_continued = self.round.asked.iter().any(|asked| asked.is_awaited);
        self.round.is_continued
    }

    /// Selects the fewest available replicas of `vnode` that form a read quorum. This node comes first, and then those
    /// that are asked for earlier virtual nodes: they read longer ranges, for fewer messages.
    fn replicas(&self, vnode: VNode, plan: &Plan, cx: &Context<'_>) -> ReplicaSet {
        let (view, quorum, own) = (cx.members.view(), plan.quorum.anew(), plan.me.map(usize::from));
        let nodes = plan.nodes(view);
        let can_answer = |place: &usize| {
            let node = nodes[*place];
            let is_there = if node == view.me { own == Some(*place) } else { cx.members.is_reachable(node, vnode) };
            is_there && !self.silent.contains(&node) && !self.refusing.contains(&(node, vnode))
        };
        let mut asked = ReplicaSet::NONE;
        let is_asked = |place: &usize| self.round.asked.iter().any(|asked| asked.peer.node == nodes[*place]);
        let preferred = own.into_iter().chain(quorum.replicas().places().filter(is_asked));
        for place in preferred.chain(quorum.replicas().places()).filter(can_answer) {
            if quorum.wanted(asked).has(place) {
                asked.set(place);
            }
        }
        asked
    }

    pub(super) fn question(&self, asked: &Asked) -> KeyAsk {
        let (keyspace, prefix) = (self.keyspace.clone(), self.prefix.clone());
        let keys_max = usize::from(self.keys_max).saturating_sub(asked.held.keys.len()) as u16;
        KeyAsk { keyspace, vnodes: asked.vnodes.clone(), from: asked.held.next, prefix, keys_max }
    }

    pub(super) fn refuse(&self, refusal: Refusal, cx: &mut Context<'_>) {
        cx.answer_after(self.begun, None, self.requester, refused(refusal));
    }
}

impl Asked {
    /// Adds an answer of the replica, and removes the virtual nodes that it has listed completely.
    pub(super) fn add(&mut self, HeldKeys { keys, next }: HeldKeys, bits: VNodeBits) {
        self.vnodes.retain(|vnode| !next.is_end() && bits.vnode(next.token()) <= *vnode);
        self.held.keys.extend(keys);
        self.held.next = if self.vnodes.is_empty() { KeyCursor::START } else { next };
        self.is_awaited = false;
    }
}

impl Round {
    /// Merges the key lists that the replicas have returned. A key exists if every asked replica reports a live value
    /// for it. Any other listed key must be checked with a get.
    pub(super) fn compare(&mut self, position: KeyCursor, cx: &Context<'_>) {
        let bits = cx.members.view().ring.bits();
        let answers = || self.asked.iter().map(|asked| &asked.held);
        let cut = answers().map(|answer| answer.next).filter(|next| !next.is_end()).min();
        let cut = if is_planted(Planted::ListSkipsKeys) { None } else { cut };
        self.end = cut.unwrap_or(self.end);
        let mut held: Vec<_> = answers().flat_map(|answer| &answer.keys).collect();
        held.retain(|held| self.end.is_end() || held.key.token() < self.end.token());
        held.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        let copies = |vnode| {
            self.vnodes.binary_search_by_key(&vnode, |(known, _)| *known).map_or(0, |index| self.vnodes[index].1)
        };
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
            self.end = cut;
        }
        self.found = found;
    }
}
