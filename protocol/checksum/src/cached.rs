//! Computes the checksum of a frame that ends with a previously sent value, without reading the value again.
//!
//! The frame's CRC is combined from two parts: `crc(prefix) * x^n + crc(value)`, where `n` is the value's length in
//! bits. `crc(value)` is computed once and cached. The arithmetic is on polynomials over GF(2), so addition is XOR and
//! multiplication is carry-less.

use core::sync::atomic::{AtomicU32, Ordering};

use crate::powers::{ONE, PRODUCT_EXTRA, power, powers, powers_from_one};

/// The minimum value size, in bytes, for which caching the checksum pays off.
pub const CACHED_BYTES_MIN: usize = 256;
/// The maximum value size, in bytes, for which the checksum is cached. For longer values, the cost of copying
/// dominates.
pub const CACHED_BYTES_MAX: usize = 64 * 1024;

/// Returns the checksum of a frame that ends with `value`. The value's length must be between [`CACHED_BYTES_MIN`] and
/// [`CACHED_BYTES_MAX`]. `before` is the checksum of all bytes before the value. `cached` caches the CRC of the value
/// alone. Initialise it to 0, and never reuse it for another value.
pub fn joined(before: u32, value: &[u8], cached: &AtomicU32) -> u32 {
    let mut own = cached.load(Ordering::Relaxed);
    if own == 0 {
        own = remainder(value);
        cached.store(own, Ordering::Relaxed);
    }
    let (blocks, rest) = (value.len() / 256, value.len() % 256);
    let power = product(BLOCK_POWERS[blocks], BYTE_POWERS[rest]);
    !(product(!before, power) ^ own)
}

/// Returns the raw CRC32C of `bytes`, without the usual inversion of the initial and the final state.
fn remainder(bytes: &[u8]) -> u32 {
    !crate::crc32c_append(!0, bytes)
}

/// Returns `a * b * x^33` modulo the CRC32C polynomial.
fn product(a: u32, b: u32) -> u32 {
    remainder(&crate::carryless(a, b).to_le_bytes())
}

/// Entry `n` is the factor, a power of x, that advances a CRC over `n` following bytes.
static BYTE_POWERS: [u32; 256] = powers(ONE, power(8));
/// Lookup table for combining CRCs. Entry `n` is the power of x that shifts a CRC past `n` blocks of 256 bytes.
/// Applying an entry takes two calls of `product`, each of which adds a factor of x^33. The entries are divided by x^66
/// to compensate. Entry 0 is unused.
static BLOCK_POWERS: [u32; 1 + CACHED_BYTES_MAX / 256] =
    powers_from_one(power(8 * 256 - 2 * PRODUCT_EXTRA), power(8 * 256));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_parts_have_the_checksum_of_the_whole() {
        let bytes: Vec<u8> =
            (0..100 + CACHED_BYTES_MAX as u32).map(|n| (n.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
        for length in (CACHED_BYTES_MIN..3000).chain([4096, 10_001, CACHED_BYTES_MAX - 1, CACHED_BYTES_MAX]) {
            let (front, value) = (&bytes[..length % 100], &bytes[100..100 + length]);
            let kept = AtomicU32::new(0);
            // Computed at first, then known, and also behind other bytes.
            for front in [front, front, &bytes[7..90]] {
                let whole = [front, value].concat();
                assert_eq!(joined(crate::crc32c(front), value, &kept), crate::crc32c(&whole), "{length} bytes");
            }
        }
    }
}
