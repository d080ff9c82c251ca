//! The metrics of peers, replication, repair and watches.

use rondo_protocol::repair::SelfCheck;
use rondo_protocol::repair::scheduler::Urgency;

use super::{counter, gauge};
use crate::admin::MissingReplicas;
use crate::metrics::family::Family;
use crate::metrics::family::Read::{Each, Node, Shard, Words};
use crate::metrics::readings::{each_peer, gossip_age, members};

pub(super) const PEERS: &[Family] = &[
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
        "rondo_cross_rack_sent_bytes_total",
        "Bytes of messages sent to members in other racks, without the headers of TLS and TCP",
        Shard(|s| s.report.counters.cross_rack_bytes),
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

pub(super) const REPAIR: &[Family] = &[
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
        "rondo_writes_held_total",
        "Writes that waited before they started, because a replica was slower than the writers or silent",
        Shard(|s| s.stats.writes_held),
    ),
    counter(
        "rondo_replica_writes_withheld_total",
        "Replica writes that were not sent, because the replica was too slow to wait for; it catches up by repair",
        Shard(|s| s.stats.copies_withheld),
    ),
    gauge(
        "rondo_replica_writes_unanswered",
        "Replica writes that were sent and have no answer yet",
        Shard(|s| s.stats.copies_unanswered),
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
        "Repair comparisons with another replica that failed and were restarted",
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
        "rondo_covered_reads_total",
        "Answers by which a replica confirmed this node's copy from its filters, without reading its disk",
        Shard(|s| s.stats.reads_covered),
    ),
    counter(
        "rondo_cover_checks_total",
        "Such answers for which the replica also sent its copy, as a sample",
        Shard(|s| s.stats.covers_checked),
    ),
    counter(
        "rondo_cover_misses_total",
        "Samples in which the replica had a write that this node lacked; should be 0",
        Shard(|s| s.stats.cover_misses),
    ),
    counter(
        "rondo_self_checks_failed_total",
        "Self-checks that found this node's data, caches or repair cursors wrong, by check; should be 0",
        Words(
            "check",
            &[
                (SelfCheck::Merge.word(), |s| s.stats.self_checks_failed[SelfCheck::Merge as usize]),
                (SelfCheck::Fill.word(), |s| s.stats.self_checks_failed[SelfCheck::Fill as usize]),
                (SelfCheck::Cache.word(), |s| s.stats.self_checks_failed[SelfCheck::Cache as usize]),
                (SelfCheck::RunOrder.word(), |s| s.stats.self_checks_failed[SelfCheck::RunOrder as usize]),
                (SelfCheck::Digest.word(), |s| s.stats.self_checks_failed[SelfCheck::Digest as usize]),
                (SelfCheck::Cursor.word(), |s| s.stats.self_checks_failed[SelfCheck::Cursor as usize]),
                (SelfCheck::Cover.word(), |s| s.stats.self_checks_failed[SelfCheck::Cover as usize]),
            ],
        ),
    ),
    counter(
        "rondo_blind_overwrites_total",
        "Writes from other replicas that were stored without reading the old object from the disk",
        Shard(|s| s.report.storage.blind_overwrites),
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
        "Lag of the slowest feed that read a backlog in the last 20 s, or 0; a consumer that has stopped is not included",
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
        "Time for which a due sweep has waited for a member or a standby; cause is unreachable, repair, move, move-paused or standby",
        Each(&["node", "cause"], |scrape, samples| {
            for wait in &scrape.status.sweep_blockers {
                samples.add(&[&wait.name, &wait.cause.name()], wait.time.as_secs());
            }
        }),
    ),
    gauge(
        "rondo_fingerprint_bytes",
        "Memory used by the fingerprints that replicas compare during repair",
        Shard(|s| s.stats.fingerprint_bytes),
    ),
];
