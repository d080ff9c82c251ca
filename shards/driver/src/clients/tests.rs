//! Backpressure, limits and memory accounting, with clients that read slowly, ask for much or send malformed frames.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::BTreeSet;

use bytes::Bytes;
use rondo_protocol::causality::{ActorId, Dot, Hlc, VersionVector};
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::key_list::{KeyCursor, KeyQuery};
use rondo_protocol::limits::{BATCH_ITEMS_MAX, CONNECTION_IN_FLIGHT_MAX, FRAME_BODY_BYTES_MAX, VALUE_BYTES_MAX};
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::ring::{KeyRef, ObjectKey, Token, VNodeBits};
use rondo_protocol::ticket::Origin;
use rondo_protocol::view::{ClusterView, ConflictPolicy};
use rondo_protocol::wire::client_message::{encode_keys, encode_ping};
use rondo_protocol::wire::hello::PROTOCOL_VERSION;
use rondo_protocol::wire::reply::{DataReply, Receipt, Refusal};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::wire::{
    BatchKind, ClientReply, DataAnswer, ErrorCode, decode_reply, encode_batch, encode_data, next_frame,
};

use super::codec::Codec;
use super::connection::Connection;
use super::limits::*;
use super::*;
use crate::admission::Claim;
use crate::admission::limits::COST_BYTES;

mod held_replies;
mod lone_gets;
mod lookahead;
mod watch;

/// A shard without copies in memory.
struct Elsewhere;

impl LocalReads for Elsewhere {
    fn view(&self) -> &ClusterView {
        unreachable!("clients of the binary protocol name their keyspaces")
    }

    fn prefetch(&self, _: &[Token]) {}

    fn answer_get(&mut self, _: Now, _: Principal, _: KeyRef<'_>, _: RequestOptions) -> Option<OwnAnswer<'_>> {
        None
    }
}

/// The clients of a shard, and a core that finds a value of the same size under every key.
struct Harness {
    clients: Clients,
    now: Instant,
    found: EncodedObject,
    /// Requests without an answer, if `answers_late` is set.
    begun: Vec<Origin>,
    answers_late: bool,
}

impl Harness {
    fn new(value_bytes: usize) -> Harness {
        let dot = Dot { hlc: Hlc(1), actor: ActorId::from_u64(1) };
        let (seen, value) = (VersionVector::default(), vec![7; value_bytes]);
        let kind = SiblingKind::Value(&value);
        let found = EncodedObject::put(None, ConflictPolicy::Lww, dot, &seen, kind, &mut BytesMut::new());
        Harness {
            clients: Clients::new(ShardIndex(0), 1000),
            now: Instant(1),
            found: found.expect("it is no larger than a value may be").object,
            begun: Vec::new(),
            answers_late: false,
        }
    }

    /// Returns a client that has completed the handshake.
    fn connect(&mut self) -> Ticket {
        let connections = &mut self.clients.connections;
        let label = connections.label(super::ClientProtocol::Binary, None, "", self.now);
        connections.all.insert(Connection::new(Codec::Binary { version: PROTOCOL_VERSION }, label))
    }

    /// A turn of `client`; returns how many requests were begun in it.
    fn turn(&mut self, client: Ticket, fresh: &[u8]) -> usize {
        self.clients.receive(client, fresh, self.now);
        self.process(client)
    }

    /// Begins the received requests of `client`, and returns their number.
    fn process(&mut self, client: Ticket) -> usize {
        let mut begun = 0;
        while let Some(asked) =
            self.clients.next_request(client, Now { instant: self.now, wall: Hlc(0) }, &mut Elsewhere)
        {
            let ClientWork::Request(ClientRequest { origin, request, .. }) = asked else {
                panic!("nobody asked for the topology")
            };
            begun += 1;
            if self.answers_late {
                self.begun.push(origin);
            } else {
                self.answer(origin, &request);
            }
        }
        begun
    }

