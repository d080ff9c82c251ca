//! The checksum of a frame that ends with a value which was sent before.
//!
//! The checksum of bytes that follow others is the sum of two parts: that of the bytes themselves, and that of the others, multiplied by a
//! power that depends on the number of bytes. The first part is computed once for each value. Numbers are polynomials: additions and
//! multiplications have no carries.

use core::sync::atomic::{AtomicU32, Ordering};

use crate::powers::{ONE, PRODUCT_EXTRA, power, powers, powers_from_one};

/// Shorter values are not worth it.
pub const KEPT_BYTES_MIN: usize = 256;
/// Longer ones cost more to copy.
pub const KEPT_BYTES_MAX: usize = 64 * 1024;

/// The checksum of a frame that ends with `value`, of [`KEPT_BYTES_MIN`] to [`KEPT_BYTES_MAX`] bytes. `before` is the checksum of all bytes
/// before the value. `kept` keeps the value's own part: it belongs to the value, and is 0 at first.
pub fn joined(before: u32, value: &[u8], kept: &AtomicU32) -> u32 {
    let mut own = kept.load(Ordering::Relaxed);
    if own == 0 {
        own = remainder(value);
        kept.store(own, Ordering::Relaxed);
    }
    let (blocks, rest) = (value.len() / 256, value.len() % 256);
    let power = product(BLOCK_POWERS[blocks], BYTE_POWERS[rest]);
    !(product(!before, power) ^ own)
}

/// CRC32C without the inversion of its first and last value.
fn remainder(bytes: &[u8]) -> u32 {
    !crate::crc32c_append(!0, bytes)
}

/// `a * b * 2^33`, reduced.
fn product(a: u32, b: u32) -> u32 {
    remainder(&crate::carryless(a, b).to_le_bytes())
}

/// For each number of single bytes.
static BYTE_POWERS: [u32; 256] = powers(ONE, power(8));
/// For each number of blocks of 256 bytes, and without what the two products add. There is no such power for 0 blocks.
static BLOCK_POWERS: [u32; 1 + KEPT_BYTES_MAX / 256] =
    powers_from_one(power(8 * 256 - 2 * PRODUCT_EXTRA), power(8 * 256));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_parts_have_the_checksum_of_the_whole() {
        let bytes: Vec<u8> =
            (0..100 + KEPT_BYTES_MAX as u32).map(|n| (n.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
        for length in (KEPT_BYTES_MIN..3000).chain([4096, 10_001, KEPT_BYTES_MAX - 1, KEPT_BYTES_MAX]) {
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
