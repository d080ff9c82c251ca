//! Overloading clients: the node stays within its announced memory bound, and serves the other clients.

use std::time::Duration;

use rondo_protocol::limits::VALUE_BYTES_MAX;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::RequestOptions;
use rondo_protocol::wire::{BatchKind, ClientReply, DataAnswer, encode_batch};

use crate::support::raw::{RawClient, frame, get, put};
use crate::support::{SMALL, TestCluster, TestNode, eventually, metric};

/// Asserts that a well-behaved client can put and get repeatedly, while the node's memory stays within its bound.
fn assert_serves_within_bounds(node: &TestNode) {
    let bound = metric(node.admin, "rondo_memory_bound_bytes");
    let (mut client, mut resident) = (RawClient::greeted(node.client), 0.0_f64);
    for number in 0..100 {
        assert!(matches!(client.ask(&put("small", &[number; 100])), DataAnswer::Stored { .. }));
        assert!(matches!(client.ask(&get("small")), DataAnswer::Found { .. }));
        resident = resident.max(metric(node.admin, "process_resident_memory_bytes"));
    }
    eprintln!("{} MiB in memory, {} MiB were announced", resident as u64 >> 20, bound as u64 >> 20);
    assert!(resident <= bound);
}

#[test]
fn sixteen_clients_that_never_read_cost_no_more_than_was_announced() {
    let mut cluster = TestCluster::start_with(1, 1, SMALL);
    let node = cluster.node(0);
    let mut writer = RawClient::greeted(node.client);
    assert!(matches!(writer.ask(&put("large", &vec![7; VALUE_BYTES_MAX])), DataAnswer::Stored { .. }));
    // A hundred mebibytes of answers for each of them.
    let asked = frame(2, &get("large")).repeat(100);
    let deaf: Vec<RawClient> = (0..16)
        .map(|_| {
            let mut client = RawClient::greeted(node.client);
            client.send(&asked);
            client
        })
        .collect();
    assert_serves_within_bounds(node);
    drop(deaf);
    assert!(matches!(writer.ask(&get("large")), DataAnswer::Found { .. }));
}

#[test]
fn of_fifty_clients_that_stop_amid_a_frame_the_greediest_go() {
    let mut cluster = TestCluster::start_with(1, 1, SMALL);
    let node = cluster.node(0);
    let puts = vec![put("half", &vec![7; VALUE_BYTES_MAX]); 7];
    let mut frame = Vec::new();
    encode_batch(1, BatchKind::Put, &RequestOptions::default(), &puts, &mut frame).expect("it fits a frame");
    let mut halves: Vec<RawClient> = (0..50)
        .map(|_| {
            let mut client = RawClient::greeted(node.client);
            // The node may never read all of it.
            client.stream.set_write_timeout(Some(Duration::from_secs(5))).expect("a timeout can be set");
            client.send(&frame[..frame.len() - 1]);
            client
        })
        .collect();
    assert!(eventually(|| metric(node.admin, r#"rondo_connections_closed_total{reason="slow"}"#) >= 40.0));
    // Finish the frame immediately: under this load the node waits only a few seconds for a client.
    let mut last = halves.pop().expect("there are fifty");
    last.send(&frame[frame.len() - 1..]);
    match last.reply() {
        Some((1, ClientReply::Batch(answers))) => {
            let is_done = |answer: &DataAnswer| {
                matches!(answer, DataAnswer::Stored { .. } | DataAnswer::Refused { refusal: Refusal::Busy, .. })
            };
            assert!(answers.iter().all(is_done), "{answers:?}");
        }
        other => panic!("the last one is no longer served: {other:?}"),
    }
    assert_serves_within_bounds(node);
}
