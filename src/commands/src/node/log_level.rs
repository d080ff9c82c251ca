//! `rondo log-level`: shows and changes a running node's log levels.

use rondo_common::admin_api::log_levels::{LOG_LEVELS, LevelsParams, SET_LOG_LEVELS};
use rondo_common::exit::Outcome;

use crate::connection::admin_port::AdminTarget;

pub(crate) const HELP: &str = "Examples:
  rondo log-level
  rondo log-level info,rondo_storage=debug
  rondo log-level off --admin 10.0.0.2:7602

Each line names the area that wrote it. The change lasts until the next start, which restores the configured levels.";

/// The arguments of `rondo log-level`.
#[derive(clap::Args, Debug)]
pub(crate) struct LogLevelArguments {
    /// The new level (error, warn, info, debug, trace or off), or a list of levels by area [default: only show the
    /// current levels]
    levels: Option<String>,
    #[command(flatten)]
    node: AdminTarget,
}

/// Runs `rondo log-level`: changes a node's log levels if new ones are given, and prints the current ones.
pub(crate) fn log_level(arguments: &LogLevelArguments) -> Outcome {
    let node = &arguments.node;
    let current = match arguments.levels.clone() {
        None => node.call(&LOG_LEVELS, ())?,
        Some(levels) => node.call(&SET_LOG_LEVELS, LevelsParams { levels })?,
    };
    current.show(node.json, |out, current| writeln!(out, "{}", current.levels))
}
