//! `rondo import`: stores the records of a file, a pipe or a Redis server.
//!
//! One thread reads the input and groups its items into chunks. The main thread validates and writes each chunk,
//! reports the rejected items, and saves its position in the input.
//!
//! ```text
//! thread "input":  file or Redis ──► items ──► chunk ──╮
//! main thread:          ╭──────────────────────────────╯
//!                       ╰─► check ──► put ──► set bad items aside ──► save the position
//! ```
//! One chunk is stored at a time, so the last of several records with the same key wins. Storing a chunk is idempotent,
//! so an interrupted import can continue at the last saved position. It first checks that the input is the same, up to
//! the end of the chunk that it was storing, and that the keyspace still has the earlier records.

mod chunks;
mod conditional;
mod earlier;
mod input;
mod json;
mod redis_source;
mod redis_values;
mod rejects;
mod saved;
mod store;
mod table;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use indicatif::{HumanCount, ProgressBar};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::{counted, parse_ttl};
use rondo_protocol::causality::Hlc;
use rondo_protocol::view::Keyspace;
use serde::{Deserialize, Serialize};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use super::connection::target::{Target, WriteLevel};
use super::transfer::changes::{KeyspaceChanges, StartAgain, starting_again};
use super::transfer::redis_server::is_redis_url;
use super::transfer::written_file::WrittenPart;
use super::transfer::{ProgressFile, Record, bad_input, find_keyspace};
use super::{bar_of, eprint_line, show};
use crate::limits::IMPORT_KEYS_REMEMBERED_MAX;
use chunks::{Chunk, Item, Origin, Position, Sink};
use earlier::EarlierRecords;
use input::{FileFlags, Input};
use redis_source::RedisSource;
use rejects::Rejects;
use store::Store;

pub(super) const HELP: &str = "Examples:
  rondo import carts.jsonl --keyspace carts              # what `rondo export` wrote
  rondo import users.csv --key id --prefix user:         # each row as a JSON object
  rondo import prices.tsv.gz --key sku --value price --dry-run
  curl -s https://example.org/users.json | rondo import - --key id
  rondo import --from redis://127.0.0.1:6380/0
  rondo import unsent                                    # what `rondo standby rejoin` saved; changed keys are left alone

Existing keys are replaced, and the last of several rows with the same key wins. Rows that cannot be stored are named, and written to
NAME.rejected.jsonl in the current directory; the command then exits with 2. After an interruption, repeat it with --resume.";

/// The arguments of `rondo import`.
#[derive(clap::Args, Debug)]
pub(crate) struct ImportArguments {
    /// A CSV, TSV, JSON or JSON lines file, optionally gzipped, or the directory of `rondo standby rejoin`; `-` reads standard input
    #[arg(required_unless_present = "from", conflicts_with = "from")]
    file: Option<String>,
    /// A Redis or Valkey server, or any node of a Redis Cluster, `redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]`; or a file
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Read only this node of a Redis Cluster, instead of all primaries
    #[arg(long)]
    only_node: bool,
    /// The keyspace to import into [default: `default` for a file, `dbN` for Redis database N]
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
    /// Put this text before each key
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// The TTL for values without an expiry time: 30s, 12h, 90d or never [default: never for exports and Redis,
    /// otherwise the keyspace's TTL]
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<Duration>,
    #[command(flatten)]
    flags: FileFlags,
    /// Check the input, and store nothing
    #[arg(long, conflicts_with = "resume")]
    dry_run: bool,
    /// Continue an interrupted import of the same input, from NAME.progress in the current directory
    #[arg(long)]
    resume: bool,
    /// The file for rows that cannot be stored [default: NAME.rejected.jsonl; none with --dry-run]
    #[arg(long, value_name = "FILE")]
    rejects: Option<PathBuf>,
    #[command(flatten)]
    write: WriteLevel,
    #[command(flatten)]
    target: Target,
}

enum Source {
    File(Input),
    Redis(RedisSource),
}

/// Record counts for the import summary. Every record that is read counts as stored, expired or rejected.
#[derive(Serialize, Deserialize, Clone, Copy, Default, Debug)]
struct Tally {
    read: u64,
    stored: u64,
    expired: u64,
    rejected: u64,
    /// The number of stored records whose key appeared earlier in the input.
    duplicates: u64,
}

/// The content of the progress file, from which an interrupted import resumes.
#[derive(Serialize, Deserialize, Default, Debug)]
struct Progress {
    position: Position,
    /// The end of the next chunk of a file, while some of its records may be stored.
    begun: Option<Position>,
    tally: Tally,
    rejects: WrittenPart,
    /// See [`Store::written_at`].
    written_at: u64,
    /// See [`KeyspaceChanges`].
    mark: Option<String>,
}

