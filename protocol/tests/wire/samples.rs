//! One frame of each kind with its meaning, for the golden files and the tests with invalid input.
//!
//! Objects and contexts are encoded here by hand from the documented layouts, so that the codec is not checked against
//! itself.

use bytes::{Bytes, BytesMut};
use core::num::NonZeroU16;
use core::time::Duration;

use rondo_protocol::access::{Access, Authority, KeyspaceRight, NodeKey, PasswordHash, Rights, User};
use rondo_protocol::causality::{ActorId, Ballot, Dot, Hlc, Incarnation};
use rondo_protocol::deadline::{Deadline, RemoteClock};
use rondo_protocol::key_list::replica::{HeldKey, HeldKeys, KeyAnswer, KeyAsk};
use rondo_protocol::key_list::{KeyCursor, KeyPage, KeyQuery};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::object::{EncodedObject, KeyedObject};
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::register::record::{Remembered, Verdict};
use rondo_protocol::register::vote::Vote;
use rondo_protocol::repair::TreeNode;
use rondo_protocol::repair::messages::{
    ChangeAnswer, ChangeAsk, ChangePreview, HintMark, RepairCursor, SourceState, Wanted,
};
use rondo_protocol::ring::{Copies, ObjectKey, ReplicaGroup, VNode, VNodeBits};
use rondo_protocol::standby::{PullQuery, PullSelection, StandbyRequest};
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::topology::{self, AgreementMessage, Goal, LostDisk, Member, Sweeps, Topology};
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::watch::feed::{
    FeedFilter, FeedProgress, FeedResume, FeedSelection, FeedStart, FeedStatus, Watermark,
};
use rondo_protocol::watch::{ChangesFilter, ChangesQuery, ChangesReply, Notification, StateIdentity, WatchedAnswer};
use rondo_protocol::wire::client_message::{encode_ping, encode_topology_request};
use rondo_protocol::wire::gossip::{GossipMessage, GossipVersion, MemberIndex, News, NodeDetails, NodeState};
use rondo_protocol::wire::hello::HelloLogin;
use rondo_protocol::wire::peer::{AnnouncedBounds, CoverAsk, Doubt, FetchAnswer, PeerMessage, Stamp, WriteTerms};
use rondo_protocol::wire::reply::{DataReply, Receipt, Refusal};
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, Level, QuorumKind, RequestOptions};
use rondo_protocol::wire::*;
use rondo_wire::encoding::TaggedFields;

/// A frame and its meaning.
pub struct Sample {
    pub name: &'static str,
    pub comment: &'static str,
    pub frame: Vec<u8>,
    pub meaning: Meaning,
}

/// The meaning of a frame, by its sender.
#[derive(Clone, PartialEq, Debug)]
pub enum Meaning {
    Client(ClientMessage),
    Reply(ClientReply),
    Peer(PeerVersion, Box<PeerFrame>),
}

impl Sample {
    /// The version of the peer protocol with which it is decoded.
    pub fn version(&self) -> PeerVersion {
        match &self.meaning {
            Meaning::Peer(version, _) => *version,
            Meaning::Client(_) | Meaning::Reply(_) => PeerVersion::HIGHEST,
        }
    }
}

/// The single frame in `bytes`.
pub fn frame_of(bytes: &[u8]) -> Frame {
    let mut buffer = BytesMut::from(bytes);
    let frame = next_frame(&mut buffer, bytes.len()).expect("a good frame").expect("a whole frame");
    assert!(buffer.is_empty(), "one frame only");
    frame
}

pub const HLC_1: u64 = 0x019a_0000_0000_0001;
pub const HLC_2: u64 = 0x019a_0000_0002_0000;
pub const ACTOR_A: u64 = 0x0000_000a_0000_0001;
pub const ACTOR_B: u64 = 0x0000_000b_0000_0001;

/// An object with these versions in dot order (`None` is a tombstone), and with a vector of their dots.
pub fn object(versions: &[(u64, u64, Option<&[u8]>)]) -> EncodedObject {
    let mut seen: Vec<(u64, u64)> = versions.iter().map(|(hlc, actor, _)| (*actor, *hlc)).collect();
    seen.sort_unstable();
    let mut bytes = vec![1, 0];
    bytes.extend((seen.len() as u16).to_le_bytes());
    bytes.extend((versions.len() as u16).to_le_bytes());
    bytes.extend([0, 0]);
    for (actor, hlc) in seen {
        bytes.extend(actor.to_le_bytes());
        bytes.extend(hlc.to_le_bytes());
    }
    for (hlc, actor, value) in versions {
        bytes.extend(hlc.to_le_bytes());
        bytes.extend(actor.to_le_bytes());
        bytes.extend([if value.is_some() { 1 } else { 2 }, 0, 0, 0]);
        bytes.extend((value.unwrap_or(b"").len() as u32).to_le_bytes());
        bytes.extend_from_slice(value.unwrap_or(b""));
    }
    EncodedObject::decode(Bytes::from(bytes)).expect("canonical bytes")
}

/// The expiry time of values: 30 s after the times of other samples.
pub const EXPIRY: Hlc = Hlc(1_800_000_030_000 << 16);

/// An object with one value, which gets an expiry time.
pub fn expiring(object: &EncodedObject) -> EncodedObject {
    let mut bytes = object.bytes().to_vec();
    // After the header, one entry and the dot.
    bytes[8 + 16 + 16] = 3;
    bytes.splice(48..48, EXPIRY.millis().to_le_bytes());
    EncodedObject::decode(Bytes::from(bytes)).expect("canonical bytes")
}

/// The context of an object with the vector `seen`, which ascends by actor.
pub fn context(token_low: u32, seen: &[(u64, u64)]) -> Bytes {
    context_except(token_low, seen, &[])
}

pub fn context_except(token_low: u32, seen: &[(u64, u64)], unseen: &[(u64, u64)]) -> Bytes {
    let mut bytes = vec![if unseen.is_empty() { 1 } else { 3 }];
    bytes.extend(token_low.to_le_bytes());
    bytes.extend((seen.len() as u16).to_le_bytes());
    for (actor, hlc) in seen.iter().chain(unseen) {
        bytes.extend(actor.to_le_bytes());
        bytes.extend(hlc.to_le_bytes());
    }
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    Bytes::from(bytes)
}

/// A node's monotonic clock.
const CLOCK: Instant = Instant(90_000_000_000);
/// 1,800,000,000,002 ms after the Unix epoch, and an hour after the start of the node.
pub const STAMP: Stamp = Stamp { epoch: 1, wall: Hlc(1_800_000_000_002 << 16), clock: Instant(3_600_000_000_000) };

pub fn key(name: &str) -> ObjectKey {
    ObjectKey::new(b"default", name.as_bytes()).expect("a good key")
}

