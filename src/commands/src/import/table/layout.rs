//! Detects the dialect and the header of a table from its first rows.
//!
//! 1. Each delimiter, with each of the first lines as header, is a *reading*. Flags remove readings, and so does a
//!    header without the key column.
//! 2. A reading *fits* the rows below its header that have its columns. The first one that fits most rows is chosen.
//! 3. If another reading fits as well, detection fails and names the flag that decides. A wrong guess would store wrong
//!    data with exit code 0.

use super::columns::Columns;
use super::rows::{Dialect, Escapes, Row, Rows};
use super::syntax::{Syntax, check_escaped_quotes, may_lack_quotes};
use crate::import::input::{FileFlags, Spaces, text_of};
use crate::limits::{IMPORT_HEAD_BYTES, IMPORT_SAMPLE_ROWS, IMPORT_TITLE_ROWS_MAX};

const DELIMITERS: [u8; 4] = *b",;\t|";

/// How a table is read.
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    pub(super) columns: Columns,
    pub(super) syntax: Syntax,
    /// The line of the header, or of the first row if there is no header.
    pub(super) start: LineStart,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LineStart {
    pub(super) line: u64,
    pub(super) offset: usize,
}

/// The beginning of a table, and the flags that describe it.
struct Sample<'a> {
    head: &'a [u8],
    flags: &'a FileFlags,
    /// The first lines.
    lines: Vec<LineStart>,
}

struct Reading {
    dialect: Dialect,
    start: LineStart,
    header: Option<Row>,
    rows: Vec<Row>,
    columns: Option<Columns>,
    /// The number of columns, and the number of `rows` that have them.
    width: usize,
    fitting: usize,
}

impl Layout {
    /// Detects the layout of the table that begins with `head`.
    pub(super) fn detect(head: &[u8], flags: &FileFlags) -> Result<Layout, String> {
        let mut sample = Sample { head, flags, lines: line_starts(head, flags) };
        // Excel names the delimiter in a first line of this form.
        let named = match head {
            [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..] => Some(*delimiter),
            _ => None,
        };
        sample.lines.retain(|start| named.is_none() || 0 < start.offset);
        let delimiters = flags.given_delimiter().or(named).map_or(DELIMITERS.to_vec(), |delimiter| vec![delimiter]);
        let reading =
            if flags.no_header { sample.without_header(&delimiters) } else { sample.with_header(&delimiters) };
        let reading = reading?;
        let (dialect, start) = (reading.dialect, reading.start);
        let syntax = reading.syntax();
        syntax.check(dialect, flags)?;
        reading.rows.iter().try_for_each(|row| check_escaped_quotes(row, dialect, flags))?;
        reading.check_padding(flags)?;
        reading.check_row_names(flags)?;
        let columns = reading.columns.ok_or_else(|| no_columns(&format!("1 to {}", reading.width), flags))?;
        columns.check_names()?;
        Ok(Layout { dialect, columns, syntax, start })
    }

    /// Describes the layout for the summary.
    pub(super) fn describe(&self, flags: &FileFlags) -> String {
        let Dialect { delimiter, has_quotes, escapes, is_padded } = self.dialect;
        let header = match self.start.line {
            _ if flags.no_header => "no header".to_owned(),
            1 => "the header in line 1".to_owned(),
            line => format!("the header in line {line} (the lines above it were skipped)"),
        };
        let names: String = format!("{:?}", &self.columns.names[..self.columns.count()]).chars().take(200).collect();
        let quotes = if has_quotes { "" } else { "; quotation marks are text" };
        let escapes = if escapes == Escapes::None { "" } else { "; backslashes escape" };
        let padding = if is_padded { "; spaces around cells were removed" } else { "" };
        let delimiter = delimiter_word(delimiter);
        format!("the table has the delimiter {delimiter}, {header} and the columns {names}{quotes}{escapes}{padding}")
    }
}

