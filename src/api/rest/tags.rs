//! Entity tags (RFC 9110, section 8.8.3) and conditional requests.
//!
//! A key has two representations, each with its own tag. The tag of the raw value is the key's causal context. The JSON
//! representation also contains quorum details, which can differ between reads. Its tag is therefore the causal
//! context, a dot, and a hash of the JSON. A conditional write accepts either tag, because both stand for the same
//! state of the key.

use axum::http::header::HeaderName;
use axum::http::{HeaderMap, header};
use rondo_client::{Context, Get};
use rondo_common::text::{context_text, parse_context};
use xxhash_rust::xxh3::xxh3_64;

use crate::api::problem::Problem;
use crate::limits::REST_CONTEXT_HEADER_BYTES_MAX;

/// Returns the HTTP entity tag, without quotes, for a key's causal context. If the context is long, the tag is its
/// hash.
pub(super) fn state_of(context: &Context) -> String {
    let text = context_text(context);
    if text.len() <= REST_CONTEXT_HEADER_BYTES_MAX { text } else { format!("{:016x}", xxh3_64(context.as_bytes())) }
}

/// Builds the entity tag (ETag) for a raw value. The causal context identifies a state of the key, so `state` suffices.
pub(super) fn tag_of_value(state: &str) -> String {
    ["\"", state, "\""].concat()
}

/// Builds the entity tag (ETag) for the JSON response `json`. It joins `state`, the tag of the key's causal context,
/// with a hash of the JSON.
pub(super) fn tag_of_json(state: &str, json: &str) -> String {
    format!("\"{state}.{:016x}\"", xxh3_64(json.as_bytes()))
}

