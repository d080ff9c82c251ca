//! Checks the rules of `CONTRIBUTING.md` that a program can check.

mod references;

use std::fs;
use std::path::{Path, PathBuf};

/// Folders without sources.
const SKIPPED: [&str; 3] = ["target", "generated", "rondo-dev"];
/// File name endings of the files that are checked as prose, line by line.
const PROSE: [&str; 6] = [".md", ".toml", ".yml", ".txt", ".proto", "openapi.json"];
/// These files quote what they forbid.
const QUOTING: [&str; 2] = ["CONTRIBUTING.md", "xtask/src/style.rs"];

pub fn check() -> Result<(), String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is in the workspace");
    let mut problems = Vec::new();
    for path in &sources(root) {
        let name = path.strip_prefix(root).unwrap_or(path).display().to_string();
        if QUOTING.contains(&name.as_str()) {
            continue;
        }
        let text = fs::read_to_string(path).map_err(|error| format!("{name}: {error}"))?;
        for (line, number) in text.lines().zip(1..) {
            let problem = if is_prose(&name) { in_prose(line) } else { in_code(line) };
            let stale = if name.ends_with(".md") { references::stale(root, line) } else { Vec::new() };
            let found = problem.map(str::to_owned).into_iter().chain(stale);
            problems.extend(found.map(|problem| format!("{name}:{number}: {problem}")));
        }
        let never_runs = test_without_module(path).or_else(|| end_to_end_test_without_module(path));
        problems.extend(never_runs.map(|problem| format!("{name}: {problem}")));
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

fn is_prose(name: &str) -> bool {
    PROSE.iter().any(|ending| name.ends_with(ending))
}

/// The Rust and prose files below a directory.
fn sources(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".rs") || is_prose(&name) {
            found.push(entry.path());
        } else if entry.file_type().is_ok_and(|kind| kind.is_dir())
            && !name.starts_with('.')
            && !SKIPPED.contains(&&*name)
        {
            found.extend(sources(&entry.path()));
        }
    }
    found.sort();
    found
}

fn in_code(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("#[tokio::test]") {
        return Some("#[tokio::test] has no time limit: write #[test] before the async function");
    }
    let comment = line.trim_start().strip_prefix("//").or_else(|| Some(line.split_once(" // ")?.1));
    comment.and_then(in_prose)
}

fn in_prose(text: &str) -> Option<&'static str> {
    if text.contains("Think of") {
        return Some("\"Think of\" begins a metaphor: describe the mechanism");
    }
    text.split(|c: char| !c.is_alphanumeric() && c != '_').find_map(|word| match word {
        "he" | "He" | "his" | "His" | "him" | "himself" => Some("a program is \"it\"; name the client, node or user"),
        "Who" | "Whoever" => Some("the sentence begins with \"Who\" or \"Whoever\": name its subject"),
        _ => None,
    })
}

/// Finds a test file that never runs: a file next to a `tests/main.rs` must be named by that file or by the manifest.
fn test_without_module(path: &Path) -> Option<String> {
    let directory = path.parent().filter(|directory| directory.ends_with("tests"))?;
    let module = path.file_name()?.to_str()?.strip_suffix(".rs").filter(|module| *module != "main")?;
    let main = fs::read_to_string(directory.join("main.rs")).ok()?;
    let manifest = fs::read_to_string(directory.with_file_name("Cargo.toml")).ok()?;
    let is_named =
        main.contains(&format!("mod {module};")) || manifest.contains(&format!("[[test]]\nname = \"{module}\"\n\n"));
    (!is_named).then(|| format!("these tests never run: add `mod {module};` to main.rs"))
}

/// Finds a file of the end-to-end tests that never runs: it is beside `tests/e2e`, or its parent module does not name it.
fn end_to_end_test_without_module(path: &Path) -> Option<String> {
    let file = path.file_name()?.to_str()?.strip_suffix(".rs")?;
    if path.with_file_name("e2e").is_dir() {
        return Some("these tests never run: move the file to a topic in tests/e2e".to_owned());
    }
    let module = if file == "mod" { path.parent()?.to_owned() } else { path.with_extension("") };
    let (folder, name) = (module.parent()?, module.file_name()?.to_str()?);
    if name == "main" || !folder.ancestors().any(|above| above.ends_with("tests/e2e")) {
        return None;
    }
    let parents = [folder.join("main.rs"), folder.join("mod.rs"), folder.with_extension("rs")];
    let mut texts = parents.iter().filter_map(|parent| fs::read_to_string(parent).ok());
    let is_named = texts.any(|text| text.contains(&format!("mod {name};")));
    (!is_named).then(|| format!("these tests never run: add `mod {name};` to the parent module"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forbidden_words_are_found_in_comments_only() {
        for line in [
            "//! Think of a shop.",
            "    /// Who asks.",
            "let a = 1; // Then he waits.",
            "// Done. Whoever asks.",
            "#[tokio::test]",
        ] {
            assert!(in_code(line).is_some(), "{line}");
        }
        for line in ["/// The client who asks this.", "let he = \"http://his\";", "// Whole pages of `he_said`."] {
            assert_eq!(in_code(line), None, "{line}");
        }
    }

    #[test]
    fn a_test_file_that_no_program_includes_is_found() {
        let directory = tempfile::tempdir().expect("a directory");
        let tests = directory.path().join("tests");
        fs::create_dir(&tests).expect("created");
        fs::write(tests.join("main.rs"), "mod included;\n").expect("written");
        fs::write(directory.path().join("Cargo.toml"), "[[test]]\nname = \"alone\"\n\n").expect("written");
        let is_found = |name: &str| test_without_module(&tests.join(name)).is_some();
        assert_eq!(["main.rs", "included.rs", "alone.rs", "forgotten.rs"].map(is_found), [false, false, false, true]);
    }

    #[test]
    fn an_end_to_end_test_outside_the_modules_is_found() {
        let directory = tempfile::tempdir().expect("a directory");
        let tests = directory.path().join("tests");
        fs::create_dir_all(tests.join("e2e/topic")).expect("created");
        fs::write(tests.join("e2e/main.rs"), "mod topic;\n").expect("written");
        fs::write(tests.join("e2e/topic/mod.rs"), "mod included;\n").expect("written");
        let is_found = |name: &str| end_to_end_test_without_module(&tests.join(name)).is_some();
        assert_eq!(["e2e/main.rs", "e2e/topic/mod.rs", "e2e/topic/included.rs"].map(is_found), [false; 3]);
        assert_eq!(["loose.rs", "e2e/other/mod.rs", "e2e/topic/forgotten.rs"].map(is_found), [true; 3]);
    }
}
