//! Compares a result with an earlier one (`report --baseline`). It reads the JSON, which all versions have written.
//!
//! The noise of a difference is twice its standard error. That of a rate or a latency comes from the spread of the
//! figure over the seconds of each run, by the median absolute deviation. With the standard deviation, a few very bad
//! seconds would widen the noise enough to hide themselves.

use std::collections::BTreeMap;

use comfy_table::Table;
use serde::Serialize;
use serde_json::{Value, json};

use super::Findings;
use crate::limits::{NOISE_SECONDS_MIN, WHOLE_SECOND_MIN};
use crate::results::tally::Kind;

/// The options of a result that change its load.
const LOAD_OPTIONS: [&str; 8] =
    ["--keyspace", "--ring-share", "--keys-file", "--r", "--w", "--strict", "--arrivals", "batch-size"];
/// The standard deviation of a normal distribution, in median absolute deviations.
const DEVIATIONS: f64 = 1.4826;

#[derive(Debug)]
struct Figure {
    name: String,
    value: f64,
    standard_error: Option<f64>,
    is_more_better: bool,
}

#[derive(Debug, Serialize)]
struct Difference {
    figure: String,
    baseline: f64,
    /// `None` if the result lacks the figure, which is a regression.
    found: Option<f64>,
    /// `None` if the runs are too short to tell.
    noise: Option<f64>,
    is_regression: bool,
}

/// Adds the differences to the text and the document of `result`, and each regression to its problems.
pub(super) fn compare(baseline: &Value, result: &mut Findings, tolerance: f64) -> Result<(), String> {
    let (ours, theirs) = (load_of(&result.document), load_of(baseline));
    let pairs =
        ours.iter().filter_map(|(name, ours)| Some((name, ours, theirs.get(name).filter(|theirs| *theirs != ours)?)));
    let unlike =
        Vec::from_iter(pairs.map(|(name, ours, theirs)| format!("{name} is {ours:?}, and {theirs:?} in the baseline")));
    if !unlike.is_empty() {
        return Err(format!("{}: compare results of the same load, or omit --baseline", unlike.join("; ")));
    }
    let differences = differences(baseline, &result.document, tolerance);
    if differences.iter().all(|difference| difference.found.is_none()) && result.problems.is_empty() {
        return Err("it has no figure in common with the baseline: compare results of the same command".to_owned());
    }
    let mut table = Table::new();
    table.set_header(["", "baseline", "found", "change", "noise", ""]);
    for Difference { figure, baseline, found, noise, is_regression } in &differences {
        let shown = |value: Option<f64>| value.map_or("-".to_owned(), |value| format!("{value:.3}"));
        let change = found.map(|found| (found / baseline - 1.0) * 100.0).filter(|change| change.is_finite());
        let change = change.map_or("-".to_owned(), |change| format!("{change:+.1}%"));
        let word = if *is_regression { "REGRESSION" } else { "" }.to_owned();
        table.add_row([figure.clone(), shown(Some(*baseline)), shown(*found), change, shown(*noise), word]);
        if *is_regression {
            result.miss(format!("regression of {figure}"));
        }
    }
    result.text.extend(baseline["what"].as_str().map(|what| format!("the baseline is {what}\n")));
    result.text += &format!("{table}\n");
    result.document["differences"] = json!(differences);
    Ok(())
}

/// Describes the load of a result, as far as its version has. The cluster, the parts and the times may differ.
fn load_of(result: &Value) -> BTreeMap<&'static str, String> {
    let setup = if result["setup"].is_null() { &result["mergeable"]["setup"] } else { &result["setup"] };
    let command = [("steps", "step"), ("trials", "find-peak")].into_iter().find(|(field, _)| !result[field].is_null());
    // Up to version 0.4, the title is followed by the time that it took.
    let title = setup["title"].as_str().or_else(|| Some(result["what"].as_str()?.rsplit_once(", ")?.0));
    // A series has many rates.
    let title = if command.is_some() { title.and_then(|title| Some(title.split_once(", ")?.1)) } else { title };
    let text =
        |value: &Value| value.as_str().map(str::to_owned).or_else(|| (!value.is_null()).then(|| value.to_string()));
    let options = LOAD_OPTIONS.map(|name| (name, text(&setup["options"][name])));
    let more = [
        ("the series", Some(command.map_or("none", |(_, name)| name).to_owned())),
        ("the load", title.map(str::to_owned)),
        ("--client", text(&result["through_client"])),
        ("--connections times --depth", text(&result["mergeable"]["in_flight"])),
        // The objectives define a peak.
        ("--slo", text(&setup["objectives"]).filter(|_| command.is_some())),
    ];
    options.into_iter().chain(more).filter_map(|(name, value)| Some((name, value?))).collect()
}

