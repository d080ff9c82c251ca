//! K-way merge over the key indexes of several runs. Yields the newest entry of each key, in token order.

use super::RunDisk;
use super::file::format::{entries, read_entry};
use super::file::read_ahead::ReadAhead;
use super::file::record::{Entry, Record};
use super::file::run::Run;
use super::tally::Tally;
use crate::keys::token_at;
use crate::limits::SCAN_AHEAD_BYTES_MIN;
use crate::record::Lsn;
use crate::wounds::Wound;
use bytes::Bytes;
use core::cmp::Reverse;
use core::ops::Range;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::{BTreeMap, BinaryHeap};
use std::io;
use std::sync::Arc;

/// An input of a merge: a run, and the token ranges to read from it, in ascending order.
pub(crate) struct Source<D: RunDisk> {
    pub(crate) run: Arc<Run<D>>,
    pub(crate) tokens: Vec<TokenRange>,
}

#[cfg(any(test, feature = "testing"))]
impl<D: RunDisk> Source<D> {
    pub(crate) fn whole(run: Arc<Run<D>>) -> Source<D> {
        Source { run, tokens: vec![TokenRange::ALL] }
    }
}

impl<D: RunDisk> Clone for Source<D> {
    fn clone(&self) -> Source<D> {
        Source { run: self.run.clone(), tokens: self.tokens.clone() }
    }
}

/// An item returned by a merge: a key and its newest entry among the merged runs.
pub(crate) struct Newest {
    pub(crate) token: Token,
    pub(crate) key: Bytes,
    pub(crate) entry: Entry,
    /// The index of the merge input that the entry comes from.
    source: usize,
}

/// The two read-ahead buffers of one run: one for its key index, and one for its records.
type RunBuffers = (ReadAhead, ReadAhead);

/// The read-ahead buffers of a k-way merge, keyed by the sequence number of each input run. A paged scan reuses them
/// for its next page.
#[derive(Debug, Default)]
pub(super) struct Buffers(BTreeMap<u32, RunBuffers>);

impl Buffers {
    /// Counts the index blocks that are buffered. Each is given as run number and file offset.
    pub(super) fn hits(&self, blocks: &[(u32, u64)]) -> usize {
        blocks
            .iter()
            .filter(|(run, offset)| self.0.get(run).is_some_and(|(summary, _)| summary.reaches(*offset)))
            .count()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.values().map(|(summary, records)| summary.memory_bytes() + records.memory_bytes()).sum()
    }
}

/// The read-ahead sizes for each input file of a merge, in bytes. Read-ahead never goes past the end of the token range
/// being read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ahead {
    pub(super) bytes_max: usize,
    /// The size in bytes of the first read of a run's summary. Each further sequential read doubles in size.
    pub(super) first_summary_bytes: usize,
    /// The size in bytes of the first read from the records section of each input file.
    pub(super) first_record_bytes: usize,
    /// True if the buffers of an input that has ended are kept, because the next page continues in them.
    pub(super) is_paged: bool,
}

impl Ahead {
    /// The sizes for a run that has the fraction `share` of the merged records. With equal sizes for all runs, the
    /// buffers of a paged scan would grow with their number, and be dropped before the small runs' are used.
    fn for_share(self, share: f64) -> Ahead {
        let part = |bytes: usize| ((bytes as f64 * share) as usize).max(SCAN_AHEAD_BYTES_MIN).min(bytes);
        Ahead {
            bytes_max: part(self.bytes_max),
            first_summary_bytes: part(self.first_summary_bytes),
            first_record_bytes: part(self.first_record_bytes),
            ..self
        }
    }
}

impl<D: RunDisk> Source<D> {
    /// The bytes of the run's records for each token of its area.
    fn density(&self) -> f64 {
        let TokenRange { first, last } = self.run.name.area.tokens;
        self.run.record_bytes() as f64 / ((last.0 - first.0) as f64 + 1.0)
    }
}

/// The sum of the densities of the runs that a merge of `sources` begins with.
fn first_density<D: RunDisk>(sources: &[Source<D>]) -> f64 {
    let first_of = |source: &Source<D>| source.tokens.first().map(|range| range.first);
    let first = sources.iter().filter_map(first_of).min();
    sources.iter().filter(|source| first_of(source) == first).map(Source::density).sum()
}

/// A cursor that reads the entries of one input run of a merge.
struct Reader<D: RunDisk> {
    run: Arc<Run<D>>,
    /// The token ranges still to read, in reverse order.
    ranges: Vec<TokenRange>,
    /// The blocks of this file's key index that remain to be loaded for the token range being read, as block numbers.
    stretches: Range<usize>,
    summary: Bytes,
    at: usize,
    buffers: RunBuffers,
}

