//! The steps of a pull, and their choice within a slice: which Merkle tree nodes to compare, list, fetch or fill.

use std::collections::BTreeSet;

use super::operation::{Pull, WantedNode};
use crate::limits::{COMPARE_PARTS_MAX, PART_LEVEL_MAX, PART_OBJECTS_MAX, WANTED_OBJECTS, WANTED_PARTS_MAX};
use crate::object::KeyedObject;
use crate::repair::change_scan::ChangeScan;
use crate::repair::messages::{ChangeAsk, Wanted};
use crate::repair::tree_node::{TreeNode, mark_of, place_of};
use crate::ring::{Token, TokenRange, VNodeBits};
use crate::shard_state::context::Context;

pub(super) enum Step {
    Start,
    Survey,
    /// Lists the hashes of the recently written local objects, so that the source replica can skip them.
    Name(Box<ChangeScan>),
    FetchChanges(ChangeAsk),
    Compare {
        parts: Vec<TreeNode>,
        is_slice: bool,
    },
    /// Fetches the objects under these sorted Merkle tree nodes.
    Fetch(Vec<WantedNode>),
    FetchPage(TokenRange),
    Settle,
    /// Ends the pull, which has fetched all pages of its fill. It runs again once the store has placed them.
    Leave,
    /// Ends the pull, so that others can run. The next one continues its pass.
    Yield,
}

/// The finest Merkle tree nodes that contain `tokens`, which are those of one virtual node.
pub(super) fn parts_at(tokens: impl Iterator<Item = Token>, bits: VNodeBits) -> Vec<WantedNode> {
    let places: BTreeSet<u64> = tokens.map(|token| place_of(token, bits, PART_LEVEL_MAX)).collect();
    let wanted = |place| WantedNode { part: TreeNode::at(PART_LEVEL_MAX, place), objects: 1, names_own: false };
    places.into_iter().rev().map(wanted).collect()
}

impl Pull {
    /// The next step within the current slice. `None` if the slice is done.
    pub(super) fn next_of_slice(&mut self, cx: &Context<'_>) -> Option<Step> {
        if let Some(tokens) = self.next_records(cx.members.view().ring.bits()) {
            return Some(Step::FetchPage(tokens));
        }
        // Compare more tree nodes only while few known differences are waiting to be fetched. This bounds the length of
        // both work lists.
        if self.begun.is_none() && self.wanted_nodes.len() < WANTED_PARTS_MAX && !self.parts.is_empty() {
            let mut parts = self.parts.split_off(self.parts.len().saturating_sub(COMPARE_PARTS_MAX));
            parts.sort_by_key(|part| part.span());
            return Some(Step::Compare { parts, is_slice: false });
        }
        let mut wanted_nodes = Vec::new();
        let mut objects = 0;
        while objects < WANTED_OBJECTS
            && wanted_nodes.len() < WANTED_PARTS_MAX
            && let Some(wanted) = self.wanted_nodes.pop()
        {
            objects += wanted.objects;
            wanted_nodes.push(wanted);
        }
        wanted_nodes.sort_by_key(|wanted| wanted.part.span());
        (!wanted_nodes.is_empty()).then_some(Step::Fetch(wanted_nodes))
    }

    /// Builds the request for the objects under the Merkle tree node `part`. It excludes objects whose hash is in
    /// `known`, and objects already received.
    pub(super) fn want(&self, part: TreeNode, mut known: Vec<u64>) -> Wanted {
        if let Some((_, had)) = self.begun.as_ref().filter(|(begun, _)| *begun == part) {
            known.extend(had);
        }
        Wanted { part, known }
    }

    /// Requeues the Merkle tree nodes that the source replica may not have sent in full: the last `left` of the sorted
    /// `wanted_nodes`. Returns false if repair is stuck, because the source announces more objects but sends no new
    /// ones.
    pub(super) fn put_back(
        &mut self,
        mut wanted_nodes: Vec<WantedNode>,
        left: usize,
        objects: &[KeyedObject],
        bits: VNodeBits,
    ) -> bool {
        let done = wanted_nodes.len().saturating_sub(left);
        let begun = self.begun.take();
        let Some(first) = wanted_nodes.get(done).map(|wanted| wanted.part) else { return true };
        // The source reads the tree nodes in order. It has sent some objects of the first unfinished node, and none of
        // the later nodes.
        let mut had = begun.filter(|(part, _)| *part == first).map_or_else(BTreeSet::new, |(_, had)| had);
        let (known, tokens) = (had.len(), first.tokens(self.task.group.vnode, bits));
        let of_first = objects.iter().filter(|keyed| tokens.contains(keyed.key.token()));
        had.extend(of_first.map(|keyed| mark_of(&keyed.key, keyed.object.digest())));
        let is_news = 0 < done || known < had.len() && had.len() <= PART_OBJECTS_MAX;
        self.begun = Some((first, had));
        self.wanted_nodes.extend(wanted_nodes.drain(done..).rev());
        is_news
    }
}
