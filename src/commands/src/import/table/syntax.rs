//! Collects what the rows of a table show about its quotes and backslashes, and names the flag that decides a doubt.
//!
//! Spreadsheets, pandas and R quote cells. PostgreSQL and MySQL write tabs without quotes, and escape with backslashes.
//! SQLite writes `|` with neither. One row can be valid in several of these dialects and differ in meaning. Such a row
//! is read only if another row has ruled out all readings but one.

use super::rows::{Dialect, Escapes, Flaw, Row};
use crate::import::input::FileFlags;

/// The evidence from the rows so far. Each line number is that of the first row with such a cell.
#[derive(Default, Debug)]
pub(super) struct Syntax {
    /// A cell could not be written without its quotes, or the header is quoted.
    is_quoting_proven: bool,
    /// A quoted cell has a doubled quote, so the writer does not escape.
    has_doubled_quote: bool,
    /// An unquoted cell contains a quote, which a writer with quoting would have quoted.
    has_bare_quote: bool,
    /// A backslash is not part of any escape.
    has_bare_backslash: bool,
    quoted_line: Option<u64>,
    escape_line: Option<u64>,
}

/// True for the delimiters that databases write without quoting.
pub(super) fn may_lack_quotes(delimiter: u8) -> bool {
    matches!(delimiter, b'\t' | b'|')
}

impl Syntax {
    pub(super) fn prove_quoting(&mut self) {
        self.is_quoting_proven = true;
    }

    /// True if the rows show that quotes are ordinary characters.
    pub(super) fn rules_out_quoting(&self) -> bool {
        self.has_bare_quote && !self.is_quoting_proven
    }

    /// Adds the evidence of a row that was read in `dialect`.
    pub(super) fn observe(&mut self, row: &Row, dialect: Dialect) {
        if !row.text.contains(&b'"') && !row.text.contains(&b'\\') {
            return;
        }
        for (text, is_quoted) in row.written().filter(|_| row.flaw.is_none()) {
            if !is_quoted {
                self.has_bare_quote |= text.contains(&b'"');
                continue;
            }
            let inner = text.trim_ascii().get(1..text.trim_ascii().len() - 1).unwrap_or_default();
            let has_quote = inner.contains(&b'"');
            self.has_doubled_quote |= has_quote && !inner.ends_with(b"\\") && !contains(inner, b"\\\"");
            self.is_quoting_proven |=
                has_quote || inner.iter().any(|byte| [dialect.delimiter, b'\r', b'\n'].contains(byte));
            self.quoted_line.get_or_insert(row.line);
        }
        let letters: &[u8] = if dialect.delimiter == b'\t' { b"\\\"N0\n\rtnrbfvZ" } else { b"\\\"N0\n\r" };
        let mut bytes = row.text.iter();
        while bytes.any(|byte| *byte == b'\\') {
            // MySQL escapes a line end with a backslash, which is then the last byte of the row.
            if bytes.next().is_none_or(|next| *next == dialect.delimiter || letters.contains(next)) {
                self.escape_line.get_or_insert(row.line);
            } else {
                self.has_bare_backslash = true;
            }
        }
    }

    /// Fails if the rows so far have two readings that `flags` leave open.
    pub(super) fn check(&self, dialect: Dialect, flags: &FileFlags) -> Result<(), String> {
        let is_quoting_open = dialect.has_quotes && may_lack_quotes(dialect.delimiter) && !flags.table.quotes;
        if let Some(line) =
            self.quoted_line.filter(|_| is_quoting_open && self.is_quoting_proven == self.has_bare_quote)
        {
            return Err(format!(
                "line {line}: the quotation marks around a cell may be quoting or part of its text; add --quotes for a \
                 table from a spreadsheet, pandas or R, or --no-quotes to keep them"
            ));
        }
        let are_escapes_open = flags.table.escapes.is_none() && !self.has_bare_backslash && !self.has_doubled_quote;
        if let Some(line) = self.escape_line.filter(|_| are_escapes_open) {
            return Err(escapes_unclear(line));
        }
        Ok(())
    }
}

/// Fails if `row` is malformed, and has a backslash before a quote that may be the cause. A bare backslash does not
/// rule that out, because R escapes only quotes.
pub(super) fn check_escaped_quotes(row: &Row, dialect: Dialect, flags: &FileFlags) -> Result<(), String> {
    let is_malformed = matches!(row.flaw, Some(Flaw::QuoteNotClosed | Flaw::TextAfterQuote));
    let is_open = dialect.escapes == Escapes::None && flags.table.escapes.is_none();
    if is_open && is_malformed && contains(&row.text, b"\\\"") { Err(escapes_unclear(row.line)) } else { Ok(()) }
}

fn escapes_unclear(line: u64) -> String {
    format!(
        "line {line}: a backslash may be an escape or part of the text; add --escapes all for a table from PostgreSQL \
         or MySQL, --escapes quotes for one from R's write.table, or --escapes none to keep backslashes"
    )
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}
