//! Serves gRPC on the same port as REST. There are three services: keys and values, health, and reflection.
//!
//! A call is admitted based on its headers. Its whole message is then received within the memory limit, and passed to
//! the service. The response counts against the memory budget until it is sent.
//!
//! Health and reflection are services of `tonic`. The service for keys decodes and encodes its messages itself, with
//! `prost`: a generated server would copy each message, and decode all operations of a batch before they can be
//! counted.
//!
//! `docs/spec/rondo.proto` defines the messages. `cargo xtask grpc` generates their code.

mod framing;
pub(super) mod head;
mod health;
mod keys;
mod list;
mod messages;
mod reflection;
mod status;
mod steps;
mod watch;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, Request, Version};
use axum::response::Response;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tonic::{Code, Status};

use super::outgoing::counted;
use super::{Incoming, Problem, Rest};
use crate::limits::{GRPC_NAME_MESSAGE_BYTES_MAX, GRPC_REFLECTION_BYTES_MAX, GRPC_STREAM_BYTES};
use head::refusal_of;
use health::HealthOfNode;

const DESCRIPTION: &[u8] = include_bytes!("generated/rondo.v1.bin");
const KEYS: &str = "/rondo.v1.KV/";
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
const HEALTH_WATCH: &str = "/grpc.health.v1.Health/Watch";
const REFLECTION: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
const REFLECTION_ALPHA: &str = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";

/// The gRPC services that `tonic` provides: health and reflection.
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
        let reflection = describe().build_v1().expect("the descriptions are valid");
        let alpha = describe().build_v1alpha().expect("the descriptions are valid");
        let router = Router::new()
            .route_service("/grpc.health.v1.Health/{method}", HealthOfNode(Arc::clone(rest)).server())
            .route_service(REFLECTION, reflection.max_decoding_message_size(GRPC_NAME_MESSAGE_BYTES_MAX))
            .route_service(REFLECTION_ALPHA, alpha.max_decoding_message_size(GRPC_NAME_MESSAGE_BYTES_MAX));
        Services(TowerToHyperService::new(router))
    }

    /// Serves a gRPC call. `admitted` is the result of admission control: an error if the memory budget has no space
    /// for the call.
    pub(super) async fn serve(
        &self,
        rest: &Arc<Rest>,
        admitted: Result<(), Problem>,
        head: &mut Parts,
        mut body: Incoming,
    ) -> Response {
        if let Some((status, detail)) = refusal_of(head) {
            if head.version < Version::HTTP_2 {
                body.discard(&head.headers).await;
            }
            let mut answer = Status::from(Problem::unimplemented(detail)).into_http();
            *answer.status_mut() = status;
            rest.totals.count(status);
            return answer;
        }
        let answer = match admitted {
            Ok(()) => self.route(rest, head, body).await,
            Err(problem) => Err(problem),
        };
        let answer = answer.unwrap_or_else(|problem| Status::from(problem).into_http());
        // Count the call in the metrics. A call that fails before sending any message has its gRPC status in the
        // headers. Successful calls are counted only for the key-value service, and so not for health probes.
        let code = answer.headers().get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()));
        if let Some(code) = code.or(head.uri.path().starts_with(KEYS).then_some(Code::Ok)) {
            rest.totals.count(status::as_http(code));
        }
        answer
    }

    async fn route(&self, rest: &Arc<Rest>, head: &mut Parts, body: Incoming) -> Result<Response, Problem> {
        // Health probes are public, so they skip the login check.
        if !head.uri.path().starts_with("/grpc.health.v1.Health/") {
            rest.admit(head)?;
        }
        let head = &*head;
        match head.uri.path() {
            path @ (HEALTH_CHECK | HEALTH_WATCH) => {
                let message = Body::from(framing::receive(rest, head, body, GRPC_NAME_MESSAGE_BYTES_MAX).await?);
                match path {
                    HEALTH_CHECK => Ok(self.call(head, message).await),
                    _ => self.open_stream(rest, head, message, GRPC_STREAM_BYTES).await,
                }
            }
            REFLECTION | REFLECTION_ALPHA => {
                // Reserve memory for the queued reflection requests, and for responses that hold the whole protobuf
                // schema.
                let bytes = GRPC_REFLECTION_BYTES_MAX + 3 * (GRPC_STREAM_BYTES + DESCRIPTION.len());
                self.open_stream(rest, head, reflection::questions(rest, body), bytes).await
            }
            path => match path.strip_prefix(KEYS) {
                Some(method) => keys::serve(rest, method, head, body).await,
                None => Err(Problem::unimplemented("unknown gRPC service or method")),
            },
        }
    }

    /// Calls a streaming gRPC method. The stream stays open for as long as the client wants, and `bytes` bytes of the
    /// memory budget stay reserved until it ends.
    async fn open_stream(&self, rest: &Rest, head: &Parts, body: Body, bytes: usize) -> Result<Response, Problem> {
        let mut space = rest.budget.reservation();
        // Use only the shared memory pool. The fallback pool serves one request at a time, and a long-lived stream
        // could occupy it forever.
        space.add_shared(bytes).await?;
        let answer = self.call(head, body).await;
        Ok(answer.map(|body| counted(body, space.hold_for_client(head, bytes))))
    }

    async fn call(&self, head: &Parts, body: Body) -> Response {
        let mut request = Request::new(body);
        (*request.method_mut(), *request.uri_mut()) = (Method::POST, head.uri.clone());
        let Ok(answer) = self.0.call(request).await;
        answer
    }
}
