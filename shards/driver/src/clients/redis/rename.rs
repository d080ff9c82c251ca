//! `RENAME` and `RENAMENX`, as reads and compare-and-sets of two registers. [`tasks`](super::tasks) sends the requests.
//!
//! ```text
//! read the target ─► read the source ─► copy to the target ─► delete the source ─► reply
//!        ▲                                     │                      │
//!        ╰──────── the key was written since it was read ─────────────╯
//! ```
//! A get, a put and a delete would lose values beside other clients. These invariants prevent that:
//!
//! 1. The source is deleted only after its copy is acknowledged. So a crash leaves one key or both.
//! 2. The source is deleted only in the version that was copied. Comparing values is not enough: `RENAME a b` beside
//!    `RENAME b a` would delete both keys if their values are equal.
//! 3. The target is replaced only in a version from before the source was read. Otherwise a slow rename could overwrite
//!    the newer value that a faster one has moved there.
//! 4. A copy is never undone, because an equal rename of another client may have deleted the source.

use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_redis::KeyState;

use super::edit::{MADE, ReplaceEdit, version_in};
use super::replies::state_of;
use super::texts::error_of;

const CONTENDED: &str = "TRYAGAIN other clients modified the keys during the rename";

#[derive(Debug)]
pub(super) struct RunningRename {
    source: ObjectKey,
    target: ObjectKey,
    /// False for `RENAMENX`.
    overwrites: bool,
    /// No attempt begins after this time.
    until: Instant,
    stage: RenameStage,
    /// The content that this command has last written to the target.
    copied: Option<KeyState>,
}

#[derive(Debug)]
enum RenameStage {
    ReadingTarget,
    ReadingSource { target: ReadVersion },
    Copying { source: ReadVersion },
    Deleting,
}

/// The result of reading a register.
#[derive(Debug)]
struct ReadVersion {
    state: KeyState,
    version: [u64; 2],
}

#[derive(Debug)]
pub(super) enum RenameProgress {
    Next(DataRequest),
    /// The encoded reply, which is the same in both versions of the protocol.
    Reply(&'static [u8]),
    Failed(String),
}

impl RunningRename {
    pub(super) fn new(source: ObjectKey, target: ObjectKey, overwrites: bool, now: Instant) -> RunningRename {
        let (until, stage) = (now + REQUEST_TIMEOUT_DEFAULT, RenameStage::ReadingTarget);
        RunningRename { source, target, overwrites, until, stage, copied: None }
    }

    /// The request with which each attempt begins.
    pub(super) fn first_request(&self) -> DataRequest {
        read(&self.target)
    }

    pub(super) fn on_answer(&mut self, answer: &DataReply, now: Instant) -> RenameProgress {
        let stage = core::mem::replace(&mut self.stage, RenameStage::ReadingTarget);
        let is_read = matches!(stage, RenameStage::ReadingTarget | RenameStage::ReadingSource { .. });
        if let Some(error) = error_of(answer, is_read) {
            return RenameProgress::Failed(error);
        }
        let is_made = matches!(answer, DataReply::Edited { answer, .. } if answer == MADE);
        match stage {
            RenameStage::ReadingTarget => {
                self.stage = RenameStage::ReadingSource { target: ReadVersion::of(answer) };
                RenameProgress::Next(read(&self.source))
            }
            RenameStage::ReadingSource { target } => self.copy(ReadVersion::of(answer), target),
            RenameStage::Copying { source } if is_made => {
                (self.stage, self.copied) = (RenameStage::Deleting, Some(source.state.clone()));
                RenameProgress::Next(replace(&self.source, source, KeyState::default()))
            }
            RenameStage::Deleting if is_made => self.success(),
            RenameStage::Copying { .. } | RenameStage::Deleting if now < self.until => {
                RenameProgress::Next(self.first_request())
            }
            RenameStage::Copying { .. } | RenameStage::Deleting => RenameProgress::Failed(CONTENDED.to_owned()),
        }
    }

    /// The error for the client. After a copy it must not begin with a word that means that nothing has happened.
    pub(super) fn error_for(&self, cause: &str) -> String {
        let reason = cause.split_once(' ').map_or(cause, |(_, reason)| reason);
        match self.copied {
            Some(_) => format!("UNKNOWN the value was copied, but the old key may still exist: {reason}"),
            None => cause.to_owned(),
        }
    }

    /// The bytes of the values that are kept between requests.
    pub(super) fn bytes(&self) -> usize {
        let read = match &self.stage {
            RenameStage::ReadingSource { target: read } | RenameStage::Copying { source: read } => Some(&read.state),
            RenameStage::ReadingTarget | RenameStage::Deleting => None,
        };
        read.into_iter().chain(&self.copied).filter_map(|state| state.value.as_ref()).map(Bytes::len).sum()
    }

    fn copy(&mut self, source: ReadVersion, target: ReadVersion) -> RenameProgress {
        let is_same_key = self.source == self.target;
        match (&source.state.value, &self.copied) {
            (None, None) => RenameProgress::Reply(b"-ERR no such key\r\n"),
            // The source has expired after the copy, or another client has deleted it.
            (None, Some(_)) => self.success(),
            // Both keys have newer writes, and neither may be lost.
            (Some(_), Some(copied)) if *copied != target.state => RenameProgress::Failed(CONTENDED.to_owned()),
            (Some(_), None) if !self.overwrites && (is_same_key || target.state.value.is_some()) => {
                RenameProgress::Reply(b":0\r\n")
            }
            (Some(_), None) if is_same_key => self.success(),
            (Some(_), _) => {
                let request = replace(&self.target, target, source.state.clone());
                self.stage = RenameStage::Copying { source };
                RenameProgress::Next(request)
            }
        }
    }

    fn success(&self) -> RenameProgress {
        RenameProgress::Reply(if self.overwrites { b"+OK\r\n" } else { b":1\r\n" })
    }
}

impl ReadVersion {
    fn of(answer: &DataReply) -> ReadVersion {
        ReadVersion { state: state_of(answer), version: version_in(answer) }
    }
}

/// A get that a majority answers, whatever the connection's read settings.
fn read(key: &ObjectKey) -> DataRequest {
    DataRequest::Get { key: key.clone(), options: RequestOptions::default() }
}

fn replace(key: &ObjectKey, before: ReadVersion, after: KeyState) -> DataRequest {
    let edit = Arc::new(ReplaceEdit { before: before.state, after, watched: Some(before.version) });
    DataRequest::Edit { key: key.clone(), options: RequestOptions::default(), edit }
}
