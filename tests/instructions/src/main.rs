//! Serves requests for 1 KB values without sockets or threads, so that callgrind counts the same instructions in each
//! run. `cargo xtask instructions` runs it and compares the result with `kept.toml`.
//!
//! Usage: `rondo-instructions CASE`. Only the instructions inside [`measured`] count: decoding the requests, reading
//! from memory or writing to the log, and encoding the replies.

mod cluster;

use std::hint::black_box;
use std::process::ExitCode;

use bytes::{Bytes, BytesMut};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::ring::{ObjectKey, Token};
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_protocol::wire::{ClientReply, DataAnswer, decode_reply, encode_data, next_frame};

use cluster::Cluster;

/// The number of requests that arrive together, as from a client with this many in flight.
const TOGETHER: u32 = 16;
/// The number of measured rounds: enough to include a fair share of a shard's infrequent work.
const ROUNDS: u32 = 250;
const KEYS: u32 = 1000;
const VALUE_BYTES: usize = 1024;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Get,
    Put,
}

/// The benchmark cases: name, kind of request, number of replicas and consistency level.
const CASES: [(&str, Kind, usize, Level); 5] = [
    ("get", Kind::Get, 1, Level::One),
    ("put", Kind::Put, 1, Level::One),
    ("quorum-get", Kind::Get, 3, Level::Quorum),
    ("quorum-put", Kind::Put, 3, Level::Quorum),
    // The same as `get`, plus two needless checksums of all replies. The check must detect this regression.
    (PLANTED, Kind::Get, 1, Level::One),
];
const PLANTED: &str = "planted-get";

fn main() -> ExitCode {
    let wanted = std::env::args().nth(1).unwrap_or_default();
    let Some((name, kind, nodes, level)) = CASES.into_iter().find(|(name, ..)| *name == wanted) else {
        eprintln!("usage: rondo-instructions {}", CASES.map(|(name, ..)| name).join("|"));
        return ExitCode::FAILURE;
    };
    let mut cluster = Cluster::new(nodes);
    let all: Vec<u32> = (0..KEYS).collect();
    for numbers in all.chunks(TOGETHER as usize) {
        check(&mut cluster, &requests(Kind::Put, level, numbers), Kind::Put, numbers);
    }
    let rounds: Vec<Vec<u32>> =
        (0..ROUNDS).map(|round| (0..TOGETHER).map(|place| number(round, place)).collect()).collect();
    let frames: Vec<Vec<u8>> = rounds.iter().map(|numbers| requests(kind, level, numbers)).collect();
    // A warm-up round, so that the buffers have grown before the measurement.
    let bytes = check(&mut cluster, &frames[0], kind, &rounds[0]);
    let answered = measured(&mut cluster, &frames, name == PLANTED);
    assert_eq!(answered, bytes * frames.len(), "all rounds are answered alike");
    println!("{} requests", ROUNDS * TOGETHER);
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
            }
        });
    }
    bytes
}

/// Picks a key number. The choice is spread over all keys and is the same in each run.
fn number(round: u32, place: u32) -> u32 {
    (round * TOGETHER + place).wrapping_mul(0x9e37_79b1) % KEYS
}

fn requests(kind: Kind, level: Level, numbers: &[u32]) -> Vec<u8> {
    let mut frames = Vec::new();
    for number in numbers {
        let key = ObjectKey::new(b"default", format!("key-{number:012}").as_bytes()).expect("a key");
        let options = RequestOptions { level, ..RequestOptions::default() };
        let request = match kind {
            Kind::Get => DataRequest::Get { key, options },
            Kind::Put => DataRequest::Put { key, options, context: Bytes::new(), value: value(*number) },
        };
        encode_data(*number, &options, &request, &mut frames).expect("it fits");
    }
    frames
}

fn value(number: u32) -> Bytes {
    Bytes::from(vec![number as u8; VALUE_BYTES])
}

/// Sends the requests and checks each reply. Returns the total size of the replies in bytes.
fn check(cluster: &mut Cluster, frames: &[u8], kind: Kind, numbers: &[u32]) -> usize {
    let (mut answers, mut answered) = (BytesMut::new(), Vec::new());
    cluster.ask(frames, |bytes| answers.extend_from_slice(bytes));
    let bytes = answers.len();
    while let Some(frame) = next_frame(&mut answers, FRAME_BODY_BYTES_MAX).expect("valid") {
        let number = frame.header.request_id;
        match decode_reply(frame.header, frame.body).expect("valid") {
            ClientReply::Data(DataAnswer::Found { values, .. }) if kind == Kind::Get => {
                assert_eq!(values, [value(number)])
            }
            ClientReply::Data(DataAnswer::Stored { .. }) if kind == Kind::Put => {}
            other => panic!("request {number}: {other:?}"),
        }
        answered.push(number);
    }
    let mut numbers = numbers.to_vec();
    numbers.sort_unstable();
    answered.sort_unstable();
    assert_eq!(answered, numbers);
    bytes
}
