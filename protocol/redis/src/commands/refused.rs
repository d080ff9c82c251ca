//! Redis commands that rondo does not support, with the reasons.

use crate::arguments::Arguments;
use crate::error::{CommandError, lower};

/// The unsupported Redis commands, in groups. Each group has the explanation that its error message gives.
const LACKING: &[(&str, &[&str])] = &[
    (
        "rondo has no lists",
        &[
            "blmove",
            "blmpop",
            "blpop",
            "brpop",
            "brpoplpush",
            "lindex",
            "linsert",
            "llen",
            "lmove",
            "lmpop",
            "lpop",
            "lpos",
            "lpush",
            "lpushx",
            "lrange",
            "lrem",
            "lset",
            "ltrim",
            "rpop",
            "rpoplpush",
            "rpush",
            "rpushx",
            "sort",
            "sort_ro",
        ],
    ),
    (
        "rondo has no sets",
        &[
            "sadd",
            "scard",
            "sdiff",
            "sdiffstore",
            "sinter",
            "sintercard",
            "sinterstore",
            "sismember",
            "smembers",
            "smismember",
            "smove",
            "spop",
            "srandmember",
            "srem",
            "sscan",
            "sunion",
            "sunionstore",
        ],
    ),
    (
        "rondo has no sorted sets",
        &[
            "bzmpop",
            "bzpopmax",
            "bzpopmin",
            "zadd",
            "zcard",
            "zcount",
            "zdiff",
            "zdiffstore",
            "zincrby",
            "zinter",
            "zintercard",
            "zinterstore",
            "zlexcount",
            "zmpop",
            "zmscore",
            "zpopmax",
            "zpopmin",
            "zrandmember",
            "zrange",
            "zrangebylex",
            "zrangebyscore",
            "zrangestore",
            "zrank",
            "zrem",
            "zremrangebylex",
            "zremrangebyrank",
            "zremrangebyscore",
            "zrevrange",
            "zrevrangebylex",
            "zrevrangebyscore",
            "zrevrank",
            "zscan",
            "zscore",
            "zunion",
            "zunionstore",
        ],
    ),
    (
        "rondo has no streams",
        &[
            "xack",
            "xadd",
            "xautoclaim",
            "xclaim",
            "xdel",
            "xgroup",
            "xinfo",
            "xlen",
            "xpending",
            "xrange",
            "xread",
            "xreadgroup",
            "xrevrange",
            "xsetid",
            "xtrim",
        ],
    ),
    (
        "rondo has no publish and subscribe; `rondo watch` follows the changes of keys",
        &["publish", "pubsub", "spublish", "ssubscribe", "sunsubscribe"],
    ),
    (
        "rondo has no geographic commands",
        &[
            "geoadd",
            "geodist",
            "geohash",
            "geopos",
            "georadius",
            "georadius_ro",
            "georadiusbymember",
            "georadiusbymember_ro",
            "geosearch",
            "geosearchstore",
        ],
    ),
    ("rondo has no bitmap commands", &["bitcount", "bitfield", "bitfield_ro", "bitop", "bitpos", "getbit", "setbit"]),
    ("rondo does not support comparing strings", &["lcs"]),
    ("rondo cannot dump or move single keys; back up whole keyspaces instead", &["dump", "migrate", "restore"]),
    ("rondo has no per-value encodings", &["object"]),
    ("rondo has no HyperLogLog", &["pfadd", "pfcount", "pfdebug", "pfmerge", "pfselftest"]),
    ("rondo has scripts, but no functions", &["fcall", "fcall_ro", "function"]),
    ("it would change two keys at once, and rondo changes one at a time", &["copy", "move", "msetnx", "swapdb"]),
    (
        "rondo is administered with its own command line; see `rondo --help`",
        &[
            "acl",
            "bgrewriteaof",
            "bgsave",
            "debug",
            "failover",
            "lastsave",
            "latency",
            "module",
            "monitor",
            "replicaof",
            "save",
            "shutdown",
            "slaveof",
        ],
    ),
];

/// The explanation for a known Redis command that rondo does not support. `name` is in lower case.
pub(crate) fn why_lacking(name: &str) -> Option<&'static str> {
    LACKING.iter().find(|(_, names)| names.contains(&name)).map(|(why, _)| *why)
}

/// Returns the error for an unknown or unsupported command. The message starts like that of Redis, because clients
/// recognise that prefix.
pub(super) fn unknown(arguments: &Arguments) -> CommandError {
    let name = lower(&arguments[0]);
    if let Some(why) = why_lacking(&name) {
        return CommandError::new(format!("ERR unknown command '{name}': {why}"));
    }
    let mut text = format!(
        "ERR unknown command '{}', with args beginning with: ",
        arguments[0][..arguments[0].len().min(128)].escape_ascii()
    );
    for argument in arguments.from(1) {
        if 128 < text.len() {
            break;
        }
        text += &format!("'{}' ", argument[..argument.len().min(64)].escape_ascii());
    }
    CommandError::new(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::find;

    fn told(words: &[&str]) -> String {
        unknown(&words.iter().map(|word| word.as_bytes()).collect()).to_string()
    }

    #[test]
    fn what_is_lacking_is_refused_by_name() {
        assert_eq!(told(&["XADD", "a", "*"]), "ERR unknown command 'xadd': rondo has no streams");
        assert!(told(&["copy", "a", "b"]).starts_with("ERR unknown command 'copy': it would change two keys"));
        assert_eq!(told(&["nonsense", "a", "b"]), "ERR unknown command 'nonsense', with args beginning with: 'a' 'b' ");
    }

    #[test]
    fn what_is_there_is_not_called_lacking() {
        for name in LACKING.iter().flat_map(|(_, names)| *names) {
            assert!(find(name.as_bytes()).is_none(), "{name}");
        }
    }
}
