//! Stores that the first releases write, and that this version takes over after all nodes have stopped.

use std::fs;
use std::path::{Path, PathBuf};

use rondo_client::blocking::Client;

use super::{FIRST, SECOND, close_under_load, new_program, released, said, sh, unpack_program};
use crate::support::account::{Account, Load, patient};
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
    for node in 0..nodes {
        cluster.node(node).program.clone_from(&old);
        cluster.node(node).unset("--redis-listen");
    }
    cluster.found();
    (cluster, old)
}

/// Stores `vN` in the keys `1` to `last` with the released `program`.
fn fill(program: &Path, cluster: &TestCluster, last: usize) {
    let puts = format!(r#"seq {last} | sed 's/.*/{{"op":"put","key":"&","value":"v&"}}/'"#);
    sh(&format!(r#"{puts} | "$1" batch - --addr "$2" >/dev/null"#), &[program, Path::new(&cluster.addresses()[0])]);
}

fn check_filled(client: &Client, keys: impl Iterator<Item = usize>) {
    for key in keys {
        let found = client.get(key.to_string(), &patient()).expect("answered");
        assert_eq!(found.value().map(|value| value.to_vec()), Some(format!("v{key}").into_bytes()));
    }
}

/// Stops all nodes, and starts them with this version's program.
fn upgrade_together(cluster: &mut TestCluster) {
    let nodes = 0..cluster.nodes().len();
    nodes.clone().for_each(|node| cluster.node(node).stop());
    for node in nodes {
        cluster.node(node).program = new_program().to_owned();
        cluster.node(node).launch();
    }
    cluster.nodes().iter().for_each(|node| node.wait_until_ready());
    cluster.wait_until_in_sync();
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn three_nodes_of_the_first_release_are_upgraded_together_with_all_their_keys() {
    let Some(folder) = released(FIRST) else { return };
    let (mut cluster, old) = released_cluster(&folder, 3, "");
    let (admin, address) = (cluster.nodes()[0].admin.to_string(), cluster.nodes()[0].client.to_string());
    let count = ["add", "visits", "1", "--keyspace", "counters", "--addr", &address];
    said(&old, &["keyspace", "create", "counters", "--policy", "register", "--admin", &admin]);
    assert_eq!(said(&old, &count), "1");
    fill(&old, &cluster, 1000);

    upgrade_together(&mut cluster);
    check_filled(&cluster.connect(), 1..=1000);
    assert_eq!(said(new_program(), &count), "2");

    // This release has no TLS. The first user brings keys for all members, and the links between them move to TLS.
    let busy = Account::open("busy", 200, 100);
    let load = Load::start(&busy, || cluster.connect(), &patient());
    check_filled(&close_under_load(&cluster, &busy, load), 1..=1000);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_store_with_an_index_serves_at_once_and_is_converted() {
    let Some(folder) = released(SECOND) else { return };
    let (mut cluster, old) = released_cluster(&folder, 1, "filter-mib = 1\nmemtable-mib = 4\n");
    let runs = cluster.directory.path().join("n0/layout-0001/shard-000/runs");
    // More keys than the filters have memory for.
    fill(&old, &cluster, 500_000);
    assert!(eventually(|| 0 < names_in(&runs, "index-")), "the released node has made no index");

    upgrade_together(&mut cluster);
    check_filled(&cluster.connect(), (2..=500_000).step_by(997));
    let admin = cluster.nodes()[0].admin;
    assert!(eventually(|| metric(admin, "rondo_store_indexed") == 1.0), "the runs get no fences");
    assert_eq!(names_in(&runs, "index"), 0);
    let (client, slow) = (cluster.connect(), metric(admin, "rondo_store_slow_lookups_total"));
    check_filled(&client, (1..=500_000).step_by(997));
    assert!(eventually(|| 400.0 < metric(admin, "rondo_store_device_reads_total")));
    assert!(
        metric(admin, "rondo_store_slow_lookups_total") < slow + 50.0
            && metric(admin, "rondo_filter_bytes") <= 1_048_576.0
    );
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_first_backup_after_the_upgrade_is_a_full_one() {
    let Some(folder) = released(SECOND) else { return };
    let (mut cluster, old) = released_cluster(&folder, 1, "");
    fill(&old, &cluster, 1000);
    let (backups, admin) = (cluster.directory.path().join("backups"), cluster.nodes()[0].admin.to_string());
    said(&old, &["backup", "create", "--to", backups.to_str().expect("text"), "--admin", &admin]);
    upgrade_together(&mut cluster);
    let backup = create(&cluster, 0, &backups, &[]);
    assert!(
        backup["parent"].is_null() && backup["full_because"].as_str().is_some_and(|why| why.contains("0.1.0")),
        "{backup}"
    );
    assert_eq!(backup["records"], 1000);
    assert_eq!(create(&cluster, 0, &backups, &[])["parent"], backup["backup"]);
}
