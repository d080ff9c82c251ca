//! The health of a node: whether it is ready for requests, whether it is in sync with the other replicas, and a summary
//! of the cluster.
//!
//! A node counts as ready even if it lacks data, because it forwards the requests that it cannot answer. In a rolling
//! restart, therefore, wait until the other nodes are in sync before stopping the next one.

use axum::http::StatusCode;
use rondo_common::behind::behind;
use rondo_common::clock::unix_millis;
use rondo_common::quorums::{gaining, keyless};
use rondo_common::summary::{Member, RingFacts, Summary};
use rondo_common::text::counted;
use rondo_protocol::causality::Hlc;
use rondo_protocol::standby::watch::SiteVerdict;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::verdict::MemberReport;
use rondo_protocol::wire::SyncState;
use rondo_shards::{DiskCondition, MemberSaid, NodeStatus, PeerStatus, Phase, ShardStatus, StartStep};

use super::replicas::MissingReplicas;
use crate::limits::TICK_AGE_UNREADY;
use crate::supervisor::LifecycleStage;

/// The response to a readiness probe.
pub(super) fn readiness(stage: &LifecycleStage) -> (StatusCode, String) {
    let reason = match stage {
        LifecycleStage::Starting(StartStep::Joining) => "starting: waiting to join the cluster".to_owned(),
        LifecycleStage::Starting(StartStep::Unfounded) => {
            "starting: none of the nodes in `join` belongs to a cluster; to create one, run once: rondo cluster \
             init"
                .to_owned()
        }
        LifecycleStage::Starting(StartStep::Recovering) => "starting: the shards are recovering".to_owned(),
        LifecycleStage::Starting(StartStep::Moving { shards, permille }) => {
            format!("moving vnodes to {}: {} %", counted(shards, "shard"), permille / 10)
        }
        LifecycleStage::Stopped => "stopped".to_owned(),
        LifecycleStage::Serving(node) => {
            let status = node.status();
            match (reason_of(&status), remarks(&status)) {
                (Some(reason), _) => reason,
                (None, Some(remarks)) => return (StatusCode::OK, format!("ready; {remarks}\n")),
                (None, None) => return (StatusCode::OK, "ready\n".to_owned()),
            }
        }
    };
    (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {reason}\n"))
}

/// Builds the response of `/health/ready`. A primary is not ready until it has asked the other sites.
pub(super) fn ready(stage: &LifecycleStage, verdict: &SiteVerdict) -> (StatusCode, String) {
    match stage {
        LifecycleStage::Serving(_) if *verdict == SiteVerdict::Asking => (
            StatusCode::SERVICE_UNAVAILABLE,
            "not ready: starting: asking the other sites for their roles\n".to_owned(),
        ),
        LifecycleStage::Serving(_) | LifecycleStage::Starting(_) | LifecycleStage::Stopped => readiness(stage),
    }
}

pub(crate) fn is_ready(stage: &LifecycleStage) -> bool {
    readiness(stage).0 == StatusCode::OK
}

/// Builds the response of `/health/primary`, with which a load balancer finds the site that takes the writes.
pub(super) fn primary(stage: &LifecycleStage, verdict: &SiteVerdict) -> (StatusCode, String) {
    match stage {
        LifecycleStage::Serving(node) if !node.status().view.site.is_primary() || verdict.holds_writes() => {
            (StatusCode::SERVICE_UNAVAILABLE, "not the primary: this cluster takes no writes\n".to_owned())
        }
        LifecycleStage::Serving(_) | LifecycleStage::Starting(_) | LifecycleStage::Stopped => readiness(stage),
    }
}

/// Builds the response of `/health/in-sync`, which reports whether this node has caught up with the other replicas.
pub(super) fn in_sync(stage: &LifecycleStage) -> (StatusCode, String) {
    let LifecycleStage::Serving(node) = stage else { return readiness(stage) };
    let status = node.status();
    let beside = MissingReplicas::of(&status).said().map(|missing| format!("; {missing}")).unwrap_or_default();
    match behind(status.sync) {
        Some(behind) => (StatusCode::SERVICE_UNAVAILABLE, format!("not in sync: {behind}{beside}\n")),
        None => (StatusCode::OK, format!("in sync{beside}\n")),
    }
}

fn disk_trouble(shard: &ShardStatus) -> Option<String> {
    let index = shard.shard.0;
    let reason = shard.disk_reason.as_deref().unwrap_or("no reason is known");
    match shard.disk {
        DiskCondition::Writable => {
            let trouble = shard.store_trouble.as_deref()?;
            Some(format!("the sorted store of shard {index} is down: {trouble}"))
        }
        DiskCondition::Full => Some(format!("the disk of shard {index} is full: {reason}")),
        DiskCondition::Failing => Some(format!("the disk of shard {index} is failing: {reason}")),
        DiskCondition::Stalled => {
            let time = shard.disk_stalled_for.unwrap_or_default();
            Some(format!("the disk of shard {index} has not answered for {time:.1?}"))
        }
    }
}

/// Returns the reason why a running node is not ready, or `None` if it is ready. Unreachable peers are not a reason,
/// because the node accepts requests for every key without them.
pub(crate) fn reason_of(status: &NodeStatus) -> Option<String> {
    match status.phase {
        Phase::Draining => return Some("draining".to_owned()),
        Phase::Failed => return Some("a shard has ended unexpectedly".to_owned()),
        Phase::Serving => {}
    }
    let silence = |shard: &ShardStatus| {
        let (index, age) = (shard.shard.0, shard.tick_age);
        (TICK_AGE_UNREADY <= age).then(|| format!("shard {index} has been unresponsive for {age:.1?}"))
    };
    // All disks of a cluster tend to fill together, and the deletes that free them must still reach the nodes.
    let disk = || status.shards.iter().filter(|shard| shard.disk != DiskCondition::Full).find_map(disk_trouble);
    let told = status.shards.iter().find_map(silence).or_else(disk);
    let is_ahead = status.troubles.contains(Trouble::ClockAhead);
    let clock = "the clock was ahead and has been set back: writes are refused until it has caught up";
    let copying = || status.view.site.is_copying().then(|| "the first copy of this standby has not ended".to_owned());
    told.or_else(|| is_ahead.then(|| clock.to_owned())).or_else(copying)
}

/// Returns warnings for the health response about problems that leave the node ready, such as a full disk, clock skew or
/// unreachable replicas. `None` if there are none.
fn remarks(status: &NodeStatus) -> Option<String> {
    let ahead = status.clock_ahead_millis;
    let side = if ahead < 0 { "behind" } else { "ahead of" };
    let clock = || format!("the clock is {} ms {side} most other nodes, and writes are refused", ahead.unsigned_abs());
    let clock = status.troubles.contains(Trouble::ClockApart).then(clock);
    let full = status.shards.iter().find(|shard| shard.disk == DiskCondition::Full).and_then(disk_trouble);
    let said: Vec<String> = full.into_iter().chain(clock).chain(MissingReplicas::of(status).said()).collect();
    (!said.is_empty()).then(|| said.join("; "))
}

/// Summarises the state of the cluster as this node sees it.
pub(crate) fn summary<'a>(status: &'a NodeStatus) -> Summary {
    let missing = MissingReplicas::of(status);
    let own = MemberReport { troubles: own_troubles(status, &missing), sync: status.sync, unreachable: Vec::new() };
    let wall = Hlc::from_millis(unix_millis().saturating_add_signed(-i64::from(status.clock_ahead_millis)));
    let clock = |ahead_millis| status.view.sweeps.clock_report(ahead_millis, wall);
    let own = Member {
        id: status.node,
        name: &status.name,
        report: Some(own),
        clock: Some(clock(status.clock_ahead_millis)),
    };
    let other = |peer: &'a PeerStatus| {
        let report = peer_report(peer, &missing);
        let said = report.as_ref().and(peer.said.as_ref());
        Member { id: peer.node, name: &peer.name, clock: said.map(|said| clock(said.clock_ahead_millis)), report }
    };
    let members: Vec<Member<'_>> = std::iter::once(own).chain(status.peers.iter().map(other)).collect();
    let (current, next) = (&status.view.ring, status.view.next.as_ref().map(|next| next.ring()));
    let (takers, givers) = next.map(|next| (gaining(current, next), gaining(next, current))).unwrap_or_default();
    let ring = RingFacts {
        takers,
        givers,
        keyless: keyless(current),
        vnodes_below_quorum: missing.vnodes_below_quorum,
        moving: status.moving.map(Into::into),
    };
    let mut summary = Summary::of(&members, ring);
    let holds_up = |report: &MemberReport| report.troubles.iter().any(holds_up_moves);
    let is_held_up = members.iter().any(|member| member.report.as_ref().is_none_or(holds_up))
        && !summary.remedy.as_ref().is_some_and(|remedy| remedy.contains("cluster abort"));
    if let (Some(_), Some(remedy), true) = (&status.view.next, &mut summary.remedy, is_held_up) {
        *remedy += " Rebalancing is blocked too; `rondo cluster abort` cancels it.";
    }
    summary
}

