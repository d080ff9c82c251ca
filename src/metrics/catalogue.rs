//! The catalogue of all metrics: the name, meaning and source of each.
//!
//! To add a metric family, add an entry to the matching area and regenerate the documentation with `cargo run --
//! metrics > docs/metrics.md`. Names have the form `rondo_<area>_<what>_<unit>[_total]`, in base units. Label values
//! come from fixed lists and from the configuration, never from clients.

use rondo_protocol::repair::scheduler::Urgency;
use rondo_protocol::trouble::Trouble;
use rondo_shards::DiskCondition;

use super::family::Read::{Each, Node, Shard, Words};
use super::family::{Family, Kind, Read};
use super::readings::{
    each_keyspace, each_peer, get, gossip_age, keyspace_counts, latency_by_keyspace, latency_by_shard, members,
    refusals, requests,
};
use crate::admin::{MissingReplicas, reason_of};
use crate::logging::dropped_lines;

const fn counter(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, kind: Kind::Counter, help, read }
}

const fn gauge(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, kind: Kind::Gauge, help, read }
}

const fn histogram(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, kind: Kind::Histogram, help, read }
}

/// All metric families, grouped by area, in the order of the documentation.
pub(super) const AREAS: &[(&str, &[Family])] = &[
    ("Client requests", REQUESTS),
    ("Connections", CONNECTIONS),
    ("Shards", SHARDS),
    ("Peers", PEERS),
    ("Replicas and repair", REPAIR),
    ("Write-ahead log", LOG),
    ("Memtables, cache and filters", MEMORY),
    ("Sorted store", STORE),
    ("Keyspaces and their catalogue", KEYSPACES),
    ("Disk", DISK),
    ("Backups and scrubs", JOBS),
    ("Node and process", PROCESS),
];

const REQUESTS: &[Family] = &[
    counter(
        "rondo_requests_total",
        "Single-key requests completed, including those in batches; refused: the cluster could not serve the request, invalid: bad request",
        Each(&["shard", "keyspace", "operation", "outcome"], requests),
    ),
    counter(
        "rondo_refusals_total",
        "Requests that were refused or invalid, by reason",
        Each(&["shard", "reason"], refusals),
    ),
    counter(
        "rondo_quorum_failures_total",
        "Requests that failed to reach the required number of replicas; their outcome is refused or unknown",
        Each(&["shard", "keyspace"], |scrape, samples| {
            each_keyspace(scrape, |shard, keyspace| samples.add(&[&shard, &keyspace.name], keyspace.quorum_failures))
        }),
    ),
    histogram(
        "rondo_request_latency_seconds",
        "Latency from reading a request to sending its reply, by shard; a batch counts once",
        Each(&["shard", "operation"], latency_by_shard),
    ),
    histogram(
        "rondo_keyspace_latency_seconds",
        "Request latency by keyspace, over all shards",
        Each(&["keyspace", "operation"], latency_by_keyspace),
    ),
    gauge("rondo_requests_in_flight", "Requests in progress", Shard(|s| s.stats.in_flight)),
    gauge(
        "rondo_hot_key_share_ratio",
        "Fraction of the shard's requests in the last minute that went to its hottest key, 0 to 1; rondo hotkeys shows the key",
        Each(&["shard"], |scrape, samples| {
            for shard in &scrape.status.shards {
                samples.add(&[&shard.shard.0], shard.report.hottest_share);
            }
        }),
    ),
    counter(
        "rondo_read_hedges_total",
        "Hedged reads: reads sent to additional replicas because the first ones were slow",
        Shard(|s| s.stats.read_hedges),
    ),
    counter(
        "rondo_read_hedges_skipped_total",
        "Slow reads that were not hedged because the hedging limit was reached",
        Shard(|s| s.stats.read_hedges_saved),
    ),
    counter(
        "rondo_reads_shared_total",
        "Reads that shared the result of a concurrent read of the same key",
        Shard(|s| s.stats.reads_shared),
    ),
    counter("rondo_read_mismatches_total", "Reads whose replicas disagreed", Shard(|s| s.stats.read_mismatches)),
    counter(
        "rondo_writes_contended_total",
        "Writes that waited for another write to the same key",
        Shard(|s| s.stats.writers_queued),
    ),
    counter(
        "rondo_lww_discarded_total",
        "Concurrent versions dropped by last-write-wins",
        Shard(|s| s.stats.lww_discarded),
    ),
    counter(
        "rondo_siblings_warned_total",
        "Writes that left a key with many siblings",
        Shard(|s| s.stats.siblings_warned),
    ),
];

