//! Background jobs that a node gives to the store threads of its shards.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use rondo_protocol::wire::DataAnswer;
use rondo_shards::ShardJob;
use rondo_storage::scrub::check_shard_store;
use rondo_storage::{JobProgress, Keyring, Wounds};
use rondo_test_common::raw::{RawClient, put};

use crate::world::{LONG, start_alone};

#[test]
fn a_job_that_asks_for_a_checkpoint_finds_all_that_was_acknowledged() {
    let (_data, node) = start_alone(2);
    let mut client = RawClient::greeted(node.status().listen);
    for number in 0..50 {
        let stored = client.ask(&put(&format!("key-{number}"), b"value"));
        assert!(matches!(stored, DataAnswer::Stored { .. }), "{stored:?}");
    }
    let never = Arc::new(AtomicBool::new(false));
    let (sender, begun) = flume::unbounded();
    node.run_on_shards(|_| {
        let sender = sender.clone();
        ShardJob::new(Arc::clone(&never), move |start| sender.send(start).expect("the test listens")).after_checkpoint()
    });
    drop(sender);
    let count = || {
        let start = begun.recv_timeout(LONG).expect("it runs");
        check_shard_store(
            &start.directory,
            &Keyring::PLAIN,
            &Wounds::default(),
            Default::default(),
            &JobProgress::default(),
            &never,
        )
        .objects
    };
    assert_eq!(count() + count(), 50);
    assert!(begun.recv_timeout(LONG).is_err(), "when jobs end, so do their channels");
    assert!(node.stop(LONG).is_clean);
}

#[test]
fn a_cancelled_job_never_begins() {
    let (_data, node) = start_alone(1);
    let (sender, begun) = flume::unbounded();
    let sender = &sender;
    node.run_on_shards(|_| {
        let sender = sender.clone();
        ShardJob::new(Arc::new(AtomicBool::new(true)), move |_| sender.send(()).expect("the test listens"))
    });
    node.stop(LONG);
    assert!(begun.try_recv().is_err());
}
