//! Finds the most frequently requested keys, using little memory.
//!
//! Each shard counts requests for a limited number of keys. When the table is full, all counts are reduced by the same
//! amount, and keys whose count reaches zero are removed. So rare keys disappear, and frequent ones stay. This is the
//! sketch of Misra and Gries, with the reductions of Anderson et al., "A High-Performance Algorithm for Identifying
//! Frequent Items in Data Streams", 2017. In addition the counts decay, so that they describe the last minute.
//!
//! **Error.** A count is never too high. With K = [`KEYS_MAX`], it is too low by at most 1/K of all requests, because
//! each reduction takes the same amount from K keys. So every key with more than 2/K of the requests is reported, and
//! no key with less than 1/K. A busy shard samples its requests, which adds a random error in both directions. For a
//! key with 10 % of all requests, the standard deviation is 0.5 % of all requests.
//!
//! **Cost.** Up to 250 requests a second, each request costs a lookup in a small map, and at worst one in 300 causes a
//! reduction. Above that rate a request costs less. **Memory**: 17 KB, and at most 540 KB for the names of frequent
//! keys.
//!
//! A sketch can count bytes instead of requests ([`HotKeys::of_bytes`]). Its "requests" are then single bytes.
//!
//! This module is pure: time is an argument, counted from the node's start, and random numbers derive from a seed.

use core::hash::{BuildHasherDefault, Hasher};
use core::time::Duration;
use std::collections::HashMap;

use crate::now::Instant;
use crate::ring::{KeyRef, ObjectKey, Token};

/// The maximum number of keys that are reported as hot.
pub const KEYS_MAX: usize = 128;
/// The minimum number of keys to evict at once when the table of request counts is full. It is large, so that evictions
/// are rare.
const CUT: usize = 320;
/// Maximum number of keys whose requests are counted at a time. It equals the capacity of a hash map with 512 slots.
const TALLIES_MAX: usize = KEYS_MAX + CUT;
/// The half-life of the request counts, in seconds. After a minute, a request counts only a sixteenth as much as a new
/// one.
const HALF_LIFE_SECONDS: f64 = 15.0;
/// The exponential decay constant of the counts, per second.
const FADING: f64 = core::f64::consts::LN_2 / HALF_LIFE_SECONDS;
/// How often the exponential decay is applied to the request counts, in nanoseconds. In between, later requests get a
/// slightly higher weight, which makes the result equal to a continuous decay.
const FADE_AFTER: u64 = 1_000_000_000;
/// The time window that the reported rates describe.
pub const WINDOW: Duration = Duration::from_secs(60);
/// The target number of requests to sample per second. The sampling rate is adjusted every second to meet the target.
/// For example, the rate is halved after a second with twice as many samples as the target.
const LOOKS: u32 = 128;
/// The maximum average gap between two sampled requests. So at least one in this many requests is sampled on average.
const GAP_MAX: u32 = 1024;
/// The same for a sketch of bytes: as many requests of 4 KiB.
const GAP_BYTES_MAX: u32 = GAP_MAX * 4096;
/// The minimum traffic for reporting any hot key, measured as the exponentially decayed count of all requests.
const REQUESTS_MIN: f64 = 0.5;

/// A frequently requested key.
#[derive(Clone, PartialEq, Debug)]
pub struct HotKey {
    pub key: ObjectKey,
    /// A lower bound for the key's request rate.
    pub requests_per_second: f64,
}

/// The most frequently requested keys of a shard, and the shard's total request rate.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Hottest {
    /// The shard's total request rate over all keys, in requests per second.
    pub requests_per_second: f64,
    /// The keys that certainly receive more than 1/[`KEYS_MAX`] of all requests, hottest first.
    pub keys: Vec<HotKey>,
}