pub fn receipt(answered: u8) -> Receipt {
    Receipt { epoch: 1, coordinator: NodeId(0x0a0b_0c0d), replicas: 3, required: 2, answered, strict: true }
}

fn quorum() -> RequestOptions {
    RequestOptions {
        level: Level::Quorum,
        quorum: QuorumKind::Strict,
        deadline: Deadline(90_250),
        ..RequestOptions::default()
    }
}

pub fn topology() -> TopologyReply {
    let node = |name: &str, rack: &str, addr: Option<&str>, up| TopologyNode {
        id: NodeId::of_name(name),
        name: name.to_owned(),
        rack: rack.to_owned(),
        client_addr: addr.map(Into::into),
        shards: NonZeroU16::new(if up { 2 } else { 0 }),
        up,
    };
    let keyspace = |name, policy| Keyspace { read: Level::One, ..Keyspace::new(name, 2, policy) };
    let time_left = Duration::from_millis(2500);
    TopologyReply {
        epoch: 1,
        sync: SyncState { wounded_vnodes: 1, comparisons_left: 3, comparisons: 4, time_left },
        vnode_bits: VNodeBits::new(2).expect("1 to 16"),
        nodes: vec![node("n1", "r1", Some("127.0.0.1:7600"), true), node("n2", "r2", None, false)],
        owners: vec![0, 1, 0, 1],
        keyspaces: vec![keyspace("default", ConflictPolicy::Lww), keyspace("siblings", ConflictPolicy::Siblings)],
    }
}

fn encoded(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    encode(&mut out);
    out
}

pub fn samples() -> Vec<Sample> {
    let mut all = client_samples();
    all.extend(reply_samples());
    all.extend(peer_samples());
    all
}

pub fn client_samples() -> Vec<Sample> {
    let sample = |name, comment, frame, message| Sample { name, comment, frame, meaning: Meaning::Client(message) };
    let get = DataRequest::Get { key: key("city"), options: RequestOptions::default() };
    let put = |name: &str, context: Bytes, value: &'static [u8]| DataRequest::Put {
        key: key(name),
        options: quorum(),
        context,
        value: Bytes::from_static(value),
    };
    let delete = |name: &str| DataRequest::Delete { key: key(name), options: quorum(), context: Bytes::new() };
    let change = |number, condition, action| DataRequest::Change {
        key: ObjectKey::new(b"registers", b"seats").expect("a good key"),
        options: RequestOptions::default(),
        change: Box::new(Change { client: 5, number, since: 1, context: Bytes::new(), condition, action }),
    };
    let change_if = change(10, Condition::Value(Bytes::from_static(b"9")), Action::Put(Bytes::from_static(b"8")));
    let change = change(9, Condition::Always, Action::Add(-1));
    let data = |request: &DataRequest| encoded(|out| encode_data(7, request.options(), request, out).expect("fits"));
    let many = |kind, options, items: Vec<DataRequest>| {
        let frame = encoded(|out| encode_batch(8, kind, &options, &items, out).expect("fits"));
        (frame, ClientMessage::Batch(BatchRequest { kind, options, items: items.into_iter().map(Ok).collect() }))
    };
    let hello_2 = ClientHello { version_max: 2, ..ClientHello::new("sample", Some(ShardIndex(1))) };
    let hello = ClientHello { version_max: 1, ..hello_2.clone() };
    let hello_5 = ClientHello { version_min: 5, version_max: 5, ..hello_2.clone() };
    let login = HelloLogin { user: "shop".to_owned(), password: "secret".to_owned() };
    let hello_login = ClientHello { login: Some(login), ..hello_2.clone() };
    let hello_any = ClientHello { version_max: 1, ..ClientHello::new("", None) };
    let put_city = put("city", Bytes::new(), b"Aachen");
    let put_seen = put("city", context(key("city").token().low32(), &[(ACTOR_A, HLC_1)]), b"Bonn");
    let mut put_briefly = put_city.clone();
    put_briefly.options_mut().ttl = Some(Duration::from_secs(30));
    let mut put_until = put_city.clone();
    put_until.options_mut().ttl = Some(Duration::from_secs(1_800_000_000));
    put_until.options_mut().is_ttl_absolute = true;
    let get_quorum = |name| DataRequest::Get { key: key(name), options: quorum() };
    let (gets, gets_meaning) = many(BatchKind::Get, quorum(), vec![get_quorum("a"), get_quorum("b")]);
    let puts = vec![put("a", Bytes::new(), b"1"), put("b", Bytes::new(), b"")];
    let (puts, puts_meaning) = many(BatchKind::Put, quorum(), puts);
    let (deletes, deletes_meaning) = many(BatchKind::Delete, quorum(), vec![delete("a"), delete("b")]);
    let (wait, keys) = (Duration::from_secs(10), vec![key("a"), key("ab")]);
    let changes = ChangesQuery { epoch: 1, wait, position: Bytes::new(), filter: ChangesFilter::Keys(keys) };
    let tokens = FeedSelection::slice(0, 2).expect("a slice");
    let feed = FeedFilter {
        selection: FeedSelection { keyspace: "default".into(), prefix: "a".into(), tokens },
        node: NodeId(7),
        shard: 1,
        shards: NonZeroU16::new(2).expect("not 0"),
        bytes_max: 4096,
        start: FeedStart::After(FeedResume { watermark: Watermark { epoch: 1, time: Hlc(9) }, floor: Hlc(8) }),
    };
    let feed = ChangesQuery { filter: ChangesFilter::Feed(Box::new(feed)), ..changes.clone() };
    let watch_get = DataRequest::WatchGet { key: key("city"), options: RequestOptions::default() };
    let pull = StandbyRequest::Pull(Box::new(PullQuery {
        cluster_id: 1,
        epoch: 2,
        node: NodeId(7),
        shard: ShardIndex(0),
        shards: NonZeroU16::MIN,
        tokens,
        keyspaces: Vec::new(),
        selection: PullSelection::Prefixes(vec![5]),
        bytes_max: 4096,
        progress: (3, Hlc(9)),
    }));
    let pull_body = frame_of(&encoded(|out| pull.encode(5, out))).body;
    assert_eq!(StandbyRequest::decode(pull_body.clone()).as_ref(), Ok(&pull));
    vec![
        sample(
            "standby_pull",
            "STANDBY, request 5: cluster 3 pulls the prefix 5 of the first half of the ring from node 7 of cluster 1",
            encoded(|out| pull.encode(5, out)),
            ClientMessage::Standby(pull_body),
        ),
        sample(
            "key_changes",
            "CHANGES of default/a and default/ab, request 5, epoch 1, no position, waits for 10 s",
            encoded(|out| changes.encode(5, out)),
            ClientMessage::Changes(changes.clone()),
        ),
        sample(
            "feed_changes",
            "CHANGES of the prefix a in the first half of the ring, at shard 1 of 2 of node 7, after time 9, floor 8",
            encoded(|out| feed.encode(5, out)),
            ClientMessage::Changes(feed.clone()),
        ),
        sample(
            "watch_get",
            "WATCH_GET default/city, request 7, all options default",
            data(&watch_get),
            ClientMessage::Data(watch_get.clone()),
        ),
        sample("hello", "HELLO, request 1: wants shard 1, name \"sample\"", encoded(|out| hello.encode(1, out)), {
            ClientMessage::Hello(hello.clone())
        }),
        sample("hello_2", "HELLO of a client that speaks versions 1 and 2", encoded(|out| hello_2.encode(1, out)), {
            ClientMessage::Hello(hello_2.clone())
        }),
        sample("hello_5", "HELLO of a client that speaks only version 5", encoded(|out| hello_5.encode(1, out)), {
            ClientMessage::Hello(hello_5.clone())
        }),
        sample(
            "hello_login",
            "HELLO of the user shop with the password secret",
            encoded(|out| hello_login.encode(1, out)),
            ClientMessage::Hello(hello_login.clone()),
        ),
        sample("hello_any", "HELLO, request 1: any shard, no name", encoded(|out| hello_any.encode(1, out)), {
            ClientMessage::Hello(hello_any.clone())
        }),
        sample("ping", "PING, request 2, echo \"tick\"", encoded(|out| encode_ping(2, b"tick", out)), {
            ClientMessage::Ping { echo: Bytes::from_static(b"tick") }
        }),
        sample("topology", "TOPOLOGY, request 3", encoded(|out| encode_topology_request(3, out)), {
            ClientMessage::Topology
        }),
        sample(
            "keys",
            "KEYS of carts, request 4, behind cursor 5, at most 100 that begin with \"a\"",
            encoded(|out| encode_keys(4, &query().options, &query(), out)),
            ClientMessage::Keys(query()),
        ),
        sample("get", "GET default/city, request 7, all options default", data(&get), ClientMessage::Data(get.clone())),
        sample(
            "put",
            "PUT default/city = Aachen, request 7, strict QUORUM, until 90,250 ms, no context",
            data(&put_city),
            ClientMessage::Data(put_city.clone()),
        ),
        sample(
            "put_ttl",
            "PUT default/city = Aachen, request 7, strict QUORUM, until 90,250 ms, for 30 s",
            data(&put_briefly),
            ClientMessage::Data(put_briefly.clone()),
        ),
        sample(
            "put_expiry_time",
            "PUT default/city = Aachen, request 7, strict QUORUM, until 90,250 ms, expiring 1,800,000,000 s after 1970",
            data(&put_until),
            ClientMessage::Data(put_until.clone()),
        ),
        sample("put_context", "PUT default/city = Bonn, request 7, with the context of one write", data(&put_seen), {
            ClientMessage::Data(put_seen.clone())
        }),
        sample(
            "delete",
            "DELETE default/city, request 7, strict QUORUM, until 90,250 ms, no context",
            data(&delete("city")),
            ClientMessage::Data(delete("city")),
        ),
        sample(
            "change",
            "CHANGE registers/seats: 1 less, client 5, its 9th change, no context, no condition",
            data(&change),
            ClientMessage::Data(change.clone()),
        ),
        sample("change_if", "CHANGE registers/seats = 8 if it is 9", data(&change_if), {
            ClientMessage::Data(change_if.clone())
        }),
        sample("batch_get", "BATCH_GET of default/a and default/b, request 8", gets, gets_meaning),
        sample("batch_put", "BATCH_PUT of default/a = 1 and default/b = (empty), request 8", puts, puts_meaning),
        sample("batch_delete", "BATCH_DELETE of default/a and default/b, request 8", deletes, deletes_meaning),
    ]
}

