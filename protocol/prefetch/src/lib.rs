//! Prefetches values into the CPU cache, so that memory latency overlaps with other work.
//!
//! A shard works on hundreds of requests at a time, whose objects and operations do not fit into the cache of its core.
//! Without prefetching, each access to them would stall on memory.
//!
//! The functions take references, so the compiler refuses a prefetch of freed memory:
//!
//! ```compile_fail,E0505
//! let object = vec![7u8; 1024];
//! let bytes = &object[..];
//! drop(object);
//! rondo_prefetch::for_read(bytes);
//! ```

#![no_std]

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

/// The size of a CPU cache line, in bytes.
const LINE_BYTES: usize = 64;
/// The maximum number of bytes prefetched for one value. The hardware prefetcher detects the sequential access and
/// fetches the rest.
const FETCHED_BYTES_MAX: usize = 2048;
/// The prefetch locality hint that loads data into the L1 cache.
const FIRST_LEVEL: i32 = 0;

/// Prefetches `value` into the CPU cache, because it is about to be read.
#[inline]
pub fn for_read<T: ?Sized>(value: &T) {
    lines_of(value).for_each(branches::prefetch_read_data::<u8, FIRST_LEVEL>);
}

/// Prefetches `value` into the CPU cache, because it is about to be modified.
#[inline]
pub fn for_write<T: ?Sized>(value: &T) {
    lines_of(value).for_each(branches::prefetch_write_data::<u8, FIRST_LEVEL>);
}

/// Prefetches the first 64 bytes of `bytes` for reading, which is enough for the header of an object.
#[inline]
pub fn head_for_read(bytes: &[u8]) {
    for_read(&bytes[..bytes.len().min(LINE_BYTES)]);
}

/// The address of each cache line that holds some of the first [`FETCHED_BYTES_MAX`] bytes of `value`.
#[inline]
fn lines_of<T: ?Sized>(value: &T) -> impl Iterator<Item = *const u8> {
    let (start, bytes) = (core::ptr::from_ref(value).cast::<u8>(), size_of_val(value).min(FETCHED_BYTES_MAX));
    let before = start.addr() % LINE_BYTES;
    let lines = if bytes == 0 { 0 } else { (before + bytes).div_ceil(LINE_BYTES) };
    (0..lines).map(move |line| start.wrapping_sub(before).wrapping_add(line * LINE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_of_a_value_is_named_once_up_to_the_limit() {
        let memory = [0u8; 2 * FETCHED_BYTES_MAX];
        for from in 0..=LINE_BYTES {
            for length in [0, 1, 63, 64, 65, 1000, FETCHED_BYTES_MAX, FETCHED_BYTES_MAX + 500] {
                let value = &memory[from..from + length];
                let addresses = value.iter().take(FETCHED_BYTES_MAX).map(|byte| core::ptr::from_ref(byte).addr());
                let firsts = addresses.enumerate().filter(|(place, address)| *place == 0 || address % LINE_BYTES == 0);
                let expected = firsts.map(|(_, address)| address - address % LINE_BYTES);
                assert!(lines_of(value).map(<*const u8>::addr).eq(expected), "{length} bytes from {from}");
            }
        }
    }
}
