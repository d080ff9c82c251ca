//! The way back to the last release.

use std::path::PathBuf;

use super::{LAST, released, said, unpack_program};
use crate::support::account::{Account, Load, patient};
use crate::support::{TestCluster, metric};

#[test]
#[ignore = "second tier: needs the released programs"]
fn upgraded_nodes_go_back_to_the_last_release_one_by_one_with_all_their_keys() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(3, 2);
    let old = unpack_program(&folder, cluster.directory.path());
    let new = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
    for index in 0..3 {
        cluster.node(index).program.clone_from(&old);
    }
    cluster.found();
    let kept = Account::open("kept", 2000, 1000);
    kept.write_all(&cluster.connect(), &patient());
    for index in 0..3 {
        cluster.node(index).stop();
        cluster.node(index).program.clone_from(&new);
        cluster.node(index).restart();
        cluster.wait_until_in_sync();
    }

    // This version writes a topology, a register, and the whole directory of a filled node.
    let admin = cluster.nodes()[0].admin.to_string();
    let address = cluster.nodes()[0].client.to_string();
    let count = ["add", "visits", "1", "--keyspace", "counters", "--addr", &address];
    said(&new, &["keyspace", "create", "counters", "--policy", "register", "--admin", &admin]);
    assert_eq!(said(&new, &count), "1");
    cluster.node(2).stop();
    cluster.node(2).lose_disk();
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    let later = Account::open("later", 500, 1000);
    later.write_all(&cluster.connect(), &patient());

    // The release replays a log of this version.
    cluster.node(0).kill();
    cluster.node(0).program.clone_from(&old);
    cluster.node(0).restart();
    cluster.wait_until_in_sync();

    let busy = Account::open("busy", 200, 100);
    let load = Load::start(&busy, || cluster.connect(), &patient());
    for index in 1..3 {
        cluster.node(index).stop();
        cluster.node(index).program.clone_from(&old);
        cluster.node(index).restart();
        cluster.wait_until_in_sync();
        load.wait_for_more(50);
    }
    load.finish_well();
    assert_eq!(said(&old, &count), "2");
    // Repair would hide a file that the release cannot read.
    for node in cluster.nodes() {
        assert_eq!(metric(node.admin, "rondo_repair_pulls_total{reason=\"wounded\"}"), 0.0, "{}", node.log());
    }
    for account in [&kept, &later, &busy] {
        account.check_all(&cluster.connect(), &patient());
    }
}
