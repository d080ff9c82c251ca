//! Parses `RENAME` and `RENAMENX`.

use bytes::Bytes;

use super::keys::key_of;
use super::{ConnectionCommand, Request};
use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::expiry::Moment;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRename {
    pub source: Bytes,
    pub target: Bytes,
    /// False for `RENAMENX`.
    pub overwrites: bool,
}

pub(super) fn rename(arguments: &Arguments, _: &Moment) -> Result<Request, CommandError> {
    let (source, target) = (key_of(arguments, 1)?, key_of(arguments, 2)?);
    let rename = KeyRename { source, target, overwrites: arguments.is(0, "RENAME") };
    Ok(Request::Connection(ConnectionCommand::Rename(Box::new(rename))))
}
