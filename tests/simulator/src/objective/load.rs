//! The description of a program's requests.

use core::time::Duration;

use rondo_protocol::ring::ObjectKey;

use crate::random::{Permille, Random};

/// The number of keys that gets read. They are in sorted runs, and no cache holds them.
pub const COLD_KEYS: usize = 1500;
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub pace: Pace,
    /// The share of requests that are puts.
    pub puts: Permille,
    pub timeout: Duration,
    /// True if the puts write the keys that gets read. Otherwise each put writes a new key, and gets stay cold.
    pub writes_cold_keys: bool,
    /// True if the program neither hedges nor avoids overdue nodes.
    pub is_plain: bool,
    /// The shard of each node to which the program connects.
    pub shard: u16,
}

#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// This many requests a second, whatever the cluster answers.
    Rate(u32),
    /// This many requests at once, each followed by the next.
    Depth(usize),
}

impl Load {
    /// A load with a timeout of one second, through the real client's rules.
    pub fn new(pace: Pace, puts: Permille) -> Load {
        Load { pace, puts, timeout: TIMEOUT, writes_cold_keys: false, is_plain: false, shard: 0 }
    }

    /// The key of the request with this number.
    pub fn key(&self, is_put: bool, number: usize, random: &mut Random) -> ObjectKey {
        match is_put {
            true if self.writes_cold_keys => named("cold", number % COLD_KEYS),
            true => new_key(number),
            false => named("cold", random.index(COLD_KEYS)),
        }
    }
}

/// The key that the put with this number writes.
pub fn new_key(number: usize) -> ObjectKey {
    named("new", number)
}

fn named(name: &str, number: usize) -> ObjectKey {
    ObjectKey::new(b"lww", format!("{name}{number}").as_bytes()).expect("the name is short")
}