impl Sample<'_> {
    fn without_header(&self, delimiters: &[u8]) -> Result<Reading, String> {
        let start = self.lines.first().copied().unwrap_or(LineStart { line: 2, offset: self.head.len() });
        let mut readings: Vec<Reading> = delimiters.iter().map(|delimiter| self.reading(*delimiter, start)).collect();
        readings.sort_by_key(|reading| (reading.width < 2, core::cmp::Reverse(reading.fit())));
        let best = readings.remove(0);
        // A reading that fits all rows has only such rivals. Otherwise bad rows may hide the right reading.
        let rivals = readings.into_iter().filter(|other| 2 <= other.width);
        let rivals = rivals.filter(|other| if best.is_perfect() { other.is_perfect() } else { other.is_plausible() });
        let mut rivals: Vec<Reading> = rivals.collect();
        rivals.insert(0, best);
        choose_delimiter(rivals)
    }

    fn with_header(&self, delimiters: &[u8]) -> Result<Reading, String> {
        // The first reading of each rank: several columns that fit, one column that fits, then those that do not.
        let mut ranks: [Vec<Reading>; 4] = Default::default();
        for start in &self.lines {
            for delimiter in delimiters.iter().filter(|delimiter| self.may_be_header(**delimiter, *start)) {
                let reading = self.reading(*delimiter, *start);
                let rank = &mut ranks[2 * usize::from(!reading.is_plausible()) + usize::from(reading.width < 2)];
                if reading.columns.is_some() && rank.first().is_none_or(|first| first.start == *start) {
                    rank.push(reading);
                }
            }
            if !ranks[0].is_empty() {
                break;
            }
        }
        let candidates: Vec<(u64, usize)> = ranks.iter().flatten().map(|it| (it.start.line, it.width)).collect();
        let mut best = ranks.into_iter().find(|rank| !rank.is_empty()).ok_or_else(|| self.no_header(delimiters))?;
        // All delimiters give the same header of one column.
        best.sort_by_key(|reading| reading.width < 2);
        best.truncate(best.iter().filter(|reading| 2 <= reading.width).count().max(1));
        let best = choose_delimiter(best)?;
        if self.flags.table.header_line.is_none() {
            self.check_header_line(&best, delimiters)?;
            // The lines after an earlier candidate may be its rows. A later one may have bad rows, and be the header.
            let is_rival = |(line, width): &(u64, usize)| {
                let has_rows = self.lines.iter().any(|start| (line + 1..best.start.line).contains(&start.line));
                has_rows || best.start.line < *line && best.width < 2 && 2 <= *width
            };
            if let Some((line, _)) = candidates.into_iter().find(is_rival) {
                return Err(two_headers(line, best.start.line));
            }
        }
        Ok(best)
    }

    /// A quick test that spares most lines the reading of a whole sample.
    fn may_be_header(&self, delimiter: u8, start: LineStart) -> bool {
        let wanted = self.flags.key.as_deref().unwrap_or("key").trim().to_lowercase();
        let dialect = Dialect { is_padded: true, ..self.dialect(delimiter) };
        let names = self.rows(dialect, start, 1).first().map(|row| names_of(row, dialect)).unwrap_or_default();
        is_number(&wanted) || names.iter().any(|name| name.to_lowercase().contains(&wanted))
    }

    /// Fails if the line before or after the chosen header could be the header as well.
    fn check_header_line(&self, best: &Reading, delimiters: &[u8]) -> Result<(), String> {
        let (line, dialect) = (best.start.line, best.dialect);
        let at = |line: u64| self.lines.iter().copied().find(|start| start.line == line);
        let above = at(line - 1).and_then(|start| self.rows(dialect, start, 1).pop());
        let is_row = |row: &Row| row.line < line && !row.text.starts_with(b"#") && row.filled() == best.width;
        if above.as_ref().is_some_and(is_row) && 2 <= best.width {
            return Err(format!(
                "line {line} has the key column, but line {} looks like a row or a header of the same table; name the \
                 header with --header-line, or add --no-header",
                line - 1
            ));
        }
        let Some(next) = best.rows.first().and_then(|row| at(row.line)) else { return Ok(()) };
        let is_rival = |other: &Reading| {
            let is_as_good = best.width.min(2) <= other.width && other.is_perfect() && !other.rows.is_empty();
            is_as_good && other.columns.is_some() && other.columns != best.columns
        };
        let is_named = self.flags.key.as_deref().is_none_or(|key| !is_number(key));
        if is_named && delimiters.iter().map(|delimiter| self.reading(*delimiter, next)).any(|it| is_rival(&it)) {
            return Err(two_headers(line, next.line));
        }
        Ok(())
    }

    /// The dialect that the flags give, before any detection.
    fn dialect(&self, delimiter: u8) -> Dialect {
        let FileFlags { no_quotes, table, .. } = self.flags;
        let (escapes, is_padded) = (table.escapes.unwrap_or(Escapes::None), table.spaces == Some(Spaces::Trim));
        Dialect { delimiter, has_quotes: !no_quotes, escapes, is_padded }
    }

    /// Reads the sample from `start` on, with the quoting and padding that its rows show.
    fn reading(&self, delimiter: u8, start: LineStart) -> Reading {
        let mut dialect = self.dialect(delimiter);
        if self.flags.table.spaces.is_none() {
            let padded = Dialect { is_padded: true, ..dialect };
            let rows = self.rows(padded, start, if self.flags.no_header { IMPORT_SAMPLE_ROWS } else { 1 });
            dialect.is_padded = !rows.is_empty() && rows.iter().all(has_padding);
        }
        let quoted = self.reading_in(dialect, start);
        if !dialect.has_quotes || self.flags.table.quotes || !may_lack_quotes(delimiter) {
            return quoted;
        }
        let plain = self.reading_in(Dialect { has_quotes: false, ..dialect }, start);
        let syntax = quoted.syntax();
        // A cell such as `"a","b"` is malformed with quotes, and would hide this delimiter from the comparison.
        let is_hidden = self.flags.no_header && !quoted.is_plausible() && plain.is_perfect();
        if syntax.rules_out_quoting() || is_hidden && 2 <= plain.width { plain } else { quoted }
    }

    fn reading_in(&self, dialect: Dialect, start: LineStart) -> Reading {
        let mut rows = self.rows(dialect, start, IMPORT_SAMPLE_ROWS);
        let header = (!self.flags.no_header && !rows.is_empty()).then(|| rows.remove(0));
        let is_whole = |row: &&Row| row.flaw.is_none();
        let (columns, width, fitting) = match &header {
            Some(header) => {
                let mut names = names_of(header, dialect);
                if self.flags.table.row_names || has_quoted_row_names(header, &rows) {
                    names.insert(0, String::new());
                }
                let is_header = header.flaw.is_none() && header.line == start.line;
                let columns = Columns::named(names, &rows, self.flags).filter(|_| is_header);
                let fits = |row: &&Row| columns.as_ref().is_some_and(|columns| columns.check_shape(row).is_ok());
                let fitting = rows.iter().filter(is_whole).filter(fits).count();
                let width = columns.iter().flat_map(|it| &it.names).filter(|name| !name.is_empty()).count();
                (columns, width, fitting)
            }
            None => {
                let widths: Vec<usize> = rows.iter().filter(is_whole).map(Row::width).collect();
                let count = |width: usize| widths.iter().filter(|other| **other == width).count();
                let usual = widths.iter().copied().rev().max_by_key(|width| (count(*width), 2 <= *width)).unwrap_or(1);
                (Columns::numbered(usual, self.flags), usual, count(usual))
            }
        };
        Reading { dialect, start, header, rows, columns, width, fitting }
    }

    /// The first `count` rows from `start` on that are not blank.
    fn rows(&self, dialect: Dialect, start: LineStart, count: usize) -> Vec<Row> {
        let mut reader = Rows::new(&self.head[start.offset..], dialect, start.line, usize::MAX);
        let (mut rows, mut row) = (Vec::new(), Row::default());
        while rows.len() < count {
            if !reader.read(&mut row).unwrap_or(false) {
                // The sample may end within a row.
                if IMPORT_HEAD_BYTES <= self.head.len() && 1 < rows.len() {
                    rows.pop();
                }
                break;
            }
            rows.extend((!row.is_blank()).then(|| row.clone()));
        }
        rows
    }

    /// Explains why no line qualifies as the header.
    fn no_header(&self, delimiters: &[u8]) -> String {
        let dialects = delimiters.iter().map(|delimiter| self.dialect(*delimiter));
        let rows = self.lines.iter().flat_map(|start| dialects.clone().map(|it| (self.rows(it, *start, 1).pop(), it)));
        let rows = rows.filter_map(|(row, dialect)| Some((row?, dialect)));
        let likely = rows.min_by_key(|(row, _)| (row.filled() < 2, row.line, core::cmp::Reverse(row.filled())));
        let Some((row, dialect)) = likely else {
            return "the table has no header: it has no such line, or only empty cells".to_owned();
        };
        if let Err(reason) = text_of(&row.text) {
            return format!("cannot read the header: {reason}");
        }
        if row.text.starts_with(b"{\"") || row.text.starts_with(b"[{") {
            return "the input looks like JSON after other text; remove that text, or add --format jsonl".to_owned();
        }
        no_columns(&format!("{:?}", names_of(&row, dialect)).chars().take(400).collect::<String>(), self.flags)
    }
}