const CONNECTIONS: &[Family] = &[
    gauge("rondo_connections_open", "Open client connections", Shard(|s| s.connections as u64)),
    counter("rondo_connections_opened_total", "Client connections accepted", Shard(|s| s.report.clients.opened)),
    counter(
        "rondo_connections_refused_total",
        "Connections refused because of the connection limit",
        Shard(|s| s.report.clients.refused + s.report.counters.connections_refused),
    ),
    counter(
        "rondo_connections_handed_over_total",
        "Connections handed over to the shard that they requested",
        Shard(|s| s.report.counters.connections_handed_over),
    ),
    counter(
        "rondo_connections_closed_total",
        "Connections closed by the node; malformed: invalid input, slow: timeout on a partial frame or unread replies, silent: no HELLO in time",
        Words(
            "reason",
            &[
                ("malformed", |s| s.report.clients.malformed + s.report.counters.connections_malformed),
                ("slow", |s| s.report.clients.slow),
                ("silent", |s| s.report.counters.handshakes_late),
            ],
        ),
    ),
    counter(
        "rondo_connections_evicted_total",
        "Unidentified connections closed to admit new ones, by port",
        Words(
            "port",
            &[
                ("client", |s| s.report.counters.arrivals_evicted[0]),
                ("peer", |s| s.report.counters.arrivals_evicted[1]),
            ],
        ),
    ),
    counter(
        "rondo_admin_connections_evicted_total",
        "Connections to the admin port closed to admit new ones",
        Node(|scrape| scrape.evicted as f64),
    ),
    counter(
        "rondo_rest_connections_evicted_total",
        "Connections to the REST port closed to admit new ones",
        Node(|scrape| scrape.rest.evicted() as f64),
    ),
    counter(
        "rondo_rest_answers_total",
        "Responses on the REST port, by status class: 2xx, 3xx, 4xx, 5xx",
        Each(&["status"], |scrape, samples| {
            scrape.rest.answers().into_iter().for_each(|(class, count)| samples.add(&[&class], count))
        }),
    ),
    counter(
        "rondo_accept_failures_total",
        "Failures to accept a connection, for example for lack of file descriptors",
        Shard(|s| s.report.counters.accept_failures),
    ),
    counter(
        "rondo_network_received_bytes_total",
        "Bytes received, by port",
        Words(
            "port",
            &[("client", |s| s.report.counters.client_bytes_in), ("peer", |s| s.report.counters.peer_bytes_in)],
        ),
    ),
    counter(
        "rondo_network_sent_bytes_total",
        "Bytes sent, by port",
        Words(
            "port",
            &[("client", |s| s.report.counters.client_bytes_out), ("peer", |s| s.report.counters.peer_bytes_out)],
        ),
    ),
];

const SHARDS: &[Family] = &[
    counter(
        "rondo_shard_cpu_seconds_total",
        "CPU time of a shard's threads; at a rate of 1 the executor's core is saturated",
        Each(&["shard", "thread"], |scrape, samples| {
            for thread in &scrape.process.shard_threads {
                samples.add(&[&thread.shard, &thread.work], thread.cpu_time.as_secs_f64());
            }
        }),
    ),
    gauge(
        "rondo_shard_silence_seconds",
        "Time since the shard's executor last ran; at 1 s the node becomes not ready, at 10 s it exits",
        Each(&["shard"], |scrape, samples| {
            for shard in &scrape.status.shards {
                samples.add(&[&shard.shard.0], shard.tick_age.as_secs_f64());
            }
        }),
    ),
    counter(
        "rondo_shard_stalls_total",
        "Times the executor did not run for over 100 ms",
        Shard(|s| s.report.counters.stalls),
    ),
    counter(
        "rondo_shard_long_turns_total",
        "Event loop iterations that took over 1 ms, including preemption",
        Shard(|s| s.report.counters.long_turns),
    ),
    counter(
        "rondo_shard_panics_total",
        "Panics caught while serving a connection",
        Shard(|s| s.report.counters.panics),
    ),
    counter(
        "rondo_mesh_forwards_total",
        "Requests forwarded to the shard that owns their key",
        Shard(|s| s.report.counters.mesh_forwards),
    ),
    counter(
        "rondo_mesh_full_total",
        "Requests refused because the owning shard's inbox was full",
        Shard(|s| s.report.counters.mesh_full),
    ),
];

