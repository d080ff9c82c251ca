//! Response bodies that count against the memory budget until their last byte is sent.
//!
//! HTTP/2 drops a body as soon as it has buffered the last chunk. Each chunk therefore also keeps the memory
//! reservation alive.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use axum::http::request::Parts;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

use super::budget::{ClientHold, Reservation};

/// An HTTP response body that is already complete in memory, split over several buffers.
struct Pieces {
    pieces: VecDeque<Bytes>,
    trailers: Option<HeaderMap>,
}

/// A response body, or a chunk of one, together with the memory reservation that it keeps alive.
struct Counted<T> {
    content: T,
    hold: Arc<ClientHold>,
}

/// Builds a response body from the chunks `pieces`. Their memory stays reserved in `space` until the body is sent.
pub(super) fn body_of(head: &Parts, space: Reservation, pieces: Vec<Bytes>, trailers: Option<HeaderMap>) -> Body {
    let hold = space.hold_for_client(head, pieces.iter().map(Bytes::len).sum());
    counted(Body::new(Pieces { pieces: pieces.into(), trailers }), hold)
}

/// Wraps one chunk of a streamed response, so that its memory stays reserved in `space` until the chunk is sent.
pub(super) fn piece_of(head: &Parts, space: Reservation, content: Bytes) -> Bytes {
    let hold = Arc::new(space.hold_for_client(head, content.len()));
    Bytes::from_owner(Counted { content, hold })
}

/// Wraps a response body, so that the memory reservation `hold` lasts until the body is sent or dropped.
pub(super) fn counted(content: Body, hold: ClientHold) -> Body {
    Body::new(Counted { content, hold: Arc::new(hold) })
}

/// Converts a buffer to `Bytes` and frees its spare capacity, which the memory budget would not count.
pub(super) fn exact(bytes: impl Into<Vec<u8>>) -> Bytes {
    bytes.into().into_boxed_slice().into()
}

impl AsRef<[u8]> for Counted<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

impl HttpBody for Counted<Body> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = Pin::new(&mut self.content).poll_frame(cx);
        frame.map_ok(|frame| {
            frame.map_data(|content| Bytes::from_owner(Counted { content, hold: Arc::clone(&self.hold) }))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.content.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.content.size_hint()
    }
}

impl HttpBody for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = self.pieces.pop_front().map(Frame::data).or_else(|| self.trailers.take().map(Frame::trailers));
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.pieces.iter().all(Bytes::is_empty) && self.trailers.is_none()
    }

    /// Reports the exact size of the body only if the body has no trailers. An exact size becomes a `Content-Length`
    /// header, and some proxies would then end the response before its trailers.
    fn size_hint(&self) -> SizeHint {
        match self.trailers {
            Some(_) => SizeHint::new(),
            None => SizeHint::with_exact(self.pieces.iter().map(|piece| piece.len() as u64).sum()),
        }
    }
}
