//! The reply to an invalid message.
//!
//! It is sent for invalid bytes, for an unsupported version, and for messages in the wrong order. A valid request that
//! cannot be executed is refused in a data reply instead.

use super::frame::append_frame;
use super::{DecodeError, Opcode};
use crate::encoding::{Field, Reader, numbered};
use crate::limits::MESSAGE_BYTES_MAX;

numbered! {
    /// The kind of error. The numbers are those on the wire.
    ErrorCode: u16 {
        /// The frame or its body is invalid. Ends the connection.
        Malformed = 1,
        /// The checksum is wrong, so the data were damaged in transit. The connection is closed, but a new one may
        /// work.
        Damaged = 2,
        /// The client and the node support no common protocol version. The connection is closed.
        Version = 3,
        /// The opcode is unknown, or is not one that clients may send. The connection stays open.
        UnknownOpcode = 4,
        /// The frame exceeds the limits in the hello reply. Ends the connection.
        TooLong = 5,
        /// The first frame was not `HELLO`, or `HELLO` was sent again later. The connection is closed.
        HelloExpected = 6,
        /// The authentication has failed. Ends the connection.
        Authentication = 7,
        /// The node has too many connections, and closes this one. Another node may accept the client.
        TooManyConnections = 8,
        /// The node is stopping and closes the connection. Another node may accept the client.
        Stopping = 9,
        /// The request needs a feature that another node supports only after an upgrade. The connection stays open.
        PeerTooOld = 10,
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ErrorReply {
    pub code: ErrorCode,
    /// True if the sender closes the connection after this error.
    pub ends_connection: bool,
    /// A human-readable text. Truncated to [`MESSAGE_BYTES_MAX`] bytes.
    pub message: String,
}

impl ErrorReply {
    /// The reply to a frame that could not be decoded.
    pub fn of_decode(error: &DecodeError) -> ErrorReply {
        let code = match error {
            DecodeError::BadChecksum { .. } => ErrorCode::Damaged,
            DecodeError::BadVersion { .. } => ErrorCode::Version,
            DecodeError::UnknownOpcode { .. } => ErrorCode::UnknownOpcode,
            DecodeError::TooLong { .. } => ErrorCode::TooLong,
            DecodeError::BadMagic { .. }
            | DecodeError::Truncated { .. }
            | DecodeError::TrailingBytes { .. }
            | DecodeError::BadValue { .. }
            | DecodeError::NotText { .. }
            | DecodeError::BadObject { .. } => ErrorCode::Malformed,
        };
        ErrorReply { code, ends_connection: error.ends_connection(), message: error.to_string() }
    }

    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        append_frame(Opcode::Error, request_id, self, out);
    }

    /// # Errors
    /// `body` is not the body of an `ERROR` frame.
    pub fn decode(body: bytes::Bytes) -> Result<ErrorReply, DecodeError> {
        crate::encoding::read_body(body, "error")
    }
}

/// Encoded as `u16 code | u8 flags | u8 zero | u16 length | text`. A long text is truncated at a character boundary.
impl Field for ErrorReply {
    fn append(&self, out: &mut Vec<u8>) {
        self.code.append(out);
        self.ends_connection.append(out);
        out.push(0);
        let text = &self.message[..self.message.floor_char_boundary(MESSAGE_BYTES_MAX)];
        (text.len() as u16).append(out);
        out.extend_from_slice(text.as_bytes());
    }

    fn read(reader: &mut Reader, _: &'static str) -> Result<ErrorReply, DecodeError> {
        let (code, ends_connection) = (reader.read("error code")?, reader.read("error flags")?);
        reader.zeros(1, "reserved byte of an error")?;
        let length: u16 = reader.read("message length")?;
        Ok(ErrorReply { code, ends_connection, message: reader.text(length.into(), MESSAGE_BYTES_MAX, "message")? })
    }
}
