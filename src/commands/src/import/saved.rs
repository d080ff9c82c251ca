//! Applies the writes that `rondo standby rejoin` has saved, each only if its key is still as it was compared.
//!
//! The command reads a key, and then writes it with the context of that read. A write of a program in between survives:
//! a register refuses the change, siblings keep both, and under last-write-wins the saved write is backdated.
//!
//! A key that has the saved values already is skipped, so the command can be repeated.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::{HumanCount, ProgressBar};
use rondo_client::blocking::Client;
use rondo_common::admin_api::keyspaces::{CREATE_KEYSPACE, KeyspaceParams};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::counted;
use rondo_protocol::standby::unsent::UnsentKind;
use serde::Serialize;
use serde_json::json;

use super::ImportArguments;
use super::conditional::SavedOutcome;
use super::input::Input;
use super::store::Store;
use crate::connection::admin_client::call;
use crate::connection::admin_port;
use crate::data::lines::next_line;
use crate::limits::{IMPORT_LONG_ROW_BYTES_MAX, KEYSPACE_ARRIVES_WITHIN, SAVED_WRITES_BYTES, SAVED_WRITES_MAX};
use crate::transfer::saved_write::{KEYSPACES_FILE, PROGRESS_FILE, SavedWrite};
use crate::transfer::{bad_input, find_keyspace};
use crate::{eprint_line, show};

/// The kinds of writes that are applied without a review.
const UNREVIEWED: [UnsentKind; 2] = [UnsentKind::Missing, UnsentKind::Deleted];

#[derive(Serialize, Default)]
struct SavedTally {
    read: u64,
    stored: u64,
    /// The keys that had the saved values already.
    unchanged: u64,
    expired: u64,
    conflicts: u64,
    rejected: u64,
}

struct SavedImport<'a> {
    arguments: &'a ImportArguments,
    client: Client,
    /// The keyspaces that the new primary lacked at the comparison.
    lacking: Vec<KeyspaceParams>,
    created: Vec<String>,
    tally: SavedTally,
    /// Gets the writes that are not applied, with the current state of their keys.
    conflicts: (PathBuf, Option<BufWriter<File>>),
}

/// Applies `missing` and `deleted` of the directory that `rejoin` has written.
pub(super) fn import_directory(directory: &Path, arguments: &ImportArguments) -> Outcome {
    let unusable = |why: &dyn std::fmt::Display| bad_input(format!("cannot import {}: {why}", directory.display()));
    let is_known = |name: &str| name == KEYSPACES_FILE || UnsentKind::ALL.iter().any(|kind| kind.directory() == name);
    let names = list(directory).map_err(|error| unusable(&error))?;
    if names.contains(&directory.join(PROGRESS_FILE)) {
        return Err(unusable(
            &"`rondo standby rejoin` has not ended, so writes may be missing; repeat it with --resume",
        ));
    }
    if let Some(other) =
        names.iter().find(|path| !path.file_name().is_some_and(|name| is_known(&name.to_string_lossy())))
    {
        let what =
            format!("it has {}, so it is not the result of `rondo standby rejoin`; name a file", other.display());
        return Err(unusable(&what));
    }
    let mut import = SavedImport::begin(Some(directory), stem_of(directory), arguments)?;
    let mut files = Vec::new();
    for kind in UNREVIEWED {
        let folder = Some(directory.join(kind.directory())).filter(|folder| names.contains(folder));
        files.extend(
            folder.map(|folder| list(&folder)).transpose().map_err(|error| unusable(&error))?.into_iter().flatten(),
        );
    }
    for name in import.lacking.iter().map(|params| params.name.clone()).collect::<Vec<_>>() {
        import.store_of(&name)?;
    }
    for file in files {
        let input = Input::open(&file.to_string_lossy(), &arguments.flags, &ProgressBar::hidden())?;
        import.apply(input)?;
    }
    let is_left = |kind: &UnsentKind| kind.warning().is_some() && names.contains(&directory.join(kind.directory()));
    import.report(&UnsentKind::ALL.into_iter().filter(is_left).map(UnsentKind::directory).collect::<Vec<_>>())
}

