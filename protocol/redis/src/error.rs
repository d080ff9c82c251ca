//! The errors of commands. Clients compare some of them word for word.

use std::borrow::Cow;
use std::fmt;

use crate::access::KeyAccess;
use crate::arguments::Arguments;
use crate::limits::{COMMAND_BYTES_MAX, PATTERN_BYTES_MAX, VALUE_BYTES_MAX};
use crate::unsupported::{UnsupportedCause, UnsupportedUse, is_probe};

/// Why a command is refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandError {
    text: Cow<'static, str>,
    /// Whether this error aborts a `MULTI` transaction. An aborting error is sent immediately, and `EXEC` then runs
    /// nothing. Any other error becomes an item in the reply to `EXEC`.
    aborts_transaction: bool,
    unsupported: Option<UnsupportedCause>,
}

const LIVES_TOO_LONG: &str = "ERR invalid expire time: this keyspace keeps values for at most";

const fn fixed(text: &'static str) -> CommandError {
    CommandError { text: Cow::Borrowed(text), aborts_transaction: false, unsupported: None }
}

const fn fixed_unsupported(cause: UnsupportedCause, text: &'static str) -> CommandError {
    CommandError { text: Cow::Borrowed(text), aborts_transaction: false, unsupported: Some(cause) }
}

impl CommandError {
    pub const WRONG_TYPE: CommandError = fixed("WRONGTYPE Operation against a key holding the wrong kind of value");
    pub const NO_INTEGER: CommandError = fixed("ERR value is not an integer or out of range");
    pub const NO_FLOAT: CommandError = fixed("ERR value is not a valid float");
    pub const NO_HASH_INTEGER: CommandError = fixed("ERR hash value is not an integer");
    pub const NO_HASH_FLOAT: CommandError = fixed("ERR hash value is not a float");
    pub const HASH_TOO_LONG: CommandError = fixed("ERR hash exceeds 1048576 bytes, including field names");
    pub const INFINITE: CommandError = fixed("ERR increment would produce NaN or Infinity");
    pub const INFINITE_VALUE: CommandError = fixed("ERR value is NaN or Infinity");
    pub const OVERFLOW: CommandError = fixed("ERR increment or decrement would overflow");
    pub const TOO_LONG: CommandError = fixed("ERR string exceeds maximum allowed size (1048576 bytes)");
    pub const REPLY_TOO_LONG: CommandError =
        fixed("ERR the reply would be larger than 8388608 bytes; ask for fewer fields");
    pub(crate) const PATTERN_TOO_LONG: CommandError = fixed_unsupported(
        UnsupportedCause::PatternLimit,
        "ERR a pattern or channel has at most 1024 bytes in rondo; use a shorter one",
    );
    pub const SYNTAX: CommandError = fixed("ERR syntax error");
    pub const BAD_OFFSET: CommandError = fixed("ERR offset is out of range");
    pub const BAD_DATABASE: CommandError = fixed("ERR DB index is out of range");
    pub(crate) const BAD_SLOT: CommandError = fixed("ERR Invalid slot or number of keys");
    pub(crate) const NO_CLUSTER: CommandError = fixed("ERR This instance has cluster support disabled");
    pub const NO_PROTOCOL: CommandError = fixed("NOPROTO unsupported protocol version");
    pub const NOT_LOGGED_IN: CommandError = fixed("NOAUTH Authentication required.");
    pub const WRONG_LOGIN: CommandError = fixed("WRONGPASS invalid username-password pair or user is disabled.");
    pub const EXEC_WITHOUT_MULTI: CommandError = fixed("ERR EXEC without MULTI");
    pub const DISCARD_WITHOUT_MULTI: CommandError = fixed("ERR DISCARD without MULTI");
    pub const NESTED_MULTI: CommandError = fixed("ERR MULTI calls can not be nested");
    pub const WATCH_IN_MULTI: CommandError = fixed("ERR WATCH inside MULTI is not allowed");
    pub const NOT_IN_MULTI: CommandError = fixed("ERR Command not allowed inside a transaction");
    pub const ABORTED: CommandError = fixed("EXECABORT Transaction discarded because of previous errors.");
    pub(crate) const NOT_IN_SCRIPT: CommandError =
        fixed_unsupported(UnsupportedCause::InScript, "ERR This Redis command is not allowed from script");
    pub const READ_ONLY_SCRIPT: CommandError = fixed("ERR Write commands are not allowed from read-only scripts.");
    pub const TRANSACTION_TOO_LONG: CommandError = fixed("ERR transaction exceeds the limit of 8388608 bytes");

    pub fn new(text: String) -> CommandError {
        CommandError { text: text.into(), aborts_transaction: false, unsupported: None }
    }

