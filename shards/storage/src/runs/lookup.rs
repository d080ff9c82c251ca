//! Looks up many keys in the runs of a store. The keys must be in ascending order, so that each stretch (block of keys)
//! of a run is read at most once.

use super::RunDisk;
use super::file::format::read_entry;
use super::file::read_ahead::ReadAhead;
use super::file::record::Entry;
use super::file::run::Run;
use super::name::Area;
use super::run_set::RunSet;
use crate::keys::token_at;
use crate::limits::SCAN_AHEAD_BYTES;
use bytes::Bytes;
use std::io;

pub(super) struct Lookup<'a, D: RunDisk> {
    run_set: &'a RunSet<D>,
    /// One read cursor for each run searched so far. Keys are looked up in ascending order, so a cursor is dropped once
    /// they are past its run's token range.
    cursors: Vec<Cursor>,
}

/// The read position in one run.
struct Cursor {
    /// The index of the run in the store's list of runs.
    run: usize,
    /// The number of the currently loaded block of the run's key index; `None` before the first read.
    stretch: Option<usize>,
    summary: Bytes,
    /// The offset of the next entry in `summary`.
    at: usize,
    buffer: ReadAhead,
}

impl Cursor {
    /// Advances the cursor to `key`, and returns the key's entry if the run has one.
    fn find<D: RunDisk>(&mut self, run: &Run<D>, key: &[u8]) -> io::Result<Option<Entry>> {
        let Some(stretch) = run.stretch_of(token_at(key)) else { return Ok(None) };
        if self.stretch != Some(stretch) {
            self.summary = run.summary(stretch, &mut self.buffer)?;
            self.stretch = Some(stretch);
            self.at = 0;
        }
        while let Some((found, entry, bytes)) = read_entry(&self.summary[self.at..]) {
            if key <= found {
                return Ok((key == found).then_some(entry));
            }
            self.at += bytes;
        }
        Ok(None)
    }
}

impl<'a, D: RunDisk> Lookup<'a, D> {
    pub(super) fn new(run_set: &'a RunSet<D>) -> Lookup<'a, D> {
        Lookup { run_set, cursors: Vec::new() }
    }

    /// Finds the newest index entry of `key`, and returns it with the run that holds it. Skips a run if `is_wanted`
    /// returns false for its token range and age.
    pub(super) fn find(
        &mut self,
        key: &[u8],
        is_wanted: impl Fn(&Area) -> bool,
    ) -> io::Result<Option<(&'a Run<D>, Entry)>> {
        let (token, RunSet { parts, layout, view, .. }) = (token_at(key), self.run_set);
        for index in layout.stack(token).iter().rev().map(|index| *index as usize) {
            let run = &*parts[index].run;
            if !is_wanted(&run.name.area) || !view.may_have(index, token) {
                continue;
            }
            let at = self.cursors.iter().position(|cursor| cursor.run == index).unwrap_or_else(|| {
                self.cursors.retain(|cursor| token <= parts[cursor.run].run.name.area.tokens.last);
                let buffer = ReadAhead::new(SCAN_AHEAD_BYTES);
                self.cursors.push(Cursor { run: index, stretch: None, summary: Bytes::new(), at: 0, buffer });
                self.cursors.len() - 1
            });
            if let Some(entry) = self.cursors[at].find(run, key)? {
                return Ok(Some((run, run.unless_dropped(key, entry))));
            }
        }
        Ok(None)
    }
}
