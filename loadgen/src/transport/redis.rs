//! The protocol state of one Redis connection, with the same methods as rondo's session. Both servers are therefore
//! measured with the same schedule and the same histograms.
//!
//! Gets become `GET`, puts `SET`, and deletes `DEL`. Redis replies in request order, so a queue matches replies to
//! requests.

use std::collections::VecDeque;
use std::io::{self, Write};

use bytes::Bytes;
use rondo_client::session::{Answer, Completed};
use rondo_client::{Context, Error, Get, Outcome, Receipt, Refusal, Written};
use rondo_wire::limits::VALUE_BYTES_MAX;
use rondo_wire::message::request::DataRequest;

use crate::limits::REDIS_LINE_BYTES_MAX;
use crate::transport::dialogue::Found;
use crate::workload::keys;

/// The protocol state of one connection. `T` is a tag that is returned with each reply.
#[derive(Debug)]
pub(crate) struct RedisSession<T> {
    /// The tags of the requests in flight, in order; `None` for abandoned requests.
    unanswered: VecDeque<Option<T>>,
    /// The received part of an incomplete reply.
    unfinished: Vec<u8>,
    is_welcome: bool,
    late_answers: u64,
    /// The text of the last error reply, which [`Error::Refused`] cannot carry.
    pub(crate) last_error: String,
}