const PEERS: &[Family] = &[
    gauge(
        "rondo_peer_link_up",
        "1 if all links from the shard to the peer are up, else 0",
        Each(&["shard", "peer"], |scrape, samples| {
            each_peer(scrape, |shard, peer, report| samples.add(&[&shard, &peer], u8::from(report.is_up)))
        }),
    ),
    gauge(
        "rondo_peer_phi",
        "Suspicion level (phi) of the failure detector for the shard's links to a peer; at 8 or more a shard of the peer is suspected",
        Each(&["shard", "peer"], |scrape, samples| {
            each_peer(scrape, |shard, peer, report| samples.add(&[&shard, &peer], report.phi))
        }),
    ),
    counter(
        "rondo_peer_suspicions_total",
        "Times a shard of a peer became unreachable: it stopped responding, or its link broke and could not be reopened",
        Words("reason", &[("silent", |s| s.report.counters.peers_silent), ("lost", |s| s.report.counters.peers_lost)]),
    ),
    counter(
        "rondo_peer_reconnects_total",
        "Times a link to a peer was reconnected",
        Shard(|s| s.report.counters.link_reconnects),
    ),
    gauge(
        "rondo_peer_outbox_bytes",
        "Bytes queued for sending to peers",
        Shard(|s| s.links.iter().map(|link| link.outbox_bytes as u64).sum()),
    ),
    counter(
        "rondo_peer_messages_dropped_total",
        "Messages to peers dropped because the send queue was full or the link was down",
        Shard(|s| s.report.counters.outbox_drops),
    ),
    counter(
        "rondo_gossip_sent_bytes_total",
        "Bytes of gossip sent to other members",
        Shard(|s| s.report.counters.gossip_bytes),
    ),
    gauge(
        "rondo_gossip_age_seconds",
        "Age of the oldest gossip state held for a live member: the time between its updates plus their propagation time",
        Node(gossip_age),
    ),
    gauge(
        "rondo_members",
        "Other cluster members, by gossip state; partly: some of its shards are not responding, unheard: nothing received from it yet",
        Each(&["standing"], members),
    ),
    gauge(
        "rondo_clock_ahead_seconds",
        "Offset of the node's clock from most other nodes' clocks, negative if behind; beyond 0.5 s either way the node refuses writes",
        Node(|scrape| f64::from(scrape.status.clock_ahead_millis) / 1000.0),
    ),
];

