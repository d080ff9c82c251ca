//! The requests of clients.

use bytes::Bytes;
use core::time::Duration;
use std::sync::Arc;

use crate::deadline::Deadline;
use crate::encoding::numbered;
use crate::key_list::KeyCursor;
use crate::register::Edit;
use crate::ring::ObjectKey;

/// A consistency level: the number of replicas that must answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Hash)]
pub enum Level {
    #[default]
    Default,
    One,
    /// A majority: more than half of the N replicas.
    Quorum,
    All,
    Count(u8),
}

impl Level {
    /// Returns how many of `replicas` replicas must answer at this consistency level, or `None` if the level cannot be
    /// met. The level `Default` counts as a quorum.
    #[inline]
    pub fn required(self, replicas: u8) -> Option<u8> {
        match self {
            Level::One => Some(1),
            Level::Default | Level::Quorum => Some(replicas / 2 + 1),
            Level::All => Some(replicas),
            Level::Count(count) => Some(count).filter(|count| (1..=replicas).contains(count)),
        }
    }
}

impl core::str::FromStr for Level {
    type Err = &'static str;

    /// Parses `one`, `quorum`, `all` or a positive number, ignoring letter case.
    fn from_str(word: &str) -> Result<Level, &'static str> {
        match word.to_ascii_lowercase().as_str() {
            "one" => Ok(Level::One),
            "quorum" => Ok(Level::Quorum),
            "all" => Ok(Level::All),
            number => match number.parse() {
                Ok(count @ 1..) => Ok(Level::Count(count)),
                _ => Err("expected `one`, `quorum`, `all`, or a number of replicas"),
            },
        }
    }
}

numbered! {
    /// Which nodes count towards a quorum: strict or sloppy.
    #[derive(Default)]
    QuorumKind: u8 {
        #[default]
        Default = 0,
        /// Only the key's replicas count.
        Strict = 1,
        /// Fallback nodes count too, in place of unreachable replicas.
        Sloppy = 2,
    }
}

/// The options of every request for a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestOptions {
    /// The consistency level: R for a get, W for a put or delete.
    pub level: Level,
    pub quorum: QuorumKind,
    /// The time at which the requester gives up. It is expressed in the clock of the node that currently holds the
    /// request.
    pub deadline: Deadline,
    /// The time to live of the written value, which must be greater than zero. `None` means the keyspace's default, and
    /// an expiry beyond the year 10889 means that the value never expires. Gets and deletes have no time to live.
    pub ttl: Option<Duration>,
    /// If true, `ttl` counts from 1970 and not from the write. A write keeps an earlier expiry time this way.
    pub is_ttl_absolute: bool,
    /// If true, a put or delete under last-write-wins gets the earliest time that is later than its context. It then
    /// replaces what its client has read, and no other write.
    pub is_backdated: bool,
    /// If true, a single replica may answer a get, even for a register. The answer may be stale, or show a write that
    /// is still in progress. Its causal context must therefore not be used to change the register. This option has no
    /// wire encoding.
    pub takes_any_copy: bool,
}

/// A request for one key. [`ObjectKey`] contains the keyspace, and the token that was computed when the frame was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataRequest {
    Get {
        key: ObjectKey,
        options: RequestOptions,
    },
    /// Reads a key for a [`crate::watch`]. It reads from a majority of the key's replicas, and writes the result back
    /// to them. The majority must include this node, and fallback nodes do not count.
    WatchGet {
        key: ObjectKey,
        options: RequestOptions,
    },
    Put {
        key: ObjectKey,
        options: RequestOptions,
        /// The causal context: the versions of the key that the writer has seen; empty for none.
        context: Bytes,
        value: Bytes,
    },
    Delete {
        key: ObjectKey,
        options: RequestOptions,
        /// The causal context: the versions of the key that the writer has seen; empty for none.
        context: Bytes,
    },
    /// Change a register.
    Change {
        key: ObjectKey,
        options: RequestOptions,
        change: Box<Change>,
    },
    /// Applies an edit to a register. Such requests originate inside a node: they have no opcode and are never
    /// forwarded.
    Edit {
        key: ObjectKey,
        options: RequestOptions,
        edit: Arc<dyn Edit>,
    },
    /// Lists keys from the virtual nodes that one shard owns, as part of a [`crate::key_list::KeyQuery`].
    ListKeys {
        /// The start of the listing, in the form of a dummy key. Only its keyspace and its token are used.
        from: ObjectKey,
        /// The listing ends with the virtual node at this position. The reply has the end-of-listing cursor if it has all
        /// of the shard's keys up to there.
        upto: KeyCursor,
        options: RequestOptions,
        prefix: Bytes,
        keys_max: u16,
    },
}

/// A client's request to change a register. The change is applied once, however often it is retried. Each retry must be
/// identical to the first attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// A random number that identifies the client. It stays the same as long as the client keeps its sequence counter
    /// (`number`).
    pub client: u64,
    /// The sequence number of the change, which grows with each change of this client.
    pub number: u64,
    /// The topology version that the client knew at its first attempt of this change, or 0 if it knew none. No attempt
    /// can be older than that version.
    ///
    /// A register detects retries by remembering a limited number of recent changes. If it has forgotten any change
    /// since that version, it cannot tell whether this one was already applied.
    ///
    /// A client of several sites adds [`SiteFields::since_offset`](super::site_fields::SiteFields::since_offset).
    pub since: u64,
    /// The context from the last reply that the client received for the key. Empty if there was no such reply.
    pub context: Bytes,
    pub condition: Condition,
    pub action: Action,
}

