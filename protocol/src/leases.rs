//! Lets a replica know whether it may lack a write that stand-ins have taken.
//!
//! A write with stand-ins is not on a majority of its replicas, so a majority that answers a get can miss it. Asking the
//! stand-ins in every get would double its cost. Links do not tell a replica that it is taken for absent either: it may
//! have been paused, or a link may be cut in one direction. So each replica holds a *lease* from each node that could take
//! part in such a write.
//!
//! ```text
//! replica ──WantLease, twice a second──► other replica or stand-in: takes no write without it for 1.5 s
//!         ◄──Lease: what it has taken without the replica──
//! ```
//! Invariants:
//!
//! 1. A write counts stand-ins only if it names the absent replicas, and all others acknowledge it.
//! 2. No node takes such a write while it has a lease out to an absent replica. A start or a stall of that node counts
//!    as a lease to all.
//! 3. A replica *doubts* a node unless it holds its lease, and has fetched all that the node has taken without it.
//!
//! So a replica doubts all nodes of an acknowledged write that it lacks for this reason. If the doubted nodes are too
//! few for a quorum, or are in one rack, there is no such write. That holds while one node or one rack is down. Otherwise
//! the replica sends its doubt with each answer, and [the get](crate::coordinator::get) asks those nodes too.

pub(crate) mod state;

use crate::cluster::links::Partner;
use crate::limits::LEASE_GROUPS_MAX;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::operations::in_flight::InFlight;
use crate::repair;
use crate::ring::ReplicaGroup;
use crate::ring::replica_set::ReplicaSet;
use crate::shard_state::context::Context;
use crate::wire::peer::PeerMessage;
use state::Grant;

/// Asks the partners for the leases that are due.
pub(crate) fn renew(partners: &[Partner], cx: &mut Context<'_>) {
    let asked_at = cx.now.instant;
    for peer in cx.state.leases.take_due(partners, cx.members.view(), asked_at) {
        cx.send_back(peer, PeerMessage::WantLease { asked_at });
    }
}

/// Grants a lease to `peer`.
pub(crate) fn grant(peer: PeerShard, asked_at: Instant, cx: &mut Context<'_>) {
    let absences = cx.state.leases.grant(peer, cx.now.instant);
    let is_of_peer = |group: &ReplicaGroup| {
        cx.members.shard_at(peer.node, group.vnode) == peer
            && cx.members.view().replicas(*group).any(|replica| replica == peer.node)
    };
    let hinted = cx.state.repair.unfetched_hints(peer.node);
    let hinted = hinted.map(|groups| groups.filter(is_of_peer).take(LEASE_GROUPS_MAX + 1).collect::<Vec<_>>());
    let (hinted, is_complete) = match hinted {
        Some(hinted) if hinted.len() <= LEASE_GROUPS_MAX => (hinted, true),
        Some(_) | None => (Vec::new(), false),
    };
    cx.send_back(peer, PeerMessage::Lease { asked_at, absences, hinted, is_complete });
}

/// Takes the lease that `peer` has granted in `epoch`, and pulls the writes that it has taken without this shard.
pub(crate) fn on_lease(
    (peer, epoch): (PeerShard, u64),
    mut grant: Grant,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    if epoch != cx.members.epoch() {
        grant.forget_groups();
    }
    let (shards, now) = (cx.members.shards_of(peer.node), cx.now.instant);
    let is_behind = cx.state.repair.is_behind_shard(peer, shards);
    if cx.state.leases.on_lease(peer, grant, is_behind, now) {
        cx.state.repair.on_writes_missed(peer, shards, now);
        repair::proceed(operations, cx);
    }
}

/// The time from which this shard may take a write of `group` without the replicas `absent`.
pub(crate) fn lapse_of(group: ReplicaGroup, absent: ReplicaSet, cx: &Context<'_>) -> Instant {
    let lapses = shards_at(group, absent, cx).into_iter().map(|peer| cx.state.leases.lapse_of(peer, cx.now.instant));
    lapses.max().unwrap_or_default()
}

/// Records a write of `group` without the replicas `absent`. Returns false instead if one of them may hold a lease.
#[cold]
pub(crate) fn take_without(group: ReplicaGroup, absent: ReplicaSet, cx: &mut Context<'_>) -> bool {
    let have_lapsed = lapse_of(group, absent, cx) <= cx.now.instant;
    if have_lapsed {
        shards_at(group, absent, cx).into_iter().for_each(|peer| cx.state.leases.count_absence(peer));
    }
    have_lapsed
}

fn shards_at(group: ReplicaGroup, places: ReplicaSet, cx: &Context<'_>) -> Vec<PeerShard> {
    let nodes = cx.members.view().nodes_of(group.vnode);
    places.places().filter_map(|place| nodes.get(place)).map(|node| cx.members.shard_at(*node, group.vnode)).collect()
}
