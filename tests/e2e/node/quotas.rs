//! Quotas and suspensions on a cluster, through each protocol. The simulator checks how exactly a rate holds.

use std::time::Duration;

use rondo_client::{Operation, Options};
use rondo_protocol::wire::quota::QuotaRefusal;
use serde_json::json;
use tonic::Code;

use crate::released::{LAST, released, unpack_program};
use crate::support::account::patient;
use crate::support::grpc::messages::GetRequest;
use crate::support::grpc::{Ended, Grpc};
use crate::support::http::Http;
use crate::support::users::{User, ask, report};
use crate::support::{TestCluster, TestNode, eventually, metric};

const RONDO: &str = env!("CARGO_BIN_EXE_rondo");

fn grpc_get(node: &TestNode, user: &User) -> Ended {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
        let mut grpc = Grpc::connect(node.http).await;
        grpc.headers.insert("authorization", user.basic().parse().expect("it is ASCII"));
        grpc.call("Get", &GetRequest { keyspace: "default".to_owned(), key: "k".into(), ..GetRequest::default() }).await
    })
}

/// Repeats `attempt` until it returns something.
fn first<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let mut found = None;
    assert!(eventually(|| {
        found = attempt();
        found.is_some()
    }));
    found.expect("it was found")
}

#[test]
fn each_protocol_refuses_a_user_over_its_quota_and_says_when_to_come_back() {
    let cluster = TestCluster::start(3, 1);
    let [shop, mail] = ["shop", "mail"].map(|name| User::create(&cluster, name, &["--write", "*"]));
    let [n0, n1, n2] = cluster.nodes() else { panic!("three nodes") };
    ask(n0, &["quota", "set", "--user", "shop", "--requests", "1"]);
    let listed =
        json!([{ "name": "shop", "requests_per_second": 1, "bytes_per_second": 1 << 20, "is_suspended": false }]);
    assert_eq!(ask(n1, &["quota", "set", "--user", "shop", "--bytes", "1MiB"])["users"], listed);

    let mut http = Http::connect(n1.http);
    let refused =
        first(|| Some(shop.http(&mut http, "GET /v1/kv/default/k", b"")).filter(|answer| answer.status == 429));
    assert_eq!((refused.header("retry-after"), &refused.json()["title"]), (Some("1"), &json!("over quota")));
    let refused = first(|| Some(grpc_get(n2, &shop).status).filter(|status| status.code() == Code::ResourceExhausted));
    let delay = refused.metadata().get("grpc-retry-pushback-ms").and_then(|delay| delay.to_str().ok()?.parse().ok());
    assert!(delay.is_some_and(|millis: u64| (50..=1000).contains(&millis)), "{refused:?}");
    first(|| {
        assert!(!shop.redis(n0, "GET k\nGET k").contains("TRYAGAIN"), "Redis clients wait");
        (0.0 < metric(n0.admin, "rondo_user_delayed_total")).then_some(())
    });
    let (client, gets) = (shop.connect(&cluster), || (0..20).map(|key| Operation::get(format!("k{key}"))).collect());
    let hasty = Options::new().timeout(Duration::from_millis(500));
    let refusal = first(|| client.batch(gets(), &hasty).into_iter().find_map(|result| result.err()?.quota()));
    assert!(matches!(refusal, QuotaRefusal::Rate { .. }), "{refusal:?}");

    assert!(mail.connect(&cluster).batch(gets(), &patient()).iter().all(Result::is_ok), "other users are served");
    assert!(eventually(|| 0.0 < metric(n1.admin, "rondo_user_over_quota_total")));
    ask(n2, &["quota", "set", "--user", "shop", "--requests", "none", "--bytes", "none"]);
    assert_eq!(ask(n0, &["quota", "list"]), json!({ "users": [], "keyspaces": [] }));
    assert!(client.batch(gets(), &patient()).iter().all(Result::is_ok));
}

