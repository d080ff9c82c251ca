//! Tests the session with replies built by the protocol's own encoders.

use super::*;
use core::num::NonZeroU16;
use rondo_wire::causality::{ActorId, Dot, Hlc, VersionVector};
use rondo_wire::message::reply::{DataReply, Receipt, Refusal};
use rondo_wire::message::{ErrorReply, Limits, TopologyNode, TopologyReply, encode_data_reply, encode_pong};
use rondo_wire::node::NodeId;
use rondo_wire::object::{EncodedObject, SiblingKind};
use rondo_wire::ring::{ObjectKey, Ring, RingNode, VNodeBits};
use rondo_wire::view::ConflictPolicy;

const NOW: Instant = Instant(0);
const LATER: Instant = Instant(500_000_000);

fn server_hello(in_flight_max: u32) -> ServerHello {
    let bits = VNodeBits::new(2).expect("2 is a number of bits");
    let ring = Ring::lay_out(bits, vec![RingNode::new("a", "r")]).expect("a ring");
    let known = |node: &mut TopologyNode| {
        (node.client_addr, node.shards, node.up) = (Some("127.0.0.1:7600".into()), NonZeroU16::new(1), true);
    };
    ServerHello {
        version: hello::PROTOCOL_VERSION,
        node: NodeId::of_name("a"),
        node_name: "a".to_owned(),
        cluster_id: 9,
        shard: ShardIndex(0),
        shards: 1,
        clock: Instant::from_millis(70_000),
        limits: Limits { in_flight_max, ..Limits::OURS },
        topology: TopologyReply::new(1, &ring, &[], known),
        admin: None,
        troubles: Default::default(),
        extras: Some(Default::default()),
    }
}

fn open() -> Session<char> {
    greeted_by(&server_hello(1024)).expect("a welcome")
}

fn greeted_by(hello: &ServerHello) -> Result<Session<char>, SessionError> {
    let mut session = Session::open(4, None, "test", &mut Vec::new());
    let mut bytes = Vec::new();
    hello.encode(0, &mut bytes);
    session.receive(&bytes);
    assert!(session.next_completed(NOW)?.is_none());
    Ok(session)
}

#[test]
fn the_welcome_has_the_admin_port() {
    let admin = AdminPort { address: "127.0.0.1:7602".into(), client_port: 7600 };
    let session = greeted_by(&ServerHello { admin: Some(admin.clone()), ..server_hello(1) }).expect("a welcome");
    assert_eq!(session.admin_port(), Some(&admin));
}

#[test]
fn a_node_that_is_too_old_fails_the_handshake() {
    for version in 1..=hello::PROTOCOL_VERSION {
        let error = greeted_by(&ServerHello { version, extras: None, ..server_hello(1) }).expect_err("too old");
        assert!(error.to_string().contains("upgrade the cluster to 0.6.0"), "version {version}: {error}");
    }
}

fn get() -> DataRequest {
    let key = ObjectKey::new(b"default", b"k").expect("valid");
    DataRequest::Get { key, options: RequestOptions::default() }
}

fn ask(session: &mut Session<char>, tag: char) -> RequestId {
    session.request(&get(), LATER, tag, &mut Vec::new()).expect("room for it")
}

fn not_found(id: RequestId) -> Vec<u8> {
    let mut bytes = Vec::new();
    let reply = DataReply::NotFound { receipt: Receipt::default(), token_low: 0, object: None };
    encode_data_reply(id.0, &reply, &mut bytes);
    bytes
}

fn tags(session: &mut Session<char>) -> String {
    core::iter::from_fn(|| session.next_completed(NOW).expect("sense")).map(|completed| completed.tag).collect()
}

#[test]
fn answers_in_any_order_find_their_requesters() {
    let mut session = open();
    let ids = ['a', 'b', 'c'].map(|tag| ask(&mut session, tag));
    for id in [ids[2], ids[0], ids[1]] {
        session.receive(&not_found(id));
    }
    assert_eq!(tags(&mut session), "cab");
    assert_eq!(session.in_flight(), 0);
}

#[test]
fn answers_arrive_byte_by_byte_as_well() {
    let mut session = open();
    let id = ask(&mut session, 'a');
    let bytes = not_found(id);
    for byte in &bytes[..bytes.len() - 1] {
        session.receive(&[*byte]);
        assert_eq!(tags(&mut session), "");
    }
    session.receive(&bytes[bytes.len() - 1..]);
    assert_eq!(tags(&mut session), "a");
}

