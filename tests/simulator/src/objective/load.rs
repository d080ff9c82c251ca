//! The description of a program's requests.

use core::time::Duration;

use rondo_protocol::ring::ObjectKey;

use crate::fault::Seat;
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
    pub subject: Subject,
    /// The number of keys that gets read.
    pub cold_keys: usize,
    /// The one node that the program uses, like a Redis client. Otherwise it asks the replicas of each key.
    pub via: Option<Seat>,
}

/// The keyspace of a program, and the kind of its writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    /// Puts that need no stored object.
    Lww,
    /// Deletes in that keyspace, which make sweeps due.
    Deletes,
    /// Puts that first load the stored object.
    Siblings,
    Registers,
}

#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// This many requests a second, whatever the cluster answers.
    Rate(u32),
    /// This many requests at once, each followed by the next.
    Depth(usize),
    /// One request at a time, each followed by a pause of up to this time. The program gives up at its timeout.
    OneByOne(Duration),
}

impl Load {
    /// A load with a timeout of one second, through the real client's rules.
    pub fn new(pace: Pace, puts: Permille) -> Load {
        Load {
            pace,
            puts,
            timeout: TIMEOUT,
            writes_cold_keys: false,
            is_plain: false,
            shard: 0,
            subject: Subject::Lww,
            cold_keys: COLD_KEYS,
            via: None,
        }
    }

    /// The key of the request with this number.
    pub fn key(&self, is_put: bool, number: usize, random: &mut Random) -> ObjectKey {
        let keyspace = match self.subject {
            Subject::Lww | Subject::Deletes => "lww",
            Subject::Siblings => "siblings",
            Subject::Registers => crate::registers::KEYSPACE,
        };
        match is_put {
            true if self.writes_cold_keys => named(keyspace, "cold", number % self.cold_keys),
            true => named(keyspace, "new", number),
            false => named(keyspace, "cold", random.index(self.cold_keys)),
        }
    }
}

/// The key that the put with this number writes.
pub fn new_key(number: usize) -> ObjectKey {
    named("lww", "new", number)
}

fn named(keyspace: &str, name: &str, number: usize) -> ObjectKey {
    ObjectKey::new(keyspace.as_bytes(), format!("{name}{number}").as_bytes()).expect("the name is short")
}
