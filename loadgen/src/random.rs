//! Random numbers from a seed: the same seed gives the same load.

use rand::SeedableRng;
use rand::rngs::SmallRng;
use twox_hash::XxHash3_64;

/// Derives an independent random stream from `seed` and the stream number `part`.
pub(crate) fn stream(seed: u64, part: u64) -> SmallRng {
    SmallRng::seed_from_u64(XxHash3_64::oneshot_with_seed(seed, &part.to_le_bytes()))
}