fn differences(baseline: &Value, result: &Value, tolerance: f64) -> Vec<Difference> {
    let found = figures(result);
    let difference = |old: Figure| {
        let new = found.iter().find(|new| new.name == old.name);
        let noise = new.and_then(|new| Some(2.0 * new.standard_error?.hypot(old.standard_error?)));
        let worse_by = new.map(|new| if old.is_more_better { old.value - new.value } else { new.value - old.value });
        let is_regression = worse_by.is_none_or(|worse_by| noise.unwrap_or(0.0).max(old.value * tolerance) < worse_by);
        Difference { figure: old.name, baseline: old.value, found: new.map(|new| new.value), noise, is_regression }
    };
    figures(baseline).into_iter().map(difference).collect()
}

fn figures(result: &Value) -> Vec<Figure> {
    let mut figures = Vec::new();
    let mut add = |name: &str, value: Option<f64>, standard_error, is_more_better| {
        let value = value.filter(|value| value.is_finite());
        figures.extend(value.map(|value| Figure { name: name.to_owned(), value, standard_error, is_more_better }));
    };
    add("peak/s", result["peak_per_second"].as_f64(), None, true);
    for step in result["steps"].as_array().into_iter().flatten() {
        add(&format!("answered in time/s at {} x peak", step["factor"]), step["good_per_second"].as_f64(), None, true);
    }
    // The latencies of two searches are those of different rates.
    if result["trials"].is_null()
        && let [Some(done), Some(failed), Some(seconds)] =
            ["done", "failed", "seconds"].map(|name| result[name].as_f64())
    {
        add("done/s", Some(done / seconds), standard_error(result, |second| second["done"].as_f64()), true);
        let percent = |count: f64| Some(100.0 * count / (done + failed));
        add("failed, %", percent(failed), percent(failed.sqrt()), false);
        for (kind, rank) in Kind::ALL.into_iter().flat_map(|kind| ["p50", "p99"].map(|rank| (kind.name(), rank))) {
            let millis = |period: &Value| Some(period[kind][format!("{rank}_micros")].as_f64()? / 1e3);
            add(&format!("{kind} {rank}, ms"), millis(result), standard_error(result, millis), false);
        }
    }
    figures
}

fn standard_error(result: &Value, figure: impl Fn(&Value) -> Option<f64>) -> Option<f64> {
    let is_measured = |second: &&Value| {
        let is_whole = second["length_seconds"].as_f64().is_none_or(|length| WHOLE_SECOND_MIN.as_secs_f64() <= length);
        is_whole && second["is_warmup"] != true
    };
    let values: Vec<f64> = result["timeline"].as_array()?.iter().filter(is_measured).filter_map(figure).collect();
    if values.len() < NOISE_SECONDS_MIN {
        return None;
    }
    let middle = median(values.clone());
    Some(
        DEVIATIONS * median(values.iter().map(|value| (value - middle).abs()).collect()) / (values.len() as f64).sqrt(),
    )
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(done: u64, failed: u64, p99: Option<u64>, seconds: [u64; 5]) -> Value {
        let timeline = seconds.map(|p99| json!({ "done": done / 5, "get": { "p99_micros": p99 } }));
        json!({ "done": done, "failed": failed, "seconds": 5, "get": { "p99_micros": p99 }, "timeline": timeline })
    }

    #[test]
    fn a_regression_exceeds_the_tolerance_and_the_noise() {
        let baseline = result(1000, 0, Some(100), [100; 5]);
        for (found, wanted) in [
            (result(2000, 0, Some(50), [50; 5]), ""),
            (result(950, 1, Some(109), [109; 5]), ""),
            (result(1000, 0, Some(120), [40, 80, 120, 160, 200]), ""),
            (result(1000, 0, Some(120), [120; 5]), "get p99, ms"),
            (result(1000, 0, Some(120), [100, 100, 100, 100, 9000]), "get p99, ms"),
            (result(1000, 0, None, [100; 5]), "get p99, ms"),
            (result(800, 0, Some(100), [100; 5]), "done/s"),
            (result(1000, 20, Some(100), [100; 5]), "failed, %"),
        ] {
            let regressions = differences(&baseline, &found, 0.1).into_iter().filter(|found| found.is_regression);
            assert_eq!(String::from_iter(regressions.map(|found| found.figure)), wanted, "{found}");
        }
    }
}