#[test]
fn a_suspended_user_is_refused_everywhere_also_after_a_restart_and_resumes_with_its_rights() {
    let mut cluster = TestCluster::start(1, 2);
    let ops = User::create(&cluster, "ops", &["--all-rights"]);
    let admin = cluster.nodes()[0].admin.to_string();
    assert_eq!(ops.run(RONDO, &["user", "suspend", "ops", "--admin", &admin]).status.code(), Some(3), "not itself");
    ask(&cluster.nodes()[0], &["user", "suspend", "ops"]);
    cluster.node(0).kill();
    cluster.node(0).restart();
    let (node, client) = (&cluster.nodes()[0], ops.connect(&cluster));
    assert_eq!(
        client.put("k", "v", &Options::new()).expect_err("it is refused").quota(),
        Some(QuotaRefusal::Suspended)
    );
    let answer = ops.http(&mut Http::connect(node.http), "GET /v1/kv/default/k", b"");
    assert_eq!((answer.status, &answer.json()["title"]), (403, &json!("suspended")));
    assert_eq!(grpc_get(node, &ops).status.code(), Code::PermissionDenied);
    assert!(ops.redis(node, "GET k").contains("suspended"));
    let resumed = ops.run(RONDO, &["user", "resume", "ops", "--admin", &admin]);
    assert!(String::from_utf8_lossy(&resumed.stderr).contains("suspended"), "{resumed:?}");
    let is_logged = |line: &str| line.contains("audit") && line.contains("ops") && line.contains("403");
    assert!(eventually(|| node.log().lines().any(is_logged)), "{}", node.log());
    ask(node, &["user", "resume", "ops"]);
    client.put("k", "v", &patient()).expect("the same connection is served again");
    for wrong in [&["user", "suspend", "nobody"][..], &["quota", "set", "--keyspace", "nowhere", "--size", "1GB"]] {
        assert_eq!(node.order(wrong).status.code(), Some(3), "{wrong:?}");
    }
    for wrong in
        [&["--user", "ops"][..], &["--user", "ops", "--size", "1GB"], &["--keyspace", "carts", "--requests", "5"], &[]]
    {
        assert_eq!(node.order(&[&["quota", "set"], wrong].concat()).status.code(), Some(2), "{wrong:?}");
    }
}

#[test]
fn a_full_keyspace_takes_deletes_and_then_puts_again() {
    let cluster = TestCluster::start(3, 1);
    let (client, node) = (cluster.connect(), &cluster.nodes()[1]);
    ask(node, &["quota", "set", "--keyspace", "default", "--size", "200KiB"]);
    let keys = || (0..100).map(|key| format!("k{key}"));
    // The last of these may be refused already.
    drop(client.batch(keys().map(|key| Operation::put(key, vec![7; 10_000])).collect(), &patient()));
    assert_eq!(first(|| client.put("more", "v", &Options::new()).err()?.quota()), QuotaRefusal::KeyspaceFull);
    let mut http = Http::connect(node.http);
    let refused = first(|| Some(http.ask("PUT /v1/kv/default/more", "", b"v")).filter(|answer| answer.status == 507));
    assert_eq!(refused.header("retry-after"), Some("10"));
    assert!(String::from_utf8_lossy(&node.order(&["quota", "list"]).stdout).contains("full"));
    let status = first(|| {
        drop(http.ask("PUT /v1/kv/default/more", "", b"v"));
        Some(cluster.rondo(&["status"])).filter(|status| !status.status.success())
    });
    assert!(String::from_utf8_lossy(&status.stdout).contains("has reached its quota"), "{status:?}");
    assert!(report(node, &["slow"]).to_string().contains("keyspace default has reached its quota"));
    assert!(eventually(|| node.log().contains("the keyspace has reached its quota")), "{}", node.log());
    client.put("other", "v", &patient().keyspace("carts")).expect("other keyspaces have space");
    assert!(client.batch(keys().map(Operation::delete).collect(), &patient()).iter().all(Result::is_ok));
    first(|| client.put("more", "v", &Options::new()).ok());
}

#[test]
fn a_change_of_the_replicas_does_not_count_towards_the_size() {
    let cluster = TestCluster::start(3, 2);
    let (client, node) = (cluster.connect(), &cluster.nodes()[0]);
    let size = || ask(node, &["quota", "list"])["keyspaces"][0]["bytes"].as_u64().unwrap_or(0);
    let stored = || metric(node.admin, "rondo_keyspace_keys{keyspace=\"default\"}");
    ask(node, &["quota", "set", "--keyspace", "default", "--size", "1GB"]);
    let puts = (0..1000).map(|key| Operation::put(format!("k{key}"), vec![7; 1000])).collect();
    assert!(client.batch(puts, &patient()).iter().all(Result::is_ok));
    assert!(eventually(|| 900_000 < size()));
    let mut largest = 0;
    for (replicas, keys) in [("1", 0.0..500.0), ("3", 900.0..1100.0)] {
        assert!(node.order(&["keyspace", "alter", "default", "--replicas", replicas]).status.success());
        let has_ended = eventually(|| {
            largest = largest.max(size());
            keys.contains(&stored()) && node.order(&["cluster", "status"]).status.success()
        });
        assert!(has_ended, "{} keys with {replicas} replicas", stored());
    }
    assert!(largest < 1_400_000, "1 MB has counted as {largest} bytes");
}

