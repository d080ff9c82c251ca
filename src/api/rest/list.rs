//! Lists the keys of a keyspace: `GET /v1/kv/{keyspace}`.

use axum::http::header;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use rondo_client::{Keys, KeysWanted};
use rondo_protocol::access::GuardedAction;
use rondo_protocol::limits::KEY_PAGE_KEYS_MAX;
use serde_json::{Value, json};

use super::address::{Parameters, query_decode};
use super::json::bytes_json;
use crate::api::execution::Execution;
use crate::api::outgoing::{body_of, exact};
use crate::api::{Problem, Rest};

pub(super) async fn list(rest: &Rest, head: &Parts, keyspace: &[u8]) -> Result<Response, Problem> {
    let (wanted, others) = parse(head.uri.query().unwrap_or_default())?;
    let parameters = Parameters::parse(Some(&others))?;
    if parameters.write.is_some() || parameters.ttl.is_some() {
        return Err(Problem::bad_request("`w` and `ttl_ms` are only valid for writes"));
    }
    if parameters.wait.is_some() {
        return Err(Problem::bad_request(
            "`wait_ms` is only valid for one key; use /v1/watch/KEYSPACE to watch a prefix",
        ));
    }
    let mut execution = Execution::new(rest.client(head).await?, (&rest.budget, head), parameters.timeout);
    let encode = |page: Keys| {
        let keys: Vec<Value> = page.keys.iter().map(bytes_json).collect();
        // The cursor is a string, because JavaScript cannot represent a 63-bit number.
        let cursor = page.next.unwrap_or_default().to_string();
        (exact(json!({ "keys": keys, "cursor": cursor }).to_string()), ())
    };
    let page = execution.list(&wanted, &parameters.of_read(keyspace), encode).await;
    let (json, ()) =
        page.map_err(|error| rest.explain(Problem::of_read(&error), head, GuardedAction::Read(keyspace)))?;
    let kind = [(header::CONTENT_TYPE, "application/json")];
    Ok((kind, body_of(head, execution.space, vec![json], None)).into_response())
}

/// Parses the parameters `prefix`, `count` and `cursor` of a key listing from the query string. Also returns the query
/// string without those three parameters.
fn parse(query: &str) -> Result<(KeysWanted, String), Problem> {
    let (mut wanted, mut seen, mut others) = (KeysWanted::new(), Vec::new(), Vec::new());
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let wrong = |remedy: &str| Problem::bad_request(format!("the parameter {name:?}: {remedy}"));
        if !matches!(name, "prefix" | "count" | "cursor") {
            others.push(pair);
            continue;
        }
        if seen.contains(&name) {
            return Err(wrong("this parameter may appear only once"));
        }
        seen.push(name);
        wanted = match name {
            "prefix" => {
                let prefix = query_decode(value);
                wanted.prefix(prefix.ok_or_else(|| wrong("a % must be followed by two hexadecimal digits"))?)
            }
            "count" => {
                let count = value.parse().ok().filter(|count| (1..=KEY_PAGE_KEYS_MAX as u16).contains(count));
                wanted.count(count.ok_or_else(|| wrong("choose 1 to 10000 keys per page"))?)
            }
            _ => wanted.cursor(value.parse().map_err(wrong)?),
        };
    }
    Ok((wanted, others.join("&")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parameters_of_a_list_are_known_and_said_once() {
        let (wanted, others) = parse("r=one&prefix=a%00%ff&count=7&cursor=12").expect("valid");
        let cursor = "12".parse().expect("a number");
        assert_eq!(wanted, KeysWanted::new().prefix(b"a\0\xff").count(7).cursor(cursor));
        assert_eq!(others, "r=one");
        assert_eq!(parse("").expect("valid"), (KeysWanted::new(), String::new()));
        for query in ["count=0", "count=10001", "count=", "cursor=-1", "cursor=x", "prefix=%", "count=1&count=1"] {
            assert!(parse(query).is_err(), "{query}");
        }
    }
}
