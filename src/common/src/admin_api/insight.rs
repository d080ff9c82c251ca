//! The routes under `/cluster`, which any member answers for the whole cluster by asking the others.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::overview::LoadHistory;
use super::{HttpRequest, Route, nullable};

pub const SLOW: Route<SlowQuery, SlowReport> = Route::new("/cluster/slow", SlowQuery::encode);
/// The request selects the connections of one user.
pub const CLIENTS: Route<Option<String>, ClientsReport> = Route::new("/cluster/clients", of_user);
pub const CLOSE_CLIENT: Route<ConnectionId, ConnectionId> = Route::post("/cluster/clients/close");
pub const CLUSTER_HOT_KEYS: Route<(), ClusterHotKeys> = Route::get("/cluster/hotkeys");
pub const BIG_KEYS: Route<(), BigKeys> = Route::get("/cluster/bigkeys");
pub const FIND_BIG_KEYS: Route<(), BigKeys> = Route::new(BIG_KEYS.path, without_body);
pub const LOAD: Route<(), ClusterLoad> = Route::get("/cluster/load");
pub const COMMANDS: Route<(), CommandList> = Route::get("/cluster/commands");
pub const RELOAD: Route<(), ReloadReport> = Route::new("/cluster/reload", without_body);

/// The objectives for which the nodes can count late requests.
pub const OBJECTIVE_MICROS: RangeInclusive<u64> = 20..=1_000_000;

#[derive(Serialize, Deserialize, Clone, Copy, Debug)]
pub struct SlowQuery {
    pub seconds: u64,
    pub objective_micros: u64,
}

/// A member whose part of the report is missing.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Unanswered {
    pub node: String,
    pub why: String,
}

impl Unanswered {
    pub const UNREACHABLE: &str = "it is unreachable";

    /// True if the member was not asked, because it is known to be down. Members state that only in the text.
    pub fn is_unreachable(&self) -> bool {
        self.why == Unanswered::UNREACHABLE
    }
}

/// A key, as far as the caller may read it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ShownKey {
    pub keyspace: String,
    #[serde(deserialize_with = "nullable")]
    pub text: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub base64: Option<String>,
    pub is_cut: bool,
}

/// The slow requests of the last minutes, and their likeliest cause.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct SlowReport {
    pub window_seconds: u64,
    pub objective_micros: u64,
    pub requests: u64,
    pub late: u64,
    pub cause: LikeliestCause,
    pub other_causes: Vec<LikeliestCause>,
    pub slowest: Vec<SlowEntry>,
    pub unanswered: Vec<Unanswered>,
}

/// The likeliest cause of slow requests.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct LikeliestCause {
    pub kind: String,
    pub text: String,
    #[serde(deserialize_with = "nullable")]
    pub remedy: Option<String>,
    pub nodes: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub user: Option<String>,
}

/// A slow request. Its four waits add up to `took_micros`.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct SlowEntry {
    pub unix_ms: u64,
    pub node: String,
    pub shard: u16,
    pub operation: String,
    pub user: String,
    #[serde(deserialize_with = "nullable")]
    pub address: Option<String>,
    pub protocol: String,
    pub key: ShownKey,
    pub bytes: u64,
    pub took_micros: u64,
    pub queue_micros: u64,
    pub disk_micros: u64,
    pub replicas_micros: u64,
    pub reply_micros: u64,
}

/// The users and connections of all members, the busiest first.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ClientsReport {
    pub users: Vec<UserLoad>,
    pub connections: Vec<ConnectionLoad>,
    pub unsupported: Vec<UnsupportedCalls>,
    pub unanswered: Vec<Unanswered>,
}

/// The requests of a user. The totals count from the start of each node.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
pub struct UserLoad {
    pub name: String,
    pub connections: u64,
    pub requests_per_second: f64,
    pub bytes_per_second: f64,
    pub refused_per_second: f64,
    pub requests: u64,
    pub bytes: u64,
    pub refused: u64,
}

