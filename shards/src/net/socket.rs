//! A TCP socket of this executor.
//!
//! Each socket is read by one task. Bytes appended during a turn are sent at its end with one system call. If the
//! kernel does not accept all of them, the socket is *congested*: its task is woken and sends the rest.

use core::cell::{Cell, RefCell};
use core::task::{Context, Poll};
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use bytes::BytesMut;
use rondo_driver::LinkQueue;
use rondo_protocol::access::NodeKey;

use super::channel::{Channel, TlsBuffers};
use crate::limits::{OUTBOX_BYTES_MAX, OUTBOXES_BYTES_MAX};
use crate::runtime::Stream;
use crate::security::anonymous_clients::Connected;
use crate::security::cluster_proof::Binding;

/// Byte counters shared by a shard's client sockets, or by its peer sockets.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) bytes_in: Cell<u64>,
    pub(crate) bytes_out: Cell<u64>,
    /// Total memory of the sockets' send buffers, in bytes.
    waiting: Cell<usize>,
    buffers: TlsBuffers,
}

#[derive(Debug)]
pub(crate) struct Socket {
    stream: Stream,
    channel: RefCell<Channel>,
    traffic: Rc<Traffic>,
    /// The send buffer of a peer link. Send buffers of clients are in [`rondo_driver::clients::Clients`].
    outgoing: RefCell<LinkQueue>,
    /// Bytes of send buffer memory that this socket currently contributes to the total in `traffic`.
    waiting: Cell<usize>,
    is_listed: Cell<bool>,
    ends_when_sent: Cell<bool>,
    is_congested: Cell<bool>,
    is_paused: Cell<bool>,
    /// Guard that keeps an anonymous client listed as connected while the socket exists.
    connected: RefCell<Option<Connected>>,
}

impl Socket {
    pub(crate) fn new(stream: Stream, channel: Channel, traffic: &Rc<Traffic>) -> Rc<Socket> {
        Rc::new(Socket {
            stream,
            channel: RefCell::new(channel),
            traffic: Rc::clone(traffic),
            outgoing: RefCell::default(),
            waiting: Cell::new(0),
            is_listed: Cell::new(false),
            ends_when_sent: Cell::new(false),
            is_congested: Cell::new(false),
            is_paused: Cell::new(false),
            connected: RefCell::default(),
        })
    }

    /// Stores the guard that keeps this socket's client in the list of connected anonymous clients. `None` releases the
    /// guard.
    pub(crate) fn keep(&self, connected: Option<Connected>) {
        *self.connected.borrow_mut() = connected;
    }

    /// See [`Stream::set_of_client`].
    pub(crate) fn set_of_client(&self) {
        self.stream.set_of_client();
    }

    /// See [`Stream::has_departed`].
    pub(crate) fn has_departed(&self) -> bool {
        self.stream.has_departed()
    }

    /// Appends the available bytes to `buffer` up to its capacity, or registers the task's waker.
    pub(crate) fn poll_read(&self, cx: &mut Context<'_>, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
        let polled = self.channel.borrow_mut().poll_read(&self.stream, &self.traffic.buffers, cx, buffer);
        add(&self.traffic.bytes_in, &polled);
        polled
    }

    /// Sends as much of `bytes` as the socket accepts, or registers the task's waker if it accepts nothing yet.
    pub(crate) fn poll_send(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = self.channel.borrow_mut().poll_send(&self.stream, cx, bytes);
        add(&self.traffic.bytes_out, &polled);
        polled
    }

    /// Sends as much of `bytes` as the socket accepts without blocking. If anything is left, wakes the socket's task to
    /// send it.
    pub(crate) fn try_send(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut channel = self.channel.borrow_mut();
        let sent = channel.try_send(&self.stream, bytes)?;
        self.traffic.bytes_out.set(self.traffic.bytes_out.get() + sent as u64);
        if sent < bytes.len() || channel.has_rest() {
            self.is_congested.set(true);
            self.wake();
        }
        Ok(sent)
    }

    /// True if the last send was incomplete because the kernel's buffer was full. The socket's task must then send the
    /// remaining bytes with [`Socket::poll_send`], and call [`Socket::poll_sent`] once none are left.
    pub(crate) fn is_congested(&self) -> bool {
        self.is_congested.get()
    }

    /// Ready when all buffered output is written to the socket.
    pub(crate) fn poll_sent(&self, cx: &mut Context<'_>) -> Poll<()> {
        let rest = self.channel.borrow_mut().poll_rest(&self.stream, cx);
        self.is_congested.set(rest.is_pending());
        // Ignore a send error here, because the next read reports the same error.
        rest.map(drop)
    }

