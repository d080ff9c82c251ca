//! The routes under `/cluster/restart`.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rondo_common::admin_api::restart::{
    END_RESTART, PLAN_RESTART, RESTART_STATE, RESTART_STEP, RestartParams, RestartStep,
};

use super::context::Admin;
use super::params::Params;
use super::refusals::{conflict, refusal};
use crate::insight::restart;
use crate::restart::step::NotRestarted;

pub(super) async fn state(State(admin): State<Admin>) -> Response {
    admin.ask_insight(|it, node| RESTART_STATE.respond(&restart::state(it, node))).await
}

pub(super) async fn plan(State(admin): State<Admin>, Params(params): Params<RestartParams>) -> Response {
    admin.ask_insight(move |it, node| restart::plan(it, node, params).map(|plan| PLAN_RESTART.respond(&plan))).await
}

pub(super) async fn step(State(admin): State<Admin>, Params(step): Params<RestartStep>) -> Response {
    admin.ask_insight(move |it, node| restart::take_step(it, node, &step).map(|()| RESTART_STEP.respond(&step))).await
}

pub(super) async fn end(State(admin): State<Admin>) -> Response {
    admin.ask_insight(|it, node| restart::end(it, node).map(|all| END_RESTART.respond(&all))).await
}

impl IntoResponse for NotRestarted {
    fn into_response(self) -> Response {
        let refusal = match self {
            NotRestarted::Refused(why) => conflict(why),
            NotRestarted::Waits(why) => refusal(StatusCode::SERVICE_UNAVAILABLE, why),
            NotRestarted::Unknown(why) => refusal(StatusCode::GATEWAY_TIMEOUT, why),
        };
        refusal.into_response()
    }
}
