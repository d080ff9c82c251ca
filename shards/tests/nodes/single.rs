//! One node: a get returns the value of a put, on any core, and after a restart.

use core::time::Duration;
use std::sync::mpsc;
use std::thread;
use std::time::Instant;

use rondo_protocol::ring::VNodeBits;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::{BatchKind, ClientReply, DataAnswer};
use rondo_shards::{Node, NodeConfig, Phase, RequestKind, ShardReport};
use rondo_test_common::raw::{RawClient, delete, get, put, value_of};
use tempfile::tempdir;

use crate::world::{LONG, config, eventually, free_address, start_alone, start_in};

#[test]
fn a_key_put_on_one_core_is_got_and_deleted_on_any() {
    let (_data, node) = start_alone(2);
    let address = node.status().listen;
    let mut cores = [0, 1].map(|shard| RawClient::hello(address, Some(shard)).0);
    for (writer, reader) in [(0, 1), (1, 0)] {
        for number in 0..20 {
            let name = format!("key-{number}");
            let value = format!("value-{writer}-{number}");
            let stored = cores[writer].ask(&put(&name, value.as_bytes()));
            assert!(matches!(stored, DataAnswer::Stored { receipt, .. } if receipt.answered == 1), "{stored:?}");
            assert_eq!(value_of(&cores[reader].ask(&get(&name))), Some(value.as_bytes()));
        }
    }
    assert!(matches!(cores[0].ask(&delete("key-7")), DataAnswer::Stored { .. }));
    let gone = cores[1].ask(&get("key-7"));
    assert!(matches!(&gone, DataAnswer::NotFound { context, .. } if !context.is_empty()), "{gone:?}");
    assert!(matches!(cores[1].ask(&get("never")), DataAnswer::NotFound { .. }));
    assert!(node.stop(LONG).is_clean);
}

#[test]
fn an_idle_node_answers_at_once() {
    /// Longer than the time between two ticks of an idle shard, which would hide a lost wake.
    const IDLE: Duration = Duration::from_millis(60);
    const ROUNDS: usize = 30;
    let (_data, node) = start_alone(2);
    // The key belongs to one of the shards, which the other one has to wake.
    for shard in [0, 1] {
        let mut client = RawClient::hello(node.status().listen, Some(shard)).0;
        let mut wait = || {
            thread::sleep(IDLE);
            let asked = Instant::now();
            assert!(matches!(client.ask(&get("key")), DataAnswer::NotFound { .. }));
            asked.elapsed()
        };
        let mut waits = [(); ROUNDS].map(|()| wait());
        // The machine may be busy, so not every answer counts. Those that wait for a tick take 25 ms on average.
        waits.sort();
        assert!(waits[ROUNDS / 3] < Duration::from_millis(5), "shard {shard}: {waits:?}");
    }
    node.stop(LONG);
}

#[test]
fn a_connection_is_answered_by_the_core_it_asks_for() {
    let (_data, node) = start_alone(2);
    for number in 0..40 {
        let (mut client, hello) = RawClient::hello(node.status().listen, Some(number % 2));
        assert_eq!((hello.shard.0, hello.shards), (number % 2, 2));
        assert!(client.is_alive());
    }
    let dealt = [0; 4].map(|_| RawClient::hello(node.status().listen, None).1.shard.0);
    assert_eq!(dealt.iter().filter(|shard| **shard == 0).count(), 2, "who does not care is dealt in turn: {dealt:?}");
    node.stop(LONG);
}

#[test]
fn a_batch_is_answered_in_order_each_item_with_its_own_result() {
    let (_data, node) = start_alone(2);
    let mut client = RawClient::greeted(node.status().listen);
    let puts: Vec<_> = (0..100).map(|number| put(&format!("key-{number}"), &[number; 100])).collect();
    let stored = client.ask_batch(BatchKind::Put, &puts);
    assert!(stored.len() == 100 && stored.iter().all(|answer| matches!(answer, DataAnswer::Stored { .. })));
    let gets: Vec<_> = (0..110).rev().map(|number| get(&format!("key-{number}"))).collect();
    let found = client.ask_batch(BatchKind::Get, &gets);
    for (number, answer) in (0..110_u8).rev().zip(&found) {
        let expected = [number; 100];
        assert_eq!(value_of(answer), (number < 100).then_some(&expected[..]), "item {number}");
    }
    node.stop(LONG);
}

#[test]
fn acknowledged_writes_survive_a_clean_restart_with_the_same_incarnation() {
    let (data, node) = start_alone(2);
    let incarnation = node.status().incarnation;
    let mut client = RawClient::greeted(node.status().listen);
    for number in 0..200 {
        let stored = client.ask(&put(&format!("key-{number}"), &[number; 1000]));
        assert!(matches!(stored, DataAnswer::Stored { .. }), "{stored:?}");
    }
    assert!(node.stop(LONG).is_clean);
    let node = start_in(data.path(), 2);
    assert_eq!(node.status().incarnation, incarnation, "a clean stop keeps the incarnation");
    let mut client = RawClient::greeted(node.status().listen);
    for number in 0..200 {
        assert_eq!(value_of(&client.ask(&get(&format!("key-{number}")))), Some(&[number; 1000][..]));
    }
    node.stop(LONG);
}