/// True if a node with this health problem cannot send or receive keys during a ring change.
fn holds_up_moves(trouble: Trouble) -> bool {
    match trouble {
        Trouble::ShardSilent
        | Trouble::LossWaits
        | Trouble::DiskFailing
        | Trouble::DiskStalled
        | Trouble::DiskFull
        | Trouble::StoreDown
        | Trouble::NoQuorum
        | Trouble::FutureVersions
        | Trouble::MovePaused
        | Trouble::RepairUnanswered
        | Trouble::RepairNotStored
        | Trouble::ObjectsRefused
        | Trouble::HintsOverdue
        | Trouble::OutOfReach => true,
        Trouble::ClockApart
        | Trouble::ClockAhead
        | Trouble::Stopping
        | Trouble::NonVoting
        | Trouble::Behind
        | Trouble::ScriptsStuck
        | Trouble::MergeBacklog
        | Trouble::RewritePaused
        | Trouble::DiskSlow
        | Trouble::DataLost
        | Trouble::CertificateExpired
        | Trouble::ClusterKeyApart
        | Trouble::KeyspaceFull
        | Trouble::RequestsFail
        | Trouble::Throttled
        | Trouble::RedisRefused
        | Trouble::Overloaded
        | Trouble::HeldBack
        | Trouble::SelfCheckFailed
        | Trouble::Unknown => false,
    }
}

