//! `RENAME` and `RENAMENX`, as reads and compare-and-sets of two registers. [`tasks`](super::tasks) sends the requests.
//!
//! ```text
//! read the target ─► read the source ─► copy to the target ─► delete the source ─► reply
//!        ▲                 │ gone after a copy │                      │
//!        │                 ╰─► undo the copy   │                      │
//!        ╰──────── the key was written since it was read ─────────────╯
//! ```
//! A get, a put and a delete would lose values beside other clients. These invariants prevent that:
//!
//! 1. The source is deleted only after its copy is acknowledged. So a crash leaves one key or both.
//! 2. The source is deleted only in the version that was copied. Comparing values is not enough: `RENAME a b` beside
//!    `RENAME b a` would delete both keys if their values are equal.
//! 3. The target is replaced only in a version from before the source was read. Otherwise a slow rename could overwrite
//!    the newer value that a faster one has moved there.
//! 4. Only the rename whose delete is applied succeeds. The others find the source gone, and answer "no such key".
//! 5. They first restore their target, but only while it has the version of their own copy. Comparing values is not
//!    enough: the equal copy of the rename that has succeeded would be removed. If that copy was made earlier, it is the
//!    content that is restored.
//!
//! Deleting first would need no undo, but a crash before the copy would lose the value.

use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_redis::KeyState;

use super::edit::{ReplaceEdit, replaced_as, version_in};
use super::replies::state_of;
use super::texts::error_of;

const CONTENDED: &str = "TRYAGAIN other clients modified the keys during the rename";
const EXPIRED: &str = "TRYAGAIN the key has expired or was deleted during the rename";
const NO_SUCH_KEY: &[u8] = b"-ERR no such key\r\n";

#[derive(Debug)]
pub(super) struct RunningRename {
    source: ObjectKey,
    target: ObjectKey,
    /// False for `RENAMENX`.
    overwrites: bool,
    /// No attempt begins after this time.
    until: Instant,
    stage: RenameStage,
    copied: Option<CopiedValue>,
}

/// The last write of a rename to its target.
#[derive(Debug)]
struct CopiedValue {
    written: ReadVersion,
    /// The content of the target without the copies of this rename.
    replaced: KeyState,
}

#[derive(Debug)]
enum RenameStage {
    ReadingTarget,
    ReadingSource { target: ReadVersion },
    Copying { source: ReadVersion, replaced: KeyState },
    Deleting,
    Undoing,
}

/// The content of a register, with its version.
#[derive(PartialEq, Debug)]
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
        match (stage, replaced_as(answer)) {
            (RenameStage::ReadingTarget, _) => {
                self.stage = RenameStage::ReadingSource { target: ReadVersion::of(answer) };
                RenameProgress::Next(read(&self.source))
            }
            (RenameStage::ReadingSource { target }, _) => self.copy(ReadVersion::of(answer), target),
            (RenameStage::Copying { source, replaced }, Some(version)) => {
                let written = ReadVersion { state: source.state.clone(), version };
                (self.stage, self.copied) = (RenameStage::Deleting, Some(CopiedValue { written, replaced }));
                RenameProgress::Next(replace(&self.source, source, KeyState::default()))
            }
            (RenameStage::Deleting, Some(_)) => self.success(),
            // If the undo has changed nothing, another client has overwritten the copy.
            (RenameStage::Undoing, _) => RenameProgress::Reply(NO_SUCH_KEY),
            (RenameStage::Copying { .. } | RenameStage::Deleting, None) if now < self.until => {
                RenameProgress::Next(self.first_request())
            }
            (RenameStage::Copying { .. } | RenameStage::Deleting, None) => RenameProgress::Failed(CONTENDED.to_owned()),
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
            RenameStage::ReadingSource { target } => [Some(&target.state), None],
            RenameStage::Copying { source, replaced } => [Some(&source.state), Some(replaced)],
            RenameStage::ReadingTarget | RenameStage::Deleting | RenameStage::Undoing => [None; 2],
        };
        let copied = self.copied.iter().flat_map(|copied| [&copied.written.state, &copied.replaced]);
        read.into_iter().flatten().chain(copied).filter_map(|state| state.value.as_ref()).map(Bytes::len).sum()
    }

    fn copy(&mut self, source: ReadVersion, target: ReadVersion) -> RenameProgress {
        let is_same_key = self.source == self.target;
        let own_copy = self.copied.as_ref().filter(|copied| copied.written == target);
        let replaced = own_copy.map_or(&target.state, |copied| &copied.replaced).clone();
        match (&source.state.value, &self.copied) {
            (None, _) if own_copy.is_some() => {
                self.stage = RenameStage::Undoing;
                RenameProgress::Next(replace(&self.target, target, replaced))
            }
            // The copy may have expired with its source. It has then removed a value, which cannot be restored safely.
            (None, Some(CopiedValue { written, replaced }))
                if written.state.expires_at.is_some() && replaced.value.is_some() && target.state.value.is_none() =>
            {
                RenameProgress::Failed(EXPIRED.to_owned())
            }
            (None, _) => RenameProgress::Reply(NO_SUCH_KEY),
            // Both keys have newer writes, and neither may be lost.
            (Some(_), Some(copied)) if copied.written.state != target.state => {
                RenameProgress::Failed(CONTENDED.to_owned())
            }
            (Some(_), None) if !self.overwrites && (is_same_key || target.state.value.is_some()) => {
                RenameProgress::Reply(b":0\r\n")
            }
            (Some(_), None) if is_same_key => self.success(),
            (Some(_), _) => {
                let request = replace(&self.target, target, source.state.clone());
                self.stage = RenameStage::Copying { source, replaced };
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
