//! A TCP connection inside one executor.
//!
//! Reads wait until the socket is readable. Writes are attempted immediately and do not wait, except for
//! [`Stream::poll_send`]. All methods take a shared reference, because the read loop is a separate task, while other
//! tasks send the replies. Only one task at a time can wait on a connection.

use core::future::poll_fn;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io::{self, IoSlice};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsFd, OwnedFd};
use std::thread;

use bytes::BytesMut;
use futures_lite::future;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, sockopt};
use socket2::{Domain, Socket, Type};

use super::event_loop::polled;
use super::poller::Polled;
use super::raw::receive_behind;
use super::sleep::sleep;
use crate::limits::ADDRESSES_TRIED_MAX;
use crate::net::notice_vanished_peers;

#[derive(Debug)]
pub(crate) struct Stream {
    socket: Polled<OwnedFd>,
}

impl Stream {
    /// Registers a connected socket with the current executor. Must be called inside an executor.
    ///
    /// # Errors
    /// The socket cannot be polled.
    pub(crate) fn from_descriptor(socket: OwnedFd) -> io::Result<Stream> {
        // Disable Nagle's algorithm, because replies are already batched. Ignore errors: if the socket is closed, the
        // next read reports that.
        let _ = sockopt::set_tcp_nodelay(&socket, true);
        Ok(Stream { socket: polled(socket)? })
    }

    /// Connects to `address` (`HOST:PORT`). The host name is resolved on every call, because a machine may come back
    /// with a different IP address.
    pub(crate) async fn connect(address: &str, limit: Duration) -> io::Result<Stream> {
        let mut trouble = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve");
        for address in look_up(address).await? {
            let give_up = async {
                sleep(limit).await;
                Err(io::ErrorKind::TimedOut.into())
            };
            match future::or(Stream::connect_to(address), give_up).await {
                Ok(stream) => return Ok(stream),
                Err(error) => trouble = error,
            }
        }
        Err(trouble)
    }

