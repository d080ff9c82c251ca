//! Parses and validates the Redis commands that list keys, such as `SCAN`.

use core::ops::Range;

use bytes::Bytes;

use super::{ConnectionCommand, Request};
use crate::arguments::Arguments;
use crate::decimal::integer;
use crate::error::{CommandError, lower};
use crate::expiry::Moment;
use crate::glob::{GlobMatcher, check_pattern_size};
use crate::slots::slot_of;
use crate::unsupported::UnsupportedCause;

/// The page size if the client gives no `COUNT`.
const PAGE_KEYS: u16 = 10;

/// A command that lists keys of the selected keyspace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyList {
    /// The cursor from the previous page; 0 for the first page.
    pub cursor: u64,
    /// A glob pattern that the listed keys must match. `None` means all keys.
    pub pattern: Option<Bytes>,
    /// The hash slots to which the listing is restricted. `None` means all slots.
    pub slots: Option<Range<u16>>,
    /// The maximum number of keys in one page.
    pub keys_max: u16,
    /// If set, lists only keys whose values have this type; see [`KeyState::type_name`](crate::KeyState::type_name).
    pub type_name: Option<String>,
    pub reply: ListReply,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListReply {
    /// Reply with one page of keys and the cursor of the next page.
    Page,
    /// Reply with all matching keys.
    All,
    /// Reply with at most this many keys.
    First(usize),
    /// Reply with the number of matching keys.
    Count,
    /// Reply with one arbitrary key.
    Any,
}

/// The databases that `FLUSHDB` or `FLUSHALL` empties.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flushed {
    /// `FLUSHDB` empties only the keyspace that the connection has selected.
    Selected,
    /// `FLUSHALL` empties all keyspaces that serve as numbered Redis databases.
    Databases,
}

impl KeyList {
    /// The largest page size. A larger `COUNT` is reduced to this.
    pub(crate) const PAGE_KEYS_MAX: u16 = 10_000;

    /// Returns a test of whether a key belongs in this listing: it matches the pattern and is in the hash slots.
    pub fn filter(&self) -> impl FnMut(&[u8]) -> bool {
        let mut matcher = self.pattern.as_deref().map(GlobMatcher::new);
        move |key| {
            matcher.as_mut().is_none_or(|matcher| matcher.matches(key))
                && self.slots.as_ref().is_none_or(|slots| slots.contains(&slot_of(key)))
        }
    }
}

impl Flushed {
    /// Returns `FLUSHDB` or `FLUSHALL`, for use in error messages.
    pub fn command(self) -> &'static str {
        match self {
            Flushed::Selected => "FLUSHDB",
            Flushed::Databases => "FLUSHALL",
        }
    }

    /// The error if flushing is disabled on this node.
    pub(crate) fn refusal(self) -> CommandError {
        CommandError::aborting(format!("ERR {} is disabled; set redis-flush = true", self.command()))
            .unsupported(UnsupportedCause::Flush)
    }
}

type Parsed = Result<Request, CommandError>;

fn list(list: KeyList) -> Parsed {
    Ok(Request::Connection(ConnectionCommand::List(list)))
}

pub(super) fn scan(arguments: &Arguments, _: &Moment) -> Parsed {
    let ScanOptions { cursor, pattern, keys_max, type_name, .. } = scan_options(arguments, 1)?;
    if i64::try_from(cursor).is_err() {
        return Err(CommandError::new("ERR invalid cursor".to_owned()));
    }
    list(KeyList { cursor, pattern, slots: None, keys_max, type_name, reply: ListReply::Page })
}

/// The arguments of `SCAN` and `HSCAN`.
#[derive(Debug)]
pub(super) struct ScanOptions {
    pub(super) cursor: u64,
    pub(super) pattern: Option<Bytes>,
    pub(super) keys_max: u16,
    pub(super) type_name: Option<String>,
    pub(super) has_values: bool,
}

/// Parses the arguments of `SCAN` or `HSCAN`: the cursor, which is argument number `first`, and the options after it.
pub(super) fn scan_options(arguments: &Arguments, first: usize) -> Result<ScanOptions, CommandError> {
    let cursor = core::str::from_utf8(&arguments[first]).ok().and_then(|cursor| cursor.parse().ok());
    let cursor = cursor.ok_or_else(|| CommandError::new("ERR invalid cursor".to_owned()))?;
    let mut options = ScanOptions { cursor, pattern: None, keys_max: PAGE_KEYS, type_name: None, has_values: true };
    let mut index = first + 1;
    while index < arguments.len() {
        // Only `HSCAN` accepts `NOVALUES`. `first` is 1 for `SCAN`, which has no key before its cursor.
        if first != 1 && arguments.is(index, "NOVALUES") {
            options.has_values = false;
            index += 1;
            continue;
        }
        let value = (index + 1 < arguments.len()).then(|| &arguments[index + 1]).ok_or(CommandError::SYNTAX)?;
        if arguments.is(index, "MATCH") {
            check_pattern_size(value.len())?;
            options.pattern = Some(Bytes::copy_from_slice(value));
        } else if arguments.is(index, "COUNT") {
            let count = integer(value).ok_or(CommandError::NO_INTEGER)?;
            if count < 1 {
                return Err(CommandError::SYNTAX);
            }
            options.keys_max = u16::try_from(count).unwrap_or(KeyList::PAGE_KEYS_MAX).min(KeyList::PAGE_KEYS_MAX);
        } else if first == 1 && arguments.is(index, "TYPE") {
            options.type_name = Some(lower(value));
        } else {
            return Err(CommandError::SYNTAX);
        }
        index += 2;
    }
    Ok(options)
}

pub(super) fn random(_: &Arguments, _: &Moment) -> Parsed {
    list(KeyList { cursor: 0, pattern: None, slots: None, keys_max: 1, type_name: None, reply: ListReply::Any })
}

pub(super) fn keys(arguments: &Arguments, _: &Moment) -> Parsed {
    check_pattern_size(arguments[1].len())?;
    let pattern = Some(arguments.copied(1));
    list(KeyList {
        cursor: 0,
        pattern,
        slots: None,
        keys_max: KeyList::PAGE_KEYS_MAX,
        type_name: None,
        reply: ListReply::All,
    })
}

pub(super) fn count(_: &Arguments, _: &Moment) -> Parsed {
    list(KeyList {
        cursor: 0,
        pattern: None,
        slots: None,
        keys_max: KeyList::PAGE_KEYS_MAX,
        type_name: None,
        reply: ListReply::Count,
    })
}

/// Parses `FLUSHDB` and `FLUSHALL`. Both reply only after the keys are deleted, even with `ASYNC`.
pub(super) fn flush(arguments: &Arguments, _: &Moment) -> Parsed {
    let is_plain = arguments.len() == 1;
    if !is_plain && !(arguments.len() == 2 && (arguments.is(1, "ASYNC") || arguments.is(1, "SYNC"))) {
        return Err(CommandError::SYNTAX);
    }
    let flushed = if arguments.is(0, "FLUSHALL") { Flushed::Databases } else { Flushed::Selected };
    Ok(Request::Connection(ConnectionCommand::Flush(flushed)))
}
