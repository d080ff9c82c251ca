//! A node of the last release and one of this version repair and fill each other, and deliver each other's hints.
//!
//! The cluster has just these two nodes, so that each has only the other as its source.

use std::path::PathBuf;

use rondo_client::Level;

use super::{LAST, released, sh, unpack_program};
use crate::support::account::{Account, patient};
use crate::support::{TestCluster, eventually, metric};

/// The roles that the two nodes take in turn: the one that lacks keys, and its source.
const ROLES: [(usize, usize); 2] = [(0, 1), (1, 0)];

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_last_release_and_this_version_repair_and_fill_each_other() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(2, 1);
    // A virtual node has several pages, and lies in runs and in the memtable.
    cluster.configure("vnode-bits = 1\nmemtable-mib = 2\n");
    let old = unpack_program(&folder, cluster.directory.path());
    (0..2).for_each(|node| cluster.node(node).program.clone_from(&old));
    cluster.found();
    cluster.node(1).stop();
    cluster.node(1).program = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
    cluster.node(1).restart();
    let kept = Account::open("kept", 8000, 700);
    kept.write_all(&cluster.connect(), &patient());

    for (node, source) in ROLES {
        let data = cluster.directory.path().join(format!("n{node}"));
        let snapshot = cluster.directory.path().join(format!("snapshot-{node}"));
        cluster.node(node).stop();
        sh("cp -a \"$1\" \"$2\"", &[&data, &snapshot]);
        let errors = kept.write(&cluster.connect(), 0..500, &patient().level(Level::One));
        assert!(errors.is_empty(), "{}", errors[0]);
        return_with_all_keys(&mut cluster, (node, source), &kept, "an absence");

        // No cursor is valid for a copy of the directory, so the replicas compare their keys.
        cluster.node(node).kill();
        sh("rm -r \"$1\"; mv \"$2\" \"$1\"", &[&data, &snapshot]);
        return_with_all_keys(&mut cluster, (node, source), &kept, "a snapshot");

        cluster.node(node).kill();
        cluster.node(node).lose_disk();
        return_with_all_keys(&mut cluster, (node, source), &kept, "a lost disk");

        let repaired = cluster.nodes()[node].order(&["repair"]);
        assert!(repaired.status.success(), "n{node}: {repaired:?}");
    }
    deliver_hints(&mut cluster);
}

/// Starts `node`, and checks its own copy while its source is down. No get precedes that, so read repair has no part.
fn return_with_all_keys(cluster: &mut TestCluster, (node, source): (usize, usize), kept: &Account, after: &str) {
    cluster.node(node).restart();
    cluster.wait_until_in_sync();
    cluster.node(source).kill();
    let (wrong, refused) = kept.ask_one(cluster.node(node));
    assert!(wrong.is_empty() && refused == 0, "n{node} after {after}: {refused} refused, wrong: {:?}", wrong.first());
    cluster.node(source).restart();
    cluster.wait_until_in_sync();
}

fn deliver_hints(cluster: &mut TestCluster) {
    let create = ["keyspace", "create", "single", "--replicas", "1"];
    assert!(eventually(|| cluster.nodes()[1].order(&create).status.success()));
    let (hinted, options) = (Account::open("hinted", 400, 100), patient().keyspace("single"));
    // Both nodes know the keyspace once they have stored keys in it.
    assert!(eventually(|| hinted.write(&cluster.connect(), 0..hinted.len(), &options).is_empty()));
    for (node, holder) in ROLES {
        let admin = cluster.nodes()[holder].admin;
        cluster.node(node).kill();
        // A node takes hints only once it has counted those that it holds.
        assert!(eventually(|| hinted.write(&cluster.connect(), 0..hinted.len(), &options).is_empty()));
        assert!(eventually(|| 0.0 < metric(admin, "rondo_hint_bytes")), "n{holder} has no hints");
        cluster.node(node).restart();
        assert!(eventually(|| metric(admin, "rondo_hint_bytes") == 0.0), "{}", cluster.nodes()[holder].log());
        cluster.wait_until_in_sync();
        hinted.check_all(&cluster.connect(), &options);
    }
}
