//! `/admin/standby`: the role of the cluster among its sites, and the commands that change it.

use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, nullable};
use crate::limits::STANDBY_ORDER_WITHIN;

const PATH: &str = "/admin/standby";
const FEATURE: &str = "standbys";

pub(crate) const SITE: Route<(), SiteReport> = Route::get(PATH).of_feature(FEATURE);
pub(crate) const FOLLOW: Route<FollowOrder, SiteReport> =
    command(|path, order| HttpRequest::post(path, &StandbyOrder::Follow(order)));
pub(crate) const FENCE: Route<(), SiteReport> = command(|path, ()| HttpRequest::post(path, &StandbyOrder::Fence));
pub(crate) const SWITCH: Route<SwitchOrder, SiteReport> =
    command(|path, order| HttpRequest::post(path, &StandbyOrder::Switch(order)));
pub(crate) const PROMOTE: Route<PromoteOrder, SiteReport> =
    command(|path, order| HttpRequest::post(path, &StandbyOrder::Promote(order)));
pub(crate) const FORGET: Route<String, SiteReport> =
    command(|path, name| HttpRequest::post(path, &StandbyOrder::Forget { name }));
pub(crate) const LIMIT: Route<LimitOrder, SiteReport> =
    command(|path, order| HttpRequest::post(path, &StandbyOrder::Limit(order)));

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum StandbyOrder {
    Follow(FollowOrder),
    /// Makes a primary refuse writes, until it follows another cluster or is promoted.
    Fence,
    /// Begins a switch. The answer does not wait for its end.
    Switch(SwitchOrder),
    Promote(PromoteOrder),
    /// `name` is the address or the cluster ID of a standby.
    Forget {
        name: String,
    },
    Limit(LimitOrder),
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct FollowOrder {
    /// Client addresses of the primary.
    pub(crate) addresses: Vec<String>,
    /// `USER:PASSWORD` at the primary.
    #[serde(default)]
    pub(crate) login: Option<String>,
    /// The primary's CA certificates as PEM.
    #[serde(default)]
    pub(crate) ca: Option<String>,
    #[serde(default)]
    pub(crate) keyspaces: Vec<String>,
    #[serde(default)]
    pub(crate) hold_seconds: Option<u32>,
    #[serde(default)]
    pub(crate) discard: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct SwitchOrder {
    /// Where the former primary will reach this cluster; empty for the addresses that the members advertise.
    #[serde(default)]
    pub(crate) addresses: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct PromoteOrder {
    #[serde(default)]
    pub(crate) even_if_alive: bool,
    #[serde(default)]
    pub(crate) even_if_incomplete: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct LimitOrder {
    /// The longest hold that the cluster grants a standby; `None` removes the limit.
    #[serde(deserialize_with = "nullable")]
    pub(crate) hold_seconds: Option<u32>,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub(crate) struct SiteReport {
    pub(crate) cluster_id: String,
    /// `primary`, `paused`, `fenced`, `standby`, `switching` or `halted`.
    pub(crate) role: String,
    pub(crate) term: u16,
    /// The client address of the node that answers.
    pub(crate) address: String,
    pub(crate) takes_writes: bool,
    pub(crate) is_well: bool,
    pub(crate) sentences: Vec<String>,
    /// The link to the primary of a standby, or those to the standbys of a primary.
    pub(crate) links: Vec<LinkReport>,
    /// Set if this term began with a promotion. It is 0 if the first copy was incomplete.
    #[serde(deserialize_with = "nullable")]
    pub(crate) missing_from_unix_ms: Option<u64>,
    /// The longest hold that this cluster grants a standby, if it has a limit.
    #[serde(default)]
    pub(crate) hold_max_seconds: Option<u32>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct LinkReport {
    /// The other cluster.
    pub(crate) cluster_id: String,
    pub(crate) addresses: Vec<String>,
    /// The standby has every write that was acknowledged before this time.
    #[serde(deserialize_with = "nullable")]
    pub(crate) as_of_unix_ms: Option<u64>,
    /// Only the standby knows these two.
    #[serde(deserialize_with = "nullable")]
    pub(crate) copied_permille: Option<u16>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) problem: Option<String>,
    pub(crate) hold_seconds: u32,
}

const fn command<Q>(encode: fn(&'static str, Q) -> HttpRequest) -> Route<Q, SiteReport> {
    Route::new(PATH, encode).of_feature(FEATURE).within(STANDBY_ORDER_WITHIN)
}
