//! The table of all commands.

use super::{Request, connection, hashes, inquiries, keys, lists, rename, scripts};
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::expiry::Moment;

/// A command, as `COMMAND` describes it.
#[derive(Debug)]
pub(crate) struct CommandInfo {
    /// The command name, in lower case.
    pub(crate) name: &'static str,
    /// The name packed into an integer for fast lookup; see [`number_of`].
    number: u128,
    /// The number of arguments, including the name; -n means at least n.
    pub(crate) arity: i32,
    pub(crate) kind: CommandKind,
    /// Where the keys are among the command's arguments: first index, last index and step. A negative last index counts
    /// from the end.
    pub(crate) keys: (i32, i32, i32),
    pub(crate) summary: &'static str,
    pub(super) parse: fn(&Arguments, &Moment) -> Result<Request, CommandError>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommandKind {
    Read,
    Write,
    Connection,
}

impl CommandInfo {
    pub(crate) fn check_arity(&self, arguments: &Arguments) -> Result<(), CommandError> {
        let given = arguments.len() as i32;
        let is_right = if self.arity < 0 { -self.arity <= given } else { self.arity == given };
        if is_right { Ok(()) } else { Err(CommandError::arity(&arguments[0])) }
    }
}

/// The maximum length of a command name, in bytes.
const NAME_BYTES_MAX: usize = 16;

/// Converts a command name to lower case and packs it into an integer. The integers compare faster than the names, and
/// sort in the same order.
const fn number_of(name: &[u8]) -> u128 {
    let (mut bytes, mut place) = ([0; NAME_BYTES_MAX], 0);
    while place < name.len() {
        bytes[place] = name[place].to_ascii_lowercase();
        place += 1;
    }
    u128::from_be_bytes(bytes)
}

/// Looks up a command by name, ignoring case.
pub(crate) fn find(name: &[u8]) -> Option<&'static CommandInfo> {
    Some(&COMMANDS[index_of(name)?])
}

/// The index in [`COMMANDS`] of the command `name`, ignoring case.
pub(crate) fn index_of(name: &[u8]) -> Option<usize> {
    // Reject a name that ends with a zero byte. `number_of` pads names with zeros, so `GET\0` would match `GET`.
    if NAME_BYTES_MAX < name.len() || name.last() == Some(&0) {
        return None;
    }
    let number = number_of(name);
    COMMANDS.binary_search_by_key(&number, |info| info.number).ok()
}

const NO_KEYS: (i32, i32, i32) = (0, 0, 0);
const ONE_KEY: (i32, i32, i32) = (1, 1, 1);
const ALL_KEYS: (i32, i32, i32) = (1, -1, 1);

macro_rules! commands {
    ($($name:literal $arity:literal $kind:ident $keys:expr, $parse:expr, $summary:literal;)*) => {
        &[$(CommandInfo {
            name: $name,
            number: number_of($name.as_bytes()),
            arity: $arity,
            kind: CommandKind::$kind,
            keys: $keys,
            summary: $summary,
            parse: $parse,
        }),*]
    };
}

