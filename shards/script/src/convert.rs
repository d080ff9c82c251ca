//! Converts between Lua values and replies, as Redis does.

use mlua::{Lua, Table, Value};
use rondo_redis::Reply;

use crate::limits::{REPLY_BYTES_MAX, REPLY_DEPTH_MAX, REPLY_ITEMS_MAX};
use crate::meter::Meter;

/// Converts the first complete RESP2 reply in `reply` to a Lua value. Also returns the remaining bytes.
pub(crate) fn value_of<'a>(lua: &Lua, reply: &'a [u8], meter: &Meter) -> mlua::Result<(Value, &'a [u8])> {
    let end = reply.windows(2).position(|bytes| bytes == b"\r\n").unwrap_or(reply.len());
    let (kind, line) = reply[..end].split_first().unwrap_or((&b'-', b""));
    let rest = reply.get(end + 2..).unwrap_or_default();
    let number = || core::str::from_utf8(line).ok().and_then(|digits| digits.parse::<i64>().ok()).unwrap_or_default();
    let single = |name: &str| {
        let table = lua.create_table_with_capacity(0, 1)?;
        table.raw_set(name, lua.create_string(line)?)?;
        Ok::<_, mlua::Error>(Value::Table(table))
    };
    Ok(match kind {
        b':' => (Value::Number(number() as f64), rest),
        b'+' => (single("ok")?, rest),
        b'$' | b'*' if number() < 0 => (Value::Boolean(false), rest),
        b'$' => {
            let (text, rest) = rest.split_at(rest.len().min(number() as usize));
            (Value::String(lua.create_string(text)?), rest.get(2..).unwrap_or_default())
        }
        b'*' => {
            let (list, mut rest) = (lua.create_table()?, rest);
            for index in 1..=number() {
                // Check the script's time limit for each item, because creating a string can be slow. Lua hashes only
                // part of a string, so it may have to compare it with all existing ones.
                meter.check(0)?;
                let (item, after) = value_of(lua, rest, meter)?;
                list.raw_set(index, item)?;
                rest = after;
            }
            (Value::Table(list), rest)
        }
        _ => (single("err")?, rest),
    })
}

/// Appends a script's return value to `reply`.
///
/// # Errors
/// The value is too large or too deeply nested. `reply` is then incomplete.
pub(crate) fn append(value: &Value, reply: &mut Reply<'_>) -> Result<(), String> {
    Writer { reply, items: 0 }.append(value, 0)
}

struct Writer<'a, 'b> {
    reply: &'a mut Reply<'b>,
    items: usize,
}

impl Writer<'_, '_> {
    fn append(&mut self, value: &Value, depth: usize) -> Result<(), String> {
        self.items += 1;
        if REPLY_DEPTH_MAX < depth {
            return Err("ERR reached lua stack limit".to_owned());
        }
        if REPLY_BYTES_MAX < self.reply.size() || REPLY_ITEMS_MAX < self.items {
            return Err(format!(
                "ERR script reply exceeds the limit of {REPLY_BYTES_MAX} bytes or {REPLY_ITEMS_MAX} items"
            ));
        }
        match value {
            Value::String(text) => self.reply.bulk(&text.as_bytes()),
            Value::Integer(number) => self.reply.integer(*number),
            Value::Number(number) => self.reply.integer(whole(*number)),
            Value::Boolean(true) => self.reply.integer(1),
            Value::Table(table) => return self.append_table(table, depth),
            _ => self.reply.null(),
        }
        Ok(())
    }

    fn append_table(&mut self, table: &Table, depth: usize) -> Result<(), String> {
        let field = |name: &str| match table.raw_get(name) {
            Ok(Value::String(text)) => Some(text.to_string_lossy()),
            _ => None,
        };
        if let Some(error) = field("err") {
            self.reply.error(&error);
            return Ok(());
        }
        if let Some(status) = field("ok") {
            self.reply.simple(&status.replace(['\r', '\n'], " "));
            return Ok(());
        }
        let item = |index: usize| table.raw_get::<Value>(index).unwrap_or(Value::Nil);
        let count = (1..).take_while(|index| !item(*index).is_nil()).count();
        self.reply.array(count);
        (1..=count).try_for_each(|index| self.append(&item(index), depth + 1))
    }
}

/// Truncates a Lua number to an integer. A number that is out of range becomes `i64::MIN`.
fn whole(number: f64) -> i64 {
    if (i64::MIN as f64..i64::MAX as f64).contains(&number) { number as i64 } else { i64::MIN }
}
