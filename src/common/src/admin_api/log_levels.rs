//! `/admin/log-levels`: the logging verbosity of a node.

use serde::{Deserialize, Serialize};

use super::Route;

pub const LOG_LEVELS: Route<(), CurrentLevels> = Route::get("/admin/log-levels");
pub const SET_LOG_LEVELS: Route<LevelsParams, CurrentLevels> = Route::post(LOG_LEVELS.path);

#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct LevelsParams {
    pub levels: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct CurrentLevels {
    pub levels: String,
}
