//! Compares REST with the binary protocol, using the same keys, values and number of connections, at depth 1.
//!
//! The client is minimal, because it shares the cores with the node whose CPU time is measured.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use super::case::{CONNECTIONS, converse_on_all, measure_case};
use super::harness::load_generator::VALUE_BYTES;
use super::harness::{Harness, say};
use super::report::{Figure, Report};
use crate::proc::cpu_seconds;

const KEYS: u64 = 1_000;

/// Reports gets and puts on one node over both protocols.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let cluster = harness.cluster(1, "")?;
    let generator = harness.load_generator(&cluster, KEYS).watching(cluster.pids());
    generator.fill("")?;
    let arguments = format!("-r one -w one --connections {CONNECTIONS}");
    for (kind, method) in [("get", "GET"), ("put", "PUT")] {
        let case = (&*format!("{kind}, binary protocol"), kind, 1);
        measure_case(harness, &generator, report, case, &arguments)?;
        say(&format!("{kind}, REST"));
        let (server, before) = (cluster.http_ports[0], cpu_seconds(cluster.nodes[0].pid())?);
        let done = converse_on_all(harness.seconds(), move |client, ends| converse(server, method, client, ends))?;
        let spent = cpu_seconds(cluster.nodes[0].pid())? - before;
        report.add(Figure::of_server(&format!("{kind}, REST"), 1, spent, done));
    }
    Ok(())
}

fn converse(server: SocketAddr, method: &str, client: u64, ends: Instant) -> io::Result<u64> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_nodelay(true)?;
    let value = "v".repeat(if method == "PUT" { VALUE_BYTES } else { 0 });
    let mut answer = vec![0; 2 * VALUE_BYTES + 4096];
    let mut done = 0;
    while Instant::now() < ends {
        let key = (client + done * CONNECTIONS as u64) % KEYS;
        let path = format!("/v1/kv/default/key-{key:012}");
        let length = value.len();
        write!(stream, "{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n{value}")?;
        let mut read = 0;
        while !is_whole(&answer[..read])? {
            match stream.read(&mut answer[read..])? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                bytes => read += bytes,
            }
        }
        done += 1;
    }
    Ok(done)
}

/// Whether the response is complete. A status other than 20x is an error.
fn is_whole(answer: &[u8]) -> io::Result<bool> {
    let Some(end) = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n") else { return Ok(false) };
    let head = String::from_utf8_lossy(&answer[..end]);
    if !head.starts_with("HTTP/1.1 20") {
        return Err(io::Error::other(head.into_owned()));
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    Ok(end + 4 + length.unwrap_or(0) <= answer.len())
}
