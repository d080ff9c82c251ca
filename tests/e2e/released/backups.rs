//! The backups and exports of the releases restore into a new cluster of this version.

use super::stored::{Archive, CLOSED, COMPRESSED, RUNS, SITES, StoredCluster};
use super::{FIFTH, FOURTH, SECOND, THIRD};
use crate::support::TestCluster;
use crate::support::backup::options;
use crate::support::redis::replies;

const KEYSPACES: &str = "[[keyspace]]\nname = \"db0\"\npolicy = \"register\"\n\
    [[keyspace]]\nname = \"config\"\npolicy = \"lww\"\n\
    [[keyspace]]\nname = \"counters\"\npolicy = \"register\"\n";

/// Restores a backup in the archive, and checks the keyspace `default`.
fn restore(commit: &str, archive: Archive, backup: &str) -> Option<(StoredCluster, TestCluster)> {
    let stored = StoredCluster::unpack(commit, archive)?;
    let cluster = TestCluster::start_with(1, 1, KEYSPACES);
    let backups = stored.home.join("backup");
    let key = stored.home.join(archive.key_file);
    let mut words = vec!["backup", "restore", backups.to_str().expect("text"), backup];
    if key.exists() {
        words.extend(["--cluster-key-file", key.to_str().expect("text")]);
    }
    let restored = cluster.rondo(&words);
    assert!(restored.status.success(), "{commit}: {}", String::from_utf8_lossy(&restored.stderr));
    archive.check_keys(&cluster.connect(), false);
    Some((stored, cluster))
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_backups_of_the_closed_clusters_restore_into_new_ones() {
    // The second release did not record whether a backup has every key, so `latest` passes it over.
    for (commit, backup) in [(SECOND, "20261226T134256.732Z"), (THIRD, "latest")] {
        let Some((_, cluster)) = restore(commit, CLOSED, backup) else { return };
        assert_eq!(cluster.connect().get("c1", &options("carts")).expect("answered").values.len(), 2);
        assert_eq!(replies(cluster.nodes()[0].redis, "GET visits"), b"$2\r\n41\r\n+OK\r\n");
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn an_incremental_backup_and_an_export_of_the_third_release_are_read() {
    let Some((stored, cluster)) = restore(THIRD, RUNS, "latest") else { return };
    let export = stored.home.join("config.jsonl");
    let imported = cluster.rondo(&["import", export.to_str().expect("text")]);
    assert!(imported.status.success(), "{imported:?}");
    assert_eq!(cluster.rondo(&["get", "c"]).stdout, b"3");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn an_incremental_backup_of_compressed_keys_of_the_fourth_release_is_restored() {
    let Some((_, cluster)) = restore(FOURTH, COMPRESSED, "latest") else { return };
    assert_eq!(cluster.rondo(&["get", "b", "--keyspace", "config"]).stdout, b"2");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_backup_of_a_split_ring_of_the_fifth_release_is_restored() {
    let Some((_, cluster)) = restore(FIFTH, SITES, "latest") else { return };
    assert_eq!(cluster.rondo(&["get", "visits", "--keyspace", "counters"]).stdout, b"42");
}
