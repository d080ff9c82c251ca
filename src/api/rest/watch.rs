//! Watches over REST: server-sent events at `/v1/watch/{keyspace}`, and long polling of a single key.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_lite::StreamExt;
use rondo_client::FeedWanted;
use rondo_common::text::parse_part;
use rondo_protocol::limits::WATCH_KEYS_MAX;
use serde_json::json;

use super::address::{parse_path, query_decode};
use super::json::{bytes_json, found_json, json_size};
use super::method::other_method;
use super::tags::Tags;
use crate::api::incoming::Incoming;
use crate::api::outgoing::exact;
use crate::api::watching::{Followed, Subscription, Update, parse_cursor};
use crate::api::{Problem, Rest};
use crate::limits::REST_WATCH_FORM_BYTES_MAX;

const EVENT_STREAM: &str = "text/event-stream";
const FORM: &str = "application/x-www-form-urlencoded";

pub(super) async fn serve(
    rest: &Arc<Rest>,
    path: &str,
    head: &Parts,
    body: &mut Incoming,
) -> Result<Response, Problem> {
    let (keyspace, None) = parse_path(path)? else {
        return Err(Problem::bad_request(
            "specify the keys in the query: /v1/watch/KEYSPACE?key=KEY or ?prefix=PREFIX",
        ));
    };
    let query = head.uri.query().unwrap_or_default();
    let followed = match head.method {
        Method::GET => parse(query, &head.headers)?,
        Method::POST => parse(&format!("{query}&{}", read_form(rest, head, body).await?), &head.headers)?,
        _ => return other_method(&head.method, "GET, POST"),
    };
    let begun = async {
        let mut subscription = Subscription::begin(rest, head, &keyspace, followed).await?;
        Ok::<_, Problem>((subscription.next().await?, subscription))
    };
    let body = match begun.await {
        Ok((first, subscription)) => {
            let events = subscription.into_stream(first, (json_size, encode));
            Body::from_stream(
                events.map(|event| Ok::<_, Infallible>(event.unwrap_or_else(|last| problem_event(&last)))),
            )
        }
        // Send a transient error as an event with status 200. A browser's `EventSource` gives up on any other status,
        // but reconnects when a stream ends.
        Err(problem) if is_transient(&problem) && accepts_events(&head.headers) => problem_event(&problem).into(),
        Err(problem) => return Err(problem),
    };
    let headers = [(header::CONTENT_TYPE, EVENT_STREAM), (header::CACHE_CONTROL, "no-store")];
    // `x-accel-buffering: no` stops nginx from buffering the events.
    Ok((headers, [("x-accel-buffering", "no")], body).into_response())
}

/// Serves a long poll: waits for a key to change, for at most `wait`. The key counts as changed once its entity tag
/// differs from all tags in the `If-None-Match` header. If the request has no such header, waits until the key exists.
pub(super) async fn await_change(
    rest: &Arc<Rest>,
    head: &Parts,
    (keyspace, key): (&[u8], &[u8]),
    wait: Duration,
) -> Result<(), Problem> {
    let known = Tags::read(&head.headers, &header::IF_NONE_MATCH)?;
    let mut subscription = Subscription::begin(rest, head, keyspace, Followed::Keys(vec![key.to_vec().into()])).await?;
    // Start with the shortest wait at the replicas, in case the key has already changed. Watch requests stay open there
    // until their wait ends, even after this long poll returns. The wait is raised below if the key is unchanged.
    subscription.set_wait(Duration::ZERO);
    let changed = async {
        loop {
            let Update::Key(_, get) = subscription.next().await? else { continue };
            if known.as_ref().map_or(get.is_found(), |tags| !tags.name_state(&get, false)) {
                return Ok(());
            }
            subscription.set_wait(wait);
        }
    };
    tokio::time::timeout(wait, changed).await.unwrap_or(Ok(()))
}

