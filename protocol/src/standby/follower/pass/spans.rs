//! Cuts the tokens of a pass into *spans*, each of which fills about one page of one shard.
//!
//! A page names the token of the next one only when it arrives, so one page after another would cost a round trip each.
//! But tokens are evenly spread. The pages so far give the bytes for each token, and the ring says for which tokens a
//! shard sends objects or marks. So a pass can ask for many spans at once. A span that overflows its page takes a further
//! request, and nothing else depends on the estimate.

use crate::node::NodeId;
use crate::probe;
use crate::ring::{Token, TokenRange, VNode};
use crate::standby::PullPage;
use crate::standby::limits::{MARK_PAGE_BYTES_MIN, PULL_BYTES_MAX, PULL_BYTES_MIN, PULL_ITEMS_MAX};
use crate::view::ClusterView;

/// The size of a mark relative to its object, if that is small.
const MARK_WEIGHT: f64 = 0.125;
/// The part of a page that a span is meant to fill.
const FILLED: f64 = 0.75;
/// The weight that the earlier pages keep with each further one.
const KEPT: f64 = 0.875;

/// The recent pages with objects: their bytes, the objects, and the tokens for which they would have had objects.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PageDensity {
    bytes: f64,
    objects: f64,
    tokens: f64,
}

/// The virtual nodes of one shard within a pass, and what it sends of each.
#[derive(Clone, Copy, Debug)]
pub(super) struct SourceLayout<'a> {
    pub(super) view: &'a ClusterView,
    pub(super) passed_over: &'a [NodeId],
    pub(super) node: NodeId,
    /// Ascending.
    pub(super) vnodes: &'a [VNode],
}

fn width(tokens: TokenRange) -> f64 {
    (tokens.last.0 - tokens.first.0) as f64 + 1.0
}

impl PageDensity {
    /// The density at which `tokens` hold `bytes`.
    pub(super) fn assumed(tokens: TokenRange, bytes: usize) -> PageDensity {
        PageDensity { bytes: bytes as f64, objects: 0.0, tokens: width(tokens) }
    }

    /// Learns from a page of changes that was asked for `tokens`.
    pub(super) fn add(&mut self, page: &PullPage, tokens: TokenRange, layout: SourceLayout<'_>) {
        let last = page.next.map_or(tokens.last, |next| next.max(tokens.first));
        let led = layout.parts(TokenRange { last, ..tokens }).filter(|(_, weight)| MARK_WEIGHT < *weight);
        let tokens: f64 = led.map(|(part, _)| width(part)).sum();
        if tokens == 0.0 {
            return;
        }
        // Small objects fill a page by their number.
        let least = page.objects.len() * (PULL_BYTES_MAX / probe::small(PULL_ITEMS_MAX));
        let bytes = page.objects.iter().map(|keyed| keyed.bytes()).sum::<usize>().max(least);
        self.bytes = self.bytes * KEPT + bytes as f64;
        self.objects = self.objects * KEPT + page.objects.len() as f64;
        self.tokens = self.tokens * KEPT + tokens;
    }

    /// The token up to which the objects from `first` on have about `bytes`.
    pub(super) fn reach(self, first: Token, bytes: usize) -> Token {
        let tokens = if self.bytes == 0.0 { u128::MAX } else { (bytes as f64 / self.per_token()) as u128 };
        Token(first.0.saturating_add(tokens))
    }

    /// The size of the page for a fetch of `count` objects.
    pub(super) fn fetch_bytes(self, count: usize) -> usize {
        let bytes = count as f64 * self.bytes / self.objects.max(1.0) / FILLED;
        (bytes as usize).clamp(PULL_BYTES_MIN, PULL_BYTES_MAX)
    }

    fn per_token(self) -> f64 {
        if self.bytes == 0.0 { 0.0 } else { self.bytes / self.tokens }
    }
}

impl SourceLayout<'_> {
    /// The span at the start of `tokens` that fits into a page of `page_bytes`. It has no replicated tokens after
    /// `reach`, which is not before its start.
    pub(super) fn span(self, tokens: TokenRange, reach: Token, page_bytes: usize, density: PageDensity) -> TokenRange {
        let mut bytes_left = page_bytes as f64 * FILLED;
        for (part, weight) in self.parts(tokens) {
            if reach < part.first {
                return TokenRange { last: Token(part.first.0 - 1), ..tokens };
            }
            let per_token = density.per_token() * weight;
            let fitting = if per_token == 0.0 { u128::MAX } else { (bytes_left / per_token) as u128 };
            let last = Token(part.first.0.saturating_add(fitting)).min(reach);
            if last < part.last {
                return TokenRange { last, ..tokens };
            }
            bytes_left -= width(part) * per_token;
        }
        tokens
    }

    /// The size of the page to ask for `tokens`.
    pub(super) fn page_bytes(self, tokens: TokenRange, density: PageDensity) -> usize {
        let (mut bytes, mut bytes_min) = (0.0, MARK_PAGE_BYTES_MIN);
        for (part, weight) in self.parts(tokens) {
            bytes += width(part) * weight * density.per_token() / FILLED;
            bytes_min = if MARK_WEIGHT < weight { PULL_BYTES_MIN } else { bytes_min };
        }
        (bytes as usize).clamp(bytes_min, PULL_BYTES_MAX)
    }

    /// The parts of `tokens` that the shard replicates, each with the size of its pages relative to the objects.
    fn parts(self, tokens: TokenRange) -> impl Iterator<Item = (TokenRange, f64)> {
        let ring = &self.view.ring;
        let replicas = self.view.copies().map(|copies| usize::from(copies.most())).max().unwrap_or(0);
        let begun = self.vnodes.partition_point(|vnode| *vnode < ring.vnode(tokens.first));
        let parts = self.vnodes[begun..]
            .iter()
            .map_while(move |vnode| Some((*vnode, ring.bits().tokens(*vnode).intersection(tokens)?)));
        parts.filter_map(move |(vnode, part)| {
            let nodes = ring.preference_list(vnode);
            let is_lead = nodes.iter().find(|node| !self.passed_over.contains(node)) == Some(&self.node);
            let is_replica = nodes.iter().take(replicas).any(|node| *node == self.node);
            (is_lead || is_replica).then_some((part, if is_lead { 1.0 } else { MARK_WEIGHT }))
        })
    }
}
