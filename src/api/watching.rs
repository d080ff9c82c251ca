//! Runs watches and change feeds for REST and gRPC, within a shared memory limit.
//!
//! The node gets the events through an embedded instance of the Rust client library. That client logs in as the
//! request's user, and connects to the cluster's members like any other client. Each response stream has its own watch
//! or feed in the client, called a *follower*.
//!
//! Each stream runs in its own async task. `follower_memory` decides when a stream that is not read ends.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use futures_lite::{Stream, stream};
use rondo_client::{Client, Error, Feed, FeedCursor, FeedEvent, FeedWanted, Get, Options, Watch, WatchEvent};
use rondo_protocol::access::GuardedAction;
use rondo_protocol::limits::{WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::Instant;

use super::execution::EncodedSize;
use super::outgoing::piece_of;
use super::{Problem, Rest};
use crate::limits::{
    API_FEED_BYTES, API_FEED_SHARD_BYTES, API_WATCH_BYTES, API_WATCH_KEY_BYTES, API_WATCH_READ_WITHIN, API_WRITE_BYTES,
};

/// Selects what a watch stream follows: a list of keys, or a feed of the changes under a key prefix.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Followed {
    Keys(Vec<Bytes>),
    Feed {
        wanted: FeedWanted,
        /// Whether [`Update::Listing`] is sent. A consumer must ask for it, because others do not expect it.
        resumes_listing: bool,
    },
}

/// An event of a watch or of a feed.
pub(super) enum Update {
    Key(Bytes, Get),
    Reset,
    /// A cursor within a listing.
    Listing(FeedCursor),
    Loaded(FeedCursor),
    /// A progress notification. For a change feed, it holds the cursor from which the client can resume. For a watch of
    /// specific keys, it holds `None`.
    Progress(Option<FeedCursor>),
    /// Updates are delayed because too many nodes are failing. The stream stays open.
    Stalled(Problem),
}

/// A watch or a feed in progress.
pub(super) struct Subscription {
    rest: Arc<Rest>,
    head: Parts,
    keyspace: Vec<u8>,
    source: UpdateSource,
    _memory: OwnedSemaphorePermit,
}

enum UpdateSource {
    Keys(Box<Watch>),
    Feed { feed: Box<Feed>, resumes_listing: bool },
}

impl Followed {
    /// Estimates the memory, in bytes, that this watch or feed needs, excluding values.
    fn bytes(&self, client: &Client) -> Result<usize, Problem> {
        let Followed::Keys(keys) = self else {
            let routing = client.routing();
            let shards = routing.nodes().iter().map(|node| node.shards.map_or(1, |shards| usize::from(shards.get())));
            return Ok(API_FEED_BYTES + API_FEED_SHARD_BYTES * shards.sum::<usize>());
        };
        let key_bytes: usize = keys.iter().map(Bytes::len).sum();
        if WATCH_KEYS_MAX < keys.len() || WATCH_KEYS_BYTES_MAX < key_bytes {
            return Err(Problem::bad_request(
                "a watch is limited to 1024 keys and 256 KiB of keys in total: watch a prefix instead",
            ));
        }
        // Estimate the watch's memory. The key bytes count several times, because the request to each replica holds its
        // own copy of the keys.
        Ok(API_WATCH_BYTES + API_WATCH_KEY_BYTES * keys.len() + 8 * key_bytes)
    }
}

impl Subscription {
    pub(super) async fn begin(
        rest: &Arc<Rest>,
        head: &Parts,
        keyspace: &[u8],
        followed: Followed,
    ) -> Result<Subscription, Problem> {
        let (client, memory) = (rest.client(head).await?, &rest.followers);
        let full = || Problem::busy("the node has reached its limit of REST and gRPC watches; try another node");
        let permit = memory.reserve(followed.bytes(&client)?).ok_or_else(full)?;
        let (options, values) = (Options::new().keyspace(keyspace), Arc::clone(&memory.values));
        let source = match followed {
            Followed::Keys(keys) => UpdateSource::Keys(Box::new(client.watch(keys, &options).share_memory(values))),
            Followed::Feed { wanted, resumes_listing } => {
                let feed = Box::new(client.feed(&wanted.memory(API_FEED_BYTES), &options).share_memory(values));
                UpdateSource::Feed { feed, resumes_listing }
            }
        };
        Ok(Subscription {
            rest: Arc::clone(rest),
            head: head.clone(),
            keyspace: keyspace.to_vec(),
            source,
            _memory: permit,
        })
    }

