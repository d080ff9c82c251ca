//! Reads result files, and merges the parts of each command into one result.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use rondo_command_line::read_text_file;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Conclusion, Findings};
use crate::limits::{RESULT_BYTES_MAX, START_SPREAD_MAX};
use crate::results::slo::Slo;
use crate::results::summary::{Summary, Verb};
use crate::workload::part::Part;

/// The fields that a merged result takes from its first part.
const CIRCUMSTANCES: [&str; 3] = ["machine", "command", "ended_at_unix_seconds"];

struct PartFile<'a> {
    path: &'a Path,
    summary: Summary,
    circumstances: [Value; CIRCUMSTANCES.len()],
}

/// Returns the whole results, and then the merged ones. Each document has a `name`.
pub(super) fn read_all(paths: &[PathBuf]) -> io::Result<Vec<Findings>> {
    let (mut results, mut groups) = (Vec::new(), Vec::<Vec<PartFile<'_>>>::new());
    for path in paths {
        let (mut document, summary) = read(path)
            .map_err(|why| io::Error::other(format!("{}: {why}; pass files written by --json", path.display())))?;
        match summary {
            Some(summary) if summary.part != Part::WHOLE => {
                let part = PartFile { path, summary, circumstances: CIRCUMSTANCES.map(|name| document[name].take()) };
                match groups.iter_mut().find(|group| group[0].summary.setup == part.summary.setup) {
                    Some(group) => group.push(part),
                    None => groups.push(vec![part]),
                }
            }
            summary => {
                document["name"] = json!(name_of(path));
                results.push(of_whole(document, summary.as_ref()));
            }
        }
    }
    groups.iter_mut().for_each(|group| group.sort_by_key(|part| part.summary.timeline.started_at));
    groups.iter().try_for_each(|group| check(group, &groups)).map_err(io::Error::other)?;
    results.extend(groups.into_iter().map(merge));
    Ok(results)
}

fn read(path: &Path) -> Result<(Value, Option<Summary>), String> {
    let text = read_text_file(path, RESULT_BYTES_MAX).map_err(|error| error.to_string())?;
    if text.is_empty() {
        return Err("the file is empty, so its command has failed or is still running".to_owned());
    }
    let document: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    if ["get", "steps", "trials"].iter().all(|field| document[field].is_null()) {
        return Err("the file does not contain benchmark results".to_owned());
    }
    let mut summary = Option::<Summary>::deserialize(&document["mergeable"]).map_err(|error| error.to_string())?;
    if let Some(summary) = &mut summary {
        summary.timeline.seconds = Vec::deserialize(&document["timeline"]).map_err(|error| error.to_string())?;
    }
    Ok((document, summary))
}

fn of_whole(document: Value, summary: Option<&Summary>) -> Findings {
    let mut text = summary.map(super::as_text).unwrap_or_default();
    text.extend(document["peak_per_second"].as_f64().map(|peak| format!("peak: {peak:.0}/s\n")));
    let problems = Vec::deserialize(&document["missed"]).unwrap_or_else(|_| {
        text += "this result is of version 0.4 or earlier, and is judged by its counts\n";
        problems_of_released(&document)
    });
    Findings { is_undecided: document["verdict"] == Conclusion::Undecided.word(), text, document, problems }
}

/// Up to version 0.4 a result has no verdict, and its objectives leave out requests that failed or were not sent.
fn problems_of_released(document: &Value) -> Vec<String> {
    let count = |value: &Value| value.as_u64().unwrap_or_default();
    let missed = document["objectives"].as_array().into_iter().flatten().filter_map(|found| {
        let slo: Slo = found["slo"].as_str()?.parse().ok()?;
        let counts = slo.kind.map_or(document, |kind| &document[kind.name()]);
        let failed = count(&counts["failed"]).saturating_add(count(&document["unsent"]));
        (found["is_met"] == false || slo.is_missed_by(count(&counts["done"]), failed)).then_some(slo.text)
    });
    let is_load = document["what"].as_str().is_some_and(|what| what.starts_with("load"));
    let others = [
        (count(&document["wrong_keys"]) != 0, "keys are wrong"),
        (is_load && count(&document["failed"]) != 0, "keys were not written"),
        (document.get("peak_per_second").is_some_and(Value::is_null), "no peak was found"),
    ];
    missed.chain(others.into_iter().filter(|(applies, _)| *applies).map(|(_, problem)| problem.to_owned())).collect()
}

/// Checks that `group` has each part once, and that the parts of a run began together.
fn check(group: &[PartFile<'_>], all: &[Vec<PartFile<'_>>]) -> Result<(), String> {
    let (first, last) = (&group[0], &group[group.len() - 1]);
    let (setup, count, name) = (&first.summary.setup, first.summary.part.count, first.path.display());
    let mut found = BTreeMap::new();
    for PartFile { path, summary, .. } in group {
        if let Some(other) = found.insert(summary.part.index, path) {
            return Err(format!(
                "{} and {} are both part {}: pass each once",
                other.display(),
                path.display(),
                summary.part
            ));
        }
    }
    let missing =
        (1..=count).map(|number| Part { index: number % count, count }).filter(|part| !found.contains_key(&part.index));
    let missing = Vec::from_iter(missing.map(String::from));
    if !missing.is_empty() {
        let others =
            all.iter().filter(|other| (other.len() as u64) < other[0].summary.part.count).map(|other| &other[0]);
        let mut others = others.filter(|other| other.summary.setup.verb == setup.verb && other.summary.setup != *setup);
        return Err(match others.next() {
            Some(other) => {
                let differences = setup.differences(&other.summary.setup).join(", ");
                format!("{name} and {} do not belong together: {differences}", other.path.display())
            }
            None => format!("{name} is one of {count} parts, and these are missing: {}", missing.join(", ")),
        });
    }
    let spread = last.summary.timeline.started_at - first.summary.timeline.started_at;
    if setup.verb == Verb::Run && START_SPREAD_MAX < spread {
        return Err(format!("{} began {spread:.1?} after {name}: give all parts one --start-at", last.path.display()));
    }
    Ok(())
}

fn merge(mut group: Vec<PartFile<'_>>) -> Findings {
    let PartFile { path, mut summary, circumstances } = group.remove(0);
    let name = format!("{} and {} more", name_of(path), group.len());
    group.into_iter().for_each(|part| summary.add(part.summary));
    summary.part = Part::WHOLE;
    let mut merged = Findings::of(&summary);
    merged.document["name"] = json!(name);
    CIRCUMSTANCES.into_iter().zip(circumstances).for_each(|(field, value)| merged.document[field] = value);
    merged
}

fn name_of(path: &Path) -> String {
    path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_no_result_is_named() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("run.json");
        for text in ["", "{}", "[1]", r#"{"get": {}, "mergeable": {}}"#] {
            std::fs::write(&path, text).expect("written");
            let error = read_all(std::slice::from_ref(&path)).expect_err("no result");
            assert!(error.to_string().contains("run.json"), "{error}");
        }
    }
}