    fn answer(&mut self, origin: Origin, request: &DataRequest) {
        let (receipt, token_low, object) = (Receipt::default(), request.key().token().low32(), self.found.clone());
        let reply = match request {
            DataRequest::Get { .. } | DataRequest::WatchGet { .. } => DataReply::Found { receipt, token_low, object },
            DataRequest::Put { .. }
            | DataRequest::Delete { .. }
            | DataRequest::Change { .. }
            | DataRequest::Edit { .. } => DataReply::Stored { receipt, token_low, object },
            DataRequest::ListKeys { .. } => DataReply::Keys { receipt, keys: Vec::new(), next: KeyCursor::START },
        };
        self.clients.answer(origin, reply, RequestTimings::at_once(self.now), self.now);
    }

    /// Reads at most `bytes_max` of the bytes for `client`.
    fn read(&mut self, client: Ticket, bytes_max: usize) -> Vec<u8> {
        let outgoing = self.clients.outgoing(client);
        let taken = outgoing[..outgoing.len().min(bytes_max)].to_vec();
        self.clients.sent(client, taken.len(), self.now);
        taken
    }

    /// Returns the only reply to `client`, which is to a request for one key.
    fn answer_of(&mut self, client: Ticket) -> DataAnswer {
        match self.reply_of(client) {
            ClientReply::Data(answer) => answer,
            other => panic!("no answer to a request: {other:?}"),
        }
    }

    /// Returns the only reply to `client`.
    fn reply_of(&mut self, client: Ticket) -> ClientReply {
        let mut taken = BytesMut::from(&self.read(client, usize::MAX)[..]);
        let frame = next_frame(&mut taken, FRAME_BODY_BYTES_MAX).expect("a frame").expect("a whole one");
        assert!(taken.is_empty(), "one answer only");
        decode_reply(frame.header, frame.body).expect("a reply")
    }

    /// The ids of the requests that `client` has replies to.
    fn answered_ids(&mut self, client: Ticket) -> Vec<u32> {
        let mut taken = BytesMut::from(&self.read(client, usize::MAX)[..]);
        let frames = core::iter::from_fn(|| next_frame(&mut taken, FRAME_BODY_BYTES_MAX).expect("a frame"));
        frames.map(|frame| frame.header.request_id).collect()
    }

    /// Closes connections as at the end of a turn.
    fn close_largest(&mut self) -> Vec<Ticket> {
        let gone = core::iter::from_fn(|| self.clients.take_largest(self.now)).collect();
        assert!(self.clients.connections.buffered <= BUFFERED_BYTES_MAX);
        gone
    }

