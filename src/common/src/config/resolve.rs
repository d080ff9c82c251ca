//! Turns settings into the configuration of a node. Validates each setting on its own, against the other settings, and
//! against the machine.
//!
//! After finding a problem, validation continues with a harmless substitute value, so that all problems are reported
//! together.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::{NonZeroU16, NonZeroU64};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rondo_command_line::expand_home;
use rondo_protocol::limits::NODE_FILL_BYTES_A_SECOND;
use rondo_protocol::repair::RepairLimits;
use rondo_protocol::ring::VNodeBits;
use rondo_shards::{
    CacheSizing, CertificateFiles, Engine, NodeConfig, RedisPort, RedisRules, ServerCertificate, UnknownEngine,
};
use rondo_storage::ClusterKeys;

use super::addresses::{check_advertised, check_http_hosts, check_join, check_listeners, resolve_listener};
use super::flags::ServeFlags;
use super::keys::{Keys, KeyspaceKeys};
use super::keyspaces::{resolve_compressed, resolve_keyspaces};
use super::machine::{Machine, check_memory, resolve_memory, resolve_shards};
use super::names::{ListenAt, check_name, is_host_name};
use super::problem::Problems;
use super::{ScrubSchedule, Settings};
use crate::limits::REDIS_PORT;
use crate::logging;

/// Merges `flags` with the `text` of `file`, and validates the result.
pub fn resolve(flags: &ServeFlags, file: PathBuf, text: String, machine: &Machine) -> Result<Settings, Problems> {
    let mut problems = Problems::none_in(flags, file, text);
    let Some(mut keys) = problems.merge() else { return Err(problems) };
    keys.check_numbers(&mut problems);
    problems.take("cluster", check_name("cluster name", &keys.cluster));
    problems.take("name", check_name("node name", &keys.name));
    problems.take("rack", check_name("rack", &keys.rack));
    let mut look_up = |key, said: &str| resolve_listener(key, said, &mut problems);
    let (clients, peers) = (look_up("listen", &keys.listen), look_up("peer-listen", &keys.peer_listen));
    let (admin, http) = (look_up("admin-listen", &keys.admin_listen), look_up("http-listen", &keys.http_listen));
    let redis = (!keys.redis_listen.is_empty()).then(|| look_up("redis-listen", &keys.redis_listen));
    let rules = resolve_redis_rules(&keys, &mut problems);
    let (listen, peer_listen) = (clients.first, peers.first);
    check_join(&keys, &mut problems);
    let places = [("listen", &clients), ("peer-listen", &peers), ("admin-listen", &admin), ("http-listen", &http)];
    let places: Vec<_> = places.into_iter().chain(redis.iter().map(|redis| ("redis-listen", redis))).collect();
    check_listeners(&keys, &places, &mut problems);
    check_advertised(&keys, listen, peer_listen, &mut problems);
    check_http_hosts(&keys, &mut problems);
    if let Err(what) = logging::parse(&keys.log) {
        problems.add("log", what, logging::remedy());
    }
    let (shards, cores) = resolve_shards(&keys, machine, &mut problems);
    let cluster_keys = resolve_cluster_keys(&keys, &mut problems);
    let mib = |mib: i64| (mib as usize) << 20;
    let mut node = NodeConfig {
        program: crate::version::WITH_COMMIT,
        name: keys.name.clone(),
        rack: keys.rack.clone(),
        data: resolve_data(&keys, &mut problems),
        listen,
        peer_listen,
        listen_beside: clients.beside,
        peer_listen_beside: peers.beside,
        redis: redis.map(|ListenAt { first, beside }| RedisPort {
            listen: first,
            beside,
            is_optional: first == SocketAddr::from((Ipv4Addr::LOCALHOST, REDIS_PORT)),
            rules,
            master_names: keys.redis_master_names.clone(),
        }),
        peer_addr: keys.peer_advertise.clone(),
        advertise: keys.advertise.clone(),
        admin_listen: None,
        cluster: keys.cluster.clone(),
        keyspaces: resolve_keyspaces(&keys.keyspace, &mut problems),
        compressed: resolve_compressed(&keys.keyspace, &mut problems),
        join: keys.join.clone(),
        vnode_bits: keys.vnode_bits.and_then(|bits| VNodeBits::new(bits as u8)).unwrap_or(VNodeBits::DEFAULT),
        may_raise_vnode_bits: keys.vnode_bits.is_none(),
        shards,
        cores,
        memtable_bytes: mib(keys.memtable_mib),
        // The next three fields are placeholders; `resolve_memory` sets them later.
        cache_bytes: 0,
        cache_sizing: CacheSizing::Fixed,
        filter_bytes: 0,
        store_cache_bytes: mib(keys.store_cache_mib),
        engine: keys.engine.parse().unwrap_or_else(|error: UnknownEngine| {
            problems.add("engine", error, "omit `engine` to use sled, or set it to \"lsm\"");
            Engine::default()
        }),
        disk_free_min_bytes: mib(keys.disk_free_min_mib) as u64,
        repair: RepairLimits {
            repair_bytes_a_second: NonZeroU64::new(mib(keys.repair_mib_per_second) as u64).unwrap_or(NonZeroU64::MAX),
            fill_bytes_a_second: fill_rate(&keys, shards),
            hint_bytes_max: mib(keys.hint_mib) as u64,
            sweep_interval: Duration::from_secs(keys.sweep_interval_seconds as u64),
            ..RepairLimits::default()
        },
        rewinds_clock: keys.rewind_clock,
        connections_max: keys.connections_max as usize,
        is_open: keys.insecure_no_auth,
        anonymous_clients: Arc::default(),
        certificate: resolve_certificate(&keys, &mut problems),
        cluster_keys,
        slow_after: match keys.slow_request_millis {
            0 => Duration::MAX,
            millis => Duration::from_millis(millis as u64),
        },
    };
    resolve_memory(&mut node, &keys, machine);
    check_memory(&node, machine.memory, &keys, &mut problems);
    problems.none_or(Settings {
        unready_period: Duration::from_secs(keys.unready_seconds as u64),
        drain_limit: Duration::from_secs(keys.drain_seconds as u64),
        scrub: ScrubSchedule {
            interval: Duration::from_secs(3600 * keys.scrub_interval_hours as u64),
            share_percent: keys.scrub_share_percent as u8,
        },
        keys: in_force(keys, &node),
        node,
        admin,
        http,
    })
}

