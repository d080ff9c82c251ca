//! The measured cases, and the requests that they send.

use bytes::{Bytes, BytesMut};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_protocol::wire::{ClientReply, DataAnswer, decode_reply, encode_data, next_frame};

/// The number of requests that arrive together, as from a client with this many in flight.
pub const TOGETHER: u32 = 16;
const VALUE_BYTES: usize = 1024;
/// The keyspace of the binary protocol's cases, and that of Redis database 0.
pub const KEYSPACES: [&str; 2] = ["default", "db0"];

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Get,
    Put,
}

#[derive(Clone, Copy)]
pub struct Case {
    pub name: &'static str,
    pub kind: Kind,
    /// Each node is a replica of all keys.
    pub nodes: usize,
    /// True if each request arrives alone. It then has its own turns on each node, and its own TLS records on links.
    pub is_lone: bool,
    /// True if the objects are on disk only.
    pub is_cold: bool,
    /// True if the client speaks the Redis protocol, to a keyspace of registers.
    pub is_redis: bool,
}

const GET: Case = Case { name: "get", kind: Kind::Get, nodes: 1, is_lone: false, is_cold: false, is_redis: false };
const PUT: Case = Case { name: "put", kind: Kind::Put, ..GET };

/// The same as `get`, plus two needless checksums of all replies and half an allocation for each. The check must
/// detect both.
pub const PLANTED: &str = "planted-get";

pub const CASES: [Case; 10] = [
    GET,
    PUT,
    Case { name: "quorum-get", nodes: 3, ..GET },
    Case { name: "quorum-put", nodes: 3, ..PUT },
    Case { name: "cold-get", nodes: 3, is_cold: true, ..GET },
    Case { name: "lone-get", nodes: 3, is_lone: true, ..GET },
    Case { name: "lone-cold-get", nodes: 3, is_lone: true, is_cold: true, ..GET },
    Case { name: "lone-put", nodes: 3, is_lone: true, ..PUT },
    Case { name: "register-get", is_redis: true, ..GET },
    Case { name: PLANTED, ..GET },
];

impl Case {
    /// Encodes one request of this kind for each key number.
    pub fn requests(&self, kind: Kind, numbers: &[u32]) -> Vec<u8> {
        let mut frames = Vec::new();
        for number in numbers {
            let name = format!("key-{number:012}");
            match kind {
                Kind::Get if self.is_redis => append_command(&[b"GET", name.as_bytes()], &mut frames),
                Kind::Put if self.is_redis => append_command(&[b"SET", name.as_bytes(), &value(*number)], &mut frames),
                Kind::Get | Kind::Put => self.append_frame(kind, &name, *number, &mut frames),
            }
        }
        frames
    }

    fn append_frame(&self, kind: Kind, name: &str, number: u32, frames: &mut Vec<u8>) {
        let key = ObjectKey::new(KEYSPACES[0].as_bytes(), name.as_bytes()).expect("a key");
        let level = if self.nodes == 1 { Level::One } else { Level::Quorum };
        let options = RequestOptions { level, ..RequestOptions::default() };
        let request = match kind {
            Kind::Get => DataRequest::Get { key, options },
            Kind::Put => DataRequest::Put { key, options, context: Bytes::new(), value: value(number) },
        };
        encode_data(number, &options, &request, frames).expect("it fits");
    }

    /// Asserts that `replies` are the successful replies to [`Case::requests`].
    pub fn check(&self, kind: Kind, numbers: &[u32], mut replies: BytesMut) {
        if self.is_redis {
            let mut expected = Vec::new();
            numbers.iter().for_each(|number| match kind {
                Kind::Get => append_bulk(&value(*number), &mut expected),
                Kind::Put => expected.extend_from_slice(b"+OK\r\n"),
            });
            return assert!(replies == expected, "{}", replies.escape_ascii());
        }
        let mut answered = Vec::new();
        while let Some(frame) = next_frame(&mut replies, FRAME_BODY_BYTES_MAX).expect("valid") {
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
    }
}

fn value(number: u32) -> Bytes {
    Bytes::from(vec![number as u8; VALUE_BYTES])
}

fn append_command(words: &[&[u8]], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    words.iter().for_each(|word| append_bulk(word, out));
}

fn append_bulk(word: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&[format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
}
