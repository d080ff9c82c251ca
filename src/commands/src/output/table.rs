//! Text tables, as narrow as their contents allow. A cell is never broken inside its column.
//!
//! In a pipe each row is one line, however long, so that `grep` and `awk` work. In a terminal a table that is too wide
//! is narrowed in three steps, each only as far as needed:
//!
//! 1. The words of the headings are stacked.
//! 2. Long cells move to a line under their row, and leave their first words in the column.
//! 3. The last columns move to a line under each row.
//!
//! ```text
//! NAME  ADDRESS         ANSWERS    IN SYNC
//! n1    127.0.0.1:7600  in 1.2ms   yes
//! n2    127.0.0.1:7610  no: the …  not known
//!   answers: no: the connection was refused
//! ```
//!
//! `comfy-table` narrows a table only by wrapping or truncating cells, which splits addresses and names of backups.

use std::fmt::{self, Display};
use std::io;

use rustix::termios::tcgetwinsize;
use unicode_width::UnicodeWidthStr;

/// Width in columns of a terminal that reports none. In a pipe, the headings of a wider table are stacked.
const WIDTH_DEFAULT: usize = 80;
/// Cells up to this width, such as names, addresses and numbers, leave their column only with the whole column.
const SHORT_CELL_WIDTH_MAX: usize = 24;
/// The most that stays in the column of a long cell, in columns.
const STUB_WIDTH_MAX: usize = 12;

const SPACE: usize = 2;

/// A table with a heading. The last cell of a row with fewer cells than the heading spans the remaining columns.
pub(crate) struct Table {
    heading: Vec<String>,
    rows: Vec<Vec<String>>,
}

/// The space that a table may take.
#[derive(Clone, Copy)]
enum TableWidth {
    Terminal(usize),
    Pipe,
}

/// A column that is shown as one.
struct GridColumn {
    /// The lines of the heading.
    heading: Vec<String>,
    /// Wider cells move under their row.
    cell_width_max: usize,
    width: usize,
}

/// Makes an array of table cells from values of different types.
macro_rules! cells {
    ($($value:expr),+ $(,)?) => { [$(ToString::to_string(&$value)),+] };
}
pub(crate) use cells;

/// Formats a cell whose value may be unknown.
pub(crate) fn or_unknown(value: Option<impl Display>) -> String {
    value.map_or_else(|| "not known".to_owned(), |value| value.to_string())
}

/// Formats a share from 0 to 1 as a percentage.
pub(crate) fn percent(share: f64) -> String {
    format!("{:.1} %", share * 100.0)
}

impl Table {
    pub(crate) fn new(heading: impl IntoIterator<Item = impl Into<String>>) -> Table {
        Table { heading: heading.into_iter().map(Into::into).collect(), rows: Vec::new() }
    }

    /// Builds a table with one row for each of `items`.
    pub(crate) fn of<T, const N: usize>(
        heading: [&str; N],
        items: impl IntoIterator<Item = T>,
        row: impl Fn(T) -> [String; N],
    ) -> Table {
        Table { rows: items.into_iter().map(|item| row(item).into()).collect(), ..Table::new(heading) }
    }

    pub(crate) fn add_row(&mut self, row: impl IntoIterator<Item = impl Into<String>>) {
        self.rows.push(row.into_iter().map(Into::into).collect());
    }

    fn lay_out(&self, space: TableWidth) -> String {
        let (grid, width) = match space {
            TableWidth::Terminal(width) => (self.narrowed(width), width),
            TableWidth::Pipe => (self.grid(WIDTH_DEFAULT), usize::MAX),
        };
        let heading_lines = grid.iter().map(|column| column.heading.len()).max().unwrap_or(0);
        let heading_line = |line: usize| {
            aligned(&grid, grid.iter().map(|column| column.heading.get(line).cloned().unwrap_or_default()))
        };
        let rows = self.rows.iter().flat_map(|row| self.lines_of(row, &grid, width));
        (0..heading_lines).map(heading_line).chain(rows).collect::<Vec<_>>().join("\n")
    }

    /// All columns with whole cells. The headings are stacked if the table is wider than `width`.
    fn grid(&self, width: usize) -> Vec<GridColumn> {
        let grid = |is_stacked: bool| -> Vec<GridColumn> {
            (0..self.heading.len()).map(|index| self.column(index, is_stacked, usize::MAX)).collect()
        };
        Some(grid(false)).filter(|flat| width_of(flat) + SPACE <= width).unwrap_or_else(|| grid(true))
    }