/// An element of the merge heap: a reader's next entry. The heap yields the lowest key first, and the newest entry
/// among equal keys.
type Head = (Reverse<(Token, Bytes)>, usize, Entry);

pub(crate) struct Merged<D: RunDisk> {
    readers: Vec<Reader<D>>,
    /// The input readers that have not started yet, as `(first token, reader index)` in descending order. A reader
    /// starts only when the merge reaches its first token. Only the files that overlap the current token therefore use
    /// memory.
    waiting: Vec<(Token, usize)>,
    heads: BinaryHeap<Head>,
    /// The indexes of the readers that have reached the end of their input. Their buffers are freed only after the
    /// caller has read the current record.
    ended: Vec<usize>,
    is_paged: bool,
    /// The token ranges that the merge had to skip as unreadable. In these ranges, both the key index and the records
    /// of an input file are damaged.
    pub(crate) gaps: Vec<Wound>,
    /// The total size in bytes of the records that the merge skipped because their keys have newer records.
    pub(super) replaced_bytes: u64,
    /// The entries that were read, less those that were replaced or left out.
    owed: Tally,
}

impl<D: RunDisk> Reader<D> {
    /// Loads block number `stretch` of the run's key index, and limits the read-ahead to the token range `range`.
    fn load(&mut self, stretch: usize, range: TokenRange) -> io::Result<()> {
        let (last, behind) = (self.stretches.end - 1, self.run.stretches().get(self.stretches.end));
        self.buffers.0.stop_at(behind.map(|behind| behind.summary_at));
        self.summary = self.run.summary(stretch, &mut self.buffers.0)?;
        self.at = 0;
        // Stop read-ahead where the records of the token range end. The exact offset is known only once the range's
        // last index block is loaded.
        self.buffers.1.stop_at(if stretch == last {
            let beyond = entries(&self.summary).find(|(key, _)| range.last < token_at(key));
            beyond.map(|(_, entry)| entry.spot.offset).or(behind.map(|behind| behind.records_at))
        } else {
            Some(self.run.stretches()[last].records_at)
        });
        Ok(())
    }
}

impl<D: RunDisk> Merged<D> {
    /// Creates a merge of `sources`. Overlapping sources must be ordered oldest first. `ahead_bytes` limits the
    /// read-ahead for each source.
    pub(crate) fn new(sources: impl IntoIterator<Item = Source<D>>, ahead_bytes: usize) -> Merged<D> {
        Merged::resume(sources, Ahead { bytes_max: ahead_bytes, ..Ahead::default() }, Buffers::default())
    }

    /// Creates a k-way merge like `new`, but reuses the read-ahead buffers of an earlier one.
    pub(super) fn resume(
        sources: impl IntoIterator<Item = Source<D>>,
        ahead: Ahead,
        mut buffers: Buffers,
    ) -> Merged<D> {
        let sources: Vec<Source<D>> = sources.into_iter().collect();
        let density = first_density(&sources);
        let open = |source: Source<D>| {
            let ahead = if ahead.is_paged { ahead.for_share(source.density() / density) } else { ahead };
            let Source { run, tokens: mut ranges } = source;
            ranges.reverse();
            let fresh = || (ReadAhead::new(ahead.bytes_max), ReadAhead::new(ahead.bytes_max));
            let mut buffers = buffers.0.remove(&run.name.number).unwrap_or_else(fresh);
            buffers.0.start_with(ahead.first_summary_bytes);
            buffers.1.start_with(ahead.first_record_bytes);
            let stretches = ranges.last().map_or(0..0, |range| run.stretches_in(*range));
            Reader { run, ranges, stretches, summary: Bytes::new(), at: 0, buffers }
        };
        let readers: Vec<Reader<D>> = sources.into_iter().map(open).collect();
        let first = |(index, reader): (usize, &Reader<D>)| Some((reader.ranges.last()?.first, index));
        let mut waiting: Vec<(Token, usize)> = readers.iter().enumerate().filter_map(first).collect();
        waiting.sort_unstable_by_key(|waiting| Reverse(*waiting));
        Merged {
            readers,
            waiting,
            heads: BinaryHeap::new(),
            ended: Vec::new(),
            is_paged: ahead.is_paged,
            gaps: Vec::new(),
            replaced_bytes: 0,
            owed: Tally::default(),
        }
    }

