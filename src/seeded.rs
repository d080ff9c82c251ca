//! Random numbers and runs of seeds for the tests of the server's state machines.

use std::ops::Range;

pub(crate) struct Draws {
    seed: u64,
    count: u64,
}

impl Draws {
    pub(crate) fn new(seed: u64) -> Draws {
        Draws { seed, count: 0 }
    }

    pub(crate) fn within(&mut self, range: Range<u64>) -> u64 {
        self.count += 1;
        range.start
            + xxhash_rust::xxh3::xxh3_64_with_seed(&self.count.to_le_bytes(), self.seed) % (range.end - range.start)
    }

    pub(crate) fn index(&mut self, length: usize) -> usize {
        self.within(0..length as u64) as usize
    }

    pub(crate) fn one_in(&mut self, count: u64) -> bool {
        self.within(0..count) == 0
    }
}

/// Plays the first `count` seeds, or 2,000 with `RONDO_LONG`, and returns their results. The error of `play` is the
/// complaint of a checker.
pub(crate) fn play_seeds<T>(count: u64, play: impl Fn(u64) -> Result<T, String>) -> Vec<T> {
    let count = if std::env::var_os("RONDO_LONG").is_some() { 2000 } else { count };
    (0..count).map(|seed| play(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))).collect()
}

/// Fails with the complaint of a checker, unless `holds`.
pub(crate) fn check(holds: bool, complaint: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(complaint()) }
}
