//! Extracts the paths that a Rust file names, from its `use` items and its code.
//!
//! Comments, literals, visibilities and inline test modules do not count. Macros are not expanded.

use std::collections::BTreeMap;

/// The segments of a path, as written.
pub type Segments<'a> = Vec<&'a str>;

#[derive(Debug, Default)]
pub struct FilePaths<'a> {
    /// All paths, relative to the file's module.
    pub named: Vec<Segments<'a>>,
    /// The names that `use` items introduce, each with its path.
    pub imported: BTreeMap<&'a str, Segments<'a>>,
}

pub const TEST_MODULE: [&str; 8] = ["#", "[", "cfg", "(", "test", ")", "]", "mod"];

pub fn paths_of(source: &str) -> FilePaths<'_> {
    let tokens = tokens_of(source);
    let (mut rest, mut paths) = (&tokens[..], FilePaths::default());
    // The depth of braces, and the depths at which the open inline modules began.
    let (mut depth, mut inline) = (0, Vec::new());
    while let [first, after @ ..] = rest {
        let mut found = Vec::new();
        rest = match rest {
            _ if rest.starts_with(&TEST_MODULE) => skip_item(rest),
            ["pub", "(", ..] => &rest[rest.iter().position(|token| *token == ")").unwrap_or(1)..],
            ["use", ..] => read_tree(after, Vec::new(), &mut found),
            [_, "::", ..] if is_word(first) => read_tree(rest, Vec::new(), &mut found),
            ["mod", _, "{", ..] => {
                inline.push(depth);
                after
            }
            ["{", ..] => {
                depth += 1;
                after
            }
            ["}", ..] => {
                depth -= 1;
                inline.pop_if(|begun| *begun == depth);
                after
            }
            _ => after,
        };
        for (name, mut path) in found {
            // In an inline module, the first `super` is the file itself.
            let within_file = path.iter().take(inline.len()).take_while(|segment| **segment == "super").count();
            path.drain(..within_file);
            if *first == "use" && inline.is_empty() {
                paths.imported.insert(name, path.clone());
            }
            paths.named.push(path);
        }
    }
    paths
}

/// Reads a path or a `use` tree below `path`, and adds its leaves with their names to `found`. Returns the rest.
fn read_tree<'a, 't>(
    mut tokens: &'t [&'a str],
    mut path: Segments<'a>,
    found: &mut Vec<(&'a str, Segments<'a>)>,
) -> &'t [&'a str] {
    while let [segment, "::", rest @ ..] = tokens {
        path.push(segment);
        tokens = rest;
    }
    match tokens {
        ["{", rest @ ..] => {
            tokens = rest;
            while let [first, rest @ ..] = tokens {
                tokens = match *first {
                    "}" => return rest,
                    _ if is_word(first) || *first == "*" => read_tree(tokens, path.clone(), found),
                    _ => rest,
                };
            }
        }
        [last, rest @ ..] if is_word(last) || *last == "*" => {
            path.extend(Some(*last).filter(|last| *last != "self"));
            let name = if let ["as", alias, ..] = rest { Some(alias) } else { path.last() };
            found.push((name.copied().unwrap_or_default(), path));
            tokens = if let ["as", _, rest @ ..] = rest { rest } else { rest };
        }
        _ => found.push(("*", path)),
    }
    tokens
}

/// Skips the tokens up to the first `;` outside braces, or to the end of the first block.
pub fn skip_item<'a, 't>(tokens: &'t [&'a str]) -> &'t [&'a str] {
    let mut depth = 0;
    let last = tokens.iter().position(|token| {
        depth += i32::from(*token == "{") - i32::from(*token == "}");
        depth == 0 && matches!(*token, "}" | ";")
    });
    last.map_or(&[], |last| &tokens[last + 1..])
}

pub fn is_word(token: &str) -> bool {
    token.starts_with(is_word_character)
}

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Splits source code into words, `::` and single characters. Leaves out comments and literals of text.
pub fn tokens_of(mut source: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = source.chars().next() {
        let skipped = comment_or_literal_bytes(source);
        let bytes = skipped.unwrap_or_else(|| match first {
            _ if is_word_character(first) => source.find(|next| !is_word_character(next)).unwrap_or(source.len()),
            _ if source.starts_with("::") => 2,
            _ => first.len_utf8(),
        });
        if skipped.is_none() && !first.is_whitespace() {
            tokens.push(&source[..bytes]);
        }
        source = &source[bytes..];
    }
    tokens
}

/// The length of the comment, string or character literal at the start of `source`, if there is one.
fn comment_or_literal_bytes(source: &str) -> Option<usize> {
    let through = |from: usize, end: &str| source[from..].find(end).map_or(source.len(), |at| from + at + end.len());
    if let Some(raw) = source.strip_prefix("br").or_else(|| source.strip_prefix('r'))
        && let Some(text) = raw.trim_start_matches('#').strip_prefix('"')
    {
        let hashes = &raw[..raw.len() - text.len() - 1];
        return Some(through(source.len() - text.len(), &format!("\"{hashes}")));
    }
    let mut characters = source.chars();
    match (characters.next()?, characters.next()?, characters.next()) {
        ('/', '/', _) => Some(through(2, "\n")),
        ('/', '*', _) => Some(through(2, "*/")),
        ('\'', '\\', Some(escaped)) => Some(through(2 + escaped.len_utf8(), "'")),
        ('\'', character, Some('\'')) => Some(2 + character.len_utf8()),
        ('"', ..) => {
            let mut is_escaped = false;
            let end = source.bytes().skip(1).position(|byte| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            });
            Some(end.map_or(source.len(), |end| end + 2))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(source: &str) -> Vec<String> {
        paths_of(source).named.iter().map(|path| path.join("::")).collect()
    }

    #[test]
    fn use_trees_and_paths_in_code_are_found() {
        let source = "use crate::a::{self, b::{C as D, *}}; fn f<'a>(x: &'a u8) { super::e::g::<u8>() }";
        assert_eq!(named(source), ["crate::a", "crate::a::b::C", "crate::a::b::*", "super::e::g"]);
        assert_eq!(paths_of(source).imported["D"], ["crate", "a", "b", "C"]);
    }

    #[test]
    fn comments_literals_visibilities_and_tests_name_nothing() {
        let source = r##"
            /// [`crate::a`]
            pub(in crate::b) fn f() { /* crate::c */ ('"', '\'', "\" crate::d \\", r#"" crate::e"#, '{') }
            #[cfg(test)]
            mod tests { fn g() { crate::g() } }
            mod inline { use super::Own; use super::super::Outer; }
            use super::Last;
        "##;
        assert_eq!(named(source), ["Own", "super::Outer", "super::Last"]);
    }
}
