//! Encrypts and decrypts the bytes of one TLS connection. It does no I/O: the caller feeds it received bytes and takes
//! its records.

use std::io::{self, BufRead, ErrorKind, Write};

use bytes::BytesMut;
use rustls::{Connection, InvalidMessage, ServerConnection};

use super::pieces::{PIECE_BYTES, Pieces, append, pieces_of};
use crate::security::tls::NodeTls;

/// The TLS state of a connection. rustls buffers the records that are not yet written to the socket.
#[derive(Debug)]
pub struct TlsSession {
    pub(super) connection: Connection,
}

impl TlsSession {
    pub(super) fn new(connection: impl Into<Connection>) -> TlsSession {
        TlsSession { connection: connection.into() }
    }

    /// Both ends of a link between two nodes with new keys, after the handshake. For measurements without sockets.
    ///
    /// # Errors
    /// The handshake fails.
    pub fn linked_pair() -> io::Result<[TlsSession; 2]> {
        let (dialling, dialled) =
            (NodeTls::with_new_key().map_err(explain)?, NodeTls::with_new_key().map_err(explain)?);
        let mut ends = [
            TlsSession::new(dialling.connect(Some(dialled.key)).map_err(explain)?),
            TlsSession::new(ServerConnection::new(dialled.server).map_err(explain)?),
        ];
        while let Some(from) = ends.iter().position(|end| end.connection.wants_write()) {
            let mut records = Vec::new();
            ends[from].write_records(&mut records)?;
            ends[1 - from].open(&records, &mut BytesMut::new())?;
        }
        Ok(ends)
    }

    /// Decrypts the received TLS bytes in `sealed`, and appends the plaintext to `buffer`. Returns the number of
    /// plaintext bytes.
    ///
    /// # Errors
    /// The bytes are not valid TLS.
    pub fn open(&mut self, mut sealed: &[u8], buffer: &mut BytesMut) -> io::Result<usize> {
        let mut opened = 0;
        while !sealed.is_empty() {
            if self.connection.read_tls(&mut Pieces(&mut sealed))? == 0 {
                break; // The other side has said that nothing more comes.
            }
            self.connection.process_new_packets().map_err(explain)?;
            match self.take_opened(buffer) {
                Ok(count) => opened += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(opened)
    }

    /// Appends decrypted bytes to `buffer` up to its capacity. 0 means that the other side has closed the TLS session.
    pub(super) fn take_opened(&mut self, buffer: &mut BytesMut) -> io::Result<usize> {
        let (mut reader, mut taken) = (self.connection.reader(), 0);
        while room_of(buffer) != 0 {
            match reader.fill_buf() {
                Ok([]) => break,
                Ok(opened) => {
                    let count = opened.len().min(room_of(buffer));
                    append(&opened[..count], buffer);
                    reader.consume(count);
                    taken += count;
                }
                Err(_) if taken != 0 => break,
                Err(error) => return Err(error),
            }
        }
        Ok(taken)
    }

    /// Encrypts as much of `bytes` as fits in the TLS send buffer, which holds a few records. Returns the number of
    /// bytes consumed.
    ///
    /// # Errors
    /// The session has failed.
    pub fn seal(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut writer = self.connection.writer();
        if bytes.len() <= PIECE_BYTES { writer.write(bytes) } else { writer.write_vectored(&pieces_of(bytes)) }
    }

    /// Writes as many encrypted records as `socket` accepts without blocking.
    ///
    /// # Errors
    /// The socket has failed.
    pub fn write_records(&mut self, socket: &mut dyn Write) -> io::Result<()> {
        while self.connection.wants_write() {
            match self.connection.write_tls(socket) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

pub(super) fn room_of(buffer: &BytesMut) -> usize {
    buffer.capacity() - buffer.len()
}

/// Converts a TLS error into an I/O error, with a clearer message if the other side does not support TLS.
fn explain(error: rustls::Error) -> io::Error {
    match error {
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            io::Error::new(ErrorKind::InvalidData, "the remote end of the connection does not support TLS")
        }
        error => io::Error::new(ErrorKind::InvalidData, error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_of_any_length_arrives_and_a_short_one_takes_one_record() -> io::Result<()> {
        let [mut sender, mut receiver] = TlsSession::linked_pair()?;
        for length in [1, 100, 2048, 2049, 16_384, 50_000] {
            let message: Vec<u8> = (0..length).map(|index| (index % 251) as u8).collect();
            let (mut records, mut received) = (Vec::new(), BytesMut::with_capacity(length));
            assert_eq!(sender.seal(&message)?, length);
            sender.write_records(&mut records)?;
            // A record adds a header of 5 bytes, its type, and a tag of 16 bytes.
            assert_eq!(records.len(), length + 22 * length.div_ceil(16_384));
            assert_eq!(receiver.open(&records, &mut received)?, length);
            assert_eq!(received, message);
        }
        Ok(())
    }
}
