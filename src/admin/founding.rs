//! `/admin/cluster/init`: creates a new cluster from nodes that are waiting to join one.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use rondo_common::admin_api::cluster::{FoundedCluster, INIT};
use rondo_protocol::cluster::handshake::name_cluster;
use rondo_shards::StartStep;

use super::context::Admin;
use super::health;
use super::refusals::{Refusal, conflict, refusal};
use crate::supervisor::LifecycleStage;

/// Handles `POST /admin/cluster/init`: creates a new cluster, and returns its name and members.
pub(super) async fn found(State(admin): State<Admin>) -> Result<Response, Refusal> {
    admin.lifecycle.look(|stage| match stage {
        LifecycleStage::Starting(StartStep::Joining | StartStep::Unfounded) => Ok(()),
        LifecycleStage::Serving(node) => {
            let status = node.status();
            Err(conflict(format!(
                "{} is a member of a cluster already (cluster ID {:016x})",
                status.name, status.view.cluster_id
            )))
        }
        LifecycleStage::Starting(_) | LifecycleStage::Stopped => Err(health::readiness(stage)),
    })?;
    let failed = |why: &str| refusal(StatusCode::SERVICE_UNAVAILABLE, why);
    // Create the cluster on a blocking thread, because the call blocks while this node contacts the others.
    let lifecycle = Arc::clone(&admin.lifecycle);
    let founded = tokio::task::spawn_blocking(move || lifecycle.found()).await.ok().flatten();
    let founded = founded
        .ok_or_else(|| failed("the node has not created the cluster yet, but may still do so; check `rondo status`"))?;
    let topology = founded.map_err(|why| failed(&why))?;
    admin.lifecycle.entered().await;
    let members = topology.members.iter().map(|member| member.name.clone()).collect();
    Ok(INIT.respond(&FoundedCluster { cluster: name_cluster(&topology.cluster, topology.cluster_id), members }))
}
