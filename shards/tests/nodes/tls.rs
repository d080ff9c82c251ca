//! TLS with real sockets: between nodes against an attacker, and for clients that are slow or many.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::BytesMut;
use core::num::NonZeroU16;
use rondo_protocol::limits::{FRAME_BODY_BYTES_MAX, PEER_BODY_BYTES_MAX};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::wire::peer::Stamp;
use rondo_protocol::wire::{
    ClientHello, ClientReply, DataAnswer, PeerFrame, PeerGreeting, PeerHello, PeerVersion, RejectReason, decode_peer,
    decode_reply, next_frame,
};
use rondo_shards::{CertificateFiles, Node, NodeConfig};
use rondo_test_common::eavesdrop::{Heard, eavesdrop};
use rondo_test_common::raw::{RawClient, frame, get, put, value_of};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use socket2::{Domain, Socket, Type};
use tempfile::tempdir;

use crate::world::{LONG, config, eventually, free_address};

#[test]
fn nothing_that_nodes_tell_each_other_can_be_read_on_the_way() {
    let (data, heard) = (tempdir().expect("a temporary directory"), Heard::default());
    let start = |name: &str, join: &[SocketAddr]| {
        let own = free_address();
        let between = eavesdrop(own, &heard);
        let config = config(name, own, join, data.path(), 1);
        (between, Node::start(NodeConfig { peer_addr: Some(between.to_string()), ..config }).expect("it starts"))
    };
    let (address, first) = start("a", &[]);
    let (_, second) = start("b", &[address]);
    eventually("they have a link", || second.status().peers.iter().any(|peer| peer.is_up).then_some(()));
    // The second node owns no keys, so each request goes to the first one.
    let mut client = RawClient::greeted(second.status().listen);
    let stored = client.ask(&put("marker-of-a-key", b"marker-of-a-value"));
    assert!(matches!(stored, DataAnswer::Stored { .. }), "{stored:?}");
    assert_eq!(value_of(&client.ask(&get("marker-of-a-key"))), Some(&b"marker-of-a-value"[..]));
    [first, second].into_iter().for_each(|node| assert_eq!(node.stop(LONG).left, 0));
    let heard = heard.lock().expect("nobody panics");
    assert!(1000 < heard.len(), "{} bytes went between them", heard.len());
    for marker in ["marker-of", "default", "rack-"] {
        let found = heard.windows(marker.len()).any(|bytes| bytes == marker.as_bytes());
        assert!(!found, "{marker} can be read");
    }
}

#[test]
fn a_false_member_that_proves_no_key_gets_no_link() {
    let data = tempdir().expect("a temporary directory");
    let address = free_address();
    let first = Node::start(config("a", address, &[], data.path(), 1)).expect("it starts");
    let second = Node::start(config("b", free_address(), &[address], data.path(), 1)).expect("it joins");
    let shard = |name| PeerShard { node: NodeId::of_name(name), shard: ShardIndex(0) };
    let hello = PeerHello {
        version_min: PeerVersion::LOWEST as u8,
        version_max: PeerVersion::HIGHEST as u8,
        cluster_id: first.view().cluster_id,
        cluster: "test".to_owned(),
        name: "b".to_owned(),
        rack: "rack-b".to_owned(),
        greeting: PeerGreeting {
            stamp: Stamp::default(),
            from: shard("b"),
            shards: NonZeroU16::MIN,
            life: 1,
            client_addr: None,
            features: Default::default(),
        },
        target: shard("a"),
    };
    let mut stream = TcpStream::connect(address).expect("it listens");
    let (mut message, mut answer) = (Vec::new(), Vec::new());
    hello.encode(&mut message);
    stream.write_all(&message).expect("it reads");
    stream.read_to_end(&mut answer).expect("it answers and closes");
    let frame = next_frame(&mut BytesMut::from(&answer[..]), PEER_BODY_BYTES_MAX).expect("valid").expect("whole");
    match decode_peer(PeerVersion::LOWEST, frame.header, frame.body) {
        Ok(PeerFrame::Reject(reject)) => {
            assert_eq!(reject.reason, RejectReason::Version);
            assert!(reject.message.contains("TLS"), "{}", reject.message);
        }
        other => panic!("it gets {other:?}"),
    }
    [first, second].into_iter().for_each(|node| assert_eq!(node.stop(LONG).left, 0));
}

/// A client over TLS that reads only when it waits for a reply.
struct TlsClient {
    stream: StreamOwned<ClientConnection, TcpStream>,
    received: BytesMut,
}

impl TlsClient {
    /// Connects to a node that shows `certificate`, which is valid for `localhost`.
    fn new(certificate: CertificateDer<'static>, server: SocketAddr) -> TlsClient {
        let mut roots = RootCertStore::empty();
        roots.add(certificate).expect("it is valid");
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let config = config.with_safe_default_protocol_versions().expect("the library has them");
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let connection = ClientConnection::new(config, "localhost".try_into().expect("it is a name"));
        // With small segments the kernel of the node buffers some 100 KB instead of megabytes.
        let socket = Socket::new(Domain::for_address(server), Type::STREAM, None).expect("a descriptor is free");
        socket.set_tcp_mss(1000).expect("the socket takes an option");
        socket.set_recv_buffer_size(16 * 1024).expect("the socket takes an option");
        socket.connect(&server.into()).expect("the node accepts");
        let stream = TcpStream::from(socket);
        stream.set_read_timeout(Some(LONG)).expect("a timeout can be set");
        TlsClient {
            stream: StreamOwned::new(connection.expect("the configuration is complete"), stream),
            received: BytesMut::new(),
        }
    }

