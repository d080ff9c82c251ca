//! Output of the commands: a JSON object or text on standard output, messages on standard error.

pub(super) mod refusal;
pub(super) mod report;
pub(super) mod table;
pub(super) mod whole_lines;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;

use super::{Exit, Outcome};
use crate::logging;

/// Prints `object` if `is_json` is set, and otherwise the output of `text`. Returns success, so that a command can end
/// with this call.
pub(crate) fn show(is_json: bool, object: &Value, text: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Outcome {
    let mut out = io::stdout().lock();
    if is_json {
        writeln!(out, "{object}")?
    } else {
        text(&mut out)?
    }
    out.flush()?;
    Ok(Exit::Done)
}

/// Prints a line to standard error, and ignores write errors.
pub(crate) fn eprint_line(line: impl Display) {
    logging::say(line);
}

/// Creates a progress bar over bytes or records. It is hidden unless standard error is a terminal.
pub(super) fn bar_of(total: u64, template: &str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template(template);
    ProgressBar::new(total).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
