//! Each self-check of the store notices a planted bug on a real node, and no key is lost.

use std::sync::Arc;

use rondo_storage::planted::StorageBug;

use super::self_checks::{TROUBLE, await_status, failed};
use crate::support::account::{Account, patient};
use crate::support::{TestCluster, eventually};

const KEYS: usize = 300;
/// The node that gets the bug.
const FAULTY: usize = 2;

/// Returns a cluster whose nodes have the keys of the account in runs. The faulty node is stopped.
fn cluster_with_runs(value_bytes: usize) -> (TestCluster, Arc<Account>) {
    let mut cluster = TestCluster::start_with(3, 1, "vnode-bits = 2\nmemtable-mib = 1\n");
    let account = Account::open("checked", KEYS, value_bytes);
    write_runs(&mut cluster, &account);
    cluster.node(FAULTY).stop();
    (cluster, account)
}

/// A scrub begins with a checkpoint.
fn write_runs(cluster: &mut TestCluster, account: &Account) {
    account.write_all(&cluster.connect(), &patient());
    cluster.wait_until_in_sync();
    cluster.nodes().iter().for_each(|node| assert!(node.order(&["scrub"]).status.success()));
}

/// Expects the trouble, and then all keys on the faulty node once it runs without its bug.
fn expect_trouble_and_repair(mut cluster: TestCluster, account: &Account, check: &str) {
    assert!(eventually(|| 0.0 < failed(cluster.node(FAULTY), check)), "{}", cluster.node(FAULTY).log());
    assert!(eventually(|| String::from_utf8_lossy(&cluster.rondo(&["status"]).stdout).contains(TROUBLE)));
    cluster.node(FAULTY).stop();
    cluster.node(FAULTY).restart();
    cluster.wait_until_in_sync();
    assert!(eventually(|| account.ask_one(cluster.node(FAULTY)) == (Vec::new(), 0)));
    await_status(cluster.node(0), 6, TROUBLE);
}

/// Returns a cluster whose faulty node has old values in its cache, and new ones in its runs.
fn cluster_with_stale_cache() -> (TestCluster, Arc<Account>) {
    let (mut cluster, account) = cluster_with_runs(20);
    cluster.node(FAULTY).restart_with(StorageBug::WriteKeepsCacheEntry);
    cluster.wait_until_in_sync();
    assert_eq!(account.ask_one(cluster.node(FAULTY)), (Vec::new(), 0));
    account.write_all(&cluster.connect(), &patient());
    // These writes push the new values out of the memtables.
    Account::open("filler", 4 * KEYS, 2000).write_all(&cluster.connect(), &patient());
    (cluster, account)
}

#[test]
fn a_merge_that_skips_a_record_is_discarded() {
    let (mut cluster, account) = cluster_with_runs(4000);
    cluster.node(FAULTY).restart_with(StorageBug::MergeSkipsRecord);
    assert!(eventually(|| {
        account.write_all(&cluster.connect(), &patient());
        0.0 < failed(cluster.node(FAULTY), "merge")
    }));
    expect_trouble_and_repair(cluster, &account, "merge");
}

#[test]
fn a_fill_that_skips_a_record_is_discarded() {
    let (mut cluster, account) = cluster_with_runs(4000);
    cluster.node(FAULTY).lose_disk();
    cluster.node(FAULTY).launch_with(StorageBug::FillSkipsRecord);
    assert!(eventually(|| cluster.node(FAULTY).log().contains("a self-check has failed")));
    expect_trouble_and_repair(cluster, &account, "fill");
}

#[test]
fn a_sampled_hit_shows_a_stale_cache() {
    let (mut cluster, account) = cluster_with_stale_cache();
    assert!(eventually(|| {
        account.ask_one(cluster.node(FAULTY));
        0.0 < failed(cluster.node(FAULTY), "cache")
    }));
    expect_trouble_and_repair(cluster, &account, "cache");
}

#[test]
fn a_scrub_shows_a_stale_cache() {
    let (mut cluster, account) = cluster_with_stale_cache();
    cluster.node(FAULTY).order(&["scrub"]);
    expect_trouble_and_repair(cluster, &account, "cache");
}

#[test]
fn a_start_notices_runs_out_of_order() {
    let (mut cluster, account) = cluster_with_runs(20);
    cluster.node(FAULTY).restart();
    write_runs(&mut cluster, &Account::open("newer", KEYS, 20));
    cluster.node(FAULTY).stop();
    cluster.node(FAULTY).restart_with(StorageBug::RunsOpenedOutOfOrder);
    expect_trouble_and_repair(cluster, &account, "run-order");
}
