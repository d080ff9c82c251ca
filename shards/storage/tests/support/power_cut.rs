//! The states in which a power cut may leave a disk, in every way that a file system allows: unsynced writes lost, kept
//! or torn by sectors, names before or after a change, lengths before or after.

use super::Dice;
use super::traced::Files;
use rondo_storage::testing::{DiskContents, FileId, PowerCut};

const SECTOR_BYTES: usize = 512;
/// Up to this many states, all are tried. Beyond that, the extreme ones and a random sample, this many in all.
const STATES_MAX: usize = 24;
/// Ways in which an unsynced write may have reached the disk.
const VARIANTS: u64 = 6;

/// One operation in the trace of a disk.
#[derive(Clone, Debug)]
pub enum Change {
    Write { file: FileId, offset: u64, bytes: Vec<u8> },
    Length { file: FileId, bytes: u64 },
    Sync { file: FileId },
    SyncFailed { file: FileId },
    Create { path: String, file: FileId },
    Rename { from: String, to: String },
    Remove { path: String },
    SyncDir { dir: String },
}

impl Change {
    pub fn apply(&self, contents: &mut DiskContents) {
        match self {
            Change::Write { file, offset, bytes } => contents.write(*file, *offset, bytes.clone()),
            Change::Length { file, bytes } => contents.preallocate(*file, *bytes),
            Change::Sync { file } => contents.sync(*file, contents.written(*file)),
            Change::SyncFailed { file } => contents.fail_sync(*file, contents.written(*file)),
            Change::Create { path, file } => assert_eq!(contents.create(path).ok(), Some(*file), "the trace has a gap"),
            Change::Rename { from, to } => contents.rename(from, to).expect("the file exists"),
            Change::Remove { path } => contents.remove(path).expect("the file exists"),
            Change::SyncDir { dir } => contents.sync_dir(dir, contents.journal_end(dir)),
        }
    }
}

/// A disk with these files, all of them durable.
pub fn contents_of(files: &Files) -> DiskContents {
    files.clone().into_iter().collect()
}

pub fn files_of(contents: &DiskContents) -> Files {
    contents.files().map(|(path, bytes)| (path.clone(), bytes.to_vec())).collect()
}

/// The durable state and the unsynced changes at one position in a trace.
#[derive(Clone, Debug)]
pub struct AtPowerCut(pub DiskContents);

impl AtPowerCut {
    /// The number of possible outcomes of each unsynced write, followed by that of each directory.
    pub fn choices(&self) -> Vec<u64> {
        let names = self.0.unsynced_names().map(|changes| changes as u64 + 1);
        std::iter::repeat_n(VARIANTS, self.0.unsynced_writes()).chain(names).collect()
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
        let mut names_only = highest.clone();
        names_only[..self.0.unsynced_writes()].fill(0);
        let rolled = (3..STATES_MAX).map(|_| choices.iter().map(|choice| dice.roll(*choice)).collect());
        [lowest, highest, names_only].into_iter().chain(rolled).map(|choice: Vec<u64>| self.state(&choice)).collect()
    }

    /// The disk with garbage in place of every unsynced write.
    pub fn garbled(&self) -> Files {
        self.after(Garbled)
    }

    /// The disk with one outcome for each of [`AtPowerCut::choices`].
    pub fn state(&self, outcomes: &[u64]) -> Files {
        self.after(Chosen(outcomes.iter()))
    }

    fn after(&self, mut cut: impl PowerCut) -> Files {
        let mut contents = self.0.clone();
        contents.cut_power(&mut cut);
        files_of(&contents)
    }
}

struct Chosen<'a>(std::slice::Iter<'a, u64>);

impl Chosen<'_> {
    fn outcome(&mut self) -> u64 {
        *self.0.next().expect("each choice has an outcome")
    }
}

impl PowerCut for Chosen<'_> {
    fn tear_write(&mut self, bytes: &[u8], mut keep: impl FnMut(usize, &[u8])) {
        let variant = self.outcome();
        for (index, sector) in bytes.chunks(SECTOR_BYTES).enumerate() {
            if is_kept(variant, index, bytes.len() / SECTOR_BYTES) {
                keep(index * SECTOR_BYTES, sector);
            }
        }
    }

    fn keeps_length(&mut self) -> bool {
        is_kept(self.outcome(), 0, 1)
    }

    fn names_kept(&mut self, _changes: usize) -> usize {
        self.outcome() as usize
    }
}

struct Garbled;

impl PowerCut for Garbled {
    fn tear_write(&mut self, bytes: &[u8], mut keep: impl FnMut(usize, &[u8])) {
        keep(0, &vec![0xAA; bytes.len()]);
    }

    fn keeps_length(&mut self) -> bool {
        true
    }

    fn names_kept(&mut self, changes: usize) -> usize {
        changes
    }
}

/// True if sector `index` of `sectors` has reached the disk. The variants keep: nothing, the first half, the second
/// half, only the first sector, only the last one, or everything.
fn is_kept(variant: u64, index: usize, sectors: usize) -> bool {
    match variant {
        0 => false,
        1 => index < sectors.div_ceil(2),
        2 => index >= sectors / 2,
        3 => index == 0,
        4 => index + 1 == sectors,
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
