//! The Redis protocol, implemented without I/O, a clock or a data store.
//!
//! The parser splits received bytes into commands. The session answers commands about the connection itself, and
//! returns commands on keys to the caller. The caller applies each of those to the key's stored state, which gives the
//! new state and the reply.
//!
//! ```text
//! received bytes ─► Parser ─► Arguments ─► Session::handle ─┬─► a reply (PING, HELLO, CLIENT …)
//!                                                          └─► KeyCommands, which the caller applies to its store
//! KeyState (before) ─► KeyCommand::apply ─► KeyState (after) and the reply
//! ```
//! Arguments, replies and error texts are those of Redis 7.2, because clients compare them.

#![forbid(unsafe_code)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod access;
mod arguments;
mod cluster;
mod command_stats;
mod commands;
mod decimal;
mod error;
mod expiry;
mod facts;
mod glob;
mod hash;
mod hash_fields;
mod info;
mod key_command;
mod key_request;
mod key_state;
pub mod limits;
mod open_key;
mod parser;
mod queued;
mod random_fields;
mod reply;
mod script;
mod script_key;
mod sentinel;
mod session;
mod slots;
mod stored;
mod strings;
mod subscriptions;
mod unsupported;

pub use access::KeyAccess;
pub use arguments::Arguments;
pub use cluster::{ClusterNode, ClusterNodes};
pub use command_stats::{CommandIndex, CommandStats};
pub use commands::{
    Flushed, Hello, InquiryTopic, KeyList, KeyRename, ListReply, RedisCredentials, SLOWLOG_ENTRIES_MAX,
    SLOWLOG_FROM_MICROS,
};
pub use error::CommandError;
pub use expiry::{Lifetimes, Moment, TimeUnit};
pub use facts::{ClientFacts, DatabaseKeys, NodeFacts, NodeSnapshot, RedisRules, database_of};
pub use glob::{GlobMatcher, prefix};
pub use hash::HashCommand;
pub use hash_fields::{hash_of, value_of_hash};
pub use info::InfoRequest;
pub use key_command::{ExpireCondition, KeyCommand, Set, SetCondition, SetReply};
pub use key_request::{Joined, KeyRequest};
pub use key_state::KeyState;
pub use open_key::OpenKey;
pub use parser::{Parser, ProtocolError, read_get};
pub use queued::Queued;
pub use random_fields::RandomFields;
pub use reply::{Protocol, Reply};
pub use script::{Script, ScriptSource, ScriptTask, ScriptTransaction};
pub use script_key::ScriptKey;
pub use session::{RespSession, Step, Transaction, TransactionScope, WatchState};
pub use stored::{encode_string, text_of};
pub use unsupported::{UnsupportedCount, UnsupportedCounts, UnsupportedUse};
