//! A listening socket of one executor.
//!
//! The caller binds the socket, and does not set `SO_REUSEPORT`. A second node on the same port thus fails instead of
//! silently sharing it.

use core::cell::Cell;
use core::future::poll_fn;
use std::io;
use std::net::TcpListener;

use rustix::io::Errno;
use rustix::net::{SocketFlags, accept_with};

use super::Stream;
use super::event_loop::{polled, yield_to_events};
use super::poller::Polled;
use crate::limits::ACCEPTS_A_ROUND;

#[derive(Debug)]
pub(crate) struct Listener {
    socket: Polled<TcpListener>,
    /// The calls of `accept` since it last yielded to the other tasks.
    accepts: Cell<u32>,
}

impl Listener {
    /// Registers a bound socket with the current executor. Must be called inside an executor.
    ///
    /// # Errors
    /// The socket cannot be polled.
    pub(crate) fn new(socket: TcpListener) -> io::Result<Listener> {
        socket.set_nonblocking(true)?;
        Ok(Listener { socket: polled(socket)?, accepts: Cell::new(0) })
    }

    /// Waits for the next incoming connection. Yields after every [`ACCEPTS_A_ROUND`] calls, because the queue never
    /// empties while clients connect faster than the caller takes them.
    ///
    /// # Errors
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if the socket was shut down. Other errors concern one connection
    /// or are transient.
    pub(crate) async fn accept(&self) -> io::Result<Stream> {
        if self.accepts.get() == ACCEPTS_A_ROUND {
            self.accepts.set(0);
            yield_to_events().await;
        }
        self.accepts.set(self.accepts.get() + 1);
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
