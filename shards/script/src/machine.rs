//! A compiled script, together with the Lua state in which it runs.

use core::cell::RefCell;
use std::rc::Rc;

use mlua::chunk::ChunkMode;
use mlua::debug::Debug;
use mlua::{Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState};
use rondo_redis::{CommandError, Protocol, Reply, Script, ScriptKey};

use crate::command::{self, word_of};
use crate::convert::append;
use crate::interpreter::{Hash, hash_of};
use crate::library;
use crate::limits::{INSTRUCTIONS_UNCHECKED, LOG_BYTES_MAX, MEMORY_BYTES_KEPT, MEMORY_BYTES_MAX};
use crate::meter::Meter;
use crate::shebang::Source;

const SANDBOX: &str = include_str!("sandbox.lua");
/// The chunk name that identifies the script in error messages, the same as in Redis.
const CHUNK: &str = "@user_script";
/// Global variables that Redis offers to scripts and rondo does not.
const LACKING: [&str; 9] = ["bit", "cjson", "cmsgpack", "coroutine", "debug", "io", "os", "package", "struct"];

#[derive(Debug)]
pub(crate) struct Machine {
    hash: Hash,
    is_read_only: bool,
    run: Rc<Run>,
    /// The script's global variables.
    globals: Table,
    script: Function,
    /// The Lua function that calls the script, with [`Run::note_error`] as its error handler.
    guard: Function,
    lua: Lua,
}

/// The state of the current script run, shared with the Rust functions that the script calls.
#[derive(Debug, Default)]
struct Run {
    key: RefCell<ScriptKey>,
    meter: Rc<Meter>,
    /// The error that has aborted the script, if any.
    error: RefCell<Option<String>>,
}

impl Machine {
    /// Compiles a script.
    pub(crate) fn new(text: &[u8], hash: &Hash) -> Result<Machine, String> {
        let source = Source::read(text)?;
        Machine::prepare(&source, hash).map_err(|error| {
            format!("ERR Error compiling script (new function): {}", text_of(&error).replace("syntax error: ", ""))
        })
    }

    fn prepare(source: &Source<'_>, hash: &Hash) -> mlua::Result<Machine> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
        let run = Rc::new(Run::default());
        let sandbox: Function = lua.load(SANDBOX).set_name("=sandbox").into_function()?;
        let (environment, globals, guard): (Table, Table, Function) = sandbox.call(host(&lua, &run)?)?;
        lua.set_memory_limit(MEMORY_BYTES_MAX)?;
        let script = lua.load(source.text).set_name(CHUNK).set_mode(ChunkMode::Text);
        let script = script.set_environment(environment).into_function()?;
        let meter = Rc::clone(&run.meter);
        let triggers = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_UNCHECKED);
        lua.set_hook(triggers, move |_, place| {
            meter.check(if is_in_script(place) { INSTRUCTIONS_UNCHECKED } else { 0 }).map(|()| VmState::Continue)
        })?;
        Ok(Machine { hash: *hash, is_read_only: source.is_read_only, run, globals, script, guard, lua })
    }

    /// Runs the script on `key`, and appends its reply.
    pub(crate) fn run(
        &mut self,
        script: &Script,
        key: &mut ScriptKey,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if self.is_read_only {
            key.write_error = Some(CommandError::READ_ONLY_SCRIPT);
        }
        self.run.begin(core::mem::take(key));
        let outcome = self.call(script);
        *key = self.run.key.take();
        let error = match outcome {
            Ok((true, value)) => return append(&value, &mut Reply::new(out, protocol)),
            Ok((false, value)) => value.to_string().unwrap_or_default(),
            Err(error) => text_of(&error),
        };
        // Prefer the error saved by the error handler. There is none if Lua ran out of memory, because it does not call
        // the handler then.
        let error = self.run.error.take().unwrap_or(error);
        if error.contains("not enough memory") {
            return Err(command::out_of_memory());
        }
        let hash = core::str::from_utf8(&self.hash).unwrap_or_default();
        Err(error.replacen(PLACE, &format!(" script: {hash}, on {CHUNK}:"), 1))
    }

    fn call(&self, script: &Script) -> mlua::Result<(bool, Value)> {
        let strings = |items: &mut dyn ExactSizeIterator<Item = &bytes::Bytes>| {
            let list = self.lua.create_table_with_capacity(items.len(), 0)?;
            for (index, item) in (1..).zip(items) {
                self.run.meter.check(0)?;
                list.raw_set(index, self.lua.create_string(item)?)?;
            }
            Ok::<_, mlua::Error>(list)
        };
        self.globals.raw_set("KEYS", strings(&mut script.key.iter())?)?;
        self.globals.raw_set("ARGV", strings(&mut script.arguments.iter())?)?;
        self.guard.call(&self.script)
    }

    /// True if the Lua state uses little enough memory to be cached for the next run. Collects garbage first if
    /// necessary.
    pub(crate) fn is_small(&self) -> bool {
        if self.lua.used_memory() <= MEMORY_BYTES_KEPT {
            return true;
        }
        let is_collected = ["KEYS", "ARGV"].iter().all(|name| self.globals.raw_set(*name, Value::Nil).is_ok())
            && self.lua.gc_collect().is_ok();
        is_collected && self.lua.used_memory() <= MEMORY_BYTES_KEPT
    }
}

