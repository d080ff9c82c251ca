//! The catalogue of all metrics: the name, meaning and source of each.
//!
//! To add a metric family, add an entry to the matching area and regenerate the documentation with `cargo run --
//! metrics > docs/metrics.md`. Names have the form `rondo_<area>_<what>_<unit>[_total]`, in base units. Label values
//! come from fixed lists and from the configuration, never from clients.

mod clients;
mod cluster;
mod node;
mod standby;
mod storage;

use super::family::{Family, Kind, Read};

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
    ("Client requests", clients::REQUESTS),
    ("Connections", clients::CONNECTIONS),
    ("Shards", node::SHARDS),
    ("Peers", cluster::PEERS),
    ("Replicas and repair", cluster::REPAIR),
    ("Standbys", standby::STANDBYS),
    ("Write-ahead log", storage::LOG),
    ("Memtables, cache and filters", storage::MEMORY),
    ("Sorted store", storage::STORE),
    ("Keyspaces and their catalogue", storage::KEYSPACES),
    ("Disk", storage::DISK),
    ("Backups and scrubs", node::JOBS),
    ("Node and process", node::PROCESS),
];
