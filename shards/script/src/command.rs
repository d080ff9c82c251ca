//! Implements `redis.call`: converts Lua values to a command on the script's key, and runs it within the script's
//! memory limit.

use ahash::AHashMap;
use mlua::{Function, Lua, MultiValue, Table, Value};
use rondo_redis::{Arguments, Protocol, Reply, ScriptKey};

use crate::convert::value_of;
use crate::limits::{CALL_BYTES_MAX, MEMORY_BYTES_MAX, REPLY_BYTES_MAX};
use crate::meter::Meter;

/// Redis commands that return a value for each argument, even for duplicates, so that their replies can be very large.
const REPEATING: [&[u8]; 3] = [b"MGET", b"HMGET", b"HGETDEL"];

/// Executes a Redis command that the script has issued. Returns the reply, which may be an error.
pub(crate) fn call(lua: &Lua, arguments: &MultiValue, key: &mut ScriptKey, meter: &Meter) -> mlua::Result<Value> {
    let mut reply = Vec::new();
    let held = key.state.value.as_ref().map_or(0, |value| value.len());
    match words_of(lua, arguments) {
        Ok(words) if REPLY_BYTES_MAX < copies_in_reply(&words) * held => {
            Reply::new(&mut reply, Protocol::Resp2).error(&out_of_memory());
        }
        Ok(words) => key.call(&words.iter().map(|word| &word[..]).collect::<Arguments>(), &mut reply),
        Err(error) => Reply::new(&mut reply, Protocol::Resp2).error(&error),
    }
    meter.check(0)?;
    value_of(lua, &reply, meter).map(|(value, _)| value)
}

pub(crate) fn out_of_memory() -> String {
    format!("ERR the script needs more than {MEMORY_BYTES_MAX} bytes of memory")
}

fn words_of(lua: &Lua, arguments: &MultiValue) -> Result<Vec<Vec<u8>>, String> {
    if arguments.is_empty() {
        return Err("ERR Please specify at least one argument for this redis lib call".to_owned());
    }
    let mut bytes = 0;
    let word = |value| {
        let word = word_of(lua, value).ok_or("ERR Lua redis lib command arguments must be strings or integers")?;
        bytes += word.len();
        if CALL_BYTES_MAX < bytes { Err(out_of_memory()) } else { Ok(word) }
    };
    arguments.iter().map(word).collect()
}

/// Returns how many times the key's value can appear in the reply to the command `words`. For example, `MGET k k`
/// returns it twice.
fn copies_in_reply(words: &[Vec<u8>]) -> usize {
    let Some((name, arguments)) = words.split_first() else { return 1 };
    if !REPEATING.iter().any(|repeating| name.eq_ignore_ascii_case(repeating)) {
        return 1;
    }
    let mut counts = AHashMap::<&[u8], usize>::new();
    for argument in arguments {
        *counts.entry(argument).or_default() += 1;
    }
    counts.into_values().max().unwrap_or(1)
}

/// Converts a Lua value to a command argument; `None` if it is neither a string nor a number.
pub(crate) fn word_of(lua: &Lua, value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(number) if number.unsigned_abs() < 1 << 53 => Some(number.to_string().into_bytes()),
        Value::Integer(_) | Value::Number(_) => {
            // Format the number with 17 significant digits, as Redis does.
            let format = lua.globals().get::<Table>("string").and_then(|string| string.get::<Function>("format"));
            let text = format.and_then(|format| format.call::<mlua::LuaString>(("%.17g", value))).ok()?;
            Some(text.as_bytes().to_vec())
        }
        _ => None,
    }
}
