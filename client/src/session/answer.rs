//! The replies and errors that a session returns to its I/O driver.

use core::time::Duration;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use rondo_wire::message::{DataAnswer, DecodeError, EncodeError, ErrorCode, ErrorReply, KeysReply};
use rondo_wire::ring::RingError;
use rondo_wire::watch::{ChangesReply, WatchedAnswer};

use crate::error::Error;
use crate::outcome::{Change, Context, Get, Outcome, Written};
use crate::routing::Routing;

/// One completed request.
#[derive(Debug)]
pub struct Completed<T> {
    /// The value that the caller passed with the request to recognise its reply.
    pub tag: T,
    /// The server's reply.
    pub answer: Answer,
}

/// A decoded reply, by kind of request.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The reply to a single-key request. Refusals and unknown outcomes are errors.
    Data(Result<Outcome, Error>),
    /// The reply to a batch: one result per item, in order.
    Batch(Vec<Result<Outcome, Error>>),
    /// The reply to a ping.
    Pong,
    /// The reply to a topology request.
    Topology(Box<Routing>),
    /// The server did not understand this request; the connection stays open.
    NotUnderstood(ErrorReply),
}

/// Any decoded reply, including a reply to a watch request. The public [`Answer`] enum cannot get a variant for watch
/// replies, because existing programs match it exhaustively.
#[derive(Debug)]
pub(crate) enum AnyAnswer {
    Public(Answer),
    Watch(WatchReply),
}

/// The successful reply to a watch request.
#[derive(Debug)]
pub(crate) enum WatchReply {
    Changes(ChangesReply),
    Read(Box<WatchedAnswer>),
}

/// Why a request could not be encoded for sending. Nothing was appended to the output buffer. Each variant returns the
/// caller's request tag, `T`.
#[derive(Debug, PartialEq, Eq)]
pub enum NotEncoded<T> {
    /// The limit of requests in flight is reached. Retry after a reply has arrived.
    Full(T),
    /// The handshake is not done, or the connection has failed.
    NotOpen(T),
    /// The request exceeds the maximum frame size. A retry cannot succeed.
    TooLong(T, EncodeError),
}

/// A fatal error of a session. Close the connection; all requests in flight are lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The received bytes are not a valid message.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The topology does not describe a valid ring.
    #[error("the cluster topology that the server sent is not a valid ring: {0}")]
    Ring(#[from] RingError),
    /// The server closed the connection with an error, or its cluster is too old ([`ErrorCode::Version`]).
    #[error("the server ended the connection: {reason}")]
    Rejected {
        /// The server's error code.
        code: ErrorCode,
        /// The server's error message.
        reason: String,
    },
    /// The server sent a reply whose id matches no request in flight.
    #[error("received a response to unknown request {id}")]
    Unasked {
        /// The request id in the reply.
        id: u32,
    },
    /// The kind of a reply does not match its request.
    #[error("the response type does not match request {id}")]
    OtherKind {
        /// The request id.
        id: u32,
    },
    /// The first reply was not `HELLO_REPLY`, or a second `HELLO_REPLY` arrived.
    #[error("invalid handshake")]
    Handshake,
}

/// Wraps a page of keys as the outcome of a get: see [`super::Session::keys`].
pub(super) fn outcome_of_keys(KeysReply { receipt, next, keys }: KeysReply) -> Outcome {
    let context = Context::from_bytes(next.to_string());
    Outcome::Get(Get { values: keys, context, expires_at: None, receipt })
}

/// Converts the server's reply to a single-key request into an `Outcome` or an error.
pub(crate) fn outcome_of(answer: DataAnswer) -> Result<Outcome, Error> {
    let context = |bytes: Bytes| Context::from_bytes(bytes);
    match answer {
        DataAnswer::Found { receipt, context: seen, values, expires_at } => {
            let expires_at = expires_at.map(|at| UNIX_EPOCH + Duration::from_millis(at.millis()));
            Ok(Outcome::Get(Get { values, context: context(seen), expires_at, receipt }))
        }
        DataAnswer::NotFound { receipt, context: seen } => {
            Ok(Outcome::Get(Get { values: Vec::new(), context: context(seen), expires_at: None, receipt }))
        }
        DataAnswer::Stored { receipt, context: seen, versions } => {
            Ok(Outcome::Written(Written { context: context(seen), receipt, versions }))
        }
        DataAnswer::Changed { receipt, context: seen, sum } => {
            Ok(Outcome::Change(Change { is_made: true, value: sum, context: context(seen), receipt }))
        }
        DataAnswer::Conflict { receipt, context: seen, value } => {
            Ok(Outcome::Change(Change { is_made: false, value, context: context(seen), receipt }))
        }
        DataAnswer::Refused { refusal, retry_after } => Err(Error::Refused { refusal, retry_after }),
        DataAnswer::Unknown { receipt } => Err(Error::Unknown { receipt }),
    }
}
