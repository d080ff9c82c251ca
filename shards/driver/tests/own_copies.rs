//! Compares gets that are answered directly from memory with the same gets run as operations.

use core::time::Duration;

use bytes::{Bytes, BytesMut};
use rondo_driver::clients::LocalReads;
use rondo_driver::{Output, Outputs, Shard, ShardLog};
use rondo_protocol::access::Principal;
use rondo_protocol::deadline::Deadline;
use rondo_protocol::limits::{FRAME_BODY_BYTES_MAX, REQUEST_TIMEOUT_DEFAULT};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Origin;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, Level, RequestOptions};
use rondo_protocol::wire::{encode_own_copy, next_frame};
use rondo_protocol::{ClientRequest, Event};
use rondo_storage::StdDisk;

use crate::support::{NOW, end_turn, key, open, open_with, replicate};

fn ask(shard: &mut Shard, request: DataRequest, out: &mut Outputs) {
    let (origin, principal) = (Origin(1, 0), Principal::Anonymous);
    shard.handle_request(NOW, ClientRequest { origin, principal, arrived: NOW.instant, request }, out);
}

fn put(name: &str, ttl: Option<Duration>) -> DataRequest {
    let options = RequestOptions { ttl, ..RequestOptions::default() };
    DataRequest::Put { key: key(name), options, context: Bytes::new(), value: Bytes::from(name.to_owned()) }
}

/// The first write waits until the bound of the clock is durable.
fn begin_clock(shard: &mut Shard, log: &mut ShardLog<StdDisk>, out: &mut Outputs) {
    ask(shard, put("first", None), out);
    for _ in 0..2 {
        end_turn(shard, log, out);
    }
}

/// The direct answer from memory.
fn at_once(shard: &mut Shard, key: &ObjectKey, options: RequestOptions) -> Option<DataReply> {
    shard.answer_get(NOW, Principal::Anonymous, key.borrowed(), options).map(|answer| answer.reply)
}

/// The answer of an operation.
fn begun(shard: &mut Shard, key: &ObjectKey, options: RequestOptions) -> Option<DataReply> {
    let mut out = Outputs::new();
    shard.handle(NOW, Event::Request(Box::new(get(key, options))), &mut out);
    reply_in(out)
}

/// The answer to a get that another shard has received.
fn passed_on(shard: &mut Shard, now: Now, key: &ObjectKey, options: RequestOptions) -> Option<DataReply> {
    let mut out = Outputs::new();
    shard.handle_request(now, get(key, options), &mut out);
    reply_in(out)
}

fn get(key: &ObjectKey, options: RequestOptions) -> ClientRequest {
    let request = DataRequest::Get { key: key.clone(), options };
    ClientRequest { origin: Origin(1, 0), principal: Principal::Anonymous, arrived: NOW.instant, request }
}

fn reply_in(out: Outputs) -> Option<DataReply> {
    let reply = |output| if let Output::Reply { reply, .. } = output { Some(reply) } else { None };
    out.into_iter().find_map(reply)
}

#[test]
fn a_get_has_the_same_answer_either_way_and_waits_for_what_is_not_durable() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a"], &[]);
    let (mut out, options) = (Outputs::new(), RequestOptions::default());
    begin_clock(&mut shard, &mut log, &mut out);
    let requests = [
        put("value", None),
        put("siblings", None),
        put("siblings", None),
        put("expiring", Some(Duration::from_secs(60))),
        put("deleted", None),
        DataRequest::Delete { key: key("deleted"), options, context: Bytes::new() },
    ];
    requests.into_iter().for_each(|request| ask(&mut shard, request, &mut out));
    assert_eq!(at_once(&mut shard, &key("value"), options), None, "a crash could still take it away");
    assert_eq!(begun(&mut shard, &key("value"), options), None);
    end_turn(&mut shard, &mut log, &mut out);

    for (name, is_at_once) in
        [("value", true), ("siblings", true), ("expiring", false), ("deleted", false), ("absent", true)]
    {
        for level in [Level::Default, Level::One, Level::Quorum, Level::All, Level::Count(1), Level::Count(2)] {
            let (key, options) = (key(name), RequestOptions { level, ..options });
            let (at_once, begun) = (at_once(&mut shard, &key, options), begun(&mut shard, &key, options));
            assert_eq!(at_once.is_some(), is_at_once && level != Level::Count(2), "{name} {level:?}");
            assert!(at_once.is_none() || at_once == begun, "{name}: {at_once:?}, {begun:?}");
            assert_eq!(passed_on(&mut shard, NOW, &key, options), begun, "{name} {level:?}");
        }
    }
    let timed_out = Now { instant: NOW.instant + REQUEST_TIMEOUT_DEFAULT, ..NOW };
    let reply = passed_on(&mut shard, timed_out, &key("value"), options);
    assert!(matches!(reply, Some(DataReply::Refused { refusal: Refusal::DeadlinePassed, .. })), "{reply:?}");
    let late = RequestOptions { deadline: Deadline::at(Instant(1)), ..options };
    assert_eq!(at_once(&mut shard, &key("value"), late), None);
    shard.drain();
    assert_eq!(at_once(&mut shard, &key("value"), options), None);
}