#[derive(Debug)]
pub struct HotKeys {
    tallies: HashMap<Token, Tally, BuildHasherDefault<LowBits>>,
    /// An upper bound on how many entries of `tallies` store their key's name. An entry stores the name only once its
    /// key is hot.
    names: usize,
    /// The exponentially decayed count of all requests. `seconds` is the elapsed time, decayed in the same way, so
    /// `requests / seconds` is the request rate.
    requests: f64,
    seconds: f64,
    faded_at: Instant,
    /// The number of requests left until the next one is sampled. It is reset to `gap` after each sample.
    left: i32,
    gap: u32,
    gap_mean: u32,
    gap_max: u32,
    /// The number of requests sampled in the current second.
    looks: u32,
    chance: u64,
}

#[derive(Debug, Default)]
struct Tally {
    requests: f64,
    /// The key itself, stored only once it is hot enough to be reported. It is copied, because a slice would keep the
    /// request's whole buffer in memory.
    name: Option<Box<ObjectKey>>,
}

impl Tally {
    /// True if this key is guaranteed to account for more than 1/`KEYS_MAX` of the total request count `all`.
    fn is_hot(&self, all: f64) -> bool {
        all < self.requests * KEYS_MAX as f64
    }
}

impl Hottest {
    /// The sum of two counts of different requests.
    #[must_use]
    pub fn and(mut self, other: Hottest) -> Hottest {
        self.requests_per_second += other.requests_per_second;
        for hot in other.keys {
            match self.keys.iter_mut().find(|known| known.key == hot.key) {
                Some(known) => known.requests_per_second += hot.requests_per_second,
                None => self.keys.push(hot),
            }
        }
        self.keys.sort_by(|one, other| other.requests_per_second.total_cmp(&one.requests_per_second));
        self.keys.truncate(KEYS_MAX);
        self
    }
}

impl HotKeys {
    /// Creates an empty sketch. `salt` seeds the sampling, and must differ between starts.
    pub fn new(salt: u64) -> HotKeys {
        HotKeys {
            tallies: HashMap::with_capacity_and_hasher(TALLIES_MAX, BuildHasherDefault::default()),
            names: 0,
            requests: 0.0,
            seconds: 0.0,
            faded_at: Instant::default(),
            left: 1,
            gap: 1,
            gap_mean: 1,
            gap_max: GAP_MAX,
            looks: 0,
            chance: salt | 1,
        }
    }

    /// Creates an empty sketch for [`HotKeys::count_bytes`].
    pub fn of_bytes(salt: u64) -> HotKeys {
        HotKeys { gap_max: GAP_BYTES_MAX, ..HotKeys::new(salt) }
    }

    /// Counts a request for `key`.
    #[inline]
    pub fn count(&mut self, key: KeyRef<'_>, now: Instant) {
        self.count_bytes(key, 1, now);
    }

    /// Counts the bytes of a request for `key`, or of its reply. A frame has far fewer than 2^31.
    #[inline]
    pub fn count_bytes(&mut self, key: KeyRef<'_>, bytes: usize, now: Instant) {
        self.left -= bytes as i32;
        if self.left <= 0 {
            self.look(key, now);
        }
    }

    /// The hottest keys and the total request rate over the last minute.
    pub fn hottest(&self, now: Instant) -> Hottest {
        let (kept, seconds) = self.faded(now);
        if self.requests * kept < REQUESTS_MIN {
            return Hottest::default();
        }
        // Divide by at least one second, because there is no meaningful rate in the first second after the start.
        let per_second = kept / seconds.max(1.0);
        let hot = self.tallies.values().filter(|tally| tally.is_hot(self.requests));
        let hot_key = |tally: &Tally| {
            Some(HotKey { key: (**tally.name.as_ref()?).clone(), requests_per_second: tally.requests * per_second })
        };
        let mut keys: Vec<_> = hot.filter_map(hot_key).collect();
        keys.sort_by(|one, other| other.requests_per_second.total_cmp(&one.requests_per_second));
        Hottest { requests_per_second: self.requests * per_second, keys }
    }

    /// A lower bound for the hottest key's share of all requests.
    pub fn hottest_share(&self, now: Instant) -> f64 {
        if self.requests * self.faded(now).0 < REQUESTS_MIN {
            return 0.0;
        }
        self.tallies.values().map(|tally| tally.requests).fold(0.0, f64::max) / self.requests
    }

