//! A listening socket of one executor.
//!
//! The caller binds the socket, and does not set `SO_REUSEPORT`. A second node on the same port thus fails instead of
//! silently sharing it.

use core::future::poll_fn;
use std::io;
use std::net::TcpListener;

use rustix::io::Errno;
use rustix::net::{SocketFlags, accept_with};

use super::Stream;
use super::event_loop::polled;
use super::poller::Polled;

#[derive(Debug)]
pub(crate) struct Listener {
    socket: Polled<TcpListener>,
}

impl Listener {
    /// Registers a bound socket with the current executor. Must be called inside an executor.
    ///
    /// # Errors
    /// The socket cannot be polled.
    pub(crate) fn new(socket: TcpListener) -> io::Result<Listener> {
        socket.set_nonblocking(true)?;
        Ok(Listener { socket: polled(socket)? })
    }

    /// Waits for the next incoming connection.
    ///
    /// # Errors
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if the socket was shut down. Other errors concern one connection
    /// or are transient.
    pub(crate) async fn accept(&self) -> io::Result<Stream> {
        loop {
            poll_fn(|cx| self.socket.readiness.poll_readable(cx)).await;
            match accept_with(&self.socket, SocketFlags::CLOEXEC) {
                Ok(connection) => return Stream::from_descriptor(connection),
                Err(Errno::AGAIN) => self.socket.readiness.note_empty(),
                Err(error) => return Err(error.into()),
            }
        }
    }
}
