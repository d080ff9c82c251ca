//! The behaviour of a shard after its log is sealed, and when its store thread is busy or has ended.

use std::sync::Arc;

use bytes::Bytes;
use rondo_driver::{DiskLook, HousekeepingTask, LogTask, Output, Outputs, ShardJob, WriterTask};
use rondo_protocol::access::Principal;
use rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT;
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::repair::TreeNode;
use rondo_protocol::ring::{Copies, ObjectKey, ReplicaGroup, VNode};
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::{ClientRequest, Event};
use rondo_storage::{Lsn, StoreAnswer, StoreRequest, run_ready};

use crate::support::{NOW, end_turn, key, message, object_of_b, open, replicate};

/// A key that only the sorted store may hold.
const COLD: &str = "cold";

/// A client writes the cold key, for which the stored object must be loaded.
fn put_cold(number: u64) -> Event {
    let request = DataRequest::Put {
        key: key(COLD),
        options: RequestOptions::default(),
        context: Bytes::new(),
        value: "v".into(),
    };
    let (origin, principal) = (Origin(number, 0), Principal::Anonymous);
    Event::Request(ClientRequest { origin, principal, arrived: NOW.instant, request }.into())
}

/// A client reads it.
fn get_cold(arrived: Instant, routed: Bytes) -> Event {
    let key = ObjectKey::from_routed(routed).expect("a key");
    let request = DataRequest::Get { key, options: RequestOptions::default() };
    Event::Request(ClientRequest { origin: Origin(0, 0), principal: Principal::Anonymous, arrived, request }.into())
}

fn is_unreadable(output: &Output, number: u64) -> bool {
    matches!(output, Output::Reply { origin, reply: DataReply::Refused { refusal: Refusal::Unreadable, .. }, .. }
        if origin.0 == number)
}

#[test]
fn nothing_is_appended_after_the_log_is_sealed() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a", "b"], &[COLD]);
    let mut out = Outputs::new();
    shard.handle(NOW, replicate("before"), &mut out);
    shard.stop();
    let seal = loop {
        shard.end_turn(NOW, &mut out);
        match out.remove(0) {
            Output::Log(task @ LogTask::Housekeeping(HousekeepingTask::Seal)) => break task,
            Output::Log(task) => shard.log_done(NOW, run_ready(log.perform(task)), &mut out),
            _ => {}
        }
    };

    let appended = shard.store().last_lsn();
    assert!(appended > Lsn(0), "the earlier message was handled");
    shard.handle(NOW, replicate("after"), &mut out);
    shard.end_turn(NOW, &mut out);
    assert_eq!(shard.store().last_lsn(), appended);

    shard.log_done(NOW, run_ready(log.perform(seal)), &mut out);
    shard.end_turn(NOW, &mut out);
    shard.store_answered(NOW, StoreAnswer::Stopped, &mut out);
    assert_eq!(shard.ended(), Some(true));
}

#[test]
fn a_failed_store_thread_leaves_no_read_unanswered_and_no_key_blocked() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, _log) = open(directory.path(), &["a"], &[COLD]);
    let mut out = Outputs::new();
    shard.handle(NOW, put_cold(1), &mut out);
    shard.end_turn(NOW, &mut out);
    assert!(out.iter().any(|output| matches!(output, Output::Store(StoreRequest::Get(_)))), "{out:?}");
    out.clear();
    shard.store_answered(NOW, StoreAnswer::Failed("it panicked".to_owned()), &mut out);
    assert!(out.iter().any(|output| is_unreadable(output, 1)), "{out:?}");
    shard.handle(NOW, put_cold(2), &mut out);
    assert!(out.iter().any(|output| is_unreadable(output, 2)), "{out:?}");
}

#[test]
fn requests_to_a_store_thread_that_has_ended_are_not_repeated() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a", "b"], &[COLD]);
    let mut out = Outputs::new();
    shard.store_answered(NOW, StoreAnswer::Failed("it panicked".to_owned()), &mut out);
    let group = ReplicaGroup { vnode: VNode(5), copies: Copies::steady(2) };
    let compare =
        PeerMessage::Compare { ticket: Ticket::from_u64(7), group, parts: vec![TreeNode::WHOLE], reads_store: false };
    shard.handle(NOW, message(compare), &mut out);
    shard.handle(NOW, replicate("new"), &mut out);
    shard.run(ShardJob::new(Arc::default(), |_| {}).after_checkpoint());
    let refused: Vec<usize> = (0..10).map(|_| end_turn(&mut shard, &mut log, &mut out)).collect();
    assert_eq!(refused[5..], [0; 5], "{refused:?}");
}

