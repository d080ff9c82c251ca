//! The progress of an incremental pull through its virtual node.

use crate::coordinator::context::Context;
use crate::repair::change_scan::ChangeScan;
use crate::repair::messages::ChangeAsk;
use crate::repair::scheduler::PullPosition;
use crate::ring::{Token, TokenRange};

/// The progress of an incremental repair through the token range of one virtual node.
#[derive(Debug)]
pub(super) struct ChangePull {
    pub(super) position: PullPosition,
    /// The token range that is still to be fetched.
    rest: TokenRange,
    /// The recently written local objects, which the source replica need not send, as (token, hash) pairs. The list
    /// covers the tokens from the start of `rest` through the second element.
    named: Option<(Vec<(Token, u64)>, Token)>,
}

impl ChangePull {
    pub(super) fn new(position: PullPosition, tokens: TokenRange) -> ChangePull {
        ChangePull { position, rest: tokens, named: None }
    }

    /// Builds the next incremental repair request. The request includes the hashes of recently written local objects.
    /// Returns `None` if a scan must collect those hashes first.
    pub(super) fn ask(&self) -> Option<ChangeAsk> {
        let (marks, last) = self.named.as_ref()?;
        let known = marks.iter().filter(|(token, _)| self.rest.first <= *token).map(|(_, mark)| *mark).collect();
        Some(ChangeAsk { cursor: self.position.cursor, tokens: TokenRange { last: *last, ..self.rest }, known })
    }

    /// Creates a scan that collects the hashes of recently written local objects. Incremental repair requests include
    /// them, so that the source replica can skip those objects.
    pub(super) fn naming(&self, cx: &Context<'_>) -> ChangeScan {
        ChangeScan::naming(self.position.own, self.rest, cx.now.instant)
    }

    pub(super) fn set_names(&mut self, scan: ChangeScan) {
        self.named = Some(scan.into_names());
    }

    /// Shrinks the token range still to be fetched, after an answer. `next` is the token at which the answer stopped,
    /// or `None` if it was complete. Returns whether any tokens remain, or `None` if the answer made no progress.
    pub(super) fn advance(&mut self, next: Option<Token>) -> Option<bool> {
        let (_, last) = *self.named.as_ref()?;
        match next {
            Some(next) if self.rest.first < next && next <= last => self.rest.first = next,
            Some(_) => return None,
            None if last == self.rest.last => return Some(false),
            None => (self.rest.first, self.named) = (Token(last.0 + 1), None),
        }
        Some(true)
    }
}