/// The replies of a node, and the answers that a client decodes from them.
pub fn answers() -> Vec<(&'static str, &'static str, DataReply, DataAnswer)> {
    let token_low = key("city").token().low32();
    let one = object(&[(HLC_1, ACTOR_A, Some(b"Aachen"))]);
    let two = object(&[(HLC_1, ACTOR_A, Some(b"Aachen")), (HLC_2, ACTOR_B, Some(b"Bonn"))]);
    let mixed = object(&[(HLC_1, ACTOR_A, None), (HLC_2, ACTOR_B, Some(b""))]);
    let brief = expiring(&one);
    let gone = object(&[(HLC_2, ACTOR_B, None)]);
    let saw_one = context(token_low, &[(ACTOR_A, HLC_1)]);
    let saw_two = context(token_low, &[(ACTOR_A, HLC_1), (ACTOR_B, HLC_2)]);
    let saw_gone = context(token_low, &[(ACTOR_B, HLC_2)]);
    let value = Bytes::from_static;
    let saw_register = register_context(token_low);
    let (r2, r1, r0, full) = (receipt(2), receipt(1), Refusal::Busy, Refusal::DiskFull);
    let busy = Some(Duration::from_millis(20));
    vec![
        ("found", "FOUND: one value", DataReply::Found { receipt: r2, token_low, object: one.clone() }, {
            DataAnswer::Found {
                receipt: r2,
                context: saw_one.clone(),
                values: vec![value(b"Aachen")],
                expires_at: None,
            }
        }),
        ("found_siblings", "FOUND: two siblings", DataReply::Found { receipt: r2, token_low, object: two }, {
            let values = vec![value(b"Aachen"), value(b"Bonn")];
            DataAnswer::Found { receipt: r2, context: saw_two.clone(), values, expires_at: None }
        }),
        (
            "found_expiring",
            "FOUND: one value, until 1,800,000,030,000 ms",
            { DataReply::Found { receipt: r2, token_low, object: brief } },
            {
                let (context, values, expires_at) = (saw_one.clone(), vec![value(b"Aachen")], Some(EXPIRY));
                DataAnswer::Found { receipt: r2, context, values, expires_at }
            },
        ),
        (
            "found_hidden",
            "FOUND: an empty value; the tombstone beside it shows in the context only",
            { DataReply::Found { receipt: r2, token_low, object: mixed } },
            { DataAnswer::Found { receipt: r2, context: saw_two, values: vec![value(b"")], expires_at: None } },
        ),
        ("not_found", "NOT_FOUND: never written", DataReply::NotFound { receipt: r2, token_low, object: None }, {
            DataAnswer::NotFound { receipt: r2, context: Bytes::new() }
        }),
        (
            "not_found_deleted",
            "NOT_FOUND: deleted, with the context of the delete",
            { DataReply::NotFound { receipt: r2, token_low, object: Some(gone) } },
            { DataAnswer::NotFound { receipt: r2, context: saw_gone } },
        ),
        ("stored", "STORED", DataReply::Stored { receipt: r2, token_low, object: one }, {
            DataAnswer::Stored { receipt: r2, context: saw_one, versions: 1 }
        }),
        (
            "changed",
            "CHANGED: the sum is 8",
            { DataReply::Changed { receipt: r2, token_low, object: register(Some(b"8")).encode() } },
            { DataAnswer::Changed { receipt: r2, context: saw_register.clone(), sum: Some(value(b"8")) } },
        ),
        (
            "conflict",
            "CONFLICT: the register holds nothing",
            { DataReply::Conflict { receipt: r2, token_low, object: register(None).encode() } },
            { DataAnswer::Conflict { receipt: r2, context: saw_register, value: None } },
        ),
        ("refused", "REFUSED: busy, retry after 20 ms", DataReply::Refused { refusal: r0, retry_after: busy }, {
            DataAnswer::Refused { refusal: r0, retry_after: busy }
        }),
        ("refused_disk_full", "REFUSED: the disk is full", DataReply::Refused { refusal: full, retry_after: None }, {
            DataAnswer::Refused { refusal: full, retry_after: None }
        }),
        ("unknown", "UNKNOWN: one of two acknowledgements came", DataReply::Unknown { receipt: r1 }, {
            DataAnswer::Unknown { receipt: r1 }
        }),
    ]
}

