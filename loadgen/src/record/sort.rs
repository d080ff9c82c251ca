//! External merge sort of recorded writes: by key, and the latest write of a key first.
//!
//! The temporary files have no names, so they disappear with the process however it ends.

use core::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::PathBuf;

use super::file::RecordedWrite;
use crate::limits::MERGED_FILES_MAX;

#[derive(Debug)]
pub(super) struct Sorter {
    directory: PathBuf,
    unsorted: Vec<RecordedWrite>,
    unsorted_max: usize,
    /// A full level is merged into one file of the next level.
    levels: Vec<Vec<SortedWrites>>,
}

/// A reader of one sorted file.
#[derive(Debug)]
pub(super) struct SortedWrites {
    file: BufReader<File>,
    /// The first write that is left.
    pub(super) first: Option<RecordedWrite>,
    /// The number of different keys in the file.
    pub(super) keys: u64,
}

impl Sorter {
    pub(super) fn new(directory: PathBuf, unsorted_max: usize) -> Sorter {
        Sorter { directory, unsorted: Vec::new(), unsorted_max, levels: Vec::new() }
    }

    pub(super) fn push(&mut self, write: RecordedWrite) -> io::Result<()> {
        self.unsorted.push(write);
        if self.unsorted.len() < self.unsorted_max { Ok(()) } else { self.spill() }
    }

    pub(super) fn finish(mut self) -> io::Result<SortedWrites> {
        self.spill()?;
        let files = self.levels.drain(..).flatten().collect();
        self.merge(files)
    }

    fn spill(&mut self) -> io::Result<()> {
        self.unsorted.sort_unstable_by_key(order);
        let mut file = self.write(self.unsorted.iter().copied().map(Ok))?;
        self.unsorted.clear();
        for level in 0..self.levels.len() {
            self.levels[level].push(file);
            if self.levels[level].len() < MERGED_FILES_MAX {
                return Ok(());
            }
            let full = core::mem::take(&mut self.levels[level]);
            file = self.merge(full)?;
        }
        self.levels.push(vec![file]);
        Ok(())
    }

    fn merge(&self, mut files: Vec<SortedWrites>) -> io::Result<SortedWrites> {
        let entry = |(index, file): (usize, &SortedWrites)| Some(Reverse((order(&file.first?), index)));
        let mut heap: BinaryHeap<_> = files.iter().enumerate().filter_map(entry).collect();
        self.write(core::iter::from_fn(|| {
            let Reverse((_, index)) = heap.pop()?;
            let (write, advanced) = (files[index].first?, files[index].advance());
            heap.extend(entry((index, &files[index])));
            Some(advanced.map(|()| write))
        }))
    }

    fn write(&self, writes: impl Iterator<Item = io::Result<RecordedWrite>>) -> io::Result<SortedWrites> {
        // The system's temporary directory is the second choice, because it is often in memory.
        let file = tempfile::tempfile_in(&self.directory).or_else(|_| tempfile::tempfile());
        file.and_then(|file| SortedWrites::create(file, writes)).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot sort it, which takes 52 bytes of disk for each line: {error}"))
        })
    }
}

fn order(write: &RecordedWrite) -> (u64, Reverse<u64>) {
    (write.key_index, Reverse(write.sequence))
}

impl SortedWrites {
    fn create(file: File, writes: impl Iterator<Item = io::Result<RecordedWrite>>) -> io::Result<SortedWrites> {
        let (mut out, mut keys, mut last_key) = (BufWriter::new(file), 0, None);
        for write in writes {
            let RecordedWrite { key_index, sequence, took, is_acknowledged, is_delete } = write?;
            keys += u64::from(last_key.replace(key_index) != Some(key_index));
            out.write_all([key_index, sequence, took].map(u64::to_le_bytes).as_flattened())?;
            out.write_all(&[is_acknowledged.into(), is_delete.into()])?;
        }
        out.rewind()?;
        let mut sorted = SortedWrites { file: BufReader::new(out.into_inner()?), first: None, keys };
        sorted.advance()?;
        Ok(sorted)
    }

    pub(super) fn advance(&mut self) -> io::Result<()> {
        self.first = None;
        if !self.file.fill_buf()?.is_empty() {
            let (mut numbers, mut flags) = ([[0; 8]; 3], [0; 2]);
            self.file.read_exact(numbers.as_flattened_mut())?;
            self.file.read_exact(&mut flags)?;
            let [key_index, sequence, took] = numbers.map(u64::from_le_bytes);
            let [is_acknowledged, is_delete] = flags.map(|flag| flag != 0);
            self.first = Some(RecordedWrite { key_index, sequence, took, is_acknowledged, is_delete });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::RngExt;

    #[test]
    fn writes_are_sorted_through_several_levels_with_few_in_memory() {
        let mut random = crate::random::stream(4, 4);
        for count in [0, 1, 10, 640, 1505] {
            let (mut sorter, mut wanted) = (Sorter::new(std::env::temp_dir(), 10), Vec::new());
            for _ in 0..count {
                let (sequence, took, is_acknowledged, is_delete) = random.random();
                let write = RecordedWrite {
                    key_index: random.random_range(0..300),
                    sequence,
                    took,
                    is_acknowledged,
                    is_delete,
                };
                sorter.push(write).expect("written");
                assert!(sorter.unsorted.len() < 10 && sorter.levels.iter().all(|level| level.len() < MERGED_FILES_MAX));
                wanted.push(write);
            }
            wanted.sort_by_key(order);
            let mut sorted = sorter.finish().expect("merged");
            assert_eq!(sorted.keys as usize, wanted.chunk_by(|a, b| a.key_index == b.key_index).count());
            for write in wanted.into_iter().map(Some).chain([None]) {
                assert_eq!(sorted.first, write);
                sorted.advance().expect("read");
            }
        }
    }
}
