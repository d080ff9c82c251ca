//! The figures of one run, as a table or as JSON.

use std::path::Path;

use serde::Serialize;
use serde_json::Value;

use super::harness::table::{Column, Row, line, markdown, table};
use super::overload::row::{self as overload, OverloadRow};
use super::slo::row::{self, PhaseRow};

#[derive(Clone, Debug, Default, Serialize)]
pub struct Figure {
    pub case: String,
    /// Requests in flight on each connection.
    pub depth: usize,
    /// CPU of the server (all nodes together) per operation, in microseconds.
    pub cpu_micros: f64,
    /// Operations answered in the measured window.
    pub operations: u64,
    /// Median latency in microseconds, where it was measured.
    pub p50_micros: Option<f64>,
    /// 99th percentile of latency in microseconds, where it was measured.
    pub p99_micros: Option<f64>,
}

impl Figure {
    /// A figure from the server's CPU time and the number of operations, without latencies.
    pub fn of_server(case: &str, depth: usize, cpu_seconds: f64, operations: u64) -> Figure {
        let cpu_micros = cpu_seconds * 1e6 / operations.max(1) as f64;
        Figure { case: case.to_owned(), depth, cpu_micros, operations, ..Figure::default() }
    }

    /// A figure from the load generator's result for gets or puts.
    pub fn of_load(case: &str, depth: usize, result: &Value, kind: &str) -> Result<Figure, String> {
        Ok(Figure {
            case: case.to_owned(),
            depth,
            cpu_micros: result["server_cpu_micros_per_operation"].as_f64().ok_or("nothing was answered")?,
            operations: result[kind]["done"].as_u64().unwrap_or(0),
            p50_micros: result[kind]["p50_micros"].as_f64(),
            p99_micros: result[kind]["p99_micros"].as_f64(),
        })
    }
}

#[derive(Debug, Serialize)]
struct Amount {
    what: String,
    value: f64,
    unit: &'static str,
    budget: Option<f64>,
}

/// The results of one case on several servers. The first server is this version.
#[derive(Debug, Serialize)]
pub struct Comparison {
    pub case: &'static str,
    pub depth: usize,
    pub standings: Vec<Standing>,
}

#[derive(Debug, Serialize)]
pub struct Standing {
    pub name: String,
    /// Median of the turns, in microseconds of CPU for each operation.
    pub cpu_micros: f64,
    /// The ratio of this version's CPU to that server's, as the median over the rounds.
    pub ours_to_theirs: f64,
}

#[derive(Debug, Default, Serialize)]
pub struct Report {
    figures: Vec<Figure>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    comparisons: Vec<Comparison>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    phases: Vec<PhaseRow>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    overloads: Vec<OverloadRow>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rows: Vec<Row>,
    amounts: Vec<Amount>,
    notes: Vec<String>,
}

impl Report {
    pub fn add(&mut self, figure: Figure) {
        self.figures.push(figure);
    }

    pub fn add_comparison(&mut self, comparison: Comparison) {
        self.comparisons.push(comparison);
    }

    /// Adds a row of `--only big`, `slo` or `size`, and shows it at once, because the whole run is long.
    pub fn add_row(&mut self, row: Row) {
        eprintln!("{}", row.line(row.has_kvrocks()));
        self.rows.push(row);
    }

    /// Adds a phase of `--only slo`, and shows it at once.
    pub fn add_phase(&mut self, phase: PhaseRow) {
        eprint!("{}", row::markdown(std::slice::from_ref(&phase)));
        self.phases.push(phase);
    }

    /// Adds a workload of `--only overload`, and shows it at once.
    pub fn add_overload(&mut self, row: OverloadRow) {
        eprint!("{}", overload::markdown(std::slice::from_ref(&row)));
        self.overloads.push(row);
    }

    /// Adds a measurement other than CPU per operation, with its budget in the same unit.
    pub fn add_amount(&mut self, what: impl Into<String>, value: f64, unit: &'static str, budget: Option<f64>) {
        self.amounts.push(Amount { what: what.into(), value, unit, budget });
    }

    /// Adds a remark for the reader.
    pub fn note(&mut self, note: &str) {
        self.notes.push(note.to_owned());
    }

