//! The routes under `/cluster`: the reports of [`crate::insight`].

use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use rondo_common::admin_api::insight::{
    BIG_KEYS, CLIENTS, CLOSE_CLIENT, CLUSTER_HOT_KEYS, COMMANDS, ConnectionId, LOAD, OBJECTIVE_MICROS, RELOAD, SLOW,
    SlowQuery,
};
use rondo_protocol::access::GuardedAction;
use rondo_shards::{Node, SECONDS_KEPT};

use super::context::Admin;
use super::params::{AuditedParams, Params};
use super::refusals::{Refusal, refusal};
use crate::api::query_decode;
use crate::http_server::Caller;
use crate::insight::clients::NotClosed;
use crate::insight::{self, Insight, MayRead};

pub(super) async fn slow(
    State(admin): State<Admin>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Response, Refusal> {
    let [seconds, objective] = parameters(&uri, ["seconds", "objective_micros"])?;
    let number = |name: &str, said: Option<String>, bounds: std::ops::RangeInclusive<u64>, default| {
        let number = said.map_or(Some(default), |said| said.parse().ok()).filter(|number| bounds.contains(number));
        number.ok_or_else(|| bad(format!("{name} must be a number from {} to {}", bounds.start(), bounds.end())))
    };
    let query = SlowQuery {
        seconds: number("seconds", seconds, 1..=SECONDS_KEPT as u64, 60)?,
        objective_micros: number("objective_micros", objective, OBJECTIVE_MICROS, 10_000)?,
    };
    Ok(with_keys(admin, caller, move |it, node, may_read| {
        SLOW.respond(&insight::slow::report(it, node, query, may_read))
    })
    .await)
}

pub(super) async fn clients(State(admin): State<Admin>, uri: Uri) -> Result<Response, Refusal> {
    let [user] = parameters(&uri, ["user"])?;
    Ok(admin.ask_insight(move |it, node| CLIENTS.respond(&insight::clients::report(it, node, user))).await)
}

pub(super) async fn close(State(admin): State<Admin>, Params(params): Params<ConnectionId>) -> Response {
    let close = move |it: &Insight, node: &Node| {
        let id = &params.id;
        let parts = id.rsplit_once('/').and_then(|(name, number)| Some((name, number.parse().ok()?)));
        let parts = parts.ok_or_else(|| {
            bad(format!("{id:?} is not the ID of a connection, such as n1/65536; `rondo clients` lists them"))
        })?;
        match insight::clients::close(it, node, parts) {
            Ok(()) => Ok(CLOSE_CLIENT.respond(&params)),
            Err(NotClosed::Unknown) => {
                Err(refusal(StatusCode::NOT_FOUND, format!("there is no connection {id:?}; it may have ended")))
            }
            Err(NotClosed::Unanswered(why)) => Err(refusal(
                StatusCode::GATEWAY_TIMEOUT,
                format!("the connection may still be open, because its node gave no answer: {why}"),
            )),
        }
    };
    admin.ask_insight(close).await
}

pub(super) async fn hot_keys(State(admin): State<Admin>, Extension(caller): Extension<Caller>) -> Response {
    with_keys(admin, caller, |it, node, may_read| {
        CLUSTER_HOT_KEYS.respond(&insight::hot_keys::report(it, node, may_read))
    })
    .await
}

pub(super) async fn big_keys<const STARTS: bool>(
    State(admin): State<Admin>,
    Extension(caller): Extension<Caller>,
) -> Response {
    with_keys(admin, caller, |it, node, may_read| {
        BIG_KEYS.respond(&insight::big_keys::report(it, node, STARTS, may_read))
    })
    .await
}

pub(super) async fn load(State(admin): State<Admin>) -> Response {
    admin.ask_insight(|it, node| LOAD.respond(&insight::load::report(it, node))).await
}

pub(super) async fn commands(State(admin): State<Admin>) -> Response {
    admin.ask_insight(|it, node| COMMANDS.respond(&insight::commands::report(it, node))).await
}

pub(super) async fn reload(State(admin): State<Admin>, Extension(understood): Extension<AuditedParams>) -> Response {
    let reload = move |it: &Insight, node: &Node| {
        let report = it.reload_all(node);
        let changed: std::collections::BTreeSet<&String> = report.nodes.iter().flat_map(|node| &node.changed).collect();
        understood.set(&serde_json::json!({ "changed": changed }));
        RELOAD.respond(&report)
    };
    admin.ask_insight(reload).await
}

/// Builds a report that shows keys only as far as `caller` may read them.
async fn with_keys(
    admin: Admin,
    caller: Caller,
    report: impl FnOnce(&Insight, &Node, MayRead<'_>) -> Response + Send + 'static,
) -> Response {
    let report = move |insight: &Insight, node: &Node| {
        let view = node.view();
        let may_read = |keyspace: &str| {
            caller
                .principal
                .is_none_or(|principal| view.access.allows(principal, GuardedAction::Read(keyspace.as_bytes())))
        };
        report(insight, node, &may_read)
    };
    admin.ask_insight(report).await
}

/// Returns the values of the query parameters `names`, and refuses all others.
pub(super) fn parameters<const N: usize>(uri: &Uri, names: [&str; N]) -> Result<[Option<String>; N], Refusal> {
    let mut values = [const { None }; N];
    for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let index = names.iter().position(|known| *known == name);
        let index = index.ok_or_else(|| bad(format!("unknown query parameter: expected {}", names.join(", "))))?;
        let value = query_decode(value).and_then(|bytes| String::from_utf8(bytes).ok());
        values[index] = Some(value.ok_or_else(|| bad(format!("{name} is not percent-encoded UTF-8")))?);
    }
    Ok(values)
}

pub(super) fn bad(why: String) -> Refusal {
    refusal(StatusCode::BAD_REQUEST, why)
}
