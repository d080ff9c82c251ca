//! The deterministic random number generator, the only source of randomness in a simulation.
//!
//! The same seed and the same order of draws give the same numbers. Parts that must be independent, such as the network
//! and the workload, each get their own generator from [`Random::fork`].
//!
//! The algorithm is xoshiro256** seeded by splitmix64. It is implemented here so that a library upgrade cannot change
//! the run of a seed.

use core::time::Duration;

#[derive(Clone, Debug)]
pub struct Random {
    state: [u64; 4],
}

/// A probability in thousandths.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Permille(pub u16);

impl Random {
    pub fn from_seed(seed: u64) -> Random {
        let mut source = seed;
        Random { state: core::array::from_fn(|_| splitmix(&mut source)) }
    }

    /// The next 64 bits.
    pub fn draw(&mut self) -> u64 {
        let result = self.state[1].wrapping_mul(5).rotate_left(7).wrapping_mul(9);
        let shifted = self.state[1] << 17;
        self.state[2] ^= self.state[0];
        self.state[3] ^= self.state[1];
        self.state[1] ^= self.state[2];
        self.state[0] ^= self.state[3];
        self.state[2] ^= shifted;
        self.state[3] = self.state[3].rotate_left(45);
        result
    }

    /// A number from 0 to `bound` - 1. `bound` must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "nothing is below 0");
        ((u128::from(self.draw()) * u128::from(bound)) >> 64) as u64
    }

    /// A random index below `count`, which must not be 0.
    pub fn index(&mut self, count: usize) -> usize {
        self.below(count as u64) as usize
    }

    /// A number from `low` to `high`, both included.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// A duration from `low` to `high`, both included.
    pub fn time(&mut self, low: Duration, high: Duration) -> Duration {
        Duration::from_nanos(self.between(low.as_nanos() as u64, high.as_nanos() as u64))
    }

    /// A whole number of milliseconds from `low` to `high`, both included.
    pub fn millis(&mut self, low: u64, high: u64) -> Duration {
        Duration::from_millis(self.between(low, high))
    }

    /// Each of `choices` with a probability of one half, but at least one.
    pub fn subset<T: Clone>(&mut self, choices: &[T]) -> Vec<T> {
        let certain = self.index(choices.len());
        let chosen = choices.iter().enumerate().filter(|(index, _)| *index == certain || self.happens(Permille(500)));
        chosen.map(|(_, choice)| choice.clone()).collect()
    }

    /// Returns true with the given probability.
    pub fn happens(&mut self, how_often: Permille) -> bool {
        // A probability of zero consumes no random number, so a disabled fault does not shift the other draws.
        how_often.0 > 0 && self.below(1000) < u64::from(how_often.0)
    }

    /// Picks a random element of `choices`, which must not be empty.
    pub fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.index(choices.len())]
    }

    /// Derives an independent generator for one part of the simulation.
    pub fn fork(&mut self) -> Random {
        Random::from_seed(self.draw())
    }
}

/// Zero in half of all runs, otherwise one of `choices`.
pub(crate) fn perhaps(random: &mut Random, choices: &[u16]) -> Permille {
    match random.happens(Permille(500)) {
        true => Permille(*random.pick(choices)),
        false => Permille(0),
    }
}

fn splitmix(source: &mut u64) -> u64 {
    *source = source.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*source ^ (*source >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_seed_draws_the_same_cards_twice() {
        let (mut first, mut second) = (Random::from_seed(7), Random::from_seed(7));
        assert!((0..100).all(|_| first.draw() == second.draw()));
    }

    #[test]
    fn neighbouring_seeds_have_nothing_in_common() {
        let (mut first, mut second) = (Random::from_seed(7), Random::from_seed(8));
        assert!((0..100).all(|_| first.draw() != second.draw()));
    }

    #[test]
    fn bounds_are_kept_and_reached() {
        let mut random = Random::from_seed(1);
        let drawn: Vec<u64> = (0..1000).map(|_| random.between(3, 5)).collect();
        assert!(drawn.iter().all(|number| (3..=5).contains(number)));
        assert!((3..=5).all(|number| drawn.contains(&number)));
    }

    #[test]
    fn what_never_happens_draws_no_card() {
        let (mut first, mut second) = (Random::from_seed(7), Random::from_seed(7));
        assert!(!first.happens(Permille(0)));
        assert_eq!(first.draw(), second.draw());
    }
}