    /// Writes JSON to `file` (`-` is standard output), or the table to standard output.
    pub fn write(&self, file: Option<&Path>) -> Result<(), String> {
        let json = || serde_json::to_string_pretty(self).map_err(|error| error.to_string());
        match file {
            Some(path) if path.as_os_str() == "-" => println!("{}", json()?),
            Some(path) => {
                std::fs::write(path, json()?).map_err(|error| format!("{}: {error}", path.display()))?;
                print!("{}", self.table());
            }
            None => print!("{}", self.table()),
        }
        Ok(())
    }

    /// Formats the report as Markdown.
    pub fn table(&self) -> String {
        let mut text = self.figures() + &self.comparisons() + &row::markdown(&self.phases);
        if !self.overloads.is_empty() {
            text += &format!("{}\n", overload::markdown(&self.overloads));
        }
        text += &markdown(&self.rows);
        if !self.amounts.is_empty() {
            text += &format!("\n{}", self.amounts());
        }
        for note in &self.notes {
            text += &format!("\n{note}\n");
        }
        text
    }

    fn figures(&self) -> String {
        let numbers = ["depth", "server CPU/op", "operations", "p50", "p99"].map(Column::Right);
        let lines = self.figures.iter().map(|figure| {
            line([
                figure.case.clone(),
                figure.depth.to_string(),
                format!("{:.2} us", figure.cpu_micros),
                figure.operations.to_string(),
                micros(figure.p50_micros),
                micros(figure.p99_micros),
            ])
        });
        table([Column::Left("case")].into_iter().chain(numbers), lines)
    }

    /// Formats the comparisons: a column per server, with the ratio of this version's CPU to that server's.
    fn comparisons(&self) -> String {
        let Some(fullest) = self.comparisons.iter().max_by_key(|comparison| comparison.standings.len()) else {
            return String::new();
        };
        let names = || fullest.standings.iter().map(|standing| &*standing.name);
        let lines = self.comparisons.iter().map(|Comparison { case, depth, standings }| {
            let cell = |(place, name)| match standings.iter().find(|standing| standing.name == name) {
                None => String::new(),
                Some(ours) if place == 0 => format!("{:.2} us", ours.cpu_micros),
                Some(Standing { cpu_micros, ours_to_theirs, .. }) => {
                    format!("{cpu_micros:.2} us (x {ours_to_theirs:.2})")
                }
            };
            line([(*case).to_owned(), depth.to_string()].into_iter().chain(names().enumerate().map(cell)))
        });
        table([Column::Left("case"), Column::Right("depth")].into_iter().chain(names().map(Column::Right)), lines)
    }

    fn amounts(&self) -> String {
        let lines = self.amounts.iter().map(|Amount { what, value, unit, budget }| {
            let with_unit = |value: f64| format!("{value:.1} {unit}");
            line([what.clone(), with_unit(*value), budget.map_or_else(String::new, with_unit)])
        });
        table([Column::Left("amount"), Column::Right("measured"), Column::Right("budget")], lines)
    }
}

fn micros(value: Option<f64>) -> String {
    value.map_or_else(String::new, |value| format!("{value:.1} us"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_figure_has_its_table() {
        let mut report = Report::default();
        assert_eq!(report.table(), "");
        report.add(Figure::of_server("get, REST", 1, 2.0, 1_000_000));
        let standing = |name: &str| Standing { name: name.to_owned(), cpu_micros: 4.0, ours_to_theirs: 0.5 };
        report.add_comparison(Comparison { case: "get", depth: 1, standings: vec![standing("a"), standing("b")] });
        report.add_comparison(Comparison { case: "put", depth: 16, standings: vec![standing("a")] });
        report.add_amount("memory", 20.0, "MiB", Some(64.0));
        report.note("A note.");
        let expected = [
            "| case | depth | server CPU/op | operations | p50 | p99 |",
            "|---|--:|--:|--:|--:|--:|",
            "| get, REST | 1 | 2.00 us | 1000000 |  |  |",
            "| case | depth | a | b |",
            "|---|--:|--:|--:|",
            "| get | 1 | 4.00 us | 4.00 us (x 0.50) |",
            "| put | 16 | 4.00 us |  |",
            "",
            "| amount | measured | budget |",
            "|---|--:|--:|",
            "| memory | 20.0 MiB | 64.0 MiB |",
            "",
            "A note.\n",
        ];
        assert_eq!(report.table(), expected.join("\n"));
    }
}