#[test]
fn a_store_thread_without_room_is_asked_for_nothing_that_has_timed_out() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, _log) = open(directory.path(), &["a"], &[COLD]);
    let (mut out, mut now, mut asked) = (Outputs::new(), NOW, Vec::new());
    for _ in 0..100 {
        shard.handle(now, get_cold(now.instant, key(COLD).routed().clone()), &mut out);
        shard.end_turn(now, &mut out);
        asked.clear();
        for output in out.drain(..) {
            let Output::Store(request) = output else { continue };
            if let StoreRequest::Get(reads) = &request {
                asked.push(reads.len());
            }
            shard.take_back(request);
        }
        now.instant = now.instant + REQUEST_TIMEOUT_DEFAULT;
        shard.tick(now, DiskLook::default(), &mut out);
    }
    assert_eq!(asked, [2], "the last read, and the one that timed out after it had been taken back");
}

#[test]
fn a_get_that_waits_for_the_disk_keeps_nothing_of_its_request() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, _log) = open(directory.path(), &["a"], &[COLD]);
    let (mut out, mut now, received) = (Outputs::new(), NOW, Bytes::copy_from_slice(key(COLD).routed()));
    shard.handle(now, get_cold(now.instant, received.clone()), &mut out);
    shard.end_turn(now, &mut out);
    now.instant = now.instant + REQUEST_TIMEOUT_DEFAULT / 2;
    shard.tick(now, DiskLook::default(), &mut out);
    assert_eq!(shard.core().in_flight(), 1, "the get still waits");
    assert!(received.is_unique(), "the buffer can be used again");
}

#[test]
fn a_stored_copy_keeps_no_buffer_of_its_link() {
    for value_bytes in [1, 1000, 40_000] {
        let directory = tempfile::tempdir().expect("a directory");
        let (mut shard, mut log) = open(directory.path(), &["a", "b"], &[]);
        let (mut out, key) = (Outputs::new(), key("key"));
        let received = Bytes::copy_from_slice(object_of_b(&vec![7; value_bytes]).bytes());
        let object = EncodedObject::decode(received.clone()).expect("an object");
        shard.handle(
            NOW,
            message(PeerMessage::Replicate { ticket: Ticket::from_u64(0), key, object, terms: Default::default() }),
            &mut out,
        );
        end_turn(&mut shard, &mut log, &mut out);
        assert!(Lsn(0) < shard.store().committed_lsn(), "the copy is stored");
        assert!(received.is_unique(), "a value of {value_bytes} bytes");
    }
}

#[test]
fn a_backlog_of_compaction_is_a_trouble_once_it_has_lasted_and_until_it_ends() {
    use rondo_protocol::trouble::Trouble::MergeBacklog;
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, _log) = open(directory.path(), &["a"], &[]);
    let mut now = NOW;
    let mut is_trouble_after_a_while = |runs_per_key| {
        now.instant = now.instant + rondo_driver::limits::BACKLOG_TROUBLE_AFTER * 6 / 10;
        shard.tick(now, DiskLook::default(), &mut Outputs::new());
        let store = rondo_storage::sorted_store::StoreSizes { runs_per_key, ..Default::default() };
        shard.measured(Some(rondo_storage::ShardSizes { store, ..Default::default() }));
        shard.troubles(now).contains(MergeBacklog)
    };
    assert_eq!(
        [55, 55, 30, 55, 55, 55, 30].map(&mut is_trouble_after_a_while),
        [false, false, false, false, false, true, false]
    );
}

#[test]
fn a_compaction_backlog_makes_batches_small_and_delays_each_briefly() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a", "b"], &[]);
    let (mut out, mut now) = (Outputs::new(), NOW);
    let write_delay_per_mib = core::time::Duration::from_secs(20);
    let store = rondo_storage::sorted_store::StoreSizes { write_delay_per_mib, ..Default::default() };
    shard.measured(Some(rondo_storage::ShardSizes { store, ..Default::default() }));
    (0..100).for_each(|number| shard.handle(now, replicate(&format!("key-{number}")), &mut out));
    let mut batches = 0;
    while !shard.is_log_idle() {
        shard.end_turn(now, &mut out);
        let Some(task) =
            out.drain(..).find_map(|output| if let Output::Log(task) = output { Some(task) } else { None })
        else {
            let due = shard.next_tick(now);
            assert!(due - now.instant <= rondo_driver::limits::WRITES_WAIT_MAX, "{due:?}");
            now.instant = due.max(now.instant + core::time::Duration::from_millis(1));
            continue;
        };
        batches += usize::from(matches!(task, LogTask::Writer(WriterTask::Write { .. })));
        shard.log_done(now, run_ready(log.perform(task)), &mut out);
    }
    assert!(5 < batches && 50_000 < shard.counters().writes_delayed_micros, "{batches}, {:?}", shard.counters());
    assert_eq!(shard.core().stats().busy, 0);
}

