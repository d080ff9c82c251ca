//! The workloads of a run: how many clients send which requests.

use core::time::Duration;

use crate::random::{Permille, Random, perhaps};

const MILLI: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug)]
pub struct WorkloadMix {
    /// The number of clients, each with one request (or batch) at a time.
    pub clients: usize,
    /// The total number of operations before the faults end.
    pub operations: usize,
    /// The number of keys per keyspace: few, so that writers conflict.
    pub keys: usize,
    /// The share of operations on further keys, each of which gets one put. No later write can hide the loss of that.
    pub single_writes: Permille,
    /// The share of operations that are writes.
    pub writes: Permille,
    /// The share of writes that are deletes.
    pub deletes: Permille,
    /// The share of puts with a TTL.
    pub brief: Permille,
    /// The maximum TTL.
    pub ttl_max: Duration,
    /// The share of writes that carry the context of a preceding get.
    pub informed: Permille,
    /// The share of requests that are batches.
    pub batches: Permille,
    /// The share of requests sent to a random node, which need not own the key.
    pub stray: Permille,
    /// The share of requests that use the keyspace's default level (quorum). The others use a random level.
    pub default_level: Permille,
    /// The share of requests that allow a sloppy quorum.
    pub sloppy: Permille,
    /// The share of keys drawn from the last-write-wins keyspace.
    pub lww: Permille,
    pub value_bytes_max: usize,
    /// A client pauses up to this long between two operations.
    pub pause: Duration,
    /// The timeout that requests carry.
    pub timeout: Duration,
}

/// The workload of the register clients.
#[derive(Clone, Copy, Debug)]
pub struct RegisterMix {
    /// The number of clients, each with one operation at a time.
    pub clients: usize,
    /// The total number of operations before the faults end.
    pub operations: usize,
    /// The number of registers: few, so that clients contend.
    pub keys: usize,
    /// The share of changes with a TTL, which is at most half a second.
    pub brief: Permille,
    /// The share of changes sent as edits. An edit with an unknown outcome is not retried.
    pub edits: Permille,
    /// The share of operations before which a client begins a new session.
    pub new_sessions: Permille,
    /// The share of requests and replies that are delayed by up to a second.
    pub late: Permille,
    /// The share of requests and replies that are lost.
    pub lost: Permille,
    /// The maximum number of attempts per operation.
    pub tries_max: u32,
    /// Whether some reads ask for any single copy.
    pub looks: bool,
}

impl WorkloadMix {
    /// Makes the operations take about `time`.
    pub(super) fn spread_over(&mut self, time: Duration) {
        // The mean pause is half of the longest one.
        self.pause = 2 * time * self.clients as u32 / self.operations as u32;
    }

    pub(super) fn draw(random: &mut Random) -> WorkloadMix {
        WorkloadMix {
            clients: random.between(3, 8) as usize,
            operations: random.between(150, 400) as usize,
            keys: random.between(1, 6) as usize,
            single_writes: Permille(0),
            writes: Permille(random.between(300, 700) as u16),
            deletes: *random.pick(&[Permille(0), Permille(100), Permille(300)]),
            brief: perhaps(random, &[100, 500]),
            ttl_max: *random.pick(&[MILLI * 50, MILLI * 1000, MILLI * 5000]),
            informed: *random.pick(&[Permille(200), Permille(700), Permille(950)]),
            batches: perhaps(random, &[50, 300]),
            stray: *random.pick(&[Permille(0), Permille(300), Permille(1000)]),
            default_level: *random.pick(&[Permille(300), Permille(800)]),
            sloppy: *random.pick(&[Permille(0), Permille(300), Permille(1000)]),
            lww: *random.pick(&[Permille(200), Permille(500), Permille(800)]),
            value_bytes_max: *random.pick(&[32, 700, 9000]),
            pause: *random.pick(&[MILLI * 2, MILLI * 15, MILLI * 60]),
            timeout: *random.pick(&[MILLI * 150, MILLI * 600, MILLI * 2000]),
        }
    }
}

impl RegisterMix {
    pub(super) fn draw(random: &mut Random) -> RegisterMix {
        RegisterMix {
            clients: random.between(2, 5) as usize,
            operations: random.between(40, 90) as usize,
            keys: random.between(1, 3) as usize,
            new_sessions: *random.pick(&[Permille(0), Permille(300), Permille(1000)]),
            late: *random.pick(&[Permille(20), Permille(200)]),
            lost: Permille(80),
            tries_max: 60,
            brief: perhaps(random, &[100, 500]),
            edits: Permille(300),
            looks: true,
        }
    }
}
