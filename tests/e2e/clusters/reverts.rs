//! Machines that return to a snapshot. Nothing on their disk shows it, so they must learn of it from the other members.

use std::fs;
use std::path::Path;

use rondo_client::blocking::Client;
use rondo_client::{Level, Operation};

use crate::clusters::founding::copy;
use crate::support::account::patient;
use crate::support::{TestCluster, eventually};

const KEYS: usize = 100;

/// Copies a data directory. The files by which a node recognises a copy keep their inodes, as on a block device.
fn take_snapshot(data: &Path, snapshot: &Path) {
    copy(data, snapshot);
    for name in ["identity", "identity.copy"] {
        fs::remove_file(snapshot.join(name)).expect("it was copied");
        fs::hard_link(data.join(name), snapshot.join(name)).expect("it can be linked");
    }
}

fn add_to_all(client: &Client, value: &'static str, level: Level) {
    let puts = (0..KEYS).map(|key| Operation::put(key.to_string(), value)).collect();
    for result in client.batch(puts, &patient().keyspace("carts").level(level)) {
        result.expect("it is stored");
    }
}

#[test]
fn a_reverted_node_destroys_no_sibling_and_catches_up_by_itself() {
    let mut cluster = TestCluster::start(3, 2);
    let (data, snapshot) = (cluster.directory.path().join("n1"), cluster.directory.path().join("snapshot"));
    cluster.node(1).stop();
    take_snapshot(&data, &snapshot);
    cluster.node(1).restart();
    cluster.wait_until_in_sync();
    add_to_all(&cluster.connect(), "apples", Level::All);

    // The other members must remember what they have seen across a restart of their own.
    (0..3).for_each(|index| cluster.node(index).stop());
    fs::remove_dir_all(&data).expect("it can be removed");
    fs::rename(&snapshot, &data).expect("it can be moved");
    (0..3).for_each(|index| cluster.node(index).launch());
    cluster.nodes().iter().for_each(|node| node.wait_until_ready());
    let client = cluster.connect();
    add_to_all(&client, "pears", Level::Quorum);

    let has_noticed = |index: usize| cluster.nodes()[index].log().contains("the data directory was rolled back");
    assert!(eventually(|| has_noticed(1)) && !has_noticed(0) && !has_noticed(2));
    cluster.wait_until_in_sync();
    for key in 0..KEYS {
        let values =
            client.get(key.to_string(), &patient().keyspace("carts").level(Level::All)).expect("it is read").values;
        assert!(values.contains(&"apples".into()) && values.contains(&"pears".into()), "{key}: {values:?}");
    }
}
