//! Constructs every public type as a literal and matches it without a wildcard, so that a new field or variant fails to
//! compile.

use std::collections::HashMap;
use std::error::Error as StdError;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use rondo_client::error::{BadInput, Changed, Error};
use rondo_client::limits;
use rondo_client::outcome::{Change, Context, Get, Operation, Outcome, Written};
use rondo_client::retry::{RetryBudget, RetryPolicy};
use rondo_client::routing::{Routing, Target};
use rondo_client::session::{Answer, Completed, NotEncoded, RequestId, Session, SessionError};
use rondo_client::{Action, CacheBounds, Condition, Level, Options, QuorumKind, Receipt, Refusal, blocking};
use rondo_wire::message::BatchKind;
use rondo_wire::message::request::{DataRequest, RequestOptions};
use rondo_wire::now::Instant;
use rondo_wire::ring::ObjectKey;

fn name_of_operation(operation: &Operation) -> &'static str {
    match operation {
        Operation::Get { key: _ } => "get",
        Operation::Put { key: _, value: _, context: _, ttl: _ } => "put",
        Operation::Delete { key: _, context: _ } => "delete",
        Operation::Change { key: _, condition: _, action: _, context: _ } => "change",
    }
}

fn name_of_refusal(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::NotEnoughReplicas | Refusal::Busy | Refusal::DeadlinePassed | Refusal::Stopping => "later",
        Refusal::UnknownKeyspace | Refusal::OtherPolicy | Refusal::BadTtl => "keyspace",
        Refusal::BadKey | Refusal::ValueTooLarge | Refusal::BadContext | Refusal::ContextFromFuture => "input",
        Refusal::BadQuorum | Refusal::TooManySiblings | Refusal::BadRequest | Refusal::ReplyFull => "request",
        Refusal::ClockSkew | Refusal::DiskFailed | Refusal::DiskFull | Refusal::Unreadable => "node",
        Refusal::EpochTooOld | Refusal::HintsFull | Refusal::NotRemembered => "cluster",
    }
}

fn address_of(error: &Error) -> Option<&str> {
    match error {
        Error::Refused { refusal: _, retry_after: _ } | Error::Unknown { receipt: _ } | Error::NotSent => None,
        Error::NoAnswer { address, waited: _ }
        | Error::ConnectionLost { address, reason: _ }
        | Error::Unreachable { address, reason: _ }
        | Error::Protocol { address, reason: _ }
        | Error::Rejected { address, reason: _ } => Some(address),
        Error::BadInput(
            BadInput::Key { bytes: _ }
            | BadInput::Value { bytes: _ }
            | BadInput::Keyspace { bytes: _ }
            | BadInput::Context { bytes: _ }
            | BadInput::Timeout { timeout: _ }
            | BadInput::Ttl
            | BadInput::NoAddress,
        ) => None,
    }
}

fn strength(level: Level, quorum: QuorumKind) -> u8 {
    let level = match level {
        Level::Default | Level::One => 1,
        Level::Quorum => 2,
        Level::All => 3,
        Level::Count(count) => count,
    };
    match quorum {
        QuorumKind::Default | QuorumKind::Sloppy => level,
        QuorumKind::Strict => level * 2,
    }
}

fn is_conditional(condition: &Condition, action: &Action) -> bool {
    let writes = match action {
        Action::Put(value) => !value.is_empty(),
        Action::Delete => true,
        Action::Add(number) => *number != 0,
    };
    match condition {
        Condition::Always => false,
        Condition::Absent | Condition::Unchanged => writes,
        Condition::Value(value) => writes && !value.is_empty(),
    }
}

/// True if the request must be sent again.
fn is_open(answer: Answer) -> bool {
    match answer {
        Answer::Data(result) => result.is_err(),
        Answer::Batch(results) => results.iter().any(Result::is_err),
        Answer::Pong => false,
        Answer::Topology(routing) => routing.nodes().is_empty(),
        Answer::NotUnderstood(error) => !error.ends_connection,
    }
}

