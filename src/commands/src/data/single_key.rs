//! `rondo put`, `get`, `add` and `delete`.
//!
//! The value goes to standard output exactly as stored, so that it can be piped. All other information goes to standard
//! error. With `--json` everything goes to standard output as one object.

use std::io::{self, IsTerminal};
use std::time::{Duration, SystemTime};

use rondo_client::{Action, Change, Condition, Context, Get, Level, Options, Receipt, Written};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{
    context_text, key_bytes, key_text, parse_context, parse_ttl, receipt_json, set_bytes, unix_millis_of,
};
use serde_json::{Value, json};

use crate::arguments::value_bytes;
use crate::connection::target::{ReadLevel, Request, WriteLevel};
use crate::eprint_line;
use crate::show;

/// The arguments that specify a key.
#[derive(clap::Args, Debug)]
struct KeyArguments {
    /// The key, 1 B to 4 KiB
    key: String,
    /// The key is given as hexadecimal digits
    #[arg(long)]
    key_hex: bool,
}

/// The arguments of `rondo delete`.
#[derive(clap::Args, Debug)]
pub(crate) struct DeleteArguments {
    #[command(flatten)]
    write: WriteArguments,
    /// Registers only: delete only if the key still has this version, as printed by an earlier command
    #[arg(long, value_name = "TEXT", value_parser = parse_context, conflicts_with = "context")]
    if_version: Option<Context>,
}

/// The arguments that all writes share.
#[derive(clap::Args, Debug)]
pub(crate) struct WriteArguments {
    #[command(flatten)]
    key: KeyArguments,
    #[command(flatten)]
    level: WriteLevel,
    /// The causal context printed by an earlier get or put of this key; the write replaces exactly the values that this
    /// context covers
    #[arg(long, value_name = "TEXT", value_parser = parse_context)]
    context: Option<Context>,
    #[command(flatten)]
    request: Request,
}

