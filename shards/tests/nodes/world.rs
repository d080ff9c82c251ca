//! Sets up nodes for the tests.

use core::num::NonZeroU16;
use core::time::Duration;
use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use rondo_protocol::access::{Access, PasswordHash, Rights, User};
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::topology::TopologyChange;
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_shards::{Node, NodeConfig, ServerCertificate};
use rondo_storage::ClusterKeys;
use tempfile::{TempDir, tempdir};

/// A timeout far above the duration of any test step, so that only a hang reaches it.
pub(crate) const LONG: Duration = Duration::from_secs(60);

/// Waits until `condition` returns a value.
pub(crate) fn eventually<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(start.elapsed() < LONG, "waited in vain: {what}");
        std::thread::yield_now();
    }
}

pub(crate) fn any_port() -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, 0))
}

/// A free address. Its IP address is that of this process alone, so no connection of another test takes the port before
/// the node does.
pub(crate) fn free_address() -> SocketAddr {
    let own = Ipv4Addr::from_bits(Ipv4Addr::new(127, 128, 0, 0).to_bits() | std::process::id() & 0x7f_ffff);
    let probe = TcpListener::bind((own, 0)).expect("loopback has free ports");
    probe.local_addr().expect("a bound socket has an address")
}

/// The configuration of node `name`: its own rack, the directory `data`, the peer address `address`, and the seed nodes
/// `join`.
pub(crate) fn config(name: &str, address: SocketAddr, join: &[SocketAddr], data: &Path, shards: u16) -> NodeConfig {
    let copies = join.len().max(1).try_into().expect("few nodes");
    NodeConfig {
        compressed: Vec::new(),
        program: "test",
        name: name.to_owned(),
        rack: format!("rack-{name}"),
        data: data.join(name),
        listen: any_port(),
        peer_listen: address,
        listen_beside: Vec::new(),
        peer_listen_beside: Vec::new(),
        redis: None,
        peer_addr: None,
        advertise: None,
        admin_listen: None,
        cluster: "test".to_owned(),
        join: join.iter().map(SocketAddr::to_string).collect(),
        vnode_bits: VNodeBits::new(6).expect("a size"),
        may_raise_vnode_bits: false,
        keyspaces: vec![Keyspace::new("default", copies, ConflictPolicy::Lww)],
        shards: NonZeroU16::new(shards).expect("at least one shard"),
        cores: Vec::new(),
        memtable_bytes: 8 << 20,
        cache_bytes: 8 << 20,
        cache_sizing: rondo_shards::CacheSizing::Fixed,
        store_cache_bytes: 8 << 20,
        filter_bytes: 8 << 20,
        engine: rondo_shards::Engine::default(),
        disk_free_min_bytes: 256 << 20,
        repair: Default::default(),
        rewinds_clock: false,
        connections_max: 100,
        is_open: false,
        anonymous_clients: Arc::default(),
        certificate: Arc::new(ServerCertificate::new([]).expect("a certificate")),
        cluster_keys: None,
        slow_after: Duration::from_secs(1),
    }
}

/// A cluster key: this digit, 64 times.
pub(crate) fn cluster_key(data: &Path, digit: char) -> ClusterKeys {
    let file = data.join(format!("{digit}.key"));
    fs::write(&file, digit.to_string().repeat(64)).expect("written");
    fs::set_permissions(&file, Permissions::from_mode(0o600)).expect("changed");
    ClusterKeys::read(&file).expect("a key")
}

/// Replaces the users, and disables anonymous access. Each user's password is the user name.
pub(crate) fn close_to(node: &Node, users: &[(&str, Rights)]) {
    let known = node.topology().expect("it runs").access;
    let mut wanted = Access { allows_anonymous: false, users: Vec::new(), ..known.clone() };
    for (name, rights) in users {
        let password = PasswordHash::of(name.as_bytes());
        wanted.set(User { name: (*name).to_owned(), password, rights: rights.clone() });
    }
    let decided = node.change(TopologyChange::SetAccess { known, wanted: wanted.clone(), keys: Vec::new() });
    assert!(matches!(decided, Some(Ok(_))), "{decided:?}");
    eventually("the node knows its users", || (*node.view().access == wanted).then_some(()));
}

/// Starts a node that is a cluster of its own, in a directory of its own.
pub(crate) fn start_alone(shards: u16) -> (TempDir, Node) {
    let data = tempdir().expect("a temporary directory");
    let node = start_in(data.path(), shards);
    (data, node)
}

/// Starts a node that is a cluster of its own in `data`.
pub(crate) fn start_in(data: &Path, shards: u16) -> Node {
    Node::start(config("a", free_address(), &[], data, shards)).expect("it starts")
}
