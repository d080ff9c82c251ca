//! Powers that shift checksums: polynomials as in CRC32C, with the bits in reverse. The compiler makes tables of them.

/// The divisor of CRC32C, without its highest power.
const DIVISOR: u32 = 0x82f6_3b78;
pub(crate) const ONE: u32 = 1 << 31;
/// A product of two checksums has this power too many.
pub(crate) const PRODUCT_EXTRA: u32 = 33;

/// `a * b`, reduced.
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

/// The powers from `first` on, each `step` times the one before.
pub(crate) const fn powers<const COUNT: usize>(first: u32, step: u32) -> [u32; COUNT] {
    let mut powers = [first; COUNT];
    let mut at = 1;
    while at < COUNT {
        powers[at] = multiplied(powers[at - 1], step);
        at += 1;
    }
    powers
}

/// The same behind a place that is not used: for no steps there is no power.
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