    /// Checks that no request and no buffer is left.
    fn assert_idle(&self) {
        assert_eq!(
            (
                self.clients.connections.calls.len(),
                self.clients.connections.buffered,
                self.clients.connections.request_bytes
            ),
            (0, 0, 0)
        );
    }
}

fn key() -> ObjectKey {
    ObjectKey::new(b"default", b"key").expect("a valid key")
}

fn options() -> RequestOptions {
    RequestOptions::default()
}

fn get() -> DataRequest {
    DataRequest::Get { key: key(), options: options() }
}

fn put(value_bytes: usize) -> DataRequest {
    DataRequest::Put { key: key(), options: options(), context: Bytes::new(), value: vec![1; value_bytes].into() }
}

fn frame(request_id: u32, request: &DataRequest) -> Vec<u8> {
    let mut out = Vec::new();
    encode_data(request_id, request.options(), request, &mut out).expect("it fits a frame");
    out
}

fn batch(request_id: u32, kind: BatchKind, items: &[DataRequest]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_batch(request_id, kind, &options(), items, &mut out).expect("it fits a frame");
    out
}

fn is_busy(answer: &DataAnswer) -> bool {
    matches!(answer, DataAnswer::Refused { refusal: Refusal::Busy, .. })
}

#[test]
fn keys_are_asked_of_each_shard_and_only_since_version_2() {
    let mut harness = Harness::new(1);
    let (bits, shards) = (VNodeBits::DEFAULT, NonZeroU16::new(3).expect("three"));
    harness.clients.set_layout(bits, shards);
    let client = harness.connect();
    let (keyspace, options, prefix) = (Bytes::from_static(b"default"), RequestOptions::default(), Bytes::new());
    let query = KeyQuery { keyspace, options, cursor: KeyCursor::START, prefix, keys_max: 5 };
    let mut frame = Vec::new();
    encode_keys(5, &options, &query, &mut frame);
    assert!(3 < harness.turn(client, &frame), "an empty keyspace takes several rounds");
    let ClientReply::Keys(page) = harness.reply_of(client) else { panic!("no page") };
    assert!(page.keys.is_empty() && page.next.is_end());
    harness.assert_idle();
    harness.clients.connections.all.get_mut(client).expect("it is there").codec = Codec::Binary { version: 1 };
    assert_eq!(harness.turn(client, &frame), 0);
    let ClientReply::Error(error) = harness.reply_of(client) else { panic!("no error") };
    assert_eq!((error.code, error.ends_connection), (ErrorCode::UnknownOpcode, false));
    harness.assert_idle();
}

/// Sends two requests for pages of keys on one connection, and answers their first rounds after the turn.
fn begin_two_listings(harness: &mut Harness) -> Ticket {
    let client = harness.connect();
    let (keyspace, options, prefix) = (Bytes::from_static(b"default"), RequestOptions::default(), Bytes::new());
    let (query, mut frames) =
        (KeyQuery { keyspace, options, cursor: KeyCursor::START, prefix, keys_max: 5 }, Vec::new());
    [1, 2].into_iter().for_each(|request_id| encode_keys(request_id, &options, &query, &mut frames));
    harness.answers_late = true;
    assert_eq!(harness.turn(client, &frames), 2);
    harness.answers_late = false;
    for origin in core::mem::take(&mut harness.begun) {
        let reply = DataReply::Keys { receipt: Receipt::default(), keys: Vec::new(), next: KeyCursor::START };
        harness.clients.answer(origin, reply, RequestTimings::at_once(harness.now), harness.now);
    }
    client
}

#[test]
fn listings_between_two_rounds_get_a_turn_even_after_a_half_close() {
    let mut harness = Harness::new(1);
    let client = begin_two_listings(&mut harness);
    harness.clients.end_idle(harness.now);
    harness.clients.end_of_stream(client, harness.now);
    assert_eq!((harness.clients.next_listed(harness.now), harness.clients.next(client)), (Some(client), Next::Turn));
    harness.turn(client, &[]);
    let mut replies = BytesMut::from(&harness.read(client, usize::MAX)[..]);
    let frames = core::iter::from_fn(|| next_frame(&mut replies, FRAME_BODY_BYTES_MAX).expect("well-formed"));
    assert_eq!(frames.map(|frame| frame.header.request_id).collect::<Vec<_>>(), [1, 2]);
    harness.assert_idle();
}

#[test]
fn listings_between_two_rounds_end_with_their_connection() {
    let mut harness = Harness::new(1);
    let client = begin_two_listings(&mut harness);
    harness.clients.close(client, harness.now);
    harness.assert_idle();
}

#[test]
fn a_gibibyte_of_pipelined_gets_is_answered_in_pieces() {
    const GETS: u32 = 1000;
    let mut shard = Harness::new(VALUE_BYTES_MAX);
    let client = shard.connect();
    let asked: Vec<u8> = (0..GETS).flat_map(|id| frame(id, &get())).collect();
    let mut answered = shard.turn(client, &asked);
    while shard.clients.next(client) != Next::Read {
        assert!(shard.clients.outgoing(client).len() < CONNECTION_BYTES_MAX + VALUE_BYTES_MAX + 1000);
        assert!(shard.clients.next(client) == Next::Room, "the client has to read first");
        shard.read(client, usize::MAX);
        assert_eq!(shard.clients.next(client), Next::Turn);
        answered += shard.turn(client, &[]);
    }
    shard.read(client, usize::MAX);
    assert_eq!(answered, GETS as usize);
    shard.assert_idle();
}

#[test]
fn a_turn_is_short_so_that_other_connections_run_in_between() {
    let mut shard = Harness::new(10);
    let (busy, other) = (shard.connect(), shard.connect());
    let asked: Vec<u8> = (0..1000).flat_map(|id| frame(id, &get())).collect();
    assert_eq!(shard.turn(busy, &asked), TURN_REQUESTS_MAX);
    assert_eq!(shard.clients.next(busy), Next::Turn);
    assert_eq!(shard.turn(other, &frame(1, &get())), 1);
    assert!(matches!(shard.answer_of(other), DataAnswer::Found { .. }));
    shard.read(busy, usize::MAX);
    assert_eq!(shard.turn(busy, &[]), TURN_REQUESTS_MAX);
}

#[test]
fn replies_to_many_clients_are_sent_in_several_turns() {
    let mut shard = Harness::new(VALUE_BYTES_MAX / 4);
    shard.answers_late = true;
    for _ in 0..100 {
        let client = shard.connect();
        shard.turn(client, &frame(1, &get()));
    }
    let mut turns = 0;
    while !shard.begun.is_empty() {
        while !shard.clients.has_much_to_send()
            && let Some(origin) = shard.begun.pop()
        {
            shard.answer(origin, &get());
        }
        while let Some(client) = shard.clients.next_listed(shard.now) {
            assert!(matches!(shard.answer_of(client), DataAnswer::Found { .. }));
        }
        turns += 1;
    }
    assert_eq!(turns, 25);
}

#[test]
fn gets_in_progress_count_with_the_size_of_earlier_replies() {
    let mut shard = Harness::new(VALUE_BYTES_MAX);
    shard.answers_late = true;
    let client = shard.connect();
    let asked: Vec<u8> = (0..100).flat_map(|id| frame(id, &get())).collect();
    assert_eq!(shard.turn(client, &asked), CONNECTION_BYTES_MAX / ANSWER_BYTES_FIRST, "their size is unknown");
    for place in 1..100 {
        let origin = shard.begun.remove(0);
        shard.answer(origin, &get());
        shard.read(client, usize::MAX);
        shard.turn(client, &[]);
        assert!(place < 16 || shard.begun.len() <= 1, "they are known to be large: {}", shard.begun.len());
    }
    shard.found = Harness::new(10).found;
    while let Some(origin) = shard.begun.pop() {
        shard.answer(origin, &get());
    }
    let more: Vec<u8> = (0..2000).flat_map(|id| frame(id, &get())).collect();
    shard.turn(client, &more);
    for _ in 0..100 {
        let origin = shard.begun.pop().expect("there is always one");
        shard.answer(origin, &get());
        shard.read(client, usize::MAX);
        shard.turn(client, &[]);
    }
    assert_eq!(shard.begun.len(), CONNECTION_IN_FLIGHT_MAX, "they are known to be small");
}

/// Replies are complete however the input is cut, whenever answers come, and however the client reads them.
#[test]
fn no_reply_is_lost_or_repeated_by_backpressure() {
    for seed in 1..40_u64 {
        let mut state = seed;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % below
        };
        let mut shard = Harness::new(random(30_000));
        shard.answers_late = true;
        let client = shard.connect();
        let mut asked = Vec::new();
        let mut expected = BTreeSet::new();
        for id in 0..100 {
            match random(4) {
                0 => asked.extend(batch(id, BatchKind::Get, &vec![get(); 1 + random(40)])),
                1 => asked.extend(frame(id, &put(random(5000)))),
                2 => encode_ping(id, b"there?", &mut asked),
                _ => asked.extend(frame(id, &get())),
            }
            expected.insert(id);
        }
        // No input follows that could wake the connection's task.
        asked.extend(batch(100, BatchKind::Get, &vec![get(); 200]));
        expected.insert(100);
        let (mut asked, mut taken) = (&asked[..], BytesMut::new());
        let mut is_asleep = false;
        while !expected.is_empty() {
            // Like the task of a socket: it sleeps while it waits for space, until the client is listed or has read
            // something.
            let next = if is_asleep { Next::Room } else { shard.clients.next(client) };
            match next {
                Next::Read => {
                    let (fresh, rest) = asked.split_at(asked.len().min(random(64 * 1024)));
                    asked = rest;
                    shard.turn(client, fresh);
                }
                Next::Turn => {
                    shard.turn(client, &[]);
                }
                Next::Room => is_asleep = true,
                other => panic!("{other:?}"),
            }
            assert!(
                !is_asleep || !shard.begun.is_empty() || !shard.clients.outgoing(client).is_empty(),
                "nothing will wake the task"
            );
            for _ in 0..random(20).min(shard.begun.len()) {
                let origin = shard.begun.swap_remove(random(shard.begun.len()));
                shard.answer(origin, &get());
            }
            let left = shard.read(client, random(200_000));
            is_asleep &= left.is_empty() && shard.clients.next_listed(shard.now).is_none();
            taken.extend_from_slice(&left);
            while let Some(frame) = next_frame(&mut taken, FRAME_BODY_BYTES_MAX).expect("frames") {
                assert!(expected.remove(&frame.header.request_id), "{} again", frame.header.request_id);
            }
        }
        assert!(asked.is_empty());
        shard.assert_idle();
    }
}

