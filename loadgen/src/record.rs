//! The record file: a log of acknowledged writes. The `verify` command uses it to detect lost writes.
//!
//! It is an append-only text file. The line `A key sequence` logs an acknowledged write, and `U key sequence` a write
//! whose outcome is unknown. Each key is written by only one thread, one write at a time, with increasing sequence
//! numbers. After the run, a key must therefore hold its latest acknowledged write, a later one, or one with an unknown
//! outcome. If the load generator is killed, the last lines may be lost. That makes the check weaker, but never wrong.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;

use ahash::AHashMap;

use crate::limits::CONCURRENT_WITHIN;
use crate::workload::value::{Stamp, Wrong};

const TITLE: &str = "rondo-loadgen record 1";

/// The recorded writes of one key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyRecord {
    /// The sequence number of the key's latest acknowledged write.
    pub(crate) acknowledged: Option<u64>,
    /// The sequence numbers of the key's latest acknowledged write and of those shortly before it. Verification uses
    /// them when it finds a slightly older value. If that value's number is listed, the value is stale. Otherwise a
    /// concurrent run of the load generator wrote it.
    pub(crate) recent: Vec<u64>,
    /// The sequence numbers of the key's writes whose outcome is unknown.
    pub(crate) unknown: Vec<u64>,
}

impl KeyRecord {
    /// Returns true if write number `sequence` appears to come from another load generator that ran concurrently. That
    /// is assumed if the write is not logged for this key, yet began at about the same time as write number
    /// `acknowledged`.
    fn is_of_another_run(&self, sequence: u64, acknowledged: u64) -> bool {
        is_concurrent(sequence, acknowledged) && !self.recent.contains(&sequence)
    }
}

/// Returns true if two writes began so close together that they may have been concurrent. The arguments are their
/// sequence numbers, which are start times in nanoseconds.
fn is_concurrent(earlier: u64, later: u64) -> bool {
    later.saturating_sub(earlier) < CONCURRENT_WITHIN.as_nanos() as u64
}

/// The recorded writes of all keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Record {
    keys: AHashMap<u64, KeyRecord>,
}

impl Record {
    pub(crate) fn acknowledge(&mut self, key_index: u64, sequence: u64) {
        let key = self.keys.entry(key_index).or_default();
        let latest = key.acknowledged.max(Some(sequence));
        key.acknowledged = latest;
        key.recent.push(sequence);
        key.recent.retain(|recent| latest.is_some_and(|latest| is_concurrent(*recent, latest)));
    }

    /// Adds a write whose outcome is unknown.
    pub(crate) fn suspect(&mut self, key_index: u64, sequence: u64) {
        self.keys.entry(key_index).or_default().unknown.push(sequence);
    }

    /// The sorted indices of all keys with an acknowledged or unknown write.
    pub(crate) fn key_indices(&self) -> Vec<u64> {
        let mut indices: Vec<u64> = self.keys.keys().copied().collect();
        indices.sort_unstable();
        indices
    }

    /// How many keys have an acknowledged write.
    pub(crate) fn acknowledged_keys(&self) -> u64 {
        self.keys.values().filter(|key| key.acknowledged.is_some()).count() as u64
    }

    /// Checks the values read from a key against the log of its writes. There are several values if the key has
    /// siblings. Every logged write has a verification header, so a value without one comes from another writer.
    pub(crate) fn judge(&self, key_index: u64, values: &[Result<Option<Stamp>, Wrong>]) -> Result<(), Wrong> {
        let (mut stamps, mut is_overwritten) = (Vec::new(), false);
        for value in values {
            match value {
                Ok(Some(stamp)) => stamps.push(*stamp),
                Ok(None) | Err(Wrong::Overwritten) => is_overwritten = true,
                Err(wrong) => return Err(*wrong),
            }
        }
        let Some(key) = self.keys.get(&key_index) else { return Ok(()) };
        let Some(acknowledged) = key.acknowledged else { return Ok(()) };
        let is_right = |stamp: &Stamp| stamp.sequence >= acknowledged || key.unknown.contains(&stamp.sequence);
        match stamps.as_slice() {
            stamps if stamps.iter().any(is_right) => Ok(()),
            _ if is_overwritten => Err(Wrong::Overwritten),
            [] => Err(Wrong::Missing),
            stamps if stamps.iter().any(|stamp| key.is_of_another_run(stamp.sequence, acknowledged)) => {
                Err(Wrong::Overwritten)
            }
            _ => Err(Wrong::Stale),
        }
    }

