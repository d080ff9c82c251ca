//! Fuzzes the client's decoding of replies.

use bytes::Bytes;
use rondo_protocol::wire::{ClientReply, DataAnswer, HEADER_BYTES, Header, decode_reply};

/// Decodes a reply (an opcode, then a body) and checks that the decoded data is no larger than the body.
pub fn reply_body(input: &[u8]) {
    let Some((&opcode, body)) = input.split_first() else { return };
    let header = Header { opcode, body_bytes: body.len() as u32, request_id: 1, flags: 0 };
    match decode_reply(header, Bytes::copy_from_slice(body)) {
        Ok(ClientReply::Data(answer)) => assert!(bytes_of(&answer) <= body.len()),
        Ok(ClientReply::Batch(answers)) => assert!(answers.iter().map(bytes_of).sum::<usize>() <= body.len()),
        Ok(ClientReply::Keys(page)) => assert!(page.keys.iter().map(Bytes::len).sum::<usize>() <= body.len()),
        Ok(ClientReply::Watched(watched)) => assert!(bytes_of(&watched.answer) <= body.len()),
        Ok(ClientReply::Changes(reply)) => {
            let mut out = Vec::new();
            reply.encode(1, &mut out);
            assert_eq!(&out[HEADER_BYTES..], body);
        }
        Ok(ClientReply::Hello(hello)) => {
            let _ = hello.topology.ring();
        }
        Ok(ClientReply::Topology(topology)) => {
            let _ = topology.ring();
        }
        Ok(ClientReply::Pong { .. } | ClientReply::Error(_)) | Err(_) => {}
    }
}

fn bytes_of(answer: &DataAnswer) -> usize {
    match answer {
        DataAnswer::Found { context, values, .. } => context.len() + values.iter().map(Bytes::len).sum::<usize>(),
        DataAnswer::NotFound { context, .. } | DataAnswer::Stored { context, .. } => context.len(),
        DataAnswer::Changed { context, sum: value, .. } | DataAnswer::Conflict { context, value, .. } => {
            context.len() + value.as_ref().map_or(0, Bytes::len)
        }
        DataAnswer::Refused { .. } | DataAnswer::Unknown { .. } => 0,
    }
}
