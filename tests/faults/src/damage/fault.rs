//! The kinds of damage that a faulty disk can do to a file.

use clap::ValueEnum;
use core::ops::Range;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};
use std::fs;
use std::io;
use std::path::Path;

const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;

/// One kind of damage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Fault {
    FlippedBit,
    ZeroedSector,
    ZeroedPage,
    SwappedPages,
    /// A page is overwritten with a page of another file (a misdirected write).
    ForeignPage,
    /// A page is overwritten with random bytes.
    GarbagePage,
    TruncatedTail,
    Deleted,
    /// Reads of the file fail with an I/O error, injected by running the process under `strace`.
    FailingReads,
}

impl Fault {
    /// Damages the file at `path` and returns a description of the location. `donor` is another file of the directory,
    /// the source of foreign pages.
    pub fn inject(self, path: &Path, donor: &Path, dice: &mut SmallRng) -> io::Result<String> {
        let before = fs::read(path)?;
        let end = match self {
            Fault::FailingReads => return Ok("all of it".to_owned()),
            Fault::Deleted => return fs::remove_file(path).map(|()| format!("{} bytes", before.len())),
            // Only sometimes cut anywhere in the file. Usually the cut removes data, not just trailing zeros.
            Fault::TruncatedTail if dice.random_ratio(1, 3) => before.len(),
            _ => written(&before).end,
        };
        if self == Fault::TruncatedTail {
            let kept = dice.random_range(0..end.max(1));
            fs::write(path, &before[..kept])?;
            return Ok(format!("from byte {kept} on"));
        }
        let donor = fs::read(donor)?;
        let mut after = before.clone();
        // At some locations the fault changes nothing, so retry. If no attempt changes the file, leave it intact.
        for _ in 0..100 {
            let page = some_page(&before, dice);
            self.change(&mut after, page.clone(), &donor, dice);
            if after != before {
                fs::write(path, &after)?;
                return Ok(format!("in bytes {page:?}"));
            }
        }
        Ok("nowhere".to_owned())
    }

    fn change(self, bytes: &mut [u8], page: Range<usize>, donor: &[u8], dice: &mut SmallRng) {
        match self {
            Fault::FlippedBit => {
                let place = written(&bytes[page.clone()]);
                bytes[page.start + dice.random_range(place)] ^= 1 << dice.random_range(0..8);
            }
            Fault::ZeroedSector => {
                let sector = page.start + dice.random_range(0..page.len().div_ceil(SECTOR_BYTES)) * SECTOR_BYTES;
                bytes[sector..page.end.min(sector + SECTOR_BYTES)].fill(0);
            }
            Fault::ZeroedPage => bytes[page].fill(0),
            Fault::SwappedPages => {
                let other = some_page(bytes, dice);
                let length = page.len().min(other.len());
                let here = bytes[page.start..page.start + length].to_vec();
                bytes.copy_within(other.start..other.start + length, page.start);
                bytes[other.start..other.start + length].copy_from_slice(&here);
            }
            Fault::ForeignPage => {
                let from = some_page(donor, dice);
                let length = page.len().min(from.len());
                bytes[page.start..page.start + length].copy_from_slice(&donor[from.start..from.start + length]);
            }
            Fault::GarbagePage => dice.fill_bytes(&mut bytes[page]),
            Fault::TruncatedTail | Fault::Deleted | Fault::FailingReads => unreachable!("these do not change bytes"),
        }
    }
}

/// The range from the first to the last non-zero byte, or the whole slice if all bytes are zero.
fn written(bytes: &[u8]) -> Range<usize> {
    let is_written = |byte: &u8| *byte != 0;
    let first = bytes.iter().position(is_written).unwrap_or(0);
    first..bytes.iter().rposition(is_written).map_or(bytes.len(), |last| last + 1)
}

/// Picks a random page, usually one with data, because much of a preallocated file is zero.
fn some_page(bytes: &[u8], dice: &mut SmallRng) -> Range<usize> {
    let mut pages: Vec<Range<usize>> =
        (0..bytes.len()).step_by(PAGE_BYTES).map(|at| at..bytes.len().min(at + PAGE_BYTES)).collect();
    if dice.random_ratio(19, 20) && bytes.iter().any(|&byte| byte != 0) {
        pages.retain(|page| bytes[page.clone()].iter().any(|&byte| byte != 0));
    }
    pages.choose(dice).expect("empty files are not in the list").clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::dice;

    #[test]
    fn every_fault_changes_the_file_and_nothing_else() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (path, donor) = (directory.path().join("file"), directory.path().join("donor"));
        let changes = Fault::value_variants().iter().filter(|fault| **fault != Fault::FailingReads);
        for (number, fault) in (0..).zip(changes.cycle().take(200)) {
            let mut dice = dice(1, number);
            let mut before = vec![0; 10_000];
            dice.fill_bytes(&mut before[..6_000]);
            fs::write(&path, &before).expect("written");
            fs::write(&donor, [7; 5_000]).expect("written");
            let what = fault.inject(&path, &donor, &mut dice).expect("injected");
            assert_ne!(fs::read(&path).ok(), Some(before), "{fault:?}: {what}");
            assert_eq!(fs::read(&donor).expect("there"), [7; 5_000]);
        }
    }
}
