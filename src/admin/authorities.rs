//! `/admin/ca`: the CA certificates with which clients verify the nodes.

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use rondo_common::pem::pem_of_all;

use super::context::Admin;
use super::refusals::refusal;

/// Handles `GET /admin/ca`: returns the cluster's CA certificates in PEM format.
pub(super) async fn show(State(admin): State<Admin>) -> Response {
    let pem = admin.entrance.with_access(pem_of_all);
    if pem.is_empty() {
        let text = "this cluster has no certificate authority yet: the first `rondo user create` creates one";
        return refusal(StatusCode::NOT_FOUND, text).into_response();
    }
    ([(header::CONTENT_TYPE, "application/x-pem-file")], pem).into_response()
}
