//! gRPC on the port of REST: keys and values, health, and reflection.
//!
//! head ──admission──► whole message, within the memory limit ──► service ──► whole answer, which counts until it is sent
//!
//! `docs/spec/rondo.proto` says what the messages mean. `cargo xtask grpc` makes their code.

mod health;
mod keys;
mod list;
mod status;
mod steps;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Request, header};
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tonic::{Code, Status};

use super::{Incoming, Problem, Rest};
use crate::limits::{GRPC_MESSAGE_BYTES_MAX, GRPC_WRITE_REPLY_BYTES, REST_BATCH_ANSWER_BYTES};
use health::HealthOfNode;
use keys::Keys;

#[expect(clippy::allow_attributes, clippy::allow_attributes_without_reason, reason = "`cargo xtask grpc` makes it")]
mod messages {
    include!("generated/rondo.v1.rs");
}

const DESCRIPTION: &[u8] = include_bytes!("generated/rondo.v1.bin");
const KEYS: &str = "/rondo.v1.KV/";
const HEALTH: &str = "/grpc.health.v1.Health/";
/// A compression flag and a length precede each message.
const MESSAGE_HEAD_BYTES: usize = 5;

/// The services of the port.
#[derive(Clone, Debug)]
pub(super) struct Services(TowerToHyperService<Router>);

impl Services {
    pub(super) fn new(rest: &Arc<Rest>) -> Services {
        let describe = || {
            let described = tonic_reflection::server::Builder::configure();
            described
                .register_encoded_file_descriptor_set(DESCRIPTION)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        };
        let keys = messages::kv_server::KvServer::new(Keys(Arc::clone(rest)))
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(usize::MAX);
        let health = HealthOfNode(Arc::clone(&rest.lifecycle));
        let router = Router::new()
            .route_service("/rondo.v1.KV/{method}", keys)
            .route_service("/grpc.health.v1.Health/{method}", health.server())
            .route_service(
                "/grpc.reflection.v1.ServerReflection/{method}",
                describe().build_v1().expect("the descriptions are valid"),
            )
            .route_service(
                "/grpc.reflection.v1alpha.ServerReflection/{method}",
                describe().build_v1alpha().expect("the descriptions are valid"),
            )
            .fallback(async || Status::unimplemented("there is no such service here").into_http::<Body>());
        Services(TowerToHyperService::new(router))
    }

    pub(super) async fn serve(&self, rest: &Rest, mut head: Parts, body: Body) -> Response {
        let path = head.uri.path();
        // Probes are public, and have no login.
        let (is_probe, is_for_keys) = (path.starts_with(HEALTH), path.starts_with(KEYS));
        let answer = match if is_probe { Ok(()) } else { rest.admit(&mut head) } {
            Ok(()) if is_for_keys => self.serve_keys(rest, head, body).await,
            Ok(()) => Ok(self.call(Request::from_parts(head, body)).await),
            Err(problem) => Err(problem),
        };
        let answer = answer.unwrap_or_else(|problem| Status::from(problem).into_http());
        let told = code_in(answer.headers());
        told.iter().for_each(|code| rest.totals.count(status::as_http(*code)));
        answer
    }

    /// Calls a method that takes one message and returns one.
    async fn serve_keys(&self, rest: &Rest, head: Parts, body: Body) -> Result<Response, Problem> {
        let is_list = head.uri.path().ends_with("/Keys");
        // What is written cannot be refused afterwards for want of room.
        let reserved = match &head.uri.path()[KEYS.len()..] {
            "Get" => 0,
            "Batch" => REST_BATCH_ANSWER_BYTES,
            _ => GRPC_WRITE_REPLY_BYTES,
        };
        let mut body = Incoming::new(body);
        let message = rest.budget.read(&head, &mut body, GRPC_MESSAGE_BYTES_MAX + MESSAGE_HEAD_BYTES).await?;
        let mut room = rest.budget.room(reserved).await?;
        let about = head.clone();
        let mut request = Request::from_parts(head, Body::from(message));
        request.extensions_mut().insert(Arc::new(about.clone()));
        let answer = self.call(request).await;
        if is_list {
            // Its pages have room of their own.
            return Ok(answer);
        }
        let (answer, body) = answer.into_parts();
        let whole = body.collect().await.map_err(|error| Problem::bad_request(error.to_string()))?;
        // An error has neither: its status stands in the headers.
        let Some(trailers) = whole.trailers().cloned() else { return Ok(Response::from_parts(answer, Body::empty())) };
        let bytes = whole.to_bytes();
        code_in(&trailers).iter().for_each(|code| rest.totals.count(status::as_http(*code)));
        if reserved < bytes.len() {
            room.merge(rest.budget.room(bytes.len() - reserved).await?);
        }
        let body = rest.budget.answer_in(room, &about, bytes);
        let body = body.with_trailers(async move { Some(Ok(trailers)) });
        Ok(Response::from_parts(answer, Body::new(body)))
    }

    async fn call(&self, request: Request<Body>) -> Response {
        let Ok(answer) = self.0.call(request).await;
        answer
    }
}

/// True for requests that speak gRPC.
pub(super) fn is_for_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// The status of an answer. It stands in the headers if there is no message, else in the trailers.
fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}