    /// Counts a sampled request for `key`. The sample is weighted by the number of requests since the previous sample,
    /// so that the counts of all keys add up to the total number of requests.
    #[inline(never)]
    fn look(&mut self, key: KeyRef<'_>, now: Instant) {
        if self.faded_at.0 + FADE_AFTER <= now.0 {
            self.fade(now);
        }
        // The counts were last decayed at `faded_at`. This sample is newer, so give it a correspondingly higher weight.
        let since = now.0.saturating_sub(self.faded_at.0) as f64 / FADE_AFTER as f64;
        let weight = (f64::from(self.gap) - f64::from(self.left)) * (1.0 + FADING * since);
        self.requests += weight;
        let tally = self.tallies.entry(key.token()).or_default();
        tally.requests += weight;
        if tally.name.is_none() && tally.is_hot(self.requests) {
            tally.name = Some(Box::new(key.to_owned()));
            self.names += 1;
            if self.names == KEYS_MAX {
                self.forget_names();
            }
        }
        if self.tallies.len() == TALLIES_MAX {
            self.cut();
        }
        // Choose a random gap to the next sample. With a fixed gap, a client that cycles through sixteen keys might
        // always be sampled at the same key.
        self.chance ^= self.chance << 13;
        self.chance ^= self.chance >> 7;
        self.chance ^= self.chance << 17;
        self.gap = 1 + (((self.chance >> 32) * u64::from(2 * self.gap_mean - 1)) >> 32) as u32;
        self.left = self.gap as i32;
        self.looks += 1;
        // Bytes come by the thousand, so a second at a gap that is too small would sample each request.
        if self.looks == 2 * LOOKS && GAP_MAX < self.gap_max {
            (self.gap_mean, self.looks) = ((2 * self.gap_mean).min(self.gap_max), LOOKS);
        }
    }

    /// Frees slots in the full table of request counts. Subtracts the [`KEYS_MAX`]-th largest count from every count,
    /// and evicts the keys whose count is then zero or less.
    #[cold]
    fn cut(&mut self) {
        // Select on the counts' bit patterns, because integers compare faster. For non-negative floats the order is the
        // same.
        let mut requests = [0; TALLIES_MAX];
        requests.iter_mut().zip(self.tallies.values()).for_each(|(bits, tally)| *bits = tally.requests.to_bits());
        let (_, cut, _) = requests.select_nth_unstable(CUT);
        let cut = f64::from_bits(*cut);
        self.tallies.retain(|_, tally| {
            tally.requests -= cut;
            0.0 < tally.requests
        });
    }

    /// Frees the stored names of all keys that are not hot, but keeps their request counts. Fewer than [`KEYS_MAX`]
    /// names remain.
    #[cold]
    fn forget_names(&mut self) {
        self.names = 0;
        for tally in self.tallies.values_mut() {
            if tally.is_hot(self.requests) {
                self.names += 1;
            } else {
                tally.name = None;
            }
        }
    }

    /// Applies the decay to all counts, which keeps their proportions, and adjusts the sampling rate.
    #[cold]
    fn fade(&mut self, now: Instant) {
        let (kept, seconds) = self.faded(now);
        self.tallies.values_mut().for_each(|tally| tally.requests *= kept);
        self.requests *= kept;
        self.seconds = seconds;
        self.faded_at = now;
        self.gap_mean = (self.looks * self.gap_mean / LOOKS).clamp(1, self.gap_max);
        self.looks = 0;
    }

    /// Computes the exponential decay up to `now` without applying it. Returns the factor by which to multiply the
    /// request counts, and the observation time in seconds, decayed in the same way. A decayed count divided by that
    /// time is a request rate.
    fn faded(&self, now: Instant) -> (f64, f64) {
        let since = (now - self.faded_at).as_secs_f64();
        let kept = 0.5_f64.powf(since / HALF_LIFE_SECONDS);
        (kept, self.seconds * kept + (1.0 - kept) / FADING)
    }
}

#[derive(Debug, Default)]
struct LowBits(u64);

impl Hasher for LowBits {
    fn write(&mut self, token: &[u8]) {
        self.0 = token.first_chunk().map_or(0, |low| u64::from_le_bytes(*low));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests;
