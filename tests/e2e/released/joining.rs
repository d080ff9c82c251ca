//! Nodes of released versions join a cluster of this version only if they support the features that it uses.

use std::path::Path;

use rondo_common::admin_api::spec::RELEASES;

use super::{released, unpack_program};
use crate::clusters::growing::settled;
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually};

const QUOTA: &str = "sudo rondo quota set --user anonymous --requests 1000";

/// Lays out four nodes, which join through the first `count`, and founds a cluster of these.
fn cluster_of(count: usize) -> (TestCluster, Shell) {
    let mut cluster = TestCluster::lay_out(4, 1);
    let seeds: Vec<String> = cluster.nodes()[..count].iter().map(|node| node.peer.to_string()).collect();
    (0..4).for_each(|index| cluster.node(index).set("--join", &seeds.join(",")));
    (0..count).for_each(|index| cluster.node(index).launch());
    cluster.init();
    let shell = Shell::beside(&cluster);
    (cluster, shell)
}

/// Makes the node run a released program at its next start. Returns false if that program is missing.
fn use_release(cluster: &mut TestCluster, index: usize, commit: &str) -> bool {
    let Some(folder) = released(commit) else { return false };
    let to = cluster.directory.path().join(commit);
    std::fs::create_dir_all(&to).expect("a directory");
    let program = to.join("released-rondo");
    cluster.node(index).program = if program.exists() { program } else { unpack_program(&folder, &to) };
    cluster.node(index).unset("--redis-listen");
    true
}

fn epoch(shell: &Shell) -> u64 {
    let status: serde_json::Value = serde_json::from_str(&shell.run("sudo rondo cluster status --json")).expect("JSON");
    status["epoch"].as_u64().expect("an epoch")
}

/// Starts the node with an empty directory. It must exit, both sides must log `why`, and the topology must not change.
#[track_caller]
fn assert_refused(cluster: &mut TestCluster, shell: &Shell, index: usize, why: &str) {
    let (before, logged) = (epoch(shell), cluster.node(0).log().len());
    cluster.node(index).launch();
    assert!(!cluster.node(index).wait().success());
    let log = cluster.node(index).log();
    assert!(log.lines().rev().take(3).any(|line| line.contains(why)), "{why}: {log}");
    assert!(eventually(|| cluster.nodes()[0].log()[logged..].contains(why)), "{why}: {}", cluster.node(0).log());
    assert_eq!(epoch(shell), before);
    cluster.node(index).lose_disk();
}