    /// Adapts the read-ahead to a caller that reads only some of the records.
    pub(crate) fn sparse(mut self) -> Merged<D> {
        self.readers.iter_mut().for_each(|reader| reader.buffers.1.set_sparse());
        self
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<Newest>> {
        while let Some(&(token, reader)) = self.waiting.last()
            && self.heads.peek().is_none_or(|(Reverse((next, _)), ..)| token <= *next)
        {
            for ended in self.ended.drain(..) {
                (self.readers[ended].buffers, self.readers[ended].summary) = Default::default();
            }
            self.waiting.pop();
            self.advance(reader)?;
        }
        let Some((Reverse((token, key)), source, entry)) = self.heads.pop() else { return Ok(None) };
        self.advance(source)?;
        while self.heads.peek().is_some_and(|(Reverse((next, other)), ..)| *next == token && *other == key) {
            let Some((_, older, replaced)) = self.heads.pop() else { break };
            self.replaced_bytes += u64::from(replaced.spot.bytes);
            self.owed.remove(token, replaced.lsn);
            self.advance(older)?;
        }
        let entry = self.readers[source].run.unless_dropped(&key, entry);
        Ok(Some(Newest { token, key, entry, source }))
    }

    /// Pushes the next entry of reader `index` onto the merge heap.
    fn advance(&mut self, index: usize) -> io::Result<()> {
        let reader = &mut self.readers[index];
        while let Some(&range) = reader.ranges.last() {
            while let Some((key, entry, bytes)) = read_entry(&reader.summary[reader.at..]) {
                reader.at += bytes;
                let token = token_at(key);
                if range.contains(token) {
                    self.owed.add(token, entry.lsn);
                    self.heads.push((Reverse((token, reader.summary.slice_ref(key))), index, entry));
                    return Ok(());
                }
            }
            let Some(stretch) = reader.stretches.next() else {
                reader.ranges.pop();
                reader.stretches = reader.ranges.last().map_or(0..0, |range| reader.run.stretches_in(*range));
                continue;
            };
            match reader.load(stretch, range) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    self.gaps.push(reader.run.lost_stretch(stretch, range, &error));
                }
                Err(error) => return Err(error),
            }
        }
        self.ended.extend((!self.is_paged).then_some(index));
        Ok(())
    }

    /// Records that the caller does not write `newest`, on purpose.
    pub(super) fn leave_out(&mut self, newest: &Newest) {
        self.owed.remove(newest.token, newest.entry.lsn);
    }

    /// Records that the caller writes `newest` with LSN 0.
    pub(super) fn forget_lsn(&mut self, newest: &Newest) {
        self.leave_out(newest);
        self.owed.add(newest.token, Lsn(0));
    }

    /// True if a version up to 0.5.0 has written `newest` ahead of its checkpoint, and that checkpoint is missing from
    /// runs that reach up to the record `upto`.
    #[inline]
    pub(super) fn has_lost_checkpoint(&self, newest: &Newest, upto: Lsn) -> bool {
        self.run_of(newest).footer().upto < newest.entry.lsn && newest.entry.lsn <= upto
    }

    /// The records that the caller must have written if its output ends at the token `last`.
    pub(super) fn owed_upto(&self, last: Token) -> Tally {
        let mut owed = self.owed;
        for (Reverse((token, _)), _, entry) in self.heads.iter().filter(|(Reverse((token, _)), ..)| last < *token) {
            owed.remove(*token, entry.lsn);
        }
        owed
    }

    pub(crate) fn run_of(&self, newest: &Newest) -> &Run<D> {
        &self.readers[newest.source].run
    }

    /// Reads the record that the index entry `newest` points to. See [`Run::read`].
    pub(crate) fn record(&mut self, newest: &Newest) -> io::Result<Record> {
        let reader = &mut self.readers[newest.source];
        reader.run.read(&newest.key, newest.entry.spot, &mut reader.buffers.1)
    }

    /// Like [`Merged::record`], but does not decompress the record.
    pub(super) fn stored_record(&mut self, newest: &Newest) -> io::Result<Record> {
        let reader = &mut self.readers[newest.source];
        reader.run.stored_record(&newest.key, newest.entry.spot, &mut reader.buffers.1)
    }

    /// Makes the next read of `newest` go to the disk.
    pub(super) fn forget_read_ahead(&mut self, newest: &Newest) {
        self.readers[newest.source].buffers.1.clear();
    }

    /// Reads the record that the index entry `newest` points to. Returns `None` if the key was removed. See
    /// [`Run::object`].
    pub(crate) fn object(&mut self, newest: &Newest) -> io::Result<Option<Record>> {
        let reader = &mut self.readers[newest.source];
        reader.run.object(&newest.key, newest.entry.spot, &mut reader.buffers.1)
    }

    /// Returns an error if the merge has skipped keys because they were unreadable.
    pub(crate) fn none_missing(&self) -> io::Result<()> {
        let missing =
            |gap: &Wound| Err(io::Error::other(format!("some keys cannot be read from the data files: {}", gap.what)));
        self.gaps.first().map_or(Ok(()), missing)
    }

    pub(super) fn into_buffers(self) -> Buffers {
        let used = self.readers.into_iter().filter(|reader| 0 < reader.buffers.0.memory_bytes());
        Buffers(used.map(|reader| (reader.run.name.number, reader.buffers)).collect())
    }
}