pub fn reply_samples() -> Vec<Sample> {
    let sample = |name, comment, frame, reply| Sample { name, comment, frame, meaning: Meaning::Reply(reply) };
    let single = |(name, comment, reply, answer): (_, _, DataReply, _)| {
        sample(name, comment, encoded(|out| encode_data_reply(7, &reply, out)), ClientReply::Data(answer))
    };
    let mut all: Vec<Sample> = answers().into_iter().map(single).collect();
    let (replies, seen): (Vec<DataReply>, Vec<DataAnswer>) = answers()
        .into_iter()
        .filter(|(name, ..)| ["found", "not_found", "refused"].contains(name))
        .map(|a| (a.2, a.3))
        .unzip();
    let batch = encoded(|out| encode_batch_reply(8, replies.iter(), out));
    let hello = server_hello();
    let error = ErrorReply {
        code: ErrorCode::UnknownOpcode,
        ends_connection: false,
        message: "unknown opcode 0x3f".to_owned(),
    };
    all.push(sample("batch_reply", "BATCH_REPLY: found, not found, refused", batch, ClientReply::Batch(seen)));
    all.push(sample("hello_reply", "HELLO_REPLY of n1, shard 1 of 2", encoded(|out| hello.encode(1, out)), {
        ClientReply::Hello(Box::new(hello))
    }));
    let admin = AdminPort { address: "127.0.0.1:7602".into(), client_port: 7600 };
    let hello = ServerHello { version: 2, admin: Some(admin), troubles: Troubles(1 << 5), ..server_hello() };
    all.push(sample(
        "hello_reply_2",
        "HELLO_REPLY in version 2: the same, and where operators reach n1",
        encoded(|out| hello.encode(1, out)),
        ClientReply::Hello(Box::new(hello)),
    ));
    all.push(sample("pong", "PONG, request 2, echo \"tick\"", encoded(|out| encode_pong(2, CLOCK, b"tick", out)), {
        ClientReply::Pong { clock: CLOCK, echo: Bytes::from_static(b"tick") }
    }));
    all.push(sample(
        "topology_reply",
        "TOPOLOGY_REPLY: two nodes, four vnodes",
        encoded(|out| topology().encode(3, out)),
        ClientReply::Topology(Box::new(topology())),
    ));
    let page = KeyPage { receipt: receipt(2), next: cursor(6), keys: vec![key("a"), key("ab")] };
    all.push(sample(
        "keys_reply",
        "KEYS_REPLY: two keys, more behind cursor 6",
        encoded(|out| encode_keys_reply(4, &page, out)),
        {
            let keys = vec![Bytes::from_static(b"a"), Bytes::from_static(b"ab")];
            ClientReply::Keys(KeysReply { receipt: receipt(2), next: cursor(6), keys })
        },
    ));
    let notifications = vec![Notification { key: Bytes::from_static(b"a"), digest: 9 }];
    let changes =
        ChangesReply { epoch: 1, is_moving: false, position: Bytes::from_static(b"next"), notifications, feed: None };
    let progress = FeedProgress { status: FeedStatus::Complete, watermark: Hlc(9) };
    let feed = ChangesReply { feed: Some(progress), ..changes.clone() };
    all.push(sample(
        "feed_changes_reply",
        "CHANGES_REPLY to a feed: the key a has the digest 9; complete up to time 9",
        encoded(|out| feed.encode(5, out)),
        ClientReply::Changes(feed.clone()),
    ));
    all.push(sample(
        "key_changes_reply",
        "CHANGES_REPLY: epoch 1, no move, the key a has the digest 9",
        encoded(|out| changes.encode(5, out)),
        ClientReply::Changes(changes.clone()),
    ));
    let identity =
        StateIdentity { digest: 9, expired_until: Hlc::from_millis(1_800_000_000_000), ..StateIdentity::default() };
    let reply = Box::new(DataReply::NotFound { receipt: receipt(2), token_low: 0, object: None });
    let answer = DataAnswer::NotFound { receipt: receipt(2), context: Bytes::new() };
    all.push(sample(
        "watch_get_reply",
        "WATCH_GET_REPLY: the digest 9, and no live value",
        encoded(|out| encode_data_reply(7, &DataReply::Watched { identity, reply }, out)),
        ClientReply::Watched(Box::new(WatchedAnswer { identity, answer })),
    ));
    all.push(sample("error", "ERROR: an opcode that nobody knows", encoded(|out| error.encode(9, out)), {
        ClientReply::Error(error.clone())
    }));
    all
}

fn cursor(number: u64) -> KeyCursor {
    KeyCursor::from_number(number).expect("63 bits")
}

fn query() -> KeyQuery {
    let (keyspace, prefix) = (Bytes::from_static(b"carts"), Bytes::from_static(b"a"));
    KeyQuery { keyspace, options: RequestOptions::default(), cursor: cursor(5), prefix, keys_max: 100 }
}

pub fn server_hello() -> ServerHello {
    ServerHello {
        version: 1,
        node: NodeId::of_name("n1"),
        node_name: "n1".to_owned(),
        cluster_id: 0x1122_3344_5566_7788,
        shard: ShardIndex(1),
        shards: 2,
        clock: CLOCK,
        limits: Limits::OURS,
        topology: topology(),
        admin: None,
        troubles: Troubles::default(),
        extras: None,
    }
}

pub fn peer_hello() -> PeerHello {
    PeerHello {
        version_min: 1,
        version_max: 1,
        cluster_id: 0x1122_3344_5566_7788,
        cluster: "rondo".to_owned(),
        name: "n1".to_owned(),
        rack: "a-rack-with-a-longer-name".to_owned(),
        greeting: greeting("n1", 1),
        target: greeting("n2", 0).from,
    }
}

