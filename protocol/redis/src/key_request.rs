//! Requests on one key or several, and how the replies for several keys are combined.

use bytes::Bytes;

use crate::access::KeyAccess;
use crate::decimal::integer;
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::key_command::KeyCommand;
use crate::key_state::KeyState;
use crate::limits::COMMAND_BYTES_MAX;
use crate::reply::{Protocol, Reply};

/// A Redis request that accesses keys. It is either one command on one key, or a multi-key command such as `MGET`,
/// split into one command per key.
#[derive(Clone, PartialEq, Debug)]
pub enum KeyRequest {
    One(Bytes, KeyCommand),
    Many(Vec<(Bytes, KeyCommand)>, Joined),
}

/// How the replies for several keys are combined. If there are errors, the first one is the reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Joined {
    /// An array of the replies.
    Array,
    /// The sum of the integer replies.
    Sum,
    /// A single `OK`, if the command succeeded for every key.
    Ok,
}

impl Joined {
    /// Combines the per-key replies of a multi-key command, and appends the result to `out`. Calls `append` with each
    /// key index below `count` to produce that key's reply.
    pub fn join(
        self,
        count: usize,
        protocol: Protocol,
        out: &mut Vec<u8>,
        mut append: impl FnMut(usize, &mut Vec<u8>),
    ) {
        let (start, mut sum) = (out.len(), 0);
        if self == Joined::Array {
            Reply::new(out, protocol).array(count);
        }
        for index in 0..count {
            let before = out.len();
            append(index, out);
            if out[before] == b'-' {
                drop(out.drain(start..before));
                return;
            }
            if self != Joined::Array {
                let digits = out[before..].strip_prefix(b":").and_then(|number| number.strip_suffix(b"\r\n"));
                sum += digits.and_then(integer).unwrap_or_default();
                out.truncate(before);
            }
        }
        match self {
            Joined::Array => {}
            Joined::Sum => Reply::new(out, protocol).integer(sum),
            Joined::Ok => Reply::new(out, protocol).ok(),
        }
    }
}

impl KeyRequest {
    /// Iterates over the keys of this request, each with the command to apply to it.
    pub fn items(&self) -> impl ExactSizeIterator<Item = (&Bytes, &KeyCommand)> + Clone {
        let (one, many) = match self {
            KeyRequest::One(key, command) => (Some((key, command)), &[][..]),
            KeyRequest::Many(items, _) => (None, &items[..]),
        };
        Items { one, many: many.iter() }
    }

    pub fn access(&self) -> KeyAccess {
        if self.items().all(|(_, command)| command.is_read()) { KeyAccess::Read } else { KeyAccess::Write }
    }

    /// Returns the number of bytes of memory that this request occupies.
    pub fn size(&self) -> usize {
        self.items().map(|(key, command)| key.len() + command.size() + size_of::<(Bytes, KeyCommand)>()).sum()
    }

    /// Applies all commands of the request to `state`, and appends the reply. Every command must name the key that
    /// `state` belongs to. Returns whether the key was written.
    pub fn apply(&self, moment: &Moment, state: &mut KeyState, protocol: Protocol, out: &mut Vec<u8>) -> bool {
        match self {
            KeyRequest::One(_, command) => command.apply(moment, state, &mut Reply::new(out, protocol)),
            KeyRequest::Many(items, joined) => {
                let (mut is_written, start) = (false, out.len());
                joined.join(items.len(), protocol, out, |index, out| {
                    // `MGET` may name its key any number of times.
                    if COMMAND_BYTES_MAX < out.len() - start {
                        return Reply::new(out, protocol).error(&CommandError::REPLY_TOO_LONG.to_string());
                    }
                    is_written |= items[index].1.apply(moment, state, &mut Reply::new(out, protocol));
                });
                is_written
            }
        }
    }
}

#[derive(Clone)]
struct Items<'a> {
    one: Option<(&'a Bytes, &'a KeyCommand)>,
    many: core::slice::Iter<'a, (Bytes, KeyCommand)>,
}

impl<'a> Iterator for Items<'a> {
    type Item = (&'a Bytes, &'a KeyCommand);

    fn next(&mut self) -> Option<Self::Item> {
        self.one.take().or_else(|| self.many.next().map(|(key, command)| (key, command)))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let length = usize::from(self.one.is_some()) + self.many.len();
        (length, Some(length))
    }
}

impl ExactSizeIterator for Items<'_> {}
