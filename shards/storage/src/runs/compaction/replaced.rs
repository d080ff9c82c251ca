//! Estimates how many bytes of each run are superseded by newer records, and saves the estimates in a file. Compaction
//! uses the estimates to select runs.
//!
//! It takes a disk read to find out which older record a new record supersedes. Only a sample of the records of each
//! new run is therefore looked up.

use crate::checked_json::CheckedJson;
use crate::limits::{INDEX_ENTRY_BYTES, MERGE_AHEAD_BYTES};
use crate::panics::lock;
use crate::runs::RunDisk;
use crate::runs::lookup::Lookup;
use crate::runs::merged::Merged;
use crate::runs::run_set::{Part, RunSet};
use crate::runs::side_file::{read_side_file, write_side_file};
use crate::runs::state::StoreState;
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeMap;
use std::io;

const REPLACED: &str = "replaced";
pub(crate) const FORMAT: CheckedJson = CheckedJson::new("replaced", 1);
/// The number of records sampled from each new run to estimate how many bytes of older runs it supersedes. The estimate
/// has an error of about 4 %.
const SAMPLE_RECORDS: u64 = 512;

/// Maps the file name of each run to its garbage: the bytes of records that newer runs have overwritten.
pub(in crate::runs) type Replaced = BTreeMap<String, u64>;

/// Reads the saved counts of superseded bytes per run. Returns an empty map if the file is missing or damaged.
pub(in crate::runs) fn read_replaced<D: RunDisk>(disk: &D) -> Replaced {
    let Ok(Some(bytes)) = read_side_file(disk, REPLACED) else { return Replaced::new() };
    FORMAT.decode(&bytes).unwrap_or_else(|_| {
        tracing::warn!(file = REPLACED, "the compaction statistics are damaged; rebuilding them");
        Replaced::new()
    })
}

impl<D: RunDisk> StoreState<D> {
    /// Updates, for each run in `run_set`, the estimates of how many bytes are live and how many have been overwritten.
    pub(in crate::runs) fn count_replaced(&self, run_set: &RunSet<D>) -> io::Result<()> {
        run_set.parts.iter().try_for_each(|part| part.run.measure(&part.live))?;
        for part in run_set.parts.iter().filter(|part| !part.run.usage().is_counted) {
            self.count_replaced_by(part, run_set)?;
            part.run.usage().is_counted = true;
        }
        Ok(())
    }

    fn count_replaced_by(&self, part: &Part<D>, run_set: &RunSet<D>) -> io::Result<()> {
        let (name, footer) = (part.run.name, part.run.footer());
        if name.area.first == 1 && name.shared.is_none() {
            return Ok(());
        }
        // On a full disk every byte matters, so look up all records instead of a sample.
        let records = (footer.directory_at - footer.summary_at) / INDEX_ENTRY_BYTES;
        let each = if self.is_full() { 1 } else { (records / SAMPLE_RECORDS).max(1) };
        let mut merged = Merged::new([part.source(&[TokenRange::ALL])], MERGE_AHEAD_BYTES);
        let (mut lookup, mut own_bytes) = (Lookup::new(run_set), 0);
        while let Some(newest) = merged.next()? {
            own_bytes += u64::from(newest.entry.spot.bytes);
            // Seed the sampling hash with the file's identity, so that each file samples different keys and the
            // sampling errors cancel out.
            let hash = (newest.token.0 as u64 ^ (newest.token.0 >> 64) as u64 ^ part.run.identity).to_le_bytes();
            if !xxhash_rust::xxh3::xxh3_64(&hash).is_multiple_of(each) {
                continue;
            }
            self.spend(self.limits.stretch_bytes as u64)?;
            match lookup.find(&newest.key, |area| area.last < name.area.first) {
                Ok(Some((older, entry))) => older.usage().dead_bytes += each * u64::from(entry.spot.bytes),
                Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        if name.shared.is_some() {
            // This file is shared with other shards. Count their records as garbage, because this shard does not need
            // them.
            let mut usage = part.run.usage();
            usage.dead_bytes += usage.bytes().saturating_sub(own_bytes);
        }
        Ok(())
    }

    /// Saves how many bytes of each run have been overwritten, for the next startup. If saving fails, the next startup
    /// counts them again.
    pub(in crate::runs) fn write_replaced(&self) {
        let mut written = lock(&self.replaced);
        let run_set = self.run_set();
        let usage = run_set.parts.iter().map(|part| (part.run.name, part.run.usage().clone()));
        let counted = usage.filter(|(_, usage)| usage.is_counted).map(|(name, usage)| (name, usage.dead_bytes));
        let replaced: Replaced = counted.map(|(name, bytes)| (name.to_string(), bytes)).collect();
        if *written == replaced {
            return;
        }
        match write_side_file(&self.disk, REPLACED, &FORMAT.encode(&replaced)) {
            Ok(()) => *written = replaced,
            Err(error) => tracing::debug!(%error, "cannot write the compaction statistics"),
        }
    }
}
