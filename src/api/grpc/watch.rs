//! The gRPC `Watch` call, which streams the changes of specific keys or of a key prefix (a feed).

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use futures_lite::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use rondo_client::FeedWanted;
use rondo_common::text::unix_millis_of;

use super::framing;
use super::messages::watch_reply::Event;
use super::messages::{KeyState, WatchProgress, WatchReply, WatchRequest};
use super::steps::keyspace_of;
use crate::api::execution::raw_size;
use crate::api::watching::{Followed, Subscription, Update, parse_cursor};
use crate::api::{Problem, Rest};

pub(super) async fn watch(rest: &Arc<Rest>, head: &Parts, message: Bytes) -> Result<Response, Problem> {
    let (keyspace, followed) = decode(message)?;
    let mut subscription = Subscription::begin(rest, head, keyspace.as_bytes(), followed).await?;
    // Wait for the first update before sending the response headers, because gRPC clients retry only calls that fail
    // before the headers.
    let first = subscription.next().await?;
    let too_slow = Problem::busy("the client did not read the stream in time; resume from the last cursor");
    let replies = Box::pin(subscription.into_stream(first, (raw_size, encode)).chain(stream::once(Err(too_slow))));
    let frames = stream::unfold(Some(replies), async |replies| {
        let mut replies = replies?;
        Some(match replies.next().await? {
            Ok(reply) => (Frame::data(reply), Some(replies)),
            Err(problem) => (Frame::trailers(framing::trailers(&problem.into())), None),
        })
    });
    Ok(framing::response(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>)))))
}

fn decode(message: Bytes) -> Result<(String, Followed), Problem> {
    let WatchRequest { keyspace, keys, prefix, cursor, from_now, part, parts, resume_listing } =
        framing::decode(&message)?;
    let slice = u16::try_from(part).ok().zip(u16::try_from(parts.max(1)).ok()).filter(|(part, parts)| part < parts);
    let (part, parts) =
        slice.ok_or_else(|| Problem::bad_request("`part` must be less than `parts`, and `parts` at most 65535"))?;
    let wanted = FeedWanted::new().prefix(prefix).part(part, parts).from_now(from_now).cursor(parse_cursor(&cursor)?);
    let followed = match keys.is_empty() {
        true => Followed::Feed { wanted, resumes_listing: resume_listing },
        false if wanted == FeedWanted::new() && !resume_listing => Followed::Keys(keys),
        false => {
            return Err(Problem::bad_request(
                "`keys` cannot be combined with `prefix`, `cursor`, `from_now` or `parts`, nor with `resume_listing`",
            ));
        }
    };
    Ok((keyspace_of(keyspace)?, followed))
}

fn encode(update: Update) -> Bytes {
    let event = match update {
        Update::Key(key, get) => Event::Key(KeyState {
            key,
            values: get.values,
            context: get.context.as_bytes().to_vec().into(),
            expires_at_ms: get.expires_at.map_or(0, unix_millis_of),
        }),
        Update::Reset => Event::ResetBegun(true),
        Update::Listing(cursor) => Event::Listing(WatchProgress { cursor: cursor.to_string() }),
        Update::Loaded(cursor) => Event::Loaded(WatchProgress { cursor: cursor.to_string() }),
        Update::Progress(cursor) => {
            Event::Progress(WatchProgress { cursor: cursor.map(|cursor| cursor.to_string()).unwrap_or_default() })
        }
        Update::Stalled(problem) => Event::Stalled(problem.detail),
    };
    framing::encode(&WatchReply { event: Some(event) })
}
