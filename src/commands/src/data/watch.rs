//! `rondo watch`: prints the changing states of specific keys, or a change feed, as JSON lines.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rondo_client::blocking::Client;
use rondo_client::{Error, FeedCursor, FeedEvent, FeedWanted, Get, Options, WatchEvent};
use rondo_command_line::{TextFileError, read_text_file};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{key_bytes, parse_part};
use rustix::io::Errno;
use serde_json::{Value, json};

use super::single_key::get_json;
use crate::connection::target::Target;
use crate::eprint_line;
use crate::output::refusal::explain;
use crate::output::whole_lines::WholeLines;
use crate::transfer::bad_input;

pub(crate) const HELP: &str = r#"Examples:
  rondo watch config leader --keyspace registers
  rondo watch --prefix user: --cursor-file users.cursor
  rondo watch --all --from-now --part 0/4

Prints one JSON object a line. {"event":"key",…} has the fields of `rondo get --json`; without values the key is absent.
States in between may be skipped, but a key never goes back to an older one.

With --prefix or --all, {"event":"reset"} begins a listing of all keys, and {"event":"loaded"} ends it: keys that it has not
named are absent. With --cursor-file a later run continues where this one ended, and may repeat some lines.
A line in a pipe counts as delivered, so a reader that crashes may miss some: write to a file instead."#;

/// The shortest time between two writes of the cursor file.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of bytes read from a cursor file. No valid cursor is longer.
const CURSOR_FILE_BYTES_MAX: usize = 4096;

/// The arguments of `rondo watch`.
#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("selection").required(true).args(["keys", "prefix", "all"])))]
pub(crate) struct WatchArguments {
    /// The keys to watch, at most 1,024
    #[arg(value_name = "KEY", conflicts_with_all = ["cursor_file", "resume_listing", "from_now", "part"])]
    keys: Vec<String>,
    /// Follow all keys that start with this prefix
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Follow all keys of the keyspace
    #[arg(long)]
    all: bool,
    /// The keys or the prefix are given as hexadecimal digits
    #[arg(long)]
    key_hex: bool,
    /// The keyspace
    #[arg(long, value_name = "NAME", default_value = "default")]
    keyspace: String,
    /// Save the feed position in this file, and resume from it if it exists
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Save positions within a listing too, so that a later run continues it without a reset line; the default if the
    /// output is appended to a file
    #[arg(long, requires = "cursor_file", conflicts_with = "from_now")]
    resume_listing: bool,
    /// Skip the initial listing of all keys, unless resuming from a cursor
    #[arg(long)]
    from_now: bool,
    /// Follow one partition of the keys (INDEX counts from 0), so that several consumers can share the work
    #[arg(long, value_name = "INDEX/COUNT", value_parser = parse_part)]
    part: Option<(u16, u16)>,
    /// Exit once all writes made before the command started have been printed
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    target: Target,
}

pub(crate) fn watch(arguments: &WatchArguments) -> Outcome {
    let options = Options::new().keyspace(&arguments.keyspace).timeout(arguments.target.timeout);
    let out = WholeLines::open()?;
    if arguments.keys.is_empty() {
        follow_feed(arguments, &options, &out)
    } else {
        follow_keys(arguments, &options, &out)
    }
}

fn follow_keys(arguments: &WatchArguments, options: &Options, out: &WholeLines) -> Outcome {
    let keys = arguments.keys.iter().map(|key| key_bytes(key, arguments.key_hex)).collect::<Result<Vec<_>, _>>()?;
    let client = arguments.target.connect()?;
    let mut watch = client.watch(keys, options);
    loop {
        match watch.next() {
            Ok(WatchEvent::Key { key, get }) => out.print(&key_json(&key, &get))?,
            Ok(WatchEvent::Current { .. }) if arguments.once => return Ok(Exit::Done),
            Ok(_) => {}
            Err(error) => report(&error, arguments, &client)?,
        }
    }
}

