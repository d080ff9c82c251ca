//! Scripts that describe the behaviour of one core. Each file of this folder has several scenarios.
//!
//! A scenario defines the cluster (`nodes`, `key`, `object`) and then lists events (`client`, `n2 replicated`,
//! `durable`, `wait`). After each event it must list all effects with `expect`, in any order, so an unexpected effect
//! fails the scenario. `stage.rs` interprets the language, and `words.rs` formats the effects.

mod stage;
mod words;

use stage::Stage;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The scenarios of one file: their names, and their lines with numbers.
fn stories(text: &str) -> Vec<(String, Vec<(usize, &str)>)> {
    let mut stories: Vec<(String, Vec<(usize, &str)>)> = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if let Some(name) = line.strip_prefix("scenario ") {
            stories.push((name.to_owned(), Vec::new()));
        } else if !line.is_empty() {
            let (_, lines) = stories.last_mut().expect("a file begins with a scenario line");
            lines.push((index + 1, line));
        }
    }
    stories
}

/// Runs a scenario. The error has the line that failed, and the reason.
fn play(lines: &[(usize, &str)]) -> Result<(), String> {
    let mut stage = Stage::default();
    for (number, line) in lines {
        let played =
            catch_unwind(AssertUnwindSafe(|| stage.play(line))).unwrap_or(Err("a panic, see above".to_owned()));
        played.map_err(|why| format!("line {number}: {line}\n    {why}"))?;
    }
    stage.end()
}

/// Runs all scenarios. Returns their number, and a message for each one that fails.
fn play_all() -> (usize, Vec<String>) {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenarios");
    let mut files: Vec<_> =
        std::fs::read_dir(folder).expect("the folder is there").flatten().map(|f| f.path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    let mut played = 0;
    let mut failures = Vec::new();
    for path in files {
        let text = std::fs::read_to_string(&path).expect("a scenario file is text");
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        for (name, lines) in stories(&text) {
            played += 1;
            if let Err(why) = play(&lines) {
                failures.push(format!("{file}: {name}\n  {why}"));
            }
        }
    }
    (played, failures)
}

#[test]
fn every_scenario_goes_as_written() {
    let (played, failures) = play_all();
    assert!(failures.is_empty(), "{} of {played} scenarios failed\n\n{}", failures.len(), failures.join("\n\n"));
    assert!(25 <= played, "only {played} scenarios were found");
}
