//! Divides the writes among several writers, so that each key has one writer and keeps its share of the load.
//!
//! A record and a register need one writer for each key. If each writer moved its draws to a key of its own, the
//! hottest key would get only one writer's draws. So the owner of a hot key makes all of its writes, and therefore more
//! writes than the others. The other draws move to a neighbour, which is about as cold.
//!
//! The hot keys come from a sample with a fixed seed. That works for any distribution, and gives all machines the same.

use ahash::AHashMap;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::KeyDistribution;
use super::part::Part;
use crate::limits::{COLD_DRAWS_MAX, HOT_KEY_DRAWS, HOT_KEY_DRAWS_MIN};
use crate::random;

/// The draws of each hot key in the sample. The default has none.
#[derive(Default, Debug)]
pub(crate) struct HotKeys(AHashMap<u64, u32>);

/// The keys that one writer overwrites and deletes.
#[derive(Debug)]
pub(crate) struct OwnKeys {
    part: Part,
    keys: u64,
    /// The writer's hot keys, each with the sum of the draws up to and including it.
    hot: Vec<(u64, f64)>,
    /// The draws of its hot keys, and its share of the others.
    draws: f64,
}

impl HotKeys {
    pub(crate) fn of(distribution: &KeyDistribution) -> HotKeys {
        let (mut counts, mut random) = (AHashMap::new(), random::stream(0, 0));
        for _ in 0..HOT_KEY_DRAWS {
            *counts.entry(distribution.draw(0, &mut random)).or_default() += 1;
        }
        HotKeys(counts.into_iter().filter(|(_, count)| HOT_KEY_DRAWS_MIN <= *count).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl OwnKeys {
    pub(crate) fn new(part: Part, keys: u64, all: &HotKeys) -> OwnKeys {
        let own = all.0.iter().filter(|(key, _)| part.contains(**key));
        let mut hot = Vec::from_iter(own.map(|(key, count)| (*key, f64::from(*count))));
        hot.sort_unstable_by_key(|(key, _)| *key);
        let mut sum = 0.0;
        for (_, draws) in &mut hot {
            sum += *draws;
            *draws = sum;
        }
        // At least one draw is cold, so that every writer has a rate.
        let cold = (HOT_KEY_DRAWS - all.0.values().sum::<u32>()).max(1);
        OwnKeys { part, keys, hot, draws: sum + f64::from(cold) / part.count as f64 }
    }

    /// The writes of this writer, relative to an equal share.
    pub(crate) fn weight(&self) -> f64 {
        self.draws * self.part.count as f64 / f64::from(HOT_KEY_DRAWS)
    }

    /// Chooses the key of a write. `draw` draws among all keys; an inserted key is returned as it is.
    pub(crate) fn choose(&self, all: &HotKeys, random: &mut SmallRng, draw: impl Fn(&mut SmallRng) -> u64) -> u64 {
        let drawn = if all.is_empty() {
            draw(random)
        } else {
            let dice = random.random::<f64>() * self.draws;
            if let Some((key, _)) = self.hot.get(self.hot.partition_point(|(_, sum)| *sum <= dice)) {
                return *key;
            }
            let mut draws = (0..COLD_DRAWS_MAX).map(|_| draw(random));
            draws.find(|key| !all.0.contains_key(key)).unwrap_or(self.keys - 1)
        };
        if drawn < self.keys { self.part.neighbour(drawn, self.keys) } else { drawn }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_together_give_each_hot_key_the_share_that_one_would() {
        const WRITES: f64 = 30_000.0;
        for (choice, keys, count) in [
            ("zipfian", 10_000, 10),
            ("ycsb-zipfian", 500, 7),
            ("latest", 99, 4),
            ("hot-set:0.002:0.9", 1000, 20),
            ("zipfian:10", 50, 3),
        ] {
            let distribution = KeyDistribution::new(choice.parse().expect("valid"), keys.try_into().expect("not 0"));
            let (all, mut random) = (HotKeys::of(&distribution), random::stream(1, count));
            let (mut alone, mut together) = (vec![0_f64; keys as usize], vec![0_f64; keys as usize]);
            (0..WRITES as u64).for_each(|_| alone[distribution.draw(0, &mut random) as usize] += 1.0);
            for part in (0..count).map(|index| Part { index, count }) {
                let own = OwnKeys::new(part, keys, &all);
                for _ in 0..(WRITES * own.weight() / count as f64).round() as u64 {
                    let key = own.choose(&all, &mut random, |random| distribution.draw(0, random));
                    assert!(part.contains(key));
                    together[key as usize] += 1.0;
                }
            }
            assert!((together.iter().sum::<f64>() - WRITES).abs() <= count as f64, "{choice}");
            for (alone, together) in alone.into_iter().zip(together) {
                assert!((alone - together).abs() < 30.0 + 6.0 * alone.sqrt(), "{choice}: {alone}, {together}");
            }
        }
    }
}