    fn send(&mut self, frame: &[u8]) {
        self.stream.write_all(frame).expect("it is connected");
    }

    fn greet(&mut self, shard: Option<ShardIndex>) {
        let mut hello = Vec::new();
        ClientHello::new("test", shard).encode(0, &mut hello);
        self.send(&hello);
        assert!(matches!(self.reply(), ClientReply::Hello(_)));
    }

    fn reply(&mut self) -> ClientReply {
        let mut piece = [0; 16 * 1024];
        loop {
            let frame = next_frame(&mut self.received, FRAME_BODY_BYTES_MAX).expect("the node's frames are whole");
            if let Some(frame) = frame {
                return decode_reply(frame.header, frame.body).expect("the node's replies are valid");
            }
            let count = self.stream.read(&mut piece).expect("the rest of the reply comes");
            self.received.extend_from_slice(&piece[..count]);
        }
    }
}

/// A node with two shards, and the certificate that it shows to clients.
fn certified_node(data: &Path) -> (Node, CertificateDer<'static>) {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("it is issued");
    let pem = |kind: &str, der: &[u8]| {
        let path = data.join(kind);
        let text = format!("-----BEGIN {kind}-----\n{}\n-----END {kind}-----\n", BASE64_STANDARD.encode(der));
        std::fs::write(&path, text).expect("there is room");
        path
    };
    let certificate = own.cert.der().clone();
    let files = CertificateFiles {
        certificate: pem("CERTIFICATE", &certificate),
        key: pem("PRIVATE KEY", &own.signing_key.serialize_der()),
    };
    let config = config("a", free_address(), &[], data, 2);
    config.certificate.use_files(files).expect("they fit");
    (Node::start(config).expect("it starts"), certificate)
}

#[test]
fn the_first_request_over_tls_need_not_wait_for_a_late_confirmation() {
    let data = tempdir().expect("a temporary directory");
    let (node, certificate) = certified_node(data.path());
    let greeted_within = |is_nodelay| {
        let mut client = TlsClient::new(certificate.clone(), node.status().listen);
        client.stream.sock.set_nodelay(is_nodelay).expect("a TCP socket");
        let begin = Instant::now();
        client.greet(None);
        begin.elapsed()
    };
    // Without `TCP_NODELAY`, the request waits until the end of the handshake is acknowledged, which the kernel would
    // delay by 40 ms. A busy machine delays both kinds of connection alike.
    let mut waits: Vec<_> = (0..51).map(|_| greeted_within(false).saturating_sub(greeted_within(true))).collect();
    waits.sort();
    assert!(waits[waits.len() / 2] < Duration::from_millis(20), "{waits:?}");
    assert!(node.stop(LONG).is_clean);
}

#[test]
fn a_reply_over_tls_arrives_whole_if_the_client_reads_late() {
    let data = tempdir().expect("a temporary directory");
    let (node, certificate) = certified_node(data.path());
    // One of the two connections gets its replies from the other shard.
    let mut clients = [0, 1].map(|shard| {
        let mut client = TlsClient::new(certificate.clone(), node.status().listen);
        client.greet(Some(ShardIndex(shard)));
        client
    });
    let sent = || node.status().shards.iter().map(|shard| shard.report.counters.client_bytes_out).sum::<u64>();
    // The kernel takes the whole reply at some sizes, and all but its end at others.
    for size in (0..1 << 20).step_by(48 << 10) {
        clients[0].send(&frame(1, &put("key", &vec![7; size])));
        clients[0].reply();
        for client in &mut clients {
            let before = sent();
            client.send(&frame(2, &get("key")));
            eventually("the reply is on its way", || (before != sent()).then_some(()));
            let ClientReply::Data(answer) = client.reply() else { panic!("it is no answer") };
            assert_eq!(value_of(&answer).map(<[u8]>::len), Some(size));
        }
    }
    assert!(node.stop(LONG).is_clean);
}

#[test]
fn a_crowded_node_accepts_every_new_client_and_keeps_serving_the_crowd() {
    const DEPTH: u32 = 256;
    let data = tempdir().expect("a temporary directory");
    let (node, certificate) = certified_node(data.path());
    let connect = |_| TlsClient::new(certificate.clone(), node.status().listen);
    let mut crowd: Vec<TlsClient> = (0..48).map(connect).collect();
    crowd.iter_mut().for_each(|client| client.greet(Some(ShardIndex(0))));
    let has_ended = AtomicBool::new(false);
    let pipeline = |client: usize| (0..DEPTH).flat_map(move |id| frame(id, &put(&format!("{client}-{id}"), b"value")));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let began = Instant::now();
            while !has_ended.load(Ordering::Relaxed) && began.elapsed() < LONG {
                crowd
                    .iter_mut()
                    .enumerate()
                    .for_each(|(index, client)| client.send(&pipeline(index).collect::<Vec<_>>()));
                for client in &mut crowd {
                    for reply in (0..DEPTH).map(|_| client.reply()) {
                        assert!(matches!(reply, ClientReply::Data(DataAnswer::Stored { .. })), "{reply:?}");
                    }
                }
            }
        });
        eventually("a crowd waits", || (node.status().shards[0].report.admission.crowded_turns != 0).then_some(()));
        for mut client in (0..16).map(connect).collect::<Vec<_>>() {
            client.greet(None);
            client.send(&frame(1, &get("absent")));
            assert!(matches!(client.reply(), ClientReply::Data(DataAnswer::NotFound { .. })));
        }
        has_ended.store(true, Ordering::Relaxed);
    });
    assert!(node.stop(LONG).is_clean);
}
