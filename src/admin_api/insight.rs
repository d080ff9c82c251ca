//! The routes under `/cluster`, which any member answers for the whole cluster by asking the others.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::overview::LoadHistory;
use super::{HttpRequest, Route, nullable};

const FEATURE: &str = "reports on the whole cluster";

pub(crate) const SLOW: Route<SlowQuery, SlowReport> =
    Route::new("/cluster/slow", SlowQuery::encode).of_feature(FEATURE);
/// The request selects the connections of one user.
pub(crate) const CLIENTS: Route<Option<String>, ClientsReport> =
    Route::new("/cluster/clients", of_user).of_feature(FEATURE);
pub(crate) const CLOSE_CLIENT: Route<ConnectionId, ConnectionId> =
    Route::post("/cluster/clients/close").of_feature(FEATURE);
pub(crate) const CLUSTER_HOT_KEYS: Route<(), ClusterHotKeys> = Route::get("/cluster/hotkeys").of_feature(FEATURE);
pub(crate) const BIG_KEYS: Route<(), BigKeys> = Route::get("/cluster/bigkeys").of_feature(FEATURE);
pub(crate) const FIND_BIG_KEYS: Route<(), BigKeys> = Route::new(BIG_KEYS.path, without_body).of_feature(FEATURE);
pub(crate) const LOAD: Route<(), ClusterLoad> = Route::get("/cluster/load").of_feature(FEATURE);
pub(crate) const COMMANDS: Route<(), CommandList> = Route::get("/cluster/commands").of_feature(FEATURE);
pub(crate) const RELOAD: Route<(), ReloadReport> = Route::new("/cluster/reload", without_body).of_feature("reloading");

/// The objectives for which the nodes can count late requests.
pub(crate) const OBJECTIVE_MICROS: RangeInclusive<u64> = 20..=1_000_000;

#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
pub(crate) struct SlowQuery {
    pub(crate) seconds: u64,
    pub(crate) objective_micros: u64,
}

/// A member whose part of the report is missing.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct Unanswered {
    pub(crate) node: String,
    pub(crate) why: String,
}

/// A key, as far as the caller may read it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ShownKey {
    pub(crate) keyspace: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) text: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) base64: Option<String>,
    pub(crate) is_cut: bool,
}

/// The slow requests of the last minutes, and their likeliest cause.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct SlowReport {
    pub(crate) window_seconds: u64,
    pub(crate) objective_micros: u64,
    pub(crate) requests: u64,
    pub(crate) late: u64,
    pub(crate) cause: LikeliestCause,
    /// Nodes up to 0.3.0 omit them.
    #[serde(default)]
    pub(crate) other_causes: Vec<LikeliestCause>,
    pub(crate) slowest: Vec<SlowEntry>,
    pub(crate) unanswered: Vec<Unanswered>,
}

/// The likeliest cause of slow requests.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct LikeliestCause {
    pub(crate) kind: String,
    pub(crate) text: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) remedy: Option<String>,
    pub(crate) nodes: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) user: Option<String>,
}

/// A slow request. Its four waits add up to `took_micros`.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct SlowEntry {
    pub(crate) unix_ms: u64,
    pub(crate) node: String,
    pub(crate) shard: u16,
    pub(crate) operation: String,
    pub(crate) user: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) address: Option<String>,
    pub(crate) protocol: String,
    pub(crate) key: ShownKey,
    pub(crate) bytes: u64,
    pub(crate) took_micros: u64,
    pub(crate) queue_micros: u64,
    pub(crate) disk_micros: u64,
    pub(crate) replicas_micros: u64,
    pub(crate) reply_micros: u64,
}

/// The users and connections of all members, the busiest first.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ClientsReport {
    pub(crate) users: Vec<UserLoad>,
    pub(crate) connections: Vec<ConnectionLoad>,
    pub(crate) unanswered: Vec<Unanswered>,
}

/// The requests of a user. The totals count from the start of each node.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
pub(crate) struct UserLoad {
    pub(crate) name: String,
    pub(crate) connections: u64,
    pub(crate) requests_per_second: f64,
    pub(crate) bytes_per_second: f64,
    pub(crate) refused_per_second: f64,
    pub(crate) requests: u64,
    pub(crate) bytes: u64,
    pub(crate) refused: u64,
}

/// An open connection.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ConnectionLoad {
    pub(crate) id: String,
    pub(crate) user: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) address: Option<String>,
    pub(crate) protocol: String,
    pub(crate) name: String,
    pub(crate) age_seconds: u64,
    pub(crate) requests_per_second: f64,
    pub(crate) bytes_per_second: f64,
    pub(crate) requests: u64,
    pub(crate) bytes: u64,
}

/// A connection, as `/cluster/clients` lists it.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConnectionId {
    pub(crate) id: String,
}

