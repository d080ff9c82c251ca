//! Reports results: as text, as JSON, and with the command `report` as one verdict and a page.

mod baseline;
pub(crate) mod command;
mod html;
mod json;
mod loaded_keys;
mod merge;
mod parts;
mod text;

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use serde_json::{Value, json};

use crate::console::say;
use crate::file_error::of_file;
use crate::limits::INDENTED_SECONDS_MAX;
use crate::results::summary::Summary;
use crate::units::wall_clock;
pub(crate) use json::as_json;
pub(crate) use text::{as_text, failures, objective, sender};

/// The outcome of a command.
#[derive(Debug)]
pub(crate) struct Findings {
    pub(crate) text: String,
    pub(crate) document: Value,
    /// The reasons why the verdict is not "met".
    pub(crate) problems: Vec<String>,
    /// True if none of the problems is known to be the cluster's.
    pub(crate) is_undecided: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Conclusion {
    Met,
    Missed,
    Undecided,
}

impl Conclusion {
    fn word(self) -> &'static str {
        match self {
            Conclusion::Met => "met",
            Conclusion::Missed => "missed",
            Conclusion::Undecided => "none",
        }
    }
}

impl Findings {
    pub(crate) fn of(summary: &Summary) -> Findings {
        Findings {
            text: as_text(summary),
            document: as_json(summary),
            problems: summary.problems(),
            is_undecided: summary.is_undecided(),
        }
    }

    fn conclusion(&self) -> Conclusion {
        match self.is_undecided {
            _ if self.problems.is_empty() => Conclusion::Met,
            true => Conclusion::Undecided,
            false => Conclusion::Missed,
        }
    }

    /// Adds a problem that is the cluster's.
    fn miss(&mut self, problem: String) {
        self.problems.push(problem);
        self.is_undecided = false;
    }

    /// Writes the JSON, prints the text and the verdict, and returns the verdict. With `--json -`, the JSON
    /// goes to stdout and the text to stderr. The result of a measurement is saved if it cannot be printed.
    pub(crate) fn publish(mut self, path: Option<&Path>, is_measured: bool) -> io::Result<Conclusion> {
        let conclusion = self.conclusion();
        let reasons = if self.problems.is_empty() { String::new() } else { format!(" ({})", self.problems.join("; ")) };
        let text = format!("{}verdict: {}{reasons}\n", self.text, conclusion.word());
        self.set_verdict();
        json::add_circumstances(&mut self.document);
        let is_long = self.document["timeline"].as_array().is_some_and(|seconds| INDENTED_SECONDS_MAX < seconds.len());
        let document = if is_long { format!("{}\n", self.document) } else { format!("{:#}\n", self.document) };
        let to_stdout = |text: &str| io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush());
        // The verdict stands once the JSON is written, even if the text has no reader.
        match path {
            Some(path) if path == "-" => {
                let written = to_stdout(&document).or_else(|error| rescue(&document, error));
                say(text.trim_end());
                written?;
            }
            Some(path) => {
                let written = std::fs::write(path, &document).map_err(|error| of_file(path, &error));
                let _ = to_stdout(&text);
                written?;
            }
            None => match to_stdout(&text) {
                Err(error) if is_measured => rescue(&document, error)?,
                printed => printed?,
            },
        }
        Ok(conclusion)
    }

    fn set_verdict(&mut self) {
        self.document["is_met"] = json!(self.problems.is_empty());
        self.document["verdict"] = json!(self.conclusion().word());
        self.document["missed"] = json!(self.problems);
    }
}

/// Saves a result whose reader has gone in the working directory. It still fails, because the reader has no result.
fn rescue(document: &str, cause: io::Error) -> io::Result<()> {
    let name = format!("rondo-loadgen-{}-{}.json", wall_clock().as_secs(), std::process::id());
    File::create_new(&name)?.write_all(document.as_bytes())?;
    Err(io::Error::new(cause.kind(), format!("cannot print the result: {cause}; it is saved in {name}")))
}

/// Empties the file of `--json` before a measurement. A wrong path then fails at once, and a generator that is killed
/// leaves no earlier result that could be taken for its own.
pub(crate) fn clear_result(path: &Path) -> io::Result<()> {
    let is_stream = path == "-" || path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir());
    if is_stream { Ok(()) } else { File::create(path).map(drop).map_err(|error| of_file(path, &error)) }
}
