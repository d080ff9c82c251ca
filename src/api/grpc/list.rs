//! The keys of a keyspace, page by page.

use std::pin::Pin;
use std::sync::Arc;

use axum::http::request::Parts;
use futures_lite::{Stream, stream};
use rondo_client::{Client, Error, KeysWanted, Options};
use rondo_protocol::access::Action as Right;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tonic::Status;

use super::messages::{KeysReply, KeysRequest};
use super::status::timeout_of;
use crate::api::{Problem, Rest};

pub(super) type Pages = Pin<Box<dyn Stream<Item = Result<KeysReply, Status>> + Send>>;

/// A list that is under way.
struct Listing {
    rest: Arc<Rest>,
    head: Arc<Parts>,
    client: Client,
    keyspace: String,
    /// The end of the whole call, if its client has set one.
    until: Option<Instant>,
    /// The next page; `None` after the last one.
    wanted: Option<KeysWanted>,
    /// Room for the page that is on its way.
    _room: Option<OwnedSemaphorePermit>,
}

pub(super) async fn list(rest: Arc<Rest>, head: Arc<Parts>, request: KeysRequest) -> Result<Pages, Problem> {
    let KeysRequest { keyspace, prefix, cursor } = request;
    let mut wanted = KeysWanted::new().prefix(prefix);
    if !cursor.is_empty() {
        wanted = wanted.cursor(cursor.parse().map_err(|error| Problem::bad_request(format!("cursor: {error}")))?);
    }
    let keyspace = if keyspace.is_empty() { "default".to_owned() } else { keyspace };
    let has_end = head.headers.contains_key("grpc-timeout");
    let until = has_end.then(|| timeout_of(&head.headers)).transpose()?.map(|time| Instant::now() + time);
    let client = rest.client(&head).await?;
    let listing = Listing { rest, head, client, keyspace, until, wanted: Some(wanted), _room: None };
    Ok(Box::pin(stream::unfold(listing, async |mut listing| {
        let wanted = listing.wanted.take()?;
        let page = listing.page(wanted).await.map_err(Status::from);
        Some((page, listing))
    })))
}

impl Listing {
    async fn page(&mut self, wanted: KeysWanted) -> Result<KeysReply, Problem> {
        let mut options = Options::new().keyspace(&self.keyspace);
        if let Some(until) = self.until {
            let left = until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
            options = options.timeout(left.ok_or_else(|| Problem::of_read(&Error::NotSent))?);
        }
        let page = self.client.keys(&wanted, &options).await.map_err(|error| {
            let problem = Problem::of_read(&error);
            self.rest.explain(problem, &self.head, Right::Read(self.keyspace.as_bytes()))
        })?;
        self._room = Some(self.rest.budget.room(page.keys.iter().map(|key| key.len()).sum()).await?);
        let cursor = page.next.map(|next| next.to_string()).unwrap_or_default();
        self.wanted = page.next.map(|next| wanted.cursor(next));
        Ok(KeysReply { keys: page.keys, cursor })
    }
}
