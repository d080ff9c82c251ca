//! `rondo export`: writes the keys of a keyspace with their values to a file, standard output or a Redis server.
//!
//! One thread lists the keys page by page and reads their values. The main thread writes them out, and saves the
//! listing cursor between pages so that an interrupted export can resume.
//!
//! ```text
//! thread "cluster":  list a page of keys ──► get them in chunks ──╮
//! main thread:             ╭──────────────────────────────────────╯
//!                          ╰─► write ──► after a page, save its cursor
//! ```

mod destination;
mod pages;

use std::time::Instant;

use indicatif::HumanCount;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{counted, key_bytes, key_text};
use rondo_protocol::key_list::KeyCursor;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::connection::target::{ReadLevel, Target};
use super::transfer::redis_server::STARTING_AGAIN;
use super::transfer::{ProgressFile, bad_input, find_keyspace};
use super::{bar_of, eprint_line};
use crate::limits::EXPORT_SAVE_INTERVAL;
use destination::Destination;
use pages::{Pages, Part};

pub(super) const HELP: &str = r#"Examples:
  rondo export carts > carts.jsonl
  rondo export default --prefix user: --to users.jsonl.gz
  rondo export db0 --to redis://127.0.0.1:6380/0

Writes one object a line, in no particular order: {"key"|"key_base64":…, "value"|"value_base64":…, "expires_at": milliseconds since 1970}.
A key with several values has "siblings": [{"value":…, "expires_at":…}, …]. `rondo import` reads this.
An export is not a snapshot: each key has a value that it had during the export. The summary goes to standard error."#;

/// The arguments of `rondo export`.
#[derive(clap::Args, Debug)]
pub(crate) struct ExportArguments {
    /// The keyspace [default: default]
    #[arg(value_name = "KEYSPACE", conflicts_with = "keyspace")]
    name: Option<String>,
    /// The keyspace, as an alternative to the positional argument
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Export only keys that start with this prefix
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// The prefix is given as hexadecimal digits
    #[arg(long, requires = "prefix")]
    prefix_hex: bool,
    /// A file, gzipped if its name ends with .gz; or `redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]` [default: standard
    /// output]
    #[arg(long, value_name = "PLACE")]
    to: Option<String>,
    /// Read and count the keys, and write nothing
    #[arg(long, conflicts_with = "resume")]
    dry_run: bool,
    /// Continue an interrupted export to the same place
    #[arg(long, requires = "to")]
    resume: bool,
    #[command(flatten)]
    level: ReadLevel,
    #[command(flatten)]
    target: Target,
}

/// The content of the progress file, from which an interrupted export resumes.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
struct Progress {
    /// The cursor of the next page of keys to export. It is empty before the first page.
    cursor: String,
    /// The length of the output file in bytes, after all keys before `cursor` were written.
    bytes: u64,
    keys: u64,
    /// The number of keys that the destination Redis server could not store.
    rejected: u64,
    /// The process id of the destination Redis server. Another process may lack the keys that were written.
    server: Option<String>,
}

pub(crate) fn export(arguments: &ExportArguments) -> Outcome {
    let (began, client) = (Instant::now(), arguments.target.connect()?);
    let keyspace = arguments.name.as_deref().or(arguments.keyspace.as_deref()).unwrap_or("default");
    let keyspace = find_keyspace(&client, keyspace)?.name;
    let prefix = key_bytes(&arguments.prefix, arguments.prefix_hex)?;
    let mut destination = Destination::new(arguments.to.as_deref(), arguments.dry_run)?;
    let job =
        format!("{:x} {keyspace} {} {}", client.routing().cluster_id(), prefix.escape_ascii(), destination.name());
    let file = destination.progress_path().map(|path| ProgressFile::new(path, job));
    let mut progress: Progress = match &file {
        Some(file) if arguments.resume => file.load()?.unwrap_or_default(),
        None if arguments.resume => {
            return Err(bad_input("only an export to a regular file or to Redis can be resumed"));
        }
        Some(_) | None => Progress::default(),
    };
    if let Some(server) = destination.redis_server() {
        let server = server.process_id()?;
        if !progress.cursor.is_empty() && (server.is_none() || server != progress.server) {
            eprint_line(STARTING_AGAIN);
            progress = Progress::default();
        }
        progress.server = server;
    }
    file.iter().filter(|_| !arguments.resume).for_each(ProgressFile::remove);
    let cursor = if progress.cursor.is_empty() { Ok(KeyCursor::START) } else { progress.cursor.parse() };
    let pages = Pages::new(client, &keyspace, prefix, arguments);
    destination.open(progress.bytes)?;
    let parts = pages.read_from(cursor.map_err(bad_input)?)?;
    copy(&parts, &mut destination, &mut progress, file.as_ref()).map_err(|failure| match &file {
        Some(_) => Failure { message: format!("{}\n  repeat the command with --resume", failure.message), ..failure },
        None => failure,
    })?;
    file.iter().for_each(ProgressFile::remove);
    let (Progress { keys, rejected, .. }, time) = (progress, began.elapsed());
    if arguments.target.json {
        let (dry_run, seconds) = (arguments.dry_run, time.as_secs_f64());
        eprint_line(
            json!({ "keyspace": keyspace, "dry_run": dry_run, "keys": keys, "rejected": rejected, "seconds": seconds }),
        );
    } else {
        let verb = if arguments.dry_run { "would be written" } else { "written" };
        let rejected = if rejected == 0 { String::new() } else { format!("; {} rejected", HumanCount(rejected)) };
        let (keys, place) = (counted(HumanCount(keys), "key"), destination.name());
        eprint_line(format!("{keys} of keyspace {keyspace} {verb} to {place} ({time:.1?}){rejected}"));
    }
    Ok(if rejected == 0 { Exit::Done } else { Exit::BadInput })
}

fn copy(
    parts: &flume::Receiver<Result<Part, Failure>>,
    destination: &mut Destination,
    progress: &mut Progress,
    file: Option<&ProgressFile>,
) -> Result<(), Failure> {
    let (bar, mut save_at) = (bar_of(0, "{spinner} {human_pos} keys, {elapsed}"), Instant::now());
    for part in parts {
        match part? {
            Part::Records(records) => {
                let rejected = destination.write(&records)?;
                rejected
                    .iter()
                    .for_each(|(key, reason)| eprint_line(format!("rondo: key {}: {reason}", key_text(key))));
                progress.keys += (records.len() - rejected.len()) as u64;
                progress.rejected += rejected.len() as u64;
                if !destination.is_terminal() {
                    bar.set_position(progress.keys);
                }
            }
            Part::PageEnd(cursor) => {
                let Some(file) = file.filter(|_| save_at <= Instant::now()) else { continue };
                (progress.cursor, progress.bytes) = (cursor.to_string(), destination.sync()?);
                file.save(&*progress)?;
                save_at = Instant::now() + EXPORT_SAVE_INTERVAL;
            }
            Part::End => {
                bar.finish_and_clear();
                return destination.finish();
            }
        }
    }
    Err(Failure::new(Exit::Failed, "internal error: the thread that reads the keys panicked"))
}
