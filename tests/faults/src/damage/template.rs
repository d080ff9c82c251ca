//! Directories with known content, made once and copied for every fault.

use super::fault::Fault;
use super::files::{FileKind, Listing};
use crate::content::{Record, SMALL_KEYS, Version, dice};
use crate::process::{Client, ShardClient, ShardOptions};
use clap::ValueEnum;
use rand::RngExt;
use rondo_storage::Engine;
use std::fs;
use std::path::{Path, PathBuf};

/// Small, because each fault copies the directory.
const SEGMENT_BYTES: u64 = 128 << 10;

/// The history of a template directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Past {
    /// Everything is in the sorted store, and the stop was clean.
    Checkpointed,
    /// Data is in both the sorted store and the log; the stop was clean.
    Stopped,
    /// Data is in the sorted store and in several log segments; the process was killed.
    Killed,
    /// Everything is in the log; the process was killed.
    LogOnly,
    /// One key was lost earlier, and the shard has recorded the wound; the stop was clean.
    Wounded,
}

/// A data directory and its expected content.
pub struct Template {
    pub past: Past,
    pub shard: ShardOptions,
    pub listing: Listing,
    /// All versions written, oldest first.
    versions: Vec<Version>,
    /// After each batch: the number of versions so far, and the number of the last log record.
    batches: Vec<(usize, u64)>,
}

impl Template {
    pub fn build(past: Past, directory: &Path, engine: Engine, seed: u64) -> Result<Template, String> {
        let data = directory.join(crate::report::name(&past));
        let log = data.with_added_extension("log");
        let shard = ShardOptions {
            data,
            engine,
            segment_bytes: SEGMENT_BYTES,
            cluster_key_file: None,
            plant: None,
            log,
            unreadable: None,
        };
        let (versions, batches, listing) = Default::default();
        let mut template = Template { past, shard, listing, versions, batches };
        let (mut process, mut client) = template.shard.open()?;
        for round in 0..if past == Past::LogOnly { 1 } else { 3 } {
            template.write(&mut client, 40, seed)?;
            if past != Past::LogOnly {
                client.checkpoint()?;
            }
            // Restart once, so that the template also contains the files that a restart leaves.
            if round == 1 {
                client.close(process)?;
                (process, client) = template.shard.open()?;
            }
        }
        match past {
            Past::Checkpointed => client.close(process)?,
            Past::Stopped => template.write(&mut client, 12, seed).and_then(|()| client.close(process))?,
            Past::Killed | Past::LogOnly => template.write(&mut client, 25, seed).map(|()| drop(process))?,
            Past::Wounded => {
                template.write(&mut client, 12, seed).and_then(|()| client.close(process))?;
                template.lose_last_value()?;
                let (process, client) = template.shard.open()?;
                client.close(process)?;
            }
        }
        template.listing = Listing::of(&template.shard.data)?;
        Ok(template)
    }

    /// The template's files of one kind.
    pub fn files(&self, kind: FileKind) -> Vec<&PathBuf> {
        self.listing.files.iter().filter(|(other, _)| *other == kind).map(|(_, path)| path).collect()
    }

    fn write(&mut self, client: &mut ShardClient, batches: u64, seed: u64) -> Result<(), String> {
        let mut dice = dice(seed, self.versions.len() as u64);
        let mut record = self.record(self.versions.len());
        for _ in 0..batches {
            let count = dice.random_range(1..=4);
            let batch: Vec<Version> = (0..count).map(|_| record.next(dice.random_range(0..SMALL_KEYS))).collect();
            client.write(&batch)?;
            self.versions.extend(batch);
            self.batches.push((self.versions.len(), client.last_record));
        }
        Ok(())
    }

    /// Flips a bit in the log, in the most recent value that was not overwritten or deleted.
    fn lose_last_value(&self) -> Result<(), String> {
        let is_last = |one: &&Version| self.versions.iter().rfind(|other| other.key == one.key) == Some(one);
        let last = self.versions.iter().rev().filter(is_last).find(|version| !version.is_deletion());
        let value = last.ok_or("there is no value")?.value();
        for (_, path) in Listing::of(&self.shard.data)?.files.iter().filter(|(kind, _)| *kind == FileKind::LogSegment) {
            let path = self.shard.data.join(path);
            let mut bytes = fs::read(&path).map_err(|error| error.to_string())?;
            if let Some(place) = bytes.windows(value.len()).position(|window| window == value) {
                bytes[place] ^= 1;
                return fs::write(&path, bytes).map_err(|error| error.to_string());
            }
        }
        Err("the log does not have the last value".to_owned())
    }

    /// The expected content if only the first `count` versions had been written.
    fn record(&self, count: usize) -> Record {
        let mut record = Record::default();
        record.acknowledged(&self.versions[..count]);
        record.last = self.versions.len() as u64;
        record
    }

    /// The legal contents after a fault in this file; the first is the complete one. After a kill, a damaged last batch
    /// or a missing last segment is indistinguishable from an unfinished write, so those writes may be absent.
    pub fn records(&self, file: &Path, fault: Fault) -> Vec<Record> {
        let mut counts = vec![self.versions.len()];
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if let Some(first) = name.strip_suffix(".log").and_then(|_| u64::from_str_radix(name.get(..16)?, 16).ok())
            && matches!(self.past, Past::Killed | Past::LogOnly)
            && fault != Fault::FailingReads
        {
            let before =
                |record: u64| self.batches.iter().rfind(|(_, last)| *last < record).map_or(0, |(count, _)| *count);
            counts.push(before(self.batches.last().map_or(0, |(_, last)| *last)));
            counts.extend((fault == Fault::Deleted).then(|| before(first)));
        }
        counts.into_iter().map(|count| self.record(count)).collect()
    }
}
