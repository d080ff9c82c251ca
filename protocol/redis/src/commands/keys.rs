//! Parses and validates the Redis string and key commands, such as `GET`, `SET` and `EXPIRE`.

use bytes::Bytes;

use super::Request;
use super::options::{getex_expiry, plain_set, set_of, value_of};
use crate::arguments::Arguments;
use crate::decimal::{float, integer, is_infinity};
use crate::error::CommandError;
use crate::expiry::{Moment, TimeUnit};
use crate::key_command::{ExpireCondition, KeyCommand, Set, SetCondition, SetReply};
use crate::key_request::{Joined, KeyRequest};
use crate::limits::KEY_BYTES_MAX;

type Parsed = Result<Request, CommandError>;

/// Returns the argument at `index` as a key, or an error if it is empty or too long.
pub(super) fn key_of(arguments: &Arguments, index: usize) -> Result<Bytes, CommandError> {
    match arguments[index].len() {
        0 => Err(CommandError::aborting("ERR empty keys are not supported by rondo".to_owned())),
        length if KEY_BYTES_MAX < length => {
            Err(CommandError::aborting(format!("ERR key is longer than {KEY_BYTES_MAX} bytes")))
        }
        _ => Ok(arguments.shared(index)),
    }
}

/// Builds a request that applies `command` to the key in the first argument.
fn one(arguments: &Arguments, command: KeyCommand) -> Parsed {
    Ok(Request::Keys(KeyRequest::One(key_of(arguments, 1)?, command)))
}

/// Builds a request that applies `command` to every key in the arguments. `joined` determines how the replies are
/// combined.
fn each(arguments: &Arguments, command: &KeyCommand, joined: Joined) -> Parsed {
    if arguments.len() == 2 && joined == Joined::Sum {
        return one(arguments, command.clone());
    }
    let items = (1..arguments.len()).map(|index| Ok((key_of(arguments, index)?, command.clone())));
    Ok(Request::Keys(KeyRequest::Many(items.collect::<Result<_, _>>()?, joined)))
}

pub(super) fn number(arguments: &Arguments, index: usize) -> Result<i64, CommandError> {
    integer(&arguments[index]).ok_or(CommandError::NO_INTEGER)
}

/// Checks that `text` is a valid floating-point increment. If it is `inf` or another spelling of infinity, returns the
/// error passed as `infinite`.
pub(super) fn check_fraction(text: &[u8], infinite: CommandError) -> Result<(), CommandError> {
    match float(text) {
        Some(_) => Ok(()),
        None if is_infinity(text) => Err(infinite),
        None => Err(CommandError::NO_FLOAT),
    }
}

pub(super) fn get(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::Get)
}

pub(super) fn mget(arguments: &Arguments, _: &Moment) -> Parsed {
    each(arguments, &KeyCommand::GetAmongMany, Joined::Array)
}

/// Parses `EXISTS` and `TOUCH`.
pub(super) fn exists(arguments: &Arguments, _: &Moment) -> Parsed {
    each(arguments, &KeyCommand::Exists, Joined::Sum)
}

pub(super) fn delete(arguments: &Arguments, _: &Moment) -> Parsed {
    each(arguments, &KeyCommand::Delete, Joined::Sum)
}

pub(super) fn length(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::Length)
}

pub(super) fn get_range(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::Range { start: number(arguments, 2)?, end: number(arguments, 3)? })
}

pub(super) fn type_of(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::Type)
}

pub(super) fn memory(arguments: &Arguments, _: &Moment) -> Parsed {
    if !arguments.is(1, "USAGE") {
        return Err(CommandError::subcommand("MEMORY", &arguments[1]));
    }
    if arguments.len() != 3 && !(arguments.len() == 5 && arguments.is(3, "SAMPLES")) {
        return Err(CommandError::SYNTAX);
    }
    Ok(Request::Keys(KeyRequest::One(key_of(arguments, 2)?, KeyCommand::MemoryUsage)))
}

/// The time unit of a command such as `TTL`, `PTTL` or `EXPIREAT`, derived from its name.
fn unit_of(arguments: &Arguments) -> TimeUnit {
    let name = arguments[0].to_ascii_uppercase();
    match (name.starts_with(b"P"), name.ends_with(b"TIME") || name.ends_with(b"AT")) {
        (false, false) => TimeUnit::SECONDS,
        (true, false) => TimeUnit::MILLIS,
        (false, true) => TimeUnit::UNIX_SECONDS,
        (true, true) => TimeUnit::UNIX_MILLIS,
    }
}

pub(super) fn expiry(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::Expiry(unit_of(arguments)))
}