/// Reads parameters from the body, which has space for more keys than a URL.
async fn read_form(rest: &Rest, head: &Parts, body: &mut Incoming) -> Result<String, Problem> {
    let kind = head.headers.get(header::CONTENT_TYPE).map(|kind| kind.as_bytes().to_ascii_lowercase());
    if kind.is_some_and(|kind| !kind.starts_with(FORM.as_bytes())) {
        let detail = format!("send the parameters as {FORM}: key=a&key=b");
        return Err(Problem::bad(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_content", detail));
    }
    let received = body.read(rest, head, REST_WATCH_FORM_BYTES_MAX).await?;
    let form = str::from_utf8(received.as_ref().trim_ascii_end());
    form.map(str::to_owned).map_err(|_| Problem::bad_request("the body is not text; write other bytes as %XX"))
}

fn parse(query: &str, headers: &HeaderMap) -> Result<Followed, Problem> {
    let (mut keys, mut wanted, mut seen) = (Vec::new(), FeedWanted::new(), Vec::new());
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let wrong = |remedy: &str| Problem::bad_request(format!("the parameter {name:?}: {remedy}"));
        let value = query_decode(value).ok_or_else(|| wrong("a % must be followed by two hexadecimal digits"))?;
        let text = || String::from_utf8_lossy(&value);
        wanted = match name {
            "key" => {
                if keys.len() == WATCH_KEYS_MAX {
                    return Err(wrong("a watch has at most 1024 keys"));
                }
                keys.push(Bytes::from(value));
                continue;
            }
            _ if seen.contains(&name) => return Err(wrong("this parameter may appear only once")),
            "prefix" => wanted.prefix(&value),
            "cursor" => wanted.cursor(parse_cursor(&text())?),
            "from" if value == b"now" => wanted.from_now(true),
            "from" => return Err(wrong("the only valid value is `now`")),
            "listing" if value == b"resume" => wanted,
            "listing" => return Err(wrong("the only valid value is `resume`")),
            "part" => parse_part(&text()).map(|(index, count)| wanted.part(index, count)).map_err(|why| wrong(&why))?,
            _ => return Err(wrong("unknown parameter")),
        };
        seen.push(name);
    }
    match (keys.is_empty(), seen.first()) {
        (false, None) => return Ok(Followed::Keys(keys)),
        (false, Some(name)) => {
            return Err(Problem::bad_request(format!("the parameters `key` and `{name}` cannot be combined")));
        }
        (true, _) => {}
    }
    let resumed = headers.get("last-event-id").map(|id| parse_cursor(&String::from_utf8_lossy(id.as_bytes())));
    let wanted = match resumed.transpose()?.flatten() {
        Some(cursor) => wanted.cursor(cursor),
        None => wanted,
    };
    Ok(Followed::Feed { wanted, resumes_listing: seen.contains(&"listing") })
}

fn encode(update: Update) -> Bytes {
    let (name, cursor, mut data) = match update {
        Update::Key(key, get) => {
            let mut data = found_json(&get);
            data["key"] = bytes_json(&key);
            ("key", None, data)
        }
        // The empty id makes an `EventSource` forget its cursor, which may be one within an earlier listing.
        Update::Reset => return Bytes::from_static(b"event: reset\nid:\ndata: {}\n\n"),
        Update::Listing(cursor) => ("listing", Some(cursor), json!({})),
        Update::Loaded(cursor) => ("loaded", Some(cursor), json!({})),
        Update::Progress(cursor) => ("progress", cursor, json!({})),
        Update::Stalled(problem) => ("stalled", None, problem.to_json()),
    };
    let id = cursor.map(|cursor| {
        data["cursor"] = cursor.to_string().into();
        format!("id: {cursor}\n")
    });
    exact(format!("event: {name}\n{}data: {data}\n\n", id.unwrap_or_default()))
}

/// Encodes an error as a server-sent `problem` event, which is the last event of a stream.
fn problem_event(problem: &Problem) -> Bytes {
    exact(format!("event: problem\nretry: 1000\ndata: {}\n\n", problem.to_json()))
}

fn is_transient(problem: &Problem) -> bool {
    problem.status == StatusCode::TOO_MANY_REQUESTS || problem.status.is_server_error()
}

fn accepts_events(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|accept| accept.as_bytes().starts_with(EVENT_STREAM.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_selects_keys_or_a_feed() {
        let parsed = |query| parse(query, &HeaderMap::new());
        assert_eq!(parsed("key=a&key=%00").expect("valid"), Followed::Keys(vec!["a".into(), "\0".into()]));
        assert_eq!(parsed("key=a+b%2B").expect("valid"), Followed::Keys(vec!["a b+".into()]));
        let feed = |wanted, resumes_listing| Followed::Feed { wanted, resumes_listing };
        assert_eq!(parsed("").expect("valid"), feed(FeedWanted::new(), false));
        assert_eq!(parsed("listing=resume").expect("valid"), feed(FeedWanted::new(), true));
        assert!(parsed("listing=x").is_err() && parsed("key=a&listing=resume").is_err());
        let wanted = FeedWanted::new().prefix("a:").part(1, 4).from_now(true);
        assert_eq!(parsed("prefix=a%3A&part=1%2F4&from=now&cursor=").expect("valid"), feed(wanted, false));
        for query in
            ["key=a&prefix=b", "prefix=a&prefix=b", "part=4/4", "part=1", "from=x", "cursor=00", "r=one", "key=%"]
        {
            assert!(parsed(query).is_err(), "{query}");
        }
    }
}
