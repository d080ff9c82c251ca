//! Reads CSV and TSV. Lines above the header and empty rows are skipped. All cells are text.

mod columns;
#[cfg(test)]
mod dialect_tests;
mod layout;
mod rows;
mod syntax;

use std::io::{self, BufReader, Read};

use rondo_common::exit::Failure;

use super::chunks::{Origin, Reject, Sink};
use super::input::{FileFlags, Text, text_of, too_long};
use crate::limits::IMPORT_COLUMNS_MAX;
use crate::transfer::{Record, bad_input};
use layout::Layout;
pub(super) use rows::Escapes;
use rows::{Flaw, Row, Rows};

/// Keys that spreadsheets give to a row of sums. They can be real keys too, so the row is stored, with a note.
const TOTALS: [&str; 4] = ["total", "totals", "grand total", "sum"];

/// Parses the CSV or TSV rows of `text`, and passes them to `sink`. `head` is a copy of the start of `text`, used to
/// detect the layout. Returns notes to print in the import's final summary.
pub(super) fn read(head: &[u8], mut text: Text, flags: &FileFlags, sink: &mut Sink) -> Result<Vec<String>, Failure> {
    let mut layout = Layout::detect(head, flags).map_err(bad_input)?;
    io::copy(&mut text.by_ref().take(layout.start.offset as u64), &mut io::sink()).map_err(bad_input)?;
    let text = BufReader::with_capacity(64 * 1024, text);
    let (mut rows, mut row) =
        (Rows::new(text, layout.dialect, layout.start.line, flags.row_bytes_max()), Row::default());
    let (mut count, mut padded_keys) = (0_u64, 0_u64);
    let mut total_line = None;
    while rows.read(&mut row).map_err(|error| bad_input(format!("line {}: {error}", row.line)))? {
        count += u64::from(!row.is_blank());
        if row.is_blank() || count == 1 && !flags.no_header {
            continue;
        }
        // The first row with quotes or backslashes may come after the sample.
        layout.syntax.observe(&row, layout.dialect);
        layout.syntax.check(layout.dialect, flags).map_err(bad_input)?;
        let record = match count {
            2 if !flags.no_header && is_ruler(&row) => Err("the row is a ruler below the header".to_owned()),
            _ => record_of(&row, &layout, flags),
        };
        padded_keys += u64::from(record.as_ref().is_ok_and(|record| record.key.trim_ascii() != record.key));
        total_line = record.as_ref().is_ok_and(is_total).then_some(row.line);
        sink.push(Origin::Line(row.line), record.map_err(|reason| Reject::new(reason, &row.text)))?;
    }
    let keys_do = if padded_keys == 1 { "key begins or ends" } else { "keys begin or end" };
    let padded = (0 < padded_keys).then(|| format!("{padded_keys} {keys_do} with white space, which was kept"));
    let total =
        total_line.map(|line| format!("the last row, in line {line}, looks like a total, and counts as a record"));
    Ok([layout.describe(flags)].into_iter().chain(padded).chain(total).collect())
}

fn record_of(row: &Row, layout: &Layout, flags: &FileFlags) -> Result<Record, String> {
    text_of(&row.text)?;
    let problem = match row.flaw {
        None => return layout.columns.record(row, layout.dialect),
        Some(Flaw::TooLong) => return Err(too_long(flags.row_bytes_max())),
        Some(Flaw::TooManyCells) => return Err(format!("the row has more than {IMPORT_COLUMNS_MAX} cells")),
        Some(Flaw::QuoteNotClosed) => "is not closed",
        Some(Flaw::TextAfterQuote) => "has text after its closing quote",
    };
    let lines = row.text.trim_ascii_end().iter().filter(|byte| **byte == b'\n').count() + 1;
    let extent = if lines == 1 { String::new() } else { format!(", which affects {lines} lines") };
    Err(format!("a quoted cell {problem}{extent}; use --no-quotes if quotes are ordinary characters"))
}

