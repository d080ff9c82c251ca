//! A route of the admin port with its request and response types, and their conversion to and from JSON.

use std::error::Error;
use std::marker::PhantomData;
use std::time::Duration;

use axum::Json;
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::limits::ADMIN_COMMAND_WITHIN;

/// An operation of the admin port that takes a `Q` and answers with an `A`. Operations may share a path; the field `do`
/// of the request then selects one.
pub struct Route<Q, A> {
    pub path: &'static str,
    /// How long a command waits for the answer to a POST.
    pub within: Duration,
    encode: fn(&'static str, Q) -> HttpRequest,
    answer: PhantomData<fn() -> A>,
}

/// An encoded request. The target is a path with an optional query.
pub enum HttpRequest {
    Get { target: String },
    Post { target: String, body: Value },
}

/// The response type of a route that answers with text instead of JSON.
pub enum Text {}

impl<A> Route<(), A> {
    /// A GET without parameters.
    pub(super) const fn get(path: &'static str) -> Self {
        Route::new(path, |path, ()| HttpRequest::Get { target: path.to_owned() })
    }
}

impl<Q: Serialize, A> Route<Q, A> {
    /// A POST whose body is the request.
    pub(super) const fn post(path: &'static str) -> Self {
        Route::new(path, |path, request| HttpRequest::post(path, &request))
    }
}

impl<Q, A> Route<Q, A> {
    pub(super) const fn new(path: &'static str, encode: fn(&'static str, Q) -> HttpRequest) -> Self {
        Route { path, within: ADMIN_COMMAND_WITHIN, encode, answer: PhantomData }
    }

    pub(super) const fn within(self, within: Duration) -> Self {
        Route { within, ..self }
    }

    pub fn encode(&self, request: Q) -> HttpRequest {
        (self.encode)(self.path, request)
    }
}

impl<Q, A: Serialize> Route<Q, A> {
    /// Builds the node's response. Its fields are in alphabetical order, as in all releases.
    pub fn respond(&self, answer: &A) -> Response {
        Json(json_of(answer)).into_response()
    }
}

impl HttpRequest {
    pub(super) fn post(path: &str, body: &impl Serialize) -> HttpRequest {
        HttpRequest::Post { target: path.to_owned(), body: json_of(body) }
    }
}

pub fn json_of(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("the types of the admin port have only strings as keys")
}

/// Parses an answer. The error names the field that is missing or has another type.
pub fn decode<A: DeserializeOwned>(json: &str) -> Result<A, String> {
    // Unlike `serde_json`, axum tracks the path to the field.
    match Json::from_bytes(json.as_bytes()) {
        Ok(Json(answer)) => Ok(answer),
        Err(rejection) => Err(rejection.source().map_or_else(|| rejection.body_text(), ToString::to_string)),
    }
}

/// Deserializes a field that may be `null` but must be present. By default serde reads a missing `Option` as `None`.
pub fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de>>(field: D) -> Result<Option<T>, D::Error> {
    Option::deserialize(field)
}
