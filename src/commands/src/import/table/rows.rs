//! Splits the text of a table into rows and cells, in a given dialect.
//!
//! The `csv` crate never reports malformed quoting and does not tell which cells were quoted, so it would store a row
//! with a stray quote, and could not tell dialects apart.

use std::borrow::Cow;
use std::io::{self, BufRead};
use std::ops::Range;

use crate::limits::{IMPORT_COLUMNS_MAX, IMPORT_LONG_ROW_BYTES_MAX};

/// The rules by which a table is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    pub(super) has_quotes: bool,
    pub(super) escapes: Escapes,
    /// True if spaces around cells are padding.
    pub(super) is_padded: bool,
}

/// The meaning of a backslash in a table.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::import) enum Escapes {
    /// A backslash is an ordinary character
    None,
    /// \" in a quoted cell is a quotation mark, as R's write.table writes it
    Quotes,
    /// \t, \n, \\ and the like are escapes and \N is an empty cell, as PostgreSQL and MySQL write them
    All,
}

#[derive(Clone, Default, Debug)]
pub(super) struct Row {
    /// The number of the line on which the row starts.
    pub(super) line: u64,
    /// The row as it is written, without its line end. It is empty for a row that is too long.
    pub(super) text: Vec<u8>,
    cells: Vec<Cell>,
    pub(super) flaw: Option<Flaw>,
}

#[derive(Clone, Debug)]
struct Cell {
    /// The cell's bytes in the row's text, with quotes and padding.
    range: Range<usize>,
    is_quoted: bool,
}

/// The reason why a row has no usable cells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flaw {
    QuoteNotClosed,
    TextAfterQuote,
    TooLong,
    TooManyCells,
}

/// A reader of rows. It skips empty lines.
pub(super) struct Rows<R> {
    text: R,
    dialect: Dialect,
    row_bytes_max: usize,
    line: u64,
    is_after_return: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    CellStart,
    Plain,
    PlainEscape,
    Quoted,
    QuotedEscape,
    /// After a quote that closes the cell, unless another one follows.
    Quote,
    /// In the padding after the closing quote.
    Closed,
}

impl<R: BufRead> Rows<R> {
    /// Reads `text`, which starts in line `line`. A row of more than `row_bytes_max` bytes is not kept in memory.
    pub(super) fn new(text: R, dialect: Dialect, line: u64, row_bytes_max: usize) -> Rows<R> {
        Rows { text, dialect, row_bytes_max, line, is_after_return: false }
    }

    /// Reads the next row into `row`. Returns false at the end of the text.
    pub(super) fn read(&mut self, row: &mut Row) -> io::Result<bool> {
        row.text.clear();
        row.cells.clear();
        (row.line, row.flaw) = (self.line, None);
        let (mut state, mut bytes, mut has_ended) = (State::CellStart, 0, false);
        let mut cell = Cell { range: 0..0, is_quoted: false };
        while !has_ended {
            let (buffer, mut used) = (self.text.fill_buf()?, 0);
            if buffer.is_empty() {
                break;
            }
            for &byte in buffer {
                used += 1;
                self.line += u64::from(byte == b'\r' || byte == b'\n' && !self.is_after_return);
                self.is_after_return = byte == b'\r';
                let is_literal = matches!(state, State::Quoted | State::QuotedEscape | State::PlainEscape);
                if !is_literal && matches!(byte, b'\r' | b'\n') {
                    if bytes == 0 {
                        row.line = self.line;
                        continue;
                    }
                    has_ended = true;
                    break;
                }
                if !is_literal && byte == self.dialect.delimiter {
                    row.end_cell(&mut cell, bytes);
                    state = State::CellStart;
                } else {
                    state = self.dialect.after(state, byte, &mut row.flaw);
                    cell.is_quoted |= state == State::Quoted;
                }
                bytes += 1;
                if bytes <= self.row_bytes_max {
                    row.text.push(byte);
                }
            }
            self.text.consume(used);
            if IMPORT_LONG_ROW_BYTES_MAX < bytes {
                let problem = format!("the row has more than {IMPORT_LONG_ROW_BYTES_MAX} bytes");
                return Err(io::Error::other(format!("{problem}; is a closing quote missing?")));
            }
        }
        row.end_cell(&mut cell, bytes);
        if matches!(state, State::Quoted | State::QuotedEscape) {
            row.flaw = Some(Flaw::QuoteNotClosed);
        }
        if self.row_bytes_max < bytes {
            *row = Row { line: row.line, flaw: Some(Flaw::TooLong), ..Row::default() };
        }
        Ok(0 < bytes)
    }
}

