//! Limits on what a client may send.

/// Maximum size of one command in bytes, including the length prefixes of its arguments. Equal to the frame limit of
/// the binary protocol.
pub const COMMAND_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum number of arguments of one command, including its name.
pub const ARGUMENTS_MAX: usize = 65_536;
/// Maximum size in bytes of an inline command, which is sent as one line.
pub const INLINE_BYTES_MAX: usize = 64 * 1024;
/// Maximum size in bytes of the length line before an array or argument. The longest valid number has 8 digits.
pub const COUNT_LINE_BYTES_MAX: usize = 32;
/// Maximum number of arguments of a command from a client that must log in and has not done so yet.
pub const ARGUMENTS_BEFORE_LOGIN_MAX: usize = 10;
/// Maximum size in bytes of a command from a client that must log in and has not done so yet.
pub const COMMAND_BYTES_BEFORE_LOGIN_MAX: usize = 16 * 1024;
/// Maximum size of a stored value, in bytes.
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;
/// Maximum size of a key, in bytes.
pub const KEY_BYTES_MAX: usize = 4096;
/// Maximum size in bytes of a number, so that an increment does not parse a large value. A sum has at most 330 bytes.
pub const NUMBER_BYTES_MAX: usize = 1024;
/// Maximum size in bytes of a glob pattern or a channel name, and of all patterns of one `CONFIG GET`. The longest
/// pattern takes 17 steps for a byte of text, and a command matches about 1 MiB at a time.
pub const PATTERN_BYTES_MAX: usize = 1024;
/// Maximum size in bytes of the name that a client gives itself or its library. It is enough for a host name of 253
/// bytes plus service, process and thread names.
pub const CLIENT_NAME_BYTES_MAX: usize = 1024;
/// Maximum number of channels or patterns that one connection can subscribe to. A Redis Sentinel has about 30 event
/// channels.
pub const SUBSCRIPTIONS_MAX: usize = 64;
/// Maximum total size in bytes of the commands between `MULTI` and `EXEC`, as sent. It is enough for about 150,000
/// `DEL` commands.
pub const TRANSACTION_BYTES_MAX: usize = COMMAND_BYTES_MAX;
/// Maximum size of a script's source, in bytes.
pub const SCRIPT_BYTES_MAX: usize = 64 * 1024;
/// Maximum total size of a script's arguments, in bytes. Equal to the memory limit of the whole script.
pub const SCRIPT_ARGUMENT_BYTES_MAX: usize = 1024 * 1024;
/// The latest expiry time, in milliseconds of Unix time. Later times mean that the value never expires.
pub const EXPIRY_MAX: u64 = (1 << 48) - 1;
/// Maximum number of pairs of an unsupported command and a user that a shard counts separately. Each is a series of a
/// metric.
pub const UNSUPPORTED_KINDS_MAX: usize = 256;
/// Maximum number of those pairs whose name a client has chosen, so that invented names cannot displace real commands.
pub const UNKNOWN_KINDS_MAX: usize = 64;
/// Maximum size in bytes of a word in such a name. It is enough for the commands of the common Redis modules.
pub const UNSUPPORTED_NAME_BYTES_MAX: usize = 32;
/// Maximum number of unsupported commands in `INFO` and in the report of clients.
pub const UNSUPPORTED_LISTED_MAX: usize = 100;