/// Turns a feature on, and lets each release ask to join until `first`, the first one that has the feature, is admitted.
fn only_later_releases_join(command: &str, feature: &str, first: usize) {
    let (mut cluster, shell) = cluster_of(1);
    shell.run(command);
    for (index, commit) in RELEASES.into_iter().enumerate().take(first + 1) {
        if !use_release(&mut cluster, 1, commit) {
            return;
        }
        match index {
            0 => assert_refused(&mut cluster, &shell, 1, "uses TLS between nodes, and n1 does not support it"),
            _ if index < first => {
                assert_refused(&mut cluster, &shell, 1, &format!("uses {feature}, which the version of n1 does not"));
            }
            _ => cluster.node(1).restart(),
        }
    }
    cluster.node(2).restart();
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn only_releases_with_quotas_join_a_cluster_with_one() {
    only_later_releases_join(QUOTA, "quotas or suspensions", 3);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn only_releases_with_suspensions_join_a_cluster_with_one() {
    let suspend = "sudo rondo user create shop --write '*' && sudo rondo user suspend shop";
    only_later_releases_join(suspend, "quotas or suspensions", 3);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn only_releases_with_compression_join_a_cluster_with_it() {
    only_later_releases_join("sudo rondo keyspace alter carts --compression zstd", "compression", 3);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn only_releases_with_backup_schedules_join_a_cluster_with_one() {
    only_later_releases_join("sudo rondo backup schedule --to backups --every 1h --keep 1d", "a backup schedule", 2);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_last_release_joins_a_cluster_with_all_these_features_and_takes_its_keys() {
    let (mut cluster, shell) = cluster_of(1);
    shell.run(QUOTA);
    shell.run("sudo rondo keyspace alter carts --compression zstd && rondo put key value --keyspace carts");
    shell.run("sudo rondo backup schedule --to backups --every 1h --keep 1d");
    if !use_release(&mut cluster, 1, RELEASES[RELEASES.len() - 1]) {
        return;
    }
    cluster.node(1).restart();
    shell.wait_for("sudo rondo cluster add --yes", 0, "");
    assert_eq!(settled(&cluster), ["n0", "n1"]);
    cluster.node(0).kill();
    shell.wait_for(&format!("rondo get key --keyspace carts --r one --addr {}", cluster.nodes()[1].client), 0, "value");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_first_release_does_not_join_a_cluster_without_tls_that_has_a_quota() {
    let mut cluster = TestCluster::lay_out(2, 1);
    let (current, seed) = (cluster.node(0).program.clone(), cluster.node(0).peer.to_string());
    if !(0..2).all(|index| use_release(&mut cluster, index, RELEASES[0])) {
        return;
    }
    cluster.node(0).unset("--join");
    cluster.node(1).set("--join", &seed);
    cluster.node(0).restart();
    cluster.node(0).stop();
    cluster.node(0).program = current;
    cluster.node(0).restart();
    let shell = Shell::beside(&cluster);
    shell.run(QUOTA);
    assert_refused(&mut cluster, &shell, 1, "upgrade that node to rondo 0.3.0");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_member_returns_with_a_new_disk_only_in_a_release_that_has_the_features() {
    let (mut cluster, shell) = cluster_of(3);
    shell.run(QUOTA);
    cluster.node(2).stop();
    cluster.node(2).lose_disk();
    let seed = cluster.node(0).peer.to_string();
    cluster.node(2).set("--join", &seed);
    if use_release(&mut cluster, 2, RELEASES[2]) {
        assert_refused(&mut cluster, &shell, 2, "upgrade that node to rondo 0.3.0");
    }
    if use_release(&mut cluster, 2, RELEASES[3]) {
        cluster.node(2).restart();
        cluster.wait_until_in_sync();
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_member_that_returns_on_a_snapshot_from_before_its_upgrade_gets_no_link() {
    let (mut cluster, shell) = cluster_of(1);
    let current = cluster.node(1).program.clone();
    if !use_release(&mut cluster, 1, RELEASES[2]) {
        return;
    }
    let old = cluster.node(1).program.clone();
    cluster.node(1).restart();
    let switch = |cluster: &mut TestCluster, line: &str, program: &Path| {
        cluster.node(1).stop();
        shell.run(line);
        cluster.node(1).program = program.to_owned();
        cluster.node(1).launch();
    };
    switch(&mut cluster, "cp -a n1 snapshot", &current);
    shell.wait_for(QUOTA, 0, "");
    let before = epoch(&shell);
    switch(&mut cluster, "rm -r n1 && mv snapshot n1", &old);
    for node in &cluster.nodes()[..2] {
        assert!(eventually(|| node.log().contains("upgrade that node to rondo 0.3.0")), "{}", node.log());
    }
    assert_eq!(epoch(&shell), before);
    switch(&mut cluster, "true", &current);
    cluster.node(1).wait_until_ready();
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_cluster_with_compression_is_founded_only_with_releases_that_have_it() {
    let mut cluster = TestCluster::lay_out(2, 1);
    if !use_release(&mut cluster, 1, RELEASES[2]) {
        return;
    }
    let config = cluster.directory.path().join("compressed.toml");
    std::fs::write(&config, "vnode-bits = 5\n[[keyspace]]\nname = \"carts\"\ncompression = \"zstd\"\n")
        .expect("written");
    cluster.node(0).set("--config", &config.display().to_string());
    (0..2).for_each(|index| cluster.node(index).launch());
    let shell = Shell::beside(&cluster);
    let is_refused =
        || shell.try_run("sudo rondo cluster init").1.contains("uses compression, which the version of n1");
    assert!(eventually(is_refused), "{}", cluster.node(0).log());
    cluster.node(1).kill();
    if use_release(&mut cluster, 1, RELEASES[3]) {
        cluster.node(1).launch();
        cluster.init();
    }
}