/// The precondition of a register change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Condition {
    Always,
    Absent,
    /// The register must still have the version that the change's context names.
    Unchanged,
    Value(Bytes),
}

/// The operation that a change applies to a register.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    Put(Bytes),
    Delete,
    /// Adds to the register's value, which is a decimal number. An absent value counts as 0. The result is a conflict
    /// if the value is not a 64-bit integer, or if the sum overflows.
    Add(i64),
}

impl Change {
    /// The total size in bytes of the change's context, expected value and new value.
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        let expected = if let Condition::Value(value) = &self.condition { value.len() } else { 0 };
        let value = if let Action::Put(value) = &self.action { value.len() } else { 0 };
        self.context.len() + expected + value
    }
}

impl DataRequest {
    #[inline]
    pub fn key(&self) -> &ObjectKey {
        match self {
            DataRequest::Get { key, .. }
            | DataRequest::WatchGet { key, .. }
            | DataRequest::Put { key, .. }
            | DataRequest::Delete { key, .. }
            | DataRequest::Change { key, .. }
            | DataRequest::Edit { key, .. }
            | DataRequest::ListKeys { from: key, .. } => key,
        }
    }

    /// The total size in bytes of the request's context and value.
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        match self {
            DataRequest::Get { .. } | DataRequest::WatchGet { .. } | DataRequest::ListKeys { .. } => 0,
            DataRequest::Put { context, value, .. } => context.len() + value.len(),
            DataRequest::Delete { context, .. } => context.len(),
            DataRequest::Change { change, .. } => change.payload_bytes(),
            DataRequest::Edit { edit, .. } => edit.bytes(),
        }
    }

    /// True if the request may make its keyspace larger.
    #[inline]
    pub fn may_add(&self) -> bool {
        match self {
            DataRequest::Get { .. }
            | DataRequest::WatchGet { .. }
            | DataRequest::ListKeys { .. }
            | DataRequest::Delete { .. } => false,
            DataRequest::Put { .. } => true,
            DataRequest::Change { change, .. } => change.action != Action::Delete,
            DataRequest::Edit { edit, .. } => edit.may_add(),
        }
    }

    #[inline]
    pub fn options(&self) -> &RequestOptions {
        match self {
            DataRequest::Get { options, .. }
            | DataRequest::WatchGet { options, .. }
            | DataRequest::Put { options, .. }
            | DataRequest::Delete { options, .. }
            | DataRequest::Change { options, .. }
            | DataRequest::Edit { options, .. }
            | DataRequest::ListKeys { options, .. } => options,
        }
    }

    #[inline]
    pub fn options_mut(&mut self) -> &mut RequestOptions {
        match self {
            DataRequest::Get { options, .. }
            | DataRequest::WatchGet { options, .. }
            | DataRequest::Put { options, .. }
            | DataRequest::Delete { options, .. }
            | DataRequest::Change { options, .. }
            | DataRequest::Edit { options, .. }
            | DataRequest::ListKeys { options, .. } => options,
        }
    }
}

/// The wire code for the keyspace's default consistency level.
const LEVEL_DEFAULT: u8 = 0;
/// The largest replica count that is encoded as its own value.
const LEVEL_COUNT_MAX: u8 = 250;
/// The wire code for a consistency level of zero replicas, which is always refused. The code 0 is not available for it,
/// because 0 means the keyspace's default level.
const LEVEL_COUNT_ZERO: u8 = 252;
const LEVEL_ONE: u8 = 253;
const LEVEL_QUORUM: u8 = 254;
const LEVEL_ALL: u8 = 255;

impl Level {
    /// The byte on the wire. Counts above 250 exceed any N, and are encoded as 250.
    pub fn code(self) -> u8 {
        match self {
            Level::Default => LEVEL_DEFAULT,
            Level::One => LEVEL_ONE,
            Level::Quorum => LEVEL_QUORUM,
            Level::All => LEVEL_ALL,
            Level::Count(0) => LEVEL_COUNT_ZERO,
            Level::Count(count) => count.min(LEVEL_COUNT_MAX),
        }
    }

    /// The inverse of [`Level::code`]; `None` for 251, which is unused.
    pub fn from_code(code: u8) -> Option<Level> {
        match code {
            LEVEL_DEFAULT => Some(Level::Default),
            LEVEL_ONE => Some(Level::One),
            LEVEL_QUORUM => Some(Level::Quorum),
            LEVEL_ALL => Some(Level::All),
            LEVEL_COUNT_ZERO => Some(Level::Count(0)),
            count if count <= LEVEL_COUNT_MAX => Some(Level::Count(count)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_become_numbers_that_fit_the_replicas() {
        assert_eq!(Level::Quorum.required(3), Some(2));
        assert_eq!(Level::Quorum.required(4), Some(3));
        assert_eq!(Level::Default.required(1), Some(1));
        assert_eq!(Level::All.required(16), Some(16));
        assert_eq!(Level::Count(0).required(3), None);
        assert_eq!(Level::Count(4).required(3), None);
    }
}
