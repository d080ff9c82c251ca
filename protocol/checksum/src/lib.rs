//! CRC32C, optimised for short inputs and for values that are sent repeatedly.
//!
//! The `crc32c` crate is designed for long inputs. It has a startup cost of about 10 ns, which would be paid several
//! times per request, and takes 81 ns for a kilobyte where 58 ns are enough. It remains the fallback for processors
//! that lack the instructions used here. The `crc-fast` crate is also slower: 8 ns instead of 4 ns for 20 bytes, and
//! 101 ns instead of 52 ns for a kilobyte.

#![cfg_attr(
    target_arch = "x86_64",
    expect(
        unsafe_code,
        reason = "some instructions need a processor that has them; see the argument beside each block"
    )
)]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

#[cfg(target_arch = "x86_64")]
use core::arch::x86_64::{
    _mm_clmulepi64_si128, _mm_crc32_u8, _mm_crc32_u16, _mm_crc32_u32, _mm_crc32_u64, _mm_cvtsi128_si64, _mm_set_epi64x,
};

mod cached;
mod powers;

#[cfg(target_arch = "x86_64")]
use powers::{PRODUCT_EXTRA, power, powers_from_one};

pub use cached::{CACHED_BYTES_MAX, CACHED_BYTES_MIN, joined};

/// The longest input, in bytes, that is checksummed as a single stream. Longer input is faster as three interleaved
/// streams.
#[cfg(target_arch = "x86_64")]
const SHORT_BYTES_MAX: usize = 160;

/// The CRC32C of `bytes`.
#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc32c_append(0, bytes)
}

/// Extends the CRC32C `before` with `bytes`, and returns the checksum of the combined input.
#[inline]
pub fn crc32c_append(before: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("sse4.2") {
        if bytes.len() <= SHORT_BYTES_MAX {
            // SAFETY: the check above shows that the processor supports SSE 4.2.
            return unsafe { append_short(before, bytes) };
        }
        if is_x86_feature_detected!("pclmulqdq") {
            // SAFETY: the checks above show that the processor supports SSE 4.2 and PCLMULQDQ.
            return unsafe { append_in_parts(before, bytes) };
        }
    }
    crc32c::crc32c_append(before, bytes)
}

/// Extends the checksum `before` with `bytes`, processing three parts of the input in parallel. This keeps the CPU's
/// pipeline full: the CRC instruction takes three cycles, but a new one can start every cycle.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn append_in_parts(before: u32, mut bytes: &[u8]) -> u32 {
    let mut state = !before;
    while SHORT_BYTES_MAX < bytes.len() {
        let words = (bytes.len() / 24).min(PART_WORDS_MAX);
        let (first, after) = bytes.split_at(8 * words);
        let (second, after) = after.split_at(8 * words);
        let (third, after) = after.split_at(8 * words);
        let mut parts = [u64::from(state), 0, 0];
        let words_of = <[u8]>::as_chunks::<8>;
        for ((first, second), third) in words_of(first).0.iter().zip(words_of(second).0).zip(words_of(third).0) {
            parts[0] = _mm_crc32_u64(parts[0], u64::from_le_bytes(*first));
            parts[1] = _mm_crc32_u64(parts[1], u64::from_le_bytes(*second));
            parts[2] = _mm_crc32_u64(parts[2], u64::from_le_bytes(*third));
        }
        let [first, second, third] = parts.map(|part| part as u32);
        let shifted = |part: u32| _mm_crc32_u64(0, carryless_at_once(part, WORD_POWERS[words])) as u32;
        state = shifted(shifted(first) ^ second) ^ third;
        bytes = after;
    }
    append_short(!state, bytes)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn append_short(before: u32, bytes: &[u8]) -> u32 {
    let (words, mut rest) = bytes.as_chunks::<8>();
    let state = words.iter().fold(u64::from(!before), |state, word| _mm_crc32_u64(state, u64::from_le_bytes(*word)));
    let mut state = state as u32;
    if let Some((bytes, after)) = rest.split_first_chunk::<4>() {
        (state, rest) = (_mm_crc32_u32(state, u32::from_le_bytes(*bytes)), after);
    }
    if let Some((bytes, after)) = rest.split_first_chunk::<2>() {
        (state, rest) = (_mm_crc32_u16(state, u16::from_le_bytes(*bytes)), after);
    }
    !rest.iter().fold(state, |state, byte| _mm_crc32_u8(state, *byte))
}

/// The maximum number of 8-byte words in each of the three interleaved CRC streams.
#[cfg(target_arch = "x86_64")]
const PART_WORDS_MAX: usize = 256;
/// Lookup table for combining the CRCs of adjacent parts of the input. Entry `n` is the factor that shifts a CRC past
/// `n` words of 8 bytes.
#[cfg(target_arch = "x86_64")]
static WORD_POWERS: [u32; PART_WORDS_MAX + 1] = powers_from_one(power(64 - PRODUCT_EXTRA), power(64));

/// Carry-less multiplication of two polynomials in bit-reversed representation.
#[inline]
fn carryless(a: u32, b: u32) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("pclmulqdq") {
        // SAFETY: the check above shows that the processor supports PCLMULQDQ.
        return unsafe { carryless_at_once(a, b) };
    }
    carryless_in_parts(a, b)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "pclmulqdq")]
fn carryless_at_once(a: u32, b: u32) -> u64 {
    let [a, b] = [a, b].map(|factor| _mm_set_epi64x(0, i64::from(factor)));
    _mm_cvtsi128_si64(_mm_clmulepi64_si128::<0>(a, b)) as u64
}

/// Emulates carry-less multiplication with ordinary integer multiplications. Each multiplication uses only every fourth
/// bit of the operands. Carries then land in the gaps between those bits, and are masked off.
fn carryless_in_parts(a: u32, b: u32) -> u64 {
    const FOURTHS: [u64; 4] =
        [0x1111_1111_1111_1111, 0x2222_2222_2222_2222, 0x4444_4444_4444_4444, 0x8888_8888_8888_8888];
    let [a, b] = [a, b].map(|factor| FOURTHS.map(|bits| u64::from(factor) & bits));
    (0..4).fold(0, |whole, place| {
        let parts = (0..4).fold(0, |sum, i| sum ^ a[i].wrapping_mul(b[(place + 4 - i) % 4]));
        whole | parts & FOURTHS[place]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_of_any_length_has_the_checksum_of_the_library() {
        let bytes: Vec<u8> = (0..20_000u32).map(|n| (n.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
        for length in (0..2000).chain([6144, 6145, 6304, 6305, 12_288, bytes.len()]) {
            let (first, second) = bytes[..length].split_at(length / 3);
            let whole = crc32c::crc32c(&bytes[..length]);
            assert_eq!(crc32c(&bytes[..length]), whole, "{length} bytes");
            assert_eq!(crc32c_append(crc32c(first), second), whole, "{length} bytes in two parts");
        }
    }

    #[test]
    fn all_processors_multiply_alike() {
        let mut factor = 1u32;
        for _ in 0..1000 {
            let other = factor.wrapping_mul(0x9e37_79b9) ^ 0x55;
            assert_eq!(carryless(factor, other), carryless_in_parts(factor, other), "{factor} * {other}");
            factor = other;
        }
        assert_eq!(carryless_in_parts(0b11, 0b11), 0b101);
    }
}
