//! Samples keys by their size, so that a few large values count in the size of a keyspace.
//!
//! A uniform sample misses the rare keys that hold most of the bytes, or scales one of them up a thousand times. So a
//! sampled keyspace also has a *byte level* B. A key of about 2^c bytes is kept if its rank is at least B − c: always
//! from 2^B bytes on, and otherwise with a probability in proportion to its size. Each kept key stands for the inverse
//! of its probability (the Horvitz-Thompson estimator). No key therefore stands for more than 2^(B+1) bytes of others.

use super::names::KeyName;
use super::sampling::rank_of;
use crate::limits::CATALOGUE_NAME_BYTES;
use rondo_protocol::ring::Token;
use std::collections::BTreeMap;

/// The byte level at which no key is kept for its size.
pub(super) const BYTE_LEVEL_MAX: u8 = 80;

/// The rule by which keys are sampled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Levels {
    pub(super) keys: u8,
    pub(super) bytes: u8,
}

impl Levels {
    /// The lowest rank at which a key of `bytes` bytes is kept. One in 2^rank of such keys has it.
    pub(super) fn rank_for(self, bytes: u64) -> u8 {
        self.keys.min(self.bytes.saturating_sub(bytes.max(1).ilog2() as u8))
    }

    pub(super) fn keep(self, token: Token, bytes: u64) -> bool {
        self.rank_for(bytes) <= rank_of(token)
    }
}

/// Returns the lowest byte level that keeps at most about `names_max` keys of a keyspace of `bytes` bytes.
pub(super) fn byte_level_for(bytes: i64, names_max: u32) -> u8 {
    (bytes.max(0).cast_unsigned() / u64::from(names_max.max(1))).next_power_of_two().ilog2() as u8
}

/// The sizes of the key names of one keyspace in the catalogue.
#[derive(Clone, Debug, Default)]
pub(super) struct SizeTally {
    /// The sums for each rank and size class. A size class is the size rounded down to a power of two.
    cells: BTreeMap<(u8, u64), Cell>,
    /// The number of names with each token. It tells without a read of the engine whether a key outside the sample
    /// replaces one that was kept for its size.
    tokens: BTreeMap<Token, i64>,
    /// The bytes of the keys that expire after `now`, by their expiry time and their cell.
    expiries: BTreeMap<(u64, (u8, u64)), i64>,
    now: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Cell {
    bytes: i64,
    /// The part of `bytes` that is neither deleted nor expired.
    live_bytes: i64,
    /// The space that the names take in the catalogue, in bytes.
    space: i64,
}

impl SizeTally {
    /// Adds a key if `times` is 1, or subtracts it if `times` is -1.
    pub(super) fn count(&mut self, name: &KeyName, times: i64) {
        let (place, bytes) =
            ((rank_of(name.token), 1 << name.bytes().max(1).ilog2()), times * name.bytes().cast_signed());
        let (cell, is_expiring) = (self.cells.entry(place).or_default(), self.now < name.purge_at);
        cell.bytes += bytes;
        cell.live_bytes += if name.purge_at == 0 || is_expiring { bytes } else { 0 };
        if is_expiring {
            let expiring = self.expiries.entry((name.purge_at, place)).or_default();
            *expiring += bytes;
            if *expiring == 0 {
                self.expiries.remove(&(name.purge_at, place));
            }
        }
        cell.space += times * (CATALOGUE_NAME_BYTES + name.routed.len() as u64).cast_signed();
        let names = self.tokens.entry(name.token).or_default();
        *names += times;
        if *names == 0 {
            self.tokens.remove(&name.token);
        }
    }

    pub(super) fn has(&self, token: Token) -> bool {
        self.tokens.contains_key(&token)
    }

    /// Estimates the bytes of the whole keyspace. All keys that `levels` keep must have been counted.
    pub(super) fn estimate(&self, levels: Levels) -> i64 {
        self.sampled_cells(levels).map(|(rank, cell)| cell.bytes.saturating_mul(1 << rank)).fold(0, i64::saturating_add)
    }

    /// Like [`SizeTally::estimate`], without the keys that are deleted, or have expired by `now`.
    pub(super) fn estimate_live(&mut self, levels: Levels, now: u64) -> i64 {
        self.now = self.now.max(now);
        while let Some(next) = self.expiries.first_entry().filter(|next| next.key().0 <= self.now) {
            let ((_, place), bytes) = next.remove_entry();
            self.cells.entry(place).or_default().live_bytes -= bytes;
        }
        let cells = self.sampled_cells(levels);
        cells.map(|(rank, cell)| cell.live_bytes.saturating_mul(1 << rank)).fold(0, i64::saturating_add)
    }

    /// The space in the catalogue of the names that `levels` keep, in bytes.
    pub(super) fn space(&self, levels: Levels) -> i64 {
        self.sampled_cells(levels).map(|(_, cell)| cell.space).sum()
    }

    /// Returns the cells that `levels` keep, each with the lowest rank that is kept in its size class.
    fn sampled_cells(&self, levels: Levels) -> impl Iterator<Item = (u8, Cell)> {
        self.cells.iter().filter_map(move |(&(rank, class), cell)| {
            Some((levels.rank_for(class), *cell)).filter(|(needed, _)| *needed <= rank)
        })
    }
}