#[test]
fn more_than_the_memtable_holds_goes_through_checkpoints_and_is_still_found() {
    let data = tempdir().expect("a temporary directory");
    let mut small = config("a", free_address(), &[], data.path(), 1);
    (small.memtable_bytes, small.cache_bytes) = (1 << 20, 1 << 20);
    let node = Node::start(small).expect("it starts");
    let mut client = RawClient::greeted(node.status().listen);
    for round in 0..8_u8 {
        let puts: Vec<_> = (0..100).map(|number| put(&format!("key-{round}-{number}"), &[round; 4000])).collect();
        // The store may answer `Busy` while its checkpoint lags, so the client retries.
        eventually("a batch is taken", || {
            let stored = client.ask_batch(BatchKind::Put, &puts);
            stored.iter().all(|answer| matches!(answer, DataAnswer::Stored { .. })).then_some(())
        });
    }
    eventually("a checkpoint", || (node.status().shards[0].store.checkpoints > 0).then_some(()));
    for round in 0..8_u8 {
        for number in (0..100).step_by(9) {
            let answer = client.ask(&get(&format!("key-{round}-{number}")));
            assert_eq!(value_of(&answer), Some(&[round; 4000][..]), "{answer:?}");
        }
    }
    assert!(node.stop(LONG).is_clean);
}

#[test]
fn a_draining_node_refuses_new_requests_and_takes_no_connections() {
    let (_data, node) = start_alone(1);
    let mut client = RawClient::greeted(node.status().listen);
    assert!(matches!(client.ask(&put("key", b"value")), DataAnswer::Stored { .. }));
    assert_eq!(node.drain(LONG), 0);
    assert_eq!(node.status().phase, Phase::Draining);
    let refused = client.ask(&put("key", b"other"));
    assert!(matches!(refused, DataAnswer::Refused { refusal: Refusal::Stopping, .. }), "{refused:?}");
    assert!(node.stop(Duration::ZERO).is_clean);
}

#[test]
fn answers_to_pipelined_requests_carry_their_numbers() {
    let (_data, node) = start_alone(2);
    let mut client = RawClient::greeted(node.status().listen);
    let mut open: Vec<_> = (0..200).map(|number| client.send_request(&put(&format!("key-{number}"), b"x"))).collect();
    while !open.is_empty() {
        let Some((id, ClientReply::Data(DataAnswer::Stored { .. }))) = client.reply() else { panic!("no answer") };
        open.retain(|other| *other != id);
    }
    let puts = |report: &ShardReport| {
        let default = report.answers.keyspaces().iter().find(|keyspace| &*keyspace.name == "default");
        let default = default.expect("it is there from the first report on");
        let [done, ..] = default.requests[RequestKind::Put as usize];
        assert_eq!(done, default.latency[RequestKind::Put as usize].count());
        done
    };
    eventually("every answer is counted and measured", || {
        let counted: u64 = node.status().shards.iter().map(|shard| puts(&shard.report)).sum();
        (counted == 200).then_some(())
    });
    node.stop(LONG);
}

#[test]
fn one_core_that_does_not_exist_ends_the_start_with_a_reason() {
    let data = tempdir().expect("a temporary directory");
    let mut config = config("a", free_address(), &[], data.path(), 2);
    config.cores = vec![0, 500];
    let (answer, answers) = mpsc::channel();
    thread::spawn(move || answer.send(Node::start(config).err().map(|error| error.to_string())));
    let error = answers.recv_timeout(LONG).expect("the start ends").expect("it fails");
    assert!(error.contains("shard 1"), "{error}");
}

#[test]
fn a_new_cluster_gets_vnodes_for_even_shards_and_a_restored_directory_keeps_its_own() {
    let data = tempdir().expect("a temporary directory");
    let bits_with = |least| {
        let (vnode_bits, config) =
            (VNodeBits::new(least).expect("a size"), config("a", free_address(), &[], data.path(), 3));
        let node = Node::start(NodeConfig { vnode_bits, may_raise_vnode_bits: true, ..config }).expect("it starts");
        let bits = node.status().view.ring.bits().get();
        node.stop(LONG);
        bits
    };
    assert_eq!(bits_with(2), 5, "three shards keep 6, 5 and 5 of 16 vnodes, and 11, 11 and 10 of 32");
    let files = std::fs::read_dir(data.path().join("a")).expect("it exists").flatten();
    let is_not_restored = |name: &str| name.starts_with("topology") || name.starts_with("started");
    for file in files.filter(|file| is_not_restored(&file.file_name().to_string_lossy())) {
        std::fs::remove_file(file.path()).expect("it can be removed");
    }
    assert_eq!(bits_with(7), 5);
}