/// Returns the rate limit for fills, in bytes per second per shard. If no fill rate is configured but a repair rate is,
/// the repair rate is used.
fn fill_rate(keys: &Keys, shards: NonZeroU16) -> NonZeroU64 {
    /// The least default rate of a shard. As a repair rate it does not apply to fills, because many configuration files
    /// state it without meaning to limit them.
    const USUAL: u64 = 32 << 20;
    let (repair, shards) = (keys.repair_mib_per_second.unsigned_abs() << 20, u64::from(shards.get()));
    let rate = match keys.fill_mib_per_second.unsigned_abs() << 20 {
        0 if repair != 0 && repair != USUAL => repair,
        0 => USUAL.max(NODE_FILL_BYTES_A_SECOND.get() / shards),
        of_node => of_node / shards,
    };
    NonZeroU64::new(rate).unwrap_or(NonZeroU64::MIN)
}

/// Returns the effective settings: `keys`, with the automatically chosen values filled in for settings that the user
/// omitted.
fn in_force(keys: Keys, node: &NodeConfig) -> Keys {
    Keys {
        data: Some(node.data.display().to_string()),
        shards: Some(node.shards.get().into()),
        cores: Some(node.cores.iter().map(|&core| core as i64).collect()),
        keyspace: node.keyspaces.iter().map(|one| KeyspaceKeys::of(one, node.compressed.contains(&one.name))).collect(),
        ..keys
    }
}

