//! The streaming call that lists the keys of a keyspace, page by page.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use futures_lite::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use rondo_client::{BadInput, Client, Error, Keys, KeysWanted, Options};
use rondo_protocol::access::GuardedAction;
use rondo_protocol::limits::{KEY_BYTES_MAX, REQUEST_TIMEOUT_DEFAULT};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::framing;
use super::messages::{KeysReply, KeysRequest};
use super::status::timeout_of;
use super::steps::keyspace_of;
use crate::api::bulk_pauses::{BulkPauses, is_busy};
use crate::api::execution::Execution;
use crate::api::outgoing::piece_of;
use crate::api::{Problem, Rest};

/// A listing in progress.
struct Listing {
    rest: Arc<Rest>,
    head: Parts,
    client: Client,
    keyspace: String,
    /// The deadline of the whole call, if the client has set one.
    until: Option<Instant>,
    /// The request for the next page, or `None` after the last page.
    wanted: Option<KeysWanted>,
}

pub(super) async fn list(rest: &Arc<Rest>, head: &Parts, message: Bytes) -> Result<Response, Problem> {
    let (keyspace, wanted) = decode(message)?;
    let has_end = head.headers.contains_key("grpc-timeout");
    let until = has_end.then(|| timeout_of(&head.headers)).transpose()?.map(|time| Instant::now() + time);
    let client = rest.client(head).await?;
    let mut listing =
        Box::new(Listing { rest: Arc::clone(rest), head: head.clone(), client, keyspace, until, wanted: None });
    // Fetch the first page before sending the response headers, because gRPC clients retry only calls that fail before
    // the headers.
    let first = listing.page(wanted).await?;
    let others = stream::unfold(Some(listing), |listing| async move {
        let mut listing = listing?;
        let status = match listing.wanted.take() {
            None => Status::ok(""),
            Some(_) if listing.rest.is_stopping() => Problem::stopping().into(),
            Some(wanted) => match listing.page(wanted).await {
                Ok(page) => return Some((Frame::data(page), Some(listing))),
                Err(problem) => problem.into(),
            },
        };
        Some((Frame::trailers(framing::trailers(&status)), None))
    });
    let frames = stream::once(Frame::data(first)).chain(others).map(Ok::<_, Infallible>);
    Ok(framing::response(Body::new(StreamBody::new(frames))))
}

/// Decodes a request to list keys. Returns the keyspace name and the parameters for the first page. Neither can be
/// larger than a key, so a long-running listing does not keep a large `message` in memory.
fn decode(message: Bytes) -> Result<(String, KeysWanted), Problem> {
    let KeysRequest { keyspace, prefix, cursor } = framing::decode(&message)?;
    if KEY_BYTES_MAX < prefix.len() {
        return Err(Problem::of_read(&Error::BadInput(BadInput::Key { bytes: prefix.len() })));
    }
    let mut wanted = KeysWanted::new().prefix(prefix);
    if !cursor.is_empty() {
        wanted = wanted.cursor(cursor.parse().map_err(|error| Problem::bad_request(format!("cursor: {error}")))?);
    }
    Ok((keyspace_of(keyspace)?, wanted))
}

impl Listing {
    /// Fetches and encodes one page of keys. The page counts against the memory budget until it is sent.
    async fn page(&mut self, wanted: KeysWanted) -> Result<Bytes, Problem> {
        let until = self.until.unwrap_or_else(|| Instant::now() + REQUEST_TIMEOUT_DEFAULT);
        let mut execution =
            Execution { client: self.client.clone(), space: self.rest.budget.reservation(), until, origin: None };
        let encode = |Keys { keys, next, .. }| {
            let cursor = next.map(|next| next.to_string()).unwrap_or_default();
            (framing::encode(&KeysReply { keys, cursor }), next)
        };
        let (options, mut pauses) = (Options::new().keyspace(&self.keyspace), BulkPauses::new(until));
        let mut page = execution.list(&wanted, &options, encode).await;
        while is_busy(&page)
            && let Some(pause) = pauses.take(Instant::now())
        {
            sleep(pause).await;
            page = execution.list(&wanted, &options, encode).await;
        }
        let right = GuardedAction::Read(self.keyspace.as_bytes());
        let (page, next) = page.map_err(|error| self.rest.explain(Problem::of_read(&error), &self.head, right))?;
        self.wanted = next.map(|next| wanted.cursor(next));
        Ok(piece_of(&self.head, execution.space, page))
    }
}
