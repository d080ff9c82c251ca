//! Compile-time lookup tables for combining the CRCs of adjacent byte ranges. A CRC is a polynomial in x, and
//! multiplying it by x^(8n) shifts it past `n` following bytes. The tables hold such powers of x, in the bit-reversed
//! representation of CRC32C.

/// The CRC32C generator polynomial, bit-reversed and without its highest term.
const DIVISOR: u32 = 0x82f6_3b78;
pub(crate) const ONE: u32 = 1 << 31;
/// The fast multiplication of two CRC polynomials yields their product times an extra factor, x^33. This constant is
/// that exponent.
pub(crate) const PRODUCT_EXTRA: u32 = 33;

/// Returns `a * b` modulo the CRC32C polynomial.
const fn multiplied(mut a: u32, mut b: u32) -> u32 {
    let mut sum = 0;
    while a != 0 {
        if a & ONE != 0 {
            sum ^= b;
        }
        a <<= 1;
        b = if b & 1 == 0 { b >> 1 } else { b >> 1 ^ DIVISOR };
    }
    sum
}

pub(crate) const fn power(exponent: u32) -> u32 {
    let (mut power, mut left) = (ONE, exponent);
    while left != 0 {
        power = multiplied(power, ONE >> 1);
        left -= 1;
    }
    power
}

/// Builds a table of powers that starts with `first`. Each entry is the previous one multiplied by `step`.
pub(crate) const fn powers<const COUNT: usize>(first: u32, step: u32) -> [u32; COUNT] {
    let mut powers = [first; COUNT];
    let mut at = 1;
    while at < COUNT {
        powers[at] = multiplied(powers[at - 1], step);
        at += 1;
    }
    powers
}

/// Builds a table of powers that has `first` at index 1. Each later entry is the previous one multiplied by `step`.
/// Index 0 is unused.
pub(crate) const fn powers_from_one<const COUNT: usize>(first: u32, step: u32) -> [u32; COUNT] {
    let mut powers = [0; COUNT];
    let (mut at, mut power) = (1, first);
    while at < COUNT {
        powers[at] = power;
        power = multiplied(power, step);
        at += 1;
    }
    powers
}