/// The separator in an error text between the message and the script line at which the error occurred.
const PLACE: &str = "\0";

impl Run {
    fn begin(&self, key: ScriptKey) {
        *self.key.borrow_mut() = key;
        self.meter.begin();
        *self.error.borrow_mut() = None;
    }

    fn call(&self, lua: &Lua, arguments: &MultiValue) -> mlua::Result<Value> {
        command::call(lua, arguments, &mut self.key.borrow_mut(), &self.meter)
    }

    /// Records the error that aborts the script, with the script line where it occurred.
    fn note_error(&self, lua: &Lua, problem: &Value) {
        let line = |level| lua.inspect_stack(level, |place| place.current_line().filter(|_| is_in_script(place)));
        let line = (0..).map_while(line).flatten().next();
        let mut text = match problem {
            Value::Error(error) => text_of(error),
            Value::Table(table) => match table.raw_get::<Value>("err") {
                Ok(Value::String(text)) => text.to_string_lossy(),
                _ => "ERR unknown error".to_owned(),
            },
            problem => {
                let text = problem.to_string().unwrap_or_default();
                match (without_sandbox_line(&text), line) {
                    (Some(text), Some(line)) => format!("ERR {}:{line}: {text}", &CHUNK[1..]),
                    (rest, _) => format!("ERR {}", rest.unwrap_or(&text)),
                }
            }
        };
        if let Some(line) = line {
            text = format!("{}{PLACE}{line}.", text.replace(PLACE, " "));
        }
        *self.error.borrow_mut() = Some(text);
    }
}

/// True if a stack frame belongs to the user's script, not to the sandbox or a C function.
fn is_in_script(place: &Debug<'_>) -> bool {
    place.source().source.as_deref() == Some(CHUNK)
}

/// Removes the prefix `sandbox:LINE: ` from an error message, because that location means nothing to a user. Returns
/// `None` if there is no such prefix.
fn without_sandbox_line(message: &str) -> Option<&str> {
    Some(message.strip_prefix("sandbox:")?.split_once(": ")?.1)
}

