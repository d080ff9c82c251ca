//! Names and counts the commands and scripts that rondo refuses although a Redis would run them.
//!
//! Many libraries swallow these errors, so the operator must be able to see them at the node. A name never contains an
//! argument of the command, other than a subcommand.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::arguments::Arguments;
use crate::commands::why_lacking;
use crate::limits::{UNKNOWN_KINDS_MAX, UNSUPPORTED_KINDS_MAX, UNSUPPORTED_NAME_BYTES_MAX};

/// The user and the name under which all kinds beyond the limits are counted.
const OTHER: &str = "(other)";

/// Why a [`CommandError`](crate::CommandError) is one that a Redis would not give.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UnsupportedCause {
    Command,
    Subcommand,
    Subscription,
    Flush,
    InTransaction,
    InScript,
    ScriptKeys,
    ScriptLimit,
    PatternLimit,
    NoRegister,
}

/// A kind of refused command or script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnsupportedUse {
    /// Such as `zadd`, `client|tracking` or `eval|cjson`. It needs no escaping in any output.
    name: String,
    reason: &'static str,
    /// True if the client has chosen the name, so that there can be any number of them.
    is_unknown: bool,
}

/// The calls of each kind and user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UnsupportedCounts {
    /// The reason and the number of calls, by name and user.
    kinds: BTreeMap<(String, Arc<str>), (&'static str, u64)>,
    /// The number of `kinds` whose name a client has chosen.
    unknown_kinds: usize,
    calls: u64,
}

/// An entry of [`UnsupportedCounts`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnsupportedCount<'a> {
    pub name: &'a str,
    pub user: &'a str,
    pub reason: &'static str,
    pub calls: u64,
}

impl UnsupportedUse {
    /// A transaction that is refused because it uses `WATCH` and several keys.
    pub fn watched_keys() -> UnsupportedUse {
        UnsupportedUse::known("watch|several-keys", "a transaction with WATCH has one key in rondo")
    }

    /// A command or transaction that is refused because it would not be atomic.
    pub fn not_atomic(name: &'static str) -> UnsupportedUse {
        UnsupportedUse::known(name, "it is not atomic, and needs the setting redis-multi = \"in-order\"")
    }

    /// A command that a last-write-wins keyspace cannot carry out.
    pub fn no_register() -> UnsupportedUse {
        UnsupportedUse::known("lww|read-and-write", "a command that reads before it writes needs a register keyspace")
    }

    /// A script that exceeds a limit of the sandbox.
    pub fn script_limit() -> UnsupportedUse {
        UnsupportedUse::known("eval|limit", "the script exceeds a limit of size, time or memory")
    }

    /// A script that uses the part `name` of Redis's Lua, such as `cjson`.
    pub fn script_library(name: &str) -> UnsupportedUse {
        UnsupportedUse::unknown(word(name.as_bytes()), "scripts of rondo lack this part of Lua").in_script()
    }

    pub(crate) fn of(cause: UnsupportedCause, arguments: &Arguments) -> UnsupportedUse {
        let name = word(&arguments[0]);
        match cause {
            UnsupportedCause::Command => match why_lacking(&name) {
                Some(reason) => UnsupportedUse::known(&name, reason),
                None => UnsupportedUse::unknown(name, "rondo does not know this command"),
            },
            UnsupportedCause::Subcommand => {
                UnsupportedUse::unknown(format!("{name}|{}", word(&arguments[1])), "rondo lacks this subcommand")
            }
            UnsupportedCause::Subscription => UnsupportedUse::known(&name, why_lacking("publish").unwrap_or_default()),
            UnsupportedCause::Flush => UnsupportedUse::known(&name, "it needs the setting redis-flush = true"),
            UnsupportedCause::InTransaction => {
                UnsupportedUse::known(&format!("multi|{name}"), "rondo does not allow it in a transaction")
            }
            UnsupportedCause::InScript => UnsupportedUse::known(&name, "rondo does not allow it in a script"),
            UnsupportedCause::ScriptKeys => UnsupportedUse::known("eval|several-keys", "a script has one key in rondo"),
            UnsupportedCause::ScriptLimit => UnsupportedUse::script_limit(),
            UnsupportedCause::PatternLimit => UnsupportedUse::known(&name, "its pattern is too long"),
            UnsupportedCause::NoRegister => UnsupportedUse::no_register(),
        }
    }

    /// The same use by a script.
    pub(crate) fn in_script(self) -> UnsupportedUse {
        if self.name.starts_with("eval|") {
            self
        } else {
            UnsupportedUse { name: format!("eval|{}", self.name), ..self }
        }
    }

