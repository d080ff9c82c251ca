//! Markdown tables, and the rows that compare a figure with its goal.

use serde::Serialize;

#[derive(Debug, Serialize)]
pub struct Row {
    what: String,
    unit: &'static str,
    rondo: f64,
    kvrocks: Option<f64>,
    goal: Option<Goal>,
    /// True if the measured work did not end. The figure is then that of the time until it was given up.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_no_end: bool,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Goal {
    AtMost(f64),
    AtLeast(f64),
    KvrocksTimesAtMost(f64),
    KvrocksTimesAtLeast(f64),
}

impl Row {
    pub fn new(what: impl Into<String>, rondo: f64, unit: &'static str) -> Row {
        Row { what: what.into(), unit, rondo, kvrocks: None, goal: None, has_no_end: false }
    }

    pub fn beside(self, kvrocks: Option<f64>) -> Row {
        Row { kvrocks, ..self }
    }

    pub fn with_goal(self, goal: Goal) -> Row {
        Row { goal: Some(goal), ..self }
    }

    /// Work that did not end misses its goal, whatever its figure is.
    pub fn ended(self, has_ended: bool) -> Row {
        Row { has_no_end: !has_ended, ..self }
    }

    /// The row in Markdown, with or without the column for Kvrocks.
    pub fn line(&self, has_kvrocks: bool) -> String {
        let kvrocks = has_kvrocks.then(|| self.kvrocks.map(|amount| self.amount(amount)).unwrap_or_default());
        let goal = self.goal.map(|goal| self.verdict(goal)).unwrap_or_default();
        let figure = match (self.has_no_end, self.rondo.is_nan()) {
            (false, _) => self.amount(self.rondo),
            (true, false) => format!("**no end** ({} so far)", self.amount(self.rondo)),
            (true, true) => "**no end**".to_owned(),
        };
        let cells = [Some(self.what.clone()), Some(figure), kvrocks, Some(goal)];
        line(cells.into_iter().flatten())
    }

    pub fn has_kvrocks(&self) -> bool {
        self.kvrocks.is_some()
    }

    fn verdict(&self, goal: Goal) -> String {
        let ratio = self.rondo / self.kvrocks.unwrap_or(f64::NAN);
        let (text, judged, is_met) = match goal {
            Goal::AtMost(most) => (format!("at most {}", self.amount(most)), self.rondo, self.rondo <= most),
            Goal::AtLeast(least) => (format!("at least {}", self.amount(least)), self.rondo, least <= self.rondo),
            Goal::KvrocksTimesAtMost(most) => (format!("at most {most} x Kvrocks"), ratio, ratio <= most),
            Goal::KvrocksTimesAtLeast(least) => (format!("at least {least} x Kvrocks"), ratio, least <= ratio),
        };
        match (judged.is_nan() && !self.has_no_end, is_met && !self.has_no_end) {
            (true, _) => format!("{text}: not measured"),
            (false, true) => format!("{text}: met"),
            (false, false) => format!("{text}: **missed**"),
        }
    }

    /// Formats a value and its unit, with about three significant digits or more.
    fn amount(&self, value: f64) -> String {
        let number = match value.abs() {
            size if size.is_nan() => return "unknown".to_owned(),
            1000.0.. => grouped(value as i64),
            size if 100.0 <= size || size.fract() == 0.0 => format!("{value:.0}"),
            10.0.. => format!("{value:.1}"),
            _ => format!("{value:.2}"),
        };
        format!("{number} {}", self.unit).trim_end().to_owned()
    }
}

/// Formats the rows as a Markdown table; an empty string if there are none.
pub fn markdown(rows: &[Row]) -> String {
    let has_kvrocks = rows.iter().any(Row::has_kvrocks);
    let kvrocks = has_kvrocks.then_some(Column::Right("Kvrocks"));
    let columns = [Column::Left(""), Column::Right("rondo")].into_iter().chain(kvrocks).chain([Column::Left("goal")]);
    table(columns, rows.iter().map(|row| row.line(has_kvrocks)))
}

/// The title of a column, and the side to which its cells are aligned.
#[derive(Clone, Copy)]
pub enum Column<'a> {
    Left(&'a str),
    Right(&'a str),
}

/// Formats a table from its columns and its lines; an empty string if there are no lines.
pub fn table<'a>(columns: impl IntoIterator<Item = Column<'a>>, lines: impl Iterator<Item = String>) -> String {
    let body: String = lines.map(|line| line + "\n").collect();
    if body.is_empty() {
        return body;
    }
    let (mut head, mut rule) = ("|".to_owned(), "|".to_owned());
    for column in columns {
        let (title, dashes) = match column {
            Column::Left(title) => (title, "---|"),
            Column::Right(title) => (title, "--:|"),
        };
        head += &if title.is_empty() { " |".to_owned() } else { format!(" {title} |") };
        rule += dashes;
    }
    format!("{head}\n{rule}\n{body}")
}

/// Formats one line of a table, without a line break.
pub fn line(cells: impl IntoIterator<Item = String>) -> String {
    format!("| {} |", cells.into_iter().collect::<Vec<_>>().join(" | "))
}

/// Formats a number with thousands separators.
pub fn grouped(number: i64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), (number % 1000).abs()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_goal_is_met_missed_or_not_measured() {
        let rate =
            |kvrocks| Row::new("gets", 1_030_400.5, "/s").beside(kvrocks).with_goal(Goal::KvrocksTimesAtLeast(2.5));
        assert_eq!(rate(Some(12.34)).line(true), "| gets | 1,030,400 /s | 12.3 /s | at least 2.5 x Kvrocks: met |");
        assert!(rate(Some(500_000.0)).line(true).ends_with(": **missed** |"));
        assert_eq!(rate(None).line(true), "| gets | 1,030,400 /s |  | at least 2.5 x Kvrocks: not measured |");
        let reads = |reads| Row::new("reads", reads, "").with_goal(Goal::AtMost(1.1)).line(true);
        assert_eq!(reads(1.5), "| reads | 1.50 |  | at most 1.10: **missed** |");
        assert_eq!(reads(f64::NAN), "| reads | unknown |  | at most 1.10: not measured |");
        let endless = |reads| Row::new("reads", reads, "").with_goal(Goal::AtMost(2.0)).ended(false).line(false);
        assert_eq!(endless(1.0), "| reads | **no end** (1 so far) | at most 2: **missed** |");
        assert_eq!(endless(f64::NAN), "| reads | **no end** | at most 2: **missed** |");
        assert_eq!(markdown(&[Row::new("gets", 2.0, "/s")]), "| | rondo | goal |\n|---|--:|---|\n| gets | 2 /s |  |\n");
    }
}
