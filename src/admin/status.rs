//! Builds the answer of `/status`.

use rondo_common::admin_api::status::{
    ClientWithoutLogin, LinkDetails, NodeReport, PeerDetails, PeerGossip, ShardDetails, ShardRepair, ShardRequests,
    ShardStorage, SweepBlocker, Sweeps,
};
use rondo_common::backups::last_backup;
use rondo_common::behind::sync_report;
use rondo_protocol::trouble::Trouble;
use rondo_shards::{
    AnonymousClient, LinkStatus, MemberSaid, Node, NodeStatus, PeerStatus, Phase, ShardStatus, StoreStatus, SweepWait,
};
use rondo_storage::{cluster_key_is_beside, unencrypted_bytes};

use super::context::Admin;
use super::health::{reason_of, summary};
use super::replicas::MissingReplicas;
use crate::jobs::JobKind;

pub(super) fn node_report(admin: &Admin, node: &Node) -> NodeReport {
    let (status, data, keyring) = (&node.status(), node.data(), node.keyring());
    let missing = MissingReplicas::of(status);
    let unencrypted_in_stores: u64 = status.shards.iter().map(|shard| shard.store.unencrypted_bytes).sum();
    let phase = match status.phase {
        Phase::Serving => "serving",
        Phase::Draining => "draining",
        Phase::Failed => "failed",
    };
    let site = admin.standby.report(status);
    NodeReport {
        pid: std::process::id(),
        name: status.name.clone(),
        id: status.node.to_string(),
        rack: status.rack.clone(),
        version: rondo_common::version::VERSION.to_owned(),
        commit: rondo_common::version::COMMIT.to_owned(),
        phase: phase.to_owned(),
        summary: summary(status).with_site(site.is_well, &site.sentences),
        unready_reason: reason_of(status),
        missing_replicas: missing.said(),
        vnodes_below_quorum: missing.vnodes_below_quorum,
        sync: sync_report(status.sync),
        sweeps: sweeps(status),
        clock_ahead_millis: status.clock_ahead_millis,
        incarnation: status.incarnation,
        uptime_seconds: status.uptime.as_secs(),
        listen: status.listen.to_string(),
        peer_listen: status.peer_listen.to_string(),
        redis_listen: status.redis_listen.map(|address| address.to_string()),
        advertised: status.advertised.clone(),
        cluster_id: format!("{:016x}", status.view.cluster_id),
        epoch: status.view.epoch,
        unencrypted_bytes: unencrypted_in_stores + unencrypted_bytes(&data.join("set-aside"), keyring),
        anonymous_clients: status.anonymous_clients.iter().map(client_without_login).collect(),
        cluster_key_on_data_disk: cluster_key_is_beside(data, keyring),
        warnings: [admin.entrance.certificate.warnings(&status.advertised), admin.keys.warnings()].concat(),
        backup: last_backup(status.backup_age),
        site,
        last_backup: admin.jobs.last_ended(JobKind::Backup),
        last_scrub: admin.jobs.last_ended(JobKind::Scrub),
        shards: status.shards.iter().map(shard_details).collect(),
        peers: status.peers.iter().map(peer_details).collect(),
    }
}

pub(super) fn sweeps(status: &NodeStatus) -> Sweeps {
    let blocker = |wait: &SweepWait| SweepBlocker {
        name: wait.name.clone(),
        seconds: wait.time.as_secs(),
        cause: wait.cause.name().to_owned(),
    };
    Sweeps {
        dead_objects: status.shards.iter().map(|shard| shard.report.dead_objects).sum(),
        waits_for: status.sweep_blockers.iter().map(blocker).collect(),
    }
}

fn client_without_login(client: &AnonymousClient) -> ClientWithoutLogin {
    ClientWithoutLogin {
        address: client.address.to_string(),
        name: client.name.clone(),
        seconds_ago: client.seconds_ago,
    }
}

fn shard_details(shard: &ShardStatus) -> ShardDetails {
    let stats = &shard.stats;
    ShardDetails {
        shard: shard.shard.0,
        core: shard.core,
        tick_age_ms: shard.tick_age.as_millis() as u64,
        connections: shard.connections,
        takes_writes: shard.takes_writes,
        disk: shard.disk.word().to_owned(),
        disk_reason: shard.disk_reason.clone(),
        disk_stalled_ms: shard.disk_stalled_for.map(|time| time.as_millis() as u64),
        store_trouble: shard.store_trouble.clone(),
        wounds: shard.losses,
        requests: ShardRequests {
            gets: stats.gets,
            puts: stats.puts,
            deletes: stats.deletes,
            replies_done: stats.replies_done,
            replies_refused: stats.replies_refused,
            replies_unknown: stats.replies_unknown,
            quorum_failures: stats.quorum_failures,
            in_flight: stats.in_flight,
        },
        healing: ShardRepair {
            vnodes_wounded: stats.vnodes_wounded,
            pairs_behind: stats.pairs_behind,
            objects_taken_over: stats.repair_objects,
            bytes_taken_over: stats.repair_moved_bytes,
            hint_bytes: stats.hint_bytes,
        },
        store: shard_storage(&shard.store),
        links: shard.links.iter().map(link_details).collect(),
    }
}

fn shard_storage(store: &StoreStatus) -> ShardStorage {
    ShardStorage {
        memtable_bytes: store.memtable_bytes,
        cache_bytes: store.cache_bytes,
        filter_bytes: store.filter_bytes,
        lookup_hits: store.lookup_hits,
        lookup_misses: store.lookup_misses,
        wal_bytes: store.wal_bytes,
        wal_syncs: store.wal_syncs,
        checkpoints: store.checkpoints,
        checkpoint_age_seconds: store.checkpoint_age_seconds,
        log_disk_bytes: store.log_disk_bytes,
        store_disk_bytes: store.store_disk_bytes,
        set_aside_bytes: store.set_aside_bytes,
        unencrypted_bytes: store.unencrypted_bytes,
        live_bytes: store.live_bytes,
        runs: store.runs,
        is_indexed: store.is_indexed,
    }
}

fn link_details(link: &LinkStatus) -> LinkDetails {
    LinkDetails {
        node: link.node.to_string(),
        shard: link.shard,
        is_up: link.is_up,
        is_open: link.is_open,
        trouble: link.trouble.clone(),
        reconnects: link.reconnects,
        outbox_bytes: link.outbox_bytes,
    }
}

fn peer_details(peer: &PeerStatus) -> PeerDetails {
    PeerDetails {
        name: peer.name.clone(),
        id: peer.node.to_string(),
        rack: peer.rack.clone(),
        shards: peer.shards.map(u16::from),
        peer_address: peer.peer_addr.clone(),
        client_address: peer.client_addr.clone(),
        admin_address: peer.admin_addr.clone(),
        is_up: peer.is_up,
        shards_linked: peer.shards_linked,
        phi: peer.phi,
        standing: peer.standing.to_owned(),
        suspected_shards: peer.suspected_shards.clone(),
        said: peer.said.map(peer_gossip),
    }
}

fn peer_gossip(said: MemberSaid) -> PeerGossip {
    PeerGossip {
        age_seconds: said.age_seconds,
        epoch: said.epoch,
        clock_ahead_millis: said.clock_ahead_millis,
        requests_per_second: said.requests_per_second,
        in_flight: said.in_flight,
        wounded_vnodes: said.wounded_vnodes,
        pairs_behind: said.pairs_behind,
        hint_bytes: said.hint_bytes,
        anonymous_clients: said.anonymous_clients,
        troubles: said.troubles.map(|troubles| troubles.iter().map(Trouble::word).map(str::to_owned).collect()),
    }
}
