//! The command `report`: one verdict on several results, and their page.

use std::io;

use serde_json::json;

use super::{Conclusion, Findings, baseline, html, merge};
use crate::cli::ReportArguments;

pub(crate) fn perform(arguments: &ReportArguments) -> io::Result<Findings> {
    let (results, baselines) = (merge::read_all(&arguments.results)?, merge::read_all(&arguments.baseline)?);
    if 1 < baselines.len() {
        return Err(io::Error::other("--baseline takes one result, or the parts of one"));
    }
    if 1 < results.len() && arguments.json.is_some() {
        return Err(io::Error::other("--json writes one result: pass only the parts of one command"));
    }
    let mut runs = Vec::from_iter(baselines.iter().map(|baseline| baseline.document.clone()));
    let mut all = Findings { text: String::new(), document: json!({}), problems: Vec::new(), is_undecided: true };
    for mut result in results {
        let name = result.document["name"].as_str().unwrap_or_default().to_owned();
        if let Some(baseline) = baselines.first() {
            baseline::compare(&baseline.document, &mut result, arguments.tolerance)
                .map_err(|why| io::Error::other(format!("{name}: {why}")))?;
        }
        result.set_verdict();
        all.is_undecided &= result.conclusion() != Conclusion::Missed;
        all.text += &format!("{name}:\n{}\n", result.text);
        all.problems.extend(result.problems.iter().map(|problem| format!("{name}: {problem}")));
        if arguments.json.is_some() {
            all.document = result.document.clone();
        }
        runs.push(result.document);
    }
    html::write(runs, &arguments.output)?;
    Ok(all)
}
