//! Output of the commands: a JSON object or text on standard output, messages on standard error.

pub(super) mod refusal;
pub(super) mod report;
pub(super) mod table;
pub(super) mod whole_lines;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};

use indicatif::{ProgressBar, ProgressStyle};
use rondo_common::exit::{Exit, Outcome};
use rondo_common::logging;
use rondo_protocol::text::for_terminal;
use serde_json::Value;

/// Prints `object` if `is_json` is set, and otherwise the output of `text`. Returns success, so that a command can end
/// with this call. Users' text in it cannot control the terminal.
pub(crate) fn show(is_json: bool, object: &Value, text: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Outcome {
    show_bytes(is_json, object, |out| text(&mut TerminalText(out)))
}

/// Like [`show`], for a value whose exact bytes the user has asked for.
pub(crate) fn show_bytes(
    is_json: bool,
    object: &Value,
    text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Outcome {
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
    logging::say(for_terminal(&line.to_string()));
}

/// Passes text on through [`for_terminal`]. Each write must be whole characters, as those of `write!` are.
struct TerminalText<'a>(&'a mut dyn Write);

impl Write for TerminalText<'_> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.0.write_all(for_terminal(&String::from_utf8_lossy(text)).as_bytes()).map(|()| text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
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
