//! A property of table detection: a table from any common program is read correctly, or the import reports a problem.
//! With the flags that describe the program's dialect, it is always read correctly.

use serde_json::{Map, Value};

use crate::import::input::tests::read;

const SEEDS: u64 = 150;
const PLAIN: &[&str] = &["Ada", "007", "1.10", "New York", "Müller", "x"];
const AWKWARD: &[&str] = &[
    "",
    "Lee, Ann",
    "12,50",
    "a;b",
    "a|b",
    "a\tb",
    "a\nb",
    "a\r\nb",
    "\"hello\"",
    "5\" disk",
    "\"open",
    "say \"hi\"",
    "\"a\",\"b\"",
    "{\"a\":1,\"b\":\"x\\ny\"}",
    "C:\\temp\\new",
    "C:\\Users",
    "\\\\host",
    "\\N",
    " lead",
    "trail ",
    "id",
    "name",
    "#1",
    "--",
    "{x}",
    "[1]",
];
const TITLES: &[&str] =
    &["Report\n", "Users by id, 2024\n\n", "\"Q1 report\n", "# id;name\n", "id, name of users\n", "id\n\n"];

/// A program that writes tables.
struct Writer {
    delimiter: char,
    /// Writes a cell. `None` if the format cannot represent it.
    cell: fn(&str, char) -> Option<String>,
    /// The header's cell above the index column: `Some("")` if it is written, `None` if it is omitted.
    index: Option<Option<&'static str>>,
    /// The text after each delimiter.
    padding: &'static str,
    flags: &'static str,
}

fn minimal(text: &str, delimiter: char) -> Option<String> {
    if text.contains([delimiter, '"', '\n', '\r']) { always(text, delimiter) } else { Some(text.to_owned()) }
}

fn always(text: &str, _: char) -> Option<String> {
    Some(format!("\"{}\"", text.replace('"', "\"\"")))
}

fn padded(text: &str, delimiter: char) -> Option<String> {
    if text.trim() == text { minimal(text, delimiter) } else { always(text, delimiter) }
}

fn r_table(text: &str, _: char) -> Option<String> {
    Some(format!("\"{}\"", text.replace('"', "\\\"")))
}

fn postgres(text: &str, _: char) -> Option<String> {
    Some(text.replace('\\', "\\\\").replace('\t', "\\t").replace('\n', "\\n").replace('\r', "\\r"))
}

fn mysql_enclosed(text: &str, _: char) -> Option<String> {
    Some(format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\\n")))
}

fn sqlite(text: &str, delimiter: char) -> Option<String> {
    (!text.contains([delimiter, '\n'])).then(|| text.to_owned())
}

const fn writer(delimiter: char, cell: fn(&str, char) -> Option<String>, flags: &'static str) -> Writer {
    Writer { delimiter, cell, index: None, padding: "", flags }
}

const QUOTED: &str = "--quotes --escapes none --spaces keep";
const WRITERS: [Writer; 13] = [
    writer(',', minimal, QUOTED),
    writer(';', minimal, QUOTED),
    writer('\t', minimal, QUOTED),
    writer('|', minimal, QUOTED),
    writer(',', always, QUOTED),
    Writer { index: Some(Some("")), ..writer(',', minimal, QUOTED) },
    Writer { index: Some(Some("")), ..writer(';', always, QUOTED) },
    Writer { index: Some(None), ..writer('\t', r_table, "--quotes --escapes quotes --spaces keep") },
    Writer { padding: " ", ..writer(',', padded, "--quotes --escapes none --spaces trim") },
    writer('\t', postgres, "--no-quotes --escapes all --spaces keep"),
    writer(',', mysql_enclosed, "--quotes --escapes all --spaces keep"),
    writer('|', sqlite, "--no-quotes --escapes none --spaces keep"),
    writer('\t', sqlite, "--no-quotes --escapes none --spaces keep"),
];

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 += 1;
        xxhash_rust::xxh3::xxh3_64(&self.0.to_le_bytes()) as usize % bound
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }
}

