//! Parses the query string for the admin endpoints that read keys.

use axum::http::{StatusCode, Uri};
use rondo_protocol::key_list::KeyCursor;

use crate::admin::refusals::{Refusal, refusal};
use crate::api::query_decode;

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Query {
    pub(crate) keyspace: Vec<u8>,
    pub(crate) key: Vec<u8>,
    pub(crate) prefix: Vec<u8>,
    pub(crate) cursor: KeyCursor,
}

impl Default for Query {
    fn default() -> Query {
        Query { keyspace: b"default".to_vec(), key: Vec::new(), prefix: Vec::new(), cursor: KeyCursor::START }
    }
}

impl Query {
    /// Parses the query string of `uri`. Only the parameter `keyspace` and those listed in `names` are accepted.
    pub(crate) fn parse(uri: &Uri, names: &[&str]) -> Result<Query, Refusal> {
        let bad = |why: &str| refusal(StatusCode::BAD_REQUEST, why);
        let mut query = Query::default();
        for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = query_decode(value).ok_or_else(|| {
                bad("invalid query string: a percent sign must be followed by two hexadecimal digits")
            })?;
            match name {
                "keyspace" => query.keyspace = value,
                "key" if names.contains(&name) => query.key = value,
                "prefix" if names.contains(&name) => query.prefix = value,
                "cursor" if names.contains(&name) => {
                    query.cursor = String::from_utf8_lossy(&value).parse().map_err(bad)?
                }
                _ => {
                    return Err(bad(&format!(
                        "unknown query parameter: expected keyspace, {} (use %XX for binary bytes)",
                        names.join(", ")
                    )));
                }
            }
        }
        Ok(query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_of(uri: &str) -> Result<Vec<u8>, Refusal> {
        Query::parse(&uri.parse().expect("a URI"), &["key"]).map(|query| query.key)
    }

    #[test]
    fn a_key_may_have_any_bytes() {
        assert_eq!(key_of("/key?key=a%20b+c%3Cscript%3E"), Ok(b"a b c<script>".to_vec()));
        assert_eq!(key_of("/key?keyspace=carts&key=%ff%00%25"), Ok(vec![0xff, 0, b'%']));
        assert_eq!(key_of("/key"), Ok(Vec::new()), "the handler refuses an empty key");
    }

    #[test]
    fn invalid_escapes_and_unknown_parameters_are_refused() {
        for uri in ["/key?key=%", "/key?key=%4", "/key?key=%zz", "/key?kee=a", "/key?prefix=a"] {
            assert!(key_of(uri).is_err(), "{uri}");
        }
    }
}
