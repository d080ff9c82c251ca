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
use rondo_shards::Processors;
use rondo_shards::{
    CacheSizing, CertificateFiles, Engine, MemoryBound, MemorySettings, NodeConfig, RedisPort, RedisRules,
    ServerCertificate, UnknownEngine,
};
use rondo_storage::{ClusterKeys, Identity};

use super::flags::ServeFlags;
use super::keys::Keys;
use super::keys::KeyspaceKeys;
use super::keyspaces::{resolve_compressed, resolve_keyspaces};
use super::names::{ADDRESS_FORM, ListenAt, check_address, check_name, is_host_name, look_up_listener};
use super::problem::Problems;
use super::{ScrubSchedule, Settings};
use crate::limits::{JOIN_MAX, REDIS_PORT, SHARDS_ON_SHARED_CORES_MAX};
use crate::logging;
use crate::text::counted;

/// The resources of the machine that the process may use.
#[derive(Clone, Debug)]
pub struct Machine {
    pub cores: Processors,
    /// The number of cores that the CPU quota allows, if there is a quota.
    pub quota: Option<usize>,
    /// Bytes of memory, if the system reports them.
    pub memory: Option<u64>,
}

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
        let remedy = "choose in-order, or one-key to refuse transactions that are not atomic";
        problems.add("redis-multi", format!("invalid `redis-multi` value {said:?}"), remedy);
    }
    RedisRules { may_flush: keys.redis_flush, has_atomic_multi: said == "one-key", is_cluster: keys.redis_cluster }
}

/// Checks and resolves the listen address of the setting `key`.
fn resolve_listener(key: &str, said: &str, problems: &mut Problems) -> ListenAt {
    let nowhere = ListenAt { first: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), beside: Vec::new() };
    if problems.take(key, check_address(said)).is_none() {
        return nowhere;
    }
    look_up_listener(said).unwrap_or_else(|| {
        let what = format!("the host name in {said:?} does not resolve");
        problems.add_transient(key, what, format!("correct the name, or {ADDRESS_FORM}"));
        nowhere
    })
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

/// Determines the number of shards, and the cores that they are pinned to.
fn resolve_shards(keys: &Keys, machine: &Machine, problems: &mut Problems) -> (NonZeroU16, Vec<usize>) {
    let usable = machine.cores.numbers();
    let mut cores = Vec::new();
    for &core in keys.cores.iter().flatten() {
        match usize::try_from(core).ok().filter(|core| usable.contains(core)) {
            Some(core) if keys.share_cores || !cores.contains(&core) => cores.push(core),
            Some(core) => problems.add("cores", format!("core {core} is listed twice"), "list each core once"),
            None => {
                let what = format!("this process may not use core {core}");
                problems.add("cores", what, format!("choose from {usable:?}"));
            }
        }
    }
    let mut default = cores.len();
    if cores.is_empty() {
        cores = usable.clone();
        // Limit the default shard count to the CPU quota. With more shards, the kernel would repeatedly throttle the
        // process and stall requests.
        default = machine.quota.unwrap_or(usize::MAX).min(cores.len());
    }
    let most = if keys.share_cores { cores.len().max(SHARDS_ON_SHARED_CORES_MAX) } else { cores.len() };
    let wanted = keys.shards.unwrap_or(default as i64);
    if !(1..=most as i64).contains(&wanted) {
        let what = format!("cannot run {wanted} shards: this process may use {}", counted(cores.len(), "core"));
        problems.add("shards", what, format!("choose 1 to {most}, or give the process more cores"));
    }
    let count = wanted.clamp(1, most.min(usize::from(u16::MAX)) as i64) as u16;
    let cores = cores.into_iter().cycle().take(count.into()).collect();
    (NonZeroU16::new(count).expect("clamped to at least 1"), cores)
}

/// Checks that no two listeners share an address. Also checks that non-loopback addresses are used only with a cluster
/// key or `--insecure-no-auth`.
fn check_listeners(keys: &Keys, places: &[(&str, &ListenAt)], problems: &mut Problems) {
    let has_cluster_key = keys.cluster_key_file.as_ref().is_some_and(|file| !file.is_empty());
    for (index, (key, ListenAt { first: address, .. })) in places.iter().enumerate() {
        // Checking the first address is enough, because a listener's other addresses are always loopback.
        if !address.ip().is_loopback() && !keys.insecure_no_auth && !has_cluster_key {
            let what = format!("{address} is reachable from other machines, and no cluster-key-file is set");
            problems.add(
                key,
                what,
                "pass --cluster-key-file FILE, or listen on 127.0.0.1, or pass --insecure-no-auth, which lets anyone \
                 read and write everything",
            );
        }
        if address.port() != 0 && places[..index].iter().any(|(_, place)| place.first == *address) {
            let what = format!("{address} is used for two purposes: two listeners cannot share one address");
            problems.add(key, what, "use a separate port for clients, peers, admin, HTTP and Redis");
        }
    }
}