const REPAIR: &[Family] = &[
    gauge(
        "rondo_in_sync",
        "1 if the node is missing no data and has compared all its data with the reachable replicas, else 0",
        Node(|scrape| scrape.status.sync.is_in_sync().into()),
    ),
    gauge(
        "rondo_vnodes_below_quorum",
        "Virtual nodes for which fewer than a majority of the replicas respond, as seen by this node",
        Node(|scrape| MissingReplicas::of(&scrape.status).vnodes_below_quorum as f64),
    ),
    gauge(
        "rondo_vnodes_wounded",
        "Virtual nodes that are missing data and serve no requests until repaired from every other replica",
        Shard(|s| s.stats.vnodes_wounded),
    ),
    counter(
        "rondo_vnodes_healed_total",
        "Virtual nodes that lost data and were fully repaired",
        Shard(|s| s.stats.vnodes_healed),
    ),
    counter(
        "rondo_vnodes_healed_uncertain_total",
        "Repaired virtual nodes for which another replica also lost data; writes held only by those two replicas are lost",
        Shard(|s| s.stats.heals_uncertain),
    ),
    gauge(
        "rondo_wounds",
        "Key ranges in which acknowledged writes are missing; see rondo damage list",
        Shard(|s| s.losses as u64),
    ),
    counter(
        "rondo_replica_merges_total",
        "Objects received from peers and merged into this replica",
        Shard(|s| s.stats.replicated_in),
    ),
    counter(
        "rondo_replica_refusals_total",
        "Writes and messages from peers that were refused; busy: a queue was full, clock_skew: too far ahead of the local clock, epoch_too_old: from an older epoch",
        Words(
            "reason",
            &[
                ("busy", |s| s.stats.busy),
                ("clock_skew", |s| s.stats.clock_refused),
                ("epoch_too_old", |s| s.stats.epoch_refused),
            ],
        ),
    ),
    counter(
        "rondo_replica_writes_missed_total",
        "Replica writes that were not acknowledged in time",
        Shard(|s| s.stats.copies_missed),
    ),
    counter(
        "rondo_replica_late_answers_total",
        "Replica responses that arrived after their request had completed",
        Shard(|s| s.stats.late_answers),
    ),
    counter(
        "rondo_read_repairs_total",
        "Read repairs of stale keys on this node; fetched: repaired, dropped: the limit was reached or the other replica did not respond",
        Words("outcome", &[("fetched", |s| s.stats.read_repairs), ("dropped", |s| s.stats.read_repairs_dropped)]),
    ),
    gauge("rondo_hint_bytes", "Bytes of hints: writes stored for unreachable replicas", Shard(|s| s.stats.hint_bytes)),
    gauge(
        "rondo_hint_bound_bytes",
        "Size limit of hints (hint-mib); one virtual node may use a sixteenth of it",
        Shard(|s| s.stats.hint_bytes_max),
    ),
    counter("rondo_hints_taken_total", "Hints stored for unreachable replicas", Shard(|s| s.stats.hints_taken)),
    counter(
        "rondo_hints_handed_over_total",
        "Hints deleted because every replica has the write",
        Shard(|s| s.stats.hints_handed_over),
    ),
    counter(
        "rondo_hints_refused_total",
        "Writes for an unreachable replica that did not fit in the hint storage",
        Shard(|s| s.stats.hints_refused),
    ),
    gauge(
        "rondo_repair_pairs",
        "Repair pairs: the virtual nodes stored on this shard, counted once for each other replica",
        Shard(|s| s.stats.pairs),
    ),
    gauge(
        "rondo_repair_pairs_with_cursor",
        "Repair pairs that are repaired incrementally: only changes since the last pull are fetched",
        Shard(|s| s.stats.pairs_with_cursor),
    ),
    gauge(
        "rondo_repair_pairs_behind",
        "Repair pairs not yet compared since startup, or since either replica was unreachable",
        Shard(|s| s.stats.pairs_behind),
    ),
    gauge(
        "rondo_repair_pairs_unreachable",
        "Repair pairs not yet compared whose other replica is unreachable",
        Shard(|s| s.stats.pairs_put_off),
    ),
    counter(
        "rondo_repair_pulls_total",
        "Virtual nodes that were compared with another replica and brought up to date, by reason",
        Words(
            "reason",
            &[
                ("wounded", |s| s.stats.pulls_done[Urgency::Wounded as usize]),
                ("returned", |s| s.stats.pulls_done[Urgency::Returned as usize]),
                ("hints", |s| s.stats.pulls_done[Urgency::Hints as usize]),
                ("asked", |s| s.stats.pulls_done[Urgency::Asked as usize]),
                ("round", |s| s.stats.pulls_done[Urgency::Round as usize]),
            ],
        ),
    ),
    counter(
        "rondo_repair_pulls_failed_total",
        "Comparisons with another replica that failed and were restarted",
        Shard(|s| s.stats.pulls_failed),
    ),
    counter(
        "rondo_repair_cursor_pulls_total",
        "Completed incremental repairs, which fetch only the changes since a cursor",
        Shard(|s| s.stats.pulls_by_cursor),
    ),
    counter(
        "rondo_repair_cursor_misses_total",
        "Objects that a full comparison fetched although a cursor covered them; should be 0",
        Shard(|s| s.stats.cursor_misses),
    ),
    counter(
        "rondo_repair_scanned_keys_total",
        "Keys that repair listed or read in the local store",
        Shard(|s| s.stats.repair_scanned_keys),
    ),
    counter(
        "rondo_vnodes_dropped_total",
        "Virtual nodes whose local data was deleted after they moved to other nodes",
        Shard(|s| s.stats.vnodes_dropped),
    ),
    counter(
        "rondo_repair_compared_bytes_total",
        "Bytes of fingerprints received from other replicas",
        Shard(|s| s.stats.repair_compared_bytes),
    ),
    counter(
        "rondo_repair_moved_bytes_total",
        "Bytes of objects fetched from other replicas",
        Shard(|s| s.stats.repair_moved_bytes),
    ),
    counter(
        "rondo_repair_moved_objects_total",
        "Objects fetched from other replicas",
        Shard(|s| s.stats.repair_objects),
    ),
    gauge(
        "rondo_watch_requests",
        "Watch requests waiting at the shard, by kind; a watcher has one at each replica",
        Words("kind", &[("keys", |s| s.stats.watches), ("feed", |s| s.stats.feeds)]),
    ),
    gauge("rondo_watch_bytes", "Memory used by waiting key watches", Shard(|s| s.stats.watch_bytes)),
    counter(
        "rondo_watch_notifications_total",
        "Key change notifications sent to watchers",
        Shard(|s| s.stats.watch_notifications),
    ),
    counter("rondo_watch_gets_total", "Reads made by watchers", Shard(|s| s.stats.watch_gets)),
    counter(
        "rondo_watch_write_backs_total",
        "Reads by watchers that wrote their result back to the replicas",
        Shard(|s| s.stats.watch_write_backs),
    ),
    counter(
        "rondo_watch_listings_total",
        "Watch requests that had no valid resume position, so that all their keys were loaded",
        Shard(|s| s.stats.watch_listings),
    ),
    counter(
        "rondo_watch_refused_total",
        "Watch requests refused because the shard's limit was reached",
        Shard(|s| s.stats.watches_refused),
    ),
    gauge(
        "rondo_feed_lag_seconds",
        "Lag of the slowest feed in the last 20 s; 0 if all feeds kept up",
        Node(|scrape| {
            scrape.status.shards.iter().map(|shard| shard.stats.feed_lag_millis).max().unwrap_or(0) as f64 / 1e3
        }),
    ),
    counter("rondo_feed_resets_total", "Feed requests whose cursor had expired", Shard(|s| s.stats.feed_resets)),
    counter(
        "rondo_feed_scanned_keys_total",
        "Keys read from the store for feeds that are listing, resuming or lagging",
        Shard(|s| s.stats.feed_scanned_keys),
    ),
    gauge(
        "rondo_dead_objects",
        "Estimated number of tombstones and objects with a TTL, which a later sweep purges",
        Shard(|s| s.report.dead_objects),
    ),
    counter(
        "rondo_swept_total",
        "Tombstone sweeps that the node has seen since startup; a tombstone is purged by the third sweep after the delete",
        Node(|scrape| scrape.status.shards.first().map_or(0.0, |shard| shard.stats.sweeps as f64)),
    ),
    gauge(
        "rondo_sweep_blocked_seconds",
        "Time for which a member has blocked tombstone purging, because it is unreachable or has not finished repair",
        Each(&["node"], |scrape, samples| {
            for (name, time) in &scrape.status.sweep_blockers {
                samples.add(&[name], time.as_secs());
            }
        }),
    ),
    gauge(
        "rondo_fingerprint_bytes",
        "Memory used by the fingerprints that replicas compare during repair",
        Shard(|s| s.stats.fingerprint_bytes),
    ),
];

