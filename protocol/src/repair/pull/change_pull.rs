//! The progress of a pass by cursor through its virtual node.

use std::collections::VecDeque;

use crate::repair::change_scan::ChangeScan;
use crate::repair::cursors::{Naming, PullPosition};
use crate::repair::messages::{ChangeAsk, ChangePreview};
use crate::repair::scheduler::Milestone;
use crate::ring::{Token, TokenRange};
use crate::shard_state::context::Context;

#[derive(Debug)]
pub(super) struct ChangePull {
    /// The position for the first tokens of `rest`.
    pub(super) position: PullPosition,
    /// The later positions, each with the token from which it applies.
    milestones: VecDeque<Milestone>,
    /// The token range that is still to be fetched; `None` at the end of the pass.
    rest: Option<TokenRange>,
    /// The recently written local objects, which the source replica need not send, as (token, hash) pairs. The list
    /// covers the tokens from the start of `rest` through the second element.
    named: Option<(Vec<(Token, u64)>, Token)>,
    /// The latest preview of the source.
    pub(super) preview: Option<ChangePreview>,
    has_advanced: bool,
}

impl ChangePull {
    pub(super) fn new(position: PullPosition, milestones: &[Milestone], tokens: TokenRange) -> ChangePull {
        let milestones = milestones.iter().copied().collect();
        let mut pull =
            ChangePull { position, milestones, rest: Some(tokens), named: None, preview: None, has_advanced: false };
        pull.pass_milestones();
        pull
    }

    fn pass_milestones(&mut self) {
        while let Some((&Milestone { first, reached }, rest)) = self.milestones.front().zip(self.rest)
            && first <= rest.first
        {
            self.position = reached;
            self.milestones.pop_front();
        }
    }

    pub(super) fn rest(&self) -> Option<TokenRange> {
        self.rest
    }

    /// Creates a scan that collects the hashes of the next recently written local objects. `None` if the next request
    /// needs no scan.
    pub(super) fn naming(&mut self, cx: &Context<'_>) -> Option<ChangeScan> {
        if self.named.is_some() {
            return None;
        }
        let mut rest = self.rest?;
        rest.last = self.milestones.front().map_or(rest.last, |next| Token(next.first.0 - 1));
        let Naming::After(own) = self.position.naming else {
            self.named = Some((Vec::new(), rest.last));
            return None;
        };
        let mut scan = ChangeScan::naming(own, rest, cx.now.instant);
        if let Some(preview) = self.preview.as_ref().filter(|preview| rest.first <= preview.last) {
            scan.follow(preview);
        }
        Some(scan)
    }

    pub(super) fn set_names(&mut self, scan: ChangeScan) {
        self.named = Some(scan.into_names());
    }

    /// Builds the next request, with the hashes of recently written local objects. Returns `None` if a scan must collect
    /// those first.
    pub(super) fn ask(&self, bytes_max: u32) -> Option<ChangeAsk> {
        let ((marks, last), rest) = self.named.as_ref().zip(self.rest)?;
        let known = marks.iter().filter(|(token, _)| rest.first <= *token).map(|(_, mark)| *mark).collect();
        let tokens = TokenRange { last: *last, ..rest };
        Some(ChangeAsk { cursor: self.position.cursor, tokens, known, bytes_max: Some(bytes_max) })
    }

    /// The tokens of the last request whose objects the source has too, given the `matches` of its answer.
    pub(super) fn matched_tokens(&self, matches: &[u8]) -> Vec<Token> {
        let Some(((marks, _), rest)) = self.named.as_ref().zip(self.rest) else { return Vec::new() };
        let is_set = |index: usize| matches.get(index / 8).is_some_and(|byte| byte & (1 << (index % 8)) != 0);
        let named: Vec<_> =
            marks.iter().map(|(token, _)| *token).filter(|token| rest.first <= *token).enumerate().collect();
        // Keys may share a token.
        let by_token = named.chunk_by(|one, other| one.1 == other.1);
        by_token.filter(|keys| keys.iter().all(|(index, _)| is_set(*index))).map(|keys| keys[0].1).collect()
    }

    /// Shrinks the token range still to be fetched, after an answer. `next` is the token at which the answer stopped,
    /// or `None` if it was complete. Returns false if the answer has made no progress.
    pub(super) fn advance(&mut self, next: Option<Token>) -> bool {
        let Some((&(_, last), rest)) = self.named.as_ref().zip(self.rest.as_mut()) else { return false };
        match next {
            Some(next) if rest.first < next && next <= last => rest.first = next,
            Some(_) => return false,
            None if last == rest.last => self.rest = None,
            None => (rest.first, self.named) = (Token(last.0 + 1), None),
        }
        self.pass_milestones();
        self.has_advanced = true;
        true
    }

    /// True if an answer has arrived since the last call.
    pub(super) fn take_advance(&mut self) -> bool {
        core::mem::take(&mut self.has_advanced)
    }
}
