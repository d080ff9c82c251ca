//! Writes the log lines, messages and panics of a long-running process. Standard error and standard output each have
//! their own writer thread.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;

use serde_json::json;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use super::LogFormat;
use super::writer::LineWriter;
use crate::limits::LOG_TAKEN_WITHIN;

static STDERR: OnceLock<LineWriter> = OnceLock::new();
static STDOUT: OnceLock<LineWriter> = OnceLock::new();

/// Starts the threads that write standard error and standard output, so that no other thread blocks on a slow reader.
/// `format` is the format of panic messages, and of the notices that report dropped log lines.
pub fn begin(format: LogFormat) -> io::Result<()> {
    let missing =
        move |lines| line(format, "WARN", &format!("{lines} log lines were dropped: the log output was too slow"));
    // Write to duplicated file descriptors. This bypasses the standard library's locks on stdout and stderr, which a
    // blocked thread may be holding.
    let open = |output: BorrowedFd<'_>| output.try_clone_to_owned().map(File::from);
    let _ = STDERR.set(LineWriter::start(open(io::stderr().as_fd())?, missing)?);
    let _ = STDOUT.set(LineWriter::start(open(io::stdout().as_fd())?, |_| String::new())?);
    std::panic::set_hook(Box::new(move |panic| log_panic(format, panic)));
    Ok(())
}

/// Writes a line to standard error, and ignores errors. The line is queued for the writer thread if `begin` has been
/// called, and written directly otherwise.
pub fn say(line: impl Display) {
    match STDERR.get() {
        Some(writer) => writer.push(format!("{line}\n").into_bytes()),
        None => drop(writeln!(io::stderr(), "{line}")),
    }
}

/// Writes text to standard output, in the same way as `say`.
pub fn say_on_stdout(text: String) {
    match STDOUT.get() {
        Some(writer) => writer.push(text.into_bytes()),
        None => drop(io::stdout().write_all(text.as_bytes())),
    }
}

/// Waits, with a time limit, until all queued output is written. Call it before the process exits.
pub fn flush() {
    [&STDOUT, &STDERR].into_iter().filter_map(OnceLock::get).for_each(|writer| writer.flush(LOG_TAKEN_WITHIN));
}

/// The number of log lines dropped since the process started, because the reader of standard error was too slow.
pub fn dropped_lines() -> u64 {
    STDERR.get().map_or(0, LineWriter::dropped_lines)
}

pub(super) struct Lines;

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match STDERR.get() {
            Some(writer) => writer.push(line.to_vec()),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The panic hook, which logs the panic regardless of the log levels. Unlike the standard library's hook, it does not
/// block if the reader of standard error is slow.
fn log_panic(format: LogFormat, panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("without a name");
    let place = panic.location().map(|place| format!(" at {place}")).unwrap_or_default();
    let what = panic.payload_as_str().unwrap_or("no message");
    let mut message = format!("thread {name} panicked{place}: {what}");
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        message.push_str(&format!("\n{backtrace}"));
    }
    if let Some(writer) = STDERR.get() {
        writer.push(line(format, "ERROR", &message).into_bytes());
    }
    // A panic on the main thread ends the process, so flush the log first.
    if name == "main" {
        flush();
    }
}

/// Formats a message like a log line, for output that cannot go through `tracing`.
fn line(format: LogFormat, level: &str, message: &str) -> String {
    let (mut time, area) = (String::new(), "rondo::logging::process");
    // If this fails, the line is written without a time.
    let _ = SystemTime.format_time(&mut Writer::new(&mut time));
    match format {
        LogFormat::Text => format!("{time} {level:>5} {area}: {message}\n"),
        LogFormat::Json => {
            format!("{}\n", json!({ "time": time, "level": level, "area": area, "message": message }))
        }
    }
}
