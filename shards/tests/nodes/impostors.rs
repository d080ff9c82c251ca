//! Nodes that impersonate members, or relay the proofs of others. They use the peer TLS code, so these tests are part
//! of the crate.

#[expect(dead_code, reason = "the tests of nodes use the rest")]
mod world;

use core::num::NonZeroU16;
use rondo_storage::Keyring;
use rondo_test_common::raw::{RawClient, get, key_of, put, value_of};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use rondo_protocol::access::Rights;
use rondo_protocol::causality::{ActorId, Dot, Hlc, VersionVector};
use rondo_protocol::deadline::RemoteClock;
use rondo_protocol::limits::PEER_BODY_BYTES_MAX;
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::ring::{Copies, ReplicaGroup, VNode};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::Member;
use rondo_protocol::view::ConflictPolicy;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::{
    DataAnswer, PeerFrame, PeerGreeting, PeerHello, PeerJoin, PeerReject, PeerVersion, PeerWelcome, RejectReason,
    decode_peer, encode_envelope, next_frame,
};
use rustls::{ServerConnection, StreamOwned};
use tempfile::tempdir;

use crate::security::tls::NodeTls;
use crate::{Node, NodeConfig};
use world::{LONG, any_port, close_to, cluster_key, config, eventually, free_address};

/// A node of a cluster with a cluster key.
fn start(name: &str, own: SocketAddr, join: &[SocketAddr], data: &Path) -> Result<Node, String> {
    let config = config(name, own, join, data, 1);
    Node::start(NodeConfig { cluster_keys: Some(cluster_key(data, '1')), ..config }).map_err(|error| error.to_string())
}

/// The next message on a connection.
fn receive(stream: &mut impl Read, received: &mut BytesMut) -> PeerFrame {
    let mut piece = [0; 4096];
    loop {
        if let Some(frame) = next_frame(received, PEER_BODY_BYTES_MAX).expect("a frame") {
            return decode_peer(PeerVersion::LOWEST, frame.header, frame.body).expect("a message");
        }
        let count = stream.read(&mut piece).expect("it answers");
        assert_ne!(count, 0, "it hung up without a word");
        received.extend_from_slice(&piece[..count]);
    }
}

fn shard(name: &str) -> PeerShard {
    PeerShard { node: NodeId::of_name(name), shard: ShardIndex(0) }
}