/// Checks the addresses in `join`. They may include this node, so that all nodes can share one list.
fn check_join(keys: &Keys, problems: &mut Problems) {
    for (index, address) in keys.join.iter().enumerate() {
        problems.take(&format!("join.{index}"), check_address(address));
    }
    if JOIN_MAX < keys.join.len() {
        let what = format!("`join` lists too many nodes ({})", keys.join.len());
        problems.add("join", what, format!("list at most {JOIN_MAX} addresses: one reachable node is enough"));
    }
}

/// Checks that the advertised addresses are ones that clients and peers can connect to.
fn check_advertised(keys: &Keys, listen: SocketAddr, peer_listen: SocketAddr, problems: &mut Problems) {
    for (who, key, said, listen_key, listen) in [
        ("clients", "advertise", &keys.advertise, "listen", listen),
        ("other nodes", "peer-advertise", &keys.peer_advertise, "peer-listen", peer_listen),
    ] {
        let (at, told) = match said {
            Some(said) => (key, problems.take(key, check_address(said)).and_then(|()| said.parse().ok())),
            None => (listen_key, Some(listen)),
        };
        if let Some(told) = told.filter(|told: &SocketAddr| told.ip().is_unspecified()) {
            let what = format!("{who} would be told to connect to {told}, which is not an address that they can reach");
            problems.add(
                at,
                what,
                format!("pass --{key} ADDR:PORT with an address of this machine that {who} can reach"),
            );
        }
    }
}

fn check_http_hosts(keys: &Keys, problems: &mut Problems) {
    for name in keys.http_hosts.iter().filter(|name| !is_host_name(name)) {
        let remedy = "use host names without a port; IP addresses and localhost are always accepted";
        problems.add("http-hosts", format!("{name:?} is not a valid host name"), remedy);
    }
}

/// Divides the node's memory among its caches and filters. On a machine with little memory, also reduces the default
/// number of shards, unless the user has configured shards or memory. That number decides whether they are pinned.
fn resolve_memory(node: &mut NodeConfig, keys: &Keys, machine: &Machine) {
    let settings = [keys.memory_mib, keys.cache_mib, keys.filter_mib].map(|mib| Some((mib? as usize) << 20));
    if let (Some(memory), [None, None, None], None, None) = (machine.memory, settings, keys.shards, &keys.cores) {
        node.fit_shards(memory, Identity::read(&node.data).ok().map(|identity| identity.shards));
    }
    if keys.cores.as_ref().is_none_or(Vec::is_empty) && machine.cores.is_share(node.shards.get().into()) {
        node.cores.clear();
    }
    let [total, cache, filter] = settings;
    node.divide_memory(MemorySettings { total, cache, filter }, machine.memory);
}

