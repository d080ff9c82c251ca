//! Limits the memory for values in HTTP requests and answers.
//!
//! Bytes count when they arrive, not when they are announced, so a client that announces much and sends little takes little. They count
//! until they are dropped: an answer that its client reads slowly holds its share until it is sent, or until another request needs the
//! memory.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use bytes::{Bytes, BytesMut};
use rondo_shards::HTTP_BYTES_MAX;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::transfers::{Transfers, UnderWay};
use super::{Patience, Problem, RestTotals};
use crate::http_server::HangUp;
use crate::limits::{REST_LEFTOVER_BYTES_MAX, REST_LEFTOVER_WITHIN};

/// The free part of [`HTTP_BYTES_MAX`], and the transfers that hold the rest.
pub(super) struct Budget {
    room: Arc<Semaphore>,
    transfers: Transfers,
    patience: Patience,
    totals: Arc<RestTotals>,
}

/// The body of a request, as it comes.
pub(super) struct Incoming {
    body: Body,
    /// Reading has begun, which answers `Expect: 100-continue`.
    is_begun: bool,
}

/// Bytes that count against the budget until they are dropped.
struct Paid {
    bytes: Bytes,
    _room: OwnedSemaphorePermit,
    /// Set for answers.
    _under_way: Option<UnderWay>,
}

impl AsRef<[u8]> for Paid {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Budget {
    /// All of it is free.
    pub(super) fn new(patience: Patience, totals: Arc<RestTotals>) -> Budget {
        let (room, transfers) = (Arc::new(Semaphore::new(HTTP_BYTES_MAX)), Transfers::default());
        Budget { room, transfers, patience, totals }
    }

    /// The whole body of a request, if it has at most `bytes_max` and comes in time.
    pub(super) async fn read(&self, head: &Parts, body: &mut Incoming, bytes_max: usize) -> Result<Bytes, Problem> {
        let too_large = || {
            let detail = format!("the body has more than {bytes_max} bytes");
            Problem::bad(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail)
        };
        // Refused before the body is read, so that a client that sent `Expect: 100-continue` need not send it.
        let announced =
            head.headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
        if announced.is_some_and(|announced| announced > bytes_max as u64) {
            return Err(too_large());
        }
        let mut room = self.room(0).await?;
        let mut whole = BytesMut::new();
        let under_way = self.transfers.begin(client_of(head), 0);
        let read = async {
            while let Some(data) = body.next_data().await {
                let data = data.map_err(|_| Problem::bad_request("the body ended too early, or is no proper HTTP"))?;
                if bytes_max < whole.len() + data.len() {
                    return Err(too_large());
                }
                room.merge(self.room(data.len()).await?);
                under_way.grow(data.len());
                whole.extend_from_slice(&data);
            }
            Ok(())
        };
        let in_time = timeout(self.patience.body, read).await;
        in_time.unwrap_or_else(|_| {
            let detail = format!("the body did not come within {:?}", self.patience.body);
            Err(Problem::bad(StatusCode::REQUEST_TIMEOUT, "too_slow", detail))
        })?;
        Ok(Bytes::from_owner(Paid { bytes: whole.freeze(), _room: room, _under_way: None }))
    }

    /// The same bytes as an answer to `head`, counted until the client has taken them.
    pub(super) async fn answer(&self, head: &Parts, bytes: impl Into<Bytes>) -> Result<Body, Problem> {
        let bytes = bytes.into();
        Ok(self.answer_in(self.room(bytes.len()).await?, head, bytes))
    }

    /// The same in room that there is already.
    pub(super) fn answer_in(&self, room: OwnedSemaphorePermit, head: &Parts, bytes: impl Into<Bytes>) -> Body {
        let under_way = self.transfers.begin(client_of(head), room.num_permits());
        Body::from(Bytes::from_owner(Paid { bytes: bytes.into(), _room: room, _under_way: Some(under_way) }))
    }

    /// Room for that many bytes, until it is dropped.
    pub(super) async fn room(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Problem> {
        if let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes as u32) {
            return Ok(room);
        }
        let busy = || Problem::busy(format!("values of {HTTP_BYTES_MAX} bytes are on their way here already"));
        let gone = self.transfers.make_room(bytes, self.patience.in_need).ok_or_else(busy)?;
        self.totals.evicted.fetch_add(gone, Ordering::Relaxed);
        // Their bytes are dropped with their connections, at once.
        Arc::clone(&self.room).acquire_many_owned(bytes as u32).await.map_err(|_| busy())
    }
}

/// Closes the connection of the request. Requests of tests have none.
fn client_of(head: &Parts) -> HangUp {
    head.extensions.get().cloned().unwrap_or_default()
}

impl Incoming {
    pub(super) fn new(body: Body) -> Incoming {
        Incoming { body, is_begun: false }
    }

    /// The next piece; `None` at the end. Trailers are passed over.
    async fn next_data(&mut self) -> Option<Result<Bytes, axum::Error>> {
        self.is_begun = true;
        loop {
            match poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await? {
                Ok(frame) => {
                    if let Ok(data) = frame.into_data() {
                        return Some(Ok(data));
                    }
                }
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// Takes what is left of a request that was answered without it, up to a point: many clients look for an answer only when
    /// they have said all, and lose it when the connection ends before.
    pub(super) async fn throw_away(mut self, headers: &HeaderMap) {
        // Who asked whether to go on is told by the answer that he need not.
        if self.body.is_end_stream() || !self.is_begun && headers.contains_key(header::EXPECT) {
            return;
        }
        let leftover = async {
            let mut bytes = 0;
            while let Some(Ok(data)) = self.next_data().await {
                bytes += data.len();
                if REST_LEFTOVER_BYTES_MAX < bytes {
                    break;
                }
            }
        };
        // Either way the answer follows.
        let _ = timeout(REST_LEFTOVER_WITHIN, leftover).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;
    use axum::response::IntoResponse;

    #[tokio::test]
    async fn what_is_held_takes_room_until_it_is_dropped() {
        let budget = Budget::new(Patience::default(), Arc::default());
        let (head, ()) = Request::new(()).into_parts();
        let read = async |body: &'static str, bytes_max| {
            let read = budget.read(&head, &mut Incoming::new(Body::from(body)), bytes_max).await;
            read.map_err(|problem| problem.into_response().status())
        };
        let held = budget.answer(&head, vec![0; HTTP_BYTES_MAX - 2]).await;
        assert_eq!(read("abc", 10).await, Err(StatusCode::TOO_MANY_REQUESTS));
        assert_eq!(read("ab", 10).await.as_deref(), Ok(&b"ab"[..]));
        drop(held);
        assert_eq!(read("abc", 10).await.as_deref(), Ok(&b"abc"[..]));
        assert_eq!(read("abc", 2).await, Err(StatusCode::PAYLOAD_TOO_LARGE));
        assert_eq!(budget.room.available_permits(), HTTP_BYTES_MAX);
    }
}