impl Reading {
    /// The share of the rows that fit, in thousandths.
    fn fit(&self) -> usize {
        (1000 * self.fitting).checked_div(self.rows.len()).unwrap_or(1000)
    }

    fn is_perfect(&self) -> bool {
        self.fitting == self.rows.len()
    }

    fn is_plausible(&self) -> bool {
        self.rows.len() <= 2 * self.fitting
    }

    fn syntax(&self) -> Syntax {
        let mut syntax = Syntax::default();
        self.header.iter().chain(&self.rows).for_each(|row| syntax.observe(row, self.dialect));
        let is_all_quoted = |row: &Row| row.written().all(|(_, is_quoted)| is_quoted);
        let is_proven = match &self.header {
            Some(header) => header.written().any(|(_, is_quoted)| is_quoted),
            None => self.rows.iter().all(is_all_quoted),
        };
        if is_proven {
            syntax.prove_quoting();
        }
        syntax
    }

    /// True if `delimiter` occurs only within quoted cells.
    fn quotes_each(&self, delimiter: u8) -> bool {
        let mut cells = self.header.iter().chain(&self.rows).flat_map(Row::written);
        cells.all(|(text, is_quoted)| is_quoted || !text.contains(&delimiter))
    }

    /// Fails if the spaces around cells may be either padding or content.
    fn check_padding(&self, flags: &FileFlags) -> Result<(), String> {
        let mut rows = self.rows.iter().filter(|row| 2 <= row.width());
        let has_spaces = |row: &Row| row.written().any(|(text, _)| text.starts_with(b" ") || text.ends_with(b" "));
        let doubtful = match self.header {
            _ if flags.table.spaces.is_some() || !self.dialect.is_padded => None,
            None => rows.next(),
            Some(_) if !rows.clone().any(lacks_padding) => None,
            Some(_) => rows.find(|row| has_spaces(row)),
        };
        doubtful.map_or(Ok(()), |Row { line, .. }| {
            Err(format!(
                "line {line}: the spaces around cells may be padding or text; add --spaces trim or --spaces keep"
            ))
        })
    }

