//! The calls between the members of a standby. Their bodies are binary, and an error is text.

use std::num::NonZeroU16;
use std::time::Instant;

use bytes::Bytes;
use rondo_protocol::causality::Hlc;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::ring::TokenRange;
use rondo_protocol::standby::limits::{PULL_WITHIN, RETRY_PAUSE};
use rondo_protocol::standby::{PullOutcome, PullQuery, PullSelection, StandbyOutcome, StandbyTask};
use rondo_shards::{CallAnswer, CallFailure, Node};

use crate::limits::{CALL_WITHIN, MEMBER_LINK_WITHIN};

/// The numbers are part of the wire format, and follow those of [`crate::jobs::calls::CallKind`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u16)]
pub(crate) enum StandbyCall {
    /// Takes a `MemberReport`, and returns a `KeeperAnswer`.
    Report = 10,
    /// Returns the keeper's own `KeeperAnswer`.
    OwnAnswer = 11,
    /// Returns the byte 1 if the node stores any key, and otherwise 0.
    HasKeys = 12,
    /// Proves that the node runs a version with standbys. The answer is empty.
    CheckVersion = 13,
}

impl StandbyCall {
    pub(super) fn of(kind: u16) -> Option<StandbyCall> {
        [StandbyCall::Report, StandbyCall::OwnAnswer, StandbyCall::HasKeys, StandbyCall::CheckVersion]
            .into_iter()
            .find(|call| *call as u16 == kind)
    }

    /// Calls all `members` at once with an empty body, and returns their answers in the same order.
    pub(crate) fn ask_all(self, node: &Node, members: &[NodeId]) -> Vec<Result<Bytes, String>> {
        self.outcomes(node, members).into_iter().map(body_of).collect()
    }

    /// Like `ask_all`, but repeats the calls for some seconds while a member is unreachable.
    pub(crate) fn ask_all_once_linked(self, node: &Node, members: &[NodeId]) -> Vec<Result<Bytes, String>> {
        let began = Instant::now();
        loop {
            let outcomes = self.outcomes(node, members);
            if !outcomes.contains(&Some(Err(CallFailure::OutOfReach))) || MEMBER_LINK_WITHIN <= began.elapsed() {
                return outcomes.into_iter().map(body_of).collect();
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    fn outcomes(self, node: &Node, members: &[NodeId]) -> Vec<Option<Result<CallAnswer, CallFailure>>> {
        let calls: Vec<_> = members.iter().map(|to| node.call(*to, self as u16, Vec::new(), CALL_WITHIN)).collect();
        calls.into_iter().map(|call| call.recv_timeout(2 * CALL_WITHIN).ok()).collect()
    }
}

pub(super) fn body_of(outcome: Option<Result<CallAnswer, CallFailure>>) -> Result<Bytes, String> {
    match outcome.unwrap_or(Err(CallFailure::NoAnswer)).map_err(|failure| failure.to_string())? {
        CallAnswer { status: 200, body } => Ok(body),
        CallAnswer { status: 501, .. } => {
            Err("it runs a version without standbys: upgrade it to 0.4.0 or later".into())
        }
        CallAnswer { body, .. } => Err(String::from_utf8_lossy(&body).into_owned()),
    }
}

pub(super) fn answer_of(outcome: Result<Vec<u8>, String>) -> CallAnswer {
    match outcome {
        Ok(body) => CallAnswer { status: 200, body: body.into() },
        Err(why) => CallAnswer { status: 503, body: why.into() },
    }
}

/// True if a shard of `node` holds a key, even a deleted one. It blocks while the shards read.
pub(super) fn has_keys(node: &Node, shards: NonZeroU16) -> Result<bool, String> {
    let view = node.view();
    for shard in (0..shards.get()).map(ShardIndex) {
        let mut next = Some(TokenRange::ALL.first);
        while let Some(first) = next {
            let query = PullQuery {
                cluster_id: view.cluster_id,
                epoch: view.epoch,
                node: view.me,
                shard,
                shards,
                tokens: TokenRange { first, ..TokenRange::ALL },
                keyspaces: Vec::new(),
                selection: PullSelection::Marks,
                bytes_max: 0,
                progress: (0, Hlc(0)),
            };
            next = match node.standby_task(shard, StandbyTask::Pull(Box::new(query))).recv_timeout(PULL_WITHIN) {
                Ok(StandbyOutcome::Pulled(PullOutcome::Page(page))) if page.marks.is_empty() => page.next,
                Ok(StandbyOutcome::Pulled(PullOutcome::Page(_))) => return Ok(true),
                Ok(_) | Err(_) => return Err(format!("its shard {} cannot be read at the moment: try again", shard.0)),
            };
        }
    }
    Ok(false)
}
