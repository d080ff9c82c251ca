//! Black-box test of the staleness bound of the Rust client's cache, from the start and end times of real writes and
//! reads.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rondo_client::Options;

use crate::support::{SOON, TestCluster};

const MAX_STALENESS: Duration = Duration::from_millis(40);
const WRITES: usize = 200;

/// A value, and the time at which its write was acknowledged or its read began.
type Event = (u64, Instant);

/// The first read that missed a write acknowledged more than `allowed` earlier.
fn too_old(writes: &[Event], reads: &[Event], allowed: Duration) -> Option<Event> {
    reads.iter().copied().find(|(value, began)| {
        let done = writes.partition_point(|(_, done)| *done + allowed < *began);
        done.checked_sub(1).is_some_and(|last| *value < writes[last].0)
    })
}

#[test]
fn no_get_misses_a_write_that_was_done_longer_ago_than_it_allows() {
    let cluster = TestCluster::start(1, 2);
    let (writer, reader) = (cluster.connect(), cluster.connect());
    let put = |value: u64| writer.put("hot", value.to_string(), &Options::new()).expect("stored");
    put(0);
    let (reads, is_over, until) = (Mutex::new(Vec::<Event>::new()), AtomicBool::new(false), Instant::now() + SOON);
    let read = || {
        let content = Options::new().max_staleness(MAX_STALENESS);
        while !is_over.load(Ordering::Relaxed) && Instant::now() < until {
            let began = Instant::now();
            let get = reader.get("hot", &content).expect("an answer");
            let value = str::from_utf8(get.value().expect("a value")).expect("text").parse().expect("a number");
            reads.lock().expect("no reader panics").push((value, began));
        }
    };
    let mut writes = Vec::new();
    // Run until a cached answer violates a bound of zero, which shows that the check can fail.
    let has_kept =
        |writes: &[Event]| too_old(writes, &reads.lock().expect("no reader panics"), Duration::ZERO).is_some();
    thread::scope(|scope| {
        scope.spawn(read);
        scope.spawn(read);
        while Instant::now() < until && !has_kept(&writes) {
            for value in (writes.len() as u64 + 1..).take(WRITES) {
                put(value);
                writes.push((value, Instant::now()));
            }
        }
        is_over.store(true, Ordering::Relaxed);
    });
    assert!(has_kept(&writes), "every read asked the cluster");
    assert_eq!(too_old(&writes, &reads.lock().expect("no reader panics"), MAX_STALENESS), None);
}