    /// Fails if all rows have one cell more than the header, because it is unclear which cell lacks a name.
    fn check_row_names(&self, flags: &FileFlags) -> Result<(), String> {
        let Some(header) = self.header.as_ref().filter(|_| flags.table.header_line.is_none()) else { return Ok(()) };
        if self.is_perfect() || !self.rows.iter().all(|row| row.width() == header.width() + 1) {
            return Ok(());
        }
        Err(format!(
            "each row has one cell more than the header; add --row-names if the first cell has no name, or \
             --header-line {} to reject the rows with too many cells",
            header.line
        ))
    }
}

/// Chooses among readings that fit equally well, and fails if their quotes do not decide.
fn choose_delimiter(mut readings: Vec<Reading>) -> Result<Reading, String> {
    let delimiters: Vec<u8> = readings.iter().map(|reading| reading.dialect.delimiter).collect();
    let explains_others = |reading: &Reading| {
        delimiters.iter().all(|other| *other == reading.dialect.delimiter || reading.quotes_each(*other))
    };
    readings.retain(explains_others);
    readings.pop().filter(|_| readings.is_empty()).ok_or_else(|| {
        let words: Vec<String> = delimiters.into_iter().map(delimiter_word).collect();
        format!("the rows can be split at {}; choose one with --delimiter", words.join(" or "))
    })
}

