//! `/admin/log-levels`: shows and changes the node's logging verbosity.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use rondo_common::admin_api::log_levels::{CurrentLevels, LOG_LEVELS, LevelsParams, SET_LOG_LEVELS};
use rondo_common::logging;

use super::context::Admin;
use super::params::Params;
use super::refusals::{Refusal, refusal};

/// Handles `GET /admin/log-levels`: returns the node's current logging levels.
pub(super) async fn show(State(admin): State<Admin>) -> Response {
    LOG_LEVELS.respond(&CurrentLevels { levels: admin.log_levels.in_force() })
}

/// Handles `POST /admin/log-levels`: changes the node's logging levels.
pub(super) async fn change(
    State(admin): State<Admin>,
    Params(params): Params<LevelsParams>,
) -> Result<Response, Refusal> {
    let refused = |why| refusal(StatusCode::BAD_REQUEST, format!("{why}: {}", logging::remedy()));
    admin.log_levels.change(&params.levels).map_err(refused)?;
    Ok(SET_LOG_LEVELS.respond(&CurrentLevels { levels: admin.log_levels.in_force() }))
}
