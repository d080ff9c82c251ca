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
//! A resumed export checks the content of its file, and writes the keys again that have changed since the interruption.

mod destination;
mod pages;

use std::collections::HashSet;
use std::time::Instant;

use bytes::Bytes;
use indicatif::HumanCount;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{counted, key_bytes, key_text};
use rondo_protocol::key_list::KeyCursor;
use rondo_protocol::ring::ObjectKey;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::connection::target::{ReadLevel, Target};
use super::transfer::changes::{KeyspaceChanges, starting_again};
use super::transfer::written_file::WrittenPart;
use super::transfer::{ProgressFile, bad_input, find_keyspace};
use super::{bar_of, eprint_line};
use crate::limits::{EXPORT_CHANGED_BYTES_MAX, EXPORT_CHANGED_KEYS_MAX, EXPORT_SAVE_INTERVAL};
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
    /// Continue an interrupted export to the same file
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
    /// The number of the cursor of the next page of keys.
    cursor: u64,
    /// The output file, after all keys before `cursor` were written.
    output: WrittenPart,
    /// See [`KeyspaceChanges`].
    mark: Option<String>,
    keys: u64,
    /// The number of keys that the destination Redis server could not store.
    rejected: u64,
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
    let mut changes = KeyspaceChanges::new(client.clone(), &keyspace, &prefix);
    let resumed = match &file {
        Some(file) if arguments.resume => resume(file, &mut destination, &changes, &keyspace)?,
        None if arguments.resume && destination.is_redis() => {
            starting_again("--resume cannot tell which of the exported keys a Redis server still has");
            None
        }
        None if arguments.resume => return Err(bad_input("only an export to a regular file can be resumed")),
        Some(_) | None => None,
    };
    if resumed.is_none() {
        file.iter().for_each(ProgressFile::remove);
        destination.create()?;
    }
    let (mut progress, changed) = resumed.unwrap_or_default();
    let parts = Pages::new(client, &keyspace, prefix, arguments).read_from(changed, progress.cursor()?)?;
    copy(&parts, &mut destination, &mut progress, file.as_ref(), &mut changes).map_err(|failure| match &file {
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

impl Progress {
    fn cursor(&self) -> Result<KeyCursor, Failure> {
        let damaged = || bad_input("the progress file is damaged; omit --resume to start again");
        KeyCursor::from_number(self.cursor).ok_or_else(damaged)
    }
}

/// Reopens the output of an interrupted export, and removes the keys from it that have changed since. Returns the
/// progress and those keys, or `None` if the export starts at the beginning.
fn resume(
    file: &ProgressFile,
    destination: &mut Destination,
    changes: &KeyspaceChanges,
    keyspace: &str,
) -> Result<Option<(Progress, Vec<Bytes>)>, Failure> {
    let Some(mut progress) = file.load::<Progress>()? else { return Ok(None) };
    destination.reopen(progress.output)?;
    let (mut changed, mut bytes, next) = (HashSet::new(), 0, progress.cursor()?.token());
    let known = changes.since(progress.mark.as_deref(), |key, _| {
        let is_passed = ObjectKey::new(keyspace.as_bytes(), &key).is_some_and(|key| key.token() < next);
        // The copy frees the buffer of the reply.
        if is_passed && changed.insert(Bytes::copy_from_slice(&key)) {
            bytes += key.len();
        }
        let fits = changed.len() <= EXPORT_CHANGED_KEYS_MAX && bytes <= EXPORT_CHANGED_BYTES_MAX;
        if fits { Ok(()) } else { Err("too many keys have changed since the interruption") }
    })?;
    if known.map_err(starting_again).is_err() {
        return Ok(None);
    }
    if !changed.is_empty() {
        progress.keys -= destination.remove(&changed)?;
        progress.output = destination.sync()?;
        // The mark stays until the keys are written, so another interruption finds them again.
        file.save(&progress)?;
    }
    eprint_line(format!("rondo: the export continues after {}", counted(HumanCount(progress.keys), "unchanged key")));
    Ok(Some((progress, changed.into_iter().collect())))
}

fn copy(
    parts: &flume::Receiver<Result<Part, Failure>>,
    destination: &mut Destination,
    progress: &mut Progress,
    file: Option<&ProgressFile>,
    changes: &mut KeyspaceChanges,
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
                changes.renew(&mut progress.mark);
                (progress.cursor, progress.output) = (cursor.number(), destination.sync()?);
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
