//! The pair of connected sockets through which the background thread wakes a Python thread.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};

/// Connections of other programs that may reach the listener of a pair before its own.
const STRANGERS_MAX: usize = 16;

/// Both ends are of the type `TcpStream`, which reads and writes any stream socket.
pub struct WakeUp {
    reader: TcpStream,
    writer: TcpStream,
}

impl WakeUp {
    /// Uses Unix sockets, unless the system has none or `is_over_tcp` is set.
    pub fn new(is_over_tcp: bool) -> io::Result<WakeUp> {
        let (reader, writer) = if is_over_tcp { tcp_pair() } else { native_pair() }?;
        reader.set_nonblocking(true)?;
        Ok(WakeUp { reader, writer })
    }

    /// The end that becomes readable, as Python's module `socket` numbers it.
    #[cfg(unix)]
    pub fn number(&self) -> std::os::fd::RawFd {
        std::os::fd::AsRawFd::as_raw_fd(&self.reader)
    }

    #[cfg(windows)]
    pub fn number(&self) -> std::os::windows::io::RawSocket {
        std::os::windows::io::AsRawSocket::as_raw_socket(&self.reader)
    }

    pub fn signal(&self) {
        // The write cannot fail: both ends are open, and only a few bytes are ever unread.
        let _ = (&self.writer).write(&[0]);
    }

    pub fn clear(&self) {
        let _ = (&self.reader).read(&mut [0; 64]);
    }
}

#[cfg(unix)]
fn native_pair() -> io::Result<(TcpStream, TcpStream)> {
    use std::os::fd::OwnedFd;
    let (reader, writer) = std::os::unix::net::UnixStream::pair()?;
    Ok((OwnedFd::from(reader).into(), OwnedFd::from(writer).into()))
}

#[cfg(windows)]
fn native_pair() -> io::Result<(TcpStream, TcpStream)> {
    tcp_pair()
}

fn tcp_pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let writer = TcpStream::connect(listener.local_addr()?)?;
    writer.set_nodelay(true)?;
    for _ in 0..=STRANGERS_MAX {
        let (reader, peer) = listener.accept()?;
        if peer == writer.local_addr()? {
            return Ok((reader, writer));
        }
    }
    Err(io::Error::other("other programs keep connecting to the client's own loopback socket"))
}
