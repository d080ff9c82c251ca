//! The requests and replies of Redis, REST and gRPC, with just enough parsing to tell success from failure.
//!
//! A library for HTTP/2 would be the limit of the benchmark, because this program is built without optimisation.

use std::io::BufRead;

use crate::bench::harness::load_generator::VALUE_BYTES;

const VALUE: [u8; VALUE_BYTES] = [b'v'; VALUE_BYTES];

// The frame types and flags of HTTP/2.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACKNOWLEDGED: u8 = 1;
const END_HEADERS: u8 = 4;

#[derive(Clone, Copy)]
pub enum Protocol {
    Redis,
    Rest,
    Grpc,
}

impl Protocol {
    /// Appends a get or a put, which has `earlier` requests before it on its connection.
    pub fn write_request(self, output: &mut Vec<u8>, earlier: u32, key: u64, is_put: bool) {
        let key = format!("key-{key:012}");
        let parts: &[&[u8]] = match (self, is_put) {
            (Protocol::Redis, false) => &[b"*2\r\n$3\r\nGET\r\n$16\r\n", key.as_bytes(), b"\r\n"],
            (Protocol::Redis, true) => {
                &[b"*3\r\n$3\r\nSET\r\n$16\r\n", key.as_bytes(), b"\r\n$1024\r\n", &VALUE, b"\r\n"]
            }
            (Protocol::Rest, false) => {
                &[b"GET /v1/kv/default/", key.as_bytes(), b" HTTP/1.1\r\nhost: localhost\r\n\r\n"]
            }
            (Protocol::Rest, true) => &[
                b"PUT /v1/kv/default/",
                key.as_bytes(),
                b" HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1024\r\n\r\n",
                &VALUE,
            ],
            (Protocol::Grpc, _) => return write_call(output, earlier, key.as_bytes(), is_put),
        };
        append(output, parts);
    }

    /// Consumes one reply, and returns whether it is a success. `None` if the reply is incomplete.
    pub fn read_reply(self, input: &mut &[u8]) -> Option<bool> {
        let mut rest = *input;
        let is_success = match self {
            Protocol::Redis => read_redis(&mut rest),
            Protocol::Rest => read_http(&mut rest),
            Protocol::Grpc => read_call(&mut rest),
        }?;
        *input = rest;
        Some(is_success)
    }
}

// The requests have this length in their text.
const _: () = assert!(VALUE_BYTES == 1024);

fn write_call(output: &mut Vec<u8>, earlier: u32, key: &[u8], is_put: bool) {
    if earlier == 0 {
        output.extend_from_slice(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        write_frame(output, SETTINGS, 0, 0, &[]);
        // The server sends its settings before it reads, and none of them restricts one small call at a time.
        write_frame(output, SETTINGS, ACKNOWLEDGED, 0, &[]);
        write_frame(output, WINDOW_UPDATE, 0, 0, &[&(1u32 << 30).to_be_bytes()]);
    }
    let stream = 2 * earlier + 1;
    // HPACK without a dynamic table: POST, http, the authority, the path, the content type and `te`.
    let method = if is_put { b"Put" } else { b"Get" };
    let headers: [&[u8]; 3] = [
        b"\x83\x86\x01\x09localhost\x04\x10/rondo.v1.KV/",
        method,
        b"\x0f\x10\x10application/grpc\x00\x02te\x08trailers",
    ];
    write_frame(output, HEADERS, END_HEADERS, stream, &headers);
    // Protocol Buffers: the key is field 2, and the value is field 3.
    let fields: &[&[u8]] = if is_put { &[b"\x12\x10", key, b"\x1a\x80\x08", &VALUE] } else { &[b"\x12\x10", key] };
    let message = fields.concat();
    write_frame(output, DATA, END_STREAM, stream, &[&[0], &(message.len() as u32).to_be_bytes(), &message]);
}

fn write_frame(output: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[&[u8]]) {
    let length = payload.iter().map(|part| part.len() as u32).sum::<u32>();
    append(output, &[&length.to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes()]);
    append(output, payload);
}

fn append(output: &mut Vec<u8>, parts: &[&[u8]]) {
    for part in parts {
        output.extend_from_slice(part);
    }
}

/// An absent key is a failure, because all keys exist.
fn read_redis(input: &mut &[u8]) -> Option<bool> {
    let line = read_line(input)?;
    let Some(length) = line.strip_prefix(b"$").and_then(decimal) else { return Some(line == b"+OK") };
    input.split_off(..length + 2).map(|_| true)
}

fn read_http(input: &mut &[u8]) -> Option<bool> {
    let is_success = read_line(input)?.starts_with(b"HTTP/1.1 2");
    let mut length = 0;
    loop {
        let line = read_line(input)?;
        if line.is_empty() {
            return input.split_off(..length).map(|_| is_success);
        }
        length = line.strip_prefix(b"content-length: ").and_then(decimal).unwrap_or(length);
    }
}

/// A call with a `grpc-status` other than 0 gets no message, so the headers need not be decoded.
fn read_call(input: &mut &[u8]) -> Option<bool> {
    let mut has_message = false;
    loop {
        let head = input.split_off(..9)?;
        let (length, kind, flags) = (u32::from_be_bytes([0, head[0], head[1], head[2]]), head[3], head[4]);
        let payload = input.split_off(..length as usize)?;
        match kind {
            DATA => has_message |= length != 0,
            HEADERS if flags & END_STREAM != 0 => return Some(has_message),
            // A reset with the code 0 may follow a complete reply, and is not the reply to the next call.
            RESET if !payload.ends_with(&[0; 4]) => return Some(false),
            _ => {}
        }
    }
}

fn read_line<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let all = *input;
    let length = input.skip_until(b'\n').ok()?;
    all[..length].strip_suffix(b"\r\n")
}

fn decimal(digits: &[u8]) -> Option<usize> {
    str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_counts_only_when_it_is_complete_and_a_refusal_is_a_failure() {
        let frames = |frames: &[(u8, u8, &[u8])]| {
            let mut bytes = Vec::new();
            for (kind, flags, payload) in frames {
                write_frame(&mut bytes, *kind, *flags, 1, &[payload]);
            }
            bytes
        };
        let trailers = (HEADERS, END_HEADERS | END_STREAM, &b"status"[..]);
        let served = frames(&[(RESET, 0, &[0; 4]), (HEADERS, END_HEADERS, b"head"), (DATA, 0, b"value"), trailers]);
        let replies: [(Protocol, &[u8], bool); 8] = [
            (Protocol::Redis, b"$4\r\n\r\n-a\r\n", true),
            (Protocol::Redis, b"+OK\r\n", true),
            (Protocol::Redis, b"-OVERLOADED try again\r\n", false),
            (Protocol::Rest, b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\ndate: today\r\n\r\nab", true),
            (Protocol::Rest, b"HTTP/1.1 503 Service Unavailable\r\n\r\n", false),
            (Protocol::Grpc, &served, true),
            (Protocol::Grpc, &frames(&[(SETTINGS, ACKNOWLEDGED, b""), trailers]), false),
            (Protocol::Grpc, &frames(&[(RESET, 0, &[0, 0, 0, 7])]), false),
        ];
        for (protocol, mut reply, is_success) in replies {
            assert!((0..reply.len()).all(|length| protocol.read_reply(&mut &reply[..length]).is_none()));
            assert_eq!((protocol.read_reply(&mut reply), reply.len()), (Some(is_success), 0));
        }
    }
}
