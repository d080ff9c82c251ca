//! Fuzzes the decoding of peer messages.

use bytes::Bytes;
use rondo_protocol::deadline::RemoteClock;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::{HEADER_BYTES, Header, PeerFrame, PeerVersion, decode_peer, encode_envelope};

/// The position of the deadline in a forwarded request: after stamp, ticket, kind and half of the options.
const FORWARD_DEADLINE: core::ops::Range<usize> = 37..41;

/// Decodes a peer message (an opcode, then a body) and checks that it encodes to the same bytes.
pub fn peer_body(input: &[u8]) {
    let Some((&opcode, body)) = input.split_first() else { return };
    let header = Header { opcode, body_bytes: body.len() as u32, request_id: 0, flags: 0 };
    for version in PeerVersion::ALL {
        if let Ok(PeerFrame::Message(stamp, message)) = decode_peer(version, header, Bytes::copy_from_slice(body)) {
            let mut out = Vec::new();
            encode_envelope(version, stamp, &RemoteClock::default(), &message, &mut out);
            let mut body = body.to_vec();
            if let PeerMessage::Forward { .. } = message {
                // The peer's clock is unknown here, so the encoder writes no deadline.
                body[FORWARD_DEADLINE].fill(0);
            }
            assert_eq!(&out[HEADER_BYTES..], body);
        }
    }
}
