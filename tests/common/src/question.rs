//! Expands the queries of a dashboard for Prometheus, and checks that their results can be drawn.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::Value;

use crate::prometheus::{Prometheus, numbers_of};

/// One query of one panel, with its variables filled in.
#[derive(Clone, Debug)]
pub struct Question {
    pub panel: String,
    pub query: String,
    /// The legend format of its series.
    pub legend: String,
    /// True if the panel has a text for an empty result.
    pub may_be_empty: bool,
}

/// All queries of these dashboards. A variable without values is an error.
pub fn of_dashboards(paths: &[PathBuf], prometheus: &Prometheus) -> Result<Vec<Question>, String> {
    let mut questions = Vec::new();
    for path in paths {
        let text = std::fs::read_to_string(path).expect("it can be read");
        let dashboard: Value = serde_json::from_str(&text).expect("it is JSON");
        questions.extend(of_dashboard(&dashboard, prometheus)?);
    }
    Ok(questions)
}

fn of_dashboard(dashboard: &Value, prometheus: &Prometheus) -> Result<Vec<Question>, String> {
    let title = text(&dashboard["title"]);
    // Grafana's built-in variable, at its minimum of four scrape intervals.
    let mut variables = BTreeMap::from([("__rate_interval".to_owned(), "2s".to_owned())]);
    for variable in list(&dashboard["templating"]["list"]).iter().filter(|variable| variable["type"] == "query") {
        let name = text(&variable["name"]);
        let found = choices(&filled(text(&variable["query"]["query"]), &variables), prometheus)?;
        let Some(first) = found.first() else {
            return Err(format!("{title}: there is nothing to choose for ${name}"));
        };
        // Expand the variable as Grafana does: all choices if it is multi-valued, otherwise the first.
        let escaped: Vec<String> = found.iter().map(|choice| choice.replace('.', "\\\\.")).collect();
        let value = if variable["multi"] == true { format!("({})", escaped.join("|")) } else { first.clone() };
        variables.insert(name.to_owned(), value);
    }
    let of_panel = |panel: &Value, target: &Value| Question {
        panel: format!("{title}: {}", text(&panel["title"])),
        query: filled(text(&target["expr"]), &variables),
        legend: text(&target["legendFormat"]).to_owned(),
        may_be_empty: panel["fieldConfig"]["defaults"]["noValue"].is_string(),
    };
    let panels = list(&dashboard["panels"]).iter();
    Ok(panels.flat_map(|panel| list(&panel["targets"]).iter().map(move |target| of_panel(panel, target))).collect())
}

/// The values of `label_values(SELECTOR, LABEL)`, the one kind of look-up that our variables make.
fn choices(lookup: &str, prometheus: &Prometheus) -> Result<Vec<String>, String> {
    let inner = lookup.strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')'));
    let (selector, label) =
        inner.and_then(|inner| inner.rsplit_once(", ")).ok_or(format!("not a look-up: {lookup}"))?;
    let found = prometheus.ask(&format!("label/{label}/values"), &[("match[]", selector)])?;
    Ok(list(&found).iter().map(|value| text(value).to_owned()).collect())
}

fn filled(query: &str, variables: &BTreeMap<String, String>) -> String {
    variables.iter().fold(query.to_owned(), |query, (name, value)| query.replace(&format!("${name}"), value))
}

impl Question {
    /// Checks that the result of the query can be drawn.
    pub fn check(&self, prometheus: &Prometheus) -> Result<(), String> {
        self.find_trouble(prometheus).map_err(|trouble| format!("{}: {trouble}\n    {}", self.panel, self.query))
    }

    fn find_trouble(&self, prometheus: &Prometheus) -> Result<(), String> {
        find_all_series(&self.query, prometheus)?;
        let series = prometheus.drawn(&self.query)?;
        if !self.may_be_empty && !series.iter().any(|series| !numbers_of(series).is_empty()) {
            return Err("there is nothing to draw".to_owned());
        }
        let mut labels = self.legend.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
        match labels.find(|label| series.iter().any(|series| series["metric"][label].is_null())) {
            Some(label) => Err(format!("the legend names the label {label}, which the answer lacks")),
            None => Ok(()),
        }
    }
}

/// Checks that each series in a query exists with the requested labels. `a or b` would hide a missing one.
pub fn find_all_series(query: &str, prometheus: &Prometheus) -> Result<(), String> {
    for selector in selectors(query) {
        let found = prometheus.ask("series", &[("match[]", selector)])?;
        if list(&found).is_empty() {
            return Err(format!("no series is called {selector}"));
        }
    }
    Ok(())
}

/// The selectors of node series in a query, each with its braces.
pub fn selectors(query: &str) -> Vec<&str> {
    let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_' || letter == ':';
    let mut found = Vec::new();
    let mut rest = query;
    while let Some(start) = rest.find(|letter: char| is_of_name(letter) || letter == '"') {
        rest = &rest[start..];
        if let Some(quoted) = rest.strip_prefix('"') {
            rest = quoted.split_once('"').map_or("", |(_, behind)| behind);
            continue;
        }
        let name = rest.find(|letter| !is_of_name(letter)).unwrap_or(rest.len());
        let braces = if rest[name..].starts_with('{') { rest[name..].find('}').map_or(0, |end| end + 1) } else { 0 };
        if ["rondo_", "rondo:", "process_"].iter().any(|ours| rest.starts_with(ours)) || &rest[..name] == "up" {
            found.push(&rest[..name + braces]);
        }
        rest = &rest[name + braces..];
    }
    found
}

/// The items of a required JSON array.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("a list was expected, not {value}"))
}

/// A required JSON string.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("a text was expected, not {value}"))
}

#[test]
fn every_series_of_a_query_is_found_with_its_labels_and_no_word_beside_it() {
    let query = "sum by (up_to) (rate(rondo_a_total{kind=\"up\"}[5m])) / on (instance) rondo:b > 3 or up == 0";
    assert_eq!(selectors(query), ["rondo_a_total{kind=\"up\"}", "rondo:b", "up"]);
}
