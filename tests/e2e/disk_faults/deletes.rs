//! Full disks take deletes of every policy on every port, also after a start, and their nodes stay ready.

use redis::Commands;
use rondo_client::Refusal;
use tonic::Code;

use super::volume::Volume;
use super::{came_back, made, patient_on};
use crate::support::grpc::Grpc;
use crate::support::grpc::messages::DeleteRequest;
use crate::support::http::Http;
use crate::support::redis::replies;
use crate::support::{TestCluster, TestNode, eventually, http_get};

const KEYSPACES: [&str; 3] = ["default", "carts", "db0"];
const PORTS: [&str; 3] = ["native", "rest", "grpc"];

/// A second remark would name an unreachable node.
fn await_ready_and_full(node: &TestNode) {
    let probe = || http_get(node.admin, "/health/ready");
    let is_reported =
        |(status, said): (u16, String)| status == 200 && said.contains("is full") && said.matches("; ").count() == 1;
    assert!(eventually(|| probe().is_some_and(is_reported)), "{:?}\n{}", probe(), node.log());
}

fn delete_by_grpc(node: &TestNode, keyspace: &str, key: &str) {
    let request = DeleteRequest { keyspace: keyspace.into(), key: key.to_owned().into(), ..DeleteRequest::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let ended = runtime.block_on(async { Grpc::connect(node.http).await.call("Delete", &request).await });
    assert_eq!(ended.status.code(), Code::Ok, "{keyspace}: {}", ended.status);
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_cluster_that_starts_on_full_disks_takes_deletes_of_every_policy_on_every_port() {
    let Some(volume) = made(|| Volume::create(1024, &[])) else { return };
    let mut cluster = TestCluster::lay_out(3, 1);
    cluster.configure("redis-flush = true\n[[keyspace]]\nname = \"db0\"\npolicy = \"register\"\n");
    for node in 0..3 {
        cluster.node(node).set("--data", &volume.path().join(format!("n{node}")).display().to_string());
    }
    cluster.found();
    let succeeds = |cluster: &TestCluster, words: &[&str]| {
        let output = cluster.rondo(&[words, &["--timeout", "30s"]].concat());
        assert!(output.status.success(), "{words:?}: {output:?}");
    };
    for keyspace in KEYSPACES {
        PORTS.iter().for_each(|key| succeeds(&cluster, &["put", key, "value", "--keyspace", keyspace]));
    }
    let redis = |cluster: &TestCluster, lines: &str| {
        String::from_utf8_lossy(&replies(cluster.nodes()[0].redis, lines)).replace("\r\n", " ")
    };
    let stored = redis(&cluster, "SET a 1\nSET b 2\nSET c 3\nSET d 4\nSET e 5\nSET f 6\nHSET h x 1 y 2");
    assert_eq!(stored, "+OK +OK +OK +OK +OK +OK :2 +OK ");

    (0..3).for_each(|node| cluster.node(node).stop());
    let _filler = volume.fill(30);
    (0..3).for_each(|node| cluster.node(node).launch());
    cluster.nodes().iter().for_each(await_ready_and_full);

    let node = &cluster.nodes()[0];
    for keyspace in KEYSPACES {
        succeeds(&cluster, &["delete", "native", "--keyspace", keyspace]);
        let answer = Http::connect(node.http).ask(&format!("DELETE /v1/kv/{keyspace}/rest"), "", b"");
        assert_eq!(answer.status, 204, "{keyspace}");
        delete_by_grpc(node, keyspace, "grpc");
        for key in PORTS {
            assert_eq!(cluster.rondo(&["get", key, "--keyspace", keyspace]).status.code(), Some(1), "{keyspace} {key}");
        }
    }
    for put in ["SET a 2", "SET new 1"] {
        assert!(redis(&cluster, put).starts_with("-OOM"), "{put}");
    }
    let deleted = redis(&cluster, "DEL a\nUNLINK b\nGETDEL c\nHDEL h x\nEXPIRE d 0\nMULTI\nDEL e\nEXEC");
    assert_eq!(deleted, ":1 :1 $1 3 :1 :1 +OK +QUEUED *1 :1 +OK ");
    assert_eq!(redis(&cluster, "FLUSHDB"), "+OK +OK ");
    assert_eq!(redis(&cluster, "EXISTS a b c d e f h"), ":0 +OK ");
    assert!(redis(&cluster, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").starts_with("*2"));
    cluster.nodes().iter().for_each(await_ready_and_full);
}

/// The promise of each delete writes the value again, and together these exceed the log's reserve.
#[test]
#[ignore = "second tier: needs root and loop devices"]
fn deletes_of_large_registers_free_a_disk_without_any_space() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let mut patient = patient_on(&volume, "");
    let connect = |node: &TestNode| {
        redis::Client::open(format!("redis://{}", node.redis))
            .and_then(|client| client.get_connection())
            .expect("it listens")
    };
    let keys: Vec<String> = (0..200).map(|number| format!("large-{number}")).collect();
    let mut connection = connect(patient.node());
    for key in &keys {
        connection.set::<_, _, ()>(key, vec![7u8; 900_000]).expect("stored");
    }
    // A checkpoint that ends later would free the space of the log.
    assert!(patient.node().order(&["scrub", "--share", "100"]).status.success());
    patient.survive(|| {});
    let _filler = volume.fill(0);
    patient.put_until_refused("refused", 1000, &[Refusal::DiskFull]);
    patient.survive(|| {});
    let mut connection = connect(patient.node());
    for key in &keys {
        assert_eq!(
            connection.del::<_, u32>(key).map_err(|error| error.to_string()),
            Ok(1),
            "{key}: {}",
            patient.node().log()
        );
    }
    came_back("deletes of registers", patient.put_until_taken("after"));
    patient.survive(|| {});
}
