//! `/admin/retime`: the keys with versions from the future, and the command that gives them the current time.

use serde::{Deserialize, Serialize};

use super::insight::{ShownKey, Unanswered};
use super::{HttpRequest, Route};

/// The request is the number of the page of keys, from 0.
pub const FUTURE_KEYS: Route<u64, FutureReport> =
    Route::new("/admin/retime", |path, page| HttpRequest::Get { target: format!("{path}?page={page}") });
pub const RETIME: Route<RetimeParams, Retimed> = Route::post("/admin/retime");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct FutureReport {
    pub members: Vec<MemberFuture>,
    pub unanswered: Vec<Unanswered>,
    /// How far the latest sweep is in the future; 0 if it is not.
    pub sweep_ahead_seconds: u64,
    /// The addresses of the standbys.
    pub standbys: Vec<String>,
}

/// The keys with versions from the future that one member stores.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct MemberFuture {
    pub name: String,
    /// False while the member reads its store. The other fields may be incomplete then.
    pub has_searched: bool,
    /// True if the member's clock is far from most others.
    pub has_wrong_clock: bool,
    /// True if it takes no writes until it is restarted with `rewind-clock`.
    pub needs_rewind: bool,
    pub has_fence: bool,
    pub count: u64,
    pub latest_unix_ms: u64,
    /// One page of the keys, whose list ends after 256 KiB of names for each shard.
    pub keys: Vec<FutureKey>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct FutureKey {
    pub key: ShownKey,
    pub unix_ms: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct RetimeParams {
    #[serde(default)]
    pub even_if_fences_may_fall: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Retimed {
    /// False if all members have answered, and nothing is in the future.
    pub has_changed: bool,
}

/// Explains the refusal of a command that lacks `even_if_fences_may_fall`.
pub const FENCES_MAY_FALL: &str = "locks have drawn fencing numbers from the wrong clock. Their counter keeps its value, \
    so they go on rising in this cluster. But they may fall after a restore or the promotion of a standby, until real \
    time has reached them";

impl FutureReport {
    pub fn has_searched(&self) -> bool {
        self.members.iter().all(|member| member.has_searched)
    }

    /// True if a correction would change something, or might on a member that has not answered.
    pub fn needs_correction(&self) -> bool {
        0 < self.sweep_ahead_seconds
            || !self.unanswered.is_empty()
            || self.members.iter().any(|member| 0 < member.count)
    }
}