impl Dialect {
    /// The state after a byte that ends neither the cell nor the row.
    fn after(self, state: State, byte: u8, flaw: &mut Option<Flaw>) -> State {
        match (state, byte) {
            (State::CellStart, b' ') if self.is_padded => State::CellStart,
            (State::CellStart, b'"') if self.has_quotes => State::Quoted,
            (State::CellStart | State::Plain, b'\\') if self.escapes == Escapes::All => State::PlainEscape,
            (State::CellStart | State::Plain | State::PlainEscape, _) => State::Plain,
            (State::Quoted, b'\\') if self.escapes != Escapes::None => State::QuotedEscape,
            (State::QuotedEscape, b'\\') if self.escapes == Escapes::Quotes => State::QuotedEscape,
            (State::Quoted, b'"') => State::Quote,
            (State::Quoted | State::QuotedEscape, _) | (State::Quote, b'"') => State::Quoted,
            (State::Quote | State::Closed, b' ') if self.is_padded => State::Closed,
            (State::Quote | State::Closed, _) => {
                *flaw = Some(Flaw::TextAfterQuote);
                State::Plain
            }
        }
    }
}

impl Row {
    fn end_cell(&mut self, cell: &mut Cell, end: usize) {
        if self.cells.len() < IMPORT_COLUMNS_MAX {
            self.cells.push(Cell { range: cell.range.start..end, is_quoted: cell.is_quoted });
        } else {
            self.flaw = Some(Flaw::TooManyCells);
        }
        *cell = Cell { range: end + 1..end + 1, is_quoted: false };
    }

    /// The number of cells.
    pub(super) fn width(&self) -> usize {
        self.cells.len()
    }

    /// The cells as they are written, each with whether it is quoted.
    pub(super) fn written(&self) -> impl DoubleEndedIterator<Item = (&[u8], bool)> + ExactSizeIterator + Clone {
        self.cells.iter().map(|cell| (&self.text[cell.range.clone()], cell.is_quoted))
    }

    /// The number of cells that have more than white space.
    pub(super) fn filled(&self) -> usize {
        self.written().filter(|(text, _)| !matches!(text.trim_ascii(), b"" | b"\"\"")).count()
    }

    pub(super) fn is_blank(&self) -> bool {
        self.flaw.is_none() && self.filled() == 0
    }

    /// The content of the cell at `index`, without quotes, escapes and padding.
    pub(super) fn cell(&self, index: usize, dialect: Dialect) -> Cow<'_, [u8]> {
        let Cell { range, is_quoted } = &self.cells[index];
        let mut text = &self.text[range.clone()];
        if dialect.is_padded {
            text = text.trim_ascii();
        }
        if *is_quoted {
            text = text.strip_prefix(b"\"").unwrap_or(text);
            text = text.strip_suffix(b"\"").unwrap_or(text);
        } else if dialect.escapes == Escapes::All && text == b"\\N" {
            return Cow::Borrowed(b"");
        }
        if !(*is_quoted && text.contains(&b'"') || dialect.escapes != Escapes::None && text.contains(&b'\\')) {
            return Cow::Borrowed(text);
        }
        let (mut content, mut bytes) = (Vec::with_capacity(text.len()), text.iter().copied().peekable());
        while let Some(byte) = bytes.next() {
            content.push(match (byte, dialect.escapes) {
                (b'\\', Escapes::All) => bytes.next().map_or(byte, unescaped),
                (b'"', _) | (b'\\', Escapes::Quotes) if *is_quoted => bytes.next_if_eq(&b'"').unwrap_or(byte),
                _ => byte,
            });
        }
        Cow::Owned(content)
    }
}

/// The byte that a backslash and `letter` stand for in the text formats of PostgreSQL and MySQL.
fn unescaped(letter: u8) -> u8 {
    match letter {
        b't' => b'\t',
        b'n' => b'\n',
        b'r' => b'\r',
        b'b' => 0x08,
        b'v' => 0x0b,
        b'f' => 0x0c,
        b'Z' => 0x1a,
        b'0' => 0,
        other => other,
    }
}
