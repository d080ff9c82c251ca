//! Generates Grafana dashboards from short TOML pages.
//!
//! `grafana/dashboards/NAME.toml` defines only the content of each panel; Grafana loads the JSON next to it. This
//! module adds the common parts: the data source, the variables, the layout (three panels per row) and the style.

use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The version of Grafana's dashboard schema that is written. Later Grafana releases read it too.
const SCHEMA_VERSION: u32 = 39;
const PANELS_PER_ROW: usize = 3;
/// The panel width in grid columns. A Grafana row has 24.
const PANEL_WIDTH: usize = 24 / PANELS_PER_ROW;
const PANEL_HEIGHT: usize = 8;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Page {
    title: String,
    /// The question that the page answers.
    description: String,
    #[serde(default)]
    source: Source,
    /// Labels of `rondo_requests_total` by which the page can be filtered, in addition to the nodes.
    #[serde(default)]
    choices: Vec<String>,
    /// The time range at which the page opens, if it is not the last 30 minutes.
    days: Option<u32>,
    panel: Vec<Panel>,
}

/// The programs whose metrics a page shows.
#[derive(Deserialize, Clone, Copy, Default)]
#[serde(rename_all = "kebab-case")]
enum Source {
    #[default]
    Nodes,
    LoadGenerators,
}

impl Source {
    /// The dashboard variables by which the panels select their series.
    fn variables(self) -> Vec<Value> {
        match self {
            Source::Nodes => vec![
                variable("cluster", "label_values(rondo_ready, job)", false),
                // `up` also has a series for dead nodes.
                variable("node", "label_values(up{job=\"$cluster\"}, instance)", true),
            ],
            Source::LoadGenerators => {
                vec![variable("generator", "label_values(rondo_load_connections, instance)", true)]
            }
        }
    }
}

/// One question, and the series that answer it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Panel {
    title: String,
    /// How to interpret the panel.
    description: String,
    unit: Unit,
    /// The warning threshold, drawn as a red line.
    limit: Option<f64>,
    /// The lowest good value. A panel with it shows the latest values as numbers, in red or green.
    goal: Option<f64>,
    /// The text shown when there is no data. A panel without it must never be empty.
    nothing: Option<String>,
    /// The queries by legend. A legend may contain labels, as in `{{instance}}`.
    lines: BTreeMap<String, String>,
}

/// The unit of a panel, as named in the TOML pages.
#[derive(Deserialize, Clone, Copy, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum Unit {
    /// 1 is good and 0 is bad: drawn as a band, not as a line.
    YesNo,
    /// 1 is bad; the series is absent otherwise.
    Alarm,
    Count,
    Share,
    /// A share close to 1, with enough digits to tell its nines apart.
    FineShare,
    /// A share that may be negative.
    SignedShare,
    Seconds,
    Bytes,
    BytesPerSecond,
    PerSecond,
}

impl Unit {
    /// Grafana's name for the unit.
    fn of_grafana(self) -> &'static str {
        match self {
            Unit::YesNo | Unit::Alarm => "none",
            Unit::Count => "short",
            Unit::Share | Unit::FineShare | Unit::SignedShare => "percentunit",
            Unit::Seconds => "s",
            Unit::Bytes => "bytes",
            Unit::BytesPerSecond => "binBps",
            Unit::PerSecond => "ops",
        }
    }
}

/// Writes the JSON of every page.
pub fn write() -> Result<(), String> {
    for (path, json) in generate()? {
        fs::write(&path, written(json)).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        println!("{}", path.display());
    }
    Ok(())
}

/// Serializes a dashboard with one line per panel, to keep diffs readable.
fn written(mut dashboard: Value) -> String {
    let panels = dashboard["panels"].take();
    let panels: Vec<String> = panels.as_array().into_iter().flatten().map(Value::to_string).collect();
    let lines = format!("\"panels\":[\n{}\n]", panels.join(",\n"));
    format!("{dashboard}\n").replace("\"panels\":null", &lines)
}

/// The path and the expected content of each JSON file.
fn generate() -> Result<Vec<(PathBuf, Value)>, String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../grafana/dashboards");
    let entries = fs::read_dir(&folder).map_err(|error| format!("cannot read {}: {error}", folder.display()))?;
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .map(|path| {
            let bad = |error: &dyn core::fmt::Display| format!("{}: {error}", path.display());
            let text = fs::read_to_string(&path).map_err(|error| bad(&error))?;
            let page: Page = toml::from_str(&text).map_err(|error| bad(&error))?;
            let name = path.file_stem().expect("it ends in .toml").to_string_lossy();
            let json = dashboard(&name, &page).map_err(|error| bad(&error))?;
            Ok((path.with_extension("json"), json))
        })
        .collect()
}

