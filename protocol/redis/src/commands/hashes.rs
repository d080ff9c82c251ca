//! Parses and validates the Redis hash commands, such as `HGET` and `HSET`.

use bytes::Bytes;

use super::Request;
use super::keys::{check_fraction, key_of, number};
use super::lists::{ScanOptions, scan_options};
use crate::arguments::Arguments;
use crate::decimal::integer;
use crate::error::CommandError;
use crate::expiry::Moment;
use crate::hash::HashCommand;
use crate::key_command::KeyCommand;
use crate::key_request::KeyRequest;
use crate::random_fields::RandomFields;

type Parsed = Result<Request, CommandError>;

fn one(arguments: &Arguments, command: HashCommand) -> Parsed {
    Ok(Request::Keys(KeyRequest::One(key_of(arguments, 1)?, KeyCommand::Hash(Box::new(command)))))
}

fn names(arguments: &Arguments) -> Vec<Bytes> {
    (2..arguments.len()).map(|index| arguments.shared(index)).collect()
}

/// Parses the commands that read a hash, such as `HGET` and `HGETALL`.
pub(super) fn read(arguments: &Arguments, _: &Moment) -> Parsed {
    let name = || arguments.shared(2);
    one(
        arguments,
        match &arguments[0].to_ascii_uppercase()[..] {
            b"HGET" => HashCommand::Get(name()),
            b"HEXISTS" => HashCommand::Exists(name()),
            b"HSTRLEN" => HashCommand::Length(name()),
            b"HMGET" => HashCommand::GetMany(names(arguments)),
            b"HLEN" => HashCommand::Count,
            b"HKEYS" => HashCommand::All { names: true, values: false },
            b"HVALS" => HashCommand::All { names: false, values: true },
            _ => HashCommand::All { names: true, values: true },
        },
    )
}

/// Parses `HSCAN`. All fields are returned in one reply, so the cursor is validated but not used.
pub(super) fn scan(arguments: &Arguments, _: &Moment) -> Parsed {
    let ScanOptions { pattern, has_values, .. } = scan_options(arguments, 2)?;
    one(arguments, HashCommand::Scan { pattern, has_values })
}

/// Parses `HSET` and `HMSET`.
pub(super) fn set(arguments: &Arguments, _: &Moment) -> Parsed {
    if !arguments.len().is_multiple_of(2) {
        return Err(CommandError::arity(&arguments[0]));
    }
    let pairs = (2..arguments.len()).step_by(2);
    let fields = pairs.map(|index| (arguments.shared(index), arguments.shared(index + 1))).collect();
    one(arguments, HashCommand::Set { fields, says_ok: arguments.is(0, "HMSET") })
}

pub(super) fn set_absent(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, HashCommand::SetAbsent(arguments.shared(2), arguments.shared(3)))
}

pub(super) fn delete(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, HashCommand::Delete(names(arguments)))
}

/// Parses `HGETDEL key FIELDS number field …`.
pub(super) fn get_and_delete(arguments: &Arguments, _: &Moment) -> Parsed {
    let error = |text: &str| Err(CommandError::new(text.to_owned()));
    if !arguments.is(2, "FIELDS") {
        return error("ERR Mandatory argument FIELDS is missing or not at the right position");
    }
    match integer(&arguments[3]).and_then(|count| usize::try_from(count).ok()) {
        None | Some(0) => error("ERR Number of fields must be a positive integer"),
        Some(count) if count != arguments.len() - 4 => {
            error("ERR The `numfields` parameter must match the number of arguments")
        }
        Some(_) => one(
            arguments,
            HashCommand::GetAndDelete((4..arguments.len()).map(|index| arguments.shared(index)).collect()),
        ),
    }
}

/// Parses `HRANDFIELD key [count [WITHVALUES]]`.
pub(super) fn random(arguments: &Arguments, moment: &Moment) -> Parsed {
    let has_values = arguments.len() == 4 && arguments.is(3, "WITHVALUES");
    let count = if 2 < arguments.len() { Some(number(arguments, 2)?) } else { None };
    let (least, error) = (-i64::MAX, "ERR value is out of range");
    if count.is_some_and(|count| count < least) {
        return Err(CommandError::new(format!("{error}, value must between {least} and {}", i64::MAX)));
    }
    if 3 < arguments.len() && !has_values {
        return Err(CommandError::SYNTAX);
    }
    if has_values && count.is_some_and(|count| i64::MAX.unsigned_abs() / 2 < count.unsigned_abs()) {
        return Err(CommandError::new(error.to_owned()));
    }
    one(arguments, HashCommand::Random(RandomFields { count, has_values, seed: moment.seed }))
}

pub(super) fn increment(arguments: &Arguments, _: &Moment) -> Parsed {
    one(arguments, HashCommand::Add(arguments.shared(2), number(arguments, 3)?))
}

pub(super) fn increment_float(arguments: &Arguments, _: &Moment) -> Parsed {
    check_fraction(&arguments[3], CommandError::INFINITE_VALUE)?;
    one(arguments, HashCommand::AddFloat(arguments.shared(2), arguments.shared(3)))
}
