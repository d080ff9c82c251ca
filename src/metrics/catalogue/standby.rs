//! The metrics of the links between a primary and its standbys.

use super::{counter, gauge};
use crate::metrics::family::Family;
use crate::metrics::family::Read::{Each, Node, Shard};

pub(super) const STANDBYS: &[Family] = &[
    gauge(
        "rondo_standby_as_of_timestamp_seconds",
        "Unix time before which the standby has every acknowledged write, by the ID of the other cluster; 0 if unknown",
        Each(&["other_cluster"], |scrape, samples| {
            for link in &scrape.site.links {
                samples.add(&[&link.cluster_id], link.as_of_unix_ms.unwrap_or(0) as f64 / 1000.0);
            }
        }),
    ),
    gauge(
        "rondo_standby_refuses_writes",
        "1 if the cluster is a standby or changes its role, else 0",
        Node(|scrape| (!scrape.site.takes_writes).into()),
    ),
    counter(
        "rondo_standby_refusals_total",
        "Requests refused because the cluster is a standby, or is about to become one",
        Shard(|s| s.report.clients.standby_refusals),
    ),
    counter("rondo_standby_objects_sent_total", "Objects sent to standbys", Shard(|s| s.stats.standby_objects_sent)),
    counter(
        "rondo_standby_sent_bytes_total",
        "Bytes sent to standbys, after compression",
        Shard(|s| s.report.clients.standby_bytes),
    ),
    counter(
        "rondo_standby_objects_copied_total",
        "Objects of the primary that a majority of their replicas here has taken",
        Shard(|s| s.stats.standby_objects_copied),
    ),
    counter(
        "rondo_standby_objects_imported_total",
        "Objects of the first copy that this node has written to data files without the log",
        Shard(|s| s.stats.standby_objects_imported),
    ),
    counter(
        "rondo_standby_objects_trimmed_total",
        "Expired objects whose values were dropped while a standby delayed the sweeps",
        Shard(|s| s.stats.standby_objects_trimmed),
    ),
];
