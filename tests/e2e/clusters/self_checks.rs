//! Nodes with a planted bug notice it, repair their data, and tell the operator.

use std::sync::Arc;

use rondo_protocol::planted::Planted;

use crate::support::account::{Account, Load, patient};
use crate::support::{TestCluster, TestNode, eventually, metric, rondo};

pub const TROUBLE: &str = "A self-check has failed on n";
const KEYS: usize = 600;

fn repair(node: &TestNode) -> Option<i32> {
    node.order(&["repair"]).status.code()
}

pub fn failed(node: &TestNode, check: &str) -> f64 {
    metric(node.admin, &format!("rondo_self_checks_failed_total{{check=\"{check}\"}}"))
}

/// Waits until `rondo status` exits with `code`, and its output begins with `text`.
pub fn await_status(node: &TestNode, code: i32, text: &str) {
    let status = || rondo(&["status", "--addr", &node.client.to_string()]);
    let is_shown = eventually(|| {
        let output = status();
        output.status.code() == Some(code) && output.stdout.starts_with(text.as_bytes())
    });
    assert!(is_shown, "{:?}", status());
}

/// Restarts a node with a bug that leaves its cached digests stale, and writes keys behind them.
pub fn outdate_digests(cluster: &mut TestCluster, node: usize) {
    cluster.node(node).stop();
    cluster.node(node).restart_with(Planted::WriteKeepsLeaf);
    cluster.wait_until_in_sync();
    assert_eq!(repair(cluster.node(node)), Some(0));
    Account::open("unseen", 20, 20).write_all(&cluster.connect(), &patient());
}

/// Returns a cluster whose last node lacks the keys of the account, although its cursors cover them. The other nodes
/// have these keys only on disk.
fn cluster_with_wrong_cursors() -> (TestCluster, Arc<Account>) {
    let mut cluster = TestCluster::start(3, 1);
    assert_eq!(repair(cluster.node(2)), Some(0));
    cluster.node(2).stop();
    let account = Account::open("missed", KEYS, 20);
    account.write_all(&cluster.connect(), &patient());
    for node in 0..2 {
        assert!(cluster.node(node).order(&["scrub"]).status.success());
        cluster.node(node).stop();
        cluster.node(node).launch();
    }
    cluster.node(2).restart_with(Planted::ChangesDiscarded);
    cluster.wait_until_in_sync();
    assert_eq!(account.ask_one(cluster.node(2)).0.len(), KEYS);
    await_status(cluster.node(0), 0, "All is well");
    (cluster, account)
}

#[test]
fn a_wrong_cursor_is_a_trouble_across_restarts_until_a_repair_finds_nothing() {
    let (mut cluster, account) = cluster_with_wrong_cursors();
    assert_eq!(repair(cluster.node(2)), Some(5));
    assert_eq!(account.ask_one(cluster.node(2)), (Vec::new(), 0));
    assert!(eventually(|| 0.0 < failed(cluster.node(2), "cursor")));
    assert!(cluster.node(2).log().contains("a self-check has failed"));
    await_status(cluster.node(0), 6, TROUBLE);

    // A scrub waits for the store thread, which has then saved the trouble.
    assert!(cluster.node(2).order(&["scrub"]).status.success());
    cluster.node(2).kill();
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    assert!(cluster.node(2).order(&["repair", "--keyspace", "default"]).status.success());
    await_status(cluster.node(2), 6, TROUBLE);

    assert_eq!(repair(cluster.node(2)), Some(0));
    await_status(cluster.node(0), 0, "All is well");
    cluster.node(2).stop();
    cluster.node(2).restart();
    await_status(cluster.node(2), 0, "All is well");
}

#[test]
fn a_sampled_get_finds_a_wrong_cursor_and_its_keys_are_repaired() {
    let (mut cluster, account) = cluster_with_wrong_cursors();
    let client = cluster.connect();
    account.read(&client, 0..KEYS, &patient());
    assert!(eventually(|| 0.0 < failed(cluster.node(2), "cover")));
    await_status(cluster.node(0), 6, TROUBLE);
    assert!(eventually(|| account.ask_one(cluster.node(2)).0.len() < KEYS));
}

#[test]
fn a_repair_finds_a_wrong_cached_digest_at_its_source_which_repairs_it_as_a_wound() {
    let mut cluster = TestCluster::start(3, 2);
    outdate_digests(&mut cluster, 2);
    let healed = |node: &TestNode| metric(node.admin, "rondo_vnodes_healed_total");
    let before = healed(cluster.node(2));
    assert_eq!(repair(cluster.node(0)), Some(0));
    assert!(eventually(|| 0.0 < failed(cluster.node(2), "digest") && before < healed(cluster.node(2))));
    cluster.wait_until_in_sync();
    await_status(cluster.node(0), 6, TROUBLE);
    assert_eq!(metric(cluster.node(0).admin, "rondo_self_checks_failed_total"), 0.0);
}

#[test]
fn repairs_under_load_fail_no_self_check() {
    let cluster = TestCluster::start(3, 2);
    let account = Account::open("busy", KEYS, 100);
    let load = Load::start(&account, || cluster.connect(), &patient());
    for node in cluster.nodes().iter().cycle().take(6) {
        load.wait_for_more(100);
        assert!(node.order(&["scrub"]).status.success());
        assert_eq!(repair(node), Some(0));
    }
    load.finish_well();
    cluster.nodes().iter().for_each(|node| assert_eq!(metric(node.admin, "rondo_self_checks_failed_total"), 0.0));
}