/// Builds the table of Rust functions that the Lua sandbox uses.
fn host(lua: &Lua, run: &Rc<Run>) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    let raised = Rc::clone(run);
    redis.set(
        "call",
        lua.create_function(move |lua, arguments: MultiValue| {
            let reply = raised.call(lua, &arguments)?;
            match reply.as_table().map(|table| table.raw_get::<Value>("err")) {
                Some(Ok(Value::String(error))) => Err(mlua::Error::RuntimeError(error.to_string_lossy())),
                _ => Ok(reply),
            }
        })?,
    )?;
    let returned = Rc::clone(run);
    redis.set("pcall", lua.create_function(move |lua, arguments: MultiValue| returned.call(lua, &arguments))?)?;
    for (name, field) in [("error_reply", "err"), ("status_reply", "ok")] {
        redis.set(name, lua.create_function(move |lua, arguments: MultiValue| reply_of(lua, field, arguments))?)?;
    }
    redis.set(
        "sha1hex",
        lua.create_function(|lua, arguments: MultiValue| match &arguments.into_vec()[..] {
            [text] => lua.create_string(hash_of(&word_of(lua, text).unwrap_or_default())),
            _ => Err(mlua::Error::RuntimeError("ERR wrong number of arguments".to_owned())),
        })?,
    )?;
    redis.set(
        "log",
        lua.create_function(|_, (_, texts): (Value, mlua::Variadic<mlua::LuaString>)| {
            let mut line = Vec::new();
            for text in texts {
                let space = LOG_BYTES_MAX - line.len();
                line.extend(text.as_bytes().iter().chain(b" ").take(space));
            }
            tracing::debug!(text = String::from_utf8_lossy(&line).trim_end(), "log message from a Redis script");
            Ok(())
        })?,
    )?;
    // `redis.replicate_commands` is a no-op, as it has been since Redis 5.
    redis.set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    for (level, name) in ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].iter().enumerate() {
        redis.set(*name, level)?;
    }
    let host = lua.create_table()?;
    host.set("redis", redis)?;
    library::add_to(&host, lua, &run.meter)?;
    host.set("lacking", lua.create_table_from(LACKING.map(|name| (name, true)))?)?;
    let over = Rc::clone(run);
    host.set("is_over", lua.create_function(move |_, ()| Ok(over.meter.is_over()))?)?;
    host.set(
        "text_of",
        lua.create_function(|lua, problem: Value| match &problem {
            Value::Error(error) => lua.create_string(text_of(error)).map(Value::String),
            Value::String(text) => match text.to_str().ok().as_deref().and_then(without_sandbox_line) {
                Some(rest) => lua.create_string(rest).map(Value::String),
                None => Ok(problem.clone()),
            },
            Value::Table(table) => match table.raw_get::<Value>("err")? {
                text @ Value::String(_) => Ok(text),
                _ => Ok(problem),
            },
            _ => Ok(problem),
        })?,
    )?;
    let noted = Rc::clone(run);
    host.set(
        "note_error",
        lua.create_function(move |lua, problem: Value| {
            noted.note_error(lua, &problem);
            Ok(())
        })?,
    )?;
    Ok(host)
}

/// Builds the Lua table that `redis.error_reply` or `redis.status_reply` returns. `field` is the table key for the
/// text: `err` for an error, and `ok` for a status.
fn reply_of(lua: &Lua, field: &str, arguments: MultiValue) -> mlua::Result<Table> {
    let reply = lua.create_table()?;
    match &arguments.into_vec()[..] {
        [Value::String(text)] if field == "ok" => reply.raw_set(field, text)?,
        [Value::String(text)] => {
            let text = text.to_string_lossy();
            let text = text.strip_prefix('-').unwrap_or(&text);
            reply.raw_set(field, if text.contains(' ') { text.to_owned() } else { format!("ERR {text}") })?;
        }
        _ => reply.raw_set("err", "ERR wrong number or type of arguments")?,
    }
    Ok(reply)
}

/// The message of a Lua error, without its traceback.
fn text_of(error: &mlua::Error) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } => text_of(cause),
        mlua::Error::RuntimeError(text) | mlua::Error::MemoryError(text) => text.clone(),
        mlua::Error::SyntaxError { message, .. } => message.clone(),
        error => format!("ERR {error}"),
    }
}