/// Checks that the node's maximum memory use fits within `memory-mib` and within the machine's memory.
fn check_memory(node: &NodeConfig, memory: Option<u64>, keys: &Keys, problems: &mut Problems) {
    let bound = MemoryBound::of(node);
    if let Some(allowed) = keys.memory_mib.filter(|mib| (*mib as u64) << 20 < bound.total()) {
        let what = format!(
            "memory-mib is {allowed}, but with these settings the node may use {bound} (for {})",
            counted(node.shards, "shard")
        );
        problems.add(
            "memory-mib",
            what,
            "raise `memory-mib`, or lower `shards` or the other settings that end in -mib",
        );
    }
    let Some(memory) = memory.filter(|memory| *memory < MemoryBound::required(node)) else { return };
    let (has, shards) = (memory >> 20, counted(node.shards, "shard"));
    let what = format!("the node may use {bound} (for {shards}), but this machine or control group has {has} MiB");
    // Report the error against the largest memory setting.
    let shares = [
        (keys.memtable_mib, "memtable-mib"),
        (keys.store_cache_mib, "store-cache-mib"),
        (keys.filter_mib.unwrap_or_default(), "filter-mib"),
        (keys.cache_mib.unwrap_or_default(), "cache-mib"),
        (keys.memory_mib.unwrap_or_default(), "memory-mib"),
    ];
    let largest = shares.into_iter().max_by_key(|&(mib, _)| mib).map_or("cache-mib", |(_, key)| key);
    problems.add(
        largest,
        what,
        "lower `cache-mib`, `store-cache-mib`, `memtable-mib`, `filter-mib` (each is per shard), `memory-mib` or \
         `shards`, or add memory",
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cpu_quota_counts_unless_shards_or_cores_are_named() {
        let machine = Machine { cores: Processors::uniform(0..4), quota: Some(2), memory: None };
        let shards = |text: &str| {
            let text = format!("data = \"d\"\n{text}");
            let settings = resolve(&ServeFlags::default(), "rondo.toml".into(), text, &machine).expect("is valid");
            (settings.node.shards.get(), settings.node.cores)
        };
        assert_eq!(shards(""), (2, Vec::new()), "another node may have the rest of the machine");
        assert_eq!(shards("cores = [0]\n"), (1, vec![0]));
        assert_eq!(shards("shards = 3\n"), (3, vec![0, 1, 2]));
        assert_eq!(shards("cores = [1, 2, 3]\n"), (3, vec![1, 2, 3]));
    }

    #[test]
    fn shards_share_cores_only_if_that_is_allowed() {
        let machine = Machine { cores: Processors::uniform([2, 3]), quota: None, memory: None };
        let cores = |text: &str| {
            let text = format!("data = \"d\"\n{text}");
            resolve(&ServeFlags::default(), "rondo.toml".into(), text, &machine).ok().map(|all| all.node.cores)
        };
        for (text, shared) in [("shards = 5\n", vec![2, 3, 2, 3, 2]), ("cores = [3, 3, 2]\n", vec![3, 3, 2])] {
            assert_eq!((cores(text), cores(&format!("{text}share-cores = true\n"))), (None, Some(shared)));
        }
        assert_eq!(cores("share-cores = true\n"), Some(vec![2, 3]));
        assert_eq!(cores("share-cores = true\nshards = 65\n"), None);
    }

    /// Cache, filters and bound in MiB of a node of `shards` shards, on a machine with `machine_mib`.
    fn memory(shards: usize, machine_mib: u64, text: &str) -> Option<(usize, CacheSizing, usize, u64)> {
        let machine = Machine { cores: Processors::uniform(0..shards), quota: None, memory: Some(machine_mib << 20) };
        let text = format!("data = \"d\"\n{text}");
        let node = resolve(&ServeFlags::default(), "rondo.toml".into(), text, &machine).ok()?.node;
        let bound = MemoryBound::of(&node).total().div_ceil(1 << 20);
        Some((node.cache_bytes >> 20, node.cache_sizing, node.filter_bytes >> 20, bound))
    }

    #[test]
    fn without_settings_a_node_takes_half_of_its_machine() {
        let (cache, sizing, filter, bound) = memory(16, 64 << 10, "join = [\"a:1\"]").expect("it fits");
        assert_eq!((sizing, bound, filter / cache), (CacheSizing::Yielding, 32 << 10, 7));
        assert!(125_000_000 * 5 < filter << 20, "{filter} MiB do not hold the filters of 125 million keys");
    }

    #[test]
    fn a_small_machine_gives_more_than_half_and_a_tiny_one_what_it_has() {
        let (cache, _, filter, bound) = memory(1, 1024, "").expect("it fits");
        assert!((cache, filter) == (16, 112) && bound < 768, "{cache}, {filter}, {bound}");
        let (cache, _, filter, tiny_bound) = memory(1, bound - 64, "").expect("it fits");
        assert!(cache + filter <= 65 && tiny_bound == bound - 64, "{cache}, {filter}, {tiny_bound}");
        assert_eq!(memory(1, 256, ""), None);
    }

    #[test]
    fn explicit_settings_win() {
        let of = |text| memory(1, 16 << 10, text).expect("it fits");
        assert!(matches!(of("cache-mib = 100\nfilter-mib = 50"), (100, CacheSizing::Fixed, 50, _)));
        assert!(matches!(of("cache-mib = 100"), (100, CacheSizing::Fixed, _, 8192)));
        assert!(matches!(of("cache-mib = 12000"), (12000, CacheSizing::Fixed, 64, _)));
        assert!(matches!(of("filter-mib = 50"), (_, CacheSizing::Yielding, 50, 8192)));
        assert!(matches!(of("memory-mib = 14000"), (_, CacheSizing::Borrowing, _, 14000)));
        for refused in ["memory-mib = 100", "memory-mib = 20000", "memory-mib = 2000\ncache-mib = 2000"] {
            assert_eq!(memory(1, 16 << 10, refused), None, "{refused}");
        }
    }

    #[test]
    fn the_smallest_machines_of_version_0_1_0_still_suffice() {
        for settings in ["", "cache-mib = 64\nfilter-mib = 64"] {
            assert!(memory(1, 571, settings).is_some(), "{settings:?}");
            assert!(memory(16, 9660, &format!("shards = 16\njoin = [\"a:1\"]\n{settings}")).is_some(), "{settings:?}");
        }
    }

    #[test]
    fn a_small_machine_gets_fewer_shards_unless_its_data_directory_can_stay() {
        let settings = |machine_mib: u64, text: &str| {
            let machine = Machine { cores: Processors::uniform(0..4), quota: None, memory: Some(machine_mib << 20) };
            resolve(&ServeFlags::default(), "rondo.toml".into(), format!("data = \"d\"\n{text}"), &machine)
        };
        let shards = |machine_mib, text| settings(machine_mib, text).ok().map(|settings| settings.node.shards.get());
        assert_eq!([shards(1024, ""), shards(2100, ""), shards(4096, "")], [Some(1), Some(3), Some(4)]);
        assert_eq!(shards(1024, "shards = 4"), None);
        let mut node = settings(4096, "").expect("it fits").node;
        node.fit_shards(2100 << 20, Some(4));
        assert_eq!(node.shards.get(), 4);
    }
}