fn found(id: RequestId, value: &[u8]) -> Vec<u8> {
    let (dot, kind) = (Dot { hlc: Hlc(1), actor: ActorId::default() }, SiblingKind::Value(value));
    let made =
        EncodedObject::put(None, ConflictPolicy::Lww, dot, &VersionVector::default(), kind, &mut BytesMut::new());
    let object = made.expect("it is small").object;
    let mut bytes = Vec::new();
    encode_data_reply(id.0, &DataReply::Found { receipt: Receipt::default(), token_low: 0, object }, &mut bytes);
    bytes
}

#[test]
fn answers_are_read_where_they_lie_however_they_are_cut() {
    let length = [found(RequestId(1), b"a"), not_found(RequestId(2)), found(RequestId(3), b"c")].concat().len();
    for cut in 0..length {
        let mut session = open();
        let ids = ['a', 'b', 'c', 'd'].map(|tag| ask(&mut session, tag));
        session.give_up(ids[3]);
        let late = found(ids[3], b"late");
        let bytes = [found(ids[0], b"a"), not_found(ids[1]), late, found(ids[2], b"c")].concat();
        let (mut tags, mut in_place) = (String::new(), 0);
        for mut piece in [&bytes[..cut], &bytes[cut..]] {
            loop {
                if let Some((tag, found)) = session.next_found(&mut piece).expect("sense") {
                    assert_eq!((found.value, found.verify()), (tag.to_string().as_bytes(), Ok(())));
                    tags.push(tag);
                    in_place += 1;
                } else if let Some(completed) = session.next_completed_in(&mut piece, NOW).expect("sense") {
                    tags.push(completed.tag);
                } else {
                    break;
                }
            }
            assert!(piece.is_empty());
        }
        assert_eq!((&tags[..], session.late_answers(), session.in_flight()), ("abc", 1, 0), "cut at {cut}");
        assert!(in_place >= 1, "cut at {cut}");
    }
}

#[test]
fn a_value_that_nobody_has_asked_for_ends_the_session() {
    let mut session = open();
    let ping = session.ping('p', &mut Vec::new()).expect("room for it");
    let bytes = found(ping, b"v");
    assert_eq!(session.next_found(&mut &bytes[..]).map(|_| ()), Err(SessionError::OtherKind { id: ping.0 }));
    assert!(!session.has_room());
    let bytes = found(RequestId(0x7777), b"v");
    assert_eq!(open().next_found(&mut &bytes[..]).map(|_| ()), Err(SessionError::Unasked { id: 0x7777 }));
}

#[test]
fn a_full_session_takes_no_more_and_appends_nothing() {
    let mut session = open();
    "abcd".chars().for_each(|tag| _ = ask(&mut session, tag));
    let mut out = Vec::new();
    assert_eq!(session.request(&get(), LATER, 'e', &mut out), Err(NotEncoded::Full('e')));
    assert!(out.is_empty());
}

#[test]
fn the_server_may_allow_fewer_requests_than_asked_for() {
    let mut session: Session<char> = Session::open(4, None, "test", &mut Vec::new());
    assert_eq!(session.request(&get(), LATER, 'a', &mut Vec::new()), Err(NotEncoded::NotOpen('a')));
    let mut bytes = Vec::new();
    server_hello(1).encode(0, &mut bytes);
    session.receive(&bytes);
    assert_eq!(tags(&mut session), "");
    ask(&mut session, 'a');
    assert!(!session.has_room());
}

#[test]
fn a_late_answer_is_counted_and_frees_its_place() {
    let mut session = open();
    let id = ask(&mut session, 'a');
    assert_eq!(session.give_up(id), Some('a'));
    assert_eq!(session.in_flight(), 1);
    session.receive(&not_found(id));
    assert_eq!(tags(&mut session), "");
    assert_eq!((session.in_flight(), session.late_answers()), (0, 1));
}

#[test]
fn a_batch_has_as_many_answers_as_items_even_if_it_is_refused_as_a_whole() {
    let mut session = open();
    let items = [get(), get(), get()];
    let options = RequestOptions::default();
    let mut ask = || session.batch(BatchKind::Get, &options, &items, LATER, 'a', &mut Vec::new()).expect("room");
    let (whole, short) = (ask(), ask());
    let mut bytes = Vec::new();
    let refused = DataReply::Refused { refusal: Refusal::BadRequest, retry_after: None };
    encode_data_reply(whole.0, &refused, &mut bytes);
    session.receive(&bytes);
    match session.next_completed(NOW) {
        Ok(Some(Completed { answer: Answer::Batch(results), .. })) => assert_eq!(results.len(), 3),
        other => panic!("{other:?}"),
    }
    bytes.clear();
    rondo_wire::message::encode_batch_reply(short.0, [refused].iter(), &mut bytes);
    session.receive(&bytes);
    assert_eq!(session.next_completed(NOW).map(|_| ()), Err(SessionError::OtherKind { id: short.0 }));
}

