//! The bytes of one file: what is durable, and what has rotted.

use std::io;

use rondo_storage::limits::PAGE_BYTES;
use rustix::io::Errno;

use crate::dice::Dice;
use crate::history::RotKind;

#[derive(Default)]
pub(crate) struct Content {
    bytes: Vec<u8>,
    synced_bytes: usize,
    /// The durable content of the pages below `synced_bytes` that were written since the last sync, by offset.
    overwritten: Vec<(usize, Vec<u8>)>,
    pub(crate) rot: Vec<(usize, RotKind)>,
}

impl Content {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        let end = offset + bytes.len();
        for at in (offset..end.min(self.synced_bytes)).step_by(PAGE_BYTES) {
            if self.overwritten.iter().all(|(known, _)| *known != at) {
                self.overwritten.push((at, self.bytes[at..at + PAGE_BYTES].to_vec()));
            }
        }
        self.rot.retain(|(at, _)| !(offset..end).contains(at));
        self.extend_to(end);
        self.bytes[offset..end].copy_from_slice(bytes);
    }

    pub(super) fn extend_to(&mut self, bytes: usize) {
        self.bytes.resize(self.len().max(bytes), 0);
    }

    pub(super) fn punch(&mut self, offset: usize, bytes: usize) {
        let length = self.len();
        self.bytes[length.min(offset)..length.min(offset + bytes)].fill(0);
    }

    /// True if a page of the `bytes` at `offset` has rotted.
    pub(super) fn has_rot_in(&self, offset: usize, bytes: usize) -> bool {
        let pages = offset / PAGE_BYTES..(offset + bytes).div_ceil(PAGE_BYTES);
        self.rot.iter().any(|(at, _)| pages.contains(&(at / PAGE_BYTES)))
    }

    pub(super) fn read(&self, buffer: &mut [u8], offset: usize, meets_rot: bool) -> io::Result<usize> {
        let range = self.len().min(offset)..self.len().min(offset + buffer.len());
        buffer[..range.len()].copy_from_slice(&self.bytes[range.clone()]);
        let pages = range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES);
        for (at, kind) in self.rot.iter().filter(|_| meets_rot && !range.is_empty()) {
            match kind {
                RotKind::WrongBit if range.contains(at) => buffer[at - range.start] ^= 1,
                RotKind::BadSector if pages.contains(&(at / PAGE_BYTES)) => return Err(Errno::IO.into()),
                RotKind::WrongBit | RotKind::BadSector => {}
            }
        }
        Ok(range.len())
    }

    pub(super) fn sync(&mut self) {
        self.synced_bytes = self.len();
        self.overwritten.clear();
    }

    /// Loses any part of what is not synced, as a power cut or a failed sync does.
    pub(super) fn tear(&mut self, dice: &mut Dice) {
        for (at, page) in self.overwritten.drain(..).filter(|_| dice.percent(50)) {
            self.bytes[at..at + page.len()].copy_from_slice(&page);
        }
        if self.synced_bytes < self.len() && dice.percent(50) {
            self.bytes.truncate(self.synced_bytes);
        }
        let unsynced = self.bytes[self.synced_bytes..].chunks_mut(PAGE_BYTES);
        unsynced.filter(|_| dice.percent(50)).for_each(|page| page.fill(0));
        self.sync();
    }
}
