//! The frame around every message, between clients and nodes and between nodes.
//!
//! `u16 magic | u8 version | u8 opcode | u32 body bytes | u32 request id | u16 flags | u16 zero | u32 CRC32C`, then the
//! body.
//!
//! The checksum covers the first 16 bytes and the body. A frame is split off the read buffer without a copy. A new one
//! is written into the send buffer, and its length and checksum are filled in at the end.
//!
//! The codecs interpret the body. The owner of the connection handles invalid frames.

use core::sync::atomic::AtomicU32;

use bytes::{Buf, Bytes, BytesMut};

use super::{DecodeError, Opcode};
use crate::encoding::Field;
use rondo_checksum::{CACHED_BYTES_MAX, CACHED_BYTES_MIN, joined};

/// The size of a frame header in bytes.
pub const HEADER_BYTES: usize = 20;
/// The first two bytes of each frame, little-endian: `R`, `D`.
pub const MAGIC: u16 = 0x4452;
/// The version of the frame layout. `HELLO` is always sent in a frame of version 1.
pub const FRAME_VERSION: u8 = 1;
/// The number of header bytes that the checksum covers: all before the checksum field.
const COVERED_BYTES: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// The kind of message, as a raw number so that an unknown opcode can get an error reply without closing the
    /// connection.
    pub opcode: u8,
    pub body_bytes: u32,
    /// The request ID, chosen by the client and repeated in the reply. 0 between nodes.
    pub request_id: u32,
    /// Reserved: 0 in version 1.
    pub flags: u16,
}

/// A complete frame with a valid checksum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Frame {
    pub header: Header,
    /// The frame's body, as a slice of the read buffer.
    pub body: Bytes,
}

/// Splits the next complete frame off `buffer`; `None` if it has not arrived completely. No memory is reserved for the
/// claimed length.
///
/// # Errors
/// The bytes are not a frame, exceed `body_max` or are damaged. The rest of the stream cannot be decoded.
pub fn next_frame(buffer: &mut BytesMut, body_max: usize) -> Result<Option<Frame>, DecodeError> {
    check_start(buffer)?;
    let Some(head) = buffer.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let (header, crc) = Header::read(head)?;
    let body_bytes = header.body_bytes as usize;
    if body_bytes > body_max {
        return Err(DecodeError::TooLong { what: "frame body", found: body_bytes, max: body_max });
    }
    if buffer.len() < HEADER_BYTES + body_bytes {
        return Ok(None);
    }
    let mut whole = buffer.split_to(HEADER_BYTES + body_bytes).freeze();
    let computed = checksum(&whole);
    if computed != crc {
        return Err(DecodeError::BadChecksum { found: crc, computed });
    }
    whole.advance(HEADER_BYTES);
    Ok(Some(Frame { header, body: whole }))
}

/// The number of bytes still needed to complete the first frame in `buffer`, or to complete its header if that is
/// partial.
pub fn missing_bytes(buffer: &[u8]) -> usize {
    let Some(head) = buffer.first_chunk::<HEADER_BYTES>() else { return HEADER_BYTES - buffer.len() };
    let body_bytes = u32::from_le_bytes([head[4], head[5], head[6], head[7]]) as usize;
    (HEADER_BYTES + body_bytes).saturating_sub(buffer.len())
}

/// Checks magic and version as soon as they arrive, so that a stray HTTP client gets an error before it has sent a full
/// header.
pub(super) fn check_start(buffer: &[u8]) -> Result<(), DecodeError> {
    if let Some(magic) = buffer.first_chunk::<2>() {
        let found = u16::from_le_bytes(*magic);
        if found != MAGIC {
            return Err(DecodeError::BadMagic { found });
        }
    }
    match buffer.get(2) {
        Some(&found) if found != FRAME_VERSION => Err(DecodeError::BadVersion { found }),
        _ => Ok(()),
    }
}

