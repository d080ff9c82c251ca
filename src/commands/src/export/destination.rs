//! The place to which an export writes: standard output, a file, or a Redis server.
//!
//! A file is written as `NAME.partial` and renamed when it is complete, so that no incomplete export has the final name.

use std::collections::HashSet;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use rondo_common::exit::{Exit, Failure};
use rondo_redis::{hash_of, text_of};

use crate::limits::TRANSFER_CHUNK_BYTES;
use crate::transfer::redis_server::{RedisServer, is_redis_url};
use crate::transfer::written_file::{WrittenFile, WrittenPart};
use crate::transfer::{Record, bad_input, now_millis};

pub(super) struct Destination {
    place: Place,
    is_dry_run: bool,
}

enum Place {
    StandardOutput,
    File {
        path: PathBuf,
        /// True if the file is written as `NAME.partial` and then renamed. False for a device, a pipe or a symbolic
        /// link, which is written directly.
        is_renamed: bool,
        file: Option<WrittenFile>,
    },
    Redis(Box<RedisServer>),
}

impl Destination {
    pub(super) fn new(to: Option<&str>, is_dry_run: bool) -> Result<Destination, Failure> {
        let place = match to {
            None | Some("-") => Place::StandardOutput,
            Some(url) if is_redis_url(url) => Place::Redis(Box::new(RedisServer::connect(url)?)),
            Some(url) if url.contains("://") => return Err(bad_input("--to takes a file or a redis:// URL")),
            Some(path) => {
                let path = rondo_command_line::expand_home(Path::new(path)).map_err(bad_input)?;
                let is_renamed = path.symlink_metadata().map_or(true, |metadata| metadata.is_file());
                Place::File { path, is_renamed, file: None }
            }
        };
        Ok(Destination { place, is_dry_run })
    }

    pub(super) fn name(&self) -> String {
        match &self.place {
            Place::StandardOutput => "standard output".to_owned(),
            Place::File { path, .. } => path.display().to_string(),
            Place::Redis(server) => server.name.clone(),
        }
    }

    pub(super) fn is_redis(&self) -> bool {
        matches!(self.place, Place::Redis(_))
    }

    /// True if the export is written to a terminal, where a progress bar would garble the records.
    pub(super) fn is_terminal(&self) -> bool {
        matches!(self.place, Place::StandardOutput) && io::stdout().is_terminal()
    }

    /// The path of the progress file, or `None` if the export cannot be resumed.
    pub(super) fn progress_path(&self) -> Option<PathBuf> {
        match &self.place {
            Place::File { path, is_renamed: true, .. } if !self.is_dry_run => {
                Some(path.with_added_extension("progress"))
            }
            Place::StandardOutput | Place::File { .. } | Place::Redis(_) => None,
        }
    }

    /// Creates the output file, if there is one.
    pub(super) fn create(&mut self) -> Result<(), Failure> {
        let (Place::File { path, is_renamed, file }, false) = (&mut self.place, self.is_dry_run) else { return Ok(()) };
        let written = if *is_renamed { path.with_added_extension("partial") } else { path.clone() };
        let created =
            create(&written).map_err(|error| bad_input(format!("cannot write {}: {error}", written.display())));
        *file = Some(created?);
        Ok(())
    }

    /// Opens the output file of an interrupted export, and continues after `part`.
    pub(super) fn reopen(&mut self, part: WrittenPart) -> Result<(), Failure> {
        let Place::File { path, file, .. } = &mut self.place else { return Ok(()) };
        let partial = path.with_added_extension("partial");
        let reopened = WrittenFile::reopen(&partial, part).and_then(|file| file.cut().map(|()| file));
        *file = Some(reopened.map_err(|error| {
            bad_input(format!("cannot resume {}: {error}; omit --resume to start again", partial.display()))
        })?);
        Ok(())
    }

