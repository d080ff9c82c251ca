//! Serves the node's metrics at `/metrics`, in the format that the request's `Accept` header prefers.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

use super::context::Admin;
use super::refusals::refusal;
use crate::metrics::{Format, Scrape, ShardSeries};

/// Handles `GET /metrics`: returns the node's metrics in the Prometheus or OpenMetrics text format.
pub(super) async fn metrics(State(admin): State<Admin>, uri: Uri, headers: HeaderMap) -> Response {
    let series = match uri.query().unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix("shards=")) {
        None | Some("each") => ShardSeries::Each,
        Some("sum") => ShardSeries::Sum,
        Some(_) => return refusal(StatusCode::BAD_REQUEST, "`shards` must be `each` or `sum`").into_response(),
    };
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let format = accept.map_or(Format::Text, wanted);
    let kind = match format {
        Format::Text => "text/plain; version=0.0.4; charset=utf-8",
        Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
    };
    admin.ask_node(|node| {
        let evicted = admin.evicted.load(std::sync::atomic::Ordering::Relaxed);
        let status = node.status();
        let site = admin.standby.report(&status);
        let scrape = Scrape::new((status, site), admin.jobs.totals(), &admin.rest, evicted, admin.started);
        ([(header::CONTENT_TYPE, kind)], scrape.render(format, series))
    })
}

/// The format that an `Accept` header prefers: Prometheus text, unless OpenMetrics is named with a higher weight.
fn wanted(accept: &str) -> Format {
    let weight_of = |name: &str| {
        let ranges = accept.split(',').map(|range| range.split(';').map(str::trim));
        let weights = ranges.filter_map(|mut range| {
            let is_it = range.next()?.eq_ignore_ascii_case(name);
            let parameters: Vec<_> = range.collect();
            let is_ours = parameters.iter().all(|one| !one.starts_with("version=") || one.ends_with("=1.0.0"));
            let weight = parameters.iter().find_map(|one| one.strip_prefix("q="));
            (is_it && is_ours).then(|| weight.map_or(1.0, |weight| weight.parse::<f32>().unwrap_or(0.0)))
        });
        weights.fold(0.0, f32::max)
    };
    let text = weight_of("text/plain");
    if text < weight_of("application/openmetrics-text") { Format::OpenMetrics } else { Format::Text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_scrapes_gets_the_format_that_he_prefers_and_others_the_old_text() {
        let prometheus_2 = "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,\
                            text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
        let prometheus_3_text_first = "text/plain;version=1.0.0;escaping=allow-utf-8;q=0.6,\
                                       application/openmetrics-text;version=1.0.0;q=0.5,*/*;q=0.2";
        for (accept, format) in [
            (prometheus_2, Format::OpenMetrics),
            (prometheus_3_text_first, Format::Text),
            ("application/openmetrics-text; version=0.0.1", Format::Text),
            ("text/html,application/xhtml+xml,*/*;q=0.8", Format::Text),
            ("*/*", Format::Text),
            (";;q=,=,\u{7f}", Format::Text),
        ] {
            assert_eq!(wanted(accept), format, "{accept}");
        }
    }
}