/// An open connection.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ConnectionLoad {
    pub id: String,
    pub user: String,
    #[serde(deserialize_with = "nullable")]
    pub address: Option<String>,
    pub protocol: String,
    pub name: String,
    pub age_seconds: u64,
    pub requests_per_second: f64,
    pub bytes_per_second: f64,
    pub requests: u64,
    pub bytes: u64,
}

/// A user's calls of a Redis command or script that rondo does not support. They count from the start of each node.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct UnsupportedCalls {
    pub command: String,
    pub user: String,
    pub reason: String,
    pub calls: u64,
}

/// A connection, as `/cluster/clients` lists it.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct ConnectionId {
    pub id: String,
}

/// The keys with most requests and with most bytes, over all members.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ClusterHotKeys {
    pub window_seconds: u64,
    pub nodes: Vec<String>,
    pub requests_per_second: f64,
    pub bytes_per_second: f64,
    pub by_requests: Vec<KeyRate>,
    pub by_bytes: Vec<KeyRate>,
    pub unanswered: Vec<Unanswered>,
}

/// The requests or the bytes of one key.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyRate {
    pub key: ShownKey,
    pub per_second: f64,
    pub share: f64,
    pub owners: Vec<String>,
}

/// The largest keys of the last search, and the keys with most siblings.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct BigKeys {
    pub is_running: bool,
    pub share_done: f64,
    #[serde(deserialize_with = "nullable")]
    pub searched_unix_ms: Option<u64>,
    pub unreadable: u64,
    pub by_size: Vec<KeySize>,
    pub by_siblings: Vec<KeySize>,
    pub unanswered: Vec<Unanswered>,
}

/// The size of a key.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeySize {
    pub key: ShownKey,
    pub bytes: u64,
    #[serde(deserialize_with = "nullable")]
    pub siblings: Option<u16>,
}

/// The load of each member, and the history of the cluster.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ClusterLoad {
    pub members: Vec<MemberUse>,
    #[serde(deserialize_with = "nullable")]
    pub imbalance: Option<String>,
    pub history: LoadHistory,
    pub unanswered: Vec<Unanswered>,
}

/// The load of a member in the last seconds.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct MemberUse {
    pub name: String,
    pub rack: String,
    pub kept_share: f64,
    pub requests_per_second: f64,
    #[serde(deserialize_with = "nullable")]
    pub p99_micros: Option<u64>,
    pub cpu_share: f64,
    pub busiest_core_share: f64,
    pub memory_bytes: u64,
    pub memory_bound_bytes: u64,
    pub disk_bytes: u64,
    pub disk_free_bytes: u64,
    #[serde(deserialize_with = "nullable")]
    pub disk_full_in_seconds: Option<u64>,
}

/// The commands that changed members, keyspaces, users or settings, the newest first.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct CommandList {
    pub commands: Vec<RecordedCommand>,
    pub unanswered: Vec<Unanswered>,
}

/// A command on record.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RecordedCommand {
    pub unix_ms: u64,
    pub node: String,
    pub user: String,
    pub address: String,
    pub command: String,
    pub is_certain: bool,
}

/// The outcome of reading the settings again on each member.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ReloadReport {
    pub nodes: Vec<NodeReload>,
    pub unanswered: Vec<Unanswered>,
}

/// The outcome of reading the settings again.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
pub struct NodeReload {
    pub node: String,
    pub changed: Vec<String>,
    pub needs_restart: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub error: Option<String>,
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
pub fn ranked(owners: BTreeMap<ShownKey, Vec<(f64, String)>>, all: f64) -> Vec<KeyRate> {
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
pub fn rounded(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}

/// Returns `part / whole`, or 0 if `whole` is 0.
pub fn share(part: f64, whole: f64) -> f64 {
    if 0.0 < whole { part / whole } else { 0.0 }
}
