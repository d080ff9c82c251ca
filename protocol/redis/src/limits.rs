//! Limits on what a client may send.

/// Bytes of one command, including the length prefixes of its arguments. Equal to the frame limit of the binary
/// protocol.
pub const COMMAND_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Arguments of one command, its name included.
pub const ARGUMENTS_MAX: usize = 65_536;
/// Bytes of an inline command, which is sent as one line.
pub const INLINE_BYTES_MAX: usize = 64 * 1024;
/// Bytes of the length line before an array or argument. The longest valid number has 8 digits.
pub const COUNT_LINE_BYTES_MAX: usize = 32;
/// Arguments of a command before the client has logged in, where a login is needed.
pub const ARGUMENTS_BEFORE_LOGIN_MAX: usize = 10;
/// Bytes of one command before the client has logged in, where a login is needed.
pub const COMMAND_BYTES_BEFORE_LOGIN_MAX: usize = 16 * 1024;
/// Bytes of a stored value.
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of a key.
pub const KEY_BYTES_MAX: usize = 4096;
/// Bytes of a name that a client gives itself or its library: a host name of 253 bytes with service, process and
/// thread.
pub const CLIENT_NAME_BYTES_MAX: usize = 1024;
/// Channels or patterns that one connection may subscribe to. A Sentinel has about 30 events.
pub const SUBSCRIPTIONS_MAX: usize = 64;
/// Bytes of the commands between `MULTI` and `EXEC`, as they are sent: some 150,000 `DEL`.
pub const TRANSACTION_BYTES_MAX: usize = COMMAND_BYTES_MAX;
/// Bytes of a script.
pub const SCRIPT_BYTES_MAX: usize = 64 * 1024;
/// Bytes of the arguments of a script; equal to the script's whole memory limit.
pub const SCRIPT_ARGUMENT_BYTES_MAX: usize = 1024 * 1024;
/// The latest expiry time, in milliseconds of Unix time. Later times mean that the value never expires.
pub const EXPIRY_MAX: u64 = (1 << 48) - 1;