fn greeting(node: &str, shard: u16) -> PeerGreeting {
    PeerGreeting {
        stamp: STAMP,
        from: PeerShard { node: NodeId::of_name(node), shard: ShardIndex(shard) },
        shards: NonZeroU16::new(2).expect("two"),
        life: 0x0123_4567_89ab_cdef,
        client_addr: Some("127.0.0.1:7600".into()),
        features: Default::default(),
    }
}

pub fn peer_samples() -> Vec<Sample> {
    let sample = |name, comment, frame, meaning| {
        let meaning = Meaning::Peer(PeerVersion::Eight, Box::new(meaning));
        Sample { name, comment, frame, meaning }
    };
    let reject = PeerReject { reason: RejectReason::WrongTarget, message: "this is n2".to_owned() };
    let member = agreed().members[1].clone();
    let join = PeerJoin {
        cluster: "rondo".to_owned(),
        cluster_id: 1,
        former: 0,
        member,
        version: None,
        features: Default::default(),
    };
    let admitted = PeerAdmitted { topology: agreed() };
    let compressed = vec![topology::CompressedKeyspace { name: "carts".to_owned(), since: 7 }];
    let compressing = PeerAdmitted { topology: Topology { compressed, ..agreed() } };
    let user = topology::UserQuota { name: "anonymous".to_owned(), requests_per_second: 500, ..Default::default() };
    let keyspaces = vec![topology::KeyspaceQuota { name: "carts".to_owned(), bytes_max: 1 << 30 }];
    let limiting =
        PeerAdmitted { topology: Topology { quotas: topology::Quotas { users: vec![user], keyspaces }, ..agreed() } };
    let options = topology::TopologyOptions { hold_max_seconds: Some(3600), ..Default::default() };
    let mut with_options = PeerAdmitted { topology: Topology { options, ..agreed() } };
    with_options.topology.keyspaces.push(Keyspace::new("carts", 3, ConflictPolicy::Lww));
    with_options.topology.keyspaces[0].options.unknown = TaggedFields::default().with(60_000, Some(&5u8));
    let naming = PeerGreeting { features: NamedFeatures::bit(0), ..greeting("n2", 0) };
    let naming_hello = PeerHello { version_max: 7, greeting: naming.clone(), ..peer_hello() };
    let naming_welcome = PeerWelcome { version: PeerVersion::Eight, greeting: naming };
    let (secured, proof) = (PeerAdmitted { topology: secured() }, PeerProof { proof: [0xab; 32] });
    let mut all = vec![
        sample(
            "peer_hello",
            "PEER_HELLO of n1, shard 1, to n2, shard 0",
            encoded(|out| peer_hello().encode(out)),
            PeerFrame::Hello(peer_hello()),
        ),
        sample("peer_reject", "PEER_REJECT: another node", encoded(|out| reject.encode(out)), {
            PeerFrame::Reject(reject.clone())
        }),
        sample("peer_join", "PEER_JOIN of n2", encoded(|out| join.encode(out)), PeerFrame::Join(join.clone())),
        sample("peer_admitted", "PEER_ADMITTED", encoded(|out| admitted.encode(out)), {
            PeerFrame::Admitted(admitted.clone())
        }),
        sample(
            "peer_admitted_2",
            "PEER_ADMITTED with keys of the members, a user and an authority",
            encoded(|out| secured.encode(out)),
            PeerFrame::Admitted(secured.clone()),
        ),
        sample(
            "peer_admitted_5",
            "PEER_ADMITTED with the compressed keyspace carts",
            encoded(|out| compressing.encode(out)),
            PeerFrame::Admitted(compressing.clone()),
        ),
        sample(
            "peer_admitted_quotas",
            "PEER_ADMITTED with quotas for anonymous and for the keyspace carts",
            encoded(|out| limiting.encode(out)),
            PeerFrame::Admitted(limiting.clone()),
        ),
        sample(
            "peer_admitted_7",
            "PEER_ADMITTED with a hold of at most an hour, and the unknown option 60000 of the keyspace carts",
            encoded(|out| with_options.encode(out)),
            PeerFrame::Admitted(with_options.clone()),
        ),
        sample(
            "peer_hello_7",
            "PEER_HELLO that names feature 0",
            encoded(|out| naming_hello.encode(out)),
            PeerFrame::Hello(naming_hello.clone()),
        ),
        sample(
            "peer_welcome",
            "PEER_WELCOME that names feature 0",
            encoded(|out| naming_welcome.encode(out)),
            PeerFrame::Welcome(naming_welcome.clone()),
        ),
        sample("peer_proof", "PEER_PROOF", encoded(|out| proof.encode(out)), PeerFrame::Proof(proof)),
    ];
    // The receiver's clock shows 90 s when ours shows an hour.
    let mut theirs = RemoteClock::default();
    theirs.on_clock(CLOCK, STAMP.clock);
    for (name, comment, mut message) in peer_messages() {
        let frame = encoded(|out| encode_envelope(PeerVersion::Eight, STAMP, &theirs, &message, out));
        if let PeerMessage::Forward { request, .. } = &mut message {
            request.options_mut().deadline = quorum().deadline;
        }
        all.push(sample(name, comment, frame, PeerFrame::Message(STAMP, message)));
    }
    let gossip_3 = PeerMessage::Gossip { gossip: gossip_with(Some("10.0.0.1:6379")) };
    let gossip_3 = ("gossip_3", "GOSSIP in version 3: the same with the address for Redis clients", gossip_3);
    let of_eight = [
        peer_messages_2(),
        peer_messages_4(),
        peer_messages_5(),
        peer_messages_6(),
        peer_messages_7(),
        peer_messages_8(),
    ];
    let of_eight = of_eight.into_iter().flatten().chain([gossip_3]).map(|message| (PeerVersion::Eight, message));
    let of_nine = peer_messages_9().into_iter().map(|message| (PeerVersion::Nine, message));
    for (version, (name, comment, message)) in of_eight.chain(of_nine) {
        let frame = encoded(|out| encode_envelope(version, STAMP, &theirs, &message, out));
        let meaning = Meaning::Peer(version, Box::new(PeerFrame::Message(STAMP, message)));
        all.push(Sample { name, comment, frame, meaning });
    }
    all
}

