//! Writes a self-contained page with the verdict and its results. It embeds their JSON and draws it.

use std::io;
use std::path::Path;

use serde::Serialize;
use serde_json::{Value, json};

use super::Conclusion;
use crate::file_error::of_file;
use crate::limits::{CHART_POINTS_MAX, WHOLE_SECOND_MIN};

/// `VERDICT` and `RESULTS` are its placeholders. The verdict needs no script, which the preview of a mail may not run.
const PAGE: &str = concat!(
    include_str!("page.html"),
    "<script>\n'use strict';\n",
    include_str!("charts.js"),
    include_str!("page.js"),
    "</script>\n</html>\n"
);

/// One or more seconds of a timeline. A long run has few points, and still shows each bad second.
#[derive(Default, Debug, Serialize)]
struct ChartPoint {
    /// The end of the last second, since the start of the command.
    at: f64,
    is_warmup: bool,
    /// The mean and the lowest rate. The remainder at the end of a run is too short for either, and for a percentile.
    rate: Option<f64>,
    lowest_rate: Option<f64>,
    /// The highest value of each.
    p99_micros: Option<f64>,
    max_micros: Option<f64>,
    failed: Option<f64>,
    not_found: Option<f64>,
    retries: Option<f64>,
    steal_percent: Option<f64>,
}

/// The part of a result that the page shows.
pub(super) fn step_of(result: &Value) -> Value {
    let fields = result
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(name, _)| !["mergeable", "timeline"].contains(&name.as_str()));
    let mut step = Value::Object(fields.map(|(name, value)| (name.clone(), value.clone())).collect());
    let seconds = result["timeline"].as_array().map_or(&[][..], Vec::as_slice);
    let began_at = seconds.first().and_then(|first| first["began_at_unix_seconds"].as_f64());
    let together = seconds.len().div_ceil(CHART_POINTS_MAX).max(1);
    step["points"] = json!(Vec::from_iter(seconds.chunks(together).map(|seconds| point_of(seconds, began_at))));
    (step["began_at"], step["seconds_per_point"]) = (json!(began_at), json!(together));
    step
}

fn point_of(seconds: &[Value], began_at: Option<f64>) -> ChartPoint {
    let Some(last) = seconds.last() else { return ChartPoint::default() };
    let length = |second: &Value| second["length_seconds"].as_f64().unwrap_or(1.0);
    let whole = || seconds.iter().filter(|second| WHOLE_SECOND_MIN.as_secs_f64() <= length(second));
    let highest = |field: &str| seconds.iter().filter_map(|second| second[field].as_f64()).reduce(f64::max);
    let rates = || whole().filter_map(|second| Some(second["done"].as_f64()? / length(second)));
    let ended_at = last["began_at_unix_seconds"].as_f64().zip(began_at).map(|(at, from)| at - from + length(last));
    ChartPoint {
        at: ended_at.or(last["second"].as_f64()).unwrap_or_default(),
        is_warmup: last["is_warmup"] == true,
        rate: rates().reduce(|sum, rate| sum + rate).map(|sum| (sum / rates().count() as f64).round()),
        lowest_rate: rates().reduce(f64::min).map(f64::round),
        p99_micros: whole().filter_map(|second| second["p99_micros"].as_f64()).reduce(f64::max),
        max_micros: highest("max_micros"),
        failed: highest("failed"),
        not_found: highest("not_found"),
        retries: highest("retries"),
        steal_percent: highest("steal_percent"),
    }
}

pub(super) fn write(verdict: Conclusion, steps: Vec<Value>, baseline: Option<Value>, page: &Path) -> io::Result<()> {
    let results = json!({ "steps": steps, "baseline": baseline });
    std::fs::write(page, page_of(verdict, &results)).map_err(|error| of_file(page, &error))
}

fn page_of(verdict: Conclusion, results: &Value) -> String {
    // Escapes `<`, so that a string in the results cannot close the script element.
    let results = results.to_string().replace('<', "\\u003c");
    PAGE.replace("VERDICT", verdict.word()).replacen("RESULTS", &results, 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_of_a_run_becomes_part_of_the_page() {
        let page = page_of(Conclusion::Met, &json!({ "name": "</script><script>alert(1)</script> VERDICT RESULTS" }));
        assert_eq!(page.matches("<script").count(), PAGE.matches("<script").count());
        assert!(page.contains(r"\u003c/script> VERDICT RESULTS"));
    }

    #[test]
    fn a_long_run_has_few_points_that_keep_its_worst_second() {
        let second = |number: u64| {
            let (done, failed) = if number == 7777 { (3, 97) } else { (100, 0) };
            json!({ "began_at_unix_seconds": 500 + number, "done": done, "failed": failed, "p99_micros": failed + 1 })
        };
        let step = step_of(&json!({ "timeline": Vec::from_iter((0..20_000).map(second)) }));
        let points = step["points"].as_array().expect("a list");
        assert!(points.len() <= CHART_POINTS_MAX && points[points.len() - 1]["at"] == 20_000.0);
        let bad = Vec::from_iter(points.iter().filter(|point| point["failed"] != 0.0));
        assert!(bad.len() == 1 && bad[0]["lowest_rate"] == 3.0 && bad[0]["p99_micros"] == 98.0, "{bad:?}");
    }
}
