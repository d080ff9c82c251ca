//! The actions that a Redis session asks its caller to perform. The caller owns the store and the connection.

use std::sync::Arc;

use bytes::Bytes;

use super::Transaction;
use crate::commands::{Flushed, Hello, InquiryTopic, KeyList, KeyRename, RedisCredentials};
use crate::info::InfoRequest;
use crate::key_request::KeyRequest;
use crate::script::ScriptTask;
use crate::unsupported::UnsupportedUse;

/// The work that remains for the caller after the session has handled a command.
#[derive(Debug)]
pub enum Step {
    /// Nothing to do: the reply has been appended.
    Replied,
    /// The error has been appended. Count the command for the operator.
    Unsupported(Box<UnsupportedUse>),
    /// Reply with [`InfoRequest::text`], which depends on the user's rights.
    Info(Box<InfoRequest>),
    /// Close the connection when the reply is sent.
    Quit,
    /// Run this request's commands on their keys, and reply with the result.
    Keys(KeyRequest),
    /// `EXEC`: run the commands of this transaction, and reply with an array of their results. If a key named in
    /// `WATCH` has changed, run nothing.
    Execute(Box<Transaction>),
    /// Add these keys to [`Session::watch`](crate::RespSession::watch), and reply `OK`.
    Watch(Vec<Bytes>),
    /// Check that this keyspace exists, call [`Session::select`](crate::RespSession::select), and reply `OK`.
    Select(String),
    /// Check the login, then call [`Session::log_in`](crate::RespSession::log_in) or reply with an error.
    Login(RedisCredentials, Option<Hello>),
    /// `RESET` returned the session to its initial state, in which the client is not logged in.
    Reset,
    List(KeyList),
    /// Ask all shards of the node, and reply with what they know.
    Inquire(InquiryTopic),
    /// Delete all keys of these databases, and reply `OK`. Later commands must not start until that is done.
    Flush(Flushed),
    /// Move a value to another key, after all earlier commands and before all later ones.
    Rename(Box<KeyRename>),
    /// Pass this request to the script interpreter, and reply with the result.
    Script(Arc<ScriptTask>),
    /// `WAIT`: reply with the number of other replicas that have the last write.
    Wait,
}

impl Step {
    /// Returns the number of bytes of memory that this step occupies.
    pub fn size(&self) -> usize {
        match self {
            Step::Keys(request) => request.size(),
            Step::Execute(transaction) => transaction.size(),
            Step::Watch(keys) => keys.iter().map(Bytes::len).sum(),
            Step::Rename(rename) => rename.source.len() + rename.target.len(),
            Step::Script(task) => task.size(),
            Step::Inquire(InquiryTopic::Clients { ids: Some(ids) }) => size_of_val(&ids[..]),
            Step::Inquire(_)
            | Step::Replied
            | Step::Unsupported(_)
            | Step::Info(_)
            | Step::Quit
            | Step::Select(_)
            | Step::Login(..)
            | Step::Reset
            | Step::List(_)
            | Step::Flush(_)
            | Step::Wait => 0,
        }
    }
}
