//! How a member rejoins with a different data directory: an empty one after a disk loss, or a copy of the old one.
//!
//! The old directory stored the member's votes in the topology consensus, and these may be lost. The new directory
//! therefore counts as a different voter with no earlier votes. Once the node is serving, it announces the new
//! directory. It cannot vote until the members have recorded that directory in the topology.

use std::thread;
use std::time::Instant;

use rondo_protocol::topology::{Member, Topology, TopologyChange, UsedFeatures};
use rondo_protocol::wire::{PeerJoin, PeerReject, PeerVersion, RejectReason};

use super::newcomer::{JoinAnswer, Newcomer};
use super::seeds::SeedAnswers;
use crate::config::NodeConfig;
use crate::limits::{JOIN_AGAIN_AFTER, NAME_FREE_WITHIN, OTHERS_HEARD_WITHIN};
use crate::node::directory::{OnStep, StartStep};
use crate::node::start_error::{StartError, contradiction};
use crate::security::cluster_proof::ClusterProof;
use crate::security::tls::NodeTls;

/// Returns the topology with which a member starts on a new data directory. This is the newest one that other members
/// report, or else `known`. `disk` is the new directory's ID. If the directory is a copy, `former` is the original's
/// ID, and otherwise 0.
pub(crate) fn rejoin_with_new_disk(
    config: &NodeConfig,
    (disk, former): (u64, u64),
    mut known: Topology,
    tls: &NodeTls,
    on_step: OnStep<'_>,
) -> Result<Topology, StartError> {
    let Some(own) = known.named(&config.name).cloned() else { return Ok(known) };
    let own = Member { disk, key: Some(tls.key), ..own };
    let others = known.members.iter().filter(|member| member.name != own.name);
    let mut join: Vec<String> = others.map(|member| member.peer_addr.clone()).collect();
    let others = join.len();
    if 0 < others {
        // Also ask the configured seed nodes, because the other members' addresses may have changed as well.
        let is_new = |address: &&String| **address != own.peer_addr && !join.contains(address);
        let named: Vec<String> = config.join.iter().filter(is_new).cloned().collect();
        join.extend(named);
    }
    let (cluster, cluster_id) = (known.cluster.clone(), known.cluster_id);
    let proof = ClusterProof::new(config.cluster_keys.as_ref());
    let request = PeerJoin {
        cluster,
        cluster_id,
        former,
        member: own.clone(),
        version: Some(PeerVersion::HIGHEST),
        features: UsedFeatures::offered(),
    };
    let newcomer = Newcomer { join: &join, tls, proof: &proof, request };
    let began = Instant::now();
    loop {
        if on_step(StartStep::Joining).is_break() {
            return Err(StartError::Interrupted);
        }
        let (mut told, mut at_work, mut is_to_wait) = (0, None, false);
        for (address, answer) in newcomer.ask_all().into_iter().filter_map(SeedAnswers::into_one) {
            match answer {
                JoinAnswer::Admitted(topology) => {
                    told += 1;
                    known = if known.epoch < topology.epoch { topology } else { known };
                }
                JoinAnswer::Rejected(PeerReject { reason: RejectReason::NameTaken, message }) => {
                    at_work = Some(format!("{address} refused to let {} join: {message}", own.name));
                }
                JoinAnswer::Rejected(PeerReject { reason: RejectReason::NotYet, .. }) => is_to_wait = true,
                JoinAnswer::Rejected(_) | JoinAnswer::Waits(_) | JoinAnswer::Failed(_) => {}
            }
        }
        let decides_alone = known.keepers() == [own.id()];
        match at_work {
            Some(what) if NAME_FREE_WITHIN <= began.elapsed() => {
                let remedy = "if this data directory is a copy of that node's, never run both nodes";
                return Err(contradiction(format!("{what}; {remedy}")));
            }
            Some(_) => {}
            None if is_to_wait => {}
            // This node is the only voter, so it can change the topology alone. That is safe here, because every node
            // that could know its earlier decisions has answered.
            None if decides_alone && (told == join.len() || others == 1 && 0 < told) => {
                let next = known.amended(&TopologyChange::Join(own));
                return next.map_err(|error| contradiction(error.to_string()));
            }
            None if !decides_alone && 0 < told => return Ok(known),
            None if OTHERS_HEARD_WITHIN <= began.elapsed() => {
                tracing::warn!(
                    "some members are unreachable; this node cannot vote on cluster changes until they accept its \
                     new data directory"
                );
                return Ok(known);
            }
            None => {}
        }
        thread::sleep(JOIN_AGAIN_AFTER);
    }
}
