//! `/admin/log-levels`: the logging verbosity of a node.

use serde::{Deserialize, Serialize};

use super::Route;

pub(crate) const LOG_LEVELS: Route<(), CurrentLevels> = Route::get("/admin/log-levels");
pub(crate) const SET_LOG_LEVELS: Route<LevelsOrder, CurrentLevels> = Route::post(LOG_LEVELS.path);

#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct LevelsOrder {
    pub(crate) levels: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct CurrentLevels {
    pub(crate) levels: String,
}