fn check_fatal(bytes: &[u8], wanted: impl FnOnce(&SessionError) -> bool) {
    let mut session = open();
    ask(&mut session, 'a');
    session.receive(bytes);
    let error = session.next_completed(NOW).expect_err("fatal");
    assert!(wanted(&error), "{error:?}");
    assert!(!session.has_room());
    assert_eq!(session.close(), ['a']);
}

#[test]
fn nonsense_ends_the_session_and_gives_back_who_waited() {
    check_fatal(b"HTTP/1.1 400 Bad Request", |error| matches!(error, SessionError::Decode(_)));
    let mut pong = Vec::new();
    encode_pong(0x7777, NOW, b"", &mut pong);
    check_fatal(&pong, |error| matches!(error, SessionError::Unasked { id: 0x7777 }));
    let mut hello = Vec::new();
    server_hello(1).encode(0, &mut hello);
    check_fatal(&hello, |error| matches!(error, SessionError::Handshake));
    let mut boast = pong.clone();
    boast[4..8].copy_from_slice(&u32::MAX.to_le_bytes());
    check_fatal(&boast, |error| matches!(error, SessionError::Decode(_)));
}

#[test]
fn a_pong_is_no_answer_to_a_get() {
    let mut session = open();
    let id = ask(&mut session, 'a');
    let mut pong = Vec::new();
    encode_pong(id.0, NOW, b"", &mut pong);
    session.receive(&pong);
    assert!(matches!(session.next_completed(NOW), Err(SessionError::OtherKind { .. })));
    assert_eq!(session.close(), ['a'], "the caller learns why the session has failed");
}

#[test]
fn the_servers_last_words_are_kept() {
    let mut bytes = Vec::new();
    let last = ErrorReply { code: ErrorCode::Stopping, ends_connection: true, message: "bye".to_owned() };
    last.encode(0, &mut bytes);
    check_fatal(&bytes, |error| {
        *error == SessionError::Rejected { code: ErrorCode::Stopping, reason: "bye".to_owned() }
    });
}

#[test]
fn a_request_that_was_not_understood_leaves_the_connection_open() {
    let mut session = open();
    let id = ask(&mut session, 'a');
    let mut bytes = Vec::new();
    let error = ErrorReply { code: ErrorCode::UnknownOpcode, ends_connection: false, message: "?".to_owned() };
    error.encode(id.0, &mut bytes);
    session.receive(&bytes);
    assert!(matches!(session.next_completed(NOW), Ok(Some(Completed { answer: Answer::NotUnderstood(_), .. }))));
    assert!(session.has_room());
}

/// Returns the deadline, in milliseconds of the server's clock, that is encoded for a get with the local deadline
/// `until`.
fn told(session: &mut Session<char>, until: Instant) -> u32 {
    let mut out = Vec::new();
    session.request(&get(), until, 'a', &mut out).expect("room for it");
    let frame = next_frame(&mut BytesMut::from(&out[..]), out.len()).expect("a good frame").expect("a whole one");
    u32::from_le_bytes(frame.body[4..8].try_into().expect("four bytes"))
}

#[test]
fn until_when_somebody_waits_is_told_in_the_servers_clock() {
    let mut session = open();
    // The server's clock read 70 s when the client's read 0.
    assert_eq!(told(&mut session, Instant::from_millis(500)), 70_499);
    // An old clock reading gives earlier deadlines until it is refreshed.
    let later = Instant::from_millis(100_000);
    assert_eq!(told(&mut session, later), 169_900);
    let mut ping = Vec::new();
    session.read_clock(Instant::from_millis(4000), &mut ping);
    assert!(ping.is_empty(), "too soon");
    session.read_clock(later, &mut ping);
    session.read_clock(later, &mut Vec::new());
    let mut pong = Vec::new();
    encode_pong(OWN_ID, Instant::from_millis(169_999), b"", &mut pong);
    session.receive(&pong);
    assert!(session.next_completed(later).expect("sense").is_none(), "nobody has asked for it");
    assert_eq!(told(&mut session, later), 169_999);
}

#[test]
fn the_hello_has_the_login() {
    for (login, told) in [(Login::anonymous(), None), (Login::new("shop", "a:b"), Some(("shop", "a:b")))] {
        let mut out = Vec::new();
        let _: Session<char> = Session::open_as(&login, 4, None, "test", &mut out);
        let frame = next_frame(&mut BytesMut::from(&out[..]), out.len()).expect("a good frame").expect("a whole one");
        let hello = ClientHello::decode(frame.body).expect("a hello").login;
        assert_eq!(hello.as_ref().map(|login| (&login.user[..], &login.password[..])), told);
    }
}