impl Header {
    /// Decodes a header with valid magic and version. Also returns its checksum.
    #[inline]
    pub(super) fn read(head: &[u8; HEADER_BYTES]) -> Result<(Header, u32), DecodeError> {
        let [_, _, _, opcode, b0, b1, b2, b3, r0, r1, r2, r3, f0, f1, z0, z1, c0, c1, c2, c3] = *head;
        let zero = u16::from_le_bytes([z0, z1]);
        if zero != 0 {
            return Err(DecodeError::BadValue { what: "reserved header field", found: u64::from(zero) });
        }
        let header = Header {
            opcode,
            body_bytes: u32::from_le_bytes([b0, b1, b2, b3]),
            request_id: u32::from_le_bytes([r0, r1, r2, r3]),
            flags: u16::from_le_bytes([f0, f1]),
        };
        Ok((header, u32::from_le_bytes([c0, c1, c2, c3])))
    }

    /// Returns the frame's opcode, after checking that it is known and that no flags are set.
    ///
    /// # Errors
    /// The opcode is unknown, or a flag is set. Version 1 defines no flags.
    #[inline]
    pub fn known_opcode(&self) -> Result<Opcode, DecodeError> {
        if self.flags != 0 {
            return Err(DecodeError::BadValue { what: "flags", found: u64::from(self.flags) });
        }
        Opcode::from_number(self.opcode).ok_or(DecodeError::UnknownOpcode { found: self.opcode })
    }
}

/// The checksum of a whole frame (header and body).
#[inline]
pub(super) fn checksum(whole: &[u8]) -> u32 {
    rondo_checksum::crc32c_append(rondo_checksum::crc32c(&whole[..COVERED_BYTES]), &whole[HEADER_BYTES..])
}

/// The offset in the output buffer at which an unfinished frame starts.
#[derive(Debug)]
#[must_use = "a frame that is not finished has no length and no checksum"]
pub struct FrameStart {
    at: usize,
}

/// Appends a header to `out`. The caller appends the body and then calls [`FrameStart::finish`].
#[inline]
pub fn begin_frame(out: &mut Vec<u8>, opcode: Opcode, request_id: u32) -> FrameStart {
    let at = out.len();
    let mut head = [0; HEADER_BYTES];
    head[0..2].copy_from_slice(&MAGIC.to_le_bytes());
    head[2] = FRAME_VERSION;
    head[3] = opcode as u8;
    head[8..12].copy_from_slice(&request_id.to_le_bytes());
    out.extend_from_slice(&head);
    FrameStart { at }
}

/// Appends a frame with `body`.
pub fn append_frame(opcode: Opcode, request_id: u32, body: &impl Field, out: &mut Vec<u8>) {
    let frame = begin_frame(out, opcode, request_id);
    body.append(out);
    frame.finish(out);
}

impl FrameStart {
    /// Returns the number of body bytes appended to the frame so far.
    #[inline]
    pub fn body_bytes(&self, out: &[u8]) -> usize {
        out.len() - self.at - HEADER_BYTES
    }

    /// Fills in length and checksum. The frame ends at the end of `out`.
    #[inline]
    pub fn finish(self, out: &mut [u8]) {
        self.finish_with(out, checksum);
    }

    /// Like `finish`, but avoids checksumming the same value repeatedly. The frame must end with a value of
    /// `value_bytes` bytes. `value_checksum` caches that value's checksum, and is 0 until it is computed.
    pub(super) fn finish_with_value(self, out: &mut [u8], value_bytes: usize, value_checksum: &AtomicU32) {
        if !(CACHED_BYTES_MIN..=CACHED_BYTES_MAX).contains(&value_bytes) {
            return self.finish(out);
        }
        self.finish_with(out, |whole| {
            let (before, value) = whole.split_at(whole.len() - value_bytes);
            joined(checksum(before), value, value_checksum)
        });
    }

    #[inline]
    fn finish_with(self, out: &mut [u8], checksum: impl FnOnce(&[u8]) -> u32) {
        let body_bytes = self.body_bytes(out);
        let whole = &mut out[self.at..];
        let length = u32::try_from(body_bytes).expect("bodies are bounded far below 4 GiB by their encoders");
        whole[4..8].copy_from_slice(&length.to_le_bytes());
        let crc = checksum(whole);
        whole[COVERED_BYTES..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    }
}
