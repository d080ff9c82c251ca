//! Receives the body of a request, within memory and time limits.
//!
//! Bytes count against the memory budget when they arrive, not when their length is announced. A client therefore
//! cannot tie up memory by announcing a large body.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, HttpBody};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};

use super::transfers::Pool;
use super::{Problem, Rest};
use crate::limits::{
    API_REQUEST_BYTES, API_SMALL_BODY_BYTES, HTTP_STOP_GRACE, REST_LEFTOVER_BYTES_MAX, REST_LEFTOVER_WITHIN,
};

/// The body of a request, as it arrives.
pub(super) struct Incoming {
    body: Body,
    /// True once the server has started to read the request body. The first read also sends `100 Continue` to a client
    /// that asked for it with `Expect: 100-continue`.
    is_begun: bool,
}

/// A fully received request body. It counts against the memory budget until its semaphore permit, the field `counted`,
/// is dropped.
pub(super) struct Received {
    pub(super) bytes: Vec<u8>,
    pub(super) counted: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Received {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Received {
    /// Converts the request body into `Bytes`. They count against the port's memory budget until the last slice of them
    /// is dropped.
    pub(super) fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl Incoming {
    pub(super) fn new(body: Body) -> Incoming {
        Incoming { body, is_begun: false }
    }

    /// Reads the whole body. Fails if it exceeds `bytes_max` or does not arrive in time.
    pub(super) async fn read(&mut self, rest: &Rest, head: &Parts, bytes_max: usize) -> Result<Received, Problem> {
        let length = head.headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        self.read_announced(rest, head, bytes_max, |_| length).await
    }

    /// Reads the whole request body. Fails if it exceeds `bytes_max` bytes or arrives too slowly.
    ///
    /// The callback `announced` lets an oversized body be refused early. It receives the bytes read so far, and returns
    /// the body's total length if that is already known.
    pub(super) async fn read_announced(
        &mut self,
        rest: &Rest,
        head: &Parts,
        bytes_max: usize,
        announced: impl Fn(&[u8]) -> Option<usize>,
    ) -> Result<Received, Problem> {
        let _request = rest.budget.transfer(head, Pool::Requests, API_REQUEST_BYTES);
        let transfer = rest.budget.transfer(head, Pool::Values, 0);
        let read = async {
            let (mut bytes, mut counted) = (Vec::new(), rest.budget.no_values());
            loop {
                // Check the announced length even before the first read, so that a client that sent `Expect:
                // 100-continue` is refused before it sends the body.
                let expected = announced(&bytes);
                if expected.is_some_and(|expected| bytes_max < expected) {
                    return Err(too_large(bytes_max));
                }
                let Some(data) = self.next_data().await else { return Ok(Received { bytes, counted }) };
                let data =
                    data.map_err(|_| Problem::bad_request("the request body ended too early, or is not valid HTTP"))?;
                let needed = bytes.len() + data.len();
                if bytes_max < needed {
                    return Err(too_large(bytes_max));
                }
                if bytes.capacity() < needed {
                    let most = expected.filter(|expected| needed <= *expected).unwrap_or(bytes_max);
                    let capacity = (2 * bytes.capacity()).clamp(needed, most);
                    let more = capacity.saturating_sub(API_SMALL_BODY_BYTES + counted.num_permits());
                    counted.merge(rest.budget.take(Pool::Values, more).await?);
                    transfer.grow(more);
                    bytes.reserve_exact(capacity - bytes.len());
                }
                bytes.extend_from_slice(&data);
            }
        };
        let stopped = async {
            rest.stopping().await;
            sleep(HTTP_STOP_GRACE).await;
        };
        tokio::select! {
            biased;
            received = read => received,
            () = sleep(rest.patience.body) => {
                let detail = format!("the request body was not received within {:?}", rest.patience.body);
                Err(Problem::bad(StatusCode::REQUEST_TIMEOUT, "too_slow", detail))
            }
            () = stopped => Err(Problem::stopping()),
        }
    }

    /// Returns the next chunk of the body, or `None` at its end. Skips trailers.
    pub(super) async fn next_data(&mut self) -> Option<Result<Bytes, axum::Error>> {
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

    /// Reads and discards the rest of the request body, up to a limit. Many clients read the response only after
    /// sending the whole request, and lose it if the connection closes earlier.
    pub(super) async fn discard(&mut self, headers: &HeaderMap) {
        // Do not drain the body if the client is still waiting for `100 Continue`. The final response tells it not to
        // send the body at all.
        let is_awaited = !self.body.is_end_stream() && (self.is_begun || !headers.contains_key(header::EXPECT));
        if is_awaited {
            let leftover = async {
                let mut bytes = 0;
                while bytes <= REST_LEFTOVER_BYTES_MAX
                    && let Some(Ok(data)) = self.next_data().await
                {
                    bytes += data.len();
                }
            };
            // Ignore a timeout while draining the body, because the response is sent either way.
            let _ = timeout(REST_LEFTOVER_WITHIN, leftover).await;
        }
        self.body = Body::empty();
    }
}

fn too_large(bytes_max: usize) -> Problem {
    Problem::bad(
        StatusCode::PAYLOAD_TOO_LARGE,
        "too_large",
        format!("the request body has more than {bytes_max} bytes"),
    )
}
