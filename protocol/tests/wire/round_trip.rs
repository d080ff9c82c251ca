//! Random messages are the same after encoding and decoding, for any division of the stream.

use bytes::{Bytes, BytesMut};
use core::time::Duration;
use proptest::collection::vec;
use proptest::prelude::*;

use super::samples::{context, context_except, frame_of, object, peer_hello, samples};
use rondo_protocol::causality::Hlc;
use rondo_protocol::deadline::{Deadline, RemoteClock};
use rondo_protocol::limits::{BATCH_ITEMS_MAX, FRAME_BODY_BYTES_MAX, PEER_BODY_BYTES_MAX, VALUE_BYTES_MAX};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::register::vote::Vote;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::client_message::batch_bytes;
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Receipt, Refusal};
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, Level, QuorumKind, RequestOptions};
use rondo_protocol::wire::*;

fn any_key() -> impl Strategy<Value = ObjectKey> {
    (vec(any::<u8>(), 1..20), vec(any::<u8>(), 1..200))
        .prop_map(|(keyspace, key)| ObjectKey::new(&keyspace, &key).expect("within bounds"))
}

fn any_bytes(max: usize) -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..max).prop_map(Bytes::from)
}

fn any_level() -> impl Strategy<Value = Level> {
    prop_oneof![
        Just(Level::Default),
        Just(Level::One),
        Just(Level::Quorum),
        Just(Level::All),
        (0..=250u8).prop_map(Level::Count),
    ]
}

fn any_options() -> impl Strategy<Value = RequestOptions> {
    let quorum = proptest::sample::select(QuorumKind::ALL.to_vec());
    let ttl = proptest::option::of((1..=u64::MAX).prop_map(Duration::from_millis));
    (any_level(), quorum, any::<u32>(), ttl).prop_map(|(level, quorum, deadline, ttl)| {
        let deadline = Deadline(deadline);
        let is_ttl_absolute = ttl.is_some() && deadline.0 % 2 == 1;
        RequestOptions { level, quorum, deadline, ttl, is_ttl_absolute, ..RequestOptions::default() }
    })
}

fn any_request(kind: BatchKind, options: RequestOptions) -> impl Strategy<Value = DataRequest> {
    (any_key(), any_bytes(300), any_bytes(3000)).prop_map(move |(key, context, value)| match kind {
        BatchKind::Get => DataRequest::Get { key, options },
        BatchKind::Put => DataRequest::Put { key, options, context, value },
        BatchKind::Delete => DataRequest::Delete { key, options, context },
        BatchKind::Change => {
            let condition = match context.len() % 4 {
                0 => Condition::Always,
                1 => Condition::Absent,
                2 => Condition::Unchanged,
                _ => Condition::Value(context.clone()),
            };
            let action = match value.len() % 3 {
                0 => Action::Delete,
                1 => Action::Add(-(value.len() as i64)),
                _ => Action::Put(value.clone()),
            };
            let change =
                Box::new(Change { client: 7, number: value.len() as u64, since: 1, context, condition, action });
            DataRequest::Change { key, options, change }
        }
    })
}

fn any_kind() -> impl Strategy<Value = BatchKind> {
    proptest::sample::select(BatchKind::ALL.to_vec())
}

/// Only writes of a value may have a time to live.
fn any_manner() -> impl Strategy<Value = (BatchKind, RequestOptions)> {
    (any_kind(), any_options()).prop_map(|(kind, options)| {
        let ttl = options.ttl.filter(|_| matches!(kind, BatchKind::Put | BatchKind::Change));
        (kind, RequestOptions { ttl, is_ttl_absolute: options.is_ttl_absolute && ttl.is_some(), ..options })
    })
}

fn any_data() -> impl Strategy<Value = DataRequest> {
    any_manner().prop_flat_map(|(kind, options)| any_request(kind, options))
}