fn follow_feed(arguments: &WatchArguments, options: &Options, out: &WholeLines) -> Outcome {
    let prefix = key_bytes(arguments.prefix.as_deref().unwrap_or_default(), arguments.key_hex)?;
    let (file, (index, count)) = (arguments.cursor_file.as_deref(), arguments.part.unwrap_or((0, 1)));
    let wanted = FeedWanted::new().prefix(prefix).part(index, count).from_now(arguments.from_now);
    let wanted = wanted.cursor(file.map(load_cursor).transpose()?.flatten());
    let (client, began) = (arguments.target.connect()?, Instant::now());
    // The reader of a later run needs the lines of this one, or it takes the keys before the cursor for absent.
    let resumes_listing = arguments.resume_listing || (out.is_appended && !arguments.from_now);
    let (mut feed, mut unsaved, mut save_at) = (client.feed(&wanted, options), None, began);
    loop {
        let mut is_done = false;
        let event = match unsaved {
            Some(_) => feed.next_within(save_at.saturating_duration_since(Instant::now())),
            None => feed.next().map(Some),
        };
        match event {
            Ok(Some(FeedEvent::Key { key, get })) => out.print(&key_json(&key, &get))?,
            Ok(Some(FeedEvent::Reset)) => {
                // After this line a later run must list again, but the old cursor might be accepted.
                file.filter(|file| !arguments.from_now && file.exists())
                    .map(|file| save_cursor(file, &""))
                    .transpose()?;
                unsaved = None;
                out.print(&json!({ "event": "reset" }))?;
            }
            Ok(Some(FeedEvent::Listing { cursor })) if resumes_listing => unsaved = Some(cursor),
            Ok(Some(FeedEvent::Loaded { cursor })) => {
                out.print(&json!({ "event": "loaded" }))?;
                (unsaved, save_at) = (Some(cursor), began);
            }
            Ok(Some(FeedEvent::Progress { cursor, current })) => {
                (unsaved, is_done) = (Some(cursor), arguments.once && Some(began) <= current);
            }
            Ok(_) => {}
            Err(error) => match feed.cursor_error().zip(file) {
                Some((reason, file)) => return Err(unusable(file, &reason)),
                None => report(&error, arguments, &client)?,
            },
        }
        if let Some(cursor) = unsaved.take_if(|_| is_done || save_at <= Instant::now()) {
            file.map(|file| save_cursor(file, &cursor)).transpose()?;
            save_at = Instant::now() + SAVE_INTERVAL;
        }
        if is_done {
            return Ok(Exit::Done);
        }
    }
}

fn key_json(key: &[u8], get: &Get) -> Value {
    let mut object = get_json(key, get);
    object["event"] = "key".into();
    object
}

/// Handles an error of `rondo watch`. A retryable error is only printed, and the watch continues. Any other error is
/// returned as a failure, and so is every error if `--once` is set.
fn report(error: &Error, arguments: &WatchArguments, client: &Client) -> Result<(), Failure> {
    if error.is_retryable() && !arguments.once {
        eprint_line(format!("rondo: the watch was interrupted, so changes may be delayed; trying again: {error}"));
        return Ok(());
    }
    let failure = Failure::of_read(error);
    Err(match explain(error, &client.routing(), arguments.keyspace.as_bytes(), None) {
        Some(words) => Failure { message: format!("refused: {words}"), ..failure },
        None => failure,
    })
}

/// Reads the saved feed cursor from `file`. Returns `None` if the file is missing or empty.
fn load_cursor(file: &Path) -> Result<Option<FeedCursor>, Failure> {
    match read_text_file(file, CURSOR_FILE_BYTES_MAX) {
        Err(TextFileError::Io(error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unusable(file, &error)),
        Ok(text) if text.trim_ascii().is_empty() => Ok(None),
        Ok(text) => text.parse().map(Some).map_err(|reason| unusable(file, &reason)),
    }
}

fn unusable(file: &Path, reason: &dyn std::fmt::Display) -> Failure {
    bad_input(format!("cannot resume from {}: {reason}", file.display()))
}

/// Saves the change feed's resume cursor in `file`, replacing the file atomically.
fn save_cursor(file: &Path, cursor: &dyn std::fmt::Display) -> Result<(), Failure> {
    // Sync standard output first, so that the saved cursor is not ahead of the output after a power failure. Only real
    // I/O errors count, because syncing always fails on pipes and terminals.
    if let Err(error @ (Errno::IO | Errno::NOSPC | Errno::DQUOT)) = rustix::fs::fdatasync(io::stdout()) {
        return Err(io::Error::from(error).into());
    }
    let next = file.with_added_extension("next");
    let written = File::create(&next).and_then(|mut out| {
        out.write_all(format!("{cursor}\n").as_bytes())?;
        out.sync_data()?;
        std::fs::rename(&next, file)
    });
    written
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot write the cursor to {}: {error}", file.display())))
}
