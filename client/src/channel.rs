//! The transport of an async connection: plain TCP or TLS.

use std::io::{self, IoSlice, Write};

use tokio::net::TcpStream;

use crate::limits::{READ_BYTES, SEALED_READ_BYTES};
use crate::session::Session;
use crate::tls::ClientTls;

#[derive(Debug)]
pub(crate) enum Channel {
    Plain,
    Tls(Box<ClientTls>),
}

impl Channel {
    /// Reads the available bytes into `session`. Returns the number of bytes read, 0 at end of stream.
    pub(crate) fn read<T>(&mut self, stream: &TcpStream, session: &mut Session<T>) -> io::Result<usize> {
        let Channel::Tls(tls) = self else { return stream.try_read_buf(session.receive_buffer(READ_BYTES)) };
        // The ciphertext buffer is allocated for each read, so that an idle connection does not hold one.
        let mut sealed = Vec::with_capacity(SEALED_READ_BYTES);
        let bytes = stream.try_read_buf(&mut sealed)?;
        let received = tls.receive(&sealed, |opened| session.receive(opened));
        if received.is_err() {
            // Try to send the TLS alert that tells the node about the error. If that fails too, still return the
            // receive error.
            let _ = tls.send(&mut Vec::new(), &mut Waitless(stream));
        }
        received.map(|()| bytes)
    }

    /// Writes as much of `out` as possible without blocking.
    pub(crate) fn write(&mut self, stream: &TcpStream, out: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Channel::Tls(tls) => tls.send(out, &mut Waitless(stream)),
            Channel::Plain if out.is_empty() => Ok(()),
            Channel::Plain => match stream.try_write(out) {
                Ok(written) => {
                    out.drain(..written);
                    Ok(())
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
                Err(error) => Err(error),
            },
        }
    }

    /// Returns true if the TLS layer has buffered bytes that are not yet written to the socket.
    pub(crate) fn has_unsent(&self) -> bool {
        match self {
            Channel::Plain => false,
            Channel::Tls(tls) => tls.has_unsent(),
        }
    }
}

/// Implements `Write` for a tokio socket without waiting: a write that would block returns an error instead.
struct Waitless<'a>(&'a TcpStream);

impl Write for Waitless<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
