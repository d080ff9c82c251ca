//! Measures the cost of counting and timing one request, in nanoseconds: `cargo run --release -p rondo-driver --example measuring`.
//!
//! Covers all that a shard does for metrics per request. The keyspace is the last of those with counters of their own. Each request has another
//! key and a turn of its own, so that the clock is read for it alone. At low rates all requests are counted for hot keys, at high rates some of
//! them. The fastest of many turns counts, since other processes can only add time.

use std::hint::black_box;
use std::time::{Duration, Instant};

use rondo_driver::clients::{ReplyCounters, RequestKind, limits::KEYSPACES_COUNTED_MAX};
use rondo_protocol::hot_keys::HotKeys;
use rondo_protocol::now;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::reply::{DataReply, Refusal};

const TURNS: u64 = 200;
const KEYS: u32 = 10_000;
const RATES: [u64; 3] = [100, 1000, 10_000];

fn main() {
    for rate in RATES {
        println!("{rate:>6} requests a second: {:.1} ns each", nanos_each(rate));
    }
}

fn nanos_each(rate: u64) -> f64 {
    let names: Vec<String> = (0..KEYSPACES_COUNTED_MAX).map(|number| format!("keyspace-{number:02}")).collect();
    let mut answers = ReplyCounters::default();
    answers.add_keyspaces(names.iter().map(String::as_str));
    let name = names.last().expect("there are some").as_bytes();
    let keys = (0..KEYS).map(|key| ObjectKey::new(name, &key.to_le_bytes()).expect("valid"));
    let keys: Vec<ObjectKey> = keys.collect();
    let mut hot_keys = HotKeys::new(7);
    let reply = DataReply::Refused { refusal: Refusal::NotEnoughReplicas, retry_after: None };
    let mut time = now::Instant::default();
    let mut turn = || {
        let began = Instant::now();
        let mut arrived = began;
        for key in &keys {
            time = time + Duration::from_nanos(1_000_000_000 / rate);
            hot_keys.count(black_box(key).borrowed(), time);
            let place = answers.place_of(black_box(name));
            answers.count(place, RequestKind::Get, black_box(&reply));
            let now = Instant::now();
            answers.record(place, RequestKind::Get, now - arrived, 1);
            arrived = now;
        }
        began.elapsed()
    };
    let quickest = (0..TURNS).map(|_| turn()).min().expect("there are some");
    assert_eq!(black_box(&answers).refusals.iter().sum::<u64>(), TURNS * u64::from(KEYS), "each was counted");
    quickest.as_nanos() as f64 / f64::from(KEYS)
}
