//! Saves the topology that the cluster has agreed on to disk, and passes it to all shards.
//!
//! Shard 0 runs the consensus, and delegates saving and distributing to a dedicated thread with two requests. On
//! `keep`, the thread writes the consensus state to disk and answers `kept`. On `adopt`, it sends a decided topology to
//! every shard.
//!
//! ```text
//! shard 0 ──keep──► this thread: disk ──kept──► shard 0        shard 0 ──adopt──► this thread ──► every shard
//! ```

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use flume::Receiver;
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::{DurableState, Topology};
use rondo_protocol::view::ClusterView;
use rondo_storage::{Keyring, write_topology};

use crate::security::certificate::ServerCertificate;
use crate::shard::mesh::{FIRST_SHARD, Mesh, WaitForRoom};

/// A task for the thread that persists the topology.
#[derive(Debug)]
pub(crate) enum TopologyTask {
    /// Save the state of the topology consensus durably, and report the result to shard 0.
    Keep(Box<DurableState>),
    Adopt(Box<Topology>),
}

/// The node's current view of the cluster, shared by all its threads.
#[derive(Debug)]
pub(crate) struct Outlook {
    view: Mutex<Arc<ClusterView>>,
    certificate: Arc<ServerCertificate>,
    has_left: AtomicBool,
}

impl Outlook {
    pub(crate) fn new(view: ClusterView, certificate: Arc<ServerCertificate>) -> Outlook {
        certificate.set_authority(view.access.authorities.first());
        Outlook { view: Mutex::new(Arc::new(view)), certificate, has_left: AtomicBool::new(false) }
    }

    pub(crate) fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.view.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Acquire)
    }

    /// If `view` has a newer topology version, makes it the node's view of the cluster and sends it to every shard.
    fn adopt(&self, view: ClusterView, mesh: &Mesh) {
        let mut current = self.view.lock().unwrap_or_else(PoisonError::into_inner);
        if current.epoch < view.epoch {
            self.certificate.set_authority(view.access.authorities.first());
            *current = Arc::new(view);
            // Send while holding the lock, so that all shards receive cluster views in the same order.
            for shard in mesh.shards() {
                let view = Arc::clone(&current);
                mesh.run(shard, WaitForRoom::Always, move |reactor| reactor.adopt(&view));
            }
            // Mark the keyspaces as ready only after the new view is queued for all shards. This step unblocks
            // requests, and they must not reach any shard before the view does.
            for shard in mesh.shards() {
                let view = Arc::clone(&current);
                mesh.run(shard, WaitForRoom::Always, move |reactor| reactor.open_keyspaces(&view));
            }
        }
    }
}

/// Runs the topology thread until shard 0 stops. On behalf of shard 0, this thread saves topologies to disk and
/// distributes them to all shards.
///
/// `disk` is the ID of this node's data directory. `replaces` is the directory's previous ID, under which the other
/// members may still know this node.
pub(crate) fn keep(
    (directory, keyring): (PathBuf, Keyring),
    (me, disk, replaces): (NodeId, u64, u64),
    outlook: Arc<Outlook>,
    mesh: Mesh,
    tasks: &Receiver<TopologyTask>,
) {
    // A proposer repeats its request until it is answered. Comparing each repetition with the files would delay the
    // next vote by seconds if the topology is large.
    let mut saved = None;
    for task in tasks {
        match task {
            TopologyTask::Keep(durable_state) => {
                let written = match saved.as_ref() == Some(&durable_state) {
                    true => Ok(()),
                    false => write_topology(&directory, &keyring, &durable_state.encode()),
                };
                if let Err(error) = &written {
                    tracing::error!(%error, "cannot save the cluster topology in the data directory; retrying");
                }
                let is_durable = written.is_ok();
                saved = is_durable.then_some(durable_state);
                mesh.run(FIRST_SHARD, WaitForRoom::Always, move |reactor| {
                    reactor.drive(|driver, now, out| driver.kept(now, is_durable, out));
                });
            }
            TopologyTask::Adopt(topology) if topology.is_over_for(me, disk) => {
                tracing::info!(epoch = topology.epoch, "this node is no longer a member of the cluster; exiting");
                outlook.has_left.store(true, Ordering::Release);
            }
            // Another node has taken over this node's name. Exit, or the two nodes would keep taking the name from each
            // other.
            TopologyTask::Adopt(topology)
                if topology.member(me).is_some_and(|own| ![disk, replaces].contains(&own.disk)) =>
            {
                let epoch = topology.epoch;
                tracing::error!(
                    epoch,
                    "a node with the same name and another data directory has replaced this node; exiting"
                );
                outlook.has_left.store(true, Ordering::Release);
            }
            TopologyTask::Adopt(topology) => match topology.view(me) {
                Ok(view) => {
                    tracing::info!(
                        epoch = view.epoch,
                        members = topology.members.len(),
                        "the cluster topology changed"
                    );
                    outlook.adopt(view, &mesh);
                }
                Err(error) => {
                    tracing::error!(%error, "the new cluster topology is not a valid token ring; this node cannot \
                        apply it")
                }
            },
        }
    }
}
