//! Logging to standard error: the format of the lines, and the log levels, which can change while the node runs.
//!
//! Each line names its *area*, the Rust module that wrote it, such as `rondo_storage::checkpoint`. A log level that is
//! set for a module also applies to its submodules. The lines of this crate belong to the area `rondo`, like the
//! server's, so each of them names its `target`.
//!
//! Long-running processes (a node, or `rondo dev`) write their lines through a separate thread (`writer`), which
//! [`begin`] starts.

mod json;
mod process;
mod writer;

use std::io::IsTerminal;

use clap::ValueEnum;
use json::JsonLines;
pub use process::{begin, dropped_lines, flush, say, say_on_stdout};
use serde::{Deserialize, Serialize};
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt, reload};

/// The top-level log targets (areas) for which a separate log level can be set.
const AREAS: [&str; 5] = ["rondo", "audit", "rondo_driver", "rondo_shards", "rondo_storage"];

/// The format of log lines.
#[derive(ValueEnum, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    /// Plain text, for people
    Text,
    /// One JSON object per line, for programs
    Json,
}

/// A handle to read and change the current log levels.
#[derive(Clone, Debug)]
pub struct LogLevels(reload::Handle<Targets, Registry>);

/// Starts logging with the log levels in `levels`, which must be valid according to [`parse`]. Call it once, after
/// [`begin`] has started the writer threads.
pub fn start(levels: &str, format: LogFormat) -> LogLevels {
    let (filter, handle) = reload::Layer::new(parse(levels).unwrap_or_default());
    let lines = fmt::layer().with_writer(|| process::Lines);
    let lines = match format {
        LogFormat::Text => lines.with_ansi(std::io::stderr().is_terminal()).boxed(),
        LogFormat::Json => lines.event_format(JsonLines).boxed(),
    };
    let commands = filter_fn(is_command).with_max_level_hint(LevelFilter::INFO);
    // An error means that a subscriber is already installed, which is fine.
    let _ = tracing_subscriber::registry().with(lines.with_filter(filter.or(commands))).try_init();
    LogLevels(handle)
}

/// True for the audit lines of commands, which are written at every log level.
fn is_command(line: &tracing::Metadata<'_>) -> bool {
    line.target() == "audit" && line.fields().field("order").is_some()
}

impl LogLevels {
    /// Returns the current log levels, in the syntax of the configuration file.
    pub fn in_force(&self) -> String {
        self.0.with_current(Targets::to_string).unwrap_or_default()
    }

    /// Replaces the log levels until the next change or restart. Fails if `levels` is invalid.
    pub fn change(&self, levels: &str) -> Result<(), String> {
        let (new, before) = (parse(levels)?, self.in_force());
        self.0.reload(new).map_err(|error| error.to_string())?;
        tracing::info!(target: "rondo::logging", before, now = self.in_force(), "the log levels were changed");
        Ok(())
    }
}

/// Parses a log level, or a list of levels by area (module), such as `info,rondo_storage=debug`.
pub fn parse(levels: &str) -> Result<Targets, String> {
    let targets: Targets = levels.parse().map_err(|_| format!("{levels:?} is not a valid list of log levels"))?;
    // Reject unknown module names. This also catches a misspelt log level, because that is parsed as a module name.
    let is_area = |name: &str| name.split("::").next().is_some_and(|first| AREAS.contains(&first));
    match targets.iter().find(|(area, _)| !is_area(area)) {
        Some((name, _)) => Err(format!("{name:?} is neither a log level nor a log area")),
        None => Ok(targets),
    }
}

/// Returns the advice to show when [`parse`] rejects a log level setting.
pub fn remedy() -> String {
    format!(
        "use error, warn, info, debug, trace or off, or several by area as in info,rondo_storage=debug; areas \
         are {}",
        AREAS.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_one_for_all_and_others_by_area() {
        for levels in ["info", "off", "warn,rondo_storage::checkpoint=trace,rondo=debug"] {
            assert!(parse(levels).is_ok(), "{levels}");
        }
        let said = parse("warn,rondo_shards=debug").expect("fits").to_string();
        assert_eq!(parse(&said).expect("fits too").to_string(), said);
    }

    #[test]
    fn what_would_have_no_effect_is_refused() {
        for levels in ["inof", "info,storage=debug", "rondo_shards=loud", "info,rondo_shard"] {
            assert!(parse(levels).is_err(), "{levels}");
        }
    }
}