/// The value of an `If-Match` or `If-None-Match` header.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Tags {
    /// `*`: matches any existing value.
    Any,
    These(Vec<Tag>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Tag {
    is_weak: bool,
    /// The text of the entity tag, without its surrounding quotes.
    text: String,
}

impl Tag {
    /// Returns the part of the entity tag that identifies a version of the key. That is the whole tag, without the
    /// `.HASH` suffix that the tag of a JSON response has.
    fn state(&self) -> &str {
        self.text.split_once('.').map_or(&self.text, |(state, _)| state)
    }
}

impl Tags {
    /// Parses the header `name`; `None` if it is absent.
    pub(super) fn read(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Tags>, Problem> {
        let mut tags = Vec::new();
        for line in headers.get_all(name) {
            let line = line
                .to_str()
                .map_err(|_| Problem::bad_request(format!("invalid {name} header: expected \"TAG\" or *")))?;
            if line.trim() == "*" {
                return Ok(Some(Tags::Any));
            }
            tags.extend(
                parse(line)
                    .ok_or_else(|| Problem::bad_request(format!("invalid {name} header: a quote is missing")))?,
            );
        }
        Ok(if headers.contains_key(name) { Some(Tags::These(tags)) } else { None })
    }

    /// Returns the causal context if the header lists exactly one entity tag, and that tag is strong and encodes a
    /// context.
    pub(super) fn only_context(&self) -> Option<Context> {
        match self {
            Tags::These(tags) if tags.len() == 1 && !tags[0].is_weak => parse_context(tags[0].state()).ok(),
            Tags::Any | Tags::These(_) => None,
        }
    }

    /// True if one of these entity tags matches the key's current version, as read in `found`. If `is_strong` is set,
    /// weak tags never match.
    pub(super) fn name_state(&self, found: &Get, is_strong: bool) -> bool {
        match self {
            _ if !found.is_found() => false,
            Tags::Any => true,
            Tags::These(tags) => {
                let state = state_of(&found.context);
                tags.iter().any(|tag| !(is_strong && tag.is_weak) && tag.state() == state)
            }
        }
    }

    /// Checks whether the client already has the response cached, and returns the matching entity tag from this header.
    ///
    /// A tag matches if it has the key version `state` and the same representation: JSON if `is_json` is set, otherwise
    /// raw bytes. The quorum details in the cached JSON may differ. If the header is `*`, returns `own`, the tag of the
    /// response.
    pub(super) fn find(&self, state: &str, is_json: bool, own: &str) -> Option<String> {
        match self {
            Tags::Any => Some(own.to_owned()),
            Tags::These(tags) => {
                let same = tags.iter().find(|tag| tag.state() == state && tag.text.contains('.') == is_json);
                same.map(|tag| format!("\"{}\"", tag.text))
            }
        }
    }
}

/// The preconditions of a request: `If-Match` and `If-None-Match`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Conditions {
    pub(super) matches: Option<Tags>,
    pub(super) matches_none: Option<Tags>,
}

impl Conditions {
    pub(super) fn read(headers: &HeaderMap) -> Result<Conditions, Problem> {
        let (matches, matches_none) = (&header::IF_MATCH, &header::IF_NONE_MATCH);
        Ok(Conditions { matches: Tags::read(headers, matches)?, matches_none: Tags::read(headers, matches_none)? })
    }

    /// True if both `If-Match` and `If-None-Match` allow a write to the key, whose current state is `found`.
    pub(super) fn allow_write(&self, found: &Get) -> bool {
        self.allow_read(found) && !self.matches_none.as_ref().is_some_and(|tags| tags.name_state(found, false))
    }

    /// True if the `If-Match` header allows a read. `If-None-Match` is ignored here, because for a read it only decides
    /// whether the body is sent.
    pub(super) fn allow_read(&self, found: &Get) -> bool {
        self.matches.as_ref().is_none_or(|tags| tags.name_state(found, true))
    }
}

/// Parses a comma-separated list of tags. Quotes are optional, because some programs strip them.
fn parse(mut rest: &str) -> Option<Vec<Tag>> {
    let mut tags = Vec::new();
    loop {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        if rest.is_empty() {
            return Some(tags);
        }
        let (is_weak, opaque) = rest.strip_prefix("W/").map_or((false, rest), |opaque| (true, opaque));
        let (text, behind) = match opaque.strip_prefix('"') {
            Some(opaque) => opaque.split_once('"')?,
            None => opaque.split_at(opaque.find(',').unwrap_or(opaque.len())),
        };
        tags.push(Tag { is_weak, text: text.trim().to_owned() });
        rest = behind;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;
    use bytes::Bytes;
    use rondo_client::Receipt;

    fn found(context: &'static [u8], value: Option<&'static str>) -> Get {
        let values = value.into_iter().map(|value| Bytes::from_static(value.as_bytes())).collect();
        Get { values, context: Context::from_bytes(context), receipt: Receipt::default(), expires_at: None }
    }

    fn conditions(name: HeaderName, value: &str) -> Conditions {
        let value = HeaderValue::from_str(value).expect("a header");
        Conditions::read(&HeaderMap::from_iter([(name, value)])).expect("it is valid")
    }

    #[test]
    fn a_write_is_done_only_if_its_tags_say_so() {
        let (held, other) = (found(b"held", Some("1")), found(b"other", Some("1")));
        let state = state_of(&held.context);
        let json = tag_of_json(&state, "{}");
        for (tags, if_match, if_none_match) in [
            ("*".to_owned(), true, false),
            (format!("\"{state}\""), true, false),
            (state.clone(), true, false),
            (json.clone(), true, false),
            (format!("\"else\", {json}"), true, false),
            // Weak tags never match in the strong comparison that If-Match requires.
            (format!("W/\"{state}\""), false, false),
            ("\"else\",\"a,b\"".to_owned(), false, true),
        ] {
            assert_eq!(conditions(header::IF_MATCH, &tags).allow_write(&held), if_match, "If-Match: {tags}");
            let none = conditions(header::IF_NONE_MATCH, &tags);
            assert_eq!(none.allow_write(&held), if_none_match, "If-None-Match: {tags}");
            assert!(none.allow_write(&found(b"", None)), "nothing is there: {tags}");
            assert!(!conditions(header::IF_MATCH, &tags).allow_write(&found(b"", None)), "nothing is there: {tags}");
        }
        assert!(!conditions(header::IF_MATCH, &format!("\"{state}\"")).allow_write(&other));
    }

    #[test]
    fn bytes_and_json_have_tags_of_their_own() {
        let tags = Tags::These(parse("\"s\", W/\"s.0123\"").expect("two tags"));
        assert_eq!(tags.find("s", false, "\"s\"").as_deref(), Some("\"s\""));
        assert_eq!(tags.find("s", true, "\"s.4567\"").as_deref(), Some("\"s.0123\""));
        assert_eq!(tags.find("t", false, "\"t\""), None);
        assert_eq!(parse("\"s"), None);
    }
}