const LOG: &[Family] = &[
    histogram(
        "rondo_wal_commit_latency_seconds",
        "Time from the start of a commit until its batch of records is durable",
        Each(&["shard"], |scrape, samples| {
            for shard in &scrape.status.shards {
                samples.add_histogram(&[&shard.shard.0], &shard.report.counters.commit_latency);
            }
        }),
    ),
    counter("rondo_wal_syncs_total", "Syncs of the write-ahead log to disk", Shard(|s| s.report.storage.wal_syncs)),
    counter(
        "rondo_wal_written_bytes_total",
        "Bytes written to the log, padding included",
        Shard(|s| s.report.storage.wal_bytes),
    ),
    counter("rondo_wal_records_total", "Records appended to the log", Shard(|s| s.report.store.appended_total)),
    counter(
        "rondo_wal_record_bytes_total",
        "Bytes of records appended to the log: the logical write volume",
        Shard(|s| s.report.store.appended_bytes_total),
    ),
    gauge("rondo_wal_pending_bytes", "Bytes waiting for the next commit", Shard(|s| s.report.store.pending_bytes)),
    gauge("rondo_wal_disk_bytes", "Size of the log files on disk", Shard(|s| s.report.files.sizes.log_disk_bytes)),
    counter(
        "rondo_wal_write_failures_total",
        "Failed writes of a batch to the log; the batch is kept and retried",
        Shard(|s| s.report.storage.wal_refusals),
    ),
];

