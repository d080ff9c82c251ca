//! Table cells and the exit code of the commands that report on the whole cluster.

use std::time::Duration;

use chrono::{DateTime, Local};
use indicatif::{HumanBytes, HumanCount};
use rondo_common::admin_api::insight::{ShownKey, Unanswered};
use rondo_common::exit::Exit;
use rondo_common::text::key_text;

use crate::eprint_line;

/// Names the members that are missing from a report. The exit code is 0 only for a complete one.
pub(crate) fn completeness(unanswered: &[Unanswered]) -> Exit {
    for Unanswered { node, why } in unanswered {
        eprint_line(format!("rondo: {node} is not included: {why}"));
    }
    if unanswered.is_empty() { Exit::Done } else { Exit::Refused }
}

pub(crate) fn key_cell(key: &ShownKey) -> String {
    key.printable().unwrap_or_else(|| "(hidden)".to_owned())
}

/// Formats a name that a client has chosen, so that it cannot control the terminal.
pub(crate) fn name_cell(name: &str) -> String {
    if name.is_empty() { "-".to_owned() } else { key_text(name.as_bytes()) }
}

pub(crate) fn count_cell(count: f64) -> String {
    HumanCount(count.round() as u64).to_string()
}

pub(crate) fn bytes_cell(bytes: f64) -> String {
    HumanBytes(bytes.round() as u64).to_string()
}

pub(crate) fn micros_cell(micros: u64) -> String {
    format!("{:.1?}", Duration::from_micros(micros))
}

/// Formats a percentile of the latency. The histograms end at one second, so that value is only a lower bound.
pub(crate) fn percentile_cell(micros: u64) -> String {
    if micros < 1_000_000 { micros_cell(micros) } else { ">1s".to_owned() }
}

/// Formats a time in the local time zone, with a format of `strftime`.
pub(crate) fn time_cell(unix_ms: u64, format: &str) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms.cast_signed()).unwrap_or_default();
    time.with_timezone(&Local).format(format).to_string()
}