    /// Creates an error that makes the enclosing `MULTI` transaction fail as a whole. Use it where Redis itself would
    /// refuse to queue the command. Also use it for commands that only rondo refuses, so that a transaction never runs
    /// with a command missing.
    pub(crate) fn aborting(text: String) -> CommandError {
        CommandError::new(text).into_aborting()
    }

    pub(crate) fn into_aborting(self) -> CommandError {
        CommandError { aborts_transaction: true, ..self }
    }

    pub(crate) fn aborts_transaction(&self) -> bool {
        self.aborts_transaction
    }

    /// Marks the error as one that a Redis would not give.
    pub(crate) fn unsupported(self, cause: UnsupportedCause) -> CommandError {
        CommandError { unsupported: Some(cause), ..self }
    }

    /// Creates the error of a write that needs a keyspace of registers.
    pub fn no_register(text: String) -> CommandError {
        CommandError::new(text).unsupported(UnsupportedCause::NoRegister)
    }

    /// Names the unsupported use, if the command `arguments` has got this error for one.
    pub(crate) fn unsupported_use(&self, arguments: &Arguments) -> Option<UnsupportedUse> {
        self.unsupported.filter(|_| !is_probe(arguments)).map(|cause| UnsupportedUse::of(cause, arguments))
    }

    /// True if the error `text` says that a command has exceeded a limit that Redis does not have.
    ///
    /// Programs expect such a command to succeed, so its transaction must not be applied without it. The function takes
    /// text because the error may have passed through a script.
    pub fn is_limit(text: &str) -> bool {
        let limits = [CommandError::TOO_LONG, CommandError::HASH_TOO_LONG, CommandError::REPLY_TOO_LONG];
        text.starts_with(LIVES_TOO_LONG) || limits.iter().any(|limit| text.starts_with(&*limit.text))
    }

    /// Returns the error in the encoded `reply` of one command, if [`CommandError::is_limit`] holds for it.
    pub fn limit_in(reply: &[u8]) -> Option<&str> {
        let text = core::str::from_utf8(reply.strip_prefix(b"-")?).ok()?;
        CommandError::is_limit(text).then_some(text.trim_end())
    }

    /// Returns the reply to an `EXEC` that has changed nothing because of the error `cause`.
    pub fn discarded(cause: &str) -> CommandError {
        let cause = cause.strip_prefix("ERR ").unwrap_or(cause);
        CommandError::new(format!("EXECABORT Transaction discarded because of: {cause}"))
    }

    /// Returns the error for a user who lacks the permission `need` in the selected keyspace.
    pub fn no_right(need: KeyAccess) -> CommandError {
        CommandError::aborting(match need {
            KeyAccess::Read => "NOPERM this user has no permission to read this keyspace".to_owned(),
            KeyAccess::Write => "NOPERM this user has no permission to write to this keyspace".to_owned(),
        })
    }

    pub(crate) fn arity(name: &[u8]) -> CommandError {
        CommandError::new(format!("ERR wrong number of arguments for '{}' command", lower(name)))
    }

    pub(crate) fn invalid_expire(name: &[u8]) -> CommandError {
        CommandError::new(format!("ERR invalid expire time in '{}' command", lower(name)))
    }

    pub(crate) fn lives_too_long(longest: u64) -> CommandError {
        let seconds = longest / 1000;
        CommandError::aborting(format!("{LIVES_TOO_LONG} {seconds} s"))
    }

    pub(crate) fn no_eternity(longest: Option<u64>) -> CommandError {
        CommandError::lives_too_long(longest.unwrap_or_default())
    }

    /// Returns the error for a script that uses a key which is not in its `KEYS`.
    pub(crate) fn other_key(key: &[u8]) -> CommandError {
        let key = key[..key.len().min(128)].escape_ascii();
        CommandError::new(format!("CROSSSLOT a script may use one key in rondo: '{key}' is not declared in KEYS"))
            .unsupported(UnsupportedCause::ScriptKeys)
    }

    pub(crate) fn subcommand(command: &str, name: &[u8]) -> CommandError {
        let name = name.escape_ascii();
        CommandError::aborting(format!("ERR unknown subcommand '{name}'. Try {command} HELP."))
            .unsupported(UnsupportedCause::Subcommand)
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Formats a client-supplied name for an error message: truncates it, converts it to lower case and escapes it.
pub(crate) fn lower(name: &[u8]) -> String {
    name[..name.len().min(128)].to_ascii_lowercase().escape_ascii().to_string()
}

const _: () = assert!(VALUE_BYTES_MAX == 1_048_576 && COMMAND_BYTES_MAX == 8_388_608, "the error texts name them");
const _: () = assert!(PATTERN_BYTES_MAX == 1024, "an error text names it");