/// The messages that only version 9 has, or encodes in another way.
fn peer_messages_9() -> Vec<(&'static str, &'static str, PeerMessage)> {
    let (ticket, asked_at) = (Ticket { index: 3, generation: 9 }, CLOCK);
    let places = |places: &[usize]| places.iter().copied().collect();
    vec![
        (
            "replicate_9",
            "REPLICATE in version 9: conflicts are reported, and the second and third replica are absent",
            {
                let terms = WriteTerms { reports_conflict: true, absent: places(&[1, 2]) };
                PeerMessage::Replicate {
                    ticket,
                    key: key("city"),
                    object: object(&[(HLC_1, ACTOR_A, Some(b"Aachen"))]),
                    terms,
                }
            },
        ),
        (
            "fetched_9",
            "FETCHED in version 9: nothing, with a doubt of the third and fourth node, of which the fourth is owed",
            {
                let doubt = Some(Doubt { nodes: places(&[2, 3]), owing: places(&[3]) });
                PeerMessage::Fetched { ticket, answer: FetchAnswer::Nothing, doubt }
            },
        ),
        ("known_bounds", "KNOWN_BOUNDS: announced up to 1000, and 2000; received 3000", {
            let announced = AnnouncedBounds { upto: Hlc(1000), later: vec![Hlc(2000)] };
            PeerMessage::KnownBounds { announced, received: Hlc(3000) }
        }),
        ("bound", "BOUND 4000", PeerMessage::Bound { bound: Hlc(4000) }),
        ("write_conflict", "WRITE_CONFLICT with one version", {
            PeerMessage::WriteConflict { ticket, seen: vec![(ActorId::from_u64(ACTOR_A), Hlc(HLC_1))] }
        }),
        ("want_lease", "WANT_LEASE", PeerMessage::WantLease { asked_at }),
        ("lease", "LEASE after writes without the receiver, with hints in virtual node 5", {
            PeerMessage::Lease { asked_at, absences: 7, hinted: vec![GROUP], is_complete: true }
        }),
    ]
}

/// The messages that have had their form since version 8.
fn peer_messages_8() -> Vec<(&'static str, &'static str, PeerMessage)> {
    let ticket = Ticket { index: 3, generation: 9 };
    vec![
        ("compare_8", "COMPARE in version 8, from the store", {
            PeerMessage::Compare { ticket, group: GROUP, parts: vec![TreeNode::WHOLE], reads_store: true }
        }),
        ("copy_batch", "COPY_BATCH with one object of a first copy", {
            let objects = vec![KeyedObject { key: key("city"), object: object(&[(HLC_1, ACTOR_A, Some(b"Aachen"))]) }];
            PeerMessage::CopyBatch { ticket, group: GROUP, is_first: true, objects }
        }),
    ]
}

/// The messages that have had their form since version 2.
fn peer_messages_2() -> Vec<(&'static str, &'static str, PeerMessage)> {
    let ticket = Ticket { index: 3, generation: 9 };
    vec![
        ("list_keys", "LIST_KEYS of carts in two virtual nodes", {
            let KeyQuery { keyspace, cursor, prefix, keys_max, .. } = query();
            let ask = KeyAsk { keyspace, vnodes: vec![VNode(1), VNode(3)], from: cursor, prefix, keys_max };
            PeerMessage::ListKeys { ticket, ask: ask.into() }
        }),
        ("keys_listed", "KEYS_LISTED: one, and no more", {
            let held = HeldKeys { keys: vec![HeldKey { key: key("a"), is_sure: true }], next: KeyCursor::START };
            PeerMessage::KeysListed { ticket, answer: KeyAnswer::Held(held) }
        }),
        ("call", "CALL of kind 1", PeerMessage::Call { ticket, kind: 1, body: Bytes::from_static(b"{}") }),
        ("called", "CALLED: done", PeerMessage::Called { ticket, status: 200, body: Bytes::from_static(b"{\"a\":1}") }),
    ]
}

/// The messages that have had their form since version 4.
fn peer_messages_4() -> Vec<(&'static str, &'static str, PeerMessage)> {
    let ticket = Ticket { index: 3, generation: 9 };
    let cursor = RepairCursor { life: 0x1111, lineage: 0x2222, upto: Lsn(1000) };
    let source_state = SourceState { cursor: Some(RepairCursor { upto: Lsn(1200), ..cursor }), ..SOURCE_STATE };
    let objects = || vec![KeyedObject { key: key("city"), object: object(&[(HLC_1, ACTOR_A, Some(b"Aachen"))]) }];
    vec![
        ("compared_4", "COMPARED in version 4: no parts, and a cursor", {
            PeerMessage::Compared { ticket, source_state, summaries: Vec::new() }
        }),
        ("objects_4", "OBJECTS in version 4: one, a cursor, and the record of the object", {
            let (source_state, lsns) = (Box::new(source_state), vec![Lsn(900)]);
            PeerMessage::Objects { ticket, source_state, left: 0, objects: objects(), unknown: Vec::new(), lsns }
        }),
    ]
}

/// The messages that have had their form since version 5.
fn peer_messages_5() -> Vec<(&'static str, &'static str, PeerMessage)> {
    let ticket = Ticket { index: 3, generation: 9 };
    let cursor = RepairCursor { life: 0x1111, lineage: 0x2222, upto: Lsn(1000) };
    let fetch =
        |cover| PeerMessage::Fetch { ticket, key: key("city"), digest_only: true, cover, deadline: Deadline::UNSAID };
    let fetched = |answer| PeerMessage::Fetched { ticket, answer, doubt: None };
    let one = object(&[(HLC_1, ACTOR_A, Some(b"Aachen"))]);
    vec![
        ("fetch_5", "FETCH in version 5, without a cursor", fetch(None)),
        ("fetch_cursor", "FETCH with a cursor at record 1000", fetch(Some(CoverAsk { cursor, is_checked: false }))),
        ("fetched_covered", "FETCHED: nothing after the cursor", fetched(FetchAnswer::Covered)),
        ("fetched_checked", "FETCHED: the object behind a covered answer", fetched(FetchAnswer::Checked(one))),
        ("quotas", "QUOTAS: one user's demand, and one keyspace's size", {
            use rondo_protocol::wire::quota::{QuotaReport, UserDemand};
            let users = vec![UserDemand { user: 7, own: [1000, 64_000], seen: [3000, 192_000] }];
            PeerMessage::Quotas { report: Box::new(QuotaReport { users, keyspaces: vec![(9, 4096)] }) }
        }),
    ]
}

