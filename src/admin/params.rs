//! Parses the admin command in the body of a request, and keeps it for the audit log.

use std::sync::{Arc, OnceLock};

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::refusals::{Refusal, refusal};

/// Extracts an admin command from the JSON body of a POST request. An invalid body is answered with 400 and the reason.
pub(super) struct Params<T>(pub(super) T);

impl<S: Send + Sync, T: DeserializeOwned + Serialize> FromRequest<S> for Params<T> {
    type Rejection = Refusal;

    async fn from_request(request: Request, state: &S) -> Result<Params<T>, Self::Rejection> {
        let understood = request.extensions().get::<AuditedParams>().cloned();
        let bad = |error: JsonRejection| refusal(StatusCode::BAD_REQUEST, error.body_text());
        let Json(params) = Json::<T>::from_request(request, state).await.map_err(bad)?;
        understood.inspect(|understood| understood.set(&params));
        Ok(Params(params))
    }
}

/// The changes that a command has made, as JSON, if its own text does not name them. A handler puts it into the
/// extensions of its response, and the audit log has it in place of the command.
#[derive(Clone, Debug)]
pub(super) struct CommandEffects(pub(super) String);

/// A cell in which a request's handler stores the admin command that it has parsed, as JSON for the audit log. The cell
/// is passed in the request's extensions.
#[derive(Clone, Default, Debug)]
pub(super) struct AuditedParams(Arc<OnceLock<String>>);

impl AuditedParams {
    /// A request has only one command, so the cell is empty.
    pub(super) fn set(&self, params: &impl Serialize) {
        drop(serde_json::to_string(params).map(|text| self.0.set(text)));
    }

    pub(super) fn get(&self) -> Option<&str> {
        self.0.get().map(String::as_str)
    }
}
