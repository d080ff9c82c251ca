//! Released nodes that ask to join a cluster of this version.

use super::{LAST, released, unpack_program};
use crate::clusters::growing::settled;
use crate::support::TestCluster;
use crate::support::shell::Shell;

/// Founds a cluster of one node, and lays out a second one that runs the release `commit`.
pub(super) fn cluster_with_joiner(commit: &str) -> Option<TestCluster> {
    let folder = released(commit)?;
    let mut cluster = TestCluster::lay_out(2, 1);
    let seed = cluster.nodes()[0].peer.to_string();
    (0..2).for_each(|index| cluster.node(index).set("--join", &seed));
    cluster.node(1).program = unpack_program(&folder, cluster.directory.path());
    cluster.node(0).launch();
    cluster.init();
    Some(cluster)
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_last_release_joins_a_cluster_with_quotas_compression_and_a_schedule_and_takes_its_keys() {
    let Some(mut cluster) = cluster_with_joiner(LAST) else { return };
    let shell = Shell::beside(&cluster);
    shell.run("sudo rondo quota set --user anonymous --requests 1000");
    shell.run("sudo rondo keyspace alter carts --compression zstd && rondo put key value --keyspace carts");
    shell.run("sudo rondo backup schedule --to backups --every 1h --keep 1d");
    cluster.node(1).restart();
    shell.wait_for("sudo rondo cluster add --yes", 0, "");
    assert_eq!(settled(&cluster), ["n0", "n1"]);
    cluster.node(0).kill();
    shell.wait_for(&format!("rondo get key --keyspace carts --r one --addr {}", cluster.nodes()[1].client), 0, "value");
}
