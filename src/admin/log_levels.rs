//! `/admin/log-levels`: shows and changes the levels of the log.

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

/// `GET /admin/log-levels`.
pub(super) async fn show(State(admin): State<Admin>) -> Json<Levels> {
    Json(Levels { levels: admin.log_levels.in_force() })
}

/// `POST /admin/log-levels`.
pub(super) async fn change(admin: State<Admin>, Order(order): Order<Levels>) -> Result<Json<Levels>, Refusal> {
    let refused = |why| refusal(StatusCode::BAD_REQUEST, format!("{why}: {}", logging::remedy()));
    admin.log_levels.change(&order.levels).map_err(refused)?;
    Ok(show(admin).await)
}