/// The RESP replies that the load generator's commands can get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reply<'a> {
    Line(&'a [u8]),
    Error(&'a [u8]),
    Value(Option<&'a [u8]>),
}

impl<T> RedisSession<T> {
    /// Creates a session and appends `PING` to `out` as its handshake.
    pub(crate) fn open(out: &mut Vec<u8>) -> RedisSession<T> {
        append_command(&[b"PING"], out);
        RedisSession {
            unanswered: VecDeque::new(),
            unfinished: Vec::new(),
            is_welcome: false,
            late_answers: 0,
            last_error: String::new(),
        }
    }

    /// True once the initial `PING` was answered with `PONG`.
    pub(crate) fn is_welcome(&self) -> bool {
        self.is_welcome
    }

    /// Appends the Redis command for `request` to `out`.
    pub(crate) fn request(&mut self, request: &DataRequest, tag: T, out: &mut Vec<u8>) {
        let key = request.key().key();
        match request {
            DataRequest::Get { .. } => append_command(&[b"GET", key], out),
            DataRequest::Put { value, options, .. } => {
                match options.ttl.map(|ttl| ttl.as_millis().max(1).to_string()) {
                    Some(millis) => append_command(&[b"SET", key, value, b"PX", millis.as_bytes()], out),
                    None => append_command(&[b"SET", key, value], out),
                }
            }
            DataRequest::Delete { .. } => append_command(&[b"DEL", key], out),
            // No workload sends these request kinds to Redis.
            DataRequest::Change { .. }
            | DataRequest::Edit { .. }
            | DataRequest::WatchGet { .. }
            | DataRequest::ListKeys { .. } => append_command(&[b"PING"], out),
        }
        self.unanswered.push_back(Some(tag));
    }

    /// Appends a `GET` command to `out`. `routed` is the key prefixed with its keyspace, which is stripped.
    pub(crate) fn get(&mut self, routed: &[u8], tag: T, out: &mut Vec<u8>) {
        append_command(&[b"GET", keys::without_keyspace(routed)], out);
        self.unanswered.push_back(Some(tag));
    }

    /// Fast path: decodes the next reply in `input` if it is a value. On `None`, continue with
    /// [`RedisSession::next_completed`].
    ///
    /// # Errors
    /// As [`RedisSession::next_completed`].
    pub(crate) fn next_found<'a>(&mut self, input: &mut &'a [u8]) -> io::Result<Option<(T, Found<'a>)>> {
        while self.unfinished.is_empty()
            && let Some((reply @ Reply::Value(Some(value)), length)) = first_reply(input)?
        {
            *input = &input[length..];
            if let Some(tag) = self.requester(reply)? {
                return Ok(Some((tag, Found::Redis(value))));
            }
        }
        Ok(None)
    }

    /// Decodes the next reply of any kind. Returns `None` once all of `input` is consumed.
    ///
    /// # Errors
    /// The server is not Redis, or it rejected the handshake, for example because it requires a password.
    pub(crate) fn next_completed(&mut self, input: &mut &[u8]) -> io::Result<Option<Completed<T>>> {
        let mut unfinished = core::mem::take(&mut self.unfinished);
        if !unfinished.is_empty() {
            let held = unfinished.len();
            unfinished.extend_from_slice(input);
            let Some((reply, length)) = first_reply(&unfinished)? else {
                (self.unfinished, *input) = (unfinished, &[]);
                return Ok(None);
            };
            *input = &input[length - held..];
            if let Some(completed) = self.completed(reply)? {
                return Ok(Some(completed));
            }
        }
        while let Some((reply, length)) = first_reply(input)? {
            *input = &input[length..];
            if let Some(completed) = self.completed(reply)? {
                return Ok(Some(completed));
            }
        }
        self.unfinished.extend_from_slice(input);
        *input = &[];
        Ok(None)
    }

    fn completed(&mut self, reply: Reply<'_>) -> io::Result<Option<Completed<T>>> {
        if let Reply::Error(line) = reply {
            self.last_error = String::from_utf8_lossy(line).into_owned();
        }
        let requester = self.requester(reply)?;
        Ok(requester.map(|tag| Completed { tag, answer: Answer::Data(outcome_of(reply)) }))
    }

    /// Matches `reply` to its request, and returns that request's tag. Returns `None` if the reply is for the handshake
    /// or for an abandoned request.
    fn requester(&mut self, reply: Reply<'_>) -> io::Result<Option<T>> {
        if !self.is_welcome {
            self.take_welcome(reply)?;
            return Ok(None);
        }
        let asked =
            self.unanswered.pop_front().ok_or_else(|| wrong("the server sent a reply with no request pending"))?;
        self.late_answers += u64::from(asked.is_none());
        Ok(asked)
    }

    fn take_welcome(&mut self, reply: Reply<'_>) -> io::Result<()> {
        match reply {
            Reply::Line(b"PONG") => self.is_welcome = true,
            Reply::Error(line) => {
                return Err(wrong(&format!(
                    "the server answered PING with the error {:?}",
                    String::from_utf8_lossy(line)
                )));
            }
            Reply::Line(_) | Reply::Value(_) => return Err(wrong("the server does not answer PING with PONG")),
        }
        Ok(())
    }

    /// Abandons the requests for which `is_overdue` returns true, and returns their tags. Replies that still arrive for
    /// them are counted in `late_answers`.
    pub(crate) fn give_up_where(&mut self, is_overdue: impl Fn(&T) -> bool) -> Vec<T> {
        self.unanswered.iter_mut().filter_map(|asked| asked.take_if(|tag| is_overdue(tag))).collect()
    }

    /// The number of requests in flight, including abandoned ones.
    pub(crate) fn in_flight(&self) -> usize {
        self.unanswered.len()
    }

    /// The number of replies that arrived for abandoned requests.
    pub(crate) fn late_answers(&self) -> u64 {
        self.late_answers
    }

    /// Closes the session, and returns the tags of all unanswered requests.
    pub(crate) fn close(&mut self) -> Vec<T> {
        self.unanswered.drain(..).flatten().collect()
    }
}

fn append_command(words: &[&[u8]], out: &mut Vec<u8>) {
    write!(out, "*{}\r\n", words.len()).expect("writing to memory cannot fail");
    for word in words {
        write!(out, "${}\r\n", word.len()).expect("writing to memory cannot fail");
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

fn outcome_of(reply: Reply<'_>) -> Result<Outcome, Error> {
    let (context, receipt) = (Context::default(), Receipt::default());
    match reply {
        Reply::Value(value) => {
            let values = value.map(Bytes::copy_from_slice).into_iter().collect();
            Ok(Outcome::Get(Get { values, context, expires_at: None, receipt }))
        }
        Reply::Line(_) => Ok(Outcome::Written(Written { context, receipt, versions: 1 })),
        Reply::Error(line) => {
            let will_pass = ["LOADING", "BUSY", "OOM", "TRYAGAIN"].iter().any(|word| line.starts_with(word.as_bytes()));
            if will_pass {
                return Err(Error::Refused { refusal: Refusal::Busy, retry_after: None });
            }
            Err(Error::Rejected { address: "".into(), reason: String::from_utf8_lossy(line).into() })
        }
    }
}

/// Parses the first reply in `bytes` and returns it with its length; `None` if it is incomplete.
fn first_reply(bytes: &[u8]) -> io::Result<Option<(Reply<'_>, usize)>> {
    let Some(end) = bytes.iter().take(REDIS_LINE_BYTES_MAX).position(|byte| *byte == b'\n') else {
        // The line is incomplete. Check its first byte anyway, to fail early if the server does not speak the Redis
        // protocol.
        let is_possible = bytes.len() < REDIS_LINE_BYTES_MAX && bytes.first().is_none_or(|kind| b"+-:$".contains(kind));
        return if is_possible { Ok(None) } else { Err(wrong("the server's reply is not valid Redis protocol")) };
    };
    let line =
        bytes[..end].strip_suffix(b"\r").ok_or_else(|| wrong("a line of the server's reply does not end with CRLF"))?;
    let (kind, line) = line.split_first().ok_or_else(|| wrong("the server's reply is not valid Redis protocol"))?;
    let start = end + 1;
    match kind {
        b'+' | b':' => return Ok(Some((Reply::Line(line), start))),
        b'-' => return Ok(Some((Reply::Error(line), start))),
        b'$' => {}
        _ => return Err(wrong("the server's reply is not valid Redis protocol")),
    }
    let length = core::str::from_utf8(line).ok().and_then(|length| length.parse::<i64>().ok());
    let length = match length {
        Some(-1) => return Ok(Some((Reply::Value(None), start))),
        Some(length) if (0..=VALUE_BYTES_MAX as i64).contains(&length) => length as usize,
        _ => return Err(wrong("the length of a value in the reply is invalid or too large")),
    };
    let whole = start + length + 2;
    Ok((whole <= bytes.len()).then(|| (Reply::Value(Some(&bytes[start..start + length])), whole)))
}

fn wrong(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{what}; check that it is a Redis server with no password"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_wire::ring::ObjectKey;

    fn welcome() -> RedisSession<char> {
        let mut session = RedisSession::open(&mut Vec::new());
        assert!(session.next_completed(&mut &b"+PONG\r\n"[..]).expect("a Redis").is_none() && session.is_welcome());
        session
    }

    /// Feeds `bytes` in chunks of `length` bytes, and describes the replies in request order.
    fn answers(session: &mut RedisSession<char>, bytes: &[u8], length: usize) -> Vec<(char, String)> {
        let mut answers = Vec::new();
        for mut piece in bytes.chunks(length) {
            loop {
                if let Some((tag, found)) = session.next_found(&mut piece).expect("a Redis") {
                    answers.push((tag, format!("found {:?}", Bytes::copy_from_slice(found.value()))));
                    continue;
                }
                let Some(Completed { tag, answer }) = session.next_completed(&mut piece).expect("a Redis") else {
                    break;
                };
                answers.push(match answer {
                    Answer::Data(Ok(Outcome::Get(get))) => (tag, format!("found {:?}", get.values[0])),
                    Answer::Data(Ok(_)) => (tag, "written".to_owned()),
                    Answer::Data(Err(error)) => (tag, format!("try again: {}", error.is_retryable())),
                    other => panic!("{other:?}"),
                });
            }
            assert!(piece.is_empty());
        }
        answers
    }

    #[test]
    fn answers_find_their_requests_in_order_however_they_are_cut() {
        let reply = b"$4\r\n\r\n\r\n\r\n$-1\r\n+OK\r\n-LOADING soon\r\n";
        for length in 1..=reply.len() {
            let (mut session, mut out) = (welcome(), Vec::new());
            let key = ObjectKey::new(b"default", b"key").expect("short");
            for tag in ['a', 'b', 'c', 'd'] {
                session.get(key.routed(), tag, &mut out);
            }
            assert!(out.starts_with(b"*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n*2"));
            assert_eq!(session.give_up_where(|tag| *tag == 'b'), ['b']);
            let answers = answers(&mut session, reply, length);
            let wanted = [('a', r#"found b"\r\n\r\n""#), ('c', "written"), ('d', "try again: true")];
            assert_eq!(answers, wanted.map(|(tag, said)| (tag, said.to_owned())), "in pieces of {length}");
            assert_eq!((session.late_answers(), session.in_flight()), (1, 0));
        }
    }

    #[test]
    fn whoever_is_no_redis_is_told_apart() {
        for other in [
            &b"HTTP/1.1 400 Bad Request\r\n"[..],
            b"DR\x01\x7f",
            b"-NOAUTH Authentication required.\r\n",
            b"$9999999\r\n",
        ] {
            let mut session: RedisSession<()> = RedisSession::open(&mut Vec::new());
            assert!(session.next_completed(&mut &other[..]).is_err(), "{other:?}");
        }
        let mut session = welcome();
        assert!(session.next_completed(&mut &b"+OK\r\n"[..]).is_err(), "nothing was asked");
    }
}
