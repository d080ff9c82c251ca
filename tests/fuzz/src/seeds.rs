//! The seed inputs for fuzzing: the golden frames of the protocol and valid samples of all on-disk formats.

use crate::saved_cursors::{saved_cursors, saved_sample};
use crate::{
    client_body, client_frame, context, disk_format, disk_samples, object, peer_body, redis_commands, reply_body,
    wal_segment,
};
use std::fs;
use std::path::Path;

/// Bytes of a frame's header.
const HEADER_BYTES: usize = 20;

/// A fuzz target and its seed inputs.
pub struct Target {
    /// The name of the target and of its corpus.
    pub name: &'static str,
    /// Accepts any input and panics if an invariant is violated.
    pub body: fn(&[u8]),
    /// The name and the bytes of each seed input.
    pub seeds: Vec<(String, Vec<u8>)>,
}

/// All targets. Reads the golden frames of the checkout that this was built in.
pub fn targets() -> Vec<Target> {
    let frames = golden_frames();
    let bodies = || frames.iter().map(|(name, frame)| (name.clone(), [&frame[3..4], &frame[HEADER_BYTES..]].concat()));
    let tail = |of: &str, at: usize| -> Vec<(String, Vec<u8>)> {
        frames.iter().filter(|(name, _)| name == of).map(|(name, frame)| (name.clone(), frame[at..].to_vec())).collect()
    };
    vec![
        Target { name: "client_frame", body: client_frame, seeds: frames.clone() },
        Target { name: "client_body", body: client_body, seeds: bodies().collect() },
        Target { name: "reply_body", body: reply_body, seeds: bodies().collect() },
        Target { name: "peer_body", body: peer_body, seeds: bodies().collect() },
        // The offsets come from the tables for `stored` and `replicate` in `docs/spec/wire.md`.
        Target { name: "context", body: context, seeds: tail("stored", HEADER_BYTES + 32) },
        Target { name: "object", body: object, seeds: tail("replicate", HEADER_BYTES + 24 + 4 + 13 + 4) },
        Target { name: "redis_commands", body: redis_commands, seeds: redis_dialogues() },
        Target { name: "wal_segment", body: wal_segment, seeds: vec![("batch".to_owned(), batch())] },
        Target { name: "disk_format", body: disk_format, seeds: disk_samples().collect() },
        Target { name: "saved_cursors", body: saved_cursors, seeds: vec![("new".to_owned(), saved_sample())] },
    ]
}

fn golden_frames() -> Vec<(String, Vec<u8>)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../protocol/tests/golden/wire");
    let paths = fs::read_dir(&directory).expect("the golden frames are part of the checkout");
    let paths = paths.map(|entry| entry.expect("a directory of ours").path());
    let mut frames: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "hex"))
        .map(|path| {
            let name = path.file_stem().expect("it has an extension").to_string_lossy().into_owned();
            (name, bytes_of(&fs::read_to_string(&path).expect("a golden file is text")))
        })
        .collect();
    frames.sort();
    frames
}

/// Parses a hex dump, skipping comment lines.
fn bytes_of(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text
        .lines()
        .filter(|line| !line.starts_with('#'))
        .flat_map(str::chars)
        .filter_map(|digit| digit.to_digit(16))
        .map(|digit| digit as u8)
        .collect();
    digits.chunks_exact(2).map(|pair| pair[0] * 16 + pair[1]).collect()
}

/// A record count followed by a log batch of two records: an object and a clock bound.
fn batch() -> Vec<u8> {
    let mut heads = [0; 64];
    (heads[0], heads[2], heads[4], heads[8]) = (1, 4, 6, 9);
    (heads[32], heads[36]) = (2, 8);
    [&[2][..], &heads, b"\x01\x00kk", b"object", &7_u64.to_le_bytes()].concat()
}

/// Commands of each kind, in inline form and as RESP arrays.
fn redis_dialogues() -> Vec<(String, Vec<u8>)> {
    let lines = "SET a 1 EX 10 NX GET\r\nINCRBY a 5\r\nINCRBYFLOAT a 0.5\r\nMGET a b 'c \\' d'\r\nMULTI\r\nAPPEND a \"x\\x41\"\r\nPING\r\nDEL a b\r\nEXEC\r\n\
                 HELLO 3 AUTH a b SETNAME c\r\nSETRANGE a 5 x\r\nGETRANGE a -3 -1\r\nEXPIRE a 10 GT\r\nPTTL a\r\nGETEX a PERSIST\r\nCOMMAND DOCS get\r\n\
                 COMMAND GETKEYS MSET a 1 b 2\r\nCONFIG GET max*[a-y]\r\nCLIENT LIST\r\nINFO\r\nRESET\r\n";
    let array = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let words: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        format!("*{}\r\n{words}", line.split(' ').count())
    };
    let arrays: String = lines.split_terminator("\r\n").map(array).collect();
    vec![("lines".to_owned(), lines.into()), ("arrays".to_owned(), arrays.into())]
}