fn dashboard(name: &str, page: &Page) -> Result<Value, String> {
    let panels: Vec<Value> =
        page.panel.iter().enumerate().map(|(place, panel)| drawn(place, panel)).collect::<Result<_, _>>()?;
    let mut variables =
        vec![json!({ "name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus" })];
    variables.extend(page.source.variables());
    variables.extend(page.choices.iter().map(|label| {
        variable(label, &format!("label_values(rondo_requests_total{{instance=~\"$node\"}}, {label})"), true)
    }));
    Ok(json!({
        "uid": format!("rondo-{name}"),
        "title": page.title,
        "description": page.description,
        "tags": ["rondo"],
        "schemaVersion": SCHEMA_VERSION,
        "editable": true,
        "graphTooltip": 1,
        "refresh": if page.days.is_some() { "5m" } else { "10s" },
        "time": { "from": page.days.map_or_else(|| "now-30m".to_owned(), |days| format!("now-{days}d")), "to": "now" },
        "links": [{
            "type": "dashboards", "title": "rondo", "tags": ["rondo"], "includeVars": true, "keepTime": true,
            "asDropdown": false, "targetBlank": false, "icon": "", "tooltip": "",
        }],
        "templating": { "list": variables },
        "panels": panels,
    }))
}

/// A dashboard variable whose values come from a Prometheus query.
fn variable(name: &str, query: &str, takes_many: bool) -> Value {
    let mut variable = json!({
        "name": name,
        "type": "query",
        "datasource": data_source(),
        "query": { "query": query, "refId": name },
        // Refresh when the time range changes, so that added and removed nodes show up.
        "refresh": 2,
        "sort": 3,
        "multi": takes_many,
        "includeAll": takes_many,
    });
    if takes_many {
        variable["current"] = json!({ "text": ["All"], "value": ["$__all"] });
    }
    variable
}

fn data_source() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

fn drawn(place: usize, panel: &Panel) -> Result<Value, String> {
    if !panel.title.ends_with('?') {
        return Err(format!("the title of a panel is a question: {:?}", panel.title));
    }
    let (kind, mut looks, mut options) = match panel.unit {
        Unit::YesNo => band(1),
        Unit::Alarm => band(0),
        _ => panel.goal.map_or_else(|| curves(panel.limit), figures),
    };
    match panel.unit {
        Unit::FineShare => looks["decimals"] = json!(4),
        Unit::SignedShare => looks["min"] = Value::Null,
        _ => {}
    }
    looks["unit"] = json!(panel.unit.of_grafana());
    if let Some(nothing) = &panel.nothing {
        looks["noValue"] = json!(nothing);
    }
    options["tooltip"] = json!({ "mode": "multi", "sort": "desc" });
    let targets = panel.lines.iter().zip('A'..).map(|((legend, query), letter)| {
        let span = if panel.goal.is_some() { "instant" } else { "range" };
        json!({ "refId": letter.to_string(), "expr": query, "legendFormat": legend, span: true })
    });
    let (row, column) = (place / PANELS_PER_ROW, place % PANELS_PER_ROW);
    Ok(json!({
        "id": place + 1,
        "type": kind,
        "title": panel.title,
        "description": panel.description,
        "datasource": data_source(),
        "gridPos": { "x": column * PANEL_WIDTH, "y": row * PANEL_HEIGHT, "w": PANEL_WIDTH, "h": PANEL_HEIGHT },
        "fieldConfig": { "defaults": looks, "overrides": [] },
        "options": options,
        "targets": targets.collect::<Vec<_>>(),
    }))
}

/// The panel type, field defaults and options for a band per series: green for the value `good`, else red.
fn band(good: u8) -> (&'static str, Value, Value) {
    let meaning = |value: u8| json!({ "text": if value == 1 { "yes" } else { "no" }, "color": if value == good { "green" } else { "red" } });
    let looks = json!({
        "mappings": [{ "type": "value", "options": { "0": meaning(0), "1": meaning(1) } }],
        "custom": { "fillOpacity": 70 },
    });
    (
        "state-timeline",
        looks,
        json!({ "mergeValues": true, "rowHeight": 0.9, "showValue": "auto", "legend": legend(false) }),
    )
}

/// The panel type, field defaults and options for a curve per series, with a red line at `limit`.
fn curves(limit: Option<f64>) -> (&'static str, Value, Value) {
    let mut looks = json!({ "min": 0, "custom": { "fillOpacity": 8, "showPoints": "never", "spanNulls": false } });
    if let Some(limit) = limit {
        let steps = [json!({ "color": "transparent", "value": null }), json!({ "color": "red", "value": limit })];
        looks["thresholds"] = json!({ "mode": "absolute", "steps": steps });
        looks["custom"]["thresholdsStyle"] = json!({ "mode": "line" });
    }
    ("timeseries", looks, json!({ "legend": legend(true) }))
}

/// The panel type, field defaults and options for the latest value of each series: green from `goal` on, else red.
fn figures(goal: f64) -> (&'static str, Value, Value) {
    let steps = [json!({ "color": "red", "value": null }), json!({ "color": "green", "value": goal })];
    let looks = json!({ "color": { "mode": "thresholds" }, "thresholds": { "mode": "absolute", "steps": steps } });
    let latest = json!({ "calcs": ["lastNotNull"], "values": false });
    ("stat", looks, json!({ "reduceOptions": latest, "textMode": "value_and_name", "graphMode": "none" }))
}

fn legend(is_shown: bool) -> Value {
    json!({ "displayMode": "list", "placement": "bottom", "showLegend": is_shown, "calcs": [] })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dashboards_are_what_their_pages_say() {
        for (path, json) in generate().expect("the pages can be read") {
            let found = fs::read_to_string(&path).ok().and_then(|text| serde_json::from_str(&text).ok());
            let is_current = found == Some(json);
            assert!(is_current, "{} is not what the .toml beside it says: run cargo xtask dashboards", path.display());
        }
    }
}
