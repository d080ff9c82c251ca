//! Watches and feeds whose cluster goes back in time, or is replaced with another one at the same address.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use rondo_client::{FeedWanted, Options};

use super::feed::Mirror;
use super::{next_state, next_values};
use crate::support::account::patient;
use crate::support::{SOON, TestCluster, eventually};

/// Longer than a stopped node's clock can be ahead. A shard cannot tell writes within that time from its snapshot.
const CLOCK_LEAD: Duration = Duration::from_secs(3);

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp starts").success());
}

fn follow_a_restore(changes_topology: bool) {
    let mut cluster = TestCluster::start(1, 2);
    let [data, snapshot] = ["n0", "snapshot"].map(|name| cluster.directory.path().join(name));
    cluster.put("changed", "before");
    cluster.node(0).stop();
    copy(&data, &snapshot);
    let copied_at = SystemTime::now();
    cluster.node(0).restart();
    for keyspace in ["one", "two", "three"].into_iter().filter(|_| changes_topology) {
        assert!(cluster.nodes()[0].order(&["keyspace", "create", keyspace]).status.success());
    }
    assert!(eventually(|| copied_at + CLOCK_LEAD < SystemTime::now()));
    ["changed", "added"].into_iter().for_each(|key| cluster.put(key, "after"));

    let (wanted, hasty) = (FeedWanted::new(), Options::new().timeout(Duration::from_secs(1)));
    let (mut feed, mut watch) = (cluster.connect().feed(&wanted, &hasty), cluster.connect().watch(["changed"], &hasty));
    let (mut running, mut resumed) = (Mirror::default(), Mirror::default());
    running.catch_up(&mut feed);
    resumed.resume(&cluster.connect(), &wanted, &patient());
    assert_eq!((next_values(&mut watch), running.values.len(), resumed.values.len()), (vec!["after".into()], 2, 2));

    cluster.node(0).stop();
    cluster.node(0).lose_disk();
    copy(&snapshot, &data);
    cluster.node(0).restart();
    running.catch_up(&mut feed);
    resumed.resume(&cluster.connect(), &wanted, &patient());
    for mirror in [running, resumed] {
        assert_eq!((mirror.values, mirror.resets), ([("changed".into(), vec!["before".into()])].into(), 2));
    }
    assert_eq!(next_values(&mut watch), ["before"]);
}

#[test]
fn consumers_end_with_the_keys_of_a_restored_data_directory() {
    follow_a_restore(false);
}

#[test]
fn consumers_end_with_the_keys_of_a_restored_data_directory_of_an_earlier_epoch() {
    follow_a_restore(true);
}

#[test]
fn consumers_are_told_if_another_cluster_has_the_address() {
    let mut cluster = TestCluster::start(1, 1);
    let (client, hasty) = (cluster.connect(), Options::new().timeout(Duration::from_secs(1)));
    let (mut feed, mut watch) = (client.feed(&FeedWanted::new(), &hasty), client.watch(["key"], &hasty));
    Mirror::default().catch_up(&mut feed);
    assert_eq!(next_values(&mut watch), [""; 0]);
    cluster.node(0).kill();
    cluster.node(0).lose_disk();
    cluster.node(0).restart();
    cluster.put("key", "foreign");
    let error = next_state(&mut watch).expect_err("it reports no state of the other cluster");
    assert!(error.to_string().contains("another cluster"), "{error}");
    assert!(eventually(|| feed.next_within(SOON).is_err_and(|error| error.to_string().contains("another cluster"))));
}