/// A generated table, with the flags that select its key and those that describe it fully.
struct Table {
    text: String,
    records: Vec<(String, Value)>,
    key_flags: String,
    all_flags: String,
}

fn generate(writer: &Writer, random: &mut Random) -> Table {
    let (has_header, line_end) = (0 < random.below(3), random.pick(&["\n", "\r\n"]));
    let (has_index, width) = (has_header && writer.index.is_some(), 2 + random.below(2));
    let line = |cells: &[&str]| {
        let cells: Option<Vec<String>> = cells.iter().map(|cell| (writer.cell)(cell, writer.delimiter)).collect();
        cells.map(|cells| cells.join(&format!("{}{}", writer.delimiter, writer.padding)) + line_end)
    };
    let mut names = if has_header { ["id", "name", "city"] } else { ["1", "2", "3"] }[..width].to_vec();
    let mut text = if has_header && random.below(3) == 0 { random.pick(TITLES) } else { "" }.to_owned();
    let key_flags = if has_header { "--key id" } else { "--key 1 --no-header" }.to_owned();
    let delimiter = if writer.delimiter == '\t' { "tab".to_owned() } else { writer.delimiter.to_string() };
    let mut all_flags = format!("{key_flags} --delimiter {delimiter} {}", writer.flags);
    if has_header {
        all_flags += &format!(" --header-line {}", text.matches('\n').count() + 1);
        let header: Vec<&str> = writer.index.flatten().into_iter().chain(names.clone()).collect();
        text += &line(&header).expect("names are plain");
    }
    if has_index {
        names.insert(0, "1");
    }
    let (mut records, count, repeated) = (Vec::new(), 1 + random.below(12), random.pick(AWKWARD));
    while records.len() < count {
        let (key, index) = (format!("k{}", records.len()), records.len().to_string());
        let mut cells: Vec<&str> = has_index.then_some(&index[..]).into_iter().chain([&key[..]]).collect();
        cells.extend((1..width).map(|_| match random.below(if records.len() < 3 { 3 } else { 8 }) {
            0 => repeated,
            1 => random.pick(AWKWARD),
            _ => random.pick(PLAIN),
        }));
        let Some(row) = line(&cells) else { continue };
        text += &row;
        let fields = names.iter().zip(cells).map(|(name, cell)| ((*name).to_owned(), cell.into()));
        records.push((key.clone(), Value::Object(fields.collect::<Map<_, _>>())));
    }
    Table { text, records, key_flags, all_flags }
}

/// The records of `text`, or the message that stops the import or rejects a row.
fn records_of(text: &str, flags: &str) -> Result<Vec<(String, Value)>, String> {
    let record = |item: String| {
        let parsed = item.split_once("={").map(|(key, rest)| (key, serde_json::from_str(&format!("{{{rest}"))));
        parsed.and_then(|(key, value)| Some((key.to_owned(), value.ok()?))).ok_or(item.clone())
    };
    read(text, flags)?.into_iter().map(record).collect()
}

#[test]
fn a_table_in_any_dialect_is_read_correctly_or_refused() {
    let mut misread = Vec::new();
    for (index, writer) in WRITERS.iter().enumerate() {
        let mut refused = 0;
        for seed in 0..SEEDS {
            let table = generate(writer, &mut Random((index as u64 * SEEDS + seed) << 32));
            let Table { text, records, key_flags, all_flags } = &table;
            assert_eq!(records_of(text, all_flags).as_ref(), Ok(records), "{text:?} {all_flags}");
            match records_of(text, key_flags) {
                Ok(found) if found == *records => {}
                Ok(_) => misread.push(format!("writer {index}, seed {seed}, {key_flags}: {text:?}")),
                Err(_) => refused += 1,
            }
        }
        // Refusing everything would satisfy the property, too.
        let refused_max = if writer.flags.contains("--escapes none") { SEEDS / 2 } else { SEEDS * 4 / 5 };
        assert!(refused <= refused_max, "writer {index}: {refused} of {SEEDS} tables are refused");
    }
    assert!(
        misread.is_empty(),
        "{} tables are misread:\n{}",
        misread.len(),
        misread[..misread.len().min(30)].join("\n")
    );
}