struct Import {
    store: Store,
    rejects: Rejects,
    progress: Progress,
    earlier: EarlierRecords,
    /// `None` for a file. A Redis server is not read twice, so the changes of the keyspace show what it still holds.
    changes: Option<KeyspaceChanges>,
    /// Hashes of the keys seen so far, used to count duplicates. Holds at most [`IMPORT_KEYS_REMEMBERED_MAX`].
    seen: HashSet<u64>,
    /// The progress file. `None` in a dry run, or if the file cannot be written.
    file: Option<ProgressFile>,
    /// True while a resumed import reads the items up to the saved position, which are already stored.
    is_skipping: bool,
}

pub(crate) fn import(arguments: &ImportArguments) -> Outcome {
    let began = Instant::now();
    let name = arguments.file.as_ref().or(arguments.from.as_ref()).map_or("-", String::as_str);
    let bar = bar_of(0, "{spinner} {msg}, {elapsed}");
    if let Some(directory) = arguments.file.as_deref().map(Path::new).filter(|path| path.is_dir()) {
        bar.finish_and_clear();
        return saved::import_directory(directory, arguments);
    }
    let source = match Source::open(name, arguments, &bar)? {
        Source::File(input) if input.has_saved_writes(&arguments.flags) => {
            bar.finish_and_clear();
            return saved::import_file(input, arguments);
        }
        source => source,
    };
    let (mut import, start) = Import::begin(arguments, &source)?;
    let (sink, chunks) = Sink::new(&arguments.prefix);
    let flags = arguments.flags.clone();
    let reader =
        std::thread::Builder::new().name("input".to_owned()).spawn(move || source.read(&flags, start, sink))?;
    let stored = chunks.iter().try_for_each(|chunk| {
        import.take(chunk)?;
        bar.set_message(format!("{} records", HumanCount(import.progress.tally.read)));
        Ok(())
    });
    bar.finish_and_clear();
    // Join the reader thread only on success. After a failure it may be blocked reading from a pipe.
    let panicked = |_| Err(Failure::new(Exit::Failed, "internal error: the thread that reads the input panicked"));
    let notes = stored.and_then(|()| reader.join().unwrap_or_else(panicked));
    let is_short = import.is_skipping || import.progress.begun.is_some();
    let notes = notes.and_then(|notes| if is_short { Err(changed_input()) } else { Ok(notes) });
    let notes = notes.map_err(|failure| import.explain_stop(failure))?;
    import.file.iter().for_each(ProgressFile::remove);
    import.report(arguments, notes, began.elapsed())
}

impl Source {
    fn open(name: &str, arguments: &ImportArguments, bar: &ProgressBar) -> Result<Source, Failure> {
        let ImportArguments { flags, only_node, .. } = arguments;
        if !is_redis_url(name) {
            if *only_node {
                return Err(bad_input("--only-node applies only to a Redis server"));
            }
            return Input::open(name, flags, bar).map(Source::File);
        }
        if *flags != FileFlags::default() {
            return Err(bad_input("--key, --value and the flags for file formats do not apply to a Redis server"));
        }
        RedisSource::connect(name, *only_node).map(Source::Redis)
    }

    /// Reads the import's source, and passes all its items to `sink`. Returns notes to print in the final summary.
    fn read(self, flags: &FileFlags, start: Option<Position>, mut sink: Sink) -> Result<Vec<String>, Failure> {
        match self {
            Source::Redis(redis) => redis.read(start.unwrap_or_default(), &mut sink),
            Source::File(input) => {
                let notes = input.read(flags, &mut sink);
                // Flush even if reading failed, so that all rows before the failing line are stored.
                sink.flush().and(notes)
            }
        }
    }
}