#[test]
fn a_lookup_whose_get_has_timed_out_is_not_started() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a"], &[COLD]);
    let mut out = Outputs::new();
    shard.handle(NOW, get_cold(NOW.instant, key(COLD).routed().clone()), &mut out);
    assert_eq!(shard.store().stats().cold_total, 1);
    let mut later = NOW;
    later.instant = NOW.instant + core::time::Duration::from_secs(60);
    shard.tick(later, DiskLook::default(), &mut out);
    end_turn(&mut shard, &mut log, &mut out);
    let stats = shard.store().stats();
    assert_eq!((shard.core().in_flight(), stats.device_reads_total + stats.slow_gets_total), (0, 0));
}

#[test]
fn batches_are_written_while_the_manifest_of_a_checkpoint_is_pending() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a", "b"], &[]);
    let mut out = Outputs::new();
    shard.handle(NOW, replicate("first"), &mut out);
    while !shard.is_log_idle() {
        end_turn(&mut shard, &mut log, &mut out);
    }
    shard.run(ShardJob::new(Default::default(), drop).after_checkpoint());
    let mut finish = None;
    for number in 0..10 {
        shard.handle(NOW, replicate(&format!("key-{number}")), &mut out);
        shard.end_turn(NOW, &mut out);
        for output in core::mem::take(&mut out) {
            match output {
                Output::Store(StoreRequest::Checkpoint(table)) => {
                    assert!(!table.is_awaited(), "only a job waits for it, which is background work");
                    shard.store_answered(NOW, StoreAnswer::Applied(table), &mut out);
                }
                Output::Store(StoreRequest::Get(reads)) => {
                    let absent = reads.into_iter().map(|read| (read, Ok(None))).collect();
                    shard.store_answered(NOW, StoreAnswer::Got(absent), &mut out);
                }
                Output::Log(task @ LogTask::Housekeeping(_)) => assert!(finish.replace(task).is_none()),
                Output::Log(task) => shard.log_done(NOW, run_ready(log.perform(task)), &mut out),
                _ => {}
            }
        }
    }
    assert!(Lsn(8) <= shard.store().committed_lsn(), "{}", shard.store().committed_lsn());
    assert_eq!(shard.store().stats().checkpoints_total, 0);
    shard.log_done(NOW, run_ready(log.perform(finish.expect("it was applied"))), &mut out);
    assert_eq!(shard.store().stats().checkpoints_total, 1);
}

#[test]
fn slow_syncs_lower_the_spare_rate_only_if_they_serve_requests() {
    use core::time::Duration;
    use rondo_driver::background::TurnCpu;
    use rondo_storage::limits::{DEVICE_WINDOW, SPARE_RATE_MIN};
    use rondo_storage::{CpuBudget, Limiters};
    for (is_request, expected) in [(true, Some(SPARE_RATE_MIN)), (false, None)] {
        let directory = tempfile::tempdir().expect("a directory");
        let (mut shard, mut log) = open(directory.path(), &["a"], &[]);
        let (mut out, mut now, mut limiter) = (Outputs::new(), NOW, rondo_storage::DeviceLimiter::default());
        for number in 0..20 {
            let key = key(&format!("key-{number}"));
            if is_request {
                shard.handle(now, get_cold(now.instant, key.routed().clone()), &mut out);
            }
            // This bypasses the link, so the shard does not count it as a peer's request.
            let (ticket, object) = (rondo_protocol::ticket::Ticket::from_u64(0), object_of_b(b"v"));
            shard.handle(
                now,
                message(PeerMessage::Replicate { ticket, key, object, terms: Default::default() }),
                &mut out,
            );
            while !shard.is_log_idle() {
                shard.end_turn(now, &mut out);
                now.instant = now.instant + Duration::from_millis(3 * number);
                for output in core::mem::take(&mut out) {
                    if let Output::Log(task) = output {
                        shard.log_done(now, run_ready(log.perform(task)), &mut out);
                    }
                }
            }
            now.instant = now.instant + DEVICE_WINDOW;
            assert!(shard.wants_limiters(now));
            let limiters =
                Limiters { device: &mut limiter, cpu: &mut CpuBudget::default(), now: now.instant - NOW.instant };
            shard.share_limiters(now, TurnCpu { background: Duration::ZERO, available: 1.0 }, limiters);
        }
        assert!(20 <= shard.counters().wal_syncs);
        assert_eq!(shard.background_limits().spare_rate, expected);
    }
}