fn tag_of<T>(refused: NotEncoded<T>) -> T {
    match refused {
        NotEncoded::Full(tag) | NotEncoded::NotOpen(tag) | NotEncoded::TooLong(tag, _) => tag,
    }
}

fn is_servers_word(error: &SessionError) -> bool {
    match error {
        SessionError::Rejected { code: _, reason } => !reason.is_empty(),
        SessionError::Decode(_) | SessionError::Ring(_) | SessionError::Handshake => false,
        SessionError::Unasked { id } | SessionError::OtherKind { id } => *id != 0,
    }
}

#[test]
fn outcomes_are_written_and_taken_apart() {
    let receipt =
        Receipt { epoch: 1, coordinator: Default::default(), replicas: 3, required: 2, answered: 2, strict: true };
    let context = Context::from_bytes("seen");
    assert!(!context.is_empty() && Context::default().is_empty());
    let get = Get { values: vec!["v".into()], context: context.clone(), expires_at: None::<SystemTime>, receipt };
    assert!(get.is_found() && get.value() == get.values.first());
    let written = Written { context: context.clone(), receipt, versions: 1 };
    let change = Change { is_made: false, value: None::<Bytes>, context: context.clone(), receipt };
    for outcome in [Outcome::Get(get), Outcome::Written(written), Outcome::Change(change)] {
        assert_eq!(outcome.receipt(), &receipt);
        let (Outcome::Get(Get { receipt: found, .. })
        | Outcome::Written(Written { receipt: found, .. })
        | Outcome::Change(Change { receipt: found, .. })) = outcome;
        assert_eq!(found, receipt);
    }
    let operations = [
        Operation::get("k"),
        Operation::put(vec![1], String::new()).ttl(None).ttl(Duration::MAX),
        Operation::Put { key: "k".into(), value: Bytes::new(), context: context.clone(), ttl: None },
        Operation::delete("k").seen(context.clone()),
        Operation::Change { key: "k".into(), condition: Condition::Always, action: Action::Delete, context },
    ];
    assert_eq!(operations.each_ref().map(name_of_operation), ["get", "put", "put", "delete", "change"]);
    assert!(operations.iter().map(Operation::key).all(|key: &Bytes| key.len() == 1));
    assert_eq!(
        strength(Level::Count(2), QuorumKind::Strict) + strength("all".parse().expect("a level"), QuorumKind::Sloppy),
        7
    );
    assert!(is_conditional(&Condition::Value("a".into()), &Action::Add(1)));
}

#[test]
fn errors_say_what_a_program_asks_them() {
    let address: Arc<str> = "n1:7600".into();
    let lost = Error::ConnectionLost { address: address.clone(), reason: "reset".into() };
    let refused = Error::Refused { refusal: Refusal::Busy, retry_after: Some(Duration::from_millis(1)) };
    let errors =
        [lost, refused, Error::BadInput(BadInput::Key { bytes: 0 }), Error::Unknown { receipt: Receipt::default() }];
    let kinds: HashMap<&'static str, Changed> = errors.iter().map(|error| (error.kind(), error.changed())).collect();
    assert_eq!(
        (kinds["connection_lost"], kinds["busy"], kinds["bad_input"]),
        (Changed::Perhaps, Changed::Nothing, Changed::Nothing)
    );
    assert_eq!(errors.iter().filter_map(address_of).collect::<Vec<_>>(), [&*address]);
    assert_eq!(errors.iter().filter(|error| error.is_retryable()).count(), 3);
    let policy = RetryPolicy { backoff_first: Duration::ZERO, backoff_max: Duration::ZERO, attempts_max: 2 };
    assert_eq!(policy.retry_after(&errors[1], false, 1, 0), Some(Duration::from_millis(1)));
    let boxed: Box<dyn StdError + Send + Sync + 'static> = errors[0].clone().into();
    assert!(boxed.to_string().contains("n1:7600"));
    assert_eq!(name_of_refusal(Refusal::DiskFull), "node");
    assert!(Refusal::Busy.is_retryable());
    let mut budget = RetryBudget::default();
    budget.deposit();
    assert!(budget.withdraw(Duration::ZERO) && budget.retries_left() > 0 && budget.refused_total() == 0);
}

