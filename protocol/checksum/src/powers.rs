//! Computes, at compile time, tables of powers of x. Multiplying a CRC by such a power advances it over a number of
//! following bytes, so that the CRCs of adjacent parts can be combined. Polynomials use the bit-reversed representation
//! of CRC32C.

/// The CRC32C generator polynomial, bit-reversed and without its highest term.
const DIVISOR: u32 = 0x82f6_3b78;
pub(crate) const ONE: u32 = 1 << 31;
/// The exponent of x^33, the extra factor that the fast multiplication of two CRC polynomials leaves in their product.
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
