//! `/admin/standby`: the role of the cluster among its sites, and the commands that change it.

use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, nullable};
use crate::limits::STANDBY_COMMAND_WITHIN;

const PATH: &str = "/admin/standby";

pub const SITE: Route<(), SiteReport> = Route::get(PATH);
pub const FOLLOW: Route<FollowParams, SiteReport> =
    command(|path, params| HttpRequest::post(path, &StandbyParams::Follow(params)));
pub const FENCE: Route<(), SiteReport> = command(|path, ()| HttpRequest::post(path, &StandbyParams::Fence));
pub const SWITCH: Route<SwitchParams, SiteReport> =
    command(|path, params| HttpRequest::post(path, &StandbyParams::Switch(params)));
pub const PROMOTE: Route<PromoteParams, SiteReport> =
    command(|path, params| HttpRequest::post(path, &StandbyParams::Promote(params)));
pub const DETACH: Route<DetachParams, SiteReport> =
    command(|path, params| HttpRequest::post(path, &StandbyParams::Detach(params)));
pub const FORGET: Route<String, SiteReport> =
    command(|path, name| HttpRequest::post(path, &StandbyParams::Forget { name }));
pub const LIMIT: Route<LimitParams, SiteReport> =
    command(|path, params| HttpRequest::post(path, &StandbyParams::Limit(params)));
pub const LIMIT_RATE: Route<LimitRateParams, SiteReport> =
    command(|path, params| HttpRequest::post(path, &StandbyParams::LimitRate(params)));

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub enum StandbyParams {
    Follow(FollowParams),
    /// Makes a primary refuse writes, until it follows another cluster or is promoted.
    Fence,
    /// Begins a switch. The answer does not wait for its end.
    Switch(SwitchParams),
    Promote(PromoteParams),
    /// Makes the cluster a separate copy.
    Detach(DetachParams),
    /// `name` is the address or the cluster ID of a standby.
    Forget {
        name: String,
    },
    Limit(LimitParams),
    LimitRate(LimitRateParams),
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct FollowParams {
    /// Client addresses of the primary.
    pub addresses: Vec<String>,
    /// `USER:PASSWORD` at the primary.
    #[serde(default)]
    pub login: Option<String>,
    /// The primary's CA certificates as PEM.
    #[serde(default)]
    pub ca: Option<String>,
    #[serde(default)]
    pub keyspaces: Vec<String>,
    #[serde(default)]
    pub hold_seconds: Option<u32>,
    #[serde(default)]
    pub discard: bool,
    #[serde(default)]
    pub even_if_promoted: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct SwitchParams {
    /// Where the former primary will reach this cluster; empty for the addresses that the members advertise.
    #[serde(default)]
    pub addresses: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct PromoteParams {
    #[serde(default)]
    pub even_if_alive: bool,
    #[serde(default)]
    pub even_if_incomplete: bool,
    #[serde(default)]
    pub even_if_clocks_differ: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct DetachParams {
    #[serde(default)]
    pub even_if_incomplete: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct LimitParams {
    /// The longest hold that the cluster grants a standby; `None` removes the limit.
    #[serde(deserialize_with = "nullable")]
    pub hold_seconds: Option<u32>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct LimitRateParams {
    /// The most that the cluster takes from its primary, after compression; `None` removes the limit.
    #[serde(deserialize_with = "nullable")]
    pub bytes_per_second: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct SiteReport {
    pub cluster_id: String,
    /// `primary`, `paused`, `fenced`, `standby`, `switching` or `halted`.
    pub role: String,
    pub term: u16,
    /// The client address of the node that answers.
    pub address: String,
    pub takes_writes: bool,
    pub is_well: bool,
    pub sentences: Vec<String>,
    /// The link to the primary of a standby, or those to the standbys of a primary.
    pub links: Vec<LinkReport>,
    /// Set if this term began with a promotion. It is 0 if the first copy was incomplete, and 1 if no clock has dated it.
    #[serde(deserialize_with = "nullable")]
    pub missing_from_unix_ms: Option<u64>,
    /// The longest hold that this cluster grants a standby, if it has a limit.
    #[serde(deserialize_with = "nullable")]
    pub hold_max_seconds: Option<u32>,
    /// The most that this cluster takes from a primary, if it has a limit.
    #[serde(deserialize_with = "nullable")]
    pub copy_bytes_per_second_max: Option<u64>,
    /// True if the cluster was detached, or follows one that was.
    pub is_separate: bool,
    /// The latest terms that the cluster knows, oldest first.
    pub terms: Vec<TermReport>,
    /// An address of each site that the cluster asks for later terms.
    pub known_sites: Vec<String>,
    /// The data that a command has dropped, and its warnings.
    pub notes: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct TermReport {
    pub number: u16,
    /// The ID of the cluster that was the primary.
    pub primary: String,
    #[serde(deserialize_with = "nullable")]
    pub began_unix_ms: Option<u64>,
    /// `switch`, `promotion`, `resumption`, `separation` or `unknown`.
    pub cause: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct LinkReport {
    /// The other cluster.
    pub cluster_id: String,
    pub addresses: Vec<String>,
    /// The standby has every write that was acknowledged before this time.
    #[serde(deserialize_with = "nullable")]
    pub as_of_unix_ms: Option<u64>,
    /// Only the standby knows these two.
    #[serde(deserialize_with = "nullable")]
    pub copied_permille: Option<u16>,
    #[serde(deserialize_with = "nullable")]
    pub problem: Option<String>,
    pub hold_seconds: u32,
    /// Set at a standby that has been behind for some seconds, and still copies.
    #[serde(deserialize_with = "nullable")]
    pub catch_up: Option<CatchUpReport>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct CatchUpReport {
    /// The time until the first copy ends, or the lag is made up. `None` if the backlog does not shrink.
    #[serde(deserialize_with = "nullable")]
    pub seconds_left: Option<u64>,
    /// `rate_limit`, `standby`, `primary_or_link` or `round_trip`.
    pub bound: String,
}

const fn command<Q>(encode: fn(&'static str, Q) -> HttpRequest) -> Route<Q, SiteReport> {
    Route::new(PATH, encode).within(STANDBY_COMMAND_WITHIN)
}
