//! One connection of a load generator thread: a non-blocking socket that is reopened whenever it is lost.
//!
//! A connection is disconnected (`Apart`), performing the handshake (`Greeting`), or `Open`. If it is lost or the
//! handshake times out, it reconnects after a short delay.
//!
//! ```text
//! apart ──a moment later──► greeting ──welcome──► open
//!   ▲                          │                   │
//!   └──────────lost, or no welcome in time─────────┘
//! ```

use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;
use std::time::Instant;

use rondo_client::Login;
use rondo_client::routing::Target;
use rondo_client::tls::ClientTls;
use rondo_command_line::look_up;
use rondo_wire::now;
use rustix::event::epoll;
use rustix::fd::{AsFd, BorrowedFd, OwnedFd};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType};

use crate::limits::{CONNECT_TIMEOUT, READ_BYTES, RECONNECT_AFTER};
use crate::transport::dialogue::Dialogue;
use crate::worker::Operation;

#[derive(Debug)]
pub(crate) enum Connection {
    /// Disconnected; reconnects at `again_at`.
    Apart { again_at: Instant },
    /// The handshake is in progress and must complete by `until`.
    Greeting { socket: Socket, dialogue: Box<Dialogue<Operation>>, hello: Vec<u8>, until: Instant },
    /// The connection is established. Its protocol state has moved to the `Worker`, which runs this thread's
    /// operations.
    Open { socket: Socket },
}

/// A non-blocking socket with optional TLS. `sent` counts the bytes of the output buffer that are already written.
#[derive(Debug)]
pub(crate) struct Socket {
    fd: OwnedFd,
    sent: usize,
    tls: Option<Box<ClientTls>>,
}

/// Receive buffers, shared by all connections of a thread.
#[derive(Debug)]
pub(crate) struct Input {
    received: Vec<u8>,
    /// The decrypted bytes of a TLS read.
    opened: Vec<u8>,
}

/// The result of one read.
#[derive(Debug)]
pub(crate) struct Received<'a> {
    pub(crate) bytes: &'a [u8],
    /// Whether this read drained the socket.
    pub(crate) is_all: bool,
}

impl Default for Input {
    fn default() -> Input {
        Input { received: vec![0; READ_BYTES], opened: Vec::new() }
    }
}

impl Connection {
    /// Creates a `Connection` in the disconnected state, scheduled to reconnect after a short delay.
    pub(crate) fn apart(now: Instant) -> Connection {
        Connection::Apart { again_at: now + RECONNECT_AFTER }
    }

    /// True during the handshake.
    pub(crate) fn is_greeting(&self) -> bool {
        matches!(self, Connection::Greeting { .. })
    }

    /// Starts a non-blocking connect, and registers the socket with `epoll`. The epoll token is `slot`, the
    /// connection's index in this thread. `login` is `None` for a Redis server. A DNS lookup would block the thread,
    /// but node addresses are usually IP addresses.
    pub(crate) fn open(
        target: &Target,
        login: Option<&Login>,
        slot: usize,
        epoll: &OwnedFd,
        now: Instant,
    ) -> io::Result<Connection> {
        let address = look_up(&target.address)?[0];
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let fd = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
        rustix::net::sockopt::set_tcp_nodelay(&fd, true)?;
        match rustix::net::connect(&fd, &address) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(error) => return Err(error.into()),
        }
        let tls = match login {
            None => None,
            Some(login) => {
                let own = SocketAddr::try_from(rustix::net::getsockname(&fd)?)?;
                if !login.may_be_sent(own.ip(), address.ip()) {
                    return Err(io::Error::other(
                        "passwords are sent to other machines over TLS only: set RONDO_CACERT",
                    ));
                }
                ClientTls::new(login, &target.address)?
            }
        };
        // Edge-triggered mode is safe here: reads always drain the socket, and a blocked write resumes at the next
        // writable event.
        let events = epoll::EventFlags::IN | epoll::EventFlags::OUT | epoll::EventFlags::RDHUP | epoll::EventFlags::ET;
        epoll::add(epoll, &fd, epoll::EventData::new_u64(slot as u64), events)?;
        let mut hello = Vec::new();
        let dialogue = Box::new(Dialogue::open(target, login, &mut hello));
        Ok(Connection::Greeting { socket: Socket { fd, sent: 0, tls }, dialogue, hello, until: now + CONNECT_TIMEOUT })
    }
}

impl Socket {
    /// Reads the available bytes; `None` if there are none.
    ///
    /// # Errors
    /// The connection is lost, or was closed by the other side.
    pub(crate) fn receive<'a>(&mut self, input: &'a mut Input) -> io::Result<Option<Received<'a>>> {
        let count = match rustix::io::retry_on_intr(|| rustix::io::read(self.fd.as_fd(), &mut *input.received)) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => count,
            Err(Errno::AGAIN | Errno::NOTCONN) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let (received, is_all) = (&input.received[..count], count < READ_BYTES);
        let Some(tls) = &mut self.tls else { return Ok(Some(Received { bytes: received, is_all })) };
        input.opened.clear();
        tls.receive(received, |piece| input.opened.extend_from_slice(piece))?;
        Ok(Some(Received { bytes: &input.opened, is_all }))
    }

    /// Writes as much of `out` as the socket accepts, and clears it once all is written. Call again when the socket is
    /// writable.
    pub(crate) fn send(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            return tls.send(out, &mut Sink(&self.fd));
        }
        while self.sent < out.len() {
            match rustix::io::retry_on_intr(|| rustix::io::write(self.fd.as_fd(), &out[self.sent..])) {
                Ok(bytes) => self.sent += bytes,
                Err(Errno::AGAIN | Errno::NOTCONN) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
        self.sent = 0;
        out.clear();
        Ok(())
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// The sending side of a socket.
struct Sink<'a>(&'a OwnedFd);

impl Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match rustix::io::retry_on_intr(|| rustix::io::writev(self.0, slices)) {
            // The non-blocking connect has not completed yet.
            Err(Errno::NOTCONN) => Err(io::ErrorKind::WouldBlock.into()),
            written => Ok(written?),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Processes received handshake bytes. Returns true once the handshake is complete.
pub(crate) fn greet(dialogue: &mut Dialogue<Operation>, mut bytes: &[u8], clock: now::Instant) -> io::Result<bool> {
    dialogue.next_completed(&mut bytes, clock)?;
    Ok(dialogue.is_welcome())
}
