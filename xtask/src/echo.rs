//! A plain TCP echo: the kernel's baseline cost, measured in the same run as everything else.
//!
//! Both sides use one blocking thread per connection. The server answers all complete requests of a read with one
//! write, which is optimal at any depth. The message sizes match rondo's, so the same number of bytes crosses the
//! socket.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Instant;

/// Serves until the process is ended; prints its address first.
pub fn serve(request_bytes: usize, reply_bytes: usize) -> Result<(), String> {
    let listener = TcpListener::bind("127.0.0.1:0").map_err(|error| error.to_string())?;
    println!("{}", listener.local_addr().map_err(|error| error.to_string())?);
    for stream in listener.incoming() {
        let stream = stream.map_err(|error| error.to_string())?;
        thread::spawn(move || converse(stream, request_bytes, reply_bytes, 0, None));
    }
    Ok(())
}

/// Sends `first` messages of `said_bytes`, then one for each message of `heard_bytes` that it receives, until the other
/// side closes the connection or `ends` is reached. Returns the number of received messages.
pub fn converse(
    mut stream: TcpStream,
    heard_bytes: usize,
    said_bytes: usize,
    first: usize,
    ends: Option<Instant>,
) -> io::Result<u64> {
    stream.set_nodelay(true)?;
    let mut input = vec![0; 64 * 1024];
    let messages = vec![b'm'; said_bytes * first.max(input.len() / heard_bytes + 1)];
    stream.write_all(&messages[..first * said_bytes])?;
    let (mut heard, mut partial) = (0, 0);
    while ends.is_none_or(|ends| Instant::now() < ends) {
        let read = stream.read(&mut input)?;
        if read == 0 {
            break;
        }
        let whole = (partial + read) / heard_bytes;
        partial = (partial + read) % heard_bytes;
        heard += whole as u64;
        stream.write_all(&messages[..whole * said_bytes])?;
    }
    Ok(heard)
}
