//! Parses the most common reply to a get, one with a single value, directly in the read buffer. This is for clients
//! that inspect the value without keeping it.
//!
//! It is faster than `decode_reply`, which returns a list of reference-counted slices of the buffer. Updating the
//! reference counts and allocating the list takes longer than parsing the reply.

use super::{HEAD_BYTES, Status};
use crate::encoding::DecodeError;
use crate::limits::FRAME_BODY_BYTES_MAX;
use crate::message::frame::{HEADER_BYTES, Header, check_start, checksum};
use crate::message::opcode::Opcode;

/// A reply with exactly one value. Its checksum is not verified: see [`FoundValue::verify`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundValue<'a> {
    pub request_id: u32,
    /// The causal context, to be sent with the next write that is based on this value.
    pub context: &'a [u8],
    pub value: &'a [u8],
    frame: &'a [u8],
    crc: u32,
}

impl FoundValue<'_> {
    /// Verifies the frame's checksum. A client may skip this check only if it validates the value itself. That
    /// validation must show that the value is intact and belongs to the right request.
    ///
    /// # Errors
    /// The frame is damaged. The rest of the stream cannot be decoded.
    pub fn verify(&self) -> Result<(), DecodeError> {
        let computed = checksum(self.frame);
        if computed == self.crc { Ok(()) } else { Err(DecodeError::BadChecksum { found: self.crc, computed }) }
    }
}

/// Takes the first frame off `buffer` if it is a complete reply with exactly one value. Otherwise returns `None`, and
/// leaves the bytes for `next_frame` and `decode_reply`.
pub fn take_found_value<'a>(buffer: &mut &'a [u8]) -> Option<FoundValue<'a>> {
    check_start(buffer).ok()?;
    let (header, crc) = Header::read(buffer.first_chunk()?).ok()?;
    let body_bytes = header.body_bytes as usize;
    if header.known_opcode() != Ok(Opcode::DataReply) || FRAME_BODY_BYTES_MAX < body_bytes {
        return None;
    }
    let (frame, rest) = buffer.split_at_checked(HEADER_BYTES + body_bytes)?;
    let (head, content) = frame[HEADER_BYTES..].split_first_chunk::<HEAD_BYTES>()?;
    // Accept only a valid `Found` header: its second byte is reserved and must be 0, and its last byte is a boolean.
    if head[0] != Status::Found as u8 || head[1] != 0 || 1 < head[HEAD_BYTES - 1] {
        return None;
    }
    let (context_bytes, content) = split_length(content)?;
    let (1, content) = split_length(content)? else { return None };
    let (context, content) = content.split_at_checked(context_bytes)?;
    let (value_bytes, value) = split_length(content)?;
    if value.len() != value_bytes {
        return None;
    }
    *buffer = rest;
    Some(FoundValue { request_id: header.request_id, context, value, frame, crc })
}

fn split_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    Some((u32::from_le_bytes(*length) as usize, rest))
}