const MEMORY: &[Family] = &[
    counter(
        "rondo_lookups_total",
        "Key lookups, by the layer that answered them; only the store reads from disk",
        Words(
            "answered_by",
            &[
                ("memtable", |s| s.report.store.memtable_hits_total),
                ("cache", |s| s.report.store.cache_hits_total),
                ("filter", |s| s.report.store.filter_denied_total),
                ("store", |s| s.report.store.cold_total),
            ],
        ),
    ),
    counter(
        "rondo_lookup_failures_total",
        "Lookups that failed in the sorted store",
        Shard(|s| s.report.storage.lookup_failures),
    ),
    gauge(
        "rondo_memtable_bytes",
        "Bytes in memtables, not yet flushed to the sorted store",
        Shard(|s| s.store.memtable_bytes),
    ),
    gauge("rondo_cache_bytes", "Bytes in the object cache", Shard(|s| s.store.cache_bytes)),
    counter(
        "rondo_cache_evictions_total",
        "Objects that were evicted from the cache for lack of space",
        Shard(|s| s.report.store.cache_evictions_total),
    ),
    gauge(
        "rondo_filter_bytes",
        "Memory used by the filters, fence pointers and directories of the sorted store's files",
        Shard(|s| s.store.filter_bytes),
    ),
    gauge("rondo_filter_keys", "Keys in the filters", Shard(|s| s.report.store.filter_keys)),
    gauge(
        "rondo_filter_vnodes_bypassed",
        "Virtual nodes with a file whose filter is not in memory, for lack of memory or because it is being rebuilt",
        Shard(|s| s.report.store.filter_vnodes_open),
    ),
    counter(
        "rondo_filter_false_positives_total",
        "Lookups of absent keys that the filter did not rule out",
        Shard(|s| s.report.store.filter_false_positives_total),
    ),
];

const STORE: &[Family] = &[
    gauge(
        "rondo_store_up",
        "0 while checkpoints cannot be written, else 1",
        Shard(|s| u64::from(s.store_trouble.is_none())),
    ),
    counter(
        "rondo_store_failures_total",
        "Times the sorted store failed and had to be reopened",
        Shard(|s| s.report.storage.store_failures),
    ),
    gauge("rondo_store_disk_bytes", "Size of the sorted store's files on disk", Shard(|s| s.store.store_disk_bytes)),
    gauge(
        "rondo_store_live_bytes",
        "Bytes of live data in the sorted store: keys and their newest objects",
        Shard(|s| s.store.live_bytes),
    ),
    counter(
        "rondo_store_written_bytes_total",
        "Bytes written by the sorted store, including compaction",
        Shard(|s| s.report.files.store_written_total),
    ),
    gauge("rondo_store_runs", "Data files (runs) in the sorted store", Shard(|s| s.store.runs)),
    gauge(
        "rondo_store_runs_per_key",
        "Largest number of files that may hold one key; above 39 writes are throttled, above 48 compaction has a backlog",
        Shard(|s| s.report.files.sizes.store.runs_per_key),
    ),
    gauge(
        "rondo_store_compacting",
        "1 if compaction had pending work when the files were last measured, else 0",
        Shard(|s| u64::from(s.report.files.sizes.store.is_compacting)),
    ),
    counter(
        "rondo_checkpoint_delay_seconds_total",
        "Time that checkpoints, and therefore writes, were stalled waiting for compaction",
        Each(&["shard"], |scrape, samples| {
            for shard in &scrape.status.shards {
                samples.add(&[&shard.shard.0], shard.report.files.sizes.store.checkpoints_delayed_micros as f64 / 1e6);
            }
        }),
    ),
    counter(
        "rondo_store_device_reads_total",
        "Disk reads for lookups that could not be served from memory",
        Shard(|s| s.report.store.device_reads_total),
    ),
    counter(
        "rondo_store_slow_lookups_total",
        "Lookups retried on the store thread: after corruption, across a checkpoint, or in a file without fence pointers",
        Shard(|s| s.report.store.slow_gets_total),
    ),
    gauge(
        "rondo_store_indexed",
        "1 if all files of the sorted store have fence pointers; 0 while these are being rebuilt, which slows reads",
        Shard(|s| u64::from(s.store.is_indexed)),
    ),
    counter("rondo_checkpoints_total", "Checkpoints finished", Shard(|s| s.store.checkpoints)),
    counter(
        "rondo_checkpoint_failures_total",
        "Checkpoints that failed",
        Shard(|s| s.report.store.checkpoints_failed_total),
    ),
    gauge("rondo_checkpoint_age_seconds", "Time since the last checkpoint", Shard(|s| s.store.checkpoint_age_seconds)),
];

