//! Recognises the errors of scripts that the same script would not get from Redis. Errors pass through Lua as text.

use rondo_redis::UnsupportedUse;

/// Parts of the errors for the limits of a run.
const LIMITS: [&str; 6] = [
    "the script exceeded its limit of",
    "the script needs more than",
    "script reply exceeds the limit of",
    "reached lua stack limit",
    "the result of string.rep is too long",
    "a list with holes is too long",
];

/// Names the limit or the missing part of Lua because of which a script has ended with `error`, if that is the cause.
pub(crate) fn unsupported_in(error: &str) -> Option<UnsupportedUse> {
    if LIMITS.iter().any(|limit| error.contains(limit)) {
        return Some(UnsupportedUse::script_limit());
    }
    let (_, lacking) = error.split_once("scripts of rondo have no ")?;
    lacking.split(['\'', ':']).find(|name| !name.is_empty()).map(UnsupportedUse::script_library)
}
