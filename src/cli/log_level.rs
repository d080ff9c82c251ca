//! `rondo log-level`: shows and changes a running node's log levels.

use serde_json::json;

use super::{AdminTarget, Fields, Outcome, show};
use crate::cli::http_client;

pub(super) const HELP: &str = "Examples:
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
    let (admin, path) = (arguments.node.admin.find()?, "/admin/log-levels");
    let in_force = match &arguments.levels {
        None => http_client::get_json(&admin, path)?,
        Some(levels) => http_client::order(&admin, path, &json!({ "levels": levels }))?,
    };
    show(arguments.node.json, &in_force, |out| writeln!(out, "{}", in_force.text("levels")))
}
