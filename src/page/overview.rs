//! Builds the answer of `/overview`, for the web page and `rondo top`.

use rondo_common::admin_api::overview::{CoreUse, LatencyHistory, LoadHistory, MemberLoad, Overview, RepairProgress};
use rondo_common::admin_api::standby::SiteReport;
use rondo_common::admin_api::status::SyncReport;
use rondo_common::backups::last_backup;
use rondo_common::behind::sync_report;
use rondo_shards::{NodeStatus, PeerStatus, ShardStatus};

use super::Memory;
use super::events::{own_state, state_of_peer};
use super::history::{Percentiles, Sample};
use crate::admin::summary;
use crate::keyspace_sizes::keyspace_sizes;
use crate::limits::HISTORY_INTERVAL;

impl Memory {
    pub(crate) fn overview(&self, status: &NodeStatus, site: SiteReport) -> Overview {
        Overview {
            name: status.name.clone(),
            rack: status.rack.clone(),
            version: rondo_common::version::VERSION.to_owned(),
            commit: rondo_common::version::COMMIT.to_owned(),
            uptime_seconds: status.uptime.as_secs(),
            epoch: status.view.epoch,
            ring_fingerprint: format!("{:016x}", status.view.ring.fingerprint()),
            summary: summary(status).with_site(site.is_well, &site.sentences),
            backup: last_backup(status.backup_age),
            site,
            members: self.members(status),
            cores: self.cores(status),
            keyspaces: keyspace_sizes(status),
            history: self.load_history(),
            healing: repair_progress(status),
            events: self.events.events.iter().cloned().collect(),
        }
    }

    /// Returns the state and load of every member, starting with this node.
    fn members(&self, status: &NodeStatus) -> Vec<MemberLoad> {
        let last = self.history.samples.back().copied().unwrap_or_default();
        let own = MemberLoad {
            name: status.name.clone(),
            rack: status.rack.clone(),
            state: own_state(status),
            is_out_of_reach: false,
            requests_per_second: Some((last.reads_per_second + last.writes_per_second).round() as u64),
            in_flight: Some(status.shards.iter().map(|shard| shard.stats.in_flight).sum()),
            clock_ahead_millis: Some(status.clock_ahead_millis),
        };
        let other = |peer: &PeerStatus| {
            let is_out_of_reach = peer.shards_linked < status.shards.len();
            // Omit the statistics of an unreachable peer, because they are stale.
            let said = peer.said.filter(|_| !is_out_of_reach);
            MemberLoad {
                name: peer.name.clone(),
                rack: peer.rack.clone(),
                state: state_of_peer(status, peer),
                is_out_of_reach,
                requests_per_second: said.map(|said| said.requests_per_second.into()),
                in_flight: said.map(|said| said.in_flight.into()),
                clock_ahead_millis: said.map(|said| said.clock_ahead_millis),
            }
        };
        std::iter::once(own).chain(status.peers.iter().map(other)).collect()
    }

    fn cores(&self, status: &NodeStatus) -> Vec<CoreUse> {
        let core = |(place, shard): (usize, &ShardStatus)| {
            let load = self.history.cores.get(place);
            CoreUse {
                shard: shard.shard.0,
                core: shard.core,
                busy_share: load.map_or(0.0, |core| (core.load * 1000.0).round() / 1000.0),
                headroom: Some((shard.report.headroom * 100.0).round() / 100.0),
                requests_per_second: load.map_or(0, |core| core.requests_per_second.round() as u64),
                connections: shard.connections,
            }
        };
        status.shards.iter().enumerate().map(core).collect()
    }

    pub(crate) fn load_history(&self) -> LoadHistory {
        let rates = |of: fn(&Sample) -> f64| {
            self.history.samples.iter().map(|sample| of(sample).round() as u64).collect::<Vec<_>>()
        };
        let micros = |of: fn(&Sample) -> Percentiles| {
            let percentile = |place: usize| {
                let micros = |sample: &Sample| of(sample).map(|times| times[place].as_micros() as u64);
                self.history.samples.iter().map(micros).collect::<Vec<_>>()
            };
            LatencyHistory { p50: percentile(0), p99: percentile(1), p999: percentile(2) }
        };
        LoadHistory {
            interval_seconds: HISTORY_INTERVAL.as_secs(),
            ended_unix_ms: self.looked_unix_ms,
            reads: rates(|sample| sample.reads_per_second),
            writes: rates(|sample| sample.writes_per_second),
            failed: rates(|sample| sample.failed_per_second),
            read_micros: micros(|sample| sample.read_latency),
            write_micros: micros(|sample| sample.write_latency),
        }
    }
}

fn repair_progress(status: &NodeStatus) -> RepairProgress {
    let sum = |of: fn(&ShardStatus) -> u64| status.shards.iter().map(of).sum::<u64>();
    let SyncReport { is_in_sync, behind, wounded_vnodes, comparisons, comparisons_left, seconds_left } =
        sync_report(status.sync);
    RepairProgress {
        is_in_sync,
        behind,
        wounded_vnodes,
        comparisons,
        comparisons_left,
        seconds_left,
        objects_taken_over: sum(|shard| shard.stats.repair_objects),
        bytes_taken_over: sum(|shard| shard.stats.repair_moved_bytes),
        hint_bytes: sum(|shard| shard.stats.hint_bytes),
    }
}