pub(super) fn expire(arguments: &Arguments, moment: &Moment) -> Parsed {
    let mut condition = ExpireCondition::default();
    for word in arguments.from(3) {
        match &word.to_ascii_uppercase()[..] {
            b"NX" => condition.is_absent = true,
            b"XX" => condition.is_present = true,
            b"GT" => condition.is_later = true,
            b"LT" => condition.is_earlier = true,
            _ => return Err(CommandError::new(format!("ERR Unsupported option {}", word.escape_ascii()))),
        }
    }
    let ExpireCondition { is_absent, is_present, is_later, is_earlier } = condition;
    if is_absent && (is_present || is_later || is_earlier) {
        let text = "ERR NX and XX, GT or LT options at the same time are not compatible";
        return Err(CommandError::new(text.to_owned()));
    }
    if is_later && is_earlier {
        return Err(CommandError::new("ERR GT and LT options at the same time are not compatible".to_owned()));
    }
    one(arguments, KeyCommand::ExpireAt(moment.any_expiry(arguments, 2, unit_of(arguments))?, condition))
}

pub(super) fn persist(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::Persist)
}

pub(super) fn set(arguments: &Arguments, moment: &Moment) -> Parsed {
    one(arguments, KeyCommand::Set(Box::new(set_of(arguments, moment)?)))
}

/// Parses `SETEX` and `PSETEX`.
pub(super) fn set_expiring(arguments: &Arguments, moment: &Moment) -> Parsed {
    let expires_at = moment.expiry(arguments, 2, unit_of(arguments))?;
    one(arguments, KeyCommand::Set(Box::new(plain_set(value_of(arguments, 3)?, expires_at))))
}

pub(super) fn set_absent(arguments: &Arguments, moment: &Moment) -> Parsed {
    let set = plain_set(value_of(arguments, 2)?, moment.fresh_expiry());
    one(arguments, KeyCommand::Set(Box::new(Set { condition: SetCondition::Absent, reply: SetReply::Flag, ..set })))
}

pub(super) fn get_and_set(arguments: &Arguments, moment: &Moment) -> Parsed {
    let set = plain_set(value_of(arguments, 2)?, moment.fresh_expiry());
    one(arguments, KeyCommand::Set(Box::new(Set { reply: SetReply::Old, ..set })))
}

pub(super) fn mset(arguments: &Arguments, moment: &Moment) -> Parsed {
    if arguments.len().is_multiple_of(2) {
        return Err(CommandError::arity(&arguments[0]));
    }
    let items = (1..arguments.len()).step_by(2).map(|index| {
        let set = plain_set(value_of(arguments, index + 1)?, moment.fresh_expiry());
        Ok((key_of(arguments, index)?, KeyCommand::Set(Box::new(set))))
    });
    let mut items: Vec<_> = items.collect::<Result<_, _>>()?;
    // With a single key only the last value counts, and one write is atomic.
    if items.iter().all(|(key, _)| *key == items[0].0) {
        items.drain(..items.len() - 1);
    }
    Ok(Request::Keys(KeyRequest::Many(items, Joined::Ok)))
}

pub(super) fn get_and_delete(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::GetAndDelete)
}

pub(super) fn get_and_expire(arguments: &Arguments, moment: &Moment) -> Parsed {
    let expiry = getex_expiry(arguments, moment)?;
    one(arguments, expiry.map_or(KeyCommand::Get, KeyCommand::GetAndExpire))
}

/// Parses `DELIFEQ key value`.
pub(super) fn delete_if_equal(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::DeleteIf(arguments.shared(2), true))
}

/// Parses `DELEX key [IFEQ value | IFNE value]`.
pub(super) fn delete_if(arguments: &Arguments, _: &Moment) -> Parsed {
    match arguments.len() {
        2 => one(arguments, KeyCommand::Delete),
        4 if arguments.is(2, "IFEQ") => one(arguments, KeyCommand::DeleteIf(arguments.shared(3), true)),
        4 if arguments.is(2, "IFNE") => one(arguments, KeyCommand::DeleteIf(arguments.shared(3), false)),
        _ => Err(CommandError::SYNTAX),
    }
}

pub(super) fn increment(arguments: &Arguments, _: &Moment) -> Parsed {
    let more = if arguments.len() == 3 { number(arguments, 2)? } else { 1 };
    one(arguments, KeyCommand::Add(more))
}

pub(super) fn decrement(arguments: &Arguments, _: &Moment) -> Parsed {
    let less = if arguments.len() == 3 { number(arguments, 2)? } else { 1 };
    let more = less.checked_neg().ok_or_else(|| CommandError::new("ERR decrement would overflow".to_owned()))?;
    one(arguments, KeyCommand::Add(more))
}

pub(super) fn increment_float(arguments: &Arguments, _: &Moment) -> Parsed {
    check_fraction(&arguments[2], CommandError::INFINITE)?;
    one(arguments, KeyCommand::AddFloat(arguments.shared(2)))
}

pub(super) fn append(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, KeyCommand::Append(value_of(arguments, 2)?))
}

pub(super) fn set_range(arguments: &Arguments, _: &Moment) -> Parsed {
    let offset = usize::try_from(number(arguments, 2)?).map_err(|_| CommandError::BAD_OFFSET)?;
    one(arguments, KeyCommand::Overwrite(offset, value_of(arguments, 3)?))
}