/// The keys with most requests and with most bytes, over all members.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ClusterHotKeys {
    pub(crate) window_seconds: u64,
    pub(crate) nodes: Vec<String>,
    pub(crate) requests_per_second: f64,
    pub(crate) bytes_per_second: f64,
    pub(crate) by_requests: Vec<KeyRate>,
    pub(crate) by_bytes: Vec<KeyRate>,
    pub(crate) unanswered: Vec<Unanswered>,
}

/// The requests or the bytes of one key.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeyRate {
    pub(crate) key: ShownKey,
    pub(crate) per_second: f64,
    pub(crate) share: f64,
    pub(crate) owners: Vec<String>,
}

/// The largest keys of the last search, and the keys with most siblings.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub(crate) struct BigKeys {
    pub(crate) is_running: bool,
    pub(crate) share_done: f64,
    #[serde(deserialize_with = "nullable")]
    pub(crate) searched_unix_ms: Option<u64>,
    pub(crate) unreadable: u64,
    pub(crate) by_size: Vec<KeySize>,
    pub(crate) by_siblings: Vec<KeySize>,
    pub(crate) unanswered: Vec<Unanswered>,
}

/// The size of a key.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeySize {
    pub(crate) key: ShownKey,
    pub(crate) bytes: u64,
    #[serde(deserialize_with = "nullable")]
    pub(crate) siblings: Option<u16>,
}

/// The load of each member, and the history of the cluster.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ClusterLoad {
    pub(crate) members: Vec<MemberUse>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) imbalance: Option<String>,
    pub(crate) history: LoadHistory,
    pub(crate) unanswered: Vec<Unanswered>,
}

/// The load of a member in the last seconds.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct MemberUse {
    pub(crate) name: String,
    pub(crate) rack: String,
    pub(crate) kept_share: f64,
    pub(crate) requests_per_second: f64,
    #[serde(deserialize_with = "nullable")]
    pub(crate) p99_micros: Option<u64>,
    pub(crate) cpu_share: f64,
    pub(crate) busiest_core_share: f64,
    pub(crate) memory_bytes: u64,
    pub(crate) memory_bound_bytes: u64,
    pub(crate) disk_bytes: u64,
    pub(crate) disk_free_bytes: u64,
    #[serde(deserialize_with = "nullable")]
    pub(crate) disk_full_in_seconds: Option<u64>,
}

/// The commands that changed members, keyspaces, users or settings, the newest first.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct CommandList {
    pub(crate) commands: Vec<RecordedCommand>,
    pub(crate) unanswered: Vec<Unanswered>,
}

/// A command on record.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct RecordedCommand {
    pub(crate) unix_ms: u64,
    pub(crate) node: String,
    pub(crate) user: String,
    pub(crate) address: String,
    pub(crate) command: String,
    pub(crate) is_certain: bool,
}

/// The outcome of reading the settings again on each member.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ReloadReport {
    pub(crate) nodes: Vec<NodeReload>,
    pub(crate) unanswered: Vec<Unanswered>,
}

/// The outcome of reading the settings again.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
pub(crate) struct NodeReload {
    pub(crate) node: String,
    pub(crate) changed: Vec<String>,
    pub(crate) needs_restart: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) error: Option<String>,
}

impl SlowQuery {
    fn encode(path: &'static str, SlowQuery { seconds, objective_micros }: SlowQuery) -> HttpRequest {
        HttpRequest::Get { target: format!("{path}?seconds={seconds}&objective_micros={objective_micros}") }
    }
}

/// The name of a user needs no escaping.
fn of_user(path: &'static str, user: Option<String>) -> HttpRequest {
    HttpRequest::Get { target: user.map_or_else(|| path.to_owned(), |user| format!("{path}?user={user}")) }
}

fn without_body(path: &'static str, (): ()) -> HttpRequest {
    HttpRequest::post(path, &())
}

/// Adds up the rates that the shards have counted for each key, and sorts the keys. `all` is the rate of all keys.
pub(crate) fn ranked(owners: BTreeMap<ShownKey, Vec<(f64, String)>>, all: f64) -> Vec<KeyRate> {
    let rate_of = |(key, mut owners): (ShownKey, Vec<(f64, String)>)| {
        owners.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        let (rates, owners): (Vec<f64>, _) = owners.into_iter().unzip();
        let rate = rates.into_iter().sum();
        KeyRate { key, per_second: rounded(rate), share: rounded(share(rate, all)), owners }
    };
    let mut keys: Vec<KeyRate> = owners.into_iter().map(rate_of).collect();
    keys.sort_by(|one, other| other.per_second.total_cmp(&one.per_second));
    keys
}

/// Rounds to three decimals, which is as precise as the rates and shares are.
pub(crate) fn rounded(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}

/// Returns `part / whole`, or 0 if `whole` is 0.
pub(crate) fn share(part: f64, whole: f64) -> f64 {
    if 0.0 < whole { part / whole } else { 0.0 }
}