#[test]
fn clients_that_never_read_are_bounded_and_others_are_served() {
    let mut shard = Harness::new(VALUE_BYTES_MAX);
    let asked: Vec<u8> = (0..10).flat_map(|id| frame(id, &get())).collect();
    let stalled: Vec<Ticket> = (0..200).map(|_| shard.connect()).collect();
    for &client in &stalled {
        shard.turn(client, &asked);
        assert_eq!(shard.close_largest(), [], "there is always room for a refusal");
    }
    let reader = shard.connect();
    shard.turn(reader, &frame(1, &get()));
    assert!(is_busy(&shard.answer_of(reader)), "a large reply finds no room");
    shard.turn(reader, &frame(2, &put(100)));
    assert!(matches!(shard.answer_of(reader), DataAnswer::Stored { .. }), "a write that was made is always confirmed");
    shard.now = shard.now + STALL_LIMIT_SHORT + Duration::from_secs(1);
    let gone = shard.clients.take_stalled(shard.now);
    assert!(gone.len() >= BUFFERED_BYTES_MAX / CONNECTION_BYTES_MAX / 2 && !gone.contains(&reader));
    shard.turn(reader, &frame(3, &get()));
    assert!(matches!(shard.answer_of(reader), DataAnswer::Found { .. }));
}

