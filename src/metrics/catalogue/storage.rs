//! The metrics of the write-ahead log, the memtables and caches, the sorted store, the keyspaces and the disk.

use rondo_shards::DiskCondition;

use super::{counter, gauge, histogram};
use crate::metrics::family::Family;
use crate::metrics::family::Read::{Each, Node, Shard, Words};
use crate::metrics::readings::{compression_ratios, keyspace_counts};

pub(super) const LOG: &[Family] = &[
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

pub(super) const MEMORY: &[Family] = &[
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

pub(super) const STORE: &[Family] = &[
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
        "Time for which log batches were delayed because a checkpoint or compaction was behind",
        Each(&["shard"], |scrape, samples| {
            for shard in &scrape.status.shards {
                samples.add(&[&shard.shard.0], shard.report.storage.writes_delayed_micros as f64 / 1e6);
            }
        }),
    ),
    gauge(
        "rondo_device_spare_bytes_per_second",
        "Rate that repair, fills, backups and scrubs share on the shard's device; 0 while no request uses the device, \
         which lifts the limit",
        Shard(|s| s.report.background.spare_rate.unwrap_or(0)),
    ),
    gauge(
        "rondo_background_cpu_ratio",
        "Share of a core that requests leave to the shard's background work; 1 while they do not limit it",
        Each(&["shard"], |scrape, samples| {
            for shard in &scrape.status.shards {
                samples.add(&[&shard.shard.0], shard.report.background.cpu_share.unwrap_or(1.0).min(1.0));
            }
        }),
    ),
    gauge(
        "rondo_background_held_back",
        "1 while the shard's background work would run faster without requests",
        Shard(|s| u64::from(s.report.background.is_held_back)),
    ),
    counter(
        "rondo_store_device_reads_total",
        "Disk reads for lookups that could not be served from memory",
        Shard(|s| s.report.store.device_reads_total),
    ),
    counter(
        "rondo_store_slow_lookups_total",
        "Lookups retried on the store thread: after corruption, during an import, or in a file without fence pointers",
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

pub(super) const KEYSPACES: &[Family] = &[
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
        "rondo_keyspace_compression_ratio",
        "Bytes of the objects in this node's data files for each byte that they take there; 1 without compression",
        Each(&["keyspace"], compression_ratios),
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

pub(super) const DISK: &[Family] = &[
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
