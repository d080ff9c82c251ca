//! The commands between `MULTI` and `EXEC`.
//!
//! They are stored as they were sent, and parsed again on execution. So effects, errors and TTLs are evaluated at
//! `EXEC`, as in Redis, and each command sees the database that an earlier `SELECT` has chosen.

mod runs;

use std::sync::Arc;

use bytes::Bytes;

use super::{WatchState, select};
use crate::access::KeyAccess;
use crate::arguments::Arguments;
use crate::commands::{ClientCommand, ConnectionCommand, Request};
use crate::error::CommandError;
use crate::facts::RedisRules;
use crate::key_command::KeyCommand;
use crate::key_request::KeyRequest;
use crate::limits::TRANSACTION_BYTES_MAX;
use crate::parser::Parser;
use crate::reply::{Protocol, Reply};
use crate::unsupported::UnsupportedCause;

/// A transaction. After `EXEC` it is an iterator over its commands.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// The queued commands, each encoded as a RESP array.
    commands: Vec<u8>,
    /// The iterator's position in `commands`, in bytes.
    taken: usize,
    count: usize,
    scope: TransactionScope,
    /// The keyspace that will be selected once all queued commands have run. A queued `SELECT` changes it.
    keyspace: Arc<str>,
    changes_session: bool,
    has_scripts: bool,
    key_commands: usize,
    may_write: bool,
    watch: WatchState,
    /// Whether a command was refused while being queued, which makes `EXEC` fail the whole transaction.
    is_aborted: bool,
    /// True for the result of [`Transaction::next_run`].
    is_run: bool,
    /// The number of commands at the iterator's position that are known not to begin a run.
    singles: usize,
}

/// How many keys a `MULTI` transaction names or watches: none, exactly one, or several.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransactionScope {
    NoKey,
    OneKey {
        keyspace: Arc<str>,
        key: Bytes,
    },
    /// Several keys, or a whole database.
    SeveralKeys,
}

impl Transaction {
    pub(super) fn new(keyspace: Arc<str>) -> Transaction {
        Transaction {
            commands: Vec::new(),
            taken: 0,
            count: 0,
            scope: TransactionScope::NoKey,
            keyspace,
            changes_session: false,
            has_scripts: false,
            key_commands: 0,
            may_write: false,
            watch: WatchState::Nothing,
            is_aborted: false,
            is_run: false,
            singles: 0,
        }
    }

    /// Queues a command. A returned error is the reply to that command.
    pub(super) fn queue(
        &mut self,
        arguments: &Arguments,
        parsed: Result<Request, CommandError>,
        rules: RedisRules,
        is_allowed: impl Fn(&str, KeyAccess) -> bool,
    ) -> Result<(), CommandError> {
        let checked = parsed.and_then(|request| self.note(&request, arguments, rules, is_allowed));
        match checked {
            // These two errors reject the command without aborting the transaction.
            Err(error) if error == CommandError::NESTED_MULTI || error == CommandError::WATCH_IN_MULTI => Err(error),
            Err(error) if error.aborts_transaction() => Err(self.abort(error)),
            Ok(()) | Err(_) if self.is_aborted => Ok(()),
            Ok(()) | Err(_) => {
                let mut encoder = Reply::new(&mut self.commands, Protocol::Resp2);
                encoder.array(arguments.len());
                arguments.from(0).for_each(|argument| encoder.bulk(argument));
                self.count += 1;
                let is_too_long = TRANSACTION_BYTES_MAX < self.commands.len();
                if is_too_long { Err(self.abort(CommandError::TRANSACTION_TOO_LONG)) } else { Ok(()) }
            }
        }
    }

    /// Handles `EXEC`: stops queueing and attaches the `WATCH` state. Fails if the transaction was aborted.
    pub(super) fn close(mut self: Box<Self>, watch: WatchState) -> Result<Box<Transaction>, CommandError> {
        debug_assert!(!watch.is_being_read(), "EXEC waits for the version");
        if self.is_aborted {
            return Err(CommandError::ABORTED);
        }
        match watch.key() {
            Some((keyspace, key)) => self.scope.add(keyspace, key),
            None if watch == WatchState::Several => self.scope = TransactionScope::SeveralKeys,
            None => {}
        }
        self.watch = watch;
        Ok(self)
    }

    pub fn scope(&self) -> &TransactionScope {
        &self.scope
    }

    /// The `WATCH` state at the time of `EXEC`.
    pub fn watch(&self) -> &WatchState {
        &self.watch
    }

    /// True if one of the queued commands changes the connection's state, such as its database or client name.
    pub fn changes_session(&self) -> bool {
        self.changes_session
    }

    pub fn has_scripts(&self) -> bool {
        self.has_scripts
    }

    /// The number of queued commands that name a key.
    pub fn key_commands(&self) -> usize {
        self.key_commands
    }