#[test]
fn small_replies_are_sent_under_memory_pressure_and_stalled_clients_closed() {
    let mut shard = Harness::new(VALUE_BYTES_MAX);
    let stalled: Vec<Ticket> = (0..100).map(|_| shard.connect()).collect();
    for client in &stalled {
        shard.turn(*client, &frame(1, &get()));
    }
    shard.found = Harness::new(ANSWER_BYTES_SMALL / 2).found;
    let reader = shard.connect();
    for id in 0..10 {
        shard.now = shard.now + Duration::from_millis(1);
        shard.turn(reader, &frame(id, &get()));
        assert!(matches!(shard.answer_of(reader), DataAnswer::Found { .. }));
        assert_eq!(shard.close_largest(), []);
    }
    shard.turn(reader, &frame(1, &get()).repeat(2));
    assert_eq!(shard.clients.next(reader), Next::Room, "one after the other, as the client reads them");
    assert!(matches!(shard.answer_of(reader), DataAnswer::Found { .. }));
    assert_eq!(shard.turn(reader, &[]), 1);
    shard.read(reader, usize::MAX);
    let gone: Vec<Ticket> = (0..100)
        .flat_map(|_| {
            let another = shard.connect();
            shard.turn(another, &frame(1, &get()));
            shard.close_largest()
        })
        .collect();
    assert!(
        !gone.is_empty() && gone.iter().all(|client| stalled.contains(client)),
        "those that buffered the most for longest"
    );
}

#[test]
fn the_largest_and_oldest_incomplete_frames_are_closed_first() {
    let mut shard = Harness::new(10);
    let whole = batch(1, BatchKind::Put, &vec![put(VALUE_BYTES_MAX); 7]);
    let mut halves = Vec::new();
    let mut gone = Vec::new();
    for _ in 0..50 {
        let client = shard.connect();
        halves.push(client);
        for fresh in whole[..whole.len() - 1].chunks(64 * 1024) {
            shard.now = shard.now + Duration::from_micros(100);
            shard.turn(client, fresh);
            gone.extend(shard.close_largest());
        }
    }
    assert_eq!(gone, halves[..gone.len()], "one after the other");
    assert_eq!(shard.clients.counters().slow, gone.len() as u64);
    assert_eq!(shard.turn(halves[49], &whole[whole.len() - 1..]), 7, "the last one is still there");
}