/// The messages that have had their form since version 6.
fn peer_messages_6() -> Vec<(&'static str, &'static str, PeerMessage)> {
    use rondo_protocol::repair::messages::{FillPage, PageDictionary, StartOffer, StoredRecords};
    let ticket = Ticket { index: 3, generation: 9 };
    let cursor = RepairCursor { life: 0x1111, lineage: 0x2222, upto: Lsn(1000) };
    let source_state = SourceState { cursor: Some(cursor), ..SOURCE_STATE };
    let (tokens, cursors) = (VNodeBits::DEFAULT.tokens(GROUP.vnode), vec![(NodeId(10), cursor.at(Lsn(7)))]);
    vec![
        ("stopping", "STOPPING", PeerMessage::Stopping),
        ("stopping_noted", "STOPPING_NOTED", PeerMessage::StoppingNoted),
        ("want_start", "WANT_START of virtual node 5", PeerMessage::WantStart { ticket, group: GROUP }),
        ("start", "START without a base, and with one cursor to inherit", {
            let offer = Box::new(StartOffer { base: None, cursors: cursors.clone() });
            PeerMessage::Start { ticket, source_state, offer }
        }),
        ("page", "PAGE: the whole range, with a few bytes in place of records and entries", {
            let dictionaries = vec![PageDictionary { hash: 0x7777, since: 4, generation: 1, bytes: Bytes::new() }];
            let (records, entries) = (Bytes::from_static(b"abcd"), Bytes::from_static(b"ef"));
            let records = StoredRecords { records, entries, dictionaries };
            let (first, lsn_max, latest) = (tokens.first, Lsn(900), STAMP.wall);
            let page = Box::new(FillPage { first, next: None, has_omitted: false, lsn_max, latest, records });
            PeerMessage::Page { ticket, source_state, page }
        }),
    ]
}

/// The messages that have had their form since version 7.
fn peer_messages_7() -> Vec<(&'static str, &'static str, PeerMessage)> {
    use rondo_protocol::repair::messages::PageAsk;
    let (ticket, group) = (Ticket { index: 3, generation: 9 }, GROUP);
    let cursor = RepairCursor { life: 0x1111, lineage: 0x2222, upto: Lsn(1000) };
    let (tokens, bytes_max) = (VNodeBits::DEFAULT.tokens(GROUP.vnode), Some(65_536));
    vec![
        ("alive_7", "ALIVE in version 7: the receiver's clock has reached 90 s", {
            PeerMessage::Alive { echo: Some(rondo_protocol::now::Instant::from_millis(90_000)) }
        }),
        ("want_scan_status", "WANT_SCAN_STATUS of virtual node 5", PeerMessage::WantScanStatus { ticket, group }),
        ("scan_status", "SCAN_STATUS: at work, in about 10 million keys", {
            PeerMessage::ScanStatus { ticket, working: Some(10_000_000) }
        }),
        ("want_changes_7", "WANT_CHANGES in version 7, for an answer of 64 KiB", {
            let ask = Box::new(ChangeAsk { cursor, tokens, known: vec![0x7777], bytes_max });
            PeerMessage::WantChanges { ticket, group, ask }
        }),
        ("changes_7", "CHANGES in version 7: no objects, two matches, and a preview of one token", {
            let preview = Some(ChangePreview { tokens: vec![tokens.last], last: tokens.last });
            let (objects, cursors) = Default::default();
            let answer = ChangeAnswer {
                first: tokens.first,
                next: None,
                is_behind: true,
                objects,
                cursors,
                preview,
                matches: vec![0b101].into(),
            };
            PeerMessage::Changes { ticket, source_state: SOURCE_STATE, answer: Box::new(Some(answer)) }
        }),
        ("want_page_7", "WANT_PAGE in version 7, for a page of 64 KiB", {
            PeerMessage::WantPage {
                ticket,
                group,
                ask: Box::new(PageAsk { tokens, dictionaries: Vec::new(), bytes_max }),
            }
        }),
    ]
}

const GROUP: ReplicaGroup = ReplicaGroup { vnode: VNode(5), copies: Copies::steady(3) };
const SOURCE_STATE: SourceState = SourceState {
    incarnation: Incarnation(1),
    is_whole: true,
    hints: HintMark { life: 0x00c0_ffee, taken: 12 },
    cursor: None,
};
const BALLOT: topology::TopologyBallot = topology::TopologyBallot { round: 3, node: NodeId(10), life: 77 };

fn agree(word: AgreementMessage) -> PeerMessage {
    PeerMessage::Agree { word: Box::new(word) }
}

/// The same with keys of the members, and closed to clients without a login.
fn secured() -> Topology {
    let mut topology = agreed();
    topology.members.iter_mut().for_each(|member| member.key = Some(NodeKey([member.disk as u8; 32])));
    let right = KeyspaceRight { keyspace: "carts".to_owned(), may_write: true };
    let rights = Rights { monitor: true, keyspaces: vec![right], ..Rights::default() };
    topology.access = Access::closed();
    topology.access.set(User { name: "shop".to_owned(), password: PasswordHash::of(b"secret"), rights });
    let (certificate, private_key) = (Bytes::from_static(b"certificate"), Bytes::from_static(b"key"));
    topology.access.authorities.push(Authority { certificate, private_key });
    topology
}

/// Two members. The second one is to take over one of two virtual nodes.
fn agreed() -> Topology {
    let member = |name: &str, disk: u64| Member {
        name: name.to_owned(),
        disk,
        rack: "a".to_owned(),
        peer_addr: format!("{name}:7601"),
        weight: 1,
        since: disk,
        key: None,
    };
    Topology {
        site: Default::default(),
        options: Default::default(),
        cluster_id: 1,
        cluster: "rondo".to_owned(),
        epoch: 8,
        vnode_bits: VNodeBits::new(1).expect("a bit"),
        members: vec![member("n1", 1), member("n2", 2)],
        owners: vec![0, 0],
        next: Some(Goal {
            steps: vec![vec![0, 1]],
            weights: vec![1, 1],
            racks: vec!["a".to_owned(), "b".to_owned()],
            replicas: vec![3],
        }),
        keyspaces: Vec::new(),
        lost: vec![LostDisk { disk: 3, is_written_off: false }],
        dropped: vec!["old".to_owned()],
        backups: None,
        compressed: Vec::new(),
        quotas: topology::Quotas::default(),
        sweeps: Sweeps::default().with(3, Hlc(HLC_1)).with(5, Hlc(HLC_2)),
        access: Access::default(),
    }
}

fn gossip() -> GossipMessage {
    let state = NodeState {
        clock_ahead_millis: -2,
        requests_per_second: 5000,
        in_flight: 12,
        wounded_vnodes: 1,
        pairs_behind: 40,
        hint_bytes: 1 << 20,
        silent: vec![PeerShard { node: NodeId(0xb), shard: ShardIndex(1) }],
        ..NodeState::new(HLC_1, 1, NonZeroU16::MIN)
    };
    let news = News { node: NodeId(0xa), version: GossipVersion(9), age: Duration::from_millis(1500), state };
    GossipMessage { versions: vec![GossipVersion(9), GossipVersion(7)], news: vec![news], wanted: vec![MemberIndex(1)] }
}

/// The same with details.
pub fn gossip_with(redis_addr: Option<&str>) -> GossipMessage {
    let mut gossip = gossip();
    gossip.news[0].state.details = Some(NodeDetails {
        admin_addr: Some("10.0.0.1:7602".into()),
        troubles: [Trouble::DiskFull, Trouble::ClockApart].into_iter().collect(),
        anonymous_clients: 3,
        redis_addr: redis_addr.map(Into::into),
    });
    gossip
}