    fn known(name: &str, reason: &'static str) -> UnsupportedUse {
        UnsupportedUse { name: name.to_owned(), reason, is_unknown: false }
    }

    fn unknown(name: String, reason: &'static str) -> UnsupportedUse {
        UnsupportedUse { name, reason, is_unknown: true }
    }
}

impl UnsupportedCounts {
    /// Counts a call. A new kind beyond the limits counts as `(other)`.
    pub fn count(&mut self, user: &Arc<str>, UnsupportedUse { name, reason, is_unknown }: UnsupportedUse) {
        let is_full =
            UNSUPPORTED_KINDS_MAX <= self.kinds.len() || is_unknown && UNKNOWN_KINDS_MAX <= self.unknown_kinds;
        let mut kind = ((name, Arc::clone(user)), reason);
        match self.kinds.contains_key(&kind.0) {
            true => {}
            false if is_full => {
                kind = ((OTHER.to_owned(), OTHER.into()), "there are too many kinds to count them apart")
            }
            false => self.unknown_kinds += usize::from(is_unknown),
        }
        self.kinds.entry(kind.0).or_insert((kind.1, 0)).1 += 1;
        self.calls += 1;
    }

    /// Adds up the counts of a node's shards. It keeps all their kinds, so that no count ever decreases.
    pub fn sum<'a>(shards: impl Iterator<Item = &'a UnsupportedCounts>) -> UnsupportedCounts {
        let mut sum = UnsupportedCounts::default();
        for (kind, (reason, calls)) in shards.flat_map(|shard| &shard.kinds) {
            sum.kinds.entry(kind.clone()).or_insert((reason, 0)).1 += calls;
            sum.calls += calls;
        }
        sum
    }

    /// The calls of all kinds.
    pub fn calls(&self) -> u64 {
        self.calls
    }

    /// The entries, ordered by name and user.
    pub fn iter(&self) -> impl Iterator<Item = UnsupportedCount<'_>> {
        self.kinds.iter().map(|((name, user), &(reason, calls))| UnsupportedCount { name, user, reason, calls })
    }
}

/// True for a command that clients try on each new connection, and that Redis 7.2 refuses too.
pub(crate) fn is_probe(arguments: &Arguments) -> bool {
    arguments.is(0, "CLIENT") && 1 < arguments.len() && arguments.is(1, "MAINT_NOTIFICATIONS")
}

/// A client's word in lower case, or `(invalid)` if it does not look like the name of a command. Digits are not allowed,
/// because such a word is more likely a key or a password that was sent in place of a command.
fn word(text: &[u8]) -> String {
    let is_letter = |byte: &u8| byte.is_ascii_alphabetic() || b"._-".contains(byte);
    let is_name = (1..=UNSUPPORTED_NAME_BYTES_MAX).contains(&text.len()) && text.iter().all(is_letter);
    if is_name { String::from_utf8_lossy(text).to_ascii_lowercase() } else { "(invalid)".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(name: &str) -> UnsupportedUse {
        UnsupportedUse::of(UnsupportedCause::Command, &[name.as_bytes()].into_iter().collect())
    }

    #[test]
    fn a_name_cannot_break_the_output_that_shows_it() {
        assert_eq!(command("JSON.GET").name, "json.get");
        for name in ["", "host:", "a,b=c", "a\r\nb", "\"", "<b>", "s3cret", "\u{1b}[H", &"x".repeat(33)] {
            assert_eq!(command(name).name, "(invalid)", "{name}");
        }
    }

    #[test]
    fn invented_names_and_many_users_are_bounded_and_no_call_is_lost() {
        let mut counts = UnsupportedCounts::default();
        let letters = || 'a'..='z';
        let names = letters().flat_map(|one| letters().map(move |other| format!("{one}{other}")));
        names.for_each(|name| counts.count(&"noisy".into(), command(&name)));
        assert_eq!(counts.iter().count(), UNKNOWN_KINDS_MAX + 1);
        (0..1000).for_each(|user| counts.count(&format!("u{user}").into(), command("ZADD")));
        counts.count(&"u0".into(), command("zadd"));
        assert!(counts.iter().any(|count| (count.name, count.user, count.calls) == ("zadd", "u0", 2)));
        assert_eq!(counts.iter().count(), UNSUPPORTED_KINDS_MAX);
        let sum = UnsupportedCounts::sum([&counts, &counts].into_iter());
        assert_eq!([sum.calls(), sum.iter().map(|count| count.calls).sum()], [2 * (26 * 26 + 1001); 2]);
    }
}
