//! Parses `CLIENT LIST` and `SLOWLOG`, which ask about all connections of the node.

use super::{ConnectionCommand, Request};
use crate::arguments::Arguments;
use crate::decimal::integer;
use crate::error::CommandError;
use crate::expiry::Moment;

/// The time from which a request is in the `SLOWLOG`, in microseconds. It is the default of Redis.
pub const SLOWLOG_FROM_MICROS: u64 = 10_000;
/// The maximum number of entries in the `SLOWLOG`. It is the default of Redis.
pub const SLOWLOG_ENTRIES_MAX: usize = 128;
/// The number of entries that `SLOWLOG GET` returns by default.
const SLOWLOG_ENTRIES_DEFAULT: usize = 10;

/// A command that every shard of the node helps to answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InquiryTopic {
    /// `CLIENT LIST`. `ids` selects some connections, and `None` all.
    Clients {
        ids: Option<Vec<i64>>,
    },
    SlowRequests {
        count: usize,
    },
    SlowCount,
    SlowReset,
}

fn inquiry(topic: InquiryTopic) -> Result<Request, CommandError> {
    Ok(Request::Connection(ConnectionCommand::Inquire(topic)))
}

pub(super) fn client_list(arguments: &Arguments) -> Result<Request, CommandError> {
    let ids = match arguments.len() {
        2 => None,
        4 if arguments.is(2, "TYPE") && arguments.is(3, "NORMAL") => None,
        4 if arguments.is(2, "TYPE") => {
            if !["MASTER", "REPLICA", "SLAVE", "PUBSUB"].iter().any(|kind| arguments.is(3, kind)) {
                return Err(CommandError::new(format!("ERR Unknown client type '{}'", arguments[3].escape_ascii())));
            }
            Some(Vec::new())
        }
        4.. if arguments.is(2, "ID") => {
            let mut ids: Vec<i64> = arguments
                .from(3)
                .map(integer)
                .collect::<Option<_>>()
                .ok_or_else(|| CommandError::new("ERR Invalid client ID".to_owned()))?;
            ids.sort_unstable();
            Some(ids)
        }
        _ => return Err(CommandError::SYNTAX),
    };
    inquiry(InquiryTopic::Clients { ids })
}

pub(super) fn slowlog(arguments: &Arguments, _: &Moment) -> Result<Request, CommandError> {
    inquiry(match (&arguments[1].to_ascii_uppercase()[..], arguments.len()) {
        (b"GET", 2) => InquiryTopic::SlowRequests { count: SLOWLOG_ENTRIES_DEFAULT },
        (b"GET", 3) => match integer(&arguments[2]) {
            Some(-1) => InquiryTopic::SlowRequests { count: SLOWLOG_ENTRIES_MAX },
            Some(count @ 0..) => InquiryTopic::SlowRequests { count: count as usize },
            Some(_) | None => {
                return Err(CommandError::new("ERR count should be greater than or equal to -1".to_owned()));
            }
        },
        (b"LEN", 2) => InquiryTopic::SlowCount,
        (b"RESET", 2) => InquiryTopic::SlowReset,
        _ => return Err(CommandError::subcommand("SLOWLOG", &arguments[1])),
    })
}
