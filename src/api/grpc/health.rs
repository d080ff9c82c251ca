//! The health service of gRPC, for probes of Kubernetes and load balancers.

use std::pin::Pin;
use std::sync::Arc;

use futures_lite::{Stream, stream};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::admin::is_ready;
use crate::limits::GRPC_HEALTH_INTERVAL;
use crate::supervisor::Lifecycle;

/// The same as `/health/ready` of the admin port.
pub(super) struct HealthOfNode(pub(super) Arc<Lifecycle>);

impl HealthOfNode {
    pub(super) fn server(self) -> HealthServer<HealthOfNode> {
        HealthServer::new(self)
    }
}

fn status_of(lifecycle: &Lifecycle) -> ServingStatus {
    if lifecycle.look(is_ready) { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn told(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl Health for HealthOfNode {
    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        match request.get_ref().service.as_str() {
            "" | "rondo.v1.KV" => Ok(Response::new(told(status_of(&self.0)))),
            other => Err(Status::not_found(format!("there is no service {other}; ask for rondo.v1.KV, or for none"))),
        }
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    /// Tells the present status at once, and then each change.
    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let is_known = matches!(request.get_ref().service.as_str(), "" | "rondo.v1.KV");
        let lifecycle = Arc::clone(&self.0);
        let changes = stream::unfold(None, move |last| {
            let lifecycle = Arc::clone(&lifecycle);
            async move {
                loop {
                    let status = if is_known { status_of(&lifecycle) } else { ServingStatus::ServiceUnknown };
                    if last != Some(status) {
                        return Some((Ok(told(status)), Some(status)));
                    }
                    tokio::time::sleep(GRPC_HEALTH_INTERVAL).await;
                }
            }
        });
        Ok(Response::new(Box::pin(changes)))
    }
}
