//! The wounded ranges and damaged keys of a shard, and the results of the pulls that repair them.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::DAMAGED_KEYS_MAX;
use crate::node::NodeId;
use crate::ring::{ObjectKey, Token, TokenRange, VNode, VNodeBits};

/// The token ranges in which this replica may have lost data. Covers only vnodes that have other replicas.
#[derive(Debug, Default)]
pub(crate) struct Wounds {
    pub(super) ranges: BTreeMap<VNode, Vec<TokenRange>>,
    /// The wounded vnodes that have lost more than single records. A damaged record still hides the older ones of its key,
    /// and its repair writes a new one. So cursors stay valid in the other vnodes, here and at the other replicas.
    pub(super) wide: BTreeSet<VNode>,
    /// For each wounded vnode, the results of the repair pulls since the loss.
    pub(super) heard: BTreeMap<VNode, Heard>,
    /// The ranges that were repaired from a replica that had lost data too. They may still lack writes: a write that
    /// was stored on only these two replicas may have been lost on both.
    pub(super) uncertain: BTreeMap<VNode, Vec<TokenRange>>,
    /// The keys of damaged objects in the store. If repair brings no replacement for such an object, it is removed.
    pub(super) damaged: BTreeSet<ObjectKey>,
    /// The losses that the store has on record. Those of keys without another replica stay there until an operator
    /// accepts them.
    pub(crate) recorded: Vec<TokenRange>,
}

/// The combined results of the repair sessions that restore a vnode after a data loss.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Heard {
    /// True if one of the replicas that the vnode was pulled from had lost data too.
    pub(super) is_doubtful: bool,
    /// True if some replica has objects in the vnode. If none has, as in a new cluster, then nothing was lost.
    pub(super) has_objects: bool,
}

/// A virtual node with a wounded range: a token range in which this replica may have lost data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wounded {
    pub vnode: VNode,
    /// The replicas that the vnode must still be pulled from before this replica serves the wounded range again.
    pub waits_for: Vec<NodeId>,
}

impl Wounds {
    /// True if the token is in a wounded range. The check is fast when there are no such ranges.
    #[inline]
    pub(crate) fn covers(&self, vnode: VNode, token: Token) -> bool {
        !self.ranges.is_empty()
            && self.ranges.get(&vnode).is_some_and(|ranges| ranges.iter().any(|range| range.contains(token)))
    }