    /// Sets the long-poll timeout, that is, how long a replica waits for a watched key to change. It applies to later
    /// requests, and has no effect on a change feed. See [`Watch::set_wait`].
    pub(super) fn set_wait(&mut self, wait: Duration) {
        if let UpdateSource::Keys(watch) = &mut self.source {
            watch.set_wait(wait);
        }
    }

    /// Waits for the next update. An error ends the subscription.
    pub(super) async fn next(&mut self) -> Result<Update, Problem> {
        let next = tokio::select! {
            biased;
            () = self.rest.stopping() => return Err(Problem::stopping()),
            next = self.source.next() => next,
        };
        next.or_else(|error| match &self.source {
            _ if error.is_retryable() => Ok(Update::Stalled(Problem::of_read(&error))),
            UpdateSource::Feed { feed, .. } if feed.cursor_error().is_some() => Err(bad_cursor(&error)),
            _ => Err(self.rest.explain(Problem::of_read(&error), &self.head, GuardedAction::Read(&self.keyspace))),
        })
    }

    /// Converts the subscription into a stream of encoded updates, starting with `first`. An error ends the stream, and
    /// is its last item if the client is still reading. The callback `size_of` returns an upper bound on the encoded
    /// size of values.
    pub(super) fn into_stream(
        mut self,
        first: Update,
        (size_of, encode): (EncodedSize, fn(Update) -> Bytes),
    ) -> impl Stream<Item = Result<Bytes, Problem>> + Send {
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut next = Ok(first);
            loop {
                let piece = async { self.encode(next?, size_of, encode).await }.await;
                let is_last = piece.is_err();
                let is_sent = tokio::select! {
                    biased;
                    sent = sender.send(piece) => sent.is_ok(),
                    () = self.rest.followers.needed_after(API_WATCH_READ_WITHIN) => false,
                };
                if !is_sent || is_last {
                    return;
                }
                next = tokio::select! {
                    next = self.next() => next,
                    () = sender.closed() => return,
                };
            }
        });
        stream::unfold(receiver, async |mut receiver| Some((receiver.recv().await?, receiver)))
    }

    /// Encodes an event of a watch or change feed for the HTTP client. The bytes count against the memory budget until
    /// they are sent.
    async fn encode(
        &mut self,
        update: Update,
        size_of: EncodedSize,
        encode: fn(Update) -> Bytes,
    ) -> Result<Bytes, Problem> {
        let value_bytes = if let Update::Key(_, get) = &update { size_of(&get.values) } else { 0 };
        let mut space = self.rest.budget.reservation();
        space.add(2 * API_WRITE_BYTES + value_bytes, Instant::now() + API_WATCH_READ_WITHIN).await?;
        Ok(piece_of(&self.head, space, encode(update)))
    }
}

impl UpdateSource {
    async fn next(&mut self) -> Result<Update, Error> {
        loop {
            return Ok(match self {
                UpdateSource::Keys(watch) => match watch.next().await? {
                    WatchEvent::Key { key, get } => Update::Key(key, get),
                    WatchEvent::Current { .. } => Update::Progress(None),
                    _ => continue,
                },
                UpdateSource::Feed { feed, resumes_listing } => match feed.next().await? {
                    FeedEvent::Key { key, get } => Update::Key(key, get),
                    FeedEvent::Reset => Update::Reset,
                    FeedEvent::Listing { cursor } if *resumes_listing => Update::Listing(cursor),
                    FeedEvent::Loaded { cursor } => Update::Loaded(cursor),
                    FeedEvent::Progress { cursor, .. } => Update::Progress(Some(cursor)),
                    _ => continue,
                },
            });
        }
    }
}

/// Parses the cursor at which a change feed resumes. Returns `None` if the text is empty.
pub(super) fn parse_cursor(text: &str) -> Result<Option<FeedCursor>, Problem> {
    (!text.is_empty()).then(|| text.parse().map_err(|reason| bad_cursor(&reason))).transpose()
}

fn bad_cursor(reason: &impl ToString) -> Problem {
    Problem::bad(StatusCode::BAD_REQUEST, "bad_cursor", reason.to_string())
}
