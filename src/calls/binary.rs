//! Sends the calls whose bodies are binary, and encodes their answers. An error is text.

use std::time::Instant;

use bytes::Bytes;
use rondo_protocol::node::NodeId;
use rondo_protocol::standby::limits::RETRY_PAUSE;
use rondo_shards::{CallAnswer, CallFailure, Node};

use super::CallKind;
use crate::limits::{CALL_WITHIN, MEMBER_LINK_WITHIN};

/// Calls all `members` at once with an empty body, and returns their answers in the same order.
pub(crate) fn ask_all(node: &Node, kind: CallKind, members: &[NodeId]) -> Vec<Result<Bytes, String>> {
    outcomes(node, kind, members).into_iter().map(body_of).collect()
}

/// Like `ask_all`, but repeats the calls for some seconds while a member is unreachable.
pub(crate) fn ask_all_once_linked(node: &Node, kind: CallKind, members: &[NodeId]) -> Vec<Result<Bytes, String>> {
    let began = Instant::now();
    loop {
        let outcomes = outcomes(node, kind, members);
        if !outcomes.contains(&Some(Err(CallFailure::OutOfReach))) || MEMBER_LINK_WITHIN <= began.elapsed() {
            return outcomes.into_iter().map(body_of).collect();
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

fn outcomes(node: &Node, kind: CallKind, members: &[NodeId]) -> Vec<Option<Result<CallAnswer, CallFailure>>> {
    let calls: Vec<_> = members.iter().map(|to| node.call(*to, kind as u16, Vec::new(), CALL_WITHIN)).collect();
    calls.into_iter().map(|call| call.recv_timeout(2 * CALL_WITHIN).ok()).collect()
}

pub(crate) fn body_of(outcome: Option<Result<CallAnswer, CallFailure>>) -> Result<Bytes, String> {
    match outcome.unwrap_or(Err(CallFailure::NoAnswer)).map_err(|failure| failure.to_string())? {
        CallAnswer { status: 200, body } => Ok(body),
        CallAnswer { body, .. } => Err(String::from_utf8_lossy(&body).into_owned()),
    }
}

pub(crate) fn answer_of(outcome: Result<Vec<u8>, String>) -> CallAnswer {
    match outcome {
        Ok(body) => CallAnswer { status: 200, body: body.into() },
        Err(why) => CallAnswer { status: 503, body: why.into() },
    }
}
