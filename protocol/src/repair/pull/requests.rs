//! Chooses the next request of an anti-entropy repair session: which Merkle tree nodes to compare, list, fetch or
//! import in bulk.

use std::collections::BTreeSet;

use super::operation::{Opening, Pull, PullStage};
use crate::coordinator::context::Context;
use crate::limits::{
    COMPARE_PARTS_MAX, MERGED_OBJECTS_MAX, PART_LEVEL_MAX, PART_OBJECTS_MAX, WANTED_OBJECTS, WANTED_PARTS_MAX,
};
use crate::object::KeyedObject;
use crate::repair::change_scan::ChangeScan;
use crate::repair::messages::{ChangeAsk, Wanted};
use crate::repair::tree_node::{NodeDigest, TreeNode, mark_of, place_of};
use crate::ring::{Token, TokenRange, VNodeBits};

/// A Merkle tree node whose objects are to be fetched.
#[derive(Clone, Copy, Debug)]
pub(super) struct WantedNode {
    pub(super) part: TreeNode,
    /// The estimated number of objects under the tree node.
    pub(super) objects: u32,
    /// If true, the request for this tree node includes the hashes of the local objects, so that the source replica can
    /// skip them.
    pub(super) names_own: bool,
}

pub(super) enum Step {
    Start,
    Survey,
    /// Lists the hashes of the recently written local objects, so that the source replica can skip them.
    Name(ChangeScan),
    FetchChanges(ChangeAsk),
    Compare(Vec<TreeNode>),
    /// Asks only the source for its digests.
    Describe(Vec<TreeNode>),
    List(Vec<TreeNode>),
    /// Fetches the objects under these Merkle tree nodes. The `u16` is the maximum number of objects in the answer.
    Fetch(Vec<Wanted>, u16),
    FetchPage(TokenRange),
    /// Fetches a page from a source of a version before 6.
    FetchRecords(TokenRange),
    Settle,
    /// Ends the repair session, which has fetched all data for a bulk import. It runs again once the store has written
    /// that data.
    Leave,
}

/// The finest Merkle tree nodes that contain `tokens`, which are those of one virtual node.
pub(super) fn parts_at(tokens: impl Iterator<Item = Token>, bits: VNodeBits) -> Vec<WantedNode> {
    let places: BTreeSet<u64> = tokens.map(|token| place_of(token, bits, PART_LEVEL_MAX)).collect();
    let wanted = |place| WantedNode { part: TreeNode::at(PART_LEVEL_MAX, place), objects: 1, names_own: false };
    places.into_iter().rev().map(wanted).collect()
}

impl Pull {
    /// `has_filled` is true if the pull has begun a fill.
    pub(super) fn next(&mut self, has_filled: bool, cx: &Context<'_>) -> Step {
        match self.opening {
            Opening::Start => {
                self.stage = PullStage::Starting;
                return Step::Start;
            }
            Opening::Survey => {
                self.opening = Opening::Done;
                self.stage = PullStage::Surveying;
                return Step::Survey;
            }
            Opening::Unneeded | Opening::Done => {}
        }
        if let Some(changes) = &self.changes {
            let Some(ask) = changes.ask() else {
                self.stage = PullStage::Naming;
                return Step::Name(changes.naming(cx));
            };
            self.stage = PullStage::FetchingChanges { first: ask.tokens.first };
            return Step::FetchChanges(ask);
        }
        if let Some(tokens) = self.next_records(cx.members.view().ring.bits()) {
            self.stage = PullStage::FetchingRecords;
            return if self.has_pages { Step::FetchPage(tokens) } else { Step::FetchRecords(tokens) };
        }
        if self.wanted_nodes.is_empty() {
            // These come before a comparison, whose parts they would overlap.
            self.is_fetching_hidden = !self.hidden.is_empty();
            self.wanted_nodes = core::mem::take(&mut self.hidden);
        }
        // Compare more tree nodes only while few known differences are waiting to be fetched. This bounds the length of
        // both work lists.
        let may_look = self.begun.is_none() && !self.is_fetching_hidden && self.wanted_nodes.len() < WANTED_PARTS_MAX;
        if may_look && !self.parts.is_empty() {
            let rest = self.parts.len().saturating_sub(COMPARE_PARTS_MAX);
            let mut parts = self.parts.split_off(rest);
            parts.sort_by_key(|part| part.span());
            let own = self.blind_max.map(|_| vec![NodeDigest::default(); parts.len()]);
            self.stage = PullStage::Comparing { parts: parts.clone(), own, theirs: None };
            return if self.blind_max.is_some() { Step::Describe(parts) } else { Step::Compare(parts) };
        }
        if self.wanted_nodes.is_empty() && !has_filled {
            // Fetch the tree nodes with corrupt objects last and on their own, because they may overlap other requested
            // tree nodes.
            self.wanted_nodes = core::mem::take(&mut self.damaged);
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
        if wanted_nodes.is_empty() {
            self.stage = PullStage::Settling;
            return if has_filled { Step::Leave } else { Step::Settle };
        }
        wanted_nodes.sort_by_key(|wanted| wanted.part.span());
        let named: Vec<TreeNode> =
            wanted_nodes.iter().filter(|wanted| wanted.names_own).map(|wanted| wanted.part).collect();
        if named.is_empty() {
            let wanted = wanted_nodes.iter().map(|wanted| self.want(wanted.part, Vec::new())).collect();
            self.stage = PullStage::Fetching { wanted_nodes };
            return Step::Fetch(wanted, MERGED_OBJECTS_MAX);
        }
        self.stage = PullStage::Listing { wanted_nodes };
        Step::List(named)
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