    /// Reads a record file. Ignores an unterminated last line, which a killed generator leaves behind.
    pub(crate) fn read(path: &Path) -> io::Result<Record> {
        let mut reader = BufReader::new(File::open(path)?);
        let mut line = String::new();
        reader.read_line(&mut line)?;
        if line.trim_end() != TITLE {
            return Err(broken(1, "the first line is not a valid header of a file written by --record"));
        }
        let mut record = Record::default();
        for number in 2.. {
            line.clear();
            reader.read_line(&mut line)?;
            let Some(whole) = line.strip_suffix('\n') else { break };
            record.take_line(whole).ok_or_else(|| broken(number, "expected `A KEY SEQUENCE` or `U KEY SEQUENCE`"))?;
        }
        Ok(record)
    }

    fn take_line(&mut self, line: &str) -> Option<()> {
        let mut fields = line.split(' ');
        let (what, key, sequence) = (fields.next()?, fields.next()?, fields.next()?);
        let (key, sequence) = (key.parse().ok()?, sequence.parse().ok()?);
        match (what, fields.next()) {
            ("A", None) => self.acknowledge(key, sequence),
            ("U", None) => self.suspect(key, sequence),
            _ => return None,
        }
        Some(())
    }
}

fn broken(line: usize, why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line}: {why}"))
}

/// Opens or creates a record file for appending. Removes an unterminated last line first, so that it cannot corrupt the
/// next one.
pub(crate) fn open(path: &Path) -> io::Result<BufWriter<File>> {
    let mut file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
    if file.metadata()?.len() == 0 {
        writeln!(file, "{TITLE}")?;
    } else {
        Record::read(path)?;
        cut_unfinished_line(&mut file)?;
    }
    Ok(BufWriter::new(file))
}

/// Truncates the file after its last complete line.
fn cut_unfinished_line(file: &mut File) -> io::Result<()> {
    // An upper bound on the length of a line, which has one letter, two numbers of at most 20 digits, and two spaces.
    const LINE_BYTES_MAX: u64 = 64;
    let length = file.metadata()?.len();
    let from = length.saturating_sub(LINE_BYTES_MAX);
    file.seek(SeekFrom::Start(from))?;
    let mut tail = Vec::new();
    file.read_to_end(&mut tail)?;
    let whole_line_bytes = tail.iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1);
    file.set_len(from + whole_line_bytes as u64)
}