fn greeting(epoch: u64, name: &str) -> PeerGreeting {
    let wall = Hlc::from_unix(SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970"));
    let stamp = Stamp { epoch, wall, ..Stamp::default() };
    PeerGreeting {
        stamp,
        from: shard(name),
        shards: NonZeroU16::MIN,
        life: 1,
        client_addr: None,
        features: Default::default(),
    }
}

/// A greeting of member `name` to `a`, and `messages` right behind it.
fn call_with(cluster_id: u64, epoch: u64, name: &str, messages: &[PeerMessage]) -> Vec<u8> {
    let greeting = greeting(epoch, name);
    let stamp = greeting.stamp;
    let hello = PeerHello {
        version_min: PeerVersion::LOWEST as u8,
        version_max: PeerVersion::HIGHEST as u8,
        cluster_id,
        cluster: "test".to_owned(),
        name: name.to_owned(),
        rack: format!("rack-{name}"),
        greeting,
        target: shard("a"),
    };
    let mut bytes = Vec::new();
    hello.encode(&mut bytes);
    for message in messages {
        encode_envelope(PeerVersion::HIGHEST, stamp, &RemoteClock::default(), message, &mut bytes);
    }
    bytes
}

/// A call of member `name` with a newer value for the key `kept`.
fn intrusion(cluster_id: u64, epoch: u64, name: &str) -> Vec<u8> {
    let dot = Dot { hlc: greeting(epoch, name).stamp.wall, actor: ActorId::from_u64(1) };
    let (value, seen) = (SiblingKind::Value(b"false"), VersionVector::default());
    let object = EncodedObject::put(None, ConflictPolicy::Lww, dot, &seen, value, &mut BytesMut::new());
    let message = PeerMessage::Replicate {
        ticket: Ticket { index: 0, generation: 0 },
        key: key_of("kept"),
        object: object.expect("it is small").object,
        terms: Default::default(),
    };
    call_with(cluster_id, epoch, name, &[message])
}

#[test]
fn a_false_member_gets_no_link_and_changes_no_value() {
    let data = tempdir().expect("a temporary directory");
    let address = free_address();
    let first = start("a", address, &[], data.path()).expect("it starts");
    let others = ["b", "c"].map(|name| start(name, free_address(), &[address], data.path()).expect("it has the key"));
    eventually("all are members", || (first.view().ring.nodes().len() == 3).then_some(()));
    close_to(&first, &[("ops", Rights { admin: true, ..Rights::default() })]);
    let view = first.view();
    let mut client = RawClient::user(first.status().listen, "ops");
    assert!(matches!(client.ask(&put("kept", b"true")), DataAnswer::Stored { .. }));
    let mut value = || value_of(&client.ask(&get("kept"))).map(<[u8]>::to_vec);
    let own_key = |name: &str| NodeTls::open(&data.path().join(name), first.keyring()).expect("it has a key");
    let stranger = tempdir().expect("a temporary directory");
    let unlisted = NodeTls::open(stranger.path(), &Keyring::PLAIN).expect("it draws a key");
    let call = |tls: &NodeTls, name: &str| {
        let connection = tls.connect(None).expect("a connection");
        let mut stream = StreamOwned::new(connection, TcpStream::connect(address).expect("it listens"));
        stream.write_all(&intrusion(view.cluster_id, view.epoch, name)).expect("it reads");
        receive(&mut stream, &mut BytesMut::new())
    };
    for (tls, name) in [(&unlisted, "b"), (&own_key("b"), "c")] {
        let answer = call(tls, name);
        assert!(
            matches!(answer, PeerFrame::Reject(PeerReject { reason: RejectReason::NoClusterKey, .. })),
            "{name}: {answer:?}"
        );
        assert_eq!(value().as_deref(), Some(&b"true"[..]), "{name}");
    }
    let mut plain = TcpStream::connect(address).expect("it listens");
    plain.write_all(&intrusion(view.cluster_id, view.epoch, "b")).expect("it reads");
    let answer = receive(&mut plain, &mut BytesMut::new());
    assert!(matches!(answer, PeerFrame::Reject(PeerReject { reason: RejectReason::Version, .. })), "{answer:?}");
    assert_eq!(value().as_deref(), Some(&b"true"[..]), "in plain");
    // The same message from a real member is accepted.
    assert!(matches!(call(&own_key("b"), "b"), PeerFrame::Welcome(_)));
    eventually("the member is believed", || (value().as_deref() == Some(b"false")).then_some(()));
    [first].into_iter().chain(others).for_each(|node| assert_eq!(node.stop(LONG).left, 0));
}

/// The second request is invalid, and closes the link. Only the latest peer protocol has the answer to the first.
#[test]
fn a_node_survives_an_answer_on_a_link_that_closes_in_the_same_turn() {
    let data = tempdir().expect("a temporary directory");
    let address = free_address();
    let first = start("a", address, &[], data.path()).expect("it starts");
    let second = start("b", free_address(), &[address], data.path()).expect("it has the key");
    eventually("both are members", || (first.view().ring.nodes().len() == 2).then_some(()));
    close_to(&first, &[("ops", Rights { admin: true, ..Rights::default() })]);
    assert_eq!(second.stop(LONG).left, 0);
    let is_linked = || first.status().peers.iter().any(|peer| peer.is_up);
    eventually("the link has ended", || (!is_linked()).then_some(()));
    let (view, tls) = (first.view(), NodeTls::open(&data.path().join("b"), first.keyring()).expect("it has a key"));
    let requests = [VNode(0), VNode(u16::MAX)].map(|vnode| PeerMessage::WantScanStatus {
        ticket: Ticket { index: 0, generation: 0 },
        group: ReplicaGroup { vnode, copies: Copies { ring: 3, next: 3 } },
    });
    let connection = tls.connect(None).expect("a connection");
    let mut stream = StreamOwned::new(connection, TcpStream::connect(address).expect("it listens"));
    stream.sock.set_read_timeout(Some(LONG)).expect("a socket");
    stream.write_all(&call_with(view.cluster_id, view.epoch, "b", &requests)).expect("it reads");
    while stream.read(&mut [0; 4096]).unwrap_or(0) != 0 {}
    let answer = RawClient::user(first.status().listen, "ops").ask(&get("absent"));
    assert!(matches!(answer, DataAnswer::NotFound { .. }), "{answer:?}");
    assert_eq!(first.stop(LONG).left, 0);
}

/// A lost member may rejoin with a new key if it knows the cluster key. This impostor does not know it.
#[test]
fn whoever_takes_the_address_of_a_lost_member_is_told_nothing() {
    let data = tempdir().expect("a temporary directory");
    let [address, left] = [free_address(), free_address()];
    let first = start("a", address, &[], data.path()).expect("it starts");
    let second = start("b", left, &[address], data.path()).expect("it has the key");
    let is_linked = || first.status().peers.iter().any(|peer| peer.is_up);
    eventually("they have a link", || is_linked().then_some(()));
    assert_eq!(second.stop(LONG).left, 0);
    let listener = TcpListener::bind(left).expect("it is free again");
    let stranger = tempdir().expect("a temporary directory");
    let tls = NodeTls::open(stranger.path(), &Keyring::PLAIN).expect("it draws a key");
    // The node expects the member's own key at first, and hangs up.
    let mut link = eventually("another key is taken, too", || {
        let (socket, _) = listener.accept().expect("it calls");
        let session = ServerConnection::new(Arc::clone(&tls.server)).expect("a connection");
        let mut link = StreamOwned::new(session, socket);
        link.conn.complete_io(&mut link.sock).ok()?;
        let mut received = BytesMut::new();
        assert!(matches!(receive(&mut link, &mut received), PeerFrame::Proof(_)));
        match receive(&mut link, &mut received) {
            PeerFrame::Hello(_) => Some(link),
            // The invitation to rejoin describes only its sender.
            PeerFrame::Join(invitation) if invitation.member.name == "a" => None,
            other => panic!("{other:?}"),
        }
    });
    let mut welcome = Vec::new();
    PeerWelcome { version: PeerVersion::HIGHEST, greeting: greeting(first.view().epoch, "b") }.encode(&mut welcome);
    link.write_all(&welcome).expect("it reads");
    assert_eq!(link.read(&mut [0; 4096]).unwrap_or(0), 0, "it goes on");
    assert!(!is_linked());
    assert_eq!(first.stop(LONG).left, 0);
}

/// A man in the middle relays the proof of a new node to a member, on a connection of its own.
#[test]
fn a_proof_of_the_cluster_key_that_is_passed_on_lets_nobody_in() {
    let data = tempdir().expect("a temporary directory");
    let address = free_address();
    let first = start("a", address, &[], data.path()).expect("it starts");
    let listener = TcpListener::bind(any_port()).expect("loopback has free ports");
    let between = listener.local_addr().expect("it is bound");
    let own = tempdir().expect("a temporary directory");
    let tls = NodeTls::open(own.path(), &Keyring::PLAIN).expect("it draws a key");
    let (refused, answer) = std::thread::scope(|scope| {
        let deceived = scope.spawn(|| start("b", free_address(), &[between], data.path()));
        let (socket, _) = listener.accept().expect("it calls");
        let session = ServerConnection::new(Arc::clone(&tls.server)).expect("a connection");
        let mut near = StreamOwned::new(session, socket);
        let PeerFrame::Proof(proof) = receive(&mut near, &mut BytesMut::new()) else { panic!("it proves nothing") };

        let connection = tls.connect(None).expect("a connection");
        let mut far = StreamOwned::new(connection, TcpStream::connect(address).expect("it listens"));
        let member = Member {
            name: "m".to_owned(),
            disk: 7,
            rack: "r".to_owned(),
            peer_addr: between.to_string(),
            weight: 1,
            since: 0,
            key: Some(tls.key),
        };
        let mut message = Vec::new();
        proof.encode(&mut message);
        PeerJoin {
            cluster: "test".to_owned(),
            cluster_id: 0,
            former: 0,
            member,
            version: Some(PeerVersion::HIGHEST),
            features: Default::default(),
        }
        .encode(&mut message);
        far.write_all(&message).expect("it reads");
        let answer = receive(&mut far, &mut BytesMut::new());

        // The new node gives up when it is refused.
        let mut message = Vec::new();
        PeerReject { reason: RejectReason::OtherCluster, message: "enough".to_owned() }.encode(&mut message);
        near.write_all(&message).and_then(|()| near.flush()).expect("it reads");
        (deceived.join().expect("no panic"), answer)
    });
    assert!(matches!(answer, PeerFrame::Reject(PeerReject { reason: RejectReason::NoClusterKey, .. })), "{answer:?}");
    assert!(refused.expect_err("it was refused").contains("enough"));
    assert_eq!(first.view().ring.nodes().len(), 1);
    assert_eq!(first.stop(LONG).left, 0);
}