const KEYSPACES: &[Family] = &[
    gauge(
        "rondo_keyspace_keys",
        "Live keys stored on this node; an estimate for large keyspaces",
        Each(&["keyspace"], |scrape, samples| keyspace_counts(scrape, samples, |count| count.keys)),
    ),
    gauge(
        "rondo_keyspace_bytes",
        "Bytes of the keys and newest objects that this node stores, tombstones included; an estimate for large keyspaces",
        Each(&["keyspace"], |scrape, samples| keyspace_counts(scrape, samples, |count| count.bytes)),
    ),
    gauge(
        "rondo_catalogue_complete",
        "1 if the key catalogue is up to date; 0 while parts of it are being rebuilt, which makes listings slower and counts inexact",
        Shard(|s| u64::from(s.report.catalogue.is_complete)),
    ),
    gauge("rondo_catalogue_names", "Key names in the catalogue", Shard(|s| s.report.catalogue.names)),
    gauge(
        "rondo_catalogue_disk_bytes",
        "Size of the catalogue's files on disk",
        Shard(|s| s.report.catalogue.disk_bytes),
    ),
    counter(
        "rondo_catalogue_failures_total",
        "Times the catalogue's engine failed or was found damaged, and was replaced",
        Shard(|s| s.report.catalogue.failures),
    ),
];

const DISK: &[Family] = &[
    gauge(
        "rondo_disk_condition",
        "1 for the current state of the shard's disk, else 0; full: only deletes are accepted, failing or stalled: no writes are accepted",
        Words(
            "condition",
            &[
                ("writable", |s| u64::from(s.disk == DiskCondition::Writable)),
                ("full", |s| u64::from(s.disk == DiskCondition::Full)),
                ("failing", |s| u64::from(s.disk == DiskCondition::Failing)),
                ("stalled", |s| u64::from(s.disk == DiskCondition::Stalled)),
            ],
        ),
    ),
    counter(
        "rondo_disk_condition_changes_total",
        "Times the state of the disk changed",
        Shard(|s| s.report.storage.disk_changes),
    ),
    gauge("rondo_disk_free_bytes", "Free space on the file system of the shard", Shard(|s| s.report.disk.free_bytes)),
    gauge(
        "rondo_disk_set_aside_bytes",
        "Size of the damaged files that were set aside (quarantined)",
        Shard(|s| s.store.set_aside_bytes),
    ),
    counter(
        "rondo_disk_written_bytes_total",
        "Bytes that the process wrote to disk; divide by rondo_wal_record_bytes_total for the write amplification",
        Node(|scrape| scrape.process.disk_written_bytes as f64),
    ),
];