/// An object of a few versions by distinct actors (times 1 and up), with its vector and values as a client gets them.
fn any_object() -> impl Strategy<Value = (EncodedObject, Vec<(u64, u64)>, Vec<Bytes>)> {
    vec(proptest::option::of(vec(any::<u8>(), 0..100)), 1..6).prop_map(|values| {
        let value_of =
            |(index, value): (usize, &'_ Option<Vec<u8>>)| (index as u64 + 1, index as u64 + 100, value.clone());
        let versions: Vec<(u64, u64, Option<Vec<u8>>)> = values.iter().enumerate().map(value_of).collect();
        let borrowed: Vec<_> = versions.iter().map(|(hlc, actor, value)| (*hlc, *actor, value.as_deref())).collect();
        let seen = versions.iter().map(|(hlc, actor, _)| (*actor, *hlc)).collect();
        let live = versions.iter().filter_map(|(_, _, value)| value.clone().map(Bytes::from)).collect();
        (object(&borrowed), seen, live)
    })
}

fn any_receipt() -> impl Strategy<Value = Receipt> {
    (any::<u64>(), any::<u32>(), any::<[u8; 3]>(), any::<bool>()).prop_map(
        |(epoch, coordinator, [replicas, required, answered], strict)| Receipt {
            epoch,
            coordinator: NodeId(coordinator),
            replicas,
            required,
            answered,
            strict,
        },
    )
}

fn any_refusal() -> impl Strategy<Value = Refusal> {
    proptest::sample::select(Refusal::ALL.to_vec())
}

/// A reply, and the answer that a client decodes from it.
fn any_reply() -> impl Strategy<Value = (DataReply, DataAnswer)> {
    let parts = (any_object(), any_receipt(), any::<u32>(), any_refusal(), 0..100_000u64, 0..5u8);
    parts.prop_map(|((object, seen, values), receipt, token_low, refusal, millis, status)| {
        let context = context(token_low, &seen);
        let expires_at = object.expires_at();
        let retry_after = (millis > 0).then(|| Duration::from_millis(millis));
        match status {
            0 if !values.is_empty() => (
                DataReply::Found { receipt, token_low, object },
                DataAnswer::Found { receipt, context, values, expires_at },
            ),
            0 | 1 => {
                let object = Some(object);
                (DataReply::NotFound { receipt, token_low, object }, DataAnswer::NotFound { receipt, context })
            }
            2 => {
                let versions = values.len() as u16;
                let older = object.siblings().filter(|sibling| sibling.dot != object.newest());
                let unseen = older.filter(|sibling| sibling.kind.value().is_some());
                let unseen: Vec<_> = unseen.map(|sibling| (sibling.dot.actor.to_u64(), sibling.dot.hlc.0)).collect();
                let context = context_except(token_low, &seen, &unseen);
                (DataReply::Stored { receipt, token_low, object }, DataAnswer::Stored { receipt, context, versions })
            }
            3 => (DataReply::Refused { refusal, retry_after }, DataAnswer::Refused { refusal, retry_after }),
            _ => (DataReply::Unknown { receipt }, DataAnswer::Unknown { receipt }),
        }
    })
}

fn any_peer_message() -> impl Strategy<Value = PeerMessage> {
    let parts = (any::<u64>(), any_key(), any_object(), any_refusal(), any_data(), any_reply(), 0..10u8);
    parts.prop_map(|(number, key, (object, ..), refusal, request, (reply, _), choice)| {
        let ticket = Ticket::from_u64(number);
        let fetched = |answer| PeerMessage::Fetched { ticket, answer, doubt: None };
        match choice {
            0 => PeerMessage::Replicate { ticket, key, object, terms: Default::default() },
            1 => PeerMessage::Replicated { ticket, outcome: Ok(()) },
            2 => PeerMessage::Replicated { ticket, outcome: Err(refusal) },
            3 => PeerMessage::Fetch {
                ticket,
                key,
                digest_only: number % 2 == 0,
                cover: None,
                deadline: Deadline::UNSAID,
            },
            4 => fetched(FetchAnswer::Nothing),
            5 => fetched(FetchAnswer::Digest(number)),
            6 => fetched(FetchAnswer::Object(object)),
            7 => fetched(FetchAnswer::Refused(refusal)),
            8 => PeerMessage::Forward { ticket, request: request.into() },
            _ => PeerMessage::Forwarded { ticket, reply },
        }
    })
}

fn client_says(bytes: &[u8]) -> ClientMessage {
    let frame = frame_of(bytes);
    match decode_client(frame.header, frame.body) {
        Ok(Decoded::Message(message)) => message,
        other => panic!("{other:?}"),
    }
}

fn node_answers(bytes: &[u8]) -> ClientReply {
    let frame = frame_of(bytes);
    decode_reply(frame.header, frame.body).expect("an answer")
}

proptest! {
    #[test]
    fn a_request_arrives_as_it_was_sent(request in any_data(), id in any::<u32>()) {
        let mut out = Vec::new();
        encode_data(id, request.options(), &request, &mut out).expect("fits");
        prop_assert_eq!(frame_of(&out).header.request_id, id);
        prop_assert_eq!(client_says(&out), ClientMessage::Data(request));
    }

    #[test]
    fn a_get_of_a_borrowed_key_is_the_same_message(key in any_key(), options in any_options()) {
        let options = RequestOptions { ttl: None, is_ttl_absolute: false, ..options };
        let (mut borrowed, mut owned) = (Vec::new(), Vec::new());
        encode_get(3, &options, key.routed(), &mut borrowed);
        encode_data(3, &options, &DataRequest::Get { key, options }, &mut owned).expect("fits");
        prop_assert_eq!(borrowed, owned);
    }

    #[test]
    fn a_single_value_is_read_in_place_as_it_is_decoded(reply in any_reply(), damage in any::<(usize, u8)>()) {
        let mut bytes = Vec::new();
        encode_data_reply(5, &reply.0, &mut bytes);
        let (length, rest) = (bytes.len(), b"DR");
        bytes.extend_from_slice(rest);
        let mut buffer = &bytes[..];
        let found = take_found_value(&mut buffer);
        if let DataAnswer::Found { context, values, .. } = &reply.1 && let [value] = &values[..] {
            let found = found.expect("one value");
            prop_assert_eq!((found.request_id, found.context, found.value), (5, &context[..], &value[..]));
            prop_assert_eq!((found.verify(), buffer), (Ok(()), &rest[..]));
        } else {
            prop_assert_eq!((found, buffer), (None, &bytes[..]));
        }
        prop_assert_eq!(take_found_value(&mut &bytes[..length - 1]), None, "it is not complete");
        bytes[damage.0 % length] ^= damage.1.max(1);
        let damaged = take_found_value(&mut &bytes[..]);
        prop_assert!(damaged.is_none_or(|found| found.verify().is_err()), "it is damaged");
    }

    #[test]
    fn a_frame_is_known_to_lack_what_it_lacks(request in any_data(), cut in any::<usize>()) {
        let mut out = Vec::new();
        encode_data(1, request.options(), &request, &mut out).expect("fits");
        let end = cut % (out.len() + 1);
        let whole = if end < HEADER_BYTES { HEADER_BYTES } else { out.len() };
        prop_assert_eq!(missing_bytes(&out[..end]), whole - end);
    }

    #[test]
    fn a_batch_arrives_in_its_order(
        (kind, options, items) in any_manner()
            .prop_flat_map(|(kind, options)| (Just(kind), Just(options), vec(any_request(kind, options), 1..20)))
    ) {
        let mut out = Vec::new();
        encode_batch(1, kind, &options, &items, &mut out).expect("fits");
        prop_assert_eq!(out.len(), HEADER_BYTES + batch_bytes(&options, &items));
        let items = items.into_iter().map(Ok).collect();
        prop_assert_eq!(client_says(&out), ClientMessage::Batch(BatchRequest { kind, options, items }));
    }

    #[test]
    fn an_answer_shows_the_living_and_the_context(reply in any_reply()) {
        let mut out = Vec::new();
        encode_data_reply(5, &reply.0, &mut out);
        prop_assert_eq!(node_answers(&out), ClientReply::Data(reply.1));
    }

    #[test]
    fn batch_answers_keep_their_order(replies in vec(any_reply(), 0..20)) {
        let (replies, answers): (Vec<DataReply>, Vec<DataAnswer>) = replies.into_iter().unzip();
        let mut out = Vec::new();
        encode_batch_reply(5, replies.iter(), &mut out);
        prop_assert_eq!(node_answers(&out), ClientReply::Batch(answers));
    }

    #[test]
    fn a_peers_message_arrives_as_it_was_sent(
        epoch in any::<u64>(), wall in any::<u64>(), clock in any::<u64>(), mut message in any_peer_message()
    ) {
        let mut out = Vec::new();
        let stamp = Stamp { epoch, wall: Hlc(wall), clock: Instant(clock) };
        encode_envelope(PeerVersion::LOWEST, stamp, &RemoteClock::default(), &message, &mut out);
        if let PeerMessage::Forward { request, .. } = &mut message {
            // The sender does not know the receiver's clock yet.
            request.options_mut().deadline = Deadline::UNSAID;
        }
        let frame = frame_of(&out);
        prop_assert_eq!(decode_peer(PeerVersion::LOWEST, frame.header, frame.body), Ok(PeerFrame::Message(stamp, message)));
    }

    #[test]
    fn a_hello_of_any_name_arrives(name in "\\PC{0,64}", shard in proptest::option::of(0..u16::MAX)) {
        let mut hello = ClientHello::new(&name, shard.map(ShardIndex));
        let mut out = Vec::new();
        hello.encode(1, &mut out);
        hello.client_name.truncate(hello.client_name.floor_char_boundary(64));
        prop_assert_eq!(client_says(&out), ClientMessage::Hello(hello));
    }

    #[test]
    fn a_peer_hello_of_any_texts_arrives(
        name in "\\PC{0,64}", rack in "\\PC{0,64}", addr in "[a-z0-9.:]{1,40}", number in any::<u64>()
    ) {
        let client_addr = (number % 3 != 0).then(|| addr.into());
        let mut hello = PeerHello { name, rack, cluster_id: number, ..peer_hello() };
        (hello.greeting.client_addr, hello.greeting.life) = (client_addr, number);
        let mut out = Vec::new();
        hello.encode(&mut out);
        let frame = frame_of(&out);
        prop_assert_eq!(decode_peer(PeerVersion::LOWEST, frame.header, frame.body), Ok(PeerFrame::Hello(hello)));
    }

    #[test]
    fn frames_survive_any_cutting(cuts in vec(1..60usize, 1..200)) {
        let all: Vec<Vec<u8>> = samples().into_iter().map(|sample| sample.frame).collect();
        let stream = all.concat();
        let (mut buffer, mut read, mut frames) = (BytesMut::new(), 0, 0);
        for cut in cuts.iter().cycle() {
            let end = (read + cut).min(stream.len());
            buffer.extend_from_slice(&stream[read..end]);
            read = end;
            while let Some(frame) = next_frame(&mut buffer, FRAME_BODY_BYTES_MAX).expect("good frames") {
                prop_assert_eq!(&frame.body[..], &all[frames][HEADER_BYTES..]);
                frames += 1;
            }
            if read == stream.len() {
                break;
            }
        }
        prop_assert_eq!(frames, all.len());
        prop_assert!(buffer.is_empty());
    }
}

#[test]
fn the_largest_messages_fit_their_frames() {
    let value = Bytes::from(vec![7; VALUE_BYTES_MAX]);
    let key = ObjectKey::new(&[b'k'; 64], &[0; 4096]).expect("the longest");
    let options = RequestOptions::default();
    let put = DataRequest::Put { key: key.clone(), options, context: Bytes::from(vec![0; 16_448]), value };
    let mut out = Vec::new();
    encode_data(1, put.options(), &put, &mut out).expect("fits");
    assert_eq!(client_says(&out), ClientMessage::Data(put.clone()));
    out.clear();
    let forward = PeerMessage::Forward { ticket: Ticket::from_u64(0), request: put.into() };
    encode_envelope(PeerVersion::LOWEST, Stamp::default(), &RemoteClock::default(), &forward, &mut out);
    assert!(out.len() <= HEADER_BYTES + PEER_BODY_BYTES_MAX);
}

#[test]
fn what_does_not_fit_is_not_sent_and_leaves_the_buffer_alone() {
    let key = ObjectKey::new(b"k", b"k").expect("good");
    let value = Bytes::from(vec![0; 1024 * 1024]);
    let put = DataRequest::Put { key, options: RequestOptions::default(), context: Bytes::new(), value };
    let mut out = vec![1, 2, 3];
    for items in [Vec::new(), vec![put.clone(); 9], vec![put; BATCH_ITEMS_MAX + 1]] {
        let refused = encode_batch(1, BatchKind::Put, &RequestOptions::default(), &items, &mut out);
        assert!(matches!(refused, Err(EncodeError::TooLong { .. })));
        assert_eq!(out, [1, 2, 3]);
    }
}

fn arrived(version: PeerVersion, stamp: Stamp, theirs: &RemoteClock, message: &PeerMessage) -> PeerMessage {
    let mut out = Vec::new();
    encode_envelope(version, stamp, theirs, message, &mut out);
    let frame = frame_of(&out);
    let Ok(PeerFrame::Message(_, message)) = decode_peer(version, frame.header, frame.body) else { panic!("{out:?}") };
    message
}

#[test]
fn the_deadline_of_a_read_arrives_in_the_clock_of_the_replica_if_that_is_known() {
    let (at, ticket, key) = (Instant::from_millis, Ticket::from_u64(1), ObjectKey::new(b"k", b"k").expect("good"));
    let reads = |deadline| {
        let fetch = PeerMessage::Fetch { ticket, key: key.clone(), digest_only: true, cover: None, deadline };
        [fetch, PeerMessage::RegRead { ticket, key: key.clone(), is_whole: true, deadline }]
    };
    let (stamp, mut known) = (Stamp { clock: at(100), ..Stamp::default() }, RemoteClock::default());
    known.on_clock(at(9000), at(100));
    // One millisecond of the second is deducted for the drift.
    for (theirs, expected) in [(known, Deadline::at(at(9999))), (RemoteClock::default(), Deadline::UNSAID)] {
        let sent = reads(Deadline::at(at(1100)));
        assert_eq!(sent.map(|read| arrived(PeerVersion::HIGHEST, stamp, &theirs, &read)), reads(expected));
    }
}

#[test]
fn a_seal_reaches_a_node_of_version_8_as_a_plain_ballot() {
    let (message, ballot) = (|vote| PeerMessage::RegVote { ticket: Ticket::from_u64(1), vote }, Default::default());
    for (version, vote) in [(PeerVersion::Eight, Vote::Held(ballot)), (PeerVersion::Nine, Vote::Sealed(ballot))] {
        let sealed = message(Vote::Sealed(ballot));
        assert_eq!(arrived(version, Stamp::default(), &RemoteClock::default(), &sealed), message(vote));
    }
}
