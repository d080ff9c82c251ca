//! Counts the outcomes of damage and power cuts, and formats them as the tables in `docs/faults.md`.

use clap::ValueEnum;
use rondo_storage::Engine;
use std::collections::BTreeMap;
use std::path::Path;

const BEGIN: &str = "<!-- matrix: printed by `rondo-faults matrix`, not written by hand -->\n";
const END: &str = "<!-- end of the matrix -->\n";

/// The outcome of a fault, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum Outcome {
    /// All values are correct and nothing is reported.
    NoEffect,
    /// All values are correct; a damaged file was set aside and rebuilt.
    Healed,
    /// After a crash, the damaged last write is indistinguishable from an unfinished one and is truncated.
    TornTail,
    /// Some keys are reported as lost, and nothing else is wrong.
    ReportedLoss,
    /// A wrong or stale value, a silently missing key, or a process that dies, hangs or fails to open.
    Violation,
}

/// The name of an enum variant on the command line and in tables.
pub fn name<T: ValueEnum>(thing: &T) -> String {
    thing.to_possible_value().expect("none is hidden").get_name().to_owned()
}

fn names<T: ValueEnum>() -> Vec<String> {
    T::value_variants().iter().map(name).collect()
}

#[derive(Clone, Debug, Default)]
struct Cell {
    outcomes: BTreeMap<Outcome, u64>,
    keys_lost: u64,
}

impl Cell {
    fn plus(mut self, other: &Cell) -> Cell {
        other.outcomes.iter().for_each(|(outcome, count)| *self.outcomes.entry(*outcome).or_default() += count);
        Cell { keys_lost: self.keys_lost + other.keys_lost, ..self }
    }

    fn faults(&self) -> u64 {
        self.outcomes.values().sum()
    }

    /// The worst outcome. For reported losses, the mean number of keys lost per fault.
    fn cost(&self) -> String {
        match self.outcomes.last_key_value() {
            Some((Outcome::NoEffect, _)) => "–".to_owned(),
            Some((Outcome::ReportedLoss, _)) => format!("{:.1} keys", self.keys_lost as f64 / self.faults() as f64),
            Some((outcome, _)) => name(outcome),
            None => String::new(),
        }
    }
}

/// The results of an experiment with one engine.
#[derive(Clone, Debug)]
pub struct Report {
    title: &'static str,
    engine: Engine,
    /// The targets of the faults. The columns are the kinds of fault.
    rows: Vec<String>,
    columns: Vec<String>,
    cells: BTreeMap<(String, String), Cell>,
    /// The number of acknowledged writes.
    pub writes: u64,
    /// Descriptions of the violations. Those from damage include the command that reproduces them.
    pub violations: Vec<String>,
}

impl Report {
    pub fn new<Row: ValueEnum, Column: ValueEnum>(title: &'static str, engine: Engine) -> Report {
        let (rows, columns) = (names::<Row>(), names::<Column>());
        Report { title, engine, rows, columns, cells: BTreeMap::new(), writes: 0, violations: Vec::new() }
    }

    /// Counts a fault.
    pub fn count<Row: ValueEnum, Column: ValueEnum>(&mut self, hit: &Row, by: &Column, outcome: Outcome, lost: usize) {
        let cell = self.cells.entry((name(hit), name(by))).or_default();
        *cell.outcomes.entry(outcome).or_default() += 1;
        cell.keys_lost += lost as u64;
    }

    /// All counts in one line.
    pub fn summary(&self) -> String {
        let (title, engine, writes) = (self.title, self.engine, self.writes);
        let faults: u64 = self.cells.values().map(Cell::faults).sum();
        let total = |outcome| self.cells.values().filter_map(|cell| cell.outcomes.get(outcome)).sum::<u64>();
        let counts = Outcome::value_variants().iter().map(|outcome| format!(", {} {}", total(outcome), name(outcome)));
        format!("{title}, {engine}: {faults} faults, {writes} writes{}", counts.collect::<String>())
    }

    /// A Markdown table of the outcomes of all engines: a row per target, a column per kind of fault.
    pub fn table(reports: &[Report]) -> String {
        let Some(Report { rows, columns, .. }) = reports.first() else { return String::new() };
        let mut text: String = reports.iter().map(|report| format!("- {}\n", report.summary())).collect();
        text += &format!("\n| hit | {} |\n|---|{}\n", columns.join(" | "), "--:|".repeat(columns.len()));
        for row in rows {
            let cost = |column: &String| {
                let place = (row.clone(), column.clone());
                reports.iter().filter_map(|report| report.cells.get(&place)).fold(Cell::default(), Cell::plus).cost()
            };
            text += &format!("| {row} | {} |\n", columns.iter().map(cost).collect::<Vec<_>>().join(" | "));
        }
        text
    }
}

/// Replaces the matrix in the document at `path`.
pub fn write_document(path: &Path, matrix: &str) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("{}: {error}", path.display());
    let text = std::fs::read_to_string(path).map_err(failed)?;
    let parts = text.split_once(BEGIN).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let (before, after) = parts.ok_or_else(|| format!("{} has no place for a matrix", path.display()))?;
    std::fs::write(path, format!("{before}{BEGIN}\n{matrix}\n{END}{after}")).map_err(failed)
}
