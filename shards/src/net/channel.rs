//! The transport layer between a connection's bytes and its socket: plaintext or TLS.
//!
//! This module feeds a [`TlsSession`] the received bytes, and writes its encrypted records to the socket. An
//! idle connection holds no buffer, because the read buffer is shared by all connections of one kind (clients or
//! peers).

use core::cell::RefCell;
use core::task::{Context, Poll, ready};
use std::io::{self, ErrorKind, IoSlice, Write};
use std::sync::Arc;

use bytes::BytesMut;
use rondo_protocol::access::NodeKey;
use rustls::{ClientConnection, ServerConfig, ServerConnection};

use super::pieces::append;
use super::tls_session::{TlsSession, room_of};
use crate::limits::{RECORD_BYTES_MAX, SEALED_BYTES_MAX, SEALED_READ_BYTES_MAX, SEALED_READ_BYTES_MIN};
use crate::runtime::Stream;
use crate::security::cluster_proof::{BINDING_LABEL, Binding};
use crate::security::tls::{self, FIRST_BYTE};

#[derive(Debug)]
pub(crate) enum Channel {
    Plain,
    /// An accepted connection that has not received anything yet. Its first byte shows whether the other side uses TLS.
    Undecided(Arc<ServerConfig>),
    Tls(Box<TlsSession>),
}

/// TLS buffers shared by all connections of one kind (clients or peers).
#[derive(Debug, Default)]
pub(crate) struct TlsBuffers {
    /// Encrypted bytes that were just received.
    received: RefCell<Vec<u8>>,
}

impl Channel {
    /// Creates the TLS channel for an outgoing connection.
    pub(crate) fn to(connection: ClientConnection) -> Channel {
        Channel::Tls(Box::new(TlsSession::new(connection)))
    }

    /// The key with which the peer has authenticated; `None` without TLS.
    pub(crate) fn peer_key(&self) -> Option<NodeKey> {
        match self {
            Channel::Tls(tls) => tls::peer_key(&tls.connection),
            Channel::Plain | Channel::Undecided(_) => None,
        }
    }

    /// True if the other side speaks TLS.
    pub(crate) fn is_encrypted(&self) -> bool {
        matches!(self, Channel::Tls(_))
    }

    /// The TLS channel binding: a secret that only the two ends of this connection know. `None` without TLS, and until
    /// the handshake is complete.
    pub(crate) fn binding(&self) -> Option<Binding> {
        let Channel::Tls(tls) = self else { return None };
        tls.connection.export_keying_material([0; 32], BINDING_LABEL, None).ok()
    }

    /// Drives the TLS handshake of an outgoing connection. Returns `Ready` when it is complete.
    pub(crate) fn poll_handshake(
        &mut self,
        stream: &Stream,
        buffers: &TlsBuffers,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let Channel::Tls(tls) = self else { return Poll::Ready(Ok(())) };
        let mut received = buffers.received.borrow_mut();
        received.resize(SEALED_READ_BYTES_MAX, 0);
        loop {
            ready!(poll_records(tls, stream, cx))?;
            if !tls.connection.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            match ready!(stream.poll_read(cx, &mut received))? {
                0 => return Poll::Ready(Err(ErrorKind::UnexpectedEof.into())),
                // The output buffer is a dummy: the peer sends no application data before it has received this node's
                // first message.
                count => tls.open(&received[..count], &mut BytesMut::new())?,
            };
        }
    }

    /// Upper bound of the memory that unsent TLS records hold, in bytes.
    pub(crate) fn waiting_bytes(&self) -> usize {
        match self {
            Channel::Tls(tls) if tls.connection.wants_write() => SEALED_BYTES_MAX,
            Channel::Tls(_) | Channel::Plain | Channel::Undecided(_) => 0,
        }
    }