fn is_total(record: &Record) -> bool {
    TOTALS.iter().any(|word| record.key.trim_ascii().eq_ignore_ascii_case(word.as_bytes()))
}

/// True for the line of dashes that SQL shells and Markdown put below a header.
fn is_ruler(row: &Row) -> bool {
    let is_dashes = |cell: &[u8]| cell.iter().all(|byte| b"-+=: ".contains(byte));
    row.written().all(|(cell, _)| is_dashes(cell)) && row.text.windows(2).any(|pair| pair == b"--")
}

#[cfg(test)]
mod tests {
    use crate::import::input::tests::{read, read_with_notes};

    #[test]
    fn tables_as_people_save_them_give_the_same_records() {
        let clean = [r#"007={"id":"007","name":"Bond, James"}"#, r#"8={"id":"8","name":"a\n\"b\""}"#];
        for table in [
            "id,name\n007,\"Bond, James\"\n8,\"a\n\"\"b\"\"\"\n",
            "id;name\r\n007;Bond, James\r\n;\r\n\r\n8;\"a\n\"\"b\"\"\"",
            "sep=;\nid;name;;\r007;Bond, James;;\r8;\"a\n\"\"b\"\"\";;\r",
            "Agents, 1962\nid\n\n\"id\"\t\"name\"\n007\tBond, James\n8\t\"a\n\"\"b\"\"\"\n\n",
        ] {
            assert_eq!(read(table, "--key ID"), Ok(clean.map(str::to_owned).to_vec()), "{table:?}");
        }
        assert_eq!(read("id, name\n1, Ada\n", "--key id --value name"), Ok(vec!["1=Ada".to_owned()]));
        assert_eq!(read("a\t\"1\n", "--no-header --no-quotes"), Ok(vec!["a=\"1".to_owned()]));
    }

    #[test]
    fn a_last_row_that_looks_like_a_total_is_named_in_a_note() {
        let notes = |table| read_with_notes(table, "").expect(table).1.join("\n");
        assert!(notes("key,value\na,1\nb,2\n\nTotal,3\n,\n").contains("line 5, looks like a total"));
        assert!(!notes("key,value\ntotal,1\nb,2\n").contains("total"));
    }

    #[test]
    fn bad_rows_are_named_by_their_first_line() {
        let table = "key,value\r\n\r\na,\"1\r\n2\"\r\nb\r\nc,1,2\r\n,3\r\nkey,value\r\nd,\"4\r\ne,\"5\"\r\nf,6\r\ng,\"7\r\nh,8\r\n";
        let items = read(table, "").expect("it has a header");
        let expected = [
            "a=1\r\n2",
            "5: the row has 1 of",
            "6: column 3 has no name",
            "7: the row's key",
            "8: the row repeats",
            "9: a quoted cell has text after its closing quote, which affects 2 lines",
            "f=6",
            "12: a quoted cell is not closed",
        ];
        assert_eq!(items.len(), expected.len(), "{items:?}");
        assert!(items.iter().zip(expected).all(|(item, start)| item.starts_with(start)), "{items:?}");
    }

    #[test]
    fn an_unusable_header_stops_the_import() {
        for (table, flags, words) in [
            ("id;name\n1;a\n", "--key key", r#"seem to be ["id", "name"]"#),
            ("key,value,more\n", "", "with --key"),
            ("id,a,a\n", "--key id", "several columns named \"a\""),
        ] {
            assert!(read(table, flags).expect_err(table).contains(words), "{table}");
        }
        let endless = format!("key,value\na,\"{}", "x".repeat(crate::limits::IMPORT_LONG_ROW_BYTES_MAX));
        assert!(read(endless, "").expect_err("too long").contains("line 2: the row has more than"));
    }

    #[test]
    fn a_table_with_two_readings_is_refused_with_the_flag_that_decides() {
        for (table, flags, remedy, records) in [
            ("u1\tred,green\nu2\tblue,black\n", "--no-header", "--delimiter tab", "u1=red,green u2=blue,black"),
            ("4711;12,50\n4712;3,20\n", "--no-header", "--delimiter ;", "4711=12,50 4712=3,20"),
            ("key\tvalue\na\t\"b\"\n", "", "--quotes", "a=b"),
            ("key\tvalue\na\t\"b\"\n", "", "--no-quotes", "a=\"b\""),
            ("key\tvalue\na\tb\\tc\nd\t\\N\n", "", "--escapes all", "a=b\tc d="),
            ("key\tvalue\na\tC:\\temp\n", "", "--escapes none", "a=C:\\temp"),
            ("key,value\na,\"C:\\x \\\"b\\\"\"\n", "", "--escapes quotes", "a=C:\\x \"b\""),
            ("a, 1\nb, 2\n", "--no-header", "--spaces trim", "a=1 b=2"),
            ("key, value\na,1\nb, 2\n", "", "--spaces keep", "a=1 b= 2"),
            ("id\na\nb;id\n", "--key id", "--header-line 1", r#"a={"id":"a"} b;id={"id":"b;id"}"#),
            ("made,today\nkey,value\na,1\n", "", "--header-line 2", "a=1"),
            ("id, all\nid,v\na,1\n", "--key id", "--header-line 2", r#"a={"id":"a","v":"1"}"#),
            ("key\tvalue\n1\ta\t\n2\tb\tc\n", "", "--row-names", "a= b=c"),
        ] {
            let (refusal, flag) = (read(table, flags).expect_err(table), remedy.split(' ').next().expect("a flag"));
            assert!(refusal.contains(flag), "{table:?}: {refusal}");
            let found = read(table, &format!("{flags} {remedy}")).map(|items| items.join(" "));
            assert_eq!(found.as_deref(), Ok(records), "{table:?}");
        }
    }

    #[test]
    fn other_rows_and_flags_decide_between_readings() {
        for (table, flags, records) in [
            ("key, value\na,\"1,5\"\nb, 2\n", "", "a=1,5 b=2"),
            ("1;12,50\n2;3\n", "--no-header", "1=12,50 2=3"),
            ("a,\"x;y\"\n", "--no-header", "a=x;y"),
            ("1\tLee, Ann\n", "--no-header --format tsv", "1=Lee, Ann"),
            ("sep=;\n1;2,5\n", "--no-header", "1=2,5"),
            ("{a},1\n", "--no-header", "{a}=1"),
            ("key\tvalue\na\t\"b\"\nc\t5\" disk\n", "", "a=\"b\" c=5\" disk"),
            ("key\tvalue\na\t\"b\"\nc\t\"5\"\" disk\"\n", "", "a=b c=5\" disk"),
            ("key\tvalue\na\tC:\\temp\nb\tC:\\Users\n", "", "a=C:\\temp b=C:\\Users"),
            (",id\n0,a\n", "--key id", r#"a={"1":"0","id":"a"}"#),
            (",v\nada,1\n", "--key 1 --value v", "ada=1"),
            ("\"key\" \"value\"\n\"1\" \"a\" 2\n", "--delimiter space", "a=2"),
        ] {
            assert_eq!(read(table, flags).map(|items| items.join(" ")).as_deref(), Ok(records), "{table:?}");
        }
    }

    #[test]
    fn a_doubt_after_the_sample_stops_the_import_there() {
        let rows = "a\t1\n".repeat(2 * crate::limits::IMPORT_SAMPLE_ROWS);
        for (last, flag) in [("b\t\"2\"", "--no-quotes"), ("b\t\\N", "--escapes")] {
            let refusal = read(format!("{rows}{last}"), "--no-header").expect_err(last);
            assert!(refusal.starts_with("line 2001: ") && refusal.contains(flag), "{refusal}");
        }
    }
}
