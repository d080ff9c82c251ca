//! `/admin/log-levels`: shows and changes the node's logging verbosity.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

use super::{Admin, Order, Refusal, refusal};
use crate::logging;

/// Log levels in the syntax of the configuration file.
#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(super) struct Levels {
    levels: String,
}

/// Handles `GET /admin/log-levels`: returns the node's current logging levels.
pub(super) async fn show(State(admin): State<Admin>) -> Json<Levels> {
    Json(Levels { levels: admin.log_levels.in_force() })
}

/// Handles `POST /admin/log-levels`: changes the node's logging levels.
pub(super) async fn change(admin: State<Admin>, Order(order): Order<Levels>) -> Result<Json<Levels>, Refusal> {
    let refused = |why| refusal(StatusCode::BAD_REQUEST, format!("{why}: {}", logging::remedy()));
    admin.log_levels.change(&order.levels).map_err(refused)?;
    Ok(show(admin).await)
}
