//! Watches in a cluster that has nodes of a released version.

use std::path::PathBuf;

use rondo_client::FeedWanted;

use super::{FIRST, SECOND, released, unpack_program};
use crate::support::account::patient;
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
