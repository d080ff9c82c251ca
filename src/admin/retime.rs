//! `/admin/retime`: lists the keys with versions from the future, and gives them the current time.

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use rondo_common::admin_api::retime::{FENCES_MAY_FALL, FUTURE_KEYS, FutureReport, RETIME, RetimeParams, Retimed};
use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::TIME_CORRECTION_LEAD;
use rondo_protocol::topology::TopologyChange;
use rondo_shards::Node;

use super::cluster::decide;
use super::context::Admin;
use super::insight::{bad, parameters};
use super::params::Params;
use super::refusals::{Refusal, conflict};
use crate::insight::Insight;
use crate::insight::future_keys::{report, wall_time};

pub(super) async fn list(State(admin): State<Admin>, uri: Uri) -> Result<Response, Refusal> {
    let [page] = parameters(&uri, ["page"])?;
    let page = page.map_or(Ok(0), |page| page.parse()).map_err(|_| bad("page must be a number from 0".to_owned()))?;
    Ok(admin.ask_insight(move |it, node| FUTURE_KEYS.respond(&report(it, node, page))).await)
}

pub(super) async fn retime(State(admin): State<Admin>, Params(params): Params<RetimeParams>) -> Response {
    let retime = move |it: &Insight, node: &Node| {
        if node.view().site.link().is_some() {
            return Err(conflict(
                "a standby cannot retime its keys: run the command at the primary. If this standby still has versions \
                 from the future then, let it follow again with empty directories",
            ));
        }
        let found = report(it, node, 0);
        let has_changed = found.needs_correction();
        check(&found, &params).map_err(|why| conflict(format!("nothing was changed, because {why}")))?;
        if has_changed {
            let latest = found.members.iter().map(|member| member.latest_unix_ms + 1).max().unwrap_or(0);
            let (time, latest) = (wall_time().plus(TIME_CORRECTION_LEAD), Hlc::from_millis(latest));
            decide(node, TopologyChange::CorrectTime { time, latest })?;
        }
        Ok::<_, Refusal>(RETIME.respond(&Retimed { has_changed }))
    };
    admin.ask_insight(retime).await
}

fn check(found: &FutureReport, params: &RetimeParams) -> Result<(), String> {
    if let Some(member) = found.members.iter().find(|member| member.has_wrong_clock) {
        return Err(format!("the clock of {} differs from the others: correct the clocks first", member.name));
    }
    if let Some(member) = found.members.iter().find(|member| !member.has_searched) {
        return Err(format!("{} still searches its keys: try again later", member.name));
    }
    if !params.even_if_fences_may_fall && found.members.iter().any(|member| member.has_fence) {
        return Err(format!("{FENCES_MAY_FALL}. To accept that, add --even-if-fences-may-fall"));
    }
    Ok(())
}