#[test]
fn the_only_replica_of_a_register_gives_the_same_answer_either_way() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open_with(directory.path(), &["a"], &[], ConflictPolicy::Register);
    let (mut out, options) = (Outputs::new(), RequestOptions::default());
    let change = |name: &str, number, action, ttl| DataRequest::Change {
        key: key(name),
        options: RequestOptions { ttl, ..options },
        change: Box::new(Change {
            client: 1,
            number,
            since: 1,
            condition: Condition::Always,
            action,
            context: Bytes::new(),
        }),
    };
    let value = || Action::Put(Bytes::from_static(b"1"));
    let changes = [
        change("value", 1, value(), None),
        change("expiring", 2, value(), Some(Duration::from_secs(60))),
        change("deleted", 3, value(), None),
        change("deleted", 4, Action::Delete, None),
    ];
    for request in changes {
        ask(&mut shard, request, &mut out);
        (0..4).for_each(|_| _ = end_turn(&mut shard, &mut log, &mut out));
        assert!(matches!(reply_in(core::mem::take(&mut out)), Some(DataReply::Changed { .. })));
    }
    for (name, is_at_once) in [("value", true), ("expiring", false), ("deleted", false), ("absent", true)] {
        for level in [Level::Default, Level::Quorum, Level::One] {
            let (key, options) = (key(name), RequestOptions { level, ..options });
            let (at_once, begun) = (at_once(&mut shard, &key, options), begun(&mut shard, &key, options));
            assert_eq!(at_once.is_some(), is_at_once && level != Level::One, "{name} {level:?}");
            assert!(begun.is_some() && (at_once.is_none() || at_once == begun), "{name}: {at_once:?}, {begun:?}");
        }
    }
    ask(&mut shard, change("value", 5, Action::Add(1), None), &mut out);
    assert_eq!(at_once(&mut shard, &key("value"), options), None, "a crash could still take the sum away");
}

#[test]
fn a_get_that_other_replicas_have_to_answer_too_is_begun() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a", "b", "c"], &[]);
    let mut out = Outputs::new();
    shard.handle(NOW, replicate("value"), &mut out);
    end_turn(&mut shard, &mut log, &mut out);
    let answered = |shard: &mut Shard, level| {
        at_once(shard, &key("value"), RequestOptions { level, ..RequestOptions::default() }).is_some()
    };
    let levels = [Level::Default, Level::Quorum, Level::Count(2), Level::All, Level::One, Level::Count(1)];
    assert_eq!(levels.map(|level| answered(&mut shard, level)), [false, false, false, false, true, true]);
    assert_eq!(levels.map(|level| shard.needs_peers(b"default", level)), [true, true, true, true, false, false]);
}

#[test]
fn the_kept_checksum_of_a_value_ends_with_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shard, mut log) = open(directory.path(), &["a"], &[]);
    let mut out = Outputs::new();
    begin_clock(&mut shard, &mut log, &mut out);
    for value in [vec![1; 1024], vec![2; 1024], vec![3; 300]] {
        let (key, options) = (key("large"), RequestOptions::default());
        let request =
            DataRequest::Put { key: key.clone(), options, context: Bytes::new(), value: value.clone().into() };
        ask(&mut shard, request, &mut out);
        end_turn(&mut shard, &mut log, &mut out);
        for _ in 0..2 {
            let answer = shard.answer_get(NOW, Principal::Anonymous, key.borrowed(), options).expect("it is in memory");
            let mut frame = Vec::new();
            encode_own_copy(7, &answer.reply, answer.kept.expect("it is beside the object"), &mut frame);
            let sent = next_frame(&mut BytesMut::from(&frame[..]), FRAME_BODY_BYTES_MAX).expect("the checksum holds");
            assert!(sent.expect("it is whole").body.ends_with(&value));
        }
    }
}
