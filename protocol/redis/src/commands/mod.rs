//! Parses Redis commands into validated requests.

mod connection;
mod hashes;
mod inquiries;
mod keys;
mod lists;
mod options;
mod refused;
mod rename;
mod scripts;
mod table;

use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::key_request::KeyRequest;
use crate::unsupported::UnsupportedCause;

pub(crate) use connection::ClientCommand;
pub use connection::{ConnectionCommand, Hello, RedisCredentials};
pub use inquiries::{InquiryTopic, SLOWLOG_ENTRIES_MAX, SLOWLOG_FROM_MICROS};
pub use lists::{Flushed, KeyList, ListReply};
pub(crate) use refused::why_lacking;
pub use rename::KeyRename;
pub(crate) use scripts::parse_in_script;
pub(crate) use table::{COMMANDS, CommandInfo, CommandKind, find, index_of};

/// A valid command.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    Keys(KeyRequest),
    Connection(ConnectionCommand),
}

/// Parses and validates a command. It must have at least one argument, its name.
pub(crate) fn parse(arguments: &Arguments, moment: &Moment) -> Result<Request, CommandError> {
    let Some(info) = find(&arguments[0]) else {
        return Err(refused::unknown(arguments).into_aborting().unsupported(UnsupportedCause::Command));
    };
    info.check_arity(arguments).map_err(CommandError::into_aborting)?;
    (info.parse)(arguments, moment)
}
