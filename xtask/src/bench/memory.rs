//! Measures the memory of an idle node and of an idle connection.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use rondo_protocol::wire::hello::ClientHello;

use super::harness::{Harness, say};
use super::report::Report;
use crate::proc::resident_bytes;

const IDLE_CONNECTIONS: usize = 5000;

/// Adds resident memory of an idle node and of each idle connection.
pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    say("memory of an idle node");
    let cluster = harness.cluster(1, "")?;
    let node = &cluster.nodes[0];
    let idle = resident_bytes(node.pid())?;
    let what = "resident memory of an idle node, 1 shard, caches empty";
    report.add_amount(what, idle as f64 / 1024.0 / 1024.0, "MiB", Some(64.0));
    say("memory of idle connections");
    let mut connections = Vec::with_capacity(IDLE_CONNECTIONS);
    for _ in 0..IDLE_CONNECTIONS {
        connections.push(greeted(node.address)?);
        // A node accepts at most a thousand new connections per second from one address.
        std::thread::sleep(Duration::from_millis(1));
    }
    let added = resident_bytes(node.pid())?.saturating_sub(idle);
    let what = format!("resident memory added by each of {IDLE_CONNECTIONS} idle connections");
    report.add_amount(what, added as f64 / 1024.0 / IDLE_CONNECTIONS as f64, "KiB", Some(16.0));
    Ok(())
}

/// Opens a connection and completes the handshake.
fn greeted(server: std::net::SocketAddr) -> Result<TcpStream, String> {
    let talk = || -> std::io::Result<TcpStream> {
        let mut stream = TcpStream::connect(server)?;
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        let mut hello = Vec::new();
        ClientHello::new("bench", None).encode(1, &mut hello);
        stream.write_all(&hello)?;
        let mut head = [0; 20];
        stream.read_exact(&mut head)?;
        Ok(stream)
    };
    talk().map_err(|error| format!("an idle connection failed: {error}"))
}
