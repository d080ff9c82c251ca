//! Content negotiation: the bytes of a value, or JSON with all its metadata (RFC 9110, section 12).

use axum::http::{HeaderMap, header};

/// True if the `Accept` header prefers a JSON response to the raw bytes of the value. False if it ranks both equally.
pub(super) fn prefers_json(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|ranges| ranges.to_str().ok());
    let ranges: Vec<Range<'_>> = accepted.flat_map(|ranges| ranges.split(',')).map(Range::of).collect();
    let quality = |kind: &str| {
        let group = kind.split_once('/').map_or(kind, |(group, _)| group);
        let precision = |range: &Range<'_>| match range.kind {
            name if name.eq_ignore_ascii_case(kind) => 3,
            "*/*" => 1,
            name if name.strip_suffix("/*").is_some_and(|name| name.eq_ignore_ascii_case(group)) => 2,
            _ => 0,
        };
        let matching = ranges.iter().map(|range| (precision(range), range.quality));
        matching.filter(|(precision, _)| *precision > 0).max().map_or(0, |(_, quality)| quality)
    };
    quality("application/octet-stream") < quality("application/json")
}

/// One media range of an `Accept` header.
struct Range<'a> {
    kind: &'a str,
    quality: u16,
}

impl Range<'_> {
    fn of(text: &str) -> Range<'_> {
        let mut parts = text.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        let weight = parts.find_map(|part| part.strip_prefix("q=").or_else(|| part.strip_prefix("Q=")));
        // An invalid weight counts as the default, 1.
        let quality = weight.and_then(|weight| weight.trim().parse::<f32>().ok()).unwrap_or(1.0);
        Range { kind, quality: (quality.clamp(0.0, 1.0) * 1000.0).round() as u16 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    #[test]
    fn json_is_for_those_who_prefer_it() {
        for (accept, is_json) in [
            ("", false),
            ("*/*", false),
            ("application/json", true),
            ("Application/JSON; charset=utf-8", true),
            ("application/json, */*;q=0.5", true),
            ("text/html, application/json;q=0.9", true),
            // The default header of axios.
            ("application/json, text/plain, */*", false),
            ("application/json;q=0, */*", false),
            ("application/json;q=0.2, application/octet-stream;q=0.1", true),
            ("application/octet-stream;q=0, */*", true),
            ("application/*", false),
            ("text/html", false),
            ("application/json;q=x", true),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(accept))]);
            assert_eq!(prefers_json(&headers), is_json, "{accept:?}");
        }
        assert!(!prefers_json(&HeaderMap::new()));
    }
}
