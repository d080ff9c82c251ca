//! The metrics of client requests and connections.

use rondo_shards::UnsupportedCounts;

use super::{counter, gauge, histogram};
use crate::metrics::family::Family;
use crate::metrics::family::Read::{Each, Node, Shard, Words};
use crate::metrics::readings::{each_keyspace, latency_by_keyspace, latency_by_shard, refusals, requests, users};

pub(super) const REQUESTS: &[Family] = &[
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
        "rondo_user_requests_total",
        "Requests by user, including refused ones and the items of batches",
        Each(&["shard", "user"], |scrape, samples| users(scrape, samples, |usage| usage.requests)),
    ),
    counter(
        "rondo_user_bytes_total",
        "Bytes of keys and values in requests and replies, by user",
        Each(&["shard", "user"], |scrape, samples| users(scrape, samples, |usage| usage.bytes)),
    ),
    counter(
        "rondo_user_refusals_total",
        "Requests that were refused for any reason, by user",
        Each(&["shard", "user"], |scrape, samples| users(scrape, samples, |usage| usage.refused)),
    ),
    counter(
        "rondo_user_over_quota_total",
        "Requests that a quota or a suspension has refused, by user",
        Each(&["shard", "user"], |scrape, samples| users(scrape, samples, |usage| usage.over_quota)),
    ),
    counter(
        "rondo_user_delayed_total",
        "Commands of Redis clients that have waited for a quota, by user",
        Each(&["shard", "user"], |scrape, samples| users(scrape, samples, |usage| usage.delayed)),
    ),
    counter(
        "rondo_redis_unsupported_total",
        "Redis commands and scripts that were refused as unsupported, by name and user",
        Each(&["command", "user"], |scrape, samples| {
            let counts = UnsupportedCounts::sum(scrape.status.shards.iter().map(|shard| &*shard.report.unsupported));
            counts.iter().for_each(|count| samples.add(&[&count.name, &count.user], count.calls));
        }),
    ),
    counter(
        "rondo_keyspace_full_refusals_total",
        "Writes that were refused because their keyspace had reached its quota",
        Each(&["shard", "keyspace"], |scrape, samples| {
            each_keyspace(scrape, |shard, keyspace| samples.add(&[&shard, &keyspace.name], keyspace.full_refusals))
        }),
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
        "rondo_reads_searched_total",
        "Further rounds of reads whose replicas may have lacked a write that stand-ins had taken",
        Shard(|s| s.stats.reads_searched),
    ),
    counter(
        "rondo_reads_shed_total",
        "Reads that were refused because the shard was overloaded",
        Shard(|s| s.report.admission.reads_shed),
    ),
    counter(
        "rondo_writes_shed_total",
        "Writes that were refused because the shard was overloaded",
        Shard(|s| s.report.admission.writes_shed),
    ),
    counter(
        "rondo_requests_delayed_total",
        "Requests that waited before the shard started them, because it had reached its limit",
        Shard(|s| s.report.admission.delayed),
    ),
    gauge(
        "rondo_shard_headroom_ratio",
        "Estimated share of the shard's capacity that is free, from 0 to 1",
        Each(&["shard"], |scrape, samples| {
            scrape.status.shards.iter().for_each(|shard| samples.add(&[&shard.shard.0], shard.report.headroom));
        }),
    ),
    gauge(
        "rondo_admission_limit",
        "Small requests that the shard may have in progress; it falls while they are slow",
        Shard(|s| s.report.admission_limit.into()),
    ),
    counter(
        "rondo_reads_abandoned_total",
        "Reads of other nodes that were dropped, because their coordinator had stopped waiting",
        Shard(|s| s.stats.reads_abandoned),
    ),
    counter(
        "rondo_replica_writes_deferred_total",
        "Times that a slow write sent no further copies, because their budget was used up",
        Shard(|s| s.stats.copies_deferred),
    ),
    counter(
        "rondo_reads_shared_total",
        "Reads that shared the result of a concurrent read of the same key",
        Shard(|s| s.stats.reads_shared),
    ),
    counter("rondo_read_mismatches_total", "Reads whose replicas disagreed", Shard(|s| s.stats.read_mismatches)),
    counter(
        "rondo_list_scanned_keys_total",
        "Key names that this replica has read for listings, including those that it has left out",
        Shard(|s| s.stats.list_scanned_keys),
    ),
    counter(
        "rondo_writes_contended_total",
        "Writes that waited for another write to the same key",
        Shard(|s| s.stats.writers_queued),
    ),
    counter(
        "rondo_writes_repeated_total",
        "Writes that took a second round, because a replica had a version that the first did not replace",
        Shard(|s| s.stats.writes_repeated),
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

pub(super) const CONNECTIONS: &[Family] = &[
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
        "rondo_rest_requests_shed_total",
        "REST and gRPC requests that were refused because their port was overloaded",
        Node(|scrape| scrape.rest.overload_refusals() as f64),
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