    /// True if the vnode has a wounded range.
    pub(crate) fn touch(&self, vnode: VNode) -> bool {
        self.ranges.contains_key(&vnode)
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns the vnodes that have wounded ranges.
    pub(crate) fn vnodes(&self) -> impl ExactSizeIterator<Item = VNode> {
        self.ranges.keys().copied()
    }

    /// Returns the ranges that may still lack writes after repair, because the source replica had lost data too. Covers
    /// the repairs since startup.
    pub(crate) fn uncertain(&self) -> &BTreeMap<VNode, Vec<TokenRange>> {
        &self.uncertain
    }

    /// Records the result of a repair session for `vnode`. Does nothing unless the vnode has lost data.
    pub(crate) fn on_pulled(&mut self, vnode: VNode, is_whole: bool, has_objects: bool) {
        if self.touch(vnode) {
            let heard = self.heard.entry(vnode).or_default();
            heard.is_doubtful |= !is_whole;
            heard.has_objects |= has_objects;
        }
    }

    /// True if the vnode has lost more than single records.
    pub(crate) fn is_wide(&self, vnode: VNode) -> bool {
        self.wide.contains(&vnode)
    }

    /// True if one more damaged record of `vnode` can be repaired on its own.
    pub(crate) fn takes_record(&self, vnode: VNode) -> bool {
        self.damaged.len() < DAMAGED_KEYS_MAX && self.ranges.get(&vnode).is_none_or(|all| all.len() < DAMAGED_KEYS_MAX)
    }

    /// Marks the range `part` of `vnode` as wounded. The vnode must have other replicas.
    pub(crate) fn add(&mut self, vnode: VNode, part: TokenRange, is_record: bool) {
        let ranges = self.ranges.entry(vnode).or_default();
        if !ranges.contains(&part) {
            ranges.push(part);
        }
        self.wide.extend((!is_record).then_some(vnode));
        // Discard the results of earlier pulls, because the new data loss requires a new pull from every replica.
        self.heard.insert(vnode, Heard { has_objects: is_record, ..Heard::default() });
    }

    /// Adds the `tokens` that `vnode` still lacks to its wounds. If it lacks no others, the rest is repaired, except the
    /// damaged objects that have no replacement yet.
    pub(super) fn narrow(&mut self, vnode: VNode, (tokens, is_all): (Vec<Token>, bool), bits: VNodeBits) {
        let Some(ranges) = self.ranges.get_mut(&vnode) else { return };
        let mut tokens: BTreeSet<Token> = tokens.into_iter().collect();
        if is_all {
            ranges.clear();
            tokens.extend(self.damaged.iter().map(ObjectKey::token).filter(|token| bits.vnode(*token) == vnode));
        }
        for known in ranges.iter().filter(|range| range.first == range.last) {
            tokens.remove(&known.first);
        }
        ranges.extend(tokens.into_iter().map(TokenRange::single));
    }

    /// True if all of `range` is already marked as having lost data. The range must lie within one vnode.
    pub(crate) fn cover(&self, bits: VNodeBits, range: &TokenRange) -> bool {
        let known = self.ranges.get(&bits.vnode(range.first)).into_iter().flatten();
        known.into_iter().any(|known| known.first <= range.first && range.last <= known.last)
    }

    /// Returns the tokens of the corrupt objects in `vnode`. Each corrupt object is tracked as a lost range of a single
    /// token.
    pub(crate) fn single_tokens(&self, vnode: VNode) -> impl Iterator<Item = Token> {
        let ranges = self.ranges.get(&vnode).into_iter().flatten();
        ranges.filter(|range| range.first == range.last).map(|range| range.first)
    }

    pub(crate) fn is_damaged(&self, key: &ObjectKey) -> bool {
        self.damaged.contains(key)
    }

    /// Removes `key` from the damaged keys, because a write has replaced its object.
    #[inline]
    pub(crate) fn replace(&mut self, key: &ObjectKey) {
        if !self.damaged.is_empty() {
            self.damaged.remove(key);
        }
    }

    /// Divides the wounds among the parts of their virtual nodes, which have gained `split` bits and now have `bits`.
    pub(crate) fn split(&mut self, split: u8, bits: VNodeBits) {
        let divide = |(whole, ranges): (VNode, Vec<TokenRange>)| {
            let within = move |part| ranges.iter().filter_map(|range| range.intersection(bits.tokens(part))).collect();
            let parts = whole.parts(split).map(move |part| (part, within(part)));
            parts.filter(|(_, ranges): &(VNode, Vec<TokenRange>)| !ranges.is_empty())
        };
        self.ranges = core::mem::take(&mut self.ranges).into_iter().flat_map(divide).collect();
        self.uncertain = core::mem::take(&mut self.uncertain).into_iter().flat_map(divide).collect();
        let heard = core::mem::take(&mut self.heard).into_iter();
        self.heard = heard.flat_map(|(whole, heard)| whole.parts(split).map(move |part| (part, heard))).collect();
        let wide = core::mem::take(&mut self.wide).into_iter().flat_map(|whole| whole.parts(split));
        self.wide = wide.filter(|part| self.ranges.contains_key(part)).collect();
    }

    /// Keeps a vnode's lost ranges only if `owe` returns true for it. `owe` must tell whether the vnode has other
    /// replicas; without them, the loss cannot be repaired. It also gets the result of [`Wounds::is_wide`].
    ///
    /// A damaged key without a wound is forgotten. This node may become its replica again, and must then take the damage
    /// for news, and not remove the key as repaired.
    pub(crate) fn keep(&mut self, bits: VNodeBits, mut owe: impl FnMut(VNode, bool) -> bool) {
        self.ranges.retain(|vnode, _| owe(*vnode, self.wide.contains(vnode)));
        self.damaged.retain(|key| self.ranges.contains_key(&bits.vnode(key.token())));
        self.wide.retain(|vnode| self.ranges.contains_key(vnode));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_halves_of_a_split_virtual_node_keep_the_kind_of_its_wound() {
        let [before, after] = [2, 3].map(|bits| VNodeBits::new(bits).expect("few"));
        let mut wounds = Wounds::default();
        wounds.add(VNode(1), before.tokens(VNode(1)), false);
        wounds.add(VNode(2), TokenRange::single(before.tokens(VNode(2)).last), true);
        wounds.split(1, after);
        let kinds: Vec<_> = wounds.vnodes().map(|vnode| (vnode.0, wounds.is_wide(vnode))).collect();
        assert_eq!(kinds, [(2, true), (3, true), (5, false)]);
    }
}
