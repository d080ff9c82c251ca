//! The gRPC health service, which Kubernetes and load balancers use for their probes.

use std::pin::Pin;
use std::sync::Arc;

use futures_lite::{Stream, stream};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::admin::is_ready;
use crate::api::{Problem, Rest};
use crate::limits::GRPC_HEALTH_INTERVAL;

/// The gRPC health service. It reports the same readiness as `/health/ready` of the admin port.
pub(super) struct HealthOfNode(pub(super) Arc<Rest>);

impl HealthOfNode {
    pub(super) fn server(self) -> HealthServer<HealthOfNode> {
        HealthServer::new(self)
    }
}

fn status_of(rest: &Rest) -> ServingStatus {
    let is_serving = !rest.is_stopping() && rest.lifecycle.look(is_ready);
    if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn response_of(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl Health for HealthOfNode {
    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        match request.get_ref().service.as_str() {
            "" | "rondo.v1.KV" => Ok(Response::new(response_of(status_of(&self.0)))),
            other => {
                Err(Status::not_found(format!("unknown service {other}; use rondo.v1.KV or an empty service name")))
            }
        }
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    /// Streams the current health status immediately, and then each change. When the node stops, reports that and
    /// closes the stream.
    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let is_known = matches!(request.get_ref().service.as_str(), "" | "rondo.v1.KV");
        let changes = stream::unfold(Some((Arc::clone(&self.0), None)), move |state| async move {
            let (rest, last) = state?;
            loop {
                let is_stopping = rest.is_stopping();
                let status = if is_known { status_of(&rest) } else { ServingStatus::ServiceUnknown };
                if last != Some(status) {
                    return Some((Ok(response_of(status)), Some((rest, Some(status)))));
                }
                if is_stopping {
                    return Some((Err(Problem::stopping().into()), None));
                }
                // Wait for the poll interval or for shutdown. In both cases the loop reads the status again.
                let _ = tokio::time::timeout(GRPC_HEALTH_INTERVAL, rest.stopping()).await;
            }
        });
        Ok(Response::new(Box::pin(changes)))
    }
}
