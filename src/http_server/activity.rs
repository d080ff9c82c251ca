//! Tracks the requests of one connection, so that the port can tell whether the connection is idle.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Instant;

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

#[derive(Debug)]
pub(super) struct ConnectionActivity(Mutex<Counts>);

#[derive(Debug)]
struct Counts {
    begun: usize,
    /// The requests that have no response yet.
    unanswered: usize,
    /// The requests whose response has not ended. That of a stream lasts long.
    open: usize,
    /// When the connection was accepted, or its last response ended.
    used_at: Instant,
}

/// A guard that counts a request as in progress.
pub(super) struct OpenRequest {
    activity: Arc<ConnectionActivity>,
    is_answered: bool,
}

/// The body of a response, which keeps its request in progress.
pub(super) struct ResponseBody {
    body: Body,
    _request: OpenRequest,
}

impl ConnectionActivity {
    pub(super) fn new(accepted: Instant) -> ConnectionActivity {
        ConnectionActivity(Mutex::new(Counts { begun: 0, unanswered: 0, open: 0, used_at: accepted }))
    }

    pub(super) fn begin(self: &Arc<ConnectionActivity>) -> OpenRequest {
        let mut counts = self.lock();
        counts.begun += 1;
        counts.unanswered += 1;
        counts.open += 1;
        OpenRequest { activity: Arc::clone(self), is_answered: false }
    }

    pub(super) fn begun(&self) -> usize {
        self.lock().begun
    }

    /// True if each request has at least the head of its response.
    pub(super) fn has_answered_all(&self) -> bool {
        self.lock().unanswered == 0
    }

    /// `None` while a request is in progress.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        let counts = self.lock();
        (counts.open == 0).then_some(counts.used_at)
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenRequest {
    pub(super) fn answer(mut self, body: Body) -> ResponseBody {
        self.activity.lock().unanswered -= 1;
        self.is_answered = true;
        ResponseBody { body, _request: self }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut counts = self.activity.lock();
        counts.unanswered -= usize::from(!self.is_answered);
        counts.open -= 1;
        counts.used_at = Instant::now();
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