/// The arguments of `rondo put`.
#[derive(clap::Args, Debug)]
pub(crate) struct PutArguments {
    #[command(flatten)]
    write: WriteArguments,
    /// The value, at most 1 MiB; `-` reads standard input, `@FILE` reads a file
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Time to live: 30s, 12h, 90d or never [default: the keyspace's]
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<Duration>,
    /// Registers only: write only if the key still has this version, as printed by an earlier command
    #[arg(long, value_name = "TEXT", value_parser = parse_context, conflicts_with = "context")]
    if_version: Option<Context>,
    /// Registers only: write only if the key has no value
    #[arg(long, conflicts_with = "if_version")]
    if_absent: bool,
}

/// The arguments of `rondo add`.
#[derive(clap::Args, Debug)]
pub(crate) struct AddArguments {
    #[command(flatten)]
    key: KeyArguments,
    /// The number to add
    #[arg(allow_negative_numbers = true)]
    number: i64,
    /// Time to live if the key is new; an existing key keeps its expiry [default: the keyspace's]
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<Duration>,
    #[command(flatten)]
    request: Request,
}

/// The arguments of `rondo get`.
#[derive(clap::Args, Debug)]
pub(crate) struct GetArguments {
    #[command(flatten)]
    key: KeyArguments,
    #[command(flatten)]
    level: ReadLevel,
    /// Also print the causal context (for a register, the version) to standard error; it is always printed if the key
    /// has several values
    #[arg(long)]
    print_context: bool,
    #[command(flatten)]
    request: Request,
}

/// Stores a value.
pub(crate) fn put(arguments: PutArguments) -> Outcome {
    let PutArguments { write: WriteArguments { key, level, context, request }, value, ttl, if_version, if_absent } =
        arguments;
    let condition = match if_version {
        Some(_) => Condition::Unchanged,
        None if if_absent => Condition::Absent,
        None => Condition::Always,
    };
    let action = Action::Put(value_bytes(&value)?.into());
    let options = request.options(level.w).context(if_version.or(context).unwrap_or_default()).ttl(ttl);
    write(&key, &request, level.w, &options, condition, action)
}

/// Runs `rondo add`: adds an integer to the number stored under a key.
pub(crate) fn add(AddArguments { key, number, ttl, request }: AddArguments) -> Outcome {
    write(&key, &request, None, &request.options(None).ttl(ttl), Condition::Always, Action::Add(number))
}

/// Deletes a key.
pub(crate) fn delete(arguments: DeleteArguments) -> Outcome {
    let DeleteArguments { write: WriteArguments { key, level, context, request }, if_version } = arguments;
    let condition = if if_version.is_some() { Condition::Unchanged } else { Condition::Always };
    let options = request.options(level.w).context(if_version.or(context).unwrap_or_default());
    write(&key, &request, level.w, &options, condition, Action::Delete)
}

fn write(
    key: &KeyArguments,
    request: &Request,
    level: Option<Level>,
    options: &Options,
    condition: Condition,
    action: Action,
) -> Outcome {
    let key = key_bytes(&key.key, key.key_hex)?;
    let client = request.target.connect()?;
    let failed = |error| request.explain(&client, level, &error, Failure::of_write(&error));
    let (result, written) = match (condition, action) {
        (Condition::Always, Action::Put(value)) => ("stored", client.put(&key, value, options)),
        (Condition::Always, Action::Delete) => ("deleted", client.delete(&key, options)),
        (condition, action) => {
            request.want_registers(&client)?;
            let is_sum = matches!(action, Action::Add(_));
            let changed = client.change(&key, condition, action, options).map_err(failed)?;
            return print_change(&key, changed, is_sum, request.target.json);
        }
    };
    let written = written.map_err(failed)?;
    show(request.target.json, &written_json(result, &key, &written), |_| {
        // On a terminal, print a confirmation and the causal context for the next write. In a pipeline, print nothing.
        if io::stderr().is_terminal() {
            let receipt = &written.receipt;
            eprint_line(format!("{result} on {} of {} replicas", receipt.answered, receipt.replicas));
            match written.versions {
                0 | 1 => eprint_line(format!("context: {}", context_text(&written.context))),
                siblings => eprint_line(format!("the key has {siblings} siblings now: get it to see and merge them")),
            }
        }
        Ok(())
    })
}

/// Prints the outcome of a write to a register. For `rondo add`, prints the new sum to standard output.
fn print_change(
    key: &[u8],
    Change { is_made, value, context, receipt }: Change,
    is_sum: bool,
    is_json: bool,
) -> Outcome {
    let object = answer_json(if is_made { "changed" } else { "conflict" }, key, &context, &receipt);
    let object = value.iter().fold(object, |object, value| set_bytes(object, "value", value));
    show(is_json, &object, |out| match &value {
        Some(sum) if is_made => out.write_all(&[sum, &b"\n"[..]].concat()),
        Some(_) | None => Ok(()),
    })?;
    if is_made {
        return Ok(Exit::Done);
    }
    let held = value.map_or_else(|| "nothing".to_owned(), |value| format!("{:?}", key_text(&value)));
    let why = if is_sum { " (the value must be a whole number, and the sum must fit in 64 bits)" } else { "" };
    let what = format!("nothing was changed: the key now holds {held}, version {}{why}", context_text(&context));
    Err(Failure::new(Exit::Refused, if is_json { String::new() } else { what }))
}

/// Reads a key.
pub(crate) fn get(arguments: GetArguments) -> Outcome {
    let GetArguments { key, level, print_context, request } = arguments;
    let key = key_bytes(&key.key, key.key_hex)?;
    let client = request.target.connect()?;
    let found = client.get(&key, &request.options(level.r));
    let found = found.map_err(|error| request.explain(&client, level.r, &error, Failure::of_read(&error)))?;
    crate::output::show_bytes(request.target.json, &get_json(&key, &found), |out| {
        match found.values.as_slice() {
            [] => eprint_line("not found"),
            [value] => {
                out.write_all(value)?;
                // On a terminal, add a newline so that the shell prompt starts on its own line. A pipe gets the exact
                // bytes.
                if io::stdout().is_terminal() && !value.ends_with(b"\n") {
                    out.write_all(b"\n")?;
                }
            }
            siblings => {
                for (index, value) in siblings.iter().enumerate() {
                    writeln!(out, "--- sibling {} of {}, {} bytes", index + 1, siblings.len(), value.len())?;
                    out.write_all(value)?;
                    out.write_all(b"\n")?;
                }
                eprint_line("concurrent writes left several values: merge them, and put the result with this context");
            }
        }
        let is_register = request.has_registers(&client);
        if print_context || found.values.len() > 1 || is_register && io::stderr().is_terminal() {
            let word = if is_register { "version" } else { "context" };
            eprint_line(format!("{word}: {}", context_text(&found.context)));
        }
        Ok(())
    })?;
    Ok(exit_of(&found))
}

/// Returns the exit code for a successful read: `Done` if the key has a value, and `NotFound` otherwise.
pub(crate) fn exit_of(found: &Get) -> Exit {
    if found.is_found() { Exit::Done } else { Exit::NotFound }
}

/// The result of a get as JSON.
pub(crate) fn get_json(key: &[u8], found: &Get) -> Value {
    let mut object =
        answer_json(if found.is_found() { "found" } else { "not_found" }, key, &found.context, &found.receipt);
    let one = |value: &bytes::Bytes| set_bytes(json!({}), "value", value);
    object["values"] = found.values.iter().map(one).collect();
    if let Some(expiry) = found.expires_at {
        object["expires_at"] = unix_millis_of(expiry).into();
        object["ttl_ms"] = (expiry.duration_since(SystemTime::now()).unwrap_or_default().as_millis() as u64).into();
    }
    object
}

/// The result of a write as JSON.
pub(crate) fn written_json(result: &str, key: &[u8], written: &Written) -> Value {
    let mut object = answer_json(result, key, &written.context, &written.receipt);
    object["versions"] = written.versions.into();
    object
}

/// Builds the JSON fields that the results of all reads and writes share.
pub(crate) fn answer_json(result: &str, key: &[u8], context: &Context, receipt: &Receipt) -> Value {
    let (context, receipt) = (context_text(context), receipt_json(receipt));
    set_bytes(json!({ "result": result, "context": context, "receipt": receipt }), "key", key)
}
