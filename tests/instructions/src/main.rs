//! Serves requests for 1 KB values without sockets or threads, so that callgrind counts the same instructions in each
//! run. `cargo xtask instructions` runs it and compares the result with `kept.toml`.
//!
//! Usage: `rondo-instructions CASE`. Only the instructions inside [`measured`] count: decoding the requests, the turns
//! of all nodes, reading from memory or runs, writing to the log, and encoding the replies.

mod cases;
mod cluster;
mod link;
mod node;

use std::hint::black_box;
use std::process::ExitCode;

use bytes::BytesMut;
use rondo_protocol::ring::Token;

use cases::{CASES, Case, Kind, PLANTED, TOGETHER};
use cluster::Cluster;

/// The number of measured requests: enough to include a fair share of a shard's infrequent work.
const REQUESTS: u32 = 4000;
const KEYS: u32 = 1000;

fn main() -> ExitCode {
    let wanted = std::env::args().nth(1).unwrap_or_default();
    let Some(case) = CASES.into_iter().find(|case| case.name == wanted) else {
        eprintln!("usage: rondo-instructions {}", CASES.map(|case| case.name).join("|"));
        return ExitCode::FAILURE;
    };
    let mut cluster = Cluster::new(&case);
    let all: Vec<u32> = (0..KEYS).collect();
    for numbers in all.chunks(TOGETHER as usize) {
        ask_and_check(&mut cluster, &case, Kind::Put, numbers);
    }
    if case.is_cold {
        // A checkpoint's memtable stays in memory until the next checkpoint.
        cluster.checkpoint();
        ask_and_check(&mut cluster, &case, Kind::Put, &[KEYS]);
        cluster.checkpoint();
    }
    // The keys are spread over all keys, and are the same in each run.
    let numbers: Vec<u32> = (0..REQUESTS).map(|index| index.wrapping_mul(0x9e37_79b1) % KEYS).collect();
    let rounds: Vec<&[u32]> = numbers.chunks(if case.is_lone { 1 } else { TOGETHER as usize }).collect();
    let frames: Vec<Vec<u8>> = rounds.iter().map(|numbers| case.requests(case.kind, numbers)).collect();
    // A warm-up round, so that the buffers have grown before the measurement.
    let bytes = ask_and_check(&mut cluster, &case, case.kind, rounds[0]);
    let answered = measured(&mut cluster, &frames, case.name == PLANTED);
    assert_eq!(answered, bytes * frames.len(), "all rounds are answered alike");
    let (reads, expected) = (cluster.device_reads(), if case.is_cold { REQUESTS.into() } else { 0 });
    assert!(reads.abs_diff(expected) <= expected / 20, "{reads} reads of the device, instead of {expected}");
    println!("{REQUESTS} requests");
    ExitCode::SUCCESS
}

/// The measured region: callgrind counts only inside this function.
#[inline(never)]
fn measured(cluster: &mut Cluster, rounds: &[Vec<u8>], is_planted: bool) -> usize {
    let mut bytes = 0;
    for frames in rounds {
        cluster.ask(frames, |answers| {
            bytes += answers.len();
            for _ in 0..if is_planted { 2 } else { 0 } {
                black_box(Token::of_routed(black_box(answers)));
                (0..TOGETHER / 4).for_each(|number| drop(black_box(Box::new(number))));
            }
        });
    }
    bytes
}

/// Sends a request for each key number and checks the replies. Returns their total size in bytes.
fn ask_and_check(cluster: &mut Cluster, case: &Case, kind: Kind, numbers: &[u32]) -> usize {
    let mut replies = BytesMut::new();
    cluster.ask(&case.requests(kind, numbers), |bytes| replies.extend_from_slice(bytes));
    let bytes = replies.len();
    case.check(kind, numbers, replies);
    bytes
}