    /// False if all queued commands only read.
    pub fn may_write(&self) -> bool {
        self.may_write
    }

    /// Returns the number of bytes of memory that the queued commands occupy.
    pub fn size(&self) -> usize {
        self.commands.len()
    }

    /// Checks that a command is allowed in a `MULTI` transaction, and records which keys it uses.
    fn note(
        &mut self,
        request: &Request,
        arguments: &Arguments,
        rules: RedisRules,
        is_allowed: impl Fn(&str, KeyAccess) -> bool,
    ) -> Result<(), CommandError> {
        let access = match request {
            Request::Keys(KeyRequest::One(_, KeyCommand::Hash(command))) if command.never_fits() => {
                return Err(CommandError::HASH_TOO_LONG.into_aborting());
            }
            Request::Keys(request) => {
                request.items().for_each(|(key, _)| self.scope.add(&self.keyspace, key));
                Some(request.access())
            }
            Request::Connection(command) => self.note_other(command, arguments, rules)?,
        };
        self.key_commands += usize::from(access.is_some());
        self.may_write |= access == Some(KeyAccess::Write);
        match access {
            Some(access) if !is_allowed(&self.keyspace, access) => Err(CommandError::no_right(access)),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that `command`, which is not a plain key command, is allowed inside `MULTI`. Also records which keys or
    /// database it uses. Returns the permission that the command needs on the selected database, if any; the caller
    /// must check it.
    fn note_other(
        &mut self,
        command: &ConnectionCommand,
        arguments: &Arguments,
        rules: RedisRules,
    ) -> Result<Option<KeyAccess>, CommandError> {
        match command {
            ConnectionCommand::Multi => return Err(CommandError::NESTED_MULTI),
            ConnectionCommand::Watch(_) => return Err(CommandError::WATCH_IN_MULTI),
            ConnectionCommand::Subscribe(_) => return Err(CommandError::NOT_IN_MULTI.into_aborting()),
            ConnectionCommand::Auth(_) | ConnectionCommand::Hello(_) => {
                let name = arguments[0].to_ascii_lowercase();
                let text = format!("ERR '{}' inside MULTI is not allowed by rondo", name.escape_ascii());
                return Err(CommandError::aborting(text).unsupported(UnsupportedCause::InTransaction));
            }
            ConnectionCommand::Flush(flushed) if !rules.may_flush => return Err(flushed.refusal()),
            ConnectionCommand::Flush(_) => {
                self.scope = TransactionScope::SeveralKeys;
                self.may_write = true;
            }
            ConnectionCommand::List(_) | ConnectionCommand::Cluster(_) | ConnectionCommand::Inquire(_) => {
                self.scope = TransactionScope::SeveralKeys;
            }
            ConnectionCommand::Rename(_) => {
                self.scope = TransactionScope::SeveralKeys;
                return Ok(Some(KeyAccess::Write));
            }
            ConnectionCommand::Script(task) => {
                self.has_scripts = true;
                self.may_write |= task.key().is_some() && !task.is_read_only();
                task.key().into_iter().for_each(|key| self.scope.add(&self.keyspace, key));
                return Ok(task.key().map(|_| KeyAccess::Read));
            }
            ConnectionCommand::Select(name) => {
                let keyspace = select(name)?;
                self.changes_session |= *self.keyspace != keyspace;
                self.keyspace = keyspace.into();
            }
            ConnectionCommand::ReadOnly(_)
            | ConnectionCommand::Client(ClientCommand::SetName(_) | ClientCommand::SetInfo(..)) => {
                self.changes_session = true;
            }
            _ => {}
        }
        Ok(None)
    }

    fn abort(&mut self, error: CommandError) -> CommandError {
        (self.commands, self.is_aborted) = (Vec::new(), true);
        error
    }
}

impl Iterator for Transaction {
    type Item = Arguments;

    fn next(&mut self) -> Option<Arguments> {
        let (mut parser, rest) = (Parser::default(), &self.commands[self.taken..]);
        let length = parser.next(rest).expect("it was encoded within the limits of a command")?;
        (self.taken, self.count) = (self.taken + length, self.count - 1);
        self.singles = self.singles.saturating_sub(1);
        Some(parser.take(Bytes::copy_from_slice(&rest[..length])))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Transaction {}

impl TransactionScope {
    fn add(&mut self, other_keyspace: &Arc<str>, other: &Bytes) {
        match self {
            TransactionScope::NoKey => {
                let (keyspace, key) = (Arc::clone(other_keyspace), Bytes::copy_from_slice(other));
                *self = TransactionScope::OneKey { keyspace, key };
            }
            TransactionScope::OneKey { keyspace, key } if keyspace == other_keyspace && key == other => {}
            TransactionScope::OneKey { .. } | TransactionScope::SeveralKeys => *self = TransactionScope::SeveralKeys,
        }
    }
}