    /// The columns that fit into `width`; at least one.
    fn narrowed(&self, width: usize) -> Vec<GridColumn> {
        let mut grid = self.grid(width);
        // The first column identifies the row, so its cells move last, and only if they take most of the width.
        let mut widest_first: Vec<usize> = (0..grid.len()).collect();
        widest_first.sort_by_key(|&index| (index == 0, core::cmp::Reverse(grid[index].width)));
        for index in widest_first {
            if width < width_of(&grid) {
                let cell_width_max = SHORT_CELL_WIDTH_MAX.max(if index == 0 { width * 2 / 3 } else { 0 });
                grid[index] = self.column(index, true, cell_width_max);
            }
        }
        while 1 < grid.len() && width < width_of(&grid) {
            grid.pop();
        }
        grid
    }

    fn column(&self, index: usize, is_stacked: bool, cell_width_max: usize) -> GridColumn {
        let cells = self.rows.iter().filter_map(|row| self.split(row).0.get(index));
        let widest = cells.map(|cell| shown(cell, cell_width_max).width()).max().unwrap_or(0);
        let heading = stack(&self.heading[index], if is_stacked { widest } else { usize::MAX });
        let width = heading.iter().map(|line| line.width()).fold(widest, usize::max);
        GridColumn { heading, cell_width_max, width }
    }

    /// Splits a row into the cells that have a column, and the one that spans the remaining columns.
    fn split<'a>(&self, row: &'a [String]) -> (&'a [String], Option<&'a String>) {
        match row.split_last() {
            Some((last, cells)) if row.len() < self.heading.len() => (cells, Some(last)),
            Some(_) | None => (row, None),
        }
    }

    /// The line of a row, and the lines under it.
    fn lines_of(&self, row: &[String], grid: &[GridColumn], width: usize) -> Vec<String> {
        let (cells, spanning) = self.split(row);
        let in_grid = || cells.iter().zip(grid).map(|(cell, column)| shown(cell, column.cell_width_max));
        let labelled = |index: usize| format!("{}: {}", self.heading[index], cells[index]);
        let indexes = 0..cells.len().min(self.heading.len());
        let long = indexes.clone().take(grid.len()).filter(|&index| grid[index].cell_width_max < cells[index].width());
        let mut below: Vec<String> = long.map(labelled).collect();
        let moved: Vec<String> =
            indexes.skip(grid.len()).filter(|&index| !cells[index].is_empty()).map(labelled).collect();
        below.extend(pack(moved.iter().map(String::as_str), "  ", width.saturating_sub(SPACE)));
        let mut line = aligned(grid, in_grid().chain(spanning.cloned()));
        if spanning.is_some() && (width < line.width() || grid.len() <= cells.len()) {
            line = aligned(grid, in_grid());
            below.extend(spanning.cloned());
        }
        core::iter::once(line).chain(below.iter().flat_map(|text| indented(text, width))).collect()
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `watch` runs a command in a pipe, and passes the width of its terminal in this variable.
        let variable = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok()).filter(|&set| 0 < set);
        f.write_str(&self.lay_out(match tcgetwinsize(io::stdout()).map(|size| usize::from(size.ws_col)) {
            Ok(0) => TableWidth::Terminal(variable.unwrap_or(WIDTH_DEFAULT)),
            Ok(columns) => TableWidth::Terminal(columns),
            Err(_) => variable.map_or(TableWidth::Pipe, TableWidth::Terminal),
        }))
    }
}

fn width_of(grid: &[GridColumn]) -> usize {
    grid.iter().map(|column| column.width + SPACE).sum::<usize>().saturating_sub(SPACE)
}

/// Pads each cell to the width of its column.
fn aligned(grid: &[GridColumn], cells: impl Iterator<Item = String>) -> String {
    let padded = |(cell, column): (String, &GridColumn)| {
        let cell = cell.replace('\n', " ");
        let padding = " ".repeat(column.width.saturating_sub(cell.width()) + SPACE);
        cell + &padding
    };
    cells.zip(grid).map(padded).collect::<String>().trim_end().to_owned()
}

/// The text that a column shows of `cell`: all of it, or its beginning if it is wider than `width_max`.
fn shown(cell: &str, width_max: usize) -> String {
    if cell.width() <= width_max {
        return cell.to_owned();
    }
    let starts = cell.char_indices().map(|(at, _)| &cell[..at]);
    let start = starts.take_while(|start| start.width() < STUB_WIDTH_MAX).last().unwrap_or_default();
    format!("{}…", start.rfind(' ').map_or(start, |space| &start[..=space]))
}