const JOBS: &[Family] = &[
    counter("rondo_backup_runs_total", "Backups completed", Node(|scrape| get(&scrape.jobs.backups))),
    counter(
        "rondo_backup_failures_total",
        "Backups that failed or were cancelled",
        Node(|scrape| get(&scrape.jobs.backup_failures)),
    ),
    counter("rondo_backup_bytes_total", "Bytes of completed backups", Node(|scrape| get(&scrape.jobs.backup_bytes))),
    gauge(
        "rondo_backup_last_completed_timestamp_seconds",
        "Unix time at which the node last completed a backup; 0 if none since startup",
        Node(|scrape| get(&scrape.jobs.backup_ended_at)),
    ),
    gauge(
        "rondo_backup_last_good_timestamp_seconds",
        "Unix time at which the last backup that holds every key of the cluster started; 0 if there is none",
        Node(|scrape| scrape.status.backup_age.good_at as f64),
    ),
    gauge(
        "rondo_backup_overdue_timestamp_seconds",
        "Unix time at which scheduled backups become overdue unless a good backup completes first; 0 without a schedule",
        Node(|scrape| scrape.status.backup_age.overdue_at as f64),
    ),
    counter("rondo_scrub_runs_total", "Full scrubs completed", Node(|scrape| get(&scrape.jobs.scrubs))),
    counter("rondo_scrub_objects_total", "Objects read by scrubs", Node(|scrape| get(&scrape.jobs.scrub_objects))),
    counter("rondo_scrub_bytes_total", "Bytes read by scrubs", Node(|scrape| get(&scrape.jobs.scrub_bytes))),
    counter(
        "rondo_scrub_damages_total",
        "Damaged locations found by scrubs",
        Node(|scrape| get(&scrape.jobs.scrub_damaged)),
    ),
    gauge(
        "rondo_scrub_last_completed_timestamp_seconds",
        "Unix time at which the node last completed a full scrub; 0 if none since startup",
        Node(|scrape| get(&scrape.jobs.scrub_ended_at)),
    ),
];

const PROCESS: &[Family] = &[
    gauge(
        "rondo_ready",
        "1 if the node is ready for requests, else 0; /health/ready gives the reason",
        Node(|scrape| reason_of(&scrape.status).is_none().into()),
    ),
    gauge(
        "rondo_certificate_expiry_timestamp_seconds",
        "Unix time at which the certificate in tls-cert expires; 0 if tls-cert is not set",
        Node(|scrape| scrape.status.certificate_expires_at.unwrap_or(0) as f64),
    ),
    gauge(
        "rondo_trouble",
        "1 for each problem that the node reports, else 0; rondo status shows what to do about it",
        Each(&["trouble"], |scrape, samples| {
            for trouble in Trouble::ALL {
                samples.add(&[&trouble.word()], u8::from(scrape.status.troubles.contains(trouble)));
            }
        }),
    ),
    gauge(
        "rondo_build_info",
        "Always 1; the labels describe the build",
        Each(&["version", "revision", "profile"], |_, samples| {
            let profile = if cfg!(debug_assertions) { "debug" } else { "release" };
            samples.add(&[&crate::version::VERSION, &crate::version::COMMIT, &profile], 1);
        }),
    ),
    gauge(
        "rondo_node_info",
        "Always 1; the labels identify the node",
        Each(&["name", "rack"], |scrape, samples| samples.add(&[&scrape.status.name, &scrape.status.rack], 1)),
    ),
    counter(
        "rondo_log_lines_dropped_total",
        "Log lines dropped because the log output was too slow",
        Node(|_| dropped_lines() as f64),
    ),
    gauge(
        "rondo_memory_bound_bytes",
        "Total memory that the node may use, according to its settings",
        Node(|scrape| scrape.status.memory_bound as f64),
    ),
    counter(
        "process_cpu_seconds_total",
        "CPU time of the process, user and system",
        Node(|scrape| scrape.process.cpu_time.as_secs_f64()),
    ),
    gauge(
        "process_resident_memory_bytes",
        "Resident memory size of the process",
        Node(|scrape| scrape.process.resident_bytes as f64),
    ),
    gauge(
        "process_virtual_memory_bytes",
        "Virtual memory size of the process",
        Node(|scrape| scrape.process.virtual_bytes as f64),
    ),
    gauge("process_open_fds", "Open file descriptors", Node(|scrape| scrape.process.open_files as f64)),
    gauge(
        "process_max_fds",
        "Maximum number of open file descriptors",
        Node(|scrape| scrape.process.open_files_max as f64),
    ),
    gauge("process_threads", "Threads of the process", Node(|scrape| scrape.process.threads as f64)),
    gauge("process_start_time_seconds", "Unix time at which the process started", Node(|scrape| scrape.started_at)),
];
