//! The parts of the sandbox's `string` and `table` libraries that are written in Rust.

use std::rc::Rc;

use mlua::{Lua, LuaString, Table};

use crate::limits::{MEMORY_BYTES_MAX, MOVES_UNCHECKED};
use crate::meter::Meter;

/// Adds the Rust library functions and their limits to the `host` table that is passed to `sandbox.lua`.
pub(crate) fn add_to(host: &Table, lua: &Lua, meter: &Rc<Meter>) -> mlua::Result<()> {
    host.set("memory", MEMORY_BYTES_MAX)?;
    host.set("moves_unchecked", MOVES_UNCHECKED)?;
    host.set(
        "find",
        lua.create_function(|_, (text, wanted, from): (LuaString, LuaString, usize)| {
            Ok(find(&text.as_bytes(), &wanted.as_bytes(), from).unzip())
        })?,
    )?;
    let meter = Rc::clone(meter);
    host.set(
        "has_holes",
        lua.create_function(move |_, (list, first, last): (Table, f64, usize)| {
            has_holes(&list, first as usize, last, &meter)
        })?,
    )
}

/// Finds the first match of `wanted` in `text`, starting at `from`, in linear time. Returns the match's start and end
/// positions. All positions are 1-based, as in Lua.
fn find(text: &[u8], wanted: &[u8], from: usize) -> Option<(usize, usize)> {
    let first = from + memchr::memmem::find(text.get(from.checked_sub(1)?..)?, wanted)?;
    Some((first, first + wanted.len() - 1))
}

fn has_holes(list: &Table, first: usize, last: usize, meter: &Meter) -> mlua::Result<bool> {
    for index in first..=last {
        if index % MOVES_UNCHECKED == 0 {
            meter.check(0)?;
        }
        if list.raw_get::<Option<bool>>(index)?.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}