/// Formats text for the lines under a row. Text that fits keeps its spaces, which may be part of a key.
fn indented(text: &str, width: usize) -> Vec<String> {
    let text = text.replace('\n', " ");
    let lines = match SPACE + text.width() <= width {
        true => vec![text],
        false => wrap_words(text.split(' '), width.saturating_sub(2 * SPACE)),
    };
    let indent = |index: usize| " ".repeat(if index == 0 { SPACE } else { 2 * SPACE });
    lines.iter().enumerate().map(|(index, line)| indent(index) + line).collect()
}

/// Formats a column heading. Converts its words to upper case, except words that already have a capital, such as MiB.
/// Wraps it to `width` columns, or to the length of its longest word if that is greater.
fn stack(heading: &str, width: usize) -> Vec<String> {
    let has_capitals = |word: &str| word.chars().any(char::is_uppercase);
    let capitals = |word: &str| if has_capitals(word) { word.to_owned() } else { word.to_uppercase() };
    let words: Vec<String> = heading.split(' ').map(capitals).collect();
    let width = words.iter().map(|word| word.width()).fold(width, usize::max);
    wrap_words(words.iter().map(String::as_str), width)
}

/// Joins words with spaces into lines of at most `width` columns. A longer word gets a line of its own.
pub(crate) fn wrap_words<'a>(words: impl Iterator<Item = &'a str>, width: usize) -> Vec<String> {
    pack(words, " ", width)
}

fn pack<'a>(pieces: impl Iterator<Item = &'a str>, separator: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for piece in pieces {
        match lines.last_mut() {
            Some(line) if line.width() + separator.len() + piece.width() <= width => line.extend([separator, piece]),
            _ => lines.push(piece.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(table: &Table, space: TableWidth) -> Vec<String> {
        table.lay_out(space).lines().map(str::to_owned).collect()
    }

    fn members() -> Table {
        let mut table = Table::new(["name", "requests per second", "in sync"]);
        table.add_row(["n1", "5", "yes"]);
        table.add_row(["n2", "12", "no: it has not compared its keys with n1 yet"]);
        table
    }

    #[test]
    fn headings_are_stacked_and_long_cells_move_under_their_row() {
        let expected = [
            "NAME  REQUESTS  IN SYNC",
            "      PER",
            "      SECOND",
            "n1    5         yes",
            "n2    12        no: it has …",
            "  in sync: no: it has not compared",
            "    its keys with n1 yet",
        ];
        assert_eq!(lines(&members(), TableWidth::Terminal(36)), expected);
        assert_eq!(lines(&members(), TableWidth::Terminal(80)).len(), 3, "everything fits");
    }

    #[test]
    fn columns_that_do_not_fit_move_under_each_row() {
        let mut table = Table::new(["name", "address", "rack", "zone", "note"]);
        table.add_row(["rondo-0", "10.120.100.100:7600", "r1", "z1", ""]);
        let expected = ["NAME     ADDRESS", "rondo-0  10.120.100.100:7600", "  rack: r1  zone: z1"];
        assert_eq!(lines(&table, TableWidth::Terminal(30)), expected);
    }

    #[test]
    fn a_pipe_gets_one_line_for_each_row() {
        let (mut table, reason) = (Table::new(["name", "state", "rack"]), "word ".repeat(40));
        table.add_row(["n1", &reason, "r1"]);
        table.add_row(["n2", &reason]);
        assert_eq!(
            lines(&table, TableWidth::Pipe)[1..],
            [format!("n1    {reason}  r1"), format!("n2    {}", reason.trim())]
        );
    }

    #[test]
    fn the_last_cell_of_a_short_row_widens_no_column() {
        let mut table = Table::new(["backup", "of", "kind"]);
        table.add_row(["b1", "n1", "full"]);
        table.add_row(["b2", "its manifest is damaged"]);
        let start = ["BACKUP  OF  KIND", "b1      n1  full"];
        assert_eq!(
            lines(&table, TableWidth::Terminal(80)),
            [&start[..], &["b2      its manifest is damaged"]].concat()
        );
        assert_eq!(
            lines(&table, TableWidth::Terminal(28)),
            [&start[..], &["b2", "  its manifest is damaged"]].concat()
        );
    }

    #[test]
    fn no_width_loses_a_word_and_only_a_single_word_exceeds_it() {
        let mut table = members();
        table.add_row(["\u{8d2d}\u{7269}\u{8f66}".repeat(9), "7".to_owned(), "two\nlines".to_owned()]);
        table.add_row(["n4", "it does not answer"]);
        for width in 0..140 {
            let text = table.lay_out(TableWidth::Terminal(width));
            assert!(
                table.rows.iter().flatten().flat_map(|cell| cell.split_whitespace()).all(|word| text.contains(word))
            );
            assert!(text.lines().all(|line| line.width() <= width || !line.trim().contains(' ')), "{width}:\n{text}");
        }
    }
}
