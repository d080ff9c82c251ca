//! YCSB's key distributions, so that results are comparable with published ones.
//!
//! The *zipfian* distribution draws a rank among 10^10 items, regardless of the number of keys, and hashes the rank to
//! a key. The hottest key gets 3.8 % of the requests. The *latest* distribution ranks the existing keys from newest to
//! oldest. Both approximate Zipf's law with the method of Gray et al. ("Quickly generating billion-record synthetic
//! databases").

use rand::RngExt;
use rand::rngs::SmallRng;

/// Zipf's exponent in all of YCSB's workloads.
const THETA: f64 = 0.99;
/// The size of the rank space in YCSB's zipfian distribution. A rank is drawn from this many items, and then hashed to
/// a key.
const ITEMS: u64 = 10_000_000_000;
/// The number of terms of the zeta sum (Zipf's normalisation constant) that are added exactly. The remaining terms are
/// approximated by an integral.
const TERMS_ADDED: u64 = 10_000;

/// A sampler of Zipf ranks; rank 0 is the most frequent.
#[derive(Clone, Copy, Debug)]
struct Ranks {
    items: f64,
    /// The sum of 1 / k^theta over all items.
    zeta: f64,
    eta: f64,
}

/// A sampler of key indices with a YCSB distribution.
#[derive(Clone, Copy, Debug)]
pub(crate) struct YcsbKeys {
    ranks: Ranks,
    keys: u64,
    is_latest: bool,
}

impl YcsbKeys {
    /// Creates a sampler with YCSB's *zipfian* distribution over `keys` keys.
    pub(crate) fn zipfian(keys: u64) -> YcsbKeys {
        YcsbKeys { ranks: Ranks::new(ITEMS), keys, is_latest: false }
    }

    /// Creates a sampler with YCSB's *latest* distribution over `keys` keys.
    pub(crate) fn latest(keys: u64) -> YcsbKeys {
        YcsbKeys { ranks: Ranks::new(keys), keys, is_latest: true }
    }

    /// Draws a key index. `newer` is the number of keys inserted since the sampler was created.
    pub(crate) fn draw(&self, newer: u64, random: &mut SmallRng) -> u64 {
        let rank = self.ranks.at(random.random());
        if self.is_latest { self.keys + newer - 1 - rank } else { hash(rank) % self.keys }
    }
}

impl Ranks {
    fn new(items: u64) -> Ranks {
        let zeta = zeta(items);
        let eta = (1.0 - (2.0 / items as f64).powf(1.0 - THETA)) / (1.0 - zeta_of_two() / zeta);
        Ranks { items: items as f64, zeta, eta }
    }

    /// Maps a uniform random number from 0 to 1 to a Zipf-distributed rank.
    fn at(&self, random: f64) -> u64 {
        let share = random * self.zeta;
        if share < 1.0 {
            return 0;
        }
        if share < zeta_of_two() {
            return 1;
        }
        let rank = self.items * (self.eta * random - self.eta + 1.0).powf(1.0 / (1.0 - THETA));
        rank.min(self.items - 1.0) as u64
    }
}

fn zeta_of_two() -> f64 {
    1.0 + 0.5f64.powf(THETA)
}

/// Returns the sum of 1 / k^theta for k from 1 to `items`. Terms beyond `TERMS_ADDED` are approximated with the
/// Euler-Maclaurin formula.
fn zeta(items: u64) -> f64 {
    let term = |k: u64| (k as f64).powf(-THETA);
    let added = items.min(TERMS_ADDED);
    let sum: f64 = (1..=added).map(term).sum();
    let integral = ((items as f64).powf(1.0 - THETA) - (added as f64).powf(1.0 - THETA)) / (1.0 - THETA);
    sum + integral + (term(items) - term(added)) / 2.0
}

/// YCSB's key hash: the absolute value of the 64-bit FNV-1a of the number's little-endian bytes.
fn hash(number: u64) -> u64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(1_099_511_628_211);
    let hash = number.to_le_bytes().into_iter().fold(0xCBF2_9CE4_8422_2325, mix);
    hash.cast_signed().unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share of the requests that each key takes.
    fn shares(keys: YcsbKeys, newer: u64) -> Vec<f64> {
        const DRAWS: usize = 1_000_000;
        let mut random = crate::random::stream(7, 0);
        let mut shares = vec![0.0; (keys.keys + newer) as usize];
        for _ in 0..DRAWS {
            shares[keys.draw(newer, &mut random) as usize] += 1.0 / DRAWS as f64;
        }
        shares
    }

    fn check(found: f64, wanted: f64) {
        assert!((found / wanted - 1.0).abs() < 0.03, "{found} for {wanted}");
    }

    #[test]
    fn constants_are_those_of_ycsb() {
        assert!((zeta(ITEMS) - 26.469_028_201_783_02).abs() < 1e-6, "{}", zeta(ITEMS));
        // The first keys that YCSB loads are called user6284781860667377211 and so on.
        let names = [6_284_781_860_667_377_211, 8_517_097_267_634_966_620, 1_820_151_046_732_198_393];
        assert_eq!([0, 1, 2].map(hash), names);
    }

    #[test]
    fn the_hottest_keys_take_the_share_that_they_have_in_ycsb_however_many_there_are() {
        for keys in [100_000, 1_000_000] {
            let shares = shares(YcsbKeys::zipfian(keys), 0);
            check(shares[(hash(0) % keys) as usize], 0.0378);
            check(shares[(hash(1) % keys) as usize], 0.0190);
            assert!(shares.iter().all(|share| *share < 0.039), "none is hotter");
        }
    }

    #[test]
    fn with_few_keys_the_long_tail_falls_on_all_alike() {
        let mut shares = shares(YcsbKeys::zipfian(1000), 0);
        shares.sort_by(f64::total_cmp);
        assert!(shares[0] > 0.0003, "the coldest of 1000 keys is asked for too: {}", shares[0]);
    }

    #[test]
    fn latest_counts_back_from_the_newest_key() {
        let shares = shares(YcsbKeys::latest(1000), 5);
        check(shares[1004], 1.0 / zeta(1000));
        check(shares[1003], 0.5f64.powf(THETA) / zeta(1000));
        assert_eq!(shares[..5], [0.0; 5]);
    }

    #[test]
    fn one_or_two_keys_are_enough() {
        for keys in [1, 2] {
            let mut random = crate::random::stream(7, 0);
            for distribution in [YcsbKeys::zipfian(keys), YcsbKeys::latest(keys)] {
                assert!((0..1000).all(|_| distribution.draw(0, &mut random) < keys));
            }
        }
    }
}