    /// Appends received bytes to `buffer`, up to its capacity, or registers the task's waker if none are available. A
    /// result of 0 means that the other side has closed the connection.
    pub(crate) fn poll_read(
        &mut self,
        stream: &Stream,
        buffers: &TlsBuffers,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
    ) -> Poll<io::Result<usize>> {
        if let Channel::Plain = self {
            return stream.poll_receive(cx, buffer);
        }
        let mut received = buffers.received.borrow_mut();
        received.resize(SEALED_READ_BYTES_MAX, 0);
        loop {
            if let Channel::Tls(tls) = self {
                // Send any pending TLS handshake replies. If the socket does not accept all of them, the task is woken
                // when it becomes writable.
                let _ = poll_records(tls, stream, cx)?;
                match tls.take_opened(buffer) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    opened => return Poll::Ready(opened),
                }
            }
            // Size the read so that the plaintext fits in `buffer`. Plaintext is never longer than its ciphertext, but
            // part of the first record may have arrived in an earlier read.
            let room = received.len().min(room_of(buffer).saturating_sub(RECORD_BYTES_MAX).max(SEALED_READ_BYTES_MIN));
            let count = ready!(stream.poll_read(cx, &mut received[..room]))?;
            let sealed = &received[..count];
            if let (Channel::Undecided(config), Some(first)) = (&*self, sealed.first()) {
                *self = match *first {
                    FIRST_BYTE => {
                        let connection = ServerConnection::new(Arc::clone(config)).map_err(io::Error::other)?;
                        Channel::Tls(Box::new(TlsSession::new(connection)))
                    }
                    _ => Channel::Plain,
                };
            }
            match self {
                Channel::Tls(_) if sealed.is_empty() => return Poll::Ready(Ok(0)),
                Channel::Tls(tls) => {
                    let is_greeting = tls.connection.is_handshaking();
                    match tls.open(sealed, buffer) {
                        // Send the TCP ACK for the end of the handshake immediately; the kernel would delay it by 40
                        // ms. Many clients hold back their first request until this ACK (Nagle's algorithm).
                        Ok(0) if is_greeting && !tls.connection.is_handshaking() => stream.quick_ack(),
                        Ok(0) => {}
                        Ok(opened) => return Poll::Ready(Ok(opened)),
                        Err(error) => {
                            // Sends the TLS alert with the reason.
                            let _ = poll_records(tls, stream, cx);
                            return Poll::Ready(Err(error));
                        }
                    }
                }
                Channel::Plain | Channel::Undecided(_) => {
                    append(sealed, buffer);
                    return Poll::Ready(Ok(count));
                }
            }
        }
    }

    /// Sends as much of `bytes` as the socket accepts without blocking. With TLS, the channel may accept more bytes
    /// than the socket does. It buffers them, and [`Channel::poll_rest`] sends them later.
    pub(crate) fn try_send(&mut self, stream: &Stream, bytes: &[u8]) -> io::Result<usize> {
        let Channel::Tls(tls) = self else { return stream.try_send(bytes) };
        let mut taken = 0;
        loop {
            send_records(tls, stream)?;
            if tls.connection.wants_write() || taken == bytes.len() {
                return Ok(taken);
            }
            match tls.seal(&bytes[taken..])? {
                0 => return Ok(taken),
                sealed => taken += sealed,
            }
        }
    }

    /// Sends as much of `bytes` as the socket accepts, or registers the task's waker if it accepts nothing yet.
    pub(crate) fn poll_send(&mut self, stream: &Stream, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Channel::Tls(tls) = self else { return stream.poll_send(cx, bytes) };
        ready!(poll_records(tls, stream, cx))?;
        let taken = tls.seal(bytes)?;
        let _ = poll_records(tls, stream, cx)?;
        // During the handshake, rustls buffers only a limited amount of plaintext and may accept none. Returning
        // `Pending` is then safe, because the next handshake bytes wake the task.
        if taken == 0 { Poll::Pending } else { Poll::Ready(Ok(taken)) }
    }

    /// Flushes the buffered TLS records; ready when all are sent.
    pub(crate) fn poll_rest(&mut self, stream: &Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Channel::Tls(tls) => poll_records(tls, stream, cx),
            Channel::Plain | Channel::Undecided(_) => Poll::Ready(Ok(())),
        }
    }

    /// True if buffered TLS records remain to be sent.
    pub(crate) fn has_rest(&self) -> bool {
        matches!(self, Channel::Tls(tls) if tls.connection.wants_write())
    }

    /// Sends the TLS `close_notify` alert, on a best-effort basis and without blocking.
    pub(crate) fn close(&mut self, stream: &Stream) {
        if let Channel::Tls(tls) = self {
            tls.connection.send_close_notify();
            // Ignore a failed send, because the end of the TCP stream also signals the close.
            let _ = send_records(tls, stream);
        }
    }
}

/// Writes as many encrypted records as the socket accepts without blocking.
fn send_records(tls: &mut TlsSession, stream: &Stream) -> io::Result<()> {
    tls.write_records(&mut Records(stream))
}

/// Writes the pending encrypted records to the socket. Returns `Ready` when all are written.
fn poll_records(tls: &mut TlsSession, stream: &Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    while tls.connection.wants_write() {
        ready!(stream.poll_writable(cx));
        send_records(tls, stream)?;
    }
    Poll::Ready(Ok(()))
}

/// A `Write` adapter through which rustls writes records directly to the socket.
struct Records<'a>(&'a Stream);

impl Write for Records<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.0.try_send_slices(records)? {
            0 => Err(ErrorKind::WouldBlock.into()),
            sent => Ok(sent),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
