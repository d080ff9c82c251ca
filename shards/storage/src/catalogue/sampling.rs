//! Decides which key names of each keyspace the catalogue keeps.
//!
//! A token is a hash, so its low bits select a uniform sample. The *rank* of a key is the number of trailing zeros of
//! its token. For a keyspace at *level* L, the catalogue keeps the keys of rank L or more, that is, one in 2^L. Level 0
//! keeps all keys.
//!
//! While there is space, the catalogue keeps all keys of a keyspace that is tiny, or small relative to the others. A
//! keyspace that makes up much of the store gains little from a full index, which would add work to each of its puts.
//! For such a keyspace the catalogue keeps a sample of bounded size S, so loading n keys inserts only O(S log n) names.
//! Raising a level costs nothing, but lowering it requires a scan of the store to find the additional keys. Large keys
//! are kept more often than the level says (`sizes`).

use super::names::KeyName;
use super::sizes::{BYTE_LEVEL_MAX, Levels, SizeTally, byte_level_for};
use super::tally::{NameSums, Tally};
use crate::limits::{CATALOGUE_SMALL_BESIDE, CATALOGUE_THIN_SAMPLE_PART, CatalogueLimits};
use rondo_protocol::ring::Token;
use std::collections::BTreeMap;

/// The highest sampling level, which keeps one key in 2^40. No store has that many keys.
pub(super) const LEVEL_MAX: u8 = 40;

/// The sample by size is enlarged when its level exceeds the wanted one by more than this. It then has at most a
/// sixteenth of its largest size.
const BYTE_LEVELS_APART_MAX: u8 = 2;

pub(super) fn rank_of(token: Token) -> u8 {
    token.0.trailing_zeros().min(LEVEL_MAX.into()) as u8
}

#[derive(Clone, Debug, Default)]
pub(super) struct KeyspaceSample {
    /// The sampling level: the catalogue keeps keys whose token has at least this many trailing zeros, one in 2^level.
    pub(super) level: u8,
    /// The lowest sampling level whose keys are all indexed already; level L samples one key in 2^L. After the target
    /// `level` is lowered, this field lags behind until a scan of the store has added the extra keys.
    pub(super) counted_level: u8,
    /// The level of the sample by size, and the lowest such level whose keys are all indexed already.
    pub(super) byte_level: u8,
    pub(super) counted_byte_level: u8,
    pub(super) tally: Tally,
    pub(super) sizes: SizeTally,
    /// The token at which the background cleanup of this keyspace continues; `None` if no cleanup is pending. The
    /// cleanup deletes the names of keys that were purged or have left the sample.
    pub(super) untidy_from: Option<Token>,
}

impl KeyspaceSample {
    pub(super) fn estimate(&self) -> NameSums {
        self.tally.estimate(self.counted_level)
    }

    pub(super) fn levels(&self) -> Levels {
        Levels { keys: self.level, bytes: self.byte_level }
    }

    pub(super) fn counted_levels(&self) -> Levels {
        Levels { keys: self.counted_level, bytes: self.counted_byte_level }
    }

    /// Estimates the size of the keyspace, in bytes.
    pub(super) fn bytes(&self) -> i64 {
        self.sizes.estimate(self.counted_levels())
    }

    fn sampled_sums(&self) -> NameSums {
        NameSums { space: self.sizes.space(self.levels()), ..self.tally.sample(self.level) }
    }

    /// Raises the byte level to `level`. A keyspace that has all its names in the catalogue can also lower it.
    fn set_byte_level(&mut self, level: u8) {
        if self.counted_level == 0 {
            self.byte_level = level;
            self.counted_byte_level = level;
        } else if self.byte_level < level {
            self.byte_level = level.min(BYTE_LEVEL_MAX);
            self.counted_byte_level = self.counted_byte_level.max(self.byte_level);
            self.untidy_from = Some(Token::MIN);
        }
    }
}

/// The keys of one keyspace that a checkpoint is about to write.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ComingKeys {
    pub(super) keys: i64,
    pub(super) bytes: i64,
}

#[derive(Debug)]
pub(super) struct Samples {
    /// The sample of each keyspace, by name. A keyspace without an entry has no keys.
    pub(super) keyspaces: BTreeMap<Vec<u8>, KeyspaceSample>,
    limits: CatalogueLimits,
}

impl Samples {
    pub(super) fn new(limits: CatalogueLimits) -> Samples {
        Samples { keyspaces: BTreeMap::new(), limits }
    }

    /// True if a key of this size belongs to the sample of its keyspace.
    pub(super) fn keep(&self, keyspace: &[u8], token: Token, bytes: u64) -> bool {
        self.keyspaces.get(keyspace).is_none_or(|sample| sample.levels().keep(token, bytes))
    }

    /// True if the catalogue has a name with this token in `keyspace`.
    pub(super) fn has(&self, keyspace: &[u8], token: Token) -> bool {
        self.keyspaces.get(keyspace).is_some_and(|sample| sample.sizes.has(token))
    }

    pub(super) fn count(&mut self, name: &KeyName, times: i64) {
        let sample = match self.keyspaces.get_mut(name.keyspace()) {
            Some(sample) => sample,
            None => self.keyspaces.entry(name.keyspace().to_vec()).or_default(),
        };
        sample.tally.count(name, times);
        sample.sizes.count(name, times);
    }