/// All commands, sorted by name.
pub(crate) static COMMANDS: &[CommandInfo] = commands! {
    "append" 3 Write ONE_KEY, keys::append, "Appends to a string, or creates it.";
    "asking" 1 Connection NO_KEYS, connection::no_arguments, "Does nothing: each node takes any key.";
    "auth" -2 Connection NO_KEYS, connection::auth, "Logs in.";
    "client" -2 Connection NO_KEYS, connection::client, "Names this connection, and lists those of the node.";
    "cluster" -2 Connection NO_KEYS, connection::cluster, "Tells which node has which hash slots.";
    "command" -1 Connection NO_KEYS, connection::command, "Describes the commands.";
    "config" -2 Connection NO_KEYS, connection::config, "Returns settings.";
    "dbsize" 1 Read NO_KEYS, lists::count, "Counts the keys of the database.";
    "decr" 2 Write ONE_KEY, keys::decrement, "Subtracts 1 from a number.";
    "decrby" 3 Write ONE_KEY, keys::decrement, "Subtracts from a number.";
    "del" -2 Write ALL_KEYS, keys::delete, "Deletes keys.";
    "delex" -2 Write ONE_KEY, keys::delete_if, "Deletes a key if its value equals or differs from another.";
    "delifeq" 3 Write ONE_KEY, keys::delete_if_equal, "Deletes a key if it has this value.";
    "discard" 1 Connection NO_KEYS, connection::no_arguments, "Forgets the commands since MULTI.";
    "echo" 2 Connection NO_KEYS, connection::echo, "Returns its argument.";
    "eval" -3 Connection NO_KEYS, scripts::eval, "Runs a script on one key.";
    "eval_ro" -3 Connection NO_KEYS, scripts::eval, "Runs a script that only reads.";
    "evalsha" -3 Connection NO_KEYS, scripts::eval, "Runs a script that the node keeps.";
    "evalsha_ro" -3 Connection NO_KEYS, scripts::eval, "Runs a script that the node keeps and that only reads.";
    "exec" 1 Connection NO_KEYS, connection::no_arguments, "Carries out the commands since MULTI.";
    "exists" -2 Read ALL_KEYS, keys::exists, "Counts the keys that exist.";
    "expire" -3 Write ONE_KEY, keys::expire, "Gives a key a time to live in seconds.";
    "expireat" -3 Write ONE_KEY, keys::expire, "Has a key expire at a time in seconds.";
    "expiretime" 2 Read ONE_KEY, keys::expiry, "When a key expires, in seconds.";
    "flushall" -1 Write NO_KEYS, lists::flush, "Deletes the keys of all databases.";
    "flushdb" -1 Write NO_KEYS, lists::flush, "Deletes the keys of the database.";
    "get" 2 Read ONE_KEY, keys::get, "Returns a string.";
    "getdel" 2 Write ONE_KEY, keys::get_and_delete, "Returns a string and deletes it.";
    "getex" -2 Write ONE_KEY, keys::get_and_expire, "Returns a string and changes when it expires.";
    "getrange" 4 Read ONE_KEY, keys::get_range, "Returns a part of a string.";
    "getset" 3 Write ONE_KEY, keys::get_and_set, "Sets a string and returns the one before.";
    "hdel" -3 Write ONE_KEY, hashes::delete, "Deletes fields of a hash.";
    "hello" -1 Connection NO_KEYS, connection::hello, "Chooses the version of the protocol.";
    "hexists" 3 Read ONE_KEY, hashes::read, "Whether a field of a hash exists.";
    "hget" 3 Read ONE_KEY, hashes::read, "Returns a field of a hash.";
    "hgetall" 2 Read ONE_KEY, hashes::read, "Returns all fields of a hash with their names.";
    "hgetdel" -5 Write ONE_KEY, hashes::get_and_delete, "Returns fields of a hash and deletes them.";
    "hincrby" 4 Write ONE_KEY, hashes::increment, "Adds to a number in a hash.";
    "hincrbyfloat" 4 Write ONE_KEY, hashes::increment_float, "Adds a fraction to a number in a hash.";
    "hkeys" 2 Read ONE_KEY, hashes::read, "Returns the names of the fields of a hash.";
    "hlen" 2 Read ONE_KEY, hashes::read, "Counts the fields of a hash.";
    "hmget" -3 Read ONE_KEY, hashes::read, "Returns several fields of a hash.";
    "hmset" -4 Write ONE_KEY, hashes::set, "Sets fields of a hash.";
    "hrandfield" -2 Read ONE_KEY, hashes::random, "Returns fields of a hash at random.";
    "hscan" -3 Read ONE_KEY, hashes::scan, "Returns the fields of a hash that match a pattern.";
    "hset" -4 Write ONE_KEY, hashes::set, "Sets fields of a hash.";
    "hsetnx" 4 Write ONE_KEY, hashes::set_absent, "Sets a field of a hash if it does not exist.";
    "hstrlen" 3 Read ONE_KEY, hashes::read, "The length of a field of a hash.";
    "hvals" 2 Read ONE_KEY, hashes::read, "Returns the fields of a hash without their names.";
    "incr" 2 Write ONE_KEY, keys::increment, "Adds 1 to a number.";
    "incrby" 3 Write ONE_KEY, keys::increment, "Adds to a number.";
    "incrbyfloat" 3 Write ONE_KEY, keys::increment_float, "Adds a fraction to a number.";
    "info" -1 Connection NO_KEYS, connection::info, "Describes the node.";
    "keys" 2 Read NO_KEYS, lists::keys, "Returns the keys that match a pattern.";
    "memory" -2 Read (2, 2, 1), keys::memory, "How many bytes a value takes.";
    "mget" -2 Read ALL_KEYS, keys::mget, "Returns several strings.";
    "mset" -3 Write (1, -1, 2), keys::mset, "Sets several strings, one after the other.";
    "multi" 1 Connection NO_KEYS, connection::no_arguments, "Begins a transaction.";
    "persist" 2 Write ONE_KEY, keys::persist, "Keeps a key for ever.";
    "pexpire" -3 Write ONE_KEY, keys::expire, "Gives a key a time to live in milliseconds.";
    "pexpireat" -3 Write ONE_KEY, keys::expire, "Has a key expire at a time in milliseconds.";
    "pexpiretime" 2 Read ONE_KEY, keys::expiry, "When a key expires, in milliseconds.";
    "ping" -1 Connection NO_KEYS, connection::ping, "Answers PONG.";
    "psetex" 4 Write ONE_KEY, keys::set_expiring, "Sets a string with a time to live in milliseconds.";
    "psubscribe" -2 Connection NO_KEYS, connection::subscribe, "Waits for events of a Sentinel; there are none.";
    "pttl" 2 Read ONE_KEY, keys::expiry, "How long a key lives yet, in milliseconds.";
    "punsubscribe" -1 Connection NO_KEYS, connection::subscribe, "Ends PSUBSCRIBE.";
    "quit" -1 Connection NO_KEYS, connection::no_arguments, "Closes the connection.";
    "randomkey" 1 Read NO_KEYS, lists::random, "Returns any key.";
    "readonly" 1 Connection NO_KEYS, connection::no_arguments, "Has one copy answer reads where the last write wins.";
    "readwrite" 1 Connection NO_KEYS, connection::no_arguments, "Has reads answered as the keyspace says.";
    "rename" 3 Write (1, 2, 1), rename::rename, "Copies a value to another key, and then deletes its key.";
    "renamenx" 3 Write (1, 2, 1), rename::rename, "Renames a key if the new one does not exist.";
    "reset" 1 Connection NO_KEYS, connection::no_arguments, "Makes the connection as new.";
    "role" 1 Connection NO_KEYS, connection::no_arguments, "Says that this node takes writes.";
    "scan" -2 Read NO_KEYS, lists::scan, "Returns a page of keys.";
    "script" -2 Connection NO_KEYS, scripts::script, "Keeps scripts, and forgets them.";
    "select" 2 Connection NO_KEYS, connection::select, "Chooses a database.";
    "sentinel" -2 Connection NO_KEYS, connection::sentinel, "Says where the master is: here.";
    "set" -3 Write ONE_KEY, keys::set, "Sets a string.";
    "setex" 4 Write ONE_KEY, keys::set_expiring, "Sets a string with a time to live in seconds.";
    "setnx" 3 Write ONE_KEY, keys::set_absent, "Sets a string if the key does not exist.";
    "setrange" 4 Write ONE_KEY, keys::set_range, "Overwrites a part of a string.";
    "slowlog" -2 Connection NO_KEYS, inquiries::slowlog, "Returns the slowest recent requests of the node.";
    "strlen" 2 Read ONE_KEY, keys::length, "The length of a string.";
    "subscribe" -2 Connection NO_KEYS, connection::subscribe, "Waits for events of a Sentinel; there are none.";
    "substr" 4 Read ONE_KEY, keys::get_range, "Returns a part of a string.";
    "time" 1 Connection NO_KEYS, connection::no_arguments, "The time of the node.";
    "touch" -2 Read ALL_KEYS, keys::exists, "Counts the keys that exist.";
    "ttl" 2 Read ONE_KEY, keys::expiry, "How long a key lives yet, in seconds.";
    "type" 2 Read ONE_KEY, keys::type_of, "The type of a value.";
    "unlink" -2 Write ALL_KEYS, keys::delete, "Deletes keys.";
    "unsubscribe" -1 Connection NO_KEYS, connection::subscribe, "Ends SUBSCRIBE.";
    "unwatch" 1 Connection NO_KEYS, connection::no_arguments, "Forgets the watched keys.";
    "wait" 3 Connection NO_KEYS, connection::wait, "How many other replicas have the last write.";
    "watch" -2 Connection ALL_KEYS, connection::watch, "Has EXEC do nothing if a key has changed.";
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_found_by_its_name() {
        assert!(COMMANDS.is_sorted_by(|one, other| one.name < other.name));
        for info in COMMANDS {
            let upper = info.name.to_ascii_uppercase();
            assert!(find(upper.as_bytes()).is_some_and(|found| found.name == info.name), "{upper}");
        }
        assert!(find(b"").is_none() && find(b"get\0").is_none() && find(&[b'x'; 100]).is_none());
    }
}