#[test]
fn a_session_is_driven_by_hand() {
    let mut out = Vec::new();
    let mut session = Session::<u8>::open(limits::IN_FLIGHT_MAX, None, "released", &mut out);
    assert!(!out.is_empty() && session.welcome().map(Routing::epoch).is_none() && !session.has_room());
    let (key, options) = (ObjectKey::new(b"default", b"k").expect("a short key"), RequestOptions::default());
    let get = DataRequest::Get { key, options };
    let until = Instant::from_millis(500);
    assert_eq!(session.request(&get, until, 7, &mut out).map_err(tag_of), Err(7));
    assert_eq!(session.batch(BatchKind::Get, &options, &[get], until, 8, &mut out).map_err(tag_of), Err(8));
    assert_eq!(session.ping(9, &mut out).or(session.topology(9, &mut out)).map_err(tag_of), Err(9));
    session.read_clock(until, &mut out);
    session.receive(b"no frame at all");
    session.receive_buffer(10).extend_from_slice(b"and no more");
    let completed: Result<Option<Completed<u8>>, SessionError> = session.next_completed(until);
    assert!(!is_servers_word(&completed.expect_err("nonsense")));
    assert_eq!((session.give_up(RequestId(1)), session.give_up_where(|tag| *tag == 7)), (None, vec![]));
    assert_eq!((session.in_flight(), session.late_answers(), session.close()), (0, 0, vec![]));
    let Completed { tag, answer } = Completed { tag: 1, answer: Answer::Pong };
    assert!(tag == 1 && !is_open(answer));
}

#[test]
fn types_have_the_traits_that_programs_rely_on() {
    fn shared<T: Clone + Debug + Send + Sync + 'static>() {}
    fn compared<T: Clone + Debug + Eq + Send + Sync + 'static>() {}
    fn copied<T: Copy + Eq + Debug + Send + Sync + 'static>() {}
    shared::<rondo_client::Client>();
    shared::<blocking::Client>();
    shared::<Error>();
    shared::<Routing>();
    compared::<Options>();
    compared::<Context>();
    compared::<Operation>();
    compared::<Outcome>();
    compared::<Target>();
    compared::<SessionError>();
    copied::<CacheBounds>();
    copied::<RetryPolicy>();
    copied::<(Level, QuorumKind, Receipt, Refusal, Changed, RequestId)>();
    let target = Target { address: "n1:7600".into(), shard: None };
    assert_eq!(HashMap::from([(target.clone(), 1)])[&target], 1);
    assert_eq!(Options::default(), Options::new());
}

#[test]
fn limits_are_constants() {
    const COUNTS: [usize; 10] = [
        limits::IN_FLIGHT_MAX,
        limits::QUEUED_PER_CONNECTION_MAX,
        limits::WRITE_BYTES_MAX,
        limits::READ_BYTES,
        limits::CONNECTIONS_MAX,
        limits::CACHE_ENTRIES_MAX,
        limits::CACHE_BYTES_MAX,
        limits::CACHE_ENTRY_BYTES,
        limits::ATTEMPTS_MAX,
        limits::BATCH_FRAME_BYTES,
    ];
    const TIMES: [Duration; 7] = [
        limits::CONNECT_TIMEOUT,
        limits::ANSWER_GRACE,
        limits::SILENCE_MAX,
        limits::ADDRESS_SHUNNED,
        limits::ADDRESS_SHUNNED_MAX,
        limits::CLOCK_AGE_MAX,
        limits::REFRESH_INTERVAL_MIN,
    ];
    assert!(COUNTS.iter().all(|count| *count > 0) && TIMES.iter().all(|time| !time.is_zero()));
}
