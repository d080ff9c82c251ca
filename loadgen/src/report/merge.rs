//! Reads result files, and merges the parts of each command into one result.

use std::io;
use std::path::{Path, PathBuf};

use rondo_command_line::read_text_file;
use serde::Deserialize;
use serde_json::{Value, json};

use super::parts::PartGroup;
use super::{Conclusion, Findings};
use crate::limits::RESULT_BYTES_MAX;
use crate::results::slo::Slo;
use crate::results::summary::Summary;
use crate::workload::part::Part;

/// The result of one command. Its document has a `name`.
#[derive(Debug)]
pub(super) struct CommandResult {
    pub(super) findings: Findings,
    /// `None` for `step`, and up to version 0.4.
    pub(super) summary: Option<Summary>,
}

/// Returns the results in the order of their first files.
pub(super) fn read_all(paths: &[PathBuf]) -> io::Result<Vec<CommandResult>> {
    let (mut results, mut groups) = (Vec::new(), Vec::<(usize, PartGroup<'_>)>::new());
    for (position, path) in paths.iter().enumerate() {
        let (mut document, summary) = read(path)
            .map_err(|why| io::Error::other(format!("{}: {why}; pass files written by --json", path.display())))?;
        match summary {
            Some(summary) if summary.part != Part::WHOLE => {
                match groups.iter_mut().find(|(_, group)| group.takes(&summary)) {
                    Some((_, group)) => group.add(path, summary).map_err(io::Error::other)?,
                    None => groups.push((position, PartGroup::new(path, summary, &mut document))),
                }
            }
            summary => {
                document["name"] = json!(path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy());
                results.push((position, CommandResult { findings: of_whole(document, summary.as_ref()), summary }));
            }
        }
    }
    let all = Vec::from_iter(groups.iter().map(|(_, group)| group));
    all.iter().try_for_each(|group| group.check(&all)).map_err(io::Error::other)?;
    for (position, group) in groups {
        let (findings, summary) = group.finish();
        results.push((position, CommandResult { findings, summary: Some(summary) }));
    }
    results.sort_by_key(|(position, _)| *position);
    Ok(results.into_iter().map(|(_, result)| result).collect())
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
