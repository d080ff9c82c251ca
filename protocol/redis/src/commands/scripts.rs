//! Parses and validates the Redis scripting commands, such as `EVAL`.

use bytes::Bytes;

use super::keys::key_of;
use super::table::find;
use super::{ConnectionCommand, Request, parse};
use crate::arguments::Arguments;
use crate::decimal::integer;
use crate::error::{CommandError, lower};
use crate::expiry::Moment;
use crate::limits::{SCRIPT_ARGUMENT_BYTES_MAX, SCRIPT_BYTES_MAX};
use crate::script::{Script, ScriptSource, ScriptTask};
use crate::unsupported::UnsupportedCause;

type Parsed = Result<Request, CommandError>;

fn task(task: ScriptTask) -> Parsed {
    Ok(Request::Connection(ConnectionCommand::Script(task)))
}

/// Parses and validates a command that a running script has called.
pub(crate) fn parse_in_script(arguments: &Arguments, moment: &Moment) -> Parsed {
    match find(&arguments[0]) {
        Some(info) if info.check_arity(arguments).is_err() => {
            Err(CommandError::new("ERR Wrong number of args calling Redis command from script".to_owned()))
        }
        None if super::why_lacking(&lower(&arguments[0])).is_none() => {
            Err(CommandError::new("ERR Unknown Redis command called from script".to_owned())
                .unsupported(UnsupportedCause::Command))
        }
        Some(_) | None => parse(arguments, moment),
    }
}

/// Parses `EVAL`, `EVALSHA` and their read-only variants.
pub(super) fn eval(arguments: &Arguments, _: &Moment) -> Parsed {
    let keys = integer(&arguments[2]).ok_or(CommandError::NO_INTEGER)?;
    let key = match usize::try_from(keys) {
        Err(_) => return Err(CommandError::new("ERR Number of keys can't be negative".to_owned())),
        Ok(keys) if arguments.len() - 3 < keys => {
            return Err(CommandError::new("ERR Number of keys can't be greater than number of args".to_owned()));
        }
        Ok(0) => None,
        Ok(1) => Some(key_of(arguments, 3)?),
        Ok(keys) => {
            let error = format!("CROSSSLOT a script may use only one key in rondo, but this one declares {keys}");
            return Err(CommandError::aborting(error).unsupported(UnsupportedCause::ScriptKeys));
        }
    };
    let name = lower(&arguments[0]);
    let source = match name.starts_with("evalsha") {
        true => ScriptSource::Hash(arguments.shared(1)),
        false => ScriptSource::Text(text_of(arguments, 1)?),
    };
    let rest = 3 + usize::from(key.is_some())..arguments.len();
    if SCRIPT_ARGUMENT_BYTES_MAX < rest.clone().map(|index| arguments[index].len()).sum() {
        let error = format!("ERR script arguments exceed the limit of {SCRIPT_ARGUMENT_BYTES_MAX} bytes");
        return Err(CommandError::aborting(error).unsupported(UnsupportedCause::ScriptLimit));
    }
    let arguments = rest.map(|index| arguments.shared(index)).collect();
    task(ScriptTask::Run(Script { source, key, arguments, is_read_only: name.ends_with("_ro") }))
}

pub(super) fn script(arguments: &Arguments, _: &Moment) -> Parsed {
    let subcommand = lower(&arguments[1]);
    let arity = || CommandError::aborting(format!("ERR wrong number of arguments for 'script|{subcommand}' command"));
    match (subcommand.as_str(), arguments.len()) {
        ("load", 3) => task(ScriptTask::Load(text_of(arguments, 2)?)),
        ("exists", 3..) => task(ScriptTask::Exists((2..arguments.len()).map(|at| arguments.shared(at)).collect())),
        ("flush", 2) => task(ScriptTask::Flush),
        ("flush", 3) if arguments.is(2, "SYNC") || arguments.is(2, "ASYNC") => task(ScriptTask::Flush),
        ("flush", 3) => Err(CommandError::new("ERR SCRIPT FLUSH only support SYNC|ASYNC option".to_owned())),
        ("load" | "exists" | "flush", _) => Err(arity()),
        _ => Err(CommandError::subcommand("SCRIPT", &arguments[1])),
    }
}

fn text_of(arguments: &Arguments, index: usize) -> Result<Bytes, CommandError> {
    if SCRIPT_BYTES_MAX < arguments[index].len() {
        let error = format!("ERR script exceeds the size limit of {SCRIPT_BYTES_MAX} bytes");
        return Err(CommandError::aborting(error).unsupported(UnsupportedCause::ScriptLimit));
    }
    Ok(arguments.shared(index))
}
