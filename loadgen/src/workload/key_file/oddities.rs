//! Finds the lines of a key file that are probably not keys: titles, headers, totals, and columns without tabs.
//!
//! Any text is a valid key, so none of them can be dropped silently.

use rondo_wire::text::for_terminal;

/// The lines at each end of a file among which a title or a total is sought.
const EDGE_LINES: usize = 5;
/// The characters of a line that a message quotes.
const QUOTED_CHARACTERS: usize = 60;
const QUOTES: [char; 5] = ['"', '\'', '\u{201c}', '\u{201e}', '\u{2018}'];
const HEADERS: [&str; 8] = ["key", "keys", "name", "id", "key name", "key_name", "keyname", "column1"];
const TOTALS: [&str; 7] = ["total", "totals", "grand total", "subtotal", "sum", "summe", "gesamt"];

/// Describes the first oddity among the numbered lines.
pub(super) fn check<'a>(lines: impl Iterator<Item = (&'a str, u64)> + Clone, is_csv: bool) -> Result<(), String> {
    let count = lines.clone().count();
    let is_most = |test: &dyn Fn(&str) -> bool| count < 2 * lines.clone().filter(|(line, _)| test(line)).count();
    let has_no_tab = !lines.clone().any(|(line, _)| line.contains('\t'));
    let has_columns = |line: &str| ends_with_size(line) || (is_csv && line.contains([',', ';']));
    let is_table = has_no_tab && is_most(&has_columns);
    let is_quoted = |line: &str| key_of(line).starts_with(QUOTES) || line.ends_with('"');
    let is_prose = |line: &str| key_of(line).contains(char::is_whitespace) || line.starts_with(['#', '-', '=', '(']);
    let is_inner = |position: usize| (EDGE_LINES..count.saturating_sub(EDGE_LINES)).contains(&position);
    let has_inner_prose = lines.clone().enumerate().any(|(position, (line, _))| is_inner(position) && is_prose(line));
    let are_words = !has_inner_prose && is_most(&|line| !is_prose(line));
    let have_sizes = is_most(&has_size);
    let follows_blank = lines
        .clone()
        .nth(1)
        .zip(lines.clone().last())
        .is_some_and(|((_, second), (_, last))| 2 < second && last - second + 2 == count as u64 && 2 < count);
    for (position, (line, number)) in lines.clone().enumerate() {
        let key = key_of(line);
        let is_one_of =
            |words: &[&str]| words.iter().any(|word| key.trim().trim_end_matches(':').eq_ignore_ascii_case(word));
        let is_edge = !is_inner(position) && 1 < count;
        let why = if is_table && has_columns(line) {
            "has several columns; a tab must separate key and size, so save the table with tabs".to_owned()
        } else if is_edge && (is_one_of(&HEADERS) || is_one_of(&TOTALS) || key.starts_with("Total ")) {
            "looks like a header or a total; remove it".to_owned()
        } else if key != key.trim() {
            "has a key that begins or ends with a space; remove the space".to_owned()
        } else if is_quoted(line) {
            "has a key in quotes; remove the quotes".to_owned()
        } else if for_terminal(key) != key {
            "has an invisible character; remove it".to_owned()
        } else if !has_size(line)
            && ((is_edge && are_words && is_prose(line)) || (position == 0 && (follows_blank || have_sizes)))
        {
            "is unlike the keys, as a title or a note would be; remove it".to_owned()
        } else {
            continue;
        };
        return Err(format!("line {number}, {:?}, {why}", start_of(line)));
    }
    Ok(())
}

pub(super) fn start_of(text: &str) -> String {
    text.chars().take(QUOTED_CHARACTERS).collect()
}

fn key_of(line: &str) -> &str {
    line.split_once('\t').map_or(line, |(key, _)| key)
}

fn has_size(line: &str) -> bool {
    line.split_once('\t').is_some_and(|(_, size)| !size.trim().is_empty())
}

/// True for a line such as `key,100`, `key; 100` or `key 100`.
fn ends_with_size(line: &str) -> bool {
    let line = line.trim_end_matches([' ', '"', ',', ';']);
    let before = line.trim_end_matches(|c: char| c.is_ascii_digit());
    before.len() < line.len() && before.trim_end_matches('"').ends_with([',', ';', '|', ' '])
}

#[cfg(test)]
mod tests {
    use super::super::lines_of;
    use super::*;

    #[test]
    fn a_line_that_is_probably_no_key_is_named() {
        for (text, words) in [
            ("Hottest keys of May\na\nb", "line 1, \"Hottest keys of May\", is unlike"),
            ("Export\n\na\nb", "line 1"),
            ("Export\t\na\t5\nb\t6", "line 1"),
            ("key\na\nb", "line 1, \"key\", looks like a header"),
            ("a\t5\nb\t6\nTotal\t11", "line 3"),
            ("a\nb\n(2 rows)", "line 3"),
            ("key,size\na,5\nb,6", "a tab must separate"),
            ("a; 5\nb; 6", "a tab must separate"),
            ("\"a\"\n\"b\"", "quotes"),
            ("1) \"a\"\n2) \"b\"", "quotes"),
            ("a\nb \nc", "line 2"),
            ("\u{201c}a\u{201d}\nb", "quotes"),
            ("a\n\u{feff}b", r#"line 2, "\u{feff}b", has an invisible character"#),
            ("a\u{a0}b\t5", "invisible"),
            ("a\0\nb", "invisible"),
        ] {
            let error = check(lines_of(text), false).expect_err(text);
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn usual_lists_pass() {
        for text in [
            "key",
            "1\n2\n3",
            "New York\nSan Jose\nRome",
            "a,b\nc,d",
            "Key\tSize\na\t5\nb",
            "a,1\t5",
            "a b\t1\n\nc\t2\nd\t3",
            "a\n\nb\n\nc",
        ] {
            assert_eq!(check(lines_of(text), false), Ok(()), "{text}");
        }
        assert_eq!(Vec::from_iter(lines_of("\nkey\tsize\na\t5")), [("a\t5", 3)]);
    }
}
