//! The metrics of the shards' threads, backups, scrubs and the process.

use rondo_common::logging::dropped_lines;
use rondo_protocol::trouble::Trouble;

use super::{counter, gauge};
use crate::admin::reason_of;
use crate::metrics::family::Family;
use crate::metrics::family::Read::{Each, Node, Shard};
use crate::metrics::readings::get;

pub(super) const SHARDS: &[Family] = &[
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
    gauge(
        "rondo_shard_longest_turn_seconds",
        "The most CPU time of an event loop iteration that took over 1 ms, since startup",
        Each(&["shard"], |scrape, samples| {
            for shard in &scrape.status.shards {
                samples.add(&[&shard.shard.0], shard.report.counters.longest_turn.as_secs_f64());
            }
        }),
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

pub(super) const JOBS: &[Family] = &[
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

pub(super) const PROCESS: &[Family] = &[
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
            use rondo_common::version::{COMMIT, PROFILE, VERSION};
            samples.add(&[&VERSION, &COMMIT, &PROFILE], 1);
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
