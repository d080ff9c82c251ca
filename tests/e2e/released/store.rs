//! Stores that the second release has written: converted while the node serves, and filled between nodes of both
//! versions.

use std::fs;
use std::path::{Path, PathBuf};

use super::{SECOND, THIRD, released, said, unpack_program};
use crate::support::account::{Account, patient};
use crate::support::backup::create;
use crate::support::{TestCluster, eventually, metric};

fn names_in(directory: &Path, prefix: &str) -> usize {
    let files = fs::read_dir(directory).expect("it is there").flatten();
    files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix)).count()
}

/// A cluster whose nodes run the released program.
fn released_cluster(folder: &Path, nodes: usize, settings: &str) -> (TestCluster, PathBuf) {
    let mut cluster = TestCluster::lay_out(nodes, 1);
    cluster.configure(settings);
    let old = unpack_program(folder, cluster.directory.path());
    (0..nodes).for_each(|node| cluster.node(node).program.clone_from(&old));
    cluster.found();
    (cluster, old)
}

fn upgrade(cluster: &mut TestCluster, node: usize) {
    cluster.node(node).stop();
    cluster.node(node).program = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
    cluster.node(node).restart();
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_store_with_an_index_serves_at_once_and_is_converted_with_no_way_back() {
    let Some(folder) = released(SECOND) else { return };
    let (mut cluster, old) = released_cluster(&folder, 1, "filter-mib = 1\nmemtable-mib = 4\n");
    let runs = cluster.directory.path().join("n0/layout-0001/shard-000/runs");
    let kept = Account::open("kept", 2000, 300);
    kept.write_all(&cluster.connect(), &patient());
    // More keys than the filters have memory for.
    let fill = "seq 500000 | sed 's/.*/{\"op\":\"put\",\"key\":\"&\",\"value\":\"v&\"}/' | \"$1\" batch - --addr \"$2\" >/dev/null";
    super::sh(fill, &[&old, Path::new(&cluster.addresses()[0])]);
    assert!(eventually(|| 0 < names_in(&runs, "index-")), "the released node has made no index");

    upgrade(&mut cluster, 0);
    kept.check_all(&cluster.connect(), &patient());
    let admin = cluster.nodes()[0].admin;
    assert!(eventually(|| metric(admin, "rondo_store_indexed") == 1.0), "the runs get no fences");
    assert_eq!(names_in(&runs, "index"), 0);
    let (client, slow) = (cluster.connect(), metric(admin, "rondo_store_slow_lookups_total"));
    for key in (1..=500_000).step_by(997) {
        let found = client.get(key.to_string(), &patient()).expect("answered");
        assert_eq!(found.value().map(|value| value.to_vec()), Some(format!("v{key}").into_bytes()));
    }
    assert!(eventually(|| 400.0 < metric(admin, "rondo_store_device_reads_total")));
    assert!(
        metric(admin, "rondo_store_slow_lookups_total") < slow + 50.0
            && metric(admin, "rondo_filter_bytes") <= 1_048_576.0
    );

    cluster.node(0).stop();
    cluster.node(0).program = old;
    cluster.node(0).launch();
    assert!(!cluster.node(0).wait().success() && cluster.node(0).log().contains("format version 7"));
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn both_versions_fill_each_other_and_the_first_backup_after_the_upgrade_is_a_full_one() {
    let Some(folder) = released(SECOND) else { return };
    let (mut cluster, old) = released_cluster(&folder, 2, "");
    let kept = Account::open("kept", 1000, 300);
    kept.write_all(&cluster.connect(), &patient());
    let refill = |cluster: &mut TestCluster, node: usize| {
        cluster.node(node).kill();
        cluster.node(node).lose_disk();
        cluster.node(node).restart();
        cluster.wait_until_in_sync();
    };
    upgrade(&mut cluster, 0);
    refill(&mut cluster, 0);
    refill(&mut cluster, 1);
    kept.check_all(&cluster.connect(), &patient());

    let (backups, admin) = (cluster.directory.path().join("backups"), cluster.nodes()[1].admin.to_string());
    said(&old, &["backup", "create", "--to", backups.to_str().expect("text"), "--admin", &admin]);
    upgrade(&mut cluster, 1);
    cluster.wait_until_in_sync();
    let backup = create(&cluster, 1, &backups, &[]);
    assert!(
        backup["parent"].is_null() && backup["full_because"].as_str().is_some_and(|why| why.contains("0.1.0")),
        "{backup}"
    );
    assert_eq!(backup["records"], 1000);
    assert_eq!(create(&cluster, 1, &backups, &[])["parent"], backup["backup"]);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn compression_is_refused_until_the_last_member_is_upgraded() {
    let Some(folder) = released(THIRD) else { return };
    let (mut cluster, _) = released_cluster(&folder, 3, "");
    let kept = Account::open("kept", 2000, 300);
    kept.write_all(&cluster.connect(), &patient());
    let compress = |cluster: &TestCluster, node: usize| {
        let admin = cluster.nodes()[node].admin.to_string();
        let output =
            crate::support::rondo(&["keyspace", "alter", "default", "--compression", "zstd", "--admin", &admin]);
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    (0..2).for_each(|node| upgrade(&mut cluster, node));
    cluster.wait_until_in_sync();
    for asked in [0, 2] {
        let (is_done, said) = compress(&cluster, asked);
        assert!(!is_done && said.contains("nothing was changed") && said.contains("upgrade"), "{said}");
    }
    kept.check_all(&cluster.connect(), &patient());

    upgrade(&mut cluster, 2);
    assert!(eventually(|| compress(&cluster, 0).0));
    assert!(cluster.nodes()[2].order(&["scrub"]).status.success());
    cluster.node(2).kill();
    cluster.node(2).restart();
    kept.check_all(&cluster.connect(), &patient());
}
