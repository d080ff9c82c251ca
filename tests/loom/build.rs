//! Compiles each file of `models` with the code that it names in rondo's sources.
//!
//! A model is a module with a function `model`, and two kinds of directive. Their arguments are plain strings.
//!
//! - `product!(FILE, FIRST)` becomes the item or statement of `FILE` that begins in the one line that contains `FIRST`.
//!   `product!(FILE, FIRST, LAST)` continues to the end of the next statement that contains `LAST`.
//! - `planted!(NAME, MESSAGE, FROM, TO, ...)` adds a test in which each `FROM` of those excerpts is replaced by its `TO`.
//!   That test must fail with `MESSAGE`.
//!
//! The excerpts get loom's types from the imports of the model. So rondo needs no conditional compilation, and a check
//! does not build rondo's dependencies. A directive that does not match exactly once fails the build.

use std::path::{Path, PathBuf};
use std::{env, fs};

enum Piece {
    Model(String),
    Product(String),
}

struct PlantedBug {
    name: String,
    message: String,
    edits: Vec<(String, String)>,
}

fn main() {
    println!("cargo::rerun-if-changed=models");
    let entries = fs::read_dir("models").expect("the package has this directory");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("the directory is readable").path()).collect();
    paths.sort();
    let modules: String = paths.iter().map(|path| module(path)).collect();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(out.join("models.rs"), modules).expect("cargo has created the directory");
}

/// The module for one model, with a submodule for the real code and one for each planted bug.
fn module(path: &Path) -> String {
    let name = path.file_stem().expect("a file has a name").to_string_lossy();
    let (pieces, bugs) = parse(&read(path));
    assert!(!bugs.is_empty(), "the model {name} needs a planted bug");
    let variant = |name: &str, attribute: &str, edits: &[(String, String)]| {
        let code = assemble(&pieces, edits);
        format!("mod {name} {{\n{code}\n#[test]\n{attribute}\nfn check() {{ loom::model(model); }}\n}}\n")
    };
    let planted = bugs.iter().map(|PlantedBug { name, message, edits }| {
        variant(&format!("planted_{name}"), &format!("#[should_panic(expected = {message:?})]"), edits)
    });
    format!("mod {name} {{\n{}{}}}\n", variant("real", "", &[]), planted.collect::<String>())
}

fn parse(mut text: &str) -> (Vec<Piece>, Vec<PlantedBug>) {
    let (mut pieces, mut bugs) = (Vec::new(), Vec::new());
    while let Some(start) = ["product!(", "planted!("].iter().filter_map(|directive| text.find(directive)).min() {
        pieces.push(Piece::Model(text[..start].to_owned()));
        let (arguments, rest) = arguments(&text[start..]);
        match (text[start..].starts_with("product"), arguments.as_slice()) {
            (true, [file, first]) => pieces.push(Piece::Product(excerpt(file, first, first))),
            (true, [file, first, last]) => pieces.push(Piece::Product(excerpt(file, first, last))),
            (false, [name, message, edits @ ..]) if !edits.is_empty() && edits.len() % 2 == 0 => {
                let edits = edits.chunks(2).map(|edit| (edit[0].to_owned(), edit[1].to_owned())).collect();
                bugs.push(PlantedBug { name: (*name).to_owned(), message: (*message).to_owned(), edits });
            }
            _ => panic!("a directive has the wrong number of arguments: {arguments:?}"),
        }
        text = rest;
    }
    pieces.push(Piece::Model(text.to_owned()));
    (pieces, bugs)
}

/// The arguments of the directive with which `text` begins, and the text after that directive.
fn arguments(mut text: &str) -> (Vec<&str>, &str) {
    let mut arguments = Vec::new();
    loop {
        let end = text.find(");").expect("a directive ends with a semicolon");
        let Some(quote) = text[..end].find('"') else { return (arguments, &text[end + 2..]) };
        let (argument, rest) = text[quote + 1..].split_once('"').expect("a string has an end");
        arguments.push(argument);
        text = rest;
    }
}

/// Cuts items or statements out of a file, with their attributes. It relies on the indentation of rustfmt.
fn excerpt(file: &str, first: &str, last: &str) -> String {
    let path = Path::new("../..").join(file);
    println!("cargo::rerun-if-changed={}", path.display());
    let text = read(&path);
    let lines: Vec<&str> = text.lines().take_while(|line| *line != "mod tests {").collect();
    let matches: Vec<usize> = (0..lines.len()).filter(|at| lines[*at].contains(first)).collect();
    let [start] = matches[..] else { panic!("{file} has {} lines with `{first}`, expected one", matches.len()) };
    let last = (start..lines.len()).find(|at| lines[*at].contains(last));
    let last = last.unwrap_or_else(|| panic!("{file} lacks the end of the excerpt that begins with `{first}`"));

    let indentation = |line: &str| line.len() - line.trim_start().len();
    let continues = |line: &&&str| match indentation(line).cmp(&indentation(lines[start])) {
        std::cmp::Ordering::Less => line.is_empty(),
        std::cmp::Ordering::Equal => line.is_empty() || line.trim_start().starts_with(['{', '}', ')', ']']),
        std::cmp::Ordering::Greater => true,
    };
    let attributes = lines[..start].iter().rev().take_while(|line| line.trim_start().starts_with("#[")).count();
    let end = last + 1 + lines[last + 1..].iter().take_while(continues).count();
    lines[start - attributes..end].iter().map(|line| format!("{}\n", without_visibility(line))).collect()
}

/// A visibility such as `pub(in crate::runs)` names a module that this crate lacks.
fn without_visibility(line: &str) -> &str {
    line.trim_start().strip_prefix("pub(").and_then(|rest| rest.split_once(") ")).map_or(line, |(_, rest)| rest)
}

fn assemble(pieces: &[Piece], edits: &[(String, String)]) -> String {
    let mut counts = vec![0; edits.len()];
    let mut code = String::new();
    for piece in pieces {
        match piece {
            Piece::Model(text) => code += text,
            Piece::Product(text) => {
                code += &edits.iter().zip(&mut counts).fold(text.clone(), |text, ((from, to), count)| {
                    *count += text.matches(from).count();
                    text.replace(from, to)
                });
            }
        }
    }
    for ((from, _), count) in edits.iter().zip(counts) {
        assert_eq!(count, 1, "the excerpts must contain `{from}` once");
    }
    code
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