#[test]
fn deleted_and_expired_keys_do_not_count_towards_the_size() {
    let cluster = TestCluster::start(1, 1);
    let (client, node) = (cluster.connect(), &cluster.nodes()[0]);
    let size = || ask(node, &["quota", "list"])["keyspaces"][0]["bytes"].as_u64();
    ask(node, &["quota", "set", "--keyspace", "default", "--size", "1GB"]);
    let keys = || (0..300).map(|key| format!("k{key}"));
    let write = |operations| assert!(client.batch(operations, &patient()).iter().all(Result::is_ok));
    for is_checkpointed in [false, true] {
        write(keys().map(|key| Operation::put(key, "v")).collect());
        assert!(eventually(|| Some(3000) < size()));
        write(keys().take(150).map(Operation::delete).collect());
        write(keys().skip(150).map(|key| Operation::put(key, "v").ttl(Duration::from_secs(1))).collect());
        assert!(!is_checkpointed || node.order(&["bigkeys"]).status.success());
        assert!(eventually(|| size() == Some(0)), "{:?}", size());
    }
}

#[test]
fn a_user_is_suspended_and_limited_while_a_member_is_down() {
    let mut cluster = TestCluster::start(3, 1);
    User::create(&cluster, "shop", &["--write", "*"]);
    cluster.node(2).kill();
    for verb in ["suspend", "resume"] {
        ask(&cluster.nodes()[0], &["user", verb, "shop"]);
    }
    // After a restart the node does not know the version of the absent member.
    cluster.node(0).stop();
    cluster.node(0).launch();
    first(|| {
        cluster.nodes()[0].order(&["quota", "set", "--user", "shop", "--requests", "9"]).status.success().then_some(())
    });
}

#[test]
fn an_import_slows_down_to_the_quota_and_finishes() {
    let cluster = TestCluster::start(1, 1);
    let (node, file) = (&cluster.nodes()[0], cluster.directory.path().join("rows.jsonl"));
    let rows: String =
        (0..3000).map(|key| format!("{}\n", json!({ "key": format!("k{key}"), "value": "v" }))).collect();
    std::fs::write(&file, rows).expect("it is written");
    ask(node, &["quota", "set", "--user", "anonymous", "--requests", "700"]);
    let imported = cluster.rondo(&["import", file.to_str().expect("it is text"), "--timeout", "200ms"]);
    assert!(imported.status.success(), "{imported:?}");
    assert!(eventually(|| 0.0 < metric(node.admin, "rondo_user_over_quota_total")));
    ask(node, &["quota", "set", "--user", "anonymous", "--requests", "none"]);
    assert_eq!(cluster.rondo(&["keys", "default", "--all"]).stdout.split(|byte| *byte == b'\n').count(), 3001);
}

#[test]
fn a_backup_of_the_cluster_brings_the_quotas_back() {
    let (old, new) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    User::create(&old, "shop", &["--write", "*"]);
    old.put("k", "v");
    let (node, place) = (&old.nodes()[0], old.directory.path().join("backups").display().to_string());
    ask(node, &["quota", "set", "--user", "shop", "--requests", "70"]);
    ask(node, &["quota", "set", "--keyspace", "default", "--size", "1"]);
    ask(node, &["backup", "create", "--cluster", "--to", &place]);
    let restored = new.rondo(&["backup", "restore", &place, "latest", "--cluster"]);
    assert!(restored.status.success(), "{restored:?}");
    let quotas = ask(&new.nodes()[0], &["quota", "list"]);
    assert_eq!(
        (&quotas["users"][0]["requests_per_second"], &quotas["keyspaces"][0]["bytes_max"]),
        (&json!(70), &json!(1))
    );
    assert_eq!(new.rondo(&["get", "k"]).stdout, b"v");
    let record = report(&new.nodes()[0], &["audit"]).to_string();
    assert!(record.contains(r#"users=[\"shop\"]"#) && record.contains(r#"keyspace_quotas=[\"default\"]"#), "{record}");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn released_clients_wait_for_a_quota_and_report_a_suspension() {
    let cluster = TestCluster::start(1, 1);
    let (node, address) = (&cluster.nodes()[0], cluster.addresses().remove(0));
    let Some(folder) = released(LAST) else { return };
    let program = unpack_program(&folder, cluster.directory.path());
    let put =
        || std::process::Command::new(&program).args(["put", "k", "v", "--addr", &address]).output().expect("it runs");
    let socket = cluster.directory.path().join("n0/admin.sock").display().to_string();
    let order =
        |words: &[&str]| assert!(crate::support::rondo(&[words, &["--admin", &socket]].concat()).status.success());
    order(&["quota", "set", "--user", "anonymous", "--requests", "4"]);
    let refused = metric(node.admin, "rondo_user_over_quota_total");
    first(|| {
        let output = put();
        assert!(output.status.success() || output.status.code() == Some(3), "{output:?}");
        (output.status.success() && refused < metric(node.admin, "rondo_user_over_quota_total")).then_some(())
    });
    order(&["user", "suspend", "anonymous"]);
    assert_eq!(put().status.code(), Some(3));
    order(&["user", "resume", "anonymous"]);
}