#[test]
fn an_idle_connection_stays_and_a_stalled_one_is_closed() {
    let mut shard = Harness::new(10);
    let (idle, half, stalled) = (shard.connect(), shard.connect(), shard.connect());
    shard.turn(half, &frame(1, &get())[..30]);
    shard.turn(stalled, &frame(1, &get()));
    shard.now = shard.now + STALL_LIMIT;
    assert_eq!(shard.clients.take_stalled(shard.now), []);
    shard.turn(half, &frame(1, &get())[30..31]);
    shard.now = shard.now + Duration::from_secs(1);
    assert_eq!(shard.clients.take_stalled(shard.now), [half, stalled]);
    shard.now = shard.now + Duration::from_secs(1_000_000);
    assert_eq!(shard.clients.take_stalled(shard.now), []);
    assert_eq!(shard.turn(idle, &frame(1, &get())), 1);
}

#[test]
fn writes_in_progress_are_bounded_by_their_bytes_and_leave_room_for_reads() {
    let mut shard = Harness::new(10);
    shard.answers_late = true;
    let write = batch(1, BatchKind::Put, &vec![put(VALUE_BYTES_MAX); 3]);
    let writers: Vec<Ticket> = (0..10).map(|_| shard.connect()).collect();
    let begun = writers.iter().filter(|writer| shard.turn(**writer, &write) == 3).count();
    assert_eq!(begun, WRITES_BYTES_MAX / write.len());
    assert!(is_busy(&shard.answer_of(writers[9])));
    let reader = shard.connect();
    assert_eq!(shard.turn(reader, &frame(1, &get())), 1);
}

#[test]
fn a_connection_rests_after_a_large_request_only_if_others_share_a_congested_shard() {
    for (is_congested, has_neighbour) in [(true, true), (true, false), (false, true)] {
        let mut shard = Harness::new(10);
        let (large, small) = (shard.connect(), shard.connect());
        shard.clients.set_congested(is_congested);
        if has_neighbour {
            shard.turn(small, &frame(1, &get()));
        }
        let begun = shard.turn(large, &frame(1, &put(300_000)).repeat(2));
        assert_eq!(begun, if is_congested && has_neighbour { 1 } else { 2 });
        assert_eq!(shard.turn(small, &frame(2, &get())), 1);
        if begun == 1 {
            assert!(shard.clients.next(large) == Next::Room && shard.clients.has_repeated());
            shard.now = shard.now + super::limits::REST_MIN;
            assert!(shard.clients.take_repeated(shard.now).is_empty());
            assert_eq!((shard.clients.next(large), shard.turn(large, &[])), (Next::Turn, 1));
        }
    }
}

#[test]
fn a_small_put_to_a_pile_of_siblings_is_charged_for_the_pile() {
    for (siblings, cost) in [(1, 1), (3, 3 * 10 + 1)] {
        let (mut shard, value) = (Harness::new(0), vec![7; 10 * COST_BYTES]);
        let pile = (1..=siblings).fold(None, |pile, time| {
            let (dot, kind) = (Dot { hlc: Hlc(time), actor: ActorId::from_u64(1) }, SiblingKind::Value(&value));
            let (policy, seen) = (ConflictPolicy::Siblings, VersionVector::default());
            EncodedObject::put(pile.as_ref(), policy, dot, &seen, kind, &mut BytesMut::new()).ok().map(|put| put.object)
        });
        shard.found = pile.expect("it is small enough");
        let client = shard.connect();
        shard.turn(client, &frame(1, &put(1)));
        shard.answers_late = true;
        shard.turn(client, &frame(2, &put(1)));
        assert_eq!(Claim::of(shard.begun[0]).cost, cost);
    }
}

