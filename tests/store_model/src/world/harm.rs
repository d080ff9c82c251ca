//! Damages the disk, and remembers which harm excuses which loss.
//!
//! Some pairs of faults leave no trace, and so are not drawn: damage in the last batch of the log looks like a torn
//! write, and only the inventory shows that a run is missing.

use rondo_storage::testing::{locate, locate_block};
use rondo_storage::{Disk, DiskFile, run_ready};

use super::{Site, World};
use crate::disk::{Inode, is_run, lock};
use crate::history::{Errors, RotKind};
use crate::play::note;

/// A byte within the header of a record or an index block, and within the first record of a batch.
const HEADER_BYTE: usize = 12;

#[derive(Default)]
pub(super) struct Harm {
    /// True if a read may fail, and the shard may have wounds.
    pub(super) has_any: bool,
    pub(super) has_rot: bool,
    pub(super) has_lost_file: bool,
    /// True if data may be gone for good. Read errors that pass must not cause that.
    pub(super) is_lasting: bool,
}

impl World {
    pub(super) fn rot_record(&mut self, key: usize, kind: RotKind, hits_index: bool) {
        let (key, home, runs) = (&self.model.keys[key % self.model.keys.len()], &self.site.home, &self.life.runs);
        let find = || {
            let (name, record) = locate(runs, key.token, &key.routed)?;
            let block = locate_block(runs, key.token, &key.routed).filter(|_| hits_index).map(|(_, offset)| offset);
            let head_bytes = run_ready(home.runs().open(&name)).ok()?.head_bytes();
            Some((home.runs().path(&name), [Some(record), block].map(|offset| Some((head_bytes + offset?) as usize))))
        };
        let Some((path, offsets)) = Site::as_checker(home, false, find) else { return };
        let inode = home.device().names.get(&path).expect("it was just opened");
        note!("{path} rots at {offsets:?}");
        offsets.into_iter().flatten().for_each(|offset| self.site.rot(&inode, offset + HEADER_BYTE, kind));
    }
}

impl Site {
    pub(super) fn fail(&mut self, errors: Errors) {
        self.harm.has_any |= errors.kind.hits_reads();
        self.home.device().errors = Some(errors);
    }

    fn rot(&mut self, inode: &Inode, offset: usize, kind: RotKind) {
        let rot = &mut lock(inode).rot;
        if rot.iter().all(|(known, _)| *known != offset) {
            rot.push((offset, kind));
        }
        (self.harm.has_any, self.harm.has_rot) = (true, true);
        self.harm.is_lasting |= kind == RotKind::WrongBit;
        self.home.device().version += 1;
    }

    pub(super) fn rot_anywhere(&mut self, choice: usize, offset: usize) {
        let Some((path, inode)) = self.choose(choice, |path| !path.contains("/wal/") && !path.contains("/new-")) else {
            return;
        };
        let length = lock(&inode).len();
        let is_intact = lock(&inode).rot.is_empty();
        if let Some(offset) = offset.checked_rem(length).filter(|_| is_intact) {
            note!("{path} rots at {offset}");
            self.rot(&inode, offset, RotKind::WrongBit);
        }
    }

    pub(super) fn rot_in_log(&mut self, choice: usize, kind: RotKind) {
        let batches = self.home.device().batches.clone();
        if let Some(index) = choice.checked_rem(batches.len().saturating_sub(1)) {
            let (inode, offset) = &batches[batches.len() - 2 - index % 4];
            note!("the log rots in a batch at {offset}");
            self.rot(inode, offset + HEADER_BYTE + choice % 64, kind);
        }
    }

    pub(super) fn flicker(&mut self) {
        let device = &mut *self.home.device();
        device.is_rot_active ^= self.harm.has_rot;
        device.version += u64::from(self.harm.has_rot);
    }

    /// Returns one of the shard's files whose path is wanted. `usize::MAX` chooses the last.
    fn choose(&self, choice: usize, is_wanted: impl Fn(&str) -> bool) -> Option<(String, Inode)> {
        let device = self.home.device();
        let files: Vec<_> = device.names.under(&self.home.prefix).filter(|(path, _)| is_wanted(path)).collect();
        let (path, inode) =
            if choice == usize::MAX { files.last()? } else { &files[choice.checked_rem(files.len())?] };
        Some(((*path).clone(), Inode::clone(inode)))
    }

    pub(super) fn lose(&mut self, path: &str) {
        if self.home.device().names.get(path).is_some() {
            note!("{path} is lost");
            self.home.device().names.lose(path);
            (self.harm.has_any, self.harm.is_lasting, self.harm.has_lost_file) = (true, true, true);
        }
    }

    /// True if a start may have to do without the inventory.
    pub(super) fn lacks_inventory(&self) -> bool {
        self.home.device().names.get(&self.home.path("inventory")).is_none_or(|inode| !lock(&inode).rot.is_empty())
    }

    pub(super) fn lose_run(&mut self, choice: usize) {
        if let Some((path, _)) = self.choose(choice, is_run) {
            self.lose(&path);
        }
    }

    /// Only a segment that has its mark is missed.
    pub(super) fn lose_segment(&mut self, choice: usize) {
        let Some((mark, _)) = self.choose(choice, |path| path.contains("/has-")) else { return };
        if let Some(segment) = mark.rsplit_once("/has-").and_then(|(_, rest)| rest.split_once('-')) {
            self.lose(&self.home.path(&format!("wal/{}.log", segment.1)));
        }
    }
}
