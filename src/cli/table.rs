//! Text tables, as narrow as their contents allow.

use std::fmt::{self, Display};
use std::io;

use comfy_table::presets::NOTHING;
use comfy_table::{ColumnConstraint, ContentArrangement};
use rustix::termios::tcgetwinsize;

/// Width in columns if the output is not a terminal.
const WIDTH_DEFAULT: u16 = 80;
/// Cells up to this width, such as names, addresses and numbers, are never wrapped.
const WHOLE_CELL_WIDTH_MAX: usize = 24;

const SPACE: usize = 2;

/// A table with a heading. Cells that do not fit are wrapped.
pub(crate) struct Table {
    heading: Vec<String>,
    rows: Vec<Vec<String>>,
}

/// Makes an array of table cells from values of different types.
macro_rules! cells {
    ($($value:expr),+ $(,)?) => { [$(ToString::to_string(&$value)),+] };
}
pub(super) use cells;

/// Formats a cell whose value may be unknown.
pub(super) fn or_unknown(value: Option<impl Display>) -> String {
    value.map_or_else(|| "not known".to_owned(), |value| value.to_string())
}

/// Formats a share from 0 to 1 as a percentage.
pub(super) fn percent(share: f64) -> String {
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

    fn lay_out(&self, width: u16) -> String {
        let widest = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let mut table = comfy_table::Table::new();
        table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
        let columns = || self.heading.iter().enumerate();
        let whole =
            columns().map(|(column, heading)| heading.chars().count().max(widest(column)) + SPACE).sum::<usize>();
        let room = |column| if whole <= width.into() { usize::MAX } else { widest(column) };
        table.set_header(columns().map(|(column, heading)| stack(heading, room(column))));
        table.add_rows(&self.rows);
        for (column, place) in table.column_iter_mut().enumerate() {
            place.set_padding((0, SPACE as u16));
            if widest(column) <= WHOLE_CELL_WIDTH_MAX {
                place.set_constraint(ColumnConstraint::ContentWidth);
            }
        }
        table.trim_fmt()
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = tcgetwinsize(io::stdout()).map_or(0, |size| size.ws_col);
        f.write_str(&self.lay_out(if columns == 0 { WIDTH_DEFAULT } else { columns }))
    }
}

/// Formats a column heading. Converts its words to upper case, except words that already have a capital, such as MiB.
/// Wraps it to `width` characters, or to the length of its longest word if that is greater.
fn stack(heading: &str, width: usize) -> String {
    let has_capitals = |word: &str| word.chars().any(char::is_uppercase);
    let capitals = |word: &str| if has_capitals(word) { word.to_owned() } else { word.to_uppercase() };
    let words: Vec<String> = heading.split(' ').map(capitals).collect();
    let width = words.iter().map(|word| word.chars().count()).max().unwrap_or(0).max(width);
    wrap_words(words.iter().map(String::as_str), width).join("\n")
}

/// Joins words with spaces into lines of at most `width` characters. A longer word gets a line of its own.
pub(super) fn wrap_words<'a>(words: impl Iterator<Item = &'a str>, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => *line += &format!(" {word}"),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headings_are_stacked_and_sentences_wrapped_so_that_the_table_fits() {
        let mut table = Table::new(["name", "requests per second", "in sync"]);
        table.add_row(["n1", "5", "yes"]);
        table.add_row(["n2", "12", "no: it has not compared its keys with n1 yet"]);
        let expected = [
            "NAME  REQUESTS  IN SYNC",
            "      PER",
            "      SECOND",
            "n1    5         yes",
            "n2    12        no: it has not",
            "                compared its keys",
            "                with n1 yet",
        ];
        assert_eq!(table.lay_out(36).lines().collect::<Vec<_>>(), expected);
        assert_eq!(table.lay_out(80).lines().count(), 3, "there is room for all");
    }

    #[test]
    fn names_and_addresses_stay_whole_in_any_width() {
        let mut table = Table::new(["name", "address"]);
        table.add_row(["rondo-0", "10.120.100.100:7600"]);
        assert!(table.lay_out(10).contains("rondo-0  10.120.100.100:7600"));
    }
}
