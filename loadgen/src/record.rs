//! The record: a log of acknowledged writes, with which `verify` detects lost ones.
//!
//! [`mod@file`] writes and parses the log, [`sort`] orders it by key on disk, and [`expected`] decides what a key may
//! hold. This module joins them into a stream of keys, whose memory does not depend on their number.

pub(crate) mod expected;
pub(crate) mod file;
mod sort;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use crate::limits::SORTED_WRITES_MAX;
use crate::workload::part::Part;
use expected::Expected;
use file::{Line, RecordReader};
use sort::{SortedWrites, Sorter};

/// The keys of a record in ascending order, each with what it may hold.
#[derive(Debug)]
pub(crate) struct RecordedKeys {
    writes: SortedWrites,
    /// The number of keys that have been taken or passed over.
    position: u64,
    /// The start of the first run that was killed, so that its last writes are not in the record.
    pub(crate) cut_from: Option<u64>,
}

impl RecordedKeys {
    /// Sorts the writes of the keys of `part`, in temporary files beside the record at `path`.
    pub(crate) fn sort(mut reader: RecordReader, path: &Path, part: Part) -> io::Result<RecordedKeys> {
        let (mut sorter, mut unfinished) = (Sorter::new(path.with_file_name("."), SORTED_WRITES_MAX), BTreeSet::new());
        while let Some(line) = reader.next_line()? {
            match line {
                Line::Write(write) if part.contains(write.key_index) => sorter.push(write)?,
                Line::Write(_) => {}
                Line::Started(at) => _ = unfinished.insert(at),
                Line::Finished(at) => _ = unfinished.remove(&at),
            }
        }
        Ok(RecordedKeys { writes: sorter.finish()?, position: 0, cut_from: unfinished.pop_first() })
    }

    pub(crate) fn count(&self) -> u64 {
        self.writes.keys
    }

    /// Returns the key at `position`, which must be higher with each call.
    pub(crate) fn take(&mut self, position: u64) -> io::Result<(u64, Expected)> {
        loop {
            let key_index = self.writes.first.ok_or(io::ErrorKind::UnexpectedEof)?.key_index;
            let mut expected = Expected::new(self.cut_from);
            while let Some(write) = self.writes.first.filter(|write| write.key_index == key_index) {
                expected.add(write);
                self.writes.advance()?;
            }
            self.position += 1;
            if position < self.position {
                return Ok((key_index, expected));
            }
        }
    }
}
