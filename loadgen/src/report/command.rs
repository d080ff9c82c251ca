//! The command `report`: one verdict on several results, and their page.

use std::io;

use serde_json::json;

use super::{Conclusion, Findings, baseline, html, loaded_keys, merge};
use crate::cli::ReportArguments;

pub(crate) fn perform(arguments: &ReportArguments) -> io::Result<Findings> {
    let (results, baselines) = (merge::read_all(&arguments.results)?, merge::read_all(&arguments.baseline)?);
    if 1 < baselines.len() {
        return Err(io::Error::other("--baseline takes one result, or the parts of one"));
    }
    if 1 < results.len() && arguments.json.is_some() {
        return Err(io::Error::other("--json writes one result: pass only the parts of one command"));
    }
    let baseline = baselines.into_iter().next().map(|baseline| baseline.findings.document);
    let (results, summaries): (Vec<_>, Vec<_>) = results.into_iter().map(|read| (read.findings, read.summary)).unzip();
    let known = Vec::from_iter(summaries.iter().flatten());
    let mut all = Findings { text: String::new(), document: json!({}), problems: Vec::new(), is_undecided: true };
    let mut steps = Vec::new();
    for (mut result, summary) in results.into_iter().zip(&summaries) {
        let name = result.document["name"].as_str().unwrap_or_default().to_owned();
        summary.iter().flat_map(|run| loaded_keys::problems(run, &known)).for_each(|problem| result.miss(problem));
        if let Some(baseline) = &baseline {
            baseline::compare(baseline, &mut result, arguments.tolerance)
                .map_err(|why| io::Error::other(format!("{name}: {why}")))?;
        }
        result.set_verdict();
        all.is_undecided &= result.conclusion() != Conclusion::Missed;
        all.text += &format!("{name}:\n{}\n", result.text);
        all.problems.extend(result.problems.iter().map(|problem| format!("{name}: {problem}")));
        steps.push(html::step_of(&result.document));
        if arguments.json.is_some() {
            all.document = result.document;
        }
    }
    html::write(all.conclusion(), steps, baseline.as_ref().map(html::step_of), &arguments.output)?;
    Ok(all)
}
