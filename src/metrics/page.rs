//! Generates `docs/metrics.md` from the list of all metrics.

use std::fmt::Write;

use super::catalogue::AREAS;
use super::family::Family;

const HEAD: &str = include_str!("page.md");

pub fn page() -> String {
    let mut page = HEAD.to_owned();
    for (title, families) in AREAS {
        page.push_str(&format!("\n## {title}\n\n| Name | Type | Unit | Labels | Meaning |\n|---|---|---|---|---|\n"));
        families.iter().for_each(|family| page.push_str(&row(family)));
    }
    page
}

fn row(family: &Family) -> String {
    let Family { name, kind, help, .. } = family;
    let mut labels = String::new();
    for (label, words) in family.labels() {
        let comma = if labels.is_empty() { "" } else { ", " };
        let words = if words.is_empty() { String::new() } else { format!(" ({})", words.join(", ")) };
        write!(labels, "{comma}`{label}`{words}").expect("a String takes all that is written");
    }
    format!("| `{name}` | {} | {} | {labels} | {help} |\n", kind.word(), unit(name))
}

/// Returns the unit of a metric, which it derives from the suffix of the metric's name.
fn unit(name: &str) -> &'static str {
    let name = name.strip_suffix("_total").unwrap_or(name);
    ["seconds", "bytes"].into_iter().find(|unit| name.ends_with(unit)).unwrap_or("")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(name: &str) -> String {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name);
        std::fs::read_to_string(path).unwrap_or_default()
    }

    #[test]
    fn the_page_in_docs_is_that_of_the_catalogue() {
        assert!(document("metrics.md") == page(), "the catalogue has changed: cargo run -- metrics > docs/metrics.md");
    }

    #[test]
    fn what_operators_are_told_to_watch_exists() {
        let known: Vec<&str> =
            AREAS.iter().flat_map(|(_, families)| families.iter().map(|family| family.name)).collect();
        let unknown = |text: &str| {
            let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
            // A name with a single word after `rondo_` may be a crate, as in the log settings.
            let is_series = |word: &&str| {
                let is_ours = word.starts_with("rondo_") || word.starts_with("process_");
                is_ours && 2 <= word.matches('_').count() && !word.contains(|letter: char| letter.is_ascii_uppercase())
            };
            let series = words.filter(is_series);
            let parts = ["_bucket", "_sum", "_count"];
            let family = |name: &str| parts.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name).to_owned();
            series.map(family).filter(|family| !known.contains(&family.as_str())).collect::<Vec<_>>()
        };
        assert_eq!(unknown("`rondo_in_synk`, rate(rondo_request_latency_seconds_bucket[5m])"), ["rondo_in_synk"]);
        for name in
            ["install.md", "operations.md", "backups.md", "alerts.md", "recover.md", "reference.md", "metrics.md"]
        {
            assert_eq!(unknown(&document(name)), [""; 0], "{name}");
        }
    }
}
