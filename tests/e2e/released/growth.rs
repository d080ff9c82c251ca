//! A cluster of the last release grows: old and new nodes fill each other, and old programs outlast a split.

use std::path::PathBuf;

use super::{LAST, released, unpack_program};
use crate::clusters::growing::settled;
use crate::support::TestCluster;
use crate::support::account::{Account, patient};
use crate::support::backup::{create, name_of, restore};
use crate::support::follower::WatchProcess;
use crate::support::shell::Shell;

#[test]
#[ignore = "second tier: needs the released programs"]
fn released_nodes_fill_and_are_filled_and_their_backups_and_programs_outlast_a_split() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(5, 2);
    cluster.configure("vnode-bits = 3\n");
    let (old, new) = (unpack_program(&folder, cluster.directory.path()), PathBuf::from(env!("CARGO_BIN_EXE_rondo")));
    let founders = [0, 1, 2].map(|index| cluster.nodes()[index].peer.to_string()).join(",");
    for (index, program) in [&old, &old, &old, &new, &old].into_iter().enumerate() {
        cluster.node(index).program.clone_from(program);
        cluster.node(index).set("--join", &founders);
    }
    (0..3).for_each(|index| cluster.node(index).launch());
    cluster.init();
    let kept = Account::open("kept", 3000, 1000);
    kept.write_all(&cluster.connect(), &patient());
    let backups = cluster.directory.path().join("backups");
    let before = name_of(&create(&cluster, 0, &backups, &["--cluster"]));
    let mut shell = Shell::beside(&cluster);
    shell.define("OLD", old.display());
    shell.define("FEED", format!("{} watch --all --once --cursor-file cursor", old.display()));
    shell.expect("FEED", 0, "loaded");

    // A stop writes the memtables into runs, which fills copy. The new node n3 gets them from old ones, and n4 from both.
    for index in 0..3 {
        cluster.node(index).stop();
        cluster.node(index).restart();
    }
    let mut has_split = false;
    for index in [3, 4] {
        cluster.node(index).restart();
        let output = cluster.nodes()[3].order(&["cluster", "add", "--yes"]);
        assert!(output.status.success(), "{output:?}");
        has_split |= String::from_utf8_lossy(&output.stdout).contains("first split");
        settled(&cluster);
        kept.check_all(&cluster.connect(), &patient());
    }
    assert!(has_split, "ten shards need more than eight virtual nodes");

    let keys: Vec<String> = (0..16).map(|number| format!("after-{number}")).collect();
    for key in &keys {
        shell.expect(&format!("OLD put {key} value"), 0, "");
        shell.expect(&format!("OLD watch --once {key}"), 0, "value");
    }
    let fed = shell.expect("FEED", 0, "");
    assert!(keys.iter().all(|key| fed.contains(key)) && !fed.contains("reset"), "{fed}");

    for backup in [before, name_of(&create(&cluster, 0, &backups, &["--cluster"]))] {
        let single = TestCluster::start(1, 1);
        for target in [&single, &cluster] {
            let (code, report) = restore(target, &backups, &[&backup], &[]);
            assert_eq!(code, 0, "{report}");
            kept.check_all(&target.connect(), &patient());
        }
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn running_watches_and_feeds_of_released_programs_outlast_a_split() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(4, 2);
    cluster.configure("vnode-bits = 3\n");
    let founders = [0, 1, 2].map(|index| cluster.nodes()[index].peer.to_string()).join(",");
    (0..4).for_each(|index| cluster.node(index).set("--join", &founders));
    (0..3).for_each(|index| cluster.node(index).launch());
    cluster.init();
    let keys: Vec<String> = (0..40).map(|number| format!("k{number}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let program = unpack_program(&folder, cluster.directory.path());
    let mut followers = [&keys[..], &["--all"]].map(|what| WatchProcess::start(&program, &cluster, what));
    let (client, shell) = (cluster.connect(), Shell::beside(&cluster));
    let mut write = |value: &'static str| {
        keys.iter().for_each(|key| drop(client.put(key, value, &patient()).expect("stored")));
        followers.iter_mut().for_each(|follower| follower.await_value(&keys, value));
    };
    write("unsplit");
    cluster.node(3).restart();
    shell.wait_for("rondo cluster add", 0, "first split");
    shell.expect("rondo cluster add --yes", 0, "first split");
    settled(&cluster);
    write("split");
}