impl Import {
    /// Sets up the import. When resuming, also returns the position at which the interrupted import stopped.
    fn begin(arguments: &ImportArguments, source: &Source) -> Result<(Import, Option<Position>), Failure> {
        let ImportArguments { prefix, flags, ttl, dry_run, .. } = arguments;
        let (stem, name, default_keyspace, has_expiry_times) = match source {
            Source::File(input) => (input.stem(), input.name(), "default".to_owned(), input.is_export(flags)),
            Source::Redis(RedisSource { database, name, .. }) => {
                (format!("redis-{database}"), name.as_str(), format!("db{database}"), true)
            }
        };
        let client = arguments.target.connect()?;
        let keyspace = arguments.keyspace.as_ref().unwrap_or(&default_keyspace);
        let policy = if matches!(source, Source::Redis(_)) { " --policy register" } else { "" };
        let create = |failure: Failure| Failure {
            message: format!("{}\n  `rondo keyspace create {keyspace}{policy}` creates it", failure.message),
            ..failure
        };
        let keyspace = find_keyspace(&client, keyspace).map_err(create)?;
        let (cluster, Keyspace { policy, ttl: usual_ttl, ttl_max, .. }) = (client.routing().cluster_id(), &keyspace);
        let target = format!("{cluster:x} {} {policy:?} {usual_ttl:?} {ttl_max:?}", keyspace.name);
        let job = format!("{target} {name} {prefix:?} {ttl:?} {flags:?}");
        let file = (!dry_run).then(|| ProgressFile::new(format!("{stem}.progress"), job));
        let mut saved: Option<Progress> = match &file {
            Some(file) if arguments.resume => file.load()?,
            Some(file) if file.read::<Progress>().is_ok_and(|saved| saved.is_some()) => {
                eprint_line("rondo: starting again at the beginning; --resume would continue the interrupted import");
                None
            }
            Some(_) | None => None,
        };
        let mut changes = None;
        if let Source::Redis(redis) = source {
            let changes = changes.insert(KeyspaceChanges::new(client.clone(), &keyspace.name, prefix.as_bytes()));
            if let Some(Err(why)) = saved.as_ref().map(|saved| check_scan(saved, redis, changes)).transpose()? {
                starting_again(why);
                saved = None;
            }
        }
        file.iter().filter(|_| saved.is_none()).for_each(ProgressFile::remove);
        let rejects = arguments.rejects.clone().or_else(|| (!dry_run).then(|| format!("{stem}.rejected.jsonl").into()));
        let store = Store::new(client, keyspace, ttl.or(has_expiry_times.then_some(Duration::MAX)), arguments);
        let (start, progress) = (saved.as_ref().map(|saved| saved.position), saved.unwrap_or_default());
        store.written_at.set(Hlc(progress.written_at));
        let import = Import {
            store,
            rejects: Rejects::new(rejects, progress.rejects, name)?,
            progress,
            earlier: EarlierRecords::default(),
            is_skipping: start.is_some() && changes.is_none(),
            changes,
            seen: HashSet::new(),
            file,
        };
        Ok((import, start))
    }

    fn take(&mut self, Chunk { items, position }: Chunk) -> Result<(), Failure> {
        if self.is_skipping {
            return self.skip(items, position);
        }
        let was_begun = self.progress.begun;
        if was_begun.is_some_and(|begun| begun != position) {
            return Err(changed_input());
        }
        // Before the first chunk there is no progress, and a repeated command is a new import.
        if self.changes.is_none() && 0 < self.progress.tally.read {
            self.progress.begun = Some(position);
            self.save();
        }
        let mut tally = Tally { read: self.progress.tally.read + items.len() as u64, ..self.progress.tally };
        let (mut records, mut bad) = (Vec::<(Origin, Record)>::with_capacity(items.len()), Vec::new());
        for Item { origin, content } in items {
            match content.and_then(|record| self.store.check(record)) {
                Ok(Some(record)) => {
                    tally.duplicates += u64::from(self.is_duplicate(&record));
                    self.earlier.forget(&record.key);
                    records.push((origin, record));
                }
                Ok(None) => tally.expired += 1,
                Err(reject) => bad.push((origin, reject)),
            }
        }
        if was_begun.is_some() {
            // The keys of this chunk may differ from their earlier rows, because the interrupted import wrote them.
            self.earlier.conclude()?;
        }
        tally.stored += records.len() as u64;
        let refused = self.store.put(records)?;
        tally.stored -= refused.len() as u64;
        bad.extend(refused);
        tally.rejected += bad.len() as u64;
        self.rejects.add(bad)?;
        let (rejects, written_at, mut mark) =
            (self.rejects.written(), self.store.written_at.get().0, self.progress.mark.take());
        self.changes.iter_mut().filter(|_| self.file.is_some()).for_each(|changes| changes.renew(&mut mark));
        self.progress = Progress { position, begun: None, tally, rejects, written_at, mark };
        self.save();
        Ok(())
    }

    fn save(&mut self) {
        let Some(file) = &self.file else { return };
        if let Err(error) = file.save(&self.progress) {
            eprint_line(format!(
                "rondo: cannot save the progress in the current directory, so --resume cannot continue from this \
                 point: {error}"
            ));
            // The earlier progress does not know which chunks follow it.
            file.remove();
            self.file = None;
        }
    }

