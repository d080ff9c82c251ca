//! Settings that identify a node, and shape its cluster.

use std::os::unix::fs::PermissionsExt;

use super::{configure, started};
use crate::support::eavesdrop::{Heard, eavesdrop};
use crate::support::http::Http;
use crate::support::{TestCluster, eventually, http_get, http_json, metric};

/// Settings: `cluster`, `name`, `rack`, `data`, `vnode-bits`
#[test]
fn a_node_is_who_and_where_its_file_says() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let data = cluster.directory.path().join("elsewhere");
    let settings = format!("name = \"ada\"\nrack = \"east\"\ndata = {data:?}\nvnode-bits = 3\n");
    configure(&mut cluster, 0, &format!("cluster = \"shop\"\n{settings}"));
    cluster.found();
    let ring = http_json(cluster.node(0).admin, "/ring").expect("it answers");
    assert!(ring["nodes"][0]["name"] == "ada" && ring["nodes"][0]["rack"] == "east" && ring["vnodes"] == 8, "{ring}");
    assert!(data.join("admin.sock").exists());
    cluster.node(0).stop();
    configure(&mut cluster, 0, &format!("cluster = \"bank\"\n{settings}"));
    let node = cluster.node(0);
    node.launch();
    assert!(!node.wait().success());
    assert!(node.log().lines().any(|line| line.contains("shop") && line.contains("bank")), "{}", node.log());
}

/// Settings: `join`, `peer-advertise`, `advertise`
#[test]
fn nodes_and_clients_come_by_the_advertised_addresses() {
    let (mut cluster, [of_peers, of_clients]) = (TestCluster::lay_out(2, 1), [(); 2].map(|()| Heard::default()));
    let peers = [0, 1].map(|index| eavesdrop(cluster.node(index).peer, &of_peers).to_string());
    for (index, peer) in peers.iter().enumerate() {
        let clients = eavesdrop(cluster.node(index).client, &of_clients);
        let settings = format!("join = {peers:?}\npeer-advertise = {peer:?}\nadvertise = \"{clients}\"\n");
        configure(&mut cluster, index, &settings);
    }
    cluster.found();
    assert!(!of_peers.lock().expect("no panic").is_empty());
    assert!(eventually(|| {
        cluster.put("key", "marker");
        of_clients.lock().expect("no panic").windows(6).any(|bytes| bytes == b"marker")
    }));
}

/// Settings: `cluster-key-file`
#[test]
fn a_cluster_key_closes_a_new_cluster_and_encrypts_its_files() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let key = cluster.directory.path().join("cluster.key");
    std::fs::write(&key, "ab".repeat(32)).expect("written");
    std::fs::set_permissions(&key, PermissionsExt::from_mode(0o600)).expect("it is ours");
    configure(&mut cluster, 0, &format!("cluster-key-file = {key:?}\n"));
    cluster.node(0).restart();
    assert_eq!(http_get(cluster.node(0).http, "/v1/kv/default/k").expect("it answers").0, 401);
    cluster.log_in();
    cluster.put("key", "marker");
    let log = std::fs::read_dir(cluster.directory.path().join("n0/layout-0001/shard-000/wal")).expect("a log");
    let segments: Vec<_> = log.map(|file| std::fs::read(file.expect("listed").path()).expect("readable")).collect();
    assert!(!segments.is_empty() && !segments.concat().windows(6).any(|bytes| bytes == b"marker"));
}

/// Settings: `hint-mib`
#[test]
fn hints_have_the_space_that_is_set() {
    let cluster = started(1, "hint-mib = 3\n");
    assert!(eventually(|| metric(cluster.nodes()[0].admin, "rondo_hint_bound_bytes") == f64::from(3 << 20)));
}

/// Settings: `keyspace.name`, `keyspace.policy`, `keyspace.replicas`, `keyspace.read`, `keyspace.write`, `keyspace.quorum`, `keyspace.ttl`,
/// `keyspace.ttl-max`
#[test]
fn requests_follow_the_rules_of_their_keyspace() {
    let rules =
        "name = \"k\"\npolicy = \"siblings\"\nreplicas = 2\nread = \"one\"\nwrite = \"all\"\nquorum = \"strict\"\n";
    let single = "[[keyspace]]\nname = \"fast\"\nwrite = \"one\"\n";
    let cluster = started(3, &format!("[[keyspace]]\n{rules}ttl = \"1h\"\nttl-max = \"2h\"\n{single}"));
    let mut http = Http::connect(cluster.nodes()[0].http);
    let mut receipt_of = |request: &str, body: &[u8]| {
        let answer = http.ask(request, "", body);
        answer.header("rondo-receipt").unwrap_or_else(|| panic!("{answer:?}")).to_owned()
    };
    for value in [b"a", b"b"] {
        assert!(receipt_of("PUT /v1/kv/k/1", value).starts_with("answered=2/2; required=2; quorum=strict"));
    }
    assert!(receipt_of("PUT /v1/kv/fast/1", b"a").contains("/3; required=1;"));
    assert!(receipt_of("GET /v1/kv/k/1", b"").contains("/2; required=1;"));
    let found = http.ask("GET /v1/kv/k/1", "", b"");
    assert!(found.status == 300 && found.json()["expires_at"].is_number(), "{found:?}");
    assert_eq!(http.ask("PUT /v1/kv/k/2?ttl_ms=7200000", "", b"a").status, 201);
    assert_eq!(http.ask("PUT /v1/kv/k/2?ttl_ms=7200001", "", b"a").problem().1, "bad_ttl");
}

/// Settings: `keyspace.compression`
#[test]
fn a_declared_keyspace_is_compressed_from_the_start() {
    let cluster = started(1, "[[keyspace]]\nname = \"k\"\ncompression = \"zstd\"\n");
    let node = &cluster.nodes()[0];
    assert_eq!(Http::connect(node.http).ask("PUT /v1/kv/k/1", "", &b"again and ".repeat(200)).status, 201);
    assert!(node.order(&["scrub"]).status.success());
    assert!(eventually(|| 5.0 < metric(node.admin, "rondo_keyspace_compression_ratio{keyspace=\"k\"}")));
}
