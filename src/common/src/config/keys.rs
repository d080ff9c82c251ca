//! All settings with their names, defaults and bounds.
//!
//! The configuration file, the flags of `rondo serve` and `--print-config` use the same names. Flags take precedence
//! over the file.

use std::ops::RangeInclusive;

use rondo_protocol::limits::{HINT_BYTES_SHARD_MAX, SWEEP_INTERVAL};
use serde::{Deserialize, Serialize};
use toml::Value;

use super::problem::Problems;
use crate::limits::{ADMIN_PORT, CLIENT_PORT, PEER_PORT, REDIS_PORT, REST_PORT, SCRUB_SHARE_PERCENT};
use crate::logging::LogFormat;

/// All settings of a node, one field per key of the configuration file. docs/rondo.toml documents each one, with its
/// unit and the meaning of `None`.
#[derive(Deserialize, Serialize, Clone, Debug)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Keys {
    pub cluster: String,
    pub name: String,
    pub rack: String,
    pub data: Option<String>,
    pub listen: String,
    pub peer_listen: String,
    pub peer_advertise: Option<String>,
    pub admin_listen: String,
    pub http_listen: String,
    pub http_hosts: Vec<String>,
    pub redis_listen: String,
    pub redis_flush: bool,
    pub redis_multi: String,
    pub redis_cluster: bool,
    pub redis_master_names: Vec<String>,
    pub advertise: Option<String>,
    pub insecure_no_auth: bool,
    pub cluster_key_file: Option<String>,
    pub tls_cert: Option<String>,
    pub tls_key: Option<String>,
    pub shards: Option<i64>,
    pub cores: Option<Vec<i64>>,
    pub share_cores: bool,
    pub vnode_bits: Option<i64>,
    pub memory_mib: Option<i64>,
    pub memtable_mib: i64,
    pub cache_mib: Option<i64>,
    pub store_cache_mib: i64,
    pub filter_mib: Option<i64>,
    pub engine: String,
    pub disk_free_min_mib: i64,
    pub repair_mib_per_second: i64,
    pub fill_mib_per_second: i64,
    pub hint_mib: i64,
    pub sweep_interval_seconds: i64,
    pub rewind_clock: bool,
    pub connections_max: i64,
    pub unready_seconds: i64,
    pub drain_seconds: i64,
    pub scrub_interval_hours: i64,
    pub scrub_share_percent: i64,
    pub slow_request_millis: i64,
    pub log: String,
    pub log_format: LogFormat,
    pub join: Vec<String>,
    pub keyspace: Vec<KeyspaceKeys>,
}

/// A `[[keyspace]]` table.
#[derive(Deserialize, Serialize, Clone, Debug)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct KeyspaceKeys {
    pub name: String,
    pub policy: Option<String>,
    pub replicas: Option<i64>,
    pub read: Option<Value>,
    pub write: Option<Value>,
    pub quorum: Option<String>,
    pub ttl: Option<String>,
    pub ttl_max: Option<String>,
    pub compression: Option<String>,
}

impl Default for Keys {
    fn default() -> Keys {
        Keys {
            cluster: "rondo".to_owned(),
            name: "n1".to_owned(),
            rack: "default".to_owned(),
            data: None,
            listen: format!("127.0.0.1:{CLIENT_PORT}"),
            peer_listen: format!("127.0.0.1:{PEER_PORT}"),
            peer_advertise: None,
            admin_listen: format!("127.0.0.1:{ADMIN_PORT}"),
            http_listen: format!("127.0.0.1:{REST_PORT}"),
            http_hosts: Vec::new(),
            redis_listen: format!("127.0.0.1:{REDIS_PORT}"),
            redis_flush: false,
            redis_multi: "one-key".to_owned(),
            redis_cluster: false,
            redis_master_names: vec!["mymaster".to_owned()],
            advertise: None,
            insecure_no_auth: false,
            cluster_key_file: None,
            tls_cert: None,
            tls_key: None,
            shards: None,
            cores: None,
            share_cores: false,
            vnode_bits: None,
            memory_mib: None,
            memtable_mib: 32,
            cache_mib: None,
            store_cache_mib: 64,
            filter_mib: None,
            engine: "sled".to_owned(),
            disk_free_min_mib: 256,
            repair_mib_per_second: 0,
            fill_mib_per_second: 0,
            hint_mib: (HINT_BYTES_SHARD_MAX >> 20) as i64,
            sweep_interval_seconds: SWEEP_INTERVAL.as_secs() as i64,
            rewind_clock: false,
            connections_max: 10_000,
            // Enough for a load balancer that probes once a second and acts on the first failure.
            unready_seconds: 2,
            // Together with `unready_seconds`, shorter than the 30 s after which container runtimes kill the process.
            drain_seconds: 20,
            // Scrub weekly, so that corruption is found while the other replicas are still intact.
            scrub_interval_hours: 24 * 7,
            scrub_share_percent: SCRUB_SHARE_PERCENT.into(),
            slow_request_millis: 500,
            log: "info".to_owned(),
            log_format: LogFormat::Text,
            join: Vec::new(),
            keyspace: Vec::new(),
        }
    }
}

impl Keys {
    /// Reports integer settings that are out of bounds, and clamps them so that validation can continue.
    pub(super) fn check_numbers(&mut self, problems: &mut Problems) {
        let numbers: [(&str, &mut i64, RangeInclusive<i64>); _] = [
            ("memtable-mib", &mut self.memtable_mib, 1..=4096),
            ("store-cache-mib", &mut self.store_cache_mib, 8..=1 << 20),
            ("disk-free-min-mib", &mut self.disk_free_min_mib, 0..=1 << 20),
            ("repair-mib-per-second", &mut self.repair_mib_per_second, 0..=1 << 16),
            ("fill-mib-per-second", &mut self.fill_mib_per_second, 0..=1 << 20),
            ("hint-mib", &mut self.hint_mib, 0..=1 << 20),
            ("sweep-interval-seconds", &mut self.sweep_interval_seconds, 1..=7 * 86400),
            ("connections-max", &mut self.connections_max, 1..=1_000_000),
            ("unready-seconds", &mut self.unready_seconds, 0..=600),
            ("drain-seconds", &mut self.drain_seconds, 0..=600),
            ("scrub-interval-hours", &mut self.scrub_interval_hours, 0..=24 * 365),
            ("scrub-share-percent", &mut self.scrub_share_percent, 1..=100),
            ("slow-request-millis", &mut self.slow_request_millis, 0..=60_000),
        ];
        let optional = [
            ("vnode-bits", &mut self.vnode_bits, 1..=16),
            ("memory-mib", &mut self.memory_mib, 1..=1 << 26),
            ("cache-mib", &mut self.cache_mib, 0..=1 << 20),
            ("filter-mib", &mut self.filter_mib, 1..=1 << 20),
        ];
        let set = optional.into_iter().filter_map(|(key, number, bounds)| Some((key, number.as_mut()?, bounds)));
        for (key, number, bounds) in set.chain(numbers) {
            let (min, max) = bounds.into_inner();
            if !(min..=max).contains(number) {
                problems.add(
                    key,
                    format!("{key} is {number}, which is out of range"),
                    format!("choose {min} to {max}"),
                );
                *number = (*number).clamp(min, max);
            }
        }
    }
}