/// Applies one file of any kind.
pub(super) fn import_file(input: Input, arguments: &ImportArguments) -> Outcome {
    let path = std::path::absolute(input.name()).ok();
    let mut import =
        SavedImport::begin(path.as_deref().and_then(|path| path.ancestors().nth(2)), input.stem(), arguments)?;
    import.apply(input)?;
    import.report(&[])
}

impl<'a> SavedImport<'a> {
    fn begin(
        directory: Option<&Path>,
        stem: String,
        arguments: &'a ImportArguments,
    ) -> Result<SavedImport<'a>, Failure> {
        if !arguments.prefix.is_empty() {
            return Err(bad_input("--prefix does not apply to the writes that `rondo standby rejoin` has saved"));
        }
        let file = directory.map(|directory| directory.join(KEYSPACES_FILE)).filter(|file| file.exists());
        let read = |file: PathBuf| {
            let parsed = std::fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
            parsed.map_err(|error| bad_input(format!("cannot read {}: {error}", file.display())))
        };
        let (lacking, client) = (file.map(read).transpose()?.unwrap_or_default(), arguments.target.connect()?);
        let conflicts = arguments.rejects.clone().unwrap_or_else(|| format!("{stem}.conflicts.jsonl").into());
        Ok(SavedImport {
            arguments,
            client,
            lacking,
            created: Vec::new(),
            tally: SavedTally::default(),
            conflicts: (conflicts, None),
        })
    }

    fn apply(&mut self, input: Input) -> Result<(), Failure> {
        let name = input.name().to_owned();
        let path = std::path::absolute(&name)?;
        let is_in = |kind: &UnsentKind| path.parent().is_some_and(|folder| folder.ends_with(kind.directory()));
        let is_reviewed = !UNREVIEWED.iter().any(is_in);
        let (mut text, mut group, mut bytes) = (BufReader::new(input.into_text()), Vec::new(), 0);
        for number in 1_u64.. {
            let bad = |why: &dyn std::fmt::Display| bad_input(format!("{name}, line {number}: {why}"));
            let Some(line) = next_line(&mut text, 2 * IMPORT_LONG_ROW_BYTES_MAX).map_err(|error| bad(&error))? else {
                break;
            };
            if line.trim_ascii().is_empty() {
                continue;
            }
            let write = SavedWrite::parse(&line).map_err(|why| bad(&why))?;
            if let Some(given) = self.arguments.keyspace.as_ref().filter(|given| **given != write.keyspace) {
                return Err(bad(&format!(
                    "the write is of keyspace {}, and not of {given}: omit --keyspace",
                    write.keyspace
                )));
            }
            bytes += write.bytes();
            group.push(write);
            if SAVED_WRITES_MAX <= group.len() || SAVED_WRITES_BYTES <= bytes {
                self.apply_group(core::mem::take(&mut group), is_reviewed)?;
                bytes = 0;
            }
        }
        self.apply_group(group, is_reviewed)
    }

    fn apply_group(&mut self, group: Vec<SavedWrite>, is_reviewed: bool) -> Result<(), Failure> {
        let mut by_keyspace = BTreeMap::<String, Vec<SavedWrite>>::new();
        for write in group {
            self.tally.read += 1;
            let keyspace = &write.keyspace;
            by_keyspace.entry(keyspace.to_owned()).or_default().push(write);
        }
        for (keyspace, writes) in by_keyspace {
            let Some(store) = self.store_of(&keyspace)? else {
                self.tally.stored += writes.len() as u64;
                continue;
            };
            for (write, outcome) in store.apply_saved(writes, is_reviewed)? {
                self.count(write, outcome)?;
            }
        }
        Ok(())
    }

    fn count(&mut self, write: SavedWrite, outcome: SavedOutcome) -> Result<(), Failure> {
        let tally = &mut self.tally;
        let (count, unapplied) = match outcome {
            SavedOutcome::Stored => (&mut tally.stored, None),
            SavedOutcome::Unchanged => (&mut tally.unchanged, None),
            SavedOutcome::Expired => (&mut tally.expired, None),
            SavedOutcome::Conflict(primary) => (&mut tally.conflicts, Some(SavedWrite { primary, ..write })),
            SavedOutcome::Rejected(why) => {
                eprint_line(format!("rondo: {}: {why}", rondo_common::text::key_text(&write.key)));
                (&mut tally.rejected, Some(write))
            }
        };
        *count += 1;
        let Some(write) = unapplied.filter(|_| !self.arguments.dry_run) else { return Ok(()) };
        let (path, file) = &mut self.conflicts;
        let written = match file {
            Some(file) => write.write_line(file),
            None => create(&partial(path)).and_then(|new| write.write_line(file.insert(BufWriter::new(new)))),
        };
        written.map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display())))
    }

    /// Creates the keyspace if the new primary lacked it at the comparison. `None` if a dry run would do that.
    fn store_of(&mut self, name: &str) -> Result<Option<Store>, Failure> {
        let params = self.lacking.iter().find(|params| params.name == name);
        if let Some(params) = params.filter(|_| find_keyspace(&self.client, name).is_err()) {
            if !self.created.iter().any(|created| created == name) {
                self.created.push(name.to_owned());
            }
            if self.arguments.dry_run {
                return Ok(None);
            }
            let needed = |failure: Failure| Failure {
                message: format!(
                    "cannot create the keyspace {name}, which only the former primary had: {}",
                    failure.message
                ),
                ..failure
            };
            let admin = admin_port::find(None, &self.arguments.target.addr).map_err(needed)?;
            call(&admin, &CREATE_KEYSPACE, params.clone()).map_err(needed)?;
            let until = std::time::Instant::now() + KEYSPACE_ARRIVES_WITHIN;
            while self.client.refresh().is_ok_and(|routing| routing.keyspace(name.as_bytes()).is_none())
                && std::time::Instant::now() < until
            {
                std::thread::sleep(KEYSPACE_ARRIVES_WITHIN / 100);
            }
        }
        let keyspace = find_keyspace(&self.client, name)?;
        Ok(Some(Store::new(self.client.clone(), keyspace, self.arguments.ttl.or(Some(Duration::MAX)), self.arguments)))
    }

    /// `left` are the directories that the command has not applied.
    fn report(self, left: &[&str]) -> Outcome {
        let SavedImport { arguments, created, tally, conflicts: (path, file), .. } = self;
        // The input may be this file from an earlier run, so it is replaced only now.
        let kept =
            file.map(|mut file| file.flush().and_then(|()| std::fs::rename(partial(&path), &path)).map(|()| &path));
        let kept = kept
            .transpose()
            .map_err(|error| Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display())))?;
        let mut summary = json!(tally);
        summary["dry_run"] = json!(arguments.dry_run);
        (summary["created"], summary["rejects"], summary["not_applied"]) = (json!(created), json!(kept), json!(left));
        show(arguments.target.json, &summary, |out| {
            let (verb, creates) =
                if arguments.dry_run { ("would be applied", "would create") } else { ("applied", "created") };
            created.iter().try_for_each(|name| writeln!(out, "{creates} the keyspace {name}"))?;
            writeln!(out, "{} of {} {verb}", HumanCount(tally.stored), counted(HumanCount(tally.read), "saved write"))?;
            let place = kept.map_or_else(String::new, |path| format!(": see {}", path.display()));
            let counts = [
                (tally.unchanged, "had been applied already".to_owned()),
                (tally.expired, "had expired".to_owned()),
                (tally.conflicts, format!("not applied, because the key has a later write{place}")),
                (tally.rejected, format!("rejected{place}")),
            ];
            for (count, text) in counts.iter().filter(|(count, _)| 0 < *count) {
                writeln!(out, "{} {text}", HumanCount(*count))?;
            }
            left.iter()
                .try_for_each(|name| writeln!(out, "note: the directory {name} is not applied; review its files"))
        })?;
        Ok(match tally {
            SavedTally { rejected: 1.., .. } => Exit::BadInput,
            SavedTally { conflicts: 1.., .. } => Exit::Refused,
            SavedTally { .. } => Exit::Done,
        })
    }
}

fn list(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths =
        std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    // File managers leave hidden files.
    paths.retain(|path| path.file_name().is_some_and(|name| !name.as_encoded_bytes().starts_with(b".")));
    paths.sort();
    Ok(paths)
}

fn stem_of(directory: &Path) -> String {
    directory.file_name().map_or_else(|| "saved".to_owned(), |name| name.to_string_lossy().into_owned())
}

fn partial(path: &Path) -> PathBuf {
    path.with_added_extension("partial")
}

fn create(path: &Path) -> std::io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}
