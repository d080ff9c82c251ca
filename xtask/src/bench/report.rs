//! The figures of one run, as a table or as JSON.

use std::path::Path;

use serde::Serialize;
use serde_json::Value;

use super::harness::table::{Row, markdown};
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
    /// The budget, in microseconds of CPU per operation.
    pub budget_micros: Option<f64>,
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
            budget_micros: None,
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

    /// Adds a row of `--only big` or `--only slo`, and shows it at once, because the whole run is long.
    pub fn add_row(&mut self, row: Row) {
        eprintln!("{}", row.line(row.has_kvrocks()));
        self.rows.push(row);
    }

    /// Adds a phase of `--only slo`, and shows it at once.
    pub fn add_phase(&mut self, phase: PhaseRow) {
        eprint!("{}", row::markdown(std::slice::from_ref(&phase)));
        self.phases.push(phase);
    }

    /// Adds a measurement other than CPU per operation, with its budget in the same unit.
    pub fn add_amount(&mut self, what: impl Into<String>, value: f64, unit: &'static str, budget: Option<f64>) {
        self.amounts.push(Amount { what: what.into(), value, unit, budget });
    }

    /// Adds a remark for the reader.
    pub fn note(&mut self, note: &str) {
        self.notes.push(note.to_owned());
    }

    /// The CPU per operation of the echo at this depth in this run.
    fn echo_micros(&self, depth: usize) -> Option<f64> {
        let echo = self.figures.iter().find(|figure| figure.case == "kernel TCP echo" && figure.depth == depth);
        echo.map(|figure| figure.cpu_micros)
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
        let mut table = String::new();
        if !self.figures.is_empty() {
            table += "| case | depth | server CPU/op | x echo | budget | operations | p50 | p99 |\n|---|--:|--:|--:|--:|--:|--:|--:|\n";
        }
        for figure in &self.figures {
            let ratio = self.echo_micros(figure.depth).filter(|echo| *echo > 0.0).map(|echo| figure.cpu_micros / echo);
            table += &format!(
                "| {} | {} | {:.2} us | {} | {} | {} | {} | {} |\n",
                figure.case,
                figure.depth,
                figure.cpu_micros,
                ratio.map_or_else(String::new, |ratio| format!("{ratio:.1}")),
                micros(figure.budget_micros),
                figure.operations,
                micros(figure.p50_micros),
                micros(figure.p99_micros),
            );
        }
        table += &self.comparisons();
        table += &row::markdown(&self.phases);
        table += &markdown(&self.rows);
        if !self.amounts.is_empty() {
            table += "\n| amount | measured | budget |\n|---|--:|--:|\n";
        }
        for amount in &self.amounts {
            let budget = amount.budget.map_or_else(String::new, |budget| format!("{budget:.1} {}", amount.unit));
            table += &format!("| {} | {:.1} {} | {budget} |\n", amount.what, amount.value, amount.unit);
        }
        for note in &self.notes {
            table += &format!("\n{note}\n");
        }
        table
    }
}

impl Report {
    /// Formats the comparisons: a column per server, with the ratio of this version's CPU to that server's.
    fn comparisons(&self) -> String {
        let Some(fullest) = self.comparisons.iter().max_by_key(|comparison| comparison.standings.len()) else {
            return String::new();
        };
        let names: Vec<&str> = fullest.standings.iter().map(|standing| &*standing.name).collect();
        let mut table = format!("| case | depth | {} |\n|---|--:|{}\n", names.join(" | "), "--:|".repeat(names.len()));
        for Comparison { case, depth, standings } in &self.comparisons {
            table += &format!("| {case} | {depth} |");
            for (place, name) in names.iter().enumerate() {
                let standing = standings.iter().find(|standing| standing.name == *name);
                table += &match standing {
                    None => "  |".to_owned(),
                    Some(ours) if place == 0 => format!(" {:.2} us |", ours.cpu_micros),
                    Some(Standing { cpu_micros, ours_to_theirs, .. }) => {
                        format!(" {cpu_micros:.2} us (x {ours_to_theirs:.2}) |")
                    }
                };
            }
            table += "\n";
        }
        table
    }
}

fn micros(value: Option<f64>) -> String {
    value.map_or_else(String::new, |value| format!("{value:.1} us"))
}