fn resolve_redis_rules(keys: &Keys, problems: &mut Problems) -> RedisRules {
    let said = keys.redis_multi.as_str();
    if !["in-order", "one-key"].contains(&said) {
        let remedy = "choose one-key, or in-order to allow transactions, MSET and RENAME that are not atomic";
        problems.add("redis-multi", format!("invalid `redis-multi` value {said:?}"), remedy);
    }
    RedisRules { may_flush: keys.redis_flush, allows_non_atomic: said == "in-order", is_cluster: keys.redis_cluster }
}

/// Returns the TLS certificate presented to clients: from the `tls-cert` and `tls-key` files if they are set, and
/// otherwise one that the node issues.
fn resolve_certificate(keys: &Keys, problems: &mut Problems) -> Arc<ServerCertificate> {
    let certificate = ServerCertificate::new(own_hosts(keys)).expect("host names were checked");
    let path = |said: &Option<String>| {
        let said = said.as_ref().filter(|said| !said.is_empty())?;
        Some(expand_home(Path::new(said)).unwrap_or_else(|_| PathBuf::from(said)))
    };
    match (path(&keys.tls_cert), path(&keys.tls_key)) {
        (Some(chain), Some(key)) => {
            if let Err(error) = certificate.use_files(CertificateFiles { certificate: chain, key }) {
                problems.add(
                    "tls-cert",
                    error,
                    "set `tls-cert` to a certificate with its chain, and `tls-key` to its private key",
                );
            }
        }
        (None, None) => {}
        (named, _) => {
            let (key, other) = if named.is_some() { ("tls-cert", "tls-key") } else { ("tls-key", "tls-cert") };
            problems.add(
                key,
                format!("{key} is set, and {other} is not"),
                "set both `tls-cert` and `tls-key`, or neither",
            );
        }
    }
    Arc::new(certificate)
}

/// The names and addresses by which clients reach this node, as far as they are known at startup.
fn own_hosts(keys: &Keys) -> BTreeSet<String> {
    let said = keys.advertise.iter().chain([&keys.listen]);
    let said = said.filter_map(|address| Some(address.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned()));
    let own = [rustix::system::uname().nodename().to_string_lossy().into_owned(), "localhost".to_owned()];
    let hosts = said.chain(own).chain(keys.http_hosts.iter().cloned());
    hosts.filter(|host| host.parse::<IpAddr>().is_ok_and(|host| !host.is_unspecified()) || is_host_name(host)).collect()
}

fn resolve_data(keys: &Keys, problems: &mut Problems) -> PathBuf {
    let said = PathBuf::from(keys.data.as_deref().unwrap_or_default());
    let data = expand_home(&said).unwrap_or_else(|why| {
        problems.add("data", format!("{} cannot be used as the data directory", said.display()), why);
        said
    });
    if keys.data.is_none() {
        problems.add("data", "no data directory is set", "pass --data DIR, or set data = \"DIR\" in the file");
    } else if data.as_os_str().is_empty() {
        problems.add(
            "data",
            "the path of the data directory is empty",
            "specify a directory; it is created if it is absent",
        );
    } else if data.exists() && !data.is_dir() {
        let what = format!("{} is not a directory", data.display());
        problems.add("data", what, "specify a directory, or remove the file");
    }
    data
}

fn resolve_cluster_keys(keys: &Keys, problems: &mut Problems) -> Option<ClusterKeys> {
    let said = keys.cluster_key_file.as_ref().filter(|said| !said.is_empty())?;
    let path = expand_home(Path::new(said)).unwrap_or_else(|_| PathBuf::from(said));
    let read = ClusterKeys::read(&path);
    read.map_err(|error| {
        let remedy = "specify the file with the cluster key of the other nodes";
        problems.add("cluster-key-file", error, remedy);
    })
    .ok()
}