    async fn connect_to(address: SocketAddr) -> io::Result<Stream> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), None)?;
        // Ignore a failure to enable TCP keepalive, because rondo's own heartbeats also detect a dead peer.
        let _ = notice_vanished_peers(&socket);
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let stream = Stream::from_descriptor(socket.into())?;
        // The socket becomes writable once the connection attempt has succeeded or failed.
        poll_fn(|cx| stream.socket.readiness.poll_writable(cx)).await;
        sockopt::socket_error(&stream.socket)??;
        Ok(stream)
    }

    /// A second descriptor of the same socket, to be moved to another executor.
    pub(crate) fn duplicate(&self) -> io::Result<OwnedFd> {
        self.socket.as_fd().try_clone_to_owned()
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        let address = rustix::net::getpeername(&self.socket)?.ok_or(io::ErrorKind::NotConnected)?;
        Ok(address.try_into()?)
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(rustix::net::getsockname(&self.socket)?.try_into()?)
    }

    /// True if the other side has closed its sending direction, whether or not bytes are left to read.
    pub(crate) fn is_closed_by_peer(&self) -> bool {
        let mut polled = [PollFd::new(&self.socket, PollFlags::RDHUP)];
        rustix::event::poll(&mut polled, Some(&Timespec::default())) == Ok(1)
    }

    /// Registers the current task to be woken by [`Stream::wake`], or when the socket becomes readable or writable.
    pub(crate) fn listen(&self, cx: &Context<'_>) {
        self.socket.readiness.listen(cx);
    }

    /// Marks the connection as a client's. Links, timers and disks are then served before it.
    pub(crate) fn set_of_client(&self) {
        self.socket.readiness.set_of_client();
    }

    /// See [`Readiness::has_departed`](super::readiness::Readiness::has_departed).
    pub(crate) fn has_departed(&self) -> bool {
        self.socket.readiness.has_departed()
    }

    /// Wakes the task that waits for this connection.
    pub(crate) fn wake(&self) {
        self.socket.readiness.wake();
    }

    /// Acknowledges the received bytes at once (`TCP_QUICKACK`).
    pub(crate) fn quick_ack(&self) {
        // Ignore errors: if the socket is already closed, the next read reports that.
        let _ = sockopt::set_tcp_quickack(&self.socket, true);
    }

    /// Reads available bytes into `buffer`, or registers for a wake-up. 0 means that the other side has closed.
    pub(crate) fn poll_read(&self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        self.poll_received(cx, buffer.len(), || {
            rustix::net::recv(&self.socket, &mut *buffer, RecvFlags::DONTWAIT).map(|(count, _)| count)
        })
    }

    /// Appends available bytes to `buffer` up to its capacity, or registers for a wake-up. 0 means that the other side
    /// has closed.
    pub(crate) fn poll_receive(&self, cx: &mut Context<'_>, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
        let room = buffer.capacity() - buffer.len();
        self.poll_received(cx, room, || receive_behind(&self.socket, buffer))
    }

    fn poll_received(
        &self,
        cx: &mut Context<'_>,
        room: usize,
        mut receive: impl FnMut() -> Result<usize, Errno>,
    ) -> Poll<io::Result<usize>> {
        let readiness = &self.socket.readiness;
        loop {
            ready!(readiness.poll_readable(cx));
            match receive() {
                Ok(count) => {
                    // A short read has drained the socket. The kernel reports any later bytes with a new event.
                    if count < room {
                        readiness.note_empty();
                    }
                    return Poll::Ready(Ok(count));
                }
                Err(Errno::AGAIN) => readiness.note_empty(),
                Err(Errno::INTR) => {}
                Err(error) => return Poll::Ready(Err(error.into())),
            }
        }
    }

    /// Sends as much of `bytes` as the socket accepts without blocking. Returns the number of bytes sent, which may be
    /// 0.
    pub(crate) fn try_send(&self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        match rustix::net::send(&self.socket, bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
            Ok(sent) => Ok(sent),
            Err(Errno::AGAIN) => {
                self.socket.readiness.note_full();
                Ok(0)
            }
            Err(Errno::INTR) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends as much of several slices as the socket accepts without blocking (a vectored write); 0 if it accepts none.
    pub(crate) fn try_send_slices(&self, bytes: &[IoSlice<'_>]) -> io::Result<usize> {
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        match rustix::net::sendmsg(&self.socket, bytes, &mut SendAncillaryBuffer::default(), flags) {
            Ok(sent) => Ok(sent),
            Err(Errno::AGAIN) => {
                self.socket.readiness.note_full();
                Ok(0)
            }
            Err(Errno::INTR) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns `Ready` when the socket is writable.
    pub(crate) fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.socket.readiness.poll_writable(cx)
    }

    /// Sends as much of `bytes` as the socket accepts. If it accepts nothing, registers the task to be woken when the
    /// socket is writable.
    pub(crate) fn poll_send(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.socket.readiness.poll_writable(cx));
            match self.try_send(bytes) {
                Ok(0) if !bytes.is_empty() => {} // Full, or interrupted.
                sent => return Poll::Ready(sent),
            }
        }
    }

    /// Closes both directions; a pending read returns. Errors do not matter for a socket that is being closed.
    pub(crate) fn shutdown(&self) {
        let _ = rustix::net::shutdown(&self.socket, Shutdown::Both);
    }

    /// Closes the sending direction.
    pub(crate) fn shutdown_write(&self) {
        let _ = rustix::net::shutdown(&self.socket, Shutdown::Write);
    }
}

/// Resolves `address`. Names are resolved on a thread, because the system's resolver blocks.
async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let (answer, answered) = flume::bounded(1);
    let name = address.to_owned();
    let ask = move || {
        let found = name.to_socket_addrs().map(|found| found.take(ADDRESSES_TRIED_MAX).collect());
        // The send fails only if the shard has stopped in the meantime, and then the result is not needed.
        drop(answer.send(found));
    };
    thread::Builder::new().name("look-up".to_owned()).spawn(ask)?;
    answered
        .recv_async()
        .await
        .unwrap_or_else(|_| Err(io::Error::other("internal error: the DNS lookup ended without a result")))
}
