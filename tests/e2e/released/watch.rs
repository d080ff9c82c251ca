//! Watches in a cluster that has nodes of a released version.

use std::path::PathBuf;

use rondo_client::{Changed, FeedWanted};

use super::{FIRST, SECOND, released, unpack_program};
use crate::support::account::patient;
use crate::support::shell::Shell;
use crate::support::{REGISTERS, TestCluster};
use crate::watch::feed::Mirror;
use crate::watch::{next_state, next_values};

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_watch_names_a_node_that_is_too_old_and_works_once_a_majority_is_upgraded() {
    for commit in [FIRST, SECOND] {
        let Some(folder) = released(commit) else { return };
        let mut cluster = TestCluster::lay_out(3, 1);
        cluster.configure(REGISTERS);
        let old = unpack_program(&folder, cluster.directory.path());
        for node in 0..3 {
            cluster.node(node).program.clone_from(&old);
            cluster.node(node).unset("--redis-listen");
        }
        cluster.found();
        let error = next_state(&mut cluster.connect().watch(["key"], &patient())).expect_err("no node has watches");
        assert!(error.to_string().contains("cannot watch keys yet: upgrade it"), "{commit}: {error}");

        let error =
            cluster.connect().feed(&FeedWanted::new().from_now(true), &patient()).next().expect_err("nor feeds");
        assert!(error.to_string().contains("cannot watch keys yet: upgrade it"), "{commit}: {error}");

        for node in 0..2 {
            cluster.node(node).stop();
            cluster.node(node).program = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
            cluster.node(node).restart();
            cluster.wait_until_in_sync();
        }
        let client = cluster.connect();
        for keyspace in ["default", "registers"] {
            let options = patient().keyspace(keyspace);
            let mut watch = client.watch(["key"], &options);
            assert_eq!(next_values(&mut watch), [""; 0], "{commit}");
            client.put("key", "value", &options).expect("stored");
            assert_eq!(next_values(&mut watch), ["value"], "{commit}");
            let mut mirror = Mirror::default();
            mirror.resume(&client, &FeedWanted::new(), &options);
            assert_eq!(mirror.values.len(), 1, "{commit}");
        }
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn cursors_pass_between_this_version_and_the_last_one_whose_nodes_keep_no_expiry() {
    let Some(folder) = released("a295e246") else { return };
    let mut cluster = TestCluster::lay_out(1, 2);
    cluster.configure(REGISTERS);
    let old = unpack_program(&folder, cluster.directory.path());
    cluster.node(0).program.clone_from(&old);
    cluster.found();
    let (client, keeping) = (cluster.connect(), patient().keyspace("registers").keep_expiry(true));
    client.update("key", &keeping, |_| Some("first")).expect("an absent key has no expiry to keep");
    let error = client.update("key", &keeping, |_| Some("second")).expect_err("the node is too old");
    assert!(error.changed() == Changed::Nothing && error.to_string().contains("upgrade it"), "{error}");

    let mut shell = Shell::beside(&cluster);
    shell.define("OLD", old.display());
    shell.define("FEED", "watch --all --once --cursor-file cursor");
    shell.expect("OLD FEED", 0, "loaded");
    for (turn, program) in ["rondo", "OLD", "rondo", "OLD"].into_iter().enumerate() {
        if turn == 2 {
            cluster.node(0).stop();
            cluster.node(0).program = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
            cluster.node(0).restart();
        }
        cluster.put(&format!("key-{turn}"), "value");
        assert!(!shell.expect(&format!("{program} FEED"), 0, &format!("key-{turn}")).contains("reset"), "{turn}");
    }
}
