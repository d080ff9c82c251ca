//! The states in which a power cut may leave a disk, in every way that a file system allows: unsynced writes lost, kept
//! or torn by sectors, names before or after a change, lengths before or after.

use super::Dice;
use super::traced::Files;
use std::collections::BTreeMap;

const SECTOR_BYTES: usize = 512;
/// Up to this many states, all are tried. Beyond that, the extreme ones and a random sample, this many in all.
const STATES_MAX: usize = 24;

/// One operation in the trace of a disk.
#[derive(Clone, Debug)]
pub enum Change {
    Write {
        file: usize,
        offset: usize,
        bytes: Vec<u8>,
    },
    Length {
        file: usize,
        bytes: usize,
    },
    Sync {
        file: usize,
    },
    /// The unsynced writes may never become durable, even if a later sync succeeds.
    SyncFailed {
        file: usize,
    },
    Create {
        path: String,
        file: usize,
    },
    Rename {
        from: String,
        to: String,
    },
    Remove {
        path: String,
    },
    SyncDir {
        dir: String,
    },
}

/// The durable state and the unsynced changes at one position in a trace.
#[derive(Clone, Debug, Default)]
pub struct AtPowerCut {
    durable: Vec<Vec<u8>>,
    /// Writes and length changes since the last sync, in order. The flag is set if a failed sync has abandoned the
    /// change.
    pending: Vec<(Change, bool)>,
    names: BTreeMap<String, usize>,
    /// Creations, renames and removals since the last sync of their directory, in order.
    pending_names: Vec<Change>,
}

impl AtPowerCut {
    /// The state of a disk with these files, before its first change.
    pub fn begin(files: &Files) -> AtPowerCut {
        let names = files.keys().cloned().zip(0..).collect();
        AtPowerCut { durable: files.values().cloned().collect(), names, ..AtPowerCut::default() }
    }

    pub fn pass(&mut self, change: &Change) {
        match change {
            Change::Write { .. } | Change::Length { .. } => self.pending.push((change.clone(), false)),
            Change::Sync { file } => {
                let is_synced = |(change, is_given_up): &mut (Change, bool)| of_file(change) == *file && !*is_given_up;
                let synced = self.pending.extract_if(.., is_synced);
                synced.for_each(|(change, _)| write(&mut self.durable, &change, |_| true));
            }
            Change::SyncFailed { file } => {
                let of_it = self.pending.iter_mut().filter(|(change, _)| of_file(change) == *file);
                of_it.for_each(|(_, is_given_up)| *is_given_up = true);
            }
            Change::Create { file, .. } => {
                self.durable.resize(self.durable.len().max(file + 1), Vec::new());
                self.pending_names.push(change.clone());
            }
            Change::Rename { .. } | Change::Remove { .. } => self.pending_names.push(change.clone()),
            Change::SyncDir { dir } => {
                let synced = self.pending_names.extract_if(.., |change| dir_of(change) == *dir);
                synced.for_each(|change| name(&mut self.names, &change));
            }
        }
    }

    /// The number of possible outcomes of each pending file change, followed by that of all name changes together.
    pub fn choices(&self) -> Vec<u64> {
        let names = self.pending_names.len() as u64 + 1;
        self.pending.iter().map(|_| VARIANTS).chain([names]).collect()
    }

    /// The possible contents of the disk after the power cut.
    pub fn states(&self, dice: &mut Dice) -> Vec<Files> {
        let choices = self.choices();
        let all = choices.iter().try_fold(1u64, |all, choice| all.checked_mul(*choice)).unwrap_or(u64::MAX);
        if all <= STATES_MAX as u64 {
            return (0..all).map(|number| self.state(&digits(number, &choices))).collect();
        }
        let lowest = vec![0; choices.len()];
        let highest: Vec<u64> = choices.iter().map(|choice| choice - 1).collect();
        let names_only = [vec![0; choices.len() - 1], vec![self.pending_names.len() as u64]].concat();
        let rolled = (3..STATES_MAX).map(|_| choices.iter().map(|choice| dice.roll(*choice)).collect());
        [lowest, highest, names_only].into_iter().chain(rolled).map(|choice: Vec<u64>| self.state(&choice)).collect()
    }

    /// The disk with garbage in place of every unsynced write.
    pub fn garbled(&self) -> Files {
        let mut cut = self.clone();
        for (change, _) in &mut cut.pending {
            if let Change::Write { bytes, .. } = change {
                bytes.fill(0xAA);
            }
        }
        cut.state(&cut.choices().iter().map(|choice| choice - 1).collect::<Vec<_>>())
    }

    pub fn state(&self, choices: &[u64]) -> Files {
        let mut contents = self.durable.clone();
        for ((change, _), variant) in self.pending.iter().zip(choices) {
            write(&mut contents, change, |place| is_kept(*variant, place));
        }
        let mut names = self.names.clone();
        let passed = choices[self.pending.len()] as usize;
        self.pending_names[..passed].iter().for_each(|change| name(&mut names, change));
        names.into_iter().map(|(path, file)| (path, contents[file].clone())).collect()
    }
}

/// Ways in which an unsynced write may have reached the disk.
const VARIANTS: u64 = 6;

/// True if sector `place` of `sectors` has reached the disk. The variants keep: nothing, the first half, the second
/// half, only the first sector, only the last one, or everything.
fn is_kept(variant: u64, (place, sectors): (usize, usize)) -> bool {
    match variant {
        0 => false,
        1 => place < sectors.div_ceil(2),
        2 => place >= sectors / 2,
        3 => place == 0,
        4 => place + 1 == sectors,
        _ => true,
    }
}

fn digits(mut number: u64, choices: &[u64]) -> Vec<u64> {
    choices
        .iter()
        .map(|choice| {
            let digit = number % choice;
            number /= choice;
            digit
        })
        .collect()
}

fn of_file(change: &Change) -> usize {
    match change {
        Change::Write { file, .. } | Change::Length { file, .. } => *file,
        other => panic!("{other:?} is about no content"),
    }
}

fn dir_of(change: &Change) -> String {
    let (Change::Create { path, .. } | Change::Remove { path } | Change::Rename { to: path, .. }) = change else {
        panic!("{change:?} is about no name")
    };
    path.rsplit_once('/').map_or("", |(dir, _)| dir).to_owned()
}

pub fn write(contents: &mut [Vec<u8>], change: &Change, is_kept: impl Fn((usize, usize)) -> bool) {
    match change {
        Change::Write { file, offset, bytes } => {
            let sectors = bytes.len() / SECTOR_BYTES;
            for (place, sector) in
                bytes.chunks(SECTOR_BYTES).enumerate().filter(|(place, _)| is_kept((*place, sectors)))
            {
                let at = offset + place * SECTOR_BYTES;
                let content = &mut contents[*file];
                content.resize(content.len().max(at + sector.len()), 0);
                content[at..at + sector.len()].copy_from_slice(sector);
            }
        }
        Change::Length { file, bytes } if is_kept((0, 1)) => {
            let content = &mut contents[*file];
            content.resize(content.len().max(*bytes), 0);
        }
        _ => {}
    }
}

fn name(names: &mut BTreeMap<String, usize>, change: &Change) {
    match change {
        Change::Create { path, file } => {
            names.insert(path.clone(), *file);
        }
        Change::Rename { from, to } => {
            if let Some(file) = names.remove(from) {
                names.insert(to.clone(), file);
            }
        }
        Change::Remove { path } => {
            names.remove(path);
        }
        _ => {}
    }
}