/// The starts of the lines that may be the header.
fn line_starts(head: &[u8], flags: &FileFlags) -> Vec<LineStart> {
    let is_start = |offset: &usize| {
        *offset == 0 || head[offset - 1] == b'\n' || head[offset - 1] == b'\r' && head[*offset] != b'\n'
    };
    let starts = (0..head.len()).filter(is_start).zip(1..).map(|(offset, line)| LineStart { line, offset });
    match flags.table.header_line {
        Some(line) => starts.filter(|start| start.line == line).collect(),
        None => starts.filter(|it| !matches!(head[it.offset], b'\r' | b'\n')).take(IMPORT_TITLE_ROWS_MAX).collect(),
    }
}

fn names_of(header: &Row, dialect: Dialect) -> Vec<String> {
    (0..header.width()).map(|index| String::from_utf8_lossy(&header.cell(index, dialect)).trim().to_owned()).collect()
}

/// For each delimiter of `row`: whether it has a space beside it, and whether the next cell is unquoted text.
fn borders(row: &Row) -> impl Iterator<Item = (bool, bool)> {
    row.written().zip(row.written().skip(1)).map(|((left, _), (right, is_quoted))| {
        (left.ends_with(b" ") || right.starts_with(b" "), !is_quoted && !right.is_empty())
    })
}

fn has_padding(row: &Row) -> bool {
    borders(row).any(|(has_space, _)| has_space) && !lacks_padding(row)
}

/// True if unquoted text follows a delimiter directly. Writers that pad often omit the space before a quote.
fn lacks_padding(row: &Row) -> bool {
    borders(row).any(|(has_space, is_text)| is_text && !has_space)
}

/// True for the output of R's `write.table`: each row begins with a quoted name that has no cell in the quoted header.
fn has_quoted_row_names(header: &Row, rows: &[Row]) -> bool {
    let has_name = |row: &Row| {
        let mut cells = row.written();
        let is_named = cells.next().is_some_and(|(_, is_quoted)| is_quoted);
        is_named && cells.len() == header.width() && cells.next_back().is_some_and(|(text, _)| !text.is_empty())
    };
    let mut whole = rows.iter().filter(|row| row.flaw.is_none()).peekable();
    header.written().all(|(_, is_quoted)| is_quoted) && whole.peek().is_some() && whole.all(has_name)
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn delimiter_word(delimiter: u8) -> String {
    if delimiter == b'\t' { "tab".to_owned() } else { format!("{:?}", char::from(delimiter)) }
}

fn two_headers(one: u64, other: u64) -> String {
    format!("both line {} and line {} could be the header; name it with --header-line", one.min(other), one.max(other))
}

fn no_columns(found: &str, flags: &FileFlags) -> String {
    let problem = match (&flags.key, &flags.value) {
        (None, _) => "specify the key column with --key, and a value column, if any, with --value".to_owned(),
        (Some(key), None) => format!("the column {key:?} was not found"),
        (Some(key), Some(value)) => format!("the columns {key:?} and {value:?} were not both found"),
    };
    format!("{problem}\n  the columns seem to be {found}; see also --no-header and --delimiter")
}
