//! The gRPC message framing. Each message is preceded by a compression flag and its length, and a response ends with
//! HTTP trailers.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use prost::Message;
use tonic::Status;

use crate::api::{Incoming, Problem, Rest};

pub(super) const PREFIX_BYTES: usize = 5;

/// Receives the single message of a gRPC call, and returns it with its length prefix. The message can have at most
/// `bytes_max` bytes. It counts against the memory budget until its last slice is dropped.
pub(super) async fn receive(rest: &Rest, head: &Parts, mut body: Incoming, bytes_max: usize) -> Result<Bytes, Problem> {
    let framed = body.read_announced(rest, head, PREFIX_BYTES + bytes_max, announced).await?.into_bytes();
    check(&framed)?;
    Ok(framed)
}

/// Decodes a protobuf message returned by [`receive`]. Its `bytes` fields share the buffer of `framed` instead of being
/// copied.
pub(super) fn decode<M: Message + Default>(framed: &Bytes) -> Result<M, Problem> {
    M::decode(framed.slice(PREFIX_BYTES..)).map_err(|error| Problem::bad_request(error.to_string()))
}

pub(super) fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut framed = Vec::with_capacity(PREFIX_BYTES + length);
    framed.extend_from_slice(&prefix(length));
    message.encode(&mut framed).expect("a vector takes all");
    framed.into()
}

pub(super) fn prefix(length: usize) -> [u8; PREFIX_BYTES] {
    let [a, b, c, d] = u32::try_from(length).expect("the budget is far smaller").to_be_bytes();
    [0, a, b, c, d]
}

/// Builds the HTTP trailers that end a gRPC response with `status`.
pub(super) fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers).expect("tonic encodes the text for a header");
    trailers
}

/// Wraps a body of messages and trailers in a gRPC response.
pub(super) fn response(body: Body) -> Response {
    ([(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))], body).into_response()
}

/// Returns the length of the first gRPC message in `beginning`, including its length prefix. Returns `None` until the
/// whole prefix has arrived.
fn announced(beginning: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *beginning.first_chunk::<PREFIX_BYTES>()?;
    Some(PREFIX_BYTES + u32::from_be_bytes(length) as usize)
}

fn check(framed: &[u8]) -> Result<(), Problem> {
    match framed.first() {
        Some(0) if announced(framed) == Some(framed.len()) => Ok(()),
        Some(1) => Err(Problem::unimplemented("compressed messages are not supported: switch compression off")),
        _ => Err(Problem::bad_request("the body is not exactly one gRPC message")),
    }
}

impl Problem {
    pub(super) fn unimplemented(detail: impl Into<String>) -> Problem {
        Problem::bad(StatusCode::NOT_IMPLEMENTED, "unimplemented", detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    #[test]
    fn a_body_is_exactly_one_plain_message() {
        let framed = encode(&"text".to_owned());
        assert_eq!(check(&framed).and_then(|()| decode::<String>(&framed)).expect("it is whole"), "text");
        let code = |body: &[u8]| check(body).expect_err("it is not one message").code();
        for length in 0..framed.len() {
            assert_eq!(code(&framed[..length]), Code::InvalidArgument);
        }
        assert_eq!(code(&framed.repeat(2)), Code::InvalidArgument);
        assert_eq!(code(&[2, 0, 0, 0, 0]), Code::InvalidArgument);
        assert_eq!(code(&[1, 0, 0, 0, 0]), Code::Unimplemented);
    }
}
