//! The flags of `rondo serve`. Each has the same name as a setting in the configuration file, and overrides that
//! setting.

use std::ops::Not;
use std::path::PathBuf;

use serde::Serialize;

use crate::logging::LogFormat;

/// The command-line settings. Omitted ones come from the file, and then from the defaults.
#[derive(clap::Args, Serialize, Debug, Default, Clone)]
#[serde(rename_all = "kebab-case")]
pub struct ServeFlags {
    /// Read settings from this TOML file (--print-config shows the keys); flags take precedence
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// Keep data in this directory; it is created if absent
    #[arg(long, value_name = "DIR")]
    pub data: Option<String>,
    /// The address to listen on for clients [default: 127.0.0.1:7600]
    #[arg(long, value_name = "ADDR")]
    pub listen: Option<String>,
    /// The address to listen on for other nodes [default: 127.0.0.1:7601]
    #[arg(long, value_name = "ADDR")]
    pub peer_listen: Option<String>,
    /// The address to advertise to other nodes, if they cannot reach --peer-listen
    #[arg(long, value_name = "ADDR")]
    pub peer_advertise: Option<String>,
    /// Serve /metrics, /health, /status and /ring here [default: 127.0.0.1:7602]
    #[arg(long, value_name = "ADDR")]
    pub admin_listen: Option<String>,
    /// Serve keys and values over HTTP (REST) here [default: 127.0.0.1:7603, if that is free]
    #[arg(long, value_name = "ADDR")]
    pub http_listen: Option<String>,
    /// Host names to accept in HTTP requests, besides IP addresses and localhost
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub http_hosts: Option<Vec<String>>,
    /// Listen for Redis clients here; an empty string disables it [default: 127.0.0.1:6379, if that is free]
    #[arg(long, value_name = "ADDR")]
    pub redis_listen: Option<String>,
    /// The address to advertise to clients, if they cannot reach --listen
    #[arg(long, value_name = "ADDR")]
    pub advertise: Option<String>,
    /// If the data directory is new, join the cluster of the nodes at these peer addresses; the list may include this
    /// node [default: form a single-node cluster]
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',')]
    pub join: Option<Vec<String>>,
    /// This node's name, unique in the cluster [default: n1]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// This node's availability zone [default: default]
    #[arg(long, value_name = "RACK")]
    pub rack: Option<String>,
    /// The cluster's name; nodes with a different cluster name are refused [default: rondo]
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Number of shards, one per core [default: the number of cores this process may use]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub shards: Option<i64>,
    /// The cores to pin the shards to [default: the first ones this process may use]
    #[arg(long, value_name = "CORE,…", value_delimiter = ',', allow_negative_numbers = true)]
    pub cores: Option<Vec<i64>>,
    /// The storage engine of each shard's catalogue of key names: sled, lsm, or rocksdb (only in builds with the
    /// `rocksdb` feature) [default: sled]
    #[arg(long, value_name = "ENGINE")]
    pub engine: Option<String>,
    /// How long a stopping node reports that it is not ready while it still serves, in seconds [default: 2]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true)]
    pub unready_seconds: Option<i64>,
    /// How long a stopping node waits for requests in flight, in seconds [default: 20]
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true)]
    pub drain_seconds: Option<i64>,
    /// Log levels: error, warn, info, debug, trace or off, or by area such as info,rondo_shards=debug [default: info]
    #[arg(long, value_name = "LEVELS", env = "RONDO_LOG")]
    pub log: Option<String>,
    /// The format of log lines [default: text]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
    /// Accept clients without a login from other machines too, as long as the cluster allows anonymous access
    #[arg(long)]
    #[serde(skip_serializing_if = "Not::not")]
    pub insecure_no_auth: bool,
    /// Encrypt all files with the cluster key in this file, which must be the same on every node; to create a key:
    /// openssl rand -hex 32 > FILE
    #[arg(long, value_name = "FILE", env = "RONDO_CLUSTER_KEY_FILE")]
    pub cluster_key_file: Option<String>,
    /// Print the effective settings as TOML, and exit
    #[arg(long)]
    #[serde(skip)]
    pub print_config: bool,
    /// Stop when the parent process exits; PID must be the parent's process id
    #[arg(long, value_name = "PID", hide = true)]
    #[serde(skip)]
    pub stop_with_parent: Option<u32>,
}
