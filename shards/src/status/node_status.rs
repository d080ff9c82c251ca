//! Combines the last reports of a node's shards into its status.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use rondo_protocol::cluster::gossip::{MemberView, Standing};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::ring::RingNode;
use rondo_protocol::trouble::Troubles;
use rondo_protocol::wire::SyncState;
use rondo_protocol::wire::gossip::NodeState;
use rondo_storage::DiskCondition;

use crate::node::Node;
use crate::status::watch::ShardReport;
use crate::status::{MemberSaid, NodeStatus, PeerStatus, ShardStatus, StoreStatus};

impl Node {
    pub fn status(&self) -> NodeStatus {
        let now = self.local.clock.instant();
        let reports: Vec<_> = self.watches.iter().map(|watch| watch.report()).collect();
        NodeStatus {
            name: self.local.name.clone(),
            node: self.local.node,
            rack: self.local.rack.clone(),
            incarnation: self.incarnation,
            uptime: now - Instant::default(),
            listen: self.listen,
            peer_listen: self.peer_listen,
            redis_listen: self.redis_listen,
            advertised: self.local.advertised.clone(),
            complete: {
                let epoch = self.view().epoch;
                let members = reports.first().map(|report| report.members.iter()).into_iter().flatten();
                let is_complete =
                    |member: &&MemberView| member.said.as_ref().is_some_and(|(_, said)| said.complete == epoch);
                members.filter(is_complete).map(|member| member.node).collect()
            },
            view: self.view(),
            phase: self.phase(),
            shards: (0..).zip(&reports).map(|(shard, report)| self.shard_status(shard, report, now)).collect(),
            memory_bound: self.memory_bound,
            certificate_expires_at: self.local.certificate.expires_at(),
            backup_age: self.local.backup_age(),
            moving: self.view().next.as_ref().map(|_| self.local.move_progress()),
            anonymous_clients: self.local.anonymous_clients.list(),
            sync: self.watches.iter().map(|watch| watch.sync()).fold(SyncState::default(), SyncState::and),
            troubles: self.watches.iter().map(|watch| watch.troubles(now)).fold(Troubles::default(), Troubles::and),
            sweep_blockers: reports.first().map(|report| report.sweep_blockers.clone()).unwrap_or_default(),
            clock_ahead_millis: member(self.local.node, &reports)
                .and_then(|own| own.said.as_ref())
                .map_or(0, |(_, own)| own.clock_ahead_millis),
            peers: {
                let view = self.view();
                let others = view.ring.nodes().iter().filter(|node| node.id != view.me);
                others.map(|node| peer_status(node, &reports)).collect()
            },
        }
    }

    fn shard_status(&self, shard: u16, report: &Arc<ShardReport>, now: Instant) -> ShardStatus {
        let place = usize::from(shard);
        ShardStatus {
            shard: ShardIndex(shard),
            core: self.cores[place],
            tick_age: now - self.watches[place].ticked_at(),
            stats: report.stats,
            store: StoreStatus {
                memtable_bytes: report.store.memtable_active_bytes + report.store.memtable_frozen_bytes,
                cache_bytes: report.store.cache_bytes,
                lookup_hits: report.store.memtable_hits_total + report.store.cache_hits_total,
                lookup_misses: report.store.cold_total,
                wal_bytes: report.storage.wal_bytes,
                wal_syncs: report.storage.wal_syncs,
                checkpoints: report.store.checkpoints_total,
                checkpoint_age_seconds: (now - report.checkpoint_at).as_secs(),
                filter_bytes: report.store.filter_bytes,
                log_disk_bytes: report.files.sizes.log_disk_bytes,
                store_disk_bytes: report.files.sizes.store.disk_bytes,
                live_bytes: report.files.sizes.store.live_bytes,
                set_aside_bytes: report.files.sizes.set_aside_bytes,
                unencrypted_bytes: report.files.sizes.unencrypted_bytes,
                runs: report.files.sizes.store.runs,
                is_indexed: report.files.sizes.store.is_indexed,
            },
            connections: report.connections,
            takes_writes: report.disk.condition == DiskCondition::Writable,
            store_trouble: report.store_trouble.clone(),
            losses: report.losses,
            wounded: report.wounded.clone(),
            disk: report.disk.condition,
            disk_reason: report.disk.reason.clone(),
            disk_stalled_for: report.disk.stalled_since.map(|since| now - (Instant::default() + since)),
            links: report.links.clone(),
            report: Arc::clone(report),
        }
    }
}

fn peer_status(entry: &RingNode, reports: &[Arc<ShardReport>]) -> PeerStatus {
    let node = entry.id;
    let said = || reports.iter().flat_map(|report| &report.peers).filter(|peer| peer.node == node);
    let shards_linked = said().filter(|peer| peer.is_up).count();
    let member = member(node, reports);
    PeerStatus {
        node,
        name: entry.name.clone(),
        rack: entry.rack.clone(),
        peer_addr: entry.peer_addr.clone(),
        client_addr: said().find_map(|peer| peer.client_addr.clone()),
        admin_addr: member
            .and_then(|member| member.said.as_ref()?.1.details.as_ref()?.admin_addr.as_deref())
            .map(str::to_owned),
        shards: said().find_map(|peer| peer.shards),
        version: said().find_map(|peer| peer.version),
        is_up: shards_linked > 0,
        shards_linked,
        // One decimal is precise enough for display.
        phi: (said().map(|peer| peer.phi).fold(0.0, f64::max) * 10.0).round() / 10.0,
        standing: member.map_or(Standing::Unheard, |member| member.standing).name(),
        suspected_shards: member.iter().flat_map(|member| &member.suspected).map(|shard| shard.0).collect(),
        cannot_reach: {
            let silent = member.iter().flat_map(|member| &member.said).flat_map(|(_, state)| &state.silent);
            silent.map(|peer| peer.node).collect::<BTreeSet<_>>().into_iter().collect()
        },
        said: member.and_then(|member| member.said.as_ref()).map(member_said),
    }
}

/// Returns the gossip state of `node`, which can be the local node or a peer.
fn member(node: NodeId, reports: &[Arc<ShardReport>]) -> Option<&MemberView> {
    reports.first()?.members.iter().find(|member| member.node == node)
}

fn member_said((age, state): &(Duration, NodeState)) -> MemberSaid {
    MemberSaid {
        age_seconds: age.as_millis() as f64 / 1000.0,
        disk: state.disk,
        epoch: state.epoch,
        clock_ahead_millis: state.clock_ahead_millis,
        requests_per_second: state.requests_per_second,
        in_flight: state.in_flight,
        wounded_vnodes: state.wounded_vnodes,
        pairs_behind: state.pairs_behind,
        hint_bytes: state.hint_bytes,
        troubles: state.details.as_ref().map(|details| details.troubles),
        anonymous_clients: state.details.as_ref().map(|details| details.anonymous_clients),
    }
}
