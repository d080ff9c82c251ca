//! `rondo keys`: lists the keys of a keyspace.

use std::io::{self, Write};

use rondo_client::{Keys, KeysWanted};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{key_bytes, set_bytes, whole_key_text};
use rondo_protocol::key_list::KeyCursor;
use rondo_protocol::limits::KEY_PAGE_KEYS_MAX;
use serde_json::{Value, json};

use crate::connection::target::{ReadLevel, Target};
use crate::eprint_line;
use crate::output::refusal::explain;

pub(crate) const HELP: &str = "Examples:
  rondo keys default
  rondo keys carts --prefix user: --all | wc -l
  rondo keys carts --count 1000 --json

Prints one key per line, in no particular order. A key that is not plain text, or that looks like such digits itself, is shown as 0x and
hexadecimal digits, as `rondo get --key-hex` takes it. If there are more, the last line, on standard error, shows how to continue.
A prefix does not use an index: all keys of the keyspace are read.
A key that exists throughout the listing is listed exactly once, also while the cluster changes.";

/// The arguments of `rondo keys`.
#[derive(clap::Args, Debug)]
pub(crate) struct KeysArguments {
    /// The keyspace
    keyspace: String,
    /// List only keys that start with this prefix
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// The prefix is given as hexadecimal digits
    #[arg(long, requires = "prefix")]
    prefix_hex: bool,
    /// How many keys to print
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Continue from the cursor that an earlier call printed
    #[arg(long, value_name = "NUMBER", default_value_t = KeyCursor::START)]
    cursor: KeyCursor,
    /// Print all keys
    #[arg(long, conflicts_with = "count")]
    all: bool,
    #[command(flatten)]
    level: ReadLevel,
    #[command(flatten)]
    target: Target,
}

/// Prints keys page by page.
pub(crate) fn keys(arguments: &KeysArguments) -> Outcome {
    let KeysArguments { keyspace, cursor, level, target, .. } = arguments;
    let client = target.connect()?;
    let options = rondo_client::Options::new().keyspace(keyspace).timeout(target.timeout);
    let options = options.level(level.r.unwrap_or_default());
    let mut left = if arguments.all { u64::MAX } else { arguments.count };
    let mut wanted = KeysWanted::new().prefix(key_bytes(&arguments.prefix, arguments.prefix_hex)?).cursor(*cursor);
    loop {
        wanted = wanted.count(left.min(KEY_PAGE_KEYS_MAX as u64) as u16);
        let Keys { keys, next } = client.keys(&wanted, &options).map_err(|error| {
            let failure = Failure::of_read(&error);
            match explain(&error, &client.routing(), keyspace.as_bytes(), level.r) {
                Some(words) => Failure { message: format!("refused: {words}"), ..failure },
                None => failure,
            }
        })?;
        left = left.saturating_sub(keys.len() as u64);
        print(target.json, &keys, next)?;
        match next {
            Some(next) if left != 0 => wanted = wanted.cursor(next),
            Some(next) => {
                if !target.json {
                    eprint_line(format!("there may be more keys: continue with --cursor {next}"));
                }
                return Ok(Exit::Done);
            }
            None => return Ok(Exit::Done),
        }
    }
}

/// Prints one page of keys: one key per line, or one JSON object for the whole page. In JSON, an empty page is printed
/// only if it is the last.
fn print(is_json: bool, keys: &[bytes::Bytes], next: Option<KeyCursor>) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if is_json {
        let list: Vec<Value> = keys.iter().map(|key| set_bytes(json!({}), "key", key)).collect();
        if !list.is_empty() || next.is_none() {
            writeln!(out, "{}", json!({ "keys": list, "cursor": next.unwrap_or_default().to_string() }))?;
        }
    } else {
        keys.iter().try_for_each(|key| writeln!(out, "{}", whole_key_text(key)))?;
    }
    out.flush()
}
