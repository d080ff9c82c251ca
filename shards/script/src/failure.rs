//! Recognises the errors of scripts that the same script would not get from Redis. Errors pass through Lua as text.

/// Parts of the errors for the limits of a run.
const LIMITS: [&str; 6] = [
    "the script exceeded its limit of",
    "the script needs more than",
    "script reply exceeds the limit of",
    "reached lua stack limit",
    "the result of string.rep is too long",
    "a list with holes is too long",
];

/// True if a script has ended with `error` because it exceeds a limit of the sandbox.
pub(crate) fn is_limit(error: &str) -> bool {
    LIMITS.iter().any(|limit| error.contains(limit))
}