    /// True if the socket's task has stopped reading until [`Socket::wake`] is called.
    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.get()
    }

    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.is_paused.set(is_paused);
    }

    /// True if another message may be queued on this socket. Its own send buffer and the total of all peer send buffers
    /// must both be below their limits.
    pub(crate) fn has_room(&self) -> bool {
        self.unsent() < OUTBOX_BYTES_MAX && self.traffic.waiting.get() < OUTBOXES_BYTES_MAX
    }

    /// Calls `append` to add bytes to the send buffer. Returns true if no flush is scheduled yet, in which case the
    /// caller must schedule a call of [`Socket::flush`].
    pub(crate) fn push(&self, append: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.push_message(false, append)
    }

    /// Like [`Socket::push`]. If `is_page`, later messages may pass this one.
    pub(crate) fn push_message(&self, is_page: bool, append: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.outgoing.borrow_mut().push(is_page, append);
        self.count();
        !self.is_listed.replace(true)
    }

    /// The length of the send buffer in bytes: the unsent bytes, plus any sent ones that are not freed yet.
    pub(crate) fn unsent(&self) -> usize {
        self.outgoing.borrow().len()
    }

    /// Sends as much of the send buffer as possible without blocking; the socket's task sends the rest.
    pub(crate) fn flush(&self) {
        self.is_listed.set(false);
        let mut outgoing = self.outgoing.borrow_mut();
        loop {
            let Ok(sent) = self.try_send(outgoing.rest()) else {
                self.stream.shutdown();
                break;
            };
            outgoing.take(sent);
            if outgoing.is_empty() || self.is_congested.get() {
                break;
            }
        }
        drop(outgoing);
        self.count();
    }

    /// True if the task that serves this socket must call [`Socket::poll_flush`]: either the last send was incomplete,
    /// or the sending side is to be shut down once everything is sent.
    pub(crate) fn has_to_flush(&self) -> bool {
        self.is_congested.get() || self.ends_when_sent.get()
    }

    /// Sends the send buffer like [`Socket::flush`]. If bytes remain unsent, registers the current task to be woken
    /// when it can send more. Returns `Ready` once everything is sent.
    pub(crate) fn poll_flush(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.listen(cx);
        let mut outgoing = self.outgoing.borrow_mut();
        while !outgoing.is_empty() {
            match self.poll_send(cx, outgoing.rest()) {
                Poll::Ready(Ok(sent)) => outgoing.take(sent),
                Poll::Ready(Err(_)) => {
                    self.stream.shutdown(); // The next read returns the end.
                    *outgoing = LinkQueue::default();
                }
                Poll::Pending => break,
            }
        }
        let is_sent = outgoing.is_empty() && self.poll_sent(cx).is_ready();
        drop(outgoing);
        self.count();
        if !is_sent {
            self.is_congested.set(true);
            return Poll::Pending;
        }
        if self.ends_when_sent.get() {
            self.shutdown_write();
        }
        Poll::Ready(())
    }

    /// Recounts this socket's send buffer memory and updates the shared total.
    fn count(&self) {
        let waiting = self.outgoing.borrow().capacity() + self.channel.borrow().waiting_bytes();
        self.traffic.waiting.set(self.traffic.waiting.get() + waiting - self.waiting.replace(waiting));
    }

    /// Wakes the socket's task.
    pub(crate) fn wake(&self) {
        self.stream.wake();
    }

    /// Registers the current task to be woken by [`Socket::wake`].
    pub(crate) fn listen(&self, cx: &Context<'_>) {
        self.stream.listen(cx);
    }

    /// Shuts the connection down and wakes its task, which then reads end-of-stream.
    pub(crate) fn shutdown(&self) {
        self.stream.shutdown();
        self.wake();
    }

    /// Shuts the sending side down as soon as everything is sent.
    pub(crate) fn shutdown_write_when_sent(&self) {
        self.ends_when_sent.set(true);
        self.wake();
    }

    /// Shuts the sending side down.
    pub(crate) fn shutdown_write(&self) {
        self.channel.borrow_mut().close(&self.stream);
        self.stream.shutdown_write();
    }

    /// The key with which the peer has authenticated over TLS.
    pub(crate) fn peer_key(&self) -> Option<NodeKey> {
        self.channel.borrow().peer_key()
    }

    /// True if the other side speaks TLS.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.channel.borrow().is_encrypted()
    }

    /// The TLS channel binding; see [`Channel::binding`].
    pub(crate) fn binding(&self) -> Option<Binding> {
        self.channel.borrow().binding()
    }

    /// Drives the TLS handshake; see [`Channel::poll_handshake`].
    pub(crate) fn poll_handshake(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.channel.borrow_mut().poll_handshake(&self.stream, &self.traffic.buffers, cx)
    }

    /// Prepares the connection for handover to another executor: returns a duplicate of its descriptor and moves out
    /// its TLS state.
    pub(crate) fn hand_over(&self) -> io::Result<(OwnedFd, Channel)> {
        Ok((self.stream.duplicate()?, self.channel.replace(Channel::Plain)))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.traffic.waiting.set(self.traffic.waiting.get() - self.waiting.get());
    }
}

fn add(total: &Cell<u64>, moved: &Poll<io::Result<usize>>) {
    if let Poll::Ready(Ok(bytes)) = moved {
        total.set(total.get() + *bytes as u64);
    }
}
