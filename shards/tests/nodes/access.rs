//! Admission to a cluster whose nodes have a cluster key.

use core::ops::ControlFlow;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rondo_protocol::access::{Access, Rights};
use rondo_protocol::wire::DataAnswer;
use rondo_shards::{FoundingCommand, Node, NodeConfig};
use rondo_test_common::raw::{RawClient, get, put, value_of};
use tempfile::tempdir;

use crate::cluster::Cluster;
use crate::world::{LONG, close_to, cluster_key, config, eventually, free_address};

/// A node of a cluster with this key. Each digit stands for a key; without one the node has none.
fn start(name: &str, own: SocketAddr, join: &[SocketAddr], data: &Path, key: Option<char>) -> Result<Node, String> {
    let cluster_keys = key.map(|digit| cluster_key(data, digit));
    Node::start(NodeConfig { cluster_keys, ..config(name, own, join, data, 1) }).map_err(|error| error.to_string())
}

#[test]
fn only_nodes_with_the_cluster_key_join_and_only_such_clusters() {
    let data = tempdir().expect("a temporary directory");
    let [closed, open] = [free_address(), free_address()];
    let first = start("a", closed, &[], data.path(), Some('1')).expect("it starts");
    assert_eq!(*first.view().access, Access::closed());
    for (name, key) in [("b", None), ("c", Some('2'))] {
        let error = start(name, free_address(), &[closed], data.path(), key).expect_err("it has not the key");
        assert!(error.contains("cluster key"), "{error}");
    }
    let second = start("d", free_address(), &[closed], data.path(), Some('1')).expect("it has the key");
    eventually("they have a link", || second.status().peers.iter().any(|peer| peer.is_up).then_some(()));
    assert_eq!(first.view().ring.nodes().len(), 2, "nobody else became a member");

    let stranger = start("e", open, &[], data.path(), None).expect("it starts");
    let error = start("f", free_address(), &[open], data.path(), Some('1')).expect_err("that one has no key");
    assert!(error.contains("cluster key"), "{error}");
    [first, second, stranger].into_iter().for_each(|node| assert_eq!(node.stop(LONG).left, 0));
}

#[test]
fn a_member_that_has_lost_its_disk_comes_back_to_a_closed_cluster() {
    let data = tempdir().expect("a temporary directory");
    let [one, other] = [free_address(), free_address()];
    let first = start("a", one, &[], data.path(), Some('1')).expect("it starts");
    let second = start("b", other, &[one], data.path(), Some('1')).expect("it has the key");
    assert_eq!(second.stop(LONG).left, 0);
    fs::remove_dir_all(data.path().join("b")).expect("removed");
    let error = start("b", other, &[one], data.path(), Some('2')).expect_err("it has another key");
    assert!(error.contains("cluster key"), "{error}");
    // The refused node has encrypted its new directory under the wrong key.
    fs::remove_dir_all(data.path().join("b")).expect("removed");
    let second = start("b", other, &[one], data.path(), Some('1')).expect("it has the key");
    eventually("they have a link", || second.status().peers.iter().any(|peer| peer.is_up).then_some(()));
    [first, second].into_iter().for_each(|node| assert_eq!(node.stop(LONG).left, 0));
}

#[test]
#[ignore = "second tier: slow"]
fn two_of_three_nodes_of_a_closed_cluster_lose_their_disks_and_are_filled_by_the_third() {
    let mut cluster = Cluster::start_with(1, Some('1'));
    let client = |cluster: &Cluster, place: usize| {
        RawClient::user(cluster.nodes[place].as_ref().expect("it runs").status().listen, "ops")
    };
    close_to(cluster.nodes[0].as_ref().expect("it runs"), &[("ops", Rights { admin: true, ..Rights::default() })]);
    let names: Vec<String> = (0..50).map(|number| format!("key-{number}")).collect();
    let mut writer = client(&cluster, 0);
    for name in &names {
        assert!(matches!(writer.ask(&put(name, name.as_bytes())), DataAnswer::Stored { .. }));
    }
    cluster.lose_disks(&[1, 2]);
    cluster.await_whole();
    cluster.stop_node(0);
    for place in [1, 2] {
        let mut reader = client(&cluster, place);
        for name in &names {
            assert_eq!(value_of(&reader.ask(&get(name))), Some(name.as_bytes()), "{name} at node {place}");
        }
    }
    cluster.nodes.into_iter().flatten().for_each(|node| assert_eq!(node.stop(LONG).left, 0));
}

#[test]
fn a_node_with_the_cluster_key_founds_no_cluster_with_one_that_has_none() {
    let data = tempdir().expect("a temporary directory");
    let [closed, open] = [free_address(), free_address()];
    let (is_over, (_orders, wanted)) = (AtomicBool::new(false), flume::bounded::<FoundingCommand>(0));
    let until_over =
        |_| if is_over.load(Ordering::Relaxed) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    thread::scope(|scope| {
        let without = config("b", open, &[closed, open], data.path(), 1);
        let waiting = scope.spawn(|| Node::start_watched(without, &until_over, &wanted));
        let refused = start("a", closed, &[closed, open], data.path(), Some('1'));
        is_over.store(true, Ordering::Relaxed);
        let error = refused.expect_err("the other one has no key");
        assert!(error.contains(&open.to_string()) && error.contains("cluster-key-file"), "{error}");
        assert!(waiting.join().expect("no panic").is_err(), "it was interrupted");
    });
}

#[test]
fn a_node_that_hangs_up_while_it_starts_is_asked_again_and_one_without_tls_is_not() {
    let data = tempdir().expect("a temporary directory");
    let address = free_address();
    let listener = TcpListener::bind(address).expect("it is free");
    let join = |name: &str| start(name, free_address(), &[address], data.path(), Some('1'));
    let error = thread::scope(|scope| {
        let refused = scope.spawn(|| join("b"));
        let (mut stream, _) = listener.accept().expect("it calls");
        assert_ne!(stream.read(&mut [0; 4096]).expect("it says something"), 0);
        stream.write_all(b"I do not know what you mean").expect("it listens");
        refused.join().expect("no panic").expect_err("it has no TLS")
    });
    assert!(error.contains("it does not support TLS"), "{error}");
    let nodes = thread::scope(|scope| {
        let second = scope.spawn(|| join("c"));
        listener.set_nonblocking(true).expect("it is open");
        (0..3).for_each(|_| drop(eventually("it calls again", || listener.accept().ok())));
        drop(listener);
        let first = start("a", address, &[], data.path(), Some('1')).expect("it starts");
        [first, second.join().expect("no panic").expect("it is let in")]
    });
    nodes.into_iter().for_each(|node| assert_eq!(node.stop(LONG).left, 0));
}