fn ballot(hlc: u64) -> Ballot {
    Ballot { epoch: 1, dot: Dot { hlc: Hlc(hlc), actor: ActorId::from_u64(ACTOR_A) } }
}

/// A register that was written once, and accepted again since.
fn register(value: Option<&'static [u8]>) -> RegisterRecord {
    let remembered = Remembered { client: 5, number: 9, ballot: ballot(HLC_1), verdict: Verdict::Added, sum: 8 };
    RegisterRecord {
        promised: ballot(HLC_2 + 1),
        accepted: ballot(HLC_2),
        written: ballot(HLC_1),
        value: value.map(Bytes::from_static),
        expires_at: None,
        remembered: vec![remembered],
        forgotten: Ballot::default(),
    }
}

/// The context of that register, encoded from the documentation.
fn register_context(token_low: u32) -> Bytes {
    let mut bytes = vec![2];
    bytes.extend_from_slice(&token_low.to_le_bytes());
    for number in [1, HLC_1, ACTOR_A, 1, HLC_2, ACTOR_A] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes.into()
}

fn peer_messages() -> Vec<(&'static str, &'static str, PeerMessage)> {
    let ticket = Ticket { index: 3, generation: 9 };
    let city = key("city");
    let one = object(&[(HLC_1, ACTOR_A, Some(b"Aachen"))]);
    let fetched = |answer| PeerMessage::Fetched { ticket, answer, doubt: None };
    let forward = DataRequest::Put {
        key: city.clone(),
        // 251 ms are left. The conversion subtracts up to one for the difference between the rates of the clocks.
        options: RequestOptions { deadline: Deadline::at(STAMP.clock + Duration::from_millis(251)), ..quorum() },
        context: Bytes::new(),
        value: Bytes::from_static(b"Aachen"),
    };
    let stored = DataReply::Stored { receipt: receipt(2), token_low: city.token().low32(), object: one.clone() };
    let refused = DataReply::Refused { refusal: Refusal::NotEnoughReplicas, retry_after: None };
    vec![
        ("replicate", "REPLICATE default/city", {
            PeerMessage::Replicate { ticket, key: city.clone(), object: one.clone(), terms: Default::default() }
        }),
        ("replicated", "REPLICATED: durable", PeerMessage::Replicated { ticket, outcome: Ok(()) }),
        ("replicated_refused", "REPLICATED: refused, the disk failed", {
            PeerMessage::Replicated { ticket, outcome: Err(Refusal::DiskFailed) }
        }),
        ("replicated_disk_full", "REPLICATED: refused, the disk is full", {
            PeerMessage::Replicated { ticket, outcome: Err(Refusal::DiskFull) }
        }),
        ("fetched_nothing", "FETCHED: nothing", fetched(FetchAnswer::Nothing)),
        ("fetched_digest", "FETCHED: a digest", fetched(FetchAnswer::Digest(one.digest()))),
        ("fetched_object", "FETCHED: the object", fetched(FetchAnswer::Object(one))),
        ("fetched_refused", "FETCHED: unreadable", fetched(FetchAnswer::Refused(Refusal::Unreadable))),
        ("forward", "FORWARD a put, until 90,250 ms", PeerMessage::Forward { ticket, request: forward.into() }),
        ("forwarded", "FORWARDED: stored", PeerMessage::Forwarded { ticket, reply: stored }),
        ("forwarded_refused", "FORWARDED: refused", PeerMessage::Forwarded { ticket, reply: refused }),
        ("stale", "STALE default/city, node 2 knows more", PeerMessage::Stale { key: key("city"), holder: NodeId(2) }),
        ("reg_read", "REG_READ default/city, all of it", {
            PeerMessage::RegRead { ticket, key: key("city"), is_whole: true, deadline: Deadline::UNSAID }
        }),
        ("reg_prepare", "REG_PREPARE default/city", {
            PeerMessage::RegPrepare { ticket, key: key("city"), ballot: ballot(HLC_2), adds_nothing: false }
        }),
        ("reg_prepare_of_delete", "REG_PREPARE default/city, for a change that adds nothing", {
            PeerMessage::RegPrepare { ticket, key: key("city"), ballot: ballot(HLC_2), adds_nothing: true }
        }),
        ("reg_accept", "REG_ACCEPT default/city = Aachen", {
            PeerMessage::RegAccept { ticket, key: key("city"), record: register(Some(b"Aachen")).encode() }
        }),
        ("reg_vote", "REG_VOTE: another ballot was promised", {
            PeerMessage::RegVote { ticket, vote: Vote::Promised(ballot(HLC_2)) }
        }),
        ("want", "WANT what is in the last part of virtual node 5, but for one object", {
            let wanted = Wanted { part: TreeNode::WHOLE.child(7), known: vec![0x7777] };
            PeerMessage::Want { ticket, group: GROUP, wanted: vec![wanted], objects_max: 64 }
        }),
        ("pull_refused", "PULL_REFUSED: busy", PeerMessage::PullRefused { ticket, refusal: Refusal::Busy }),
        ("hints_held", "HINTS_HELD: 4096 bytes for virtual node 5", {
            PeerMessage::HintsHeld { group: GROUP, bytes: 4096 }
        }),
        (
            "hints_taken",
            "HINTS_TAKEN: all up to the 12th",
            PeerMessage::HintsTaken { group: GROUP, mark: SOURCE_STATE.hints },
        ),
        ("missed", "MISSED", PeerMessage::Missed),
        ("agree_wanted", "AGREE: tell me what is later than epoch 7", agree(AgreementMessage::Wanted { epoch: 7 })),
        ("agree_decided", "AGREE: epoch 8 was decided", agree(AgreementMessage::Decided { topology: agreed() })),
        (
            "agree_prepare",
            "AGREE: promise me for epoch 8",
            agree(AgreementMessage::Prepare { epoch: 8, ballot: BALLOT }),
        ),
        ("agree_promise", "AGREE: promised, and this was accepted before", {
            agree(AgreementMessage::Promise {
                epoch: 8,
                ballot: BALLOT,
                accepted: Some((topology::TopologyBallot::default(), agreed())),
            })
        }),
        ("agree_accept", "AGREE: accept this", agree(AgreementMessage::Accept { ballot: BALLOT, topology: agreed() })),
        ("agree_accepted", "AGREE: accepted", agree(AgreementMessage::Accepted { epoch: 8, ballot: BALLOT })),
        ("agree_refused", "AGREE: refused, for a later ballot", {
            agree(AgreementMessage::Refused {
                epoch: 8,
                ballot: BALLOT,
                promised: topology::TopologyBallot { round: 9, ..BALLOT },
            })
        }),
    ]
}
