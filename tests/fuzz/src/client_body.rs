//! Fuzzes the decoding of client requests.

use bytes::Bytes;
use rondo_protocol::standby::StandbyRequest;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::DataRequest;
use rondo_protocol::wire::{
    BatchRequest, ClientMessage, Decoded, HEADER_BYTES, Header, decode_client, encode_batch, encode_data, encode_keys,
};

/// Decodes a client request (an opcode, then a body) and checks that it encodes to the same bytes.
pub fn client_body(input: &[u8]) {
    let Some((&opcode, body)) = input.split_first() else { return };
    let header = Header { opcode, body_bytes: body.len() as u32, request_id: 1, flags: 0 };
    let Ok(Decoded::Message(message)) = decode_client(header, Bytes::copy_from_slice(body)) else { return };
    let mut out = Vec::new();
    match message {
        ClientMessage::Data(request) => {
            encode_data(1, request.options(), &request, &mut out).expect("it came in a frame")
        }
        ClientMessage::Batch(BatchRequest { kind, options, items }) => {
            let Ok(items) = items.into_iter().collect::<Result<Vec<DataRequest>, Refusal>>() else { return };
            encode_batch(1, kind, &options, &items, &mut out).expect("it came in a frame");
        }
        ClientMessage::Keys(query) => encode_keys(1, &query.options, &query, &mut out),
        ClientMessage::Changes(query) => query.encode(1, &mut out),
        // Reserved bits are not kept, so only the meaning survives.
        ClientMessage::Standby(body) => {
            let Ok(request) = StandbyRequest::decode(body) else { return };
            request.encode(1, &mut out);
            let again = StandbyRequest::decode(out[HEADER_BYTES..].to_vec().into());
            return assert_eq!(again, Ok(request));
        }
        ClientMessage::Hello(_) | ClientMessage::Ping { .. } | ClientMessage::Topology => return,
    }
    assert_eq!(&out[HEADER_BYTES..], body);
}
