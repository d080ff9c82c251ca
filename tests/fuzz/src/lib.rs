//! The bodies of the fuzz targets. Each accepts arbitrary bytes and panics if an invariant is violated.
//!
//! `cargo fuzz` runs them for hours, guided by coverage. The test below runs each for seconds on the stable compiler,
//! with deterministic mutations of the seeds.

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod client_body;
mod client_frame;
mod context;
mod disk_format;
mod object;
mod peer_body;
mod redis_commands;
mod reply_body;
mod saved_cursors;
mod seeds;
mod wal_segment;

pub use client_body::client_body;
pub use client_frame::client_frame;
pub use context::context;
pub use disk_format::{disk_format, disk_samples};
pub use object::object;
pub use peer_body::peer_body;
pub use redis_commands::redis_commands;
pub use reply_body::reply_body;
pub use saved_cursors::saved_cursors;
pub use seeds::{Target, targets};
pub use wal_segment::wal_segment;

#[cfg(test)]
mod tests {
    use super::targets;
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};
    use std::panic::{self, AssertUnwindSafe};

    /// The number of mutated inputs per seed of a target.
    const CHANGES: usize = 4000;

    /// Applies one to four random mutations: truncate, delete, insert, duplicate or overwrite bytes.
    fn change(input: &mut Vec<u8>, random: &mut SmallRng) {
        const ODD: [u8; 8] = [0, 1, 2, 0x10, 0x7F, 0x80, 0xFE, 0xFF];
        for _ in 0..=random.random_range(..4_u8) {
            let at = random.random_range(..=input.len());
            match (random.random_range(..8_u8), input.len() - at) {
                (0, _) => input.truncate(at),
                (1, left) => drop(input.drain(at..at + random.random_range(..=left.min(16)))),
                (2, _) => input.insert(at, ODD[random.random_range(..ODD.len())]),
                (3, left) => {
                    let again = input[at..at + random.random_range(..=left.min(64))].to_vec();
                    input.splice(at..at, again);
                }
                (4 | 5, 1..) => input[at] = ODD[random.random_range(..ODD.len())],
                (_, 1..) => input[at] = random.random(),
                (_, _) => {}
            }
        }
    }

    #[test]
    fn no_target_breaks_on_its_seeds_and_on_what_becomes_of_them() {
        let mut random = SmallRng::seed_from_u64(1);
        for target in targets() {
            assert!(!target.seeds.is_empty(), "{} has nothing to begin from", target.name);
            for (name, seed) in &target.seeds {
                (target.body)(seed);
                for _ in 0..CHANGES {
                    let mut input = seed.clone();
                    change(&mut input, &mut random);
                    let outcome = panic::catch_unwind(AssertUnwindSafe(|| (target.body)(&input)));
                    assert!(outcome.is_ok(), "{} breaks on a change of {name}: {}", target.name, hex(&input));
                }
            }
        }
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}