fn own_troubles(status: &NodeStatus, missing: &MissingReplicas<'_>) -> Troubles {
    let beside = [
        (Trouble::ShardSilent, status.phase == Phase::Failed),
        (Trouble::LossWaits, missing.are_awaited),
        (Trouble::Stopping, status.phase == Phase::Draining),
    ];
    let beside = beside.into_iter().filter_map(|(trouble, is_there)| is_there.then_some(trouble));
    status.troubles.and(beside.collect())
}

/// Builds the health report of another member from its gossip. Returns `None` if the member is unreachable.
fn peer_report(peer: &PeerStatus, missing: &MissingReplicas<'_>) -> Option<MemberReport> {
    if missing.nodes.contains(&peer.name.as_str()) {
        return None;
    }
    let Some(MemberSaid { wounded_vnodes, pairs_behind, troubles, .. }) = peer.said else {
        return Some(MemberReport::default());
    };
    // While a node is unreachable, every other node has a backlog of anti-entropy comparisons with it. Ignore the
    // backlog in that case, so that healthy nodes are not reported as out of sync.
    let comparisons_left = if missing.nodes.is_empty() { pairs_behind } else { 0 };
    Some(MemberReport {
        troubles: troubles.unwrap_or_default(),
        sync: SyncState { wounded_vnodes, comparisons_left, ..SyncState::default() },
        unreachable: peer.cannot_reach.clone(),
    })
}
