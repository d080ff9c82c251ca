//! Output of the commands: a JSON object or text on standard output, messages on standard error.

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

/// Accessors for the fields of a JSON answer. A missing field, as from an older node, reads as empty or zero.
pub(crate) trait Fields {
    fn text(&self, field: &str) -> &str;
    fn number(&self, field: &str) -> u64;
    fn list(&self, field: &str) -> &[Value];
    /// The strings in a list field.
    fn words(&self, field: &str) -> Vec<&str>;
}

impl Fields for Value {
    fn text(&self, field: &str) -> &str {
        self[field].as_str().unwrap_or_default()
    }

    fn number(&self, field: &str) -> u64 {
        self[field].as_u64().unwrap_or_default()
    }

    fn list(&self, field: &str) -> &[Value] {
        self[field].as_array().map_or(&[], Vec::as_slice)
    }

    fn words(&self, field: &str) -> Vec<&str> {
        self.list(field).iter().filter_map(Value::as_str).collect()
    }
}

/// Creates a progress bar over bytes or records. It is hidden unless standard error is a terminal.
pub(super) fn bar_of(total: u64, template: &str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template(template);
    ProgressBar::new(total).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}