    /// Skips a chunk that the interrupted import has stored, and checks that input and keyspace have not changed.
    fn skip(&mut self, items: Vec<Item>, position: Position) -> Result<(), Failure> {
        let end = self.progress.position;
        if position != end && end.cursor <= position.cursor {
            return Err(changed_input());
        }
        let mut rows = Vec::with_capacity(items.len());
        for Item { origin, content } in items {
            if let Ok(Some(record)) = content.and_then(|record| self.store.check(record)) {
                self.is_duplicate(&record);
                rows.push((origin, record));
            }
        }
        self.earlier.compare(&self.store, &rows)?;
        if position == end && self.progress.begun.is_none() {
            self.earlier.conclude()?;
        }
        self.is_skipping = position != end;
        Ok(())
    }

    fn is_duplicate(&mut self, record: &Record) -> bool {
        let hash = xxh3_64(&record.key);
        if self.seen.len() < IMPORT_KEYS_REMEMBERED_MAX { !self.seen.insert(hash) } else { self.seen.contains(&hash) }
    }

    fn explain_stop(&self, failure: Failure) -> Failure {
        if self.progress.tally.stored == 0 || self.is_skipping || self.store.is_dry_run {
            return failure;
        }
        let can_resume = self.file.is_some() && failure.exit != Exit::BadInput;
        let remedy = if can_resume { "repeat the command with --resume" } else { "the command can be repeated" };
        let stored = match self.progress.tally.stored {
            1 => "1 record was".to_owned(),
            count => format!("{} records were", HumanCount(count)),
        };
        let message = format!("{}\n  {stored} stored; {remedy}", failure.message);
        Failure { message, ..failure }
    }

    fn report(&self, arguments: &ImportArguments, mut notes: Vec<String>, time: Duration) -> Outcome {
        let Tally { read, stored, expired, rejected, duplicates } = self.progress.tally;
        let overwritten = self.earlier.overwritten();
        if 0 < overwritten {
            let keys = counted(HumanCount(overwritten as u64), "key");
            notes.push(format!("clients have overwritten {keys} since the interruption; their values are kept"));
        }
        if IMPORT_KEYS_REMEMBERED_MAX <= self.seen.len() {
            notes
                .push(format!("only duplicates of the first {} keys were counted", HumanCount(self.seen.len() as u64)));
        }
        let (keyspace, rejects) = (&self.store.keyspace.name, self.rejects.path().filter(|_| 0 < rejected));
        let summary = json!({
            "keyspace": keyspace, "dry_run": arguments.dry_run, "read": read, "stored": stored, "duplicates": duplicates,
            "expired": expired, "rejected": rejected, "rejects": rejects, "notes": notes, "overwritten": overwritten,
            "seconds": time.as_secs_f64(),
        });
        show(arguments.target.json, &summary, |out| {
            let verb = if arguments.dry_run { "would be stored" } else { "stored" };
            let (stored, read) = (HumanCount(stored), HumanCount(read));
            writeln!(out, "{stored} of {read} records {verb} in keyspace {keyspace} ({time:.1?})")?;
            let place = rejects.map_or_else(String::new, |path| format!(": see {}", path.display()));
            let counts = [
                (duplicates, "repeated an earlier key; the last value counts".to_owned()),
                (expired, "had expired".to_owned()),
                (rejected, format!("rejected{place}")),
            ];
            for (count, text) in counts.iter().filter(|(count, _)| 0 < *count) {
                writeln!(out, "{} {text}", HumanCount(*count))?;
            }
            notes.iter().try_for_each(|note| writeln!(out, "note: {note}"))
        })?;
        Ok(if rejected == 0 { Exit::Done } else { Exit::BadInput })
    }
}

/// Checks that the scan of a Redis server can continue: the server is unchanged, and the keyspace has lost no key.
fn check_scan(
    saved: &Progress,
    redis: &RedisSource,
    changes: &KeyspaceChanges,
) -> Result<Result<(), StartAgain>, Failure> {
    if !redis.can_resume_at(saved.position) {
        return Ok(Err("the Redis server has taken writes, restarted or failed over, or does not tell"));
    }
    changes.since(saved.mark.as_deref(), |_, found| {
        if found.is_found() { Ok(()) } else { Err("a key was deleted from the keyspace since the interruption") }
    })
}

fn changed_input() -> Failure {
    bad_input("the input differs from that of the interrupted import; omit --resume to start again")
}