    /// Shrinks the sample of each keyspace that takes too much space in the catalogue. `coming` holds the keys about to
    /// be written to each keyspace. They are a lower bound on the keyspace's size.
    pub(super) fn thin(&mut self, coming: &BTreeMap<&[u8], ComingKeys>) {
        for keyspace in coming.keys() {
            if !self.keyspaces.contains_key(*keyspace) {
                self.keyspaces.insert(keyspace.to_vec(), KeyspaceSample::default());
            }
        }
        let keys_of = |keyspace: &[u8], sample: &KeyspaceSample| {
            sample.tally.estimate(sample.level).names.max(coming.get(keyspace).map_or(0, |coming| coming.keys))
        };
        let all =
            self.keyspaces.iter().map(|(keyspace, sample)| keys_of(keyspace, sample).max(sample.estimate().names));
        let (all, limits) = (all.fold(0, i64::saturating_add), self.limits);
        for (keyspace, sample) in &mut self.keyspaces {
            let bytes = sample.bytes().max(coming.get(&keyspace[..]).map_or(0, |coming| coming.bytes));
            sample.set_byte_level(limits.byte_level_for(bytes));
            let keys = keys_of(keyspace, sample);
            let names_max = if sample.level == 0 { limits.complete_max(keys, all) } else { limits.sample_max.into() };
            if names_max < keys >> sample.level {
                limits.raise(sample, keys);
            }
        }
        let mut space: i64 = self.keyspaces.values().map(|sample| sample.sampled_sums().space).sum();
        while limits.space() < space {
            let thinnable = self.keyspaces.values_mut().filter(|sample| sample.level < LEVEL_MAX);
            let Some(largest) = thinnable.max_by_key(|sample| sample.sampled_sums().space) else { break };
            space -= largest.sampled_sums().space;
            limits.raise(largest, largest.tally.estimate(largest.level).names);
            largest.set_byte_level(largest.byte_level + 1);
            space += largest.sampled_sums().space;
        }
    }

    /// Enlarges the sample of indexed key names where needed: if a keyspace has become small, or if its sample is too
    /// small for a good estimate. Returns true if any sample was enlarged. The caller must then scan the store for the
    /// additional keys.
    pub(super) fn widen(&mut self) -> bool {
        let all = self.keyspaces.values().map(|sample| sample.estimate().names).fold(0, i64::saturating_add);
        let limits = self.limits;
        let mut free = limits.space() - self.keyspaces.values().map(|sample| sample.sampled_sums().space).sum::<i64>();
        let mut is_widened = false;
        for sample in self.keyspaces.values_mut().filter(|sample| 0 < sample.level) {
            // Enlarge a sample only if it stays within half of each limit. Otherwise a keyspace near a limit would have
            // its sample enlarged and shrunk repeatedly.
            let NameSums { names, space, .. } = sample.estimate();
            let is_small = names <= limits.complete_max(names, all) / 2 && space <= free / 2;
            let is_thin = sample.sampled_sums().names < i64::from(limits.sample_max / CATALOGUE_THIN_SAMPLE_PART);
            let level = if is_small { 0 } else { limits.level_for(names.saturating_mul(2)).max(1) };
            if (is_small || is_thin) && level < sample.level && space >> level <= free / 2 {
                sample.level = level;
                is_widened = true;
                free -= space >> level;
            }
            let byte_level = limits.byte_level_for(sample.bytes().saturating_mul(2));
            let by_size = space / names.max(1) * i64::from(limits.sample_max / 2);
            if byte_level + BYTE_LEVELS_APART_MAX < sample.byte_level && by_size <= free / 2 {
                sample.byte_level = byte_level;
                is_widened = true;
                free -= by_size;
            }
        }
        is_widened
    }

    /// Marks all samples as complete. Call it after [`Samples::widen`], once a scan of the store has inserted the
    /// additional keys.
    pub(super) fn widened(&mut self) {
        for sample in self.keyspaces.values_mut() {
            sample.counted_level = sample.level;
            sample.counted_byte_level = sample.byte_level;
        }
    }

    /// True if the catalogue is well over its space limit, and some of its entries are waiting to be deleted.
    pub(super) fn is_overfull(&self) -> bool {
        let space: i64 = self.keyspaces.values().map(|sample| sample.tally.sample(0).space).sum();
        self.limits.space() < space - space / 8 && self.keyspaces.values().any(|sample| sample.untidy_from.is_some())
    }

    pub(super) fn forget_empty(&mut self) {
        self.keyspaces.retain(|_, sample| 0 < sample.counted_level || 0 < sample.tally.sample(0).names);
    }
}

impl CatalogueLimits {
    fn space(&self) -> i64 {
        self.space_bytes.try_into().unwrap_or(i64::MAX)
    }

    /// Returns how many keys a keyspace may have and still get all its key names indexed, rather than a sample. `keys`
    /// is the keyspace's current key count, and `all` is that of the whole store.
    fn complete_max(&self, keys: i64, all: i64) -> i64 {
        i64::from(self.tiny_keys_max).max((all - keys) / CATALOGUE_SMALL_BESIDE)
    }

    /// Returns the sampling level for a keyspace with `keys` keys. This is the lowest level L for which one key in 2^L
    /// gives at most `sample_max` keys.
    fn level_for(&self, keys: i64) -> u8 {
        (0..LEVEL_MAX).find(|level| keys >> level <= self.sample_max.into()).unwrap_or(LEVEL_MAX)
    }

    /// Returns the byte level for a keyspace of `bytes` bytes. If its values have equal sizes, the uniform sample
    /// already has all keys that this level keeps.
    fn byte_level_for(&self, bytes: i64) -> u8 {
        byte_level_for(bytes, self.sample_max / 2)
    }

    fn raise(&self, sample: &mut KeyspaceSample, keys: i64) {
        sample.level = self.level_for(keys).max(sample.level + 1).min(LEVEL_MAX);
        sample.counted_level = sample.counted_level.max(sample.level);
        sample.untidy_from = Some(Token::MIN);
    }
}
