//! A split, a rolling restart, a lost node and its replacement, beside requests, scheduled backups and feeds.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use super::{connect, members, settled};
use crate::released::{LAST, released, unpack_program};
use crate::support::account::{Account, Load, patient};
use crate::support::backup::restore;
use crate::support::follower::WatchProcess;
use crate::support::shell::Shell;
use crate::support::{TestCluster, TestNode, eventually, http_json, metric, rondo_json};

/// These rates make the move last until the test lifts them.
const SLOW: &str = "fill-mib-per-second = 1\nrepair-mib-per-second = 1\n";
const LARGE_VALUES: usize = 40;

fn last_good_backup(cluster: &TestCluster) -> f64 {
    metric(cluster.nodes()[0].admin, "rondo_backup_last_good_timestamp_seconds")
}

/// Waits for a good backup that has begun after this call.
#[track_caller]
fn await_backup(cluster: &TestCluster) {
    let now = std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs_f64();
    assert!(eventually(|| now < last_good_backup(cluster)), "{}", cluster.nodes()[0].log());
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn gets_backups_and_feeds_outlast_a_split_a_restart_in_the_move_and_a_replacement() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(5, 2);
    cluster.configure(&format!("vnode-bits = 3\n{SLOW}"));
    cluster.found_with_first(3);
    let (shell, client, carts) = (Shell::beside(&cluster), connect(&cluster), patient().keyspace("carts"));
    let (kept, busy) = (Account::open("kept", 200, 100), Account::open("busy", 100, 20));
    [&kept, &busy].iter().for_each(|account| account.write_all(&client, &patient()));
    for key in 0..LARGE_VALUES {
        client.put(format!("large-{key}"), vec![7; 1_000_000], &carts).expect("it is stored");
    }
    let old = unpack_program(&folder, cluster.directory.path());
    let programs = [&old, Path::new(env!("CARGO_BIN_EXE_rondo"))];
    let mut feeds = programs.map(|program| WatchProcess::start(program, &cluster, &["--all"]));
    let mut await_feeds = |accounts: &[&Account]| {
        let value_of = |key: String| {
            let found = client.get(&key, &patient()).expect("it is readable");
            (key, String::from_utf8_lossy(found.value().expect("it was written")).into_owned())
        };
        let values: BTreeMap<_, _> = accounts.iter().flat_map(|account| account.keys()).map(value_of).collect();
        feeds.iter_mut().for_each(|feed| feed.await_values(&values));
    };
    await_feeds(&[&kept]);
    shell.run("rondo backup schedule --to $PWD/backups --every 20s --keep 1h");
    assert!(eventually(|| 0.0 < last_good_backup(&cluster)), "{}", cluster.nodes()[0].log());
    let load = Load::start(&busy, || connect(&cluster), &patient());

    cluster.node(3).restart();
    shell.wait_for("rondo cluster add", 0, "first split");
    shell.expect("rondo cluster add --yes", 0, "first split");
    let has_restarted = |node: &TestNode| node.log().contains("restarting with the installed program");
    std::thread::scope(|scope| {
        let restart =
            scope.spawn(|| shell.expect("rondo cluster restart --yes --watch 1s", 0, "All members have restarted"));
        assert!(eventually(|| cluster.nodes().iter().any(has_restarted) || restart.is_finished()));
        let found = members(&cluster);
        assert!(matches!(found, Some((1.., _))), "the move has ended too early: {found:?}");
    });
    assert!(cluster.nodes()[..4].iter().all(has_restarted));
    shell.run("sed -i /mib-per-second/d keyspaces.toml");
    cluster.nodes()[..4].iter().for_each(|node| assert!(node.order(&["config", "reload"]).status.success()));
    assert_eq!(settled(&cluster), ["n0", "n1", "n2", "n3"]);

    cluster.node(4).restart();
    cluster.node(2).kill();
    cluster.node(2).lose_disk();
    load.wait_for_more(20);
    shell.wait_for("rondo cluster replace n2 n4", 0, "Nothing has changed yet");
    shell.run("rondo cluster replace n2 n4 --yes");
    await_backup(&cluster);
    assert_eq!(settled(&cluster), ["n0", "n1", "n3", "n4"]);
    shell.run("rondo cluster remove n2");
    load.wait_for_more(20);
    load.finish_well();

    await_feeds(&[&kept, &busy]);
    [&kept, &busy].iter().for_each(|account| account.check_all(&client, &patient()));
    await_backup(&cluster);
    shell.run("rondo backup schedule --off");
    let is_idle = |node: &TestNode| {
        let jobs = http_json(node.admin, "/admin/jobs").unwrap_or_default();
        jobs["jobs"].as_array().into_iter().flatten().all(|job| job["state"] != "running")
    };
    assert!(eventually(|| cluster.nodes().iter().all(is_idle)));
    for node in cluster.nodes() {
        assert!(!node.log().contains("the scheduled backup failed"), "{}", node.log());
    }
    drop(feeds);
    [0, 1, 3, 4].into_iter().for_each(|index| cluster.node(index).kill());
    restore_each(&cluster.directory.path().join("backups"), &kept, &busy);
}

/// Each backup must hold every key. The last one has begun after the last write, and is restored in full.
fn restore_each(backups: &Path, kept: &Account, busy: &Account) {
    let (code, listed) = rondo_json(&["backup", "list", &backups.display().to_string()]);
    let all: &[Value] = listed["common"].as_array().expect("a list");
    assert!(code == 0 && 3 <= all.len() && all.iter().all(|backup| backup["whole"] == true), "{listed}");
    let names: Vec<&str> = all.iter().filter_map(|backup| backup["name"].as_str()).collect();
    let (last, earlier) = names.split_last().expect("there are three");
    let single = TestCluster::start(1, 1);
    let client = single.connect();
    for (number, name) in earlier.iter().enumerate() {
        let copy = format!("copy-{number}");
        let (code, report) = restore(&single, backups, &[name], &["--keyspace", "default", "--as", &copy]);
        assert_eq!((code, &report["restored"]), (0, &(kept.len() + busy.len()).into()), "{name}: {report}");
        kept.check_all(&client, &patient().keyspace(&copy));
    }
    let (code, report) = restore(&single, backups, &[last], &[]);
    assert_eq!((code, &report["restored"]), (0, &(kept.len() + busy.len() + LARGE_VALUES).into()), "{report}");
    [kept, busy].iter().for_each(|account| account.check_all(&client, &patient()));
}
