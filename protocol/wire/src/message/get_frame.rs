//! Parses a get request in place in the receive buffer.
//!
//! Most gets are answered immediately from memory, so their frames need not be split off the buffer. All other frames,
//! including incomplete and damaged ones, are left to [`super::next_frame`] and [`super::decode_client`].

use super::Opcode;
use super::frame::{FRAME_VERSION, HEADER_BYTES, Header, MAGIC, checksum};
use super::request::{Level, QuorumKind, RequestOptions};
use crate::deadline::Deadline;
use crate::ring::KeyRef;

/// A valid get request, parsed in place in the receive buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GetFrame<'a> {
    pub request_id: u32,
    pub options: RequestOptions,
    pub key: KeyRef<'a>,
    /// The size of the whole frame in bytes.
    pub bytes: usize,
}

const START: [u8; 4] = [MAGIC.to_le_bytes()[0], MAGIC.to_le_bytes()[1], FRAME_VERSION, Opcode::Get as u8];

impl<'a> GetFrame<'a> {
    /// False if `buffer` certainly does not begin with a get.
    #[inline]
    pub fn may_begin(buffer: &[u8]) -> bool {
        buffer.starts_with(&START)
    }

    /// Parses the get request at the front of `buffer`. `None` if the first frame is incomplete or anything but a valid
    /// get.
    #[inline]
    pub fn read(buffer: &'a [u8]) -> Option<GetFrame<'a>> {
        let head = buffer.first_chunk::<HEADER_BYTES>()?;
        if head[..START.len()] != START {
            return None;
        }
        let (header, crc) = Header::read(head).ok()?;
        let bytes = HEADER_BYTES + header.body_bytes as usize;
        let whole = buffer.get(..bytes)?;
        // The pattern requires two zero bytes: the time-to-live flag, which a get never sets, and a reserved byte. The
        // header's flags must be 0 too, because none are defined.
        let [level, quorum, 0, 0, d0, d1, d2, d3, k0, k1, k2, k3, routed @ ..] = &whole[HEADER_BYTES..] else {
            return None;
        };
        if header.flags != 0
            || u32::from_le_bytes([*k0, *k1, *k2, *k3]) as usize != routed.len()
            || checksum(whole) != crc
        {
            return None;
        }
        let options = RequestOptions {
            level: Level::from_code(*level)?,
            quorum: QuorumKind::from_number(*quorum)?,
            deadline: Deadline(u32::from_le_bytes([*d0, *d1, *d2, *d3])),
            ttl: None,
            is_ttl_absolute: false,
            is_backdated: false,
            takes_any_copy: false,
        };
        Some(GetFrame { request_id: header.request_id, options, key: KeyRef::from_routed(routed)?, bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::FRAME_BODY_BYTES_MAX;
    use crate::message::request::DataRequest;
    use crate::message::{ClientMessage, Decoded, decode_client, encode_data, next_frame};
    use crate::ring::ObjectKey;
    use bytes::BytesMut;

    fn frame(key: &[u8], options: RequestOptions) -> Vec<u8> {
        let mut frame = Vec::new();
        let get = DataRequest::Get { key: ObjectKey::new(b"carts", key).expect("a key"), options };
        encode_data(7, &options, &get, &mut frame).expect("it fits");
        frame
    }

    /// The result of the general decoder for these bytes.
    fn decoded(bytes: &[u8]) -> Option<(u32, DataRequest)> {
        let frame = next_frame(&mut BytesMut::from(bytes), FRAME_BODY_BYTES_MAX).ok()??;
        match decode_client(frame.header, frame.body) {
            Ok(Decoded::Message(ClientMessage::Data(request))) => Some((frame.header.request_id, request)),
            _ => None,
        }
    }

    #[test]
    fn a_get_is_read_as_the_general_decoder_reads_it_and_nothing_else_is() {
        for level in [Level::Default, Level::One, Level::Quorum, Level::All, Level::Count(2)] {
            for quorum in [QuorumKind::Default, QuorumKind::Strict, QuorumKind::Sloppy] {
                let options = RequestOptions { level, quorum, deadline: Deadline(77), ..RequestOptions::default() };
                let mut bytes = frame(b"a key", options);
                let length = bytes.len();
                bytes.extend_from_slice(b"the next frame");
                let get = GetFrame::read(&bytes).expect("a get");
                let (request_id, DataRequest::Get { key, options }) = decoded(&bytes).expect("a get") else {
                    panic!("another request")
                };
                assert_eq!((get.request_id, get.options, get.bytes), (request_id, options, length));
                assert_eq!(get.key, key.borrowed());
                assert!((0..length).all(|end| GetFrame::read(&bytes[..end]).is_none()), "it is not complete");
            }
        }
    }

    #[test]
    fn whatever_is_read_from_a_changed_frame_the_general_decoder_reads_too() {
        let whole = frame(b"k", RequestOptions::default());
        for place in 0..whole.len() {
            for change in 1..=255 {
                let mut bytes = whole.clone();
                bytes[place] ^= change;
                // With the right checksum, so that the other checks are reached.
                let crc = checksum(&bytes);
                bytes[16..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
                let Some(get) = GetFrame::read(&bytes) else { continue };
                let Some((request_id, DataRequest::Get { key, options })) = decoded(&bytes) else {
                    panic!("byte {place} ^ {change}: only this reader takes it")
                };
                assert_eq!((get.request_id, get.options, get.key), (request_id, options, key.borrowed()));
            }
            let mut damaged = whole.clone();
            damaged[place] ^= 1;
            assert_eq!(GetFrame::read(&damaged), None, "byte {place}");
        }
    }
}
