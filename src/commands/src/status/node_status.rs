//! `rondo status --admin`: the details of one node as text.

use std::io::{self, Write};
use std::time::Duration;

use indicatif::HumanDuration;
use rondo_common::admin_api::status::{NodeReport, PeerDetails, ShardDetails, Sweeps};
use serde_json::Value;

use crate::Table;
use crate::limits::SWEEP_WAITS_SECONDS;
use crate::output::table::{cells, or_unknown};

/// Prints everything that follows the summary.
pub(super) fn print_details(out: &mut dyn Write, node: &NodeReport) -> io::Result<()> {
    node.backup.text.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    node.warnings.iter().try_for_each(|warning| writeln!(out, "warning: {warning}"))?;
    let (shards, peers) = (&node.shards, &node.peers);
    for table in [node_table(node), request_table(shards), space_table(shards), peer_table(peers), gossip_table(peers)]
    {
        writeln!(out, "{table}")?;
    }
    let reasons =
        [("not ready: ", &node.unready_reason), ("", &node.missing_replicas), ("not in sync: ", &node.sync.behind)];
    for (words, reason) in reasons {
        reason.iter().try_for_each(|reason| writeln!(out, "{words}{reason}"))?;
    }
    print_sweeps(out, &node.sweeps)?;
    if !node.anonymous_clients.is_empty() {
        writeln!(out, "clients without a login in the last hour:")?;
        let table = Table::of(["address", "name", "seen seconds ago"], &node.anonymous_clients, |client| {
            cells![client.address, client.name, client.seconds_ago]
        });
        writeln!(out, "{table}")?;
    }
    if node.sync.is_in_sync { writeln!(out, "in sync") } else { Ok(()) }
}

/// Prints the nodes that have been blocking the removal of tombstones for a long time.
pub(crate) fn print_sweeps(out: &mut dyn Write, sweeps: &Sweeps) -> io::Result<()> {
    for blocker in sweeps.waits_for.iter().filter(|blocker| SWEEP_WAITS_SECONDS <= blocker.seconds) {
        let time = HumanDuration(Duration::from_secs(blocker.seconds));
        let cause = match blocker.cause.as_str() {
            "unreachable" => ", which is unreachable",
            "repair" => ", which has not finished repair",
            "move" => ", which receives keys; sweeps run between the steps of a move",
            "move-paused" => ", which has no disk space for the move; expired values stay too",
            "standby" => ", a standby that has not copied the last sweep",
            _ => "",
        };
        writeln!(out, "tombstones are not purged yet: waiting for {} for {time}{cause}", blocker.name)?;
    }
    Ok(())
}

fn node_table(node: &NodeReport) -> Table {
    let heading = ["name", "rack", "version", "commit", "phase", "uptime", "incarnation", "listen", "peer listen"];
    Table::of(heading, [node], |node| {
        cells![
            node.name,
            node.rack,
            node.version,
            node.commit,
            node.phase,
            format!("{} s", node.uptime_seconds),
            node.incarnation,
            node.listen,
            node.peer_listen,
        ]
    })
}

fn request_table(shards: &[ShardDetails]) -> Table {
    let heading =
        ["shard", "core", "connections", "gets", "puts", "deletes", "replies refused", "replies unknown", "in flight"];
    Table::of(heading, shards, |ShardDetails { shard, core, connections, requests, .. }| {
        cells![
            shard,
            or_unknown(*core),
            connections,
            requests.gets,
            requests.puts,
            requests.deletes,
            requests.replies_refused,
            requests.replies_unknown,
            requests.in_flight,
        ]
    })
}

fn space_table(shards: &[ShardDetails]) -> Table {
    let heading = [
        "shard",
        "log disk MiB",
        "store disk MiB",
        "live MiB",
        "memtable MiB",
        "cache MiB",
        "filter MiB",
        "checkpoint age",
    ];
    Table::of(heading, shards, |ShardDetails { shard, store, .. }| {
        cells![
            shard,
            mib(store.log_disk_bytes),
            mib(store.store_disk_bytes),
            mib(store.live_bytes),
            mib(store.memtable_bytes),
            mib(store.cache_bytes),
            mib(store.filter_bytes),
            format!("{} s", store.checkpoint_age_seconds),
        ]
    })
}

fn peer_table(peers: &[PeerDetails]) -> Table {
    Table::of(["name", "rack", "peer address", "client address", "is up", "shards linked", "phi"], peers, |peer| {
        let client_address = or_unknown(peer.client_address.as_ref());
        cells![
            peer.name,
            peer.rack,
            peer.peer_address,
            client_address,
            peer.is_up,
            peer.shards_linked,
            decimal(peer.phi)
        ]
    })
}

fn gossip_table(peers: &[PeerDetails]) -> Table {
    let heading = [
        "name",
        "standing",
        "age",
        "requests per second",
        "in flight",
        "clock ahead millis",
        "wounded vnodes",
        "pairs behind",
        "hint MiB",
    ];
    Table::of(heading, peers, |peer| {
        let said = peer.said.as_ref();
        cells![
            peer.name,
            peer.standing,
            or_unknown(said.map(|said| format!("{} s", decimal(said.age_seconds)))),
            or_unknown(said.map(|said| said.requests_per_second)),
            or_unknown(said.map(|said| said.in_flight)),
            or_unknown(said.map(|said| said.clock_ahead_millis)),
            or_unknown(said.map(|said| said.wounded_vnodes)),
            or_unknown(said.map(|said| said.pairs_behind)),
            or_unknown(said.map(|said| mib(said.hint_bytes))),
        ]
    })
}

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}

/// Formats a number as in JSON, where a whole one keeps its `.0`.
fn decimal(number: f64) -> String {
    Value::from(number).to_string()
}