    /// Replaces the output file with a copy that lacks the lines of `keys`. Returns the number of those lines.
    pub(super) fn remove(&mut self, keys: &HashSet<Bytes>) -> Result<u64, Failure> {
        let Place::File { path, file, .. } = &mut self.place else { return Ok(0) };
        let partial = path.with_added_extension("partial");
        let next = partial.with_added_extension("next");
        let copy = || {
            let (old, mut new) = (File::open(&partial)?, create(&next)?);
            let old: Box<dyn Read> = if is_gzip(path) { Box::new(MultiGzDecoder::new(old)) } else { Box::new(old) };
            let (mut kept, mut removed) = (Vec::new(), 0);
            for line in BufReader::new(old).lines() {
                let line = line?;
                if keys.contains(&Record::parse(&line).map_err(io::Error::other)?.key) {
                    removed += 1;
                } else {
                    writeln!(kept, "{line}")?;
                }
                if TRANSFER_CHUNK_BYTES <= kept.len() {
                    append(path, &mut new, &core::mem::take(&mut kept))?;
                }
            }
            append(path, &mut new, &kept)?;
            new.sync().and_then(|_| std::fs::rename(&next, &partial)).map(|()| (new, removed))
        };
        // Ignore a failed removal: the next attempt overwrites the copy.
        let (new, removed) =
            copy().inspect_err(|_| drop(std::fs::remove_file(&next))).map_err(|error| unwritable(&next, &error))?;
        *file = Some(new);
        Ok(removed)
    }

    /// Writes `records`, and returns the keys that the destination cannot store, each with the reason.
    pub(super) fn write(&mut self, records: &[Record]) -> Result<Vec<(Bytes, String)>, Failure> {
        let lines = || {
            let mut lines = Vec::new();
            records.iter().try_for_each(|record| record.write_line(&mut lines)).map(|()| lines)
        };
        match &mut self.place {
            Place::Redis(server) => return write_to_redis(server, records, self.is_dry_run),
            Place::StandardOutput if !self.is_dry_run => io::stdout().write_all(&lines()?)?,
            Place::File { path, file: Some(file), .. } => {
                append(path, file, &lines()?).map_err(|error| unwritable(path, &error))?
            }
            Place::StandardOutput | Place::File { .. } => {}
        }
        Ok(Vec::new())
    }

    /// Syncs the output file to disk, and returns what it holds.
    pub(super) fn sync(&mut self) -> Result<WrittenPart, Failure> {
        let Place::File { path, is_renamed: true, file: Some(file) } = &self.place else {
            return Ok(WrittenPart::default());
        };
        file.sync().map_err(|error| unwritable(path, &error))
    }

    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        // Write once even if there were no records, because an empty gzip file still needs a header.
        self.write(&[])?;
        self.sync()?;
        if let Place::File { path, is_renamed: true, file: Some(_) } = &self.place {
            std::fs::rename(path.with_added_extension("partial"), path).map_err(|error| unwritable(path, &error))?;
        }
        Ok(io::stdout().flush()?)
    }
}

fn create(path: &Path) -> io::Result<WrittenFile> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path).map(WrittenFile::new)
}

fn is_gzip(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "gz")
}

/// Appends `lines` to the file. If the file name ends with `.gz`, each call writes a complete gzip stream, and
/// concatenated streams are valid gzip. A resumed export can therefore safely truncate the file at the end of any
/// append.
fn append(path: &Path, file: &mut WrittenFile, lines: &[u8]) -> io::Result<()> {
    if !is_gzip(path) {
        return file.write_all(lines);
    }
    let mut member = GzEncoder::new(file, Compression::fast());
    member.write_all(lines).and_then(|()| member.try_finish())
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))
}

fn write_to_redis(
    server: &mut RedisServer,
    records: &[Record],
    is_dry_run: bool,
) -> Result<Vec<(Bytes, String)>, Failure> {
    let (now, mut commands, mut rejected) = (now_millis(), redis::pipe(), Vec::new());
    for Record { key, values } in records {
        let [value] = &values[..] else {
            rejected.push((
                key.clone(),
                format!("the key has {} siblings, but Redis stores one value per key; merge them first", values.len()),
            ));
            continue;
        };
        let (key, ttl) = (&key[..], value.expires_at.map(|at| at.saturating_sub(now).max(1)));
        let Some(fields) = hash_of(&value.bytes) else {
            commands
                .cmd("SET")
                .arg(key)
                .arg(text_of(&value.bytes).unwrap_or(&value.bytes))
                .arg(ttl.map(|ttl| ("PX", ttl)));
            continue;
        };
        let fields: Vec<(&[u8], &[u8])> = fields.iter().map(|(name, value)| (&name[..], &value[..])).collect();
        commands.cmd("MULTI").cmd("DEL").arg(key).cmd("HSET").arg(key).arg(fields);
        if let Some(ttl) = ttl {
            commands.cmd("PEXPIRE").arg(key).arg(ttl);
        }
        commands.cmd("EXEC");
    }
    if !is_dry_run && !commands.is_empty() {
        server.query::<redis::Value>(&commands)?;
    }
    Ok(rejected)
}