#[test]
fn a_batch_of_large_gets_holds_no_more_than_its_reply_can() {
    let mut shard = Harness::new(VALUE_BYTES_MAX);
    shard.answers_late = true;
    let client = shard.connect();
    shard.turn(client, &batch(1, BatchKind::Get, &vec![get(); BATCH_ITEMS_MAX]));
    let mut answered = 0;
    while let Some(origin) = shard.begun.pop() {
        assert!(shard.begun.len() < CONNECTION_BYTES_MAX / ANSWER_BYTES_FIRST);
        shard.answer(origin, &get());
        answered += 1;
        assert!(shard.clients.connections.request_bytes <= FRAME_BODY_BYTES_MAX + 100_000);
        if shard.clients.next_listed(shard.now).is_some() {
            shard.turn(client, &[]);
        }
    }
    assert_eq!(answered, BATCH_ITEMS_MAX);
    let mut taken = BytesMut::from(&shard.read(client, usize::MAX)[..]);
    let frame = next_frame(&mut taken, FRAME_BODY_BYTES_MAX).expect("a frame").expect("a whole one");
    let Ok(ClientReply::Batch(answers)) = decode_reply(frame.header, frame.body) else { panic!("no batch") };
    let found = answers.iter().filter(|answer| matches!(answer, DataAnswer::Found { .. })).count();
    let full =
        answers.iter().filter(|answer| matches!(answer, DataAnswer::Refused { refusal: Refusal::ReplyFull, .. }));
    assert_eq!((found, full.count()), (7, BATCH_ITEMS_MAX - 7));
    shard.assert_idle();
}

#[test]
fn a_client_that_closes_its_sending_side_still_gets_its_replies() {
    let mut shard = Harness::new(10);
    shard.answers_late = true;
    let client = shard.connect();
    shard.turn(client, &frame(1, &get()));
    shard.clients.end_of_stream(client, shard.now);
    assert_eq!(shard.clients.next(client), Next::Room);
    let origin = shard.begun.remove(0);
    shard.answer(origin, &get());
    assert!(matches!(shard.answer_of(client), DataAnswer::Found { .. }));
    assert_eq!(shard.clients.next(client), Next::Nothing);
}

#[test]
fn a_malformed_frame_gets_one_error_and_later_input_is_discarded() {
    let mut shard = Harness::new(10);
    shard.answers_late = true;
    let client = shard.connect();
    shard.turn(client, &[&frame(1, &get())[..], b"GET / HTTP/1.1"].concat());
    shard.turn(client, &frame(2, &get()));
    let origin = shard.begun.remove(0);
    shard.answer(origin, &get());
    let mut taken = BytesMut::from(&shard.read(client, usize::MAX)[..]);
    let frame = next_frame(&mut taken, FRAME_BODY_BYTES_MAX).expect("a frame").expect("a whole one");
    assert!(matches!(decode_reply(frame.header, frame.body), Ok(ClientReply::Error(error)) if error.ends_connection));
    assert!(taken.is_empty() && shard.begun.is_empty());
    assert_eq!(shard.clients.next(client), Next::Farewell);
    shard.now = shard.now + ENDING_LIMIT;
    assert_eq!(shard.clients.take_stalled(shard.now), [client]);
    shard.assert_idle();
}

#[test]
fn a_closed_connection_leaves_nothing_behind() {
    let mut shard = Harness::new(1000);
    shard.answers_late = true;
    let client = shard.connect();
    shard.turn(client, &batch(1, BatchKind::Get, &vec![get(); 400]));
    shard.turn(client, &frame(2, &put(1000))[..500]);
    shard.clients.close(client, shard.now);
    for origin in core::mem::take(&mut shard.begun) {
        shard.answer(origin, &get());
    }
    assert_eq!(shard.clients.next(client), Next::Nothing);
    shard.assert_idle();
}

#[test]
fn a_stopping_node_tells_only_clients_without_requests_in_progress() {
    let mut shard = Harness::new(10);
    shard.answers_late = true;
    let (idle, waiting) = (shard.connect(), shard.connect());
    shard.turn(waiting, &frame(1, &get()));
    shard.clients.end_idle(shard.now);
    let mut taken = BytesMut::from(&shard.read(idle, usize::MAX)[..]);
    let last = next_frame(&mut taken, FRAME_BODY_BYTES_MAX).expect("a frame").expect("a whole one");
    let last = decode_reply(last.header, last.body);
    assert!(matches!(last, Ok(ClientReply::Error(error)) if error.code == ErrorCode::Stopping));
    shard.turn(idle, &frame(1, &put(10)));
    assert_eq!((shard.begun.len(), shard.clients.next(idle)), (1, Next::Farewell), "no further request is begun");
    assert!(shard.clients.has_ending());
    shard.clients.end_of_stream(idle, shard.now);
    assert!(!shard.clients.has_ending());
    let origin = shard.begun.remove(0);
    shard.answer(origin, &get());
    assert!(matches!(shard.answer_of(waiting), DataAnswer::Found { .. }));
}
