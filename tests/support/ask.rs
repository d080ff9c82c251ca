//! Minimal HTTP requests, and polling for conditions.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// The timeout for anything that a test expects to happen soon. It is generous, because many tests share two cores.
pub const SOON: Duration = Duration::from_secs(90);

/// Polls `condition` for at most [`SOON`]. Returns whether it became true.
pub fn eventually(mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while start.elapsed() < SOON {
        if condition() {
            return true;
        }
        std::thread::park_timeout(Duration::from_millis(10));
    }
    condition()
}

/// Sends a GET and returns the status and the body, or `None` if there is no response.
pub fn http_get(server: SocketAddr, path: &str) -> Option<(u16, String)> {
    http(server, &format!("GET {path}"), "host: localhost\r\n", "")
}

/// Sends `request`, a method and a path. Returns the status and the body, or `None` if there is no response.
pub fn http(server: SocketAddr, request: &str, headers: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(server).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    // HTTP/1.0, so that the response is not chunked and the server closes the connection.
    write!(stream, "{request} HTTP/1.0\r\n{headers}content-length: {}\r\n\r\n{body}", body.len()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split_whitespace().nth(1)?.parse().ok()?, body.to_owned()))
}
