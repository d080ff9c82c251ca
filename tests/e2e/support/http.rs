//! A raw HTTP client on a persistent connection, with control over every byte. Tests need that to send malformed,
//! partial and pipelined requests, which no library sends.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value;

use super::SOON;

/// An HTTP response as it was received.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Parses a problem response into its status, the last part of its `type`, and its `changed` field.
    pub fn problem(&self) -> (u16, String, String) {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{self:?}");
        let json = self.json();
        assert_eq!(json["status"], self.status);
        let word = |name: &str| json[name].as_str().expect("a text").rsplit(':').next().expect("a word").to_owned();
        (self.status, word("type"), word("changed"))
    }
}

/// A persistent HTTP connection.
pub struct Http(pub BufReader<TcpStream>);

impl Http {
    pub fn connect(server: SocketAddr) -> Http {
        let stream = TcpStream::connect(server).expect("the port is open");
        stream.set_read_timeout(Some(SOON)).expect("a timeout can be set");
        Http(BufReader::new(stream))
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).expect("the node takes it");
    }

    /// Reads the next response. A response to `HEAD` has no body, regardless of its `Content-Length`.
    pub fn answer(&mut self, is_head: bool) -> Answer {
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            assert_ne!(self.0.read_line(&mut line).expect("an answer comes"), 0, "it hung up after {lines:?}");
            match line.trim_end() {
                "" => break,
                line => lines.push(line.to_owned()),
            }
        }
        let status = lines[0].split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        let pair = |line: &String| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let headers = lines.iter().skip(1).filter_map(pair).collect();
        let mut answer = Answer { status, headers, body: Vec::new() };
        let length = answer.header("content-length").map_or(0, |length| length.parse().expect("a number"));
        if !is_head {
            answer.body = vec![0; length];
            self.0.read_exact(&mut answer.body).expect("the whole body");
        }
        answer
    }

    pub fn ask(&mut self, request: &str, headers: &str, body: &[u8]) -> Answer {
        let head = format!("{request} HTTP/1.1\r\nhost: localhost\r\n{headers}content-length: {}\r\n\r\n", body.len());
        self.send(&[head.as_bytes(), body].concat());
        self.answer(request.starts_with("HEAD"))
    }
}
