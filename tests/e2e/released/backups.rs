//! The backups and exports of each release go into a new cluster of this version.

use super::stored::{StoredCluster, check_content};
use super::table::{Content, archives};
use crate::support::TestCluster;

/// A node with the keyspaces of all archives.
fn new_cluster() -> TestCluster {
    let keyspaces = [("register", "db0 counters registers released"), ("lww", "config again load")];
    let mut settings = String::new();
    for (policy, names) in keyspaces {
        for name in names.split(' ') {
            settings += &format!("[[keyspace]]\nname = \"{name}\"\npolicy = \"{policy}\"\n");
        }
    }
    TestCluster::start_with(1, 1, &settings)
}

/// Runs a command that fills a new cluster, and compares the keys.
fn check_filled_by(words: &[&str], expected: &Content) {
    let cluster = new_cluster();
    let output = cluster.rondo(words);
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    check_content(expected, |line| cluster.rondo(&Vec::from_iter(line.split(' '))));
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_backup_of_each_release_is_restored_whole() {
    for archive in archives() {
        let Some(backup) = archive.backup else { continue };
        let Some(stored) = StoredCluster::unpack(archive) else { continue };
        let path = |name: &str| stored.home.join(name).display().to_string();
        let (folder, key_file) = (path(backup.folder), backup.key_file.map(path));
        let mut words = vec!["backup", "restore", &folder, backup.name];
        if let Some(key_file) = &key_file {
            words.extend(["--cluster-key-file", key_file]);
        }
        check_filled_by(&words, &stored.archive.early);
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_export_of_each_release_is_imported_whole() {
    for archive in archives() {
        let Some((file, keyspace)) = archive.export else { continue };
        let Some(stored) = StoredCluster::unpack(archive) else { continue };
        let mut expected = stored.archive.early.clone();
        expected.retain(|(own, _), _| *own == keyspace);
        let file = stored.home.join(file).display().to_string();
        check_filled_by(&["import", &file, "--keyspace", keyspace], &expected);
    }
}
