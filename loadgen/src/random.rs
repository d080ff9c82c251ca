//! Random numbers from a seed: the same seed gives the same load.

use std::hash::{BuildHasher, RandomState};

use rand::SeedableRng;
use rand::rngs::SmallRng;
use twox_hash::XxHash3_64;

/// Derives an independent seed from `seed` and a number.
pub(crate) fn derive(seed: u64, number: u64) -> u64 {
    XxHash3_64::oneshot_with_seed(seed, &number.to_le_bytes())
}

/// Derives an independent random stream from `seed` and a number.
pub(crate) fn stream(seed: u64, number: u64) -> SmallRng {
    SmallRng::seed_from_u64(derive(seed, number))
}

/// A seed that differs with each call. It has 53 bits, which every reader of JSON keeps exactly.
pub(crate) fn fresh_seed() -> u64 {
    RandomState::new().hash_one(()) >> 11
}
