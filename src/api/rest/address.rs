//! Parses the request line: keyspace and key from the path, options from the query.
//!
//! The key is everything after the keyspace. `%XX` encodes any byte, and `/` needs no encoding. In the query, but not in
//! the path, `+` is a space.

use std::borrow::Cow;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use rondo_client::{Level, Options, QuorumKind};
use rondo_protocol::limits::{REQUEST_TIMEOUT_DEFAULT, REQUEST_TIMEOUT_MAX};

use crate::api::problem::Problem;
use crate::limits::REST_WAIT_MAX;

/// The query parameters. Omitted ones take the defaults of the keyspace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Parameters {
    /// The consistency level for reads, from the query parameter `r`.
    pub(super) read: Option<Level>,
    /// The consistency level for writes, from the query parameter `w`.
    pub(super) write: Option<Level>,
    quorum: QuorumKind,
    /// The time to live of a written value.
    pub(super) ttl: Option<Duration>,
    /// The timeout of the request.
    pub(super) timeout: Duration,
    /// The long-poll timeout: how long a read of one key waits for that key to change.
    pub(super) wait: Option<Duration>,
}

/// Parses the part of a URL path after `/v1/kv/` into a keyspace and a key. The key is `None` if the path ends with the
/// keyspace, without a trailing slash.
pub(super) fn parse_path(path: &str) -> Result<(Vec<u8>, Option<Vec<u8>>), Problem> {
    let decode = |text: &str| {
        percent_decode(text)
            .ok_or_else(|| Problem::bad_request("a % in the path must be followed by two hexadecimal digits"))
    };
    let Some((keyspace, key)) = path.split_once('/') else { return Ok((decode(path)?, None)) };
    // Reject `.` and `..` segments. Most clients and proxies resolve them, even when percent-encoded, and would request
    // a different key.
    let is_step = |part: &str| matches!(&*part.to_ascii_lowercase().replace("%2e", "."), "." | "..");
    if key.split('/').any(is_step) {
        return Err(Problem::bad_request("a key in a URL path cannot contain a . or .. segment"));
    }
    Ok((decode(keyspace)?, Some(decode(key)?)))
}

impl Parameters {
    pub(super) fn parse(query: Option<&str>) -> Result<Parameters, Problem> {
        let (quorum, timeout) = (QuorumKind::Default, REQUEST_TIMEOUT_DEFAULT);
        let mut parameters = Parameters { read: None, write: None, quorum, ttl: None, timeout, wait: None };
        let mut seen = Vec::new();
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let wrong = |remedy: &str| Problem::bad_request(format!("the parameter {name:?}: {remedy}"));
            if seen.contains(&name) {
                return Err(wrong("this parameter may appear only once"));
            }
            let value = query_decode(value).and_then(|value| String::from_utf8(value).ok());
            let value = value.ok_or_else(|| wrong("the value is not valid percent-encoded UTF-8"))?;
            match name {
                "r" => parameters.read = Some(value.parse().map_err(wrong)?),
                "w" => parameters.write = Some(value.parse().map_err(wrong)?),
                "quorum" if value == "strict" => parameters.quorum = QuorumKind::Strict,
                "quorum" if value == "sloppy" => parameters.quorum = QuorumKind::Sloppy,
                "quorum" => return Err(wrong("choose `strict` or `sloppy`")),
                "timeout_ms" => {
                    let bounds = 1..=REQUEST_TIMEOUT_MAX.as_millis() as u64;
                    let millis = value.parse().ok().filter(|millis| bounds.contains(millis));
                    parameters.timeout =
                        Duration::from_millis(millis.ok_or_else(|| wrong("choose 1 to 60000 milliseconds"))?);
                }
                "wait_ms" => {
                    let wait = value.parse().ok().map(Duration::from_millis).filter(|wait| *wait <= REST_WAIT_MAX);
                    parameters.wait = Some(wait.ok_or_else(|| wrong("choose 0 to 600000 milliseconds"))?);
                }
                "ttl_ms" => {
                    let millis = value.parse().ok().filter(|millis| *millis != 0);
                    parameters.ttl = Some(Duration::from_millis(
                        millis.ok_or_else(|| wrong("the value must be a whole number of milliseconds, 1 or more"))?,
                    ));
                }
                _ => return Err(wrong("unknown parameter")),
            }
            // `seen` cannot grow large, because unknown and repeated parameter names are rejected above.
            seen.push(name);
        }
        Ok(parameters)
    }

    /// The options for a read of `keyspace`.
    pub(super) fn of_read(&self, keyspace: impl AsRef<[u8]>) -> Options {
        self.options(keyspace, self.read)
    }

    /// The options for a write to `keyspace`.
    pub(super) fn of_write(&self, keyspace: impl AsRef<[u8]>) -> Options {
        self.options(keyspace, self.write).ttl(self.ttl)
    }

    fn options(&self, keyspace: impl AsRef<[u8]>, level: Option<Level>) -> Options {
        let options = Options::new().keyspace(keyspace).level(level.unwrap_or_default());
        options.quorum(self.quorum).timeout(self.timeout)
    }
}

/// Decodes a value of a query or form. `None` if a percent sign is not followed by two hexadecimal digits.
pub(crate) fn query_decode(text: &str) -> Option<Vec<u8>> {
    percent_decode(&text.replace('+', " "))
}

/// Decodes percent-encoding. `None` if a percent sign is not followed by two hexadecimal digits: the library would keep
/// it, which hides that a client does not encode its keys.
fn percent_decode(text: &str) -> Option<Vec<u8>> {
    let is_escape = |after: &str| after.get(..2).is_some_and(|pair| pair.bytes().all(|byte| byte.is_ascii_hexdigit()));
    text.split('%').skip(1).all(is_escape).then(|| Cow::from(percent_decode_str(text)).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_all_behind_the_keyspace_byte_by_byte() {
        for (path, keyspace, key) in [
            ("carts/a", "carts", Some(&b"a"[..])),
            ("carts/a/b//c/", "carts", Some(b"a/b//c/")),
            ("carts/%00%fF%2f+%25", "carts", Some(b"\0\xff/+%")),
            ("c%61rts/", "carts", Some(b"")),
            ("carts/...", "carts", Some(b"...")),
            ("carts", "carts", None),
        ] {
            let parsed = parse_path(path).unwrap_or_else(|problem| panic!("{path}: {problem:?}"));
            assert_eq!(parsed, (keyspace.into(), key.map(<[u8]>::to_vec)), "{path}");
        }
        for path in ["carts/%", "carts/%4", "carts/%zz", "carts/%+1", "%/a", "carts/.", "carts/a/../b", "carts/%2E%2e"]
        {
            assert!(parse_path(path).is_err(), "{path}");
        }
    }

    #[test]
    fn parameters_are_known_and_said_once() {
        let parsed = Parameters::parse(Some("&r=ALL&w=2&timeout_ms=%39&quorum=strict")).expect("valid");
        let expected = Options::new().level(Level::All).quorum(QuorumKind::Strict).timeout(Duration::from_millis(9));
        assert_eq!(parsed.of_read("default"), expected);
        assert_eq!(parsed.of_write("default"), expected.level(Level::Count(2)));
        assert_eq!(Parameters::parse(None).expect("valid").of_read("default"), Options::new());
        for query in
            ["r=0", "r", "r=one&r=one", "timeout_ms=0", "timeout_ms=60001", "timeout_ms=%", "R=one", "quorum=x"]
        {
            assert!(Parameters::parse(Some(query)).is_err(), "{query}");
        }
    }
}