/// Appends one line for the write log to `out`. It starts with `A` for an acknowledged write, or `U` for one whose
/// outcome is unknown.
pub(crate) fn append_line(is_acknowledged: bool, stamp: Stamp, out: &mut Vec<u8>) {
    let what = if is_acknowledged { 'A' } else { 'U' };
    writeln!(out, "{what} {} {}", stamp.key_index, stamp.sequence).expect("writing to memory cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        let mut record = Record::default();
        record.acknowledge(1, 9);
        record.acknowledge(1, 10);
        record.acknowledge(1, 12);
        record.suspect(1, 11);
        record.suspect(2, 5);
        record
    }

    fn check(key_index: u64, sequences: &[u64], wanted: Result<(), Wrong>) {
        let values: Vec<_> = sequences.iter().map(|&sequence| Ok(Some(Stamp { key_index, sequence }))).collect();
        assert_eq!(record().judge(key_index, &values), wanted, "key {key_index} holding {sequences:?}");
    }

    #[test]
    fn the_latest_acknowledged_write_or_a_later_one_must_be_there() {
        check(1, &[12], Ok(()));
        check(1, &[13], Ok(()));
        check(1, &[10], Err(Wrong::Stale));
        check(1, &[], Err(Wrong::Missing));
    }

    #[test]
    fn an_unknown_write_may_appear_at_any_time_or_never() {
        check(1, &[11], Ok(()));
        check(2, &[5], Ok(()));
        check(2, &[], Ok(()));
    }

    #[test]
    fn one_right_sibling_is_enough() {
        check(1, &[10, 12], Ok(()));
        check(1, &[9, 10], Err(Wrong::Stale));
    }

    #[test]
    fn a_damaged_value_is_never_right() {
        assert_eq!(record().judge(1, &[Err(Wrong::Damaged)]), Err(Wrong::Damaged));
        assert_eq!(record().judge(3, &[Err(Wrong::OfOtherKey)]), Err(Wrong::OfOtherKey));
    }

    #[test]
    fn a_write_of_another_run_at_the_same_time_is_told_from_a_lost_one() {
        const SECOND: u64 = 1_000_000_000;
        let mut record = Record::default();
        [10 * SECOND, 11 * SECOND].into_iter().for_each(|sequence| record.acknowledge(1, sequence));
        let judge = |sequence| record.judge(1, &[Ok(Some(Stamp { key_index: 1, sequence }))]);
        assert_eq!(judge(11 * SECOND - 5), Err(Wrong::Overwritten));
        assert_eq!(judge(10 * SECOND), Err(Wrong::Stale), "a write of this record came back");
        assert_eq!(judge(8 * SECOND), Err(Wrong::Stale), "a write from before came back");
    }

    #[test]
    fn what_others_wrote_is_told_from_damage_and_does_not_hide_a_right_sibling() {
        let right = Ok(Some(Stamp { key_index: 1, sequence: 12 }));
        for foreign in [Ok(None), Err(Wrong::Overwritten)] {
            assert_eq!(record().judge(1, &[foreign]), Err(Wrong::Overwritten));
            assert_eq!(record().judge(1, &[foreign, right]), Ok(()));
            assert_eq!(record().judge(2, &[foreign]), Ok(()), "nothing was acknowledged");
        }
    }

    #[test]
    fn a_record_goes_on_in_the_same_file_after_a_cut_line() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("record");
        let stamp = |sequence| Stamp { key_index: 1, sequence };
        let mut lines = Vec::new();
        append_line(true, stamp(10), &mut lines);
        lines.extend_from_slice(b"A 1 9999");
        let mut file = open(&path).expect("opens");
        file.write_all(&lines).expect("appends");
        drop(file);
        let mut file = open(&path).expect("opens again");
        lines.clear();
        append_line(false, stamp(11), &mut lines);
        append_line(true, stamp(12), &mut lines);
        append_line(true, Stamp { key_index: 7, sequence: 1 }, &mut lines);
        file.write_all(&lines).expect("appends");
        file.flush().expect("flushes");
        let read = Record::read(&path).expect("reads");
        assert_eq!(read.keys[&1], KeyRecord { acknowledged: Some(12), recent: vec![10, 12], unknown: vec![11] });
        assert_eq!((read.acknowledged_keys(), read.key_indices()), (2, vec![1, 7]));
    }

    #[test]
    fn a_file_that_is_no_record_is_refused_with_its_line() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("record");
        for (text, line) in [("something\n", "line 1"), ("rondo-loadgen record 1\nA 1 2\nB 1 2\n", "line 3")] {
            std::fs::write(&path, text).expect("writes");
            let error = Record::read(&path).expect_err("no record");
            assert!(error.to_string().contains(line), "{error}");
        }
    }
}
