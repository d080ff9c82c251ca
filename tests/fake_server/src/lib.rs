//! An in-process fake server for tests and examples. It speaks the wire protocol and stores objects in memory.
//!
//! It has no quorums and no disk, but it can misbehave on demand. Servers that are started together share one store, so
//! they look like a cluster to clients. There are three keyspaces: `default` (last write wins), `siblings` and
//! `registers`.

mod security;

use core::num::NonZeroU16;
use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use rondo_protocol::access::{LoginError, Principal};
use rondo_protocol::causality::{ActorId, Ballot, Dot, Hlc, decode_context};
use rondo_protocol::key_list::{KeyCursor, KeyPage, KeyQuery};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now;
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::register::{RegisterRecord, Verdict, Version};
use rondo_protocol::ring::{ObjectKey, Ring, RingNode, VNodeBits};
use rondo_protocol::view::{ConflictPolicy, Keyspace};
use rondo_protocol::wire::hello::PROTOCOL_VERSION;
use rondo_protocol::wire::reply::{DataReply, Receipt, Refusal};
use rondo_protocol::wire::request::{Action, Change, DataRequest};
use rondo_protocol::wire::{
    ClientMessage, Decoded, ErrorCode, ErrorReply, Limits, ServerHello, TopologyReply, decode_client,
    encode_batch_reply, encode_data_reply, encode_keys_reply, encode_pong, next_frame,
};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::security::Security;

/// How a server handles data requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Behaviour {
    Proper,
    /// Answers the requests of each socket read in reverse order.
    Reversed,
    /// Neither executes nor answers requests.
    Silent,
    /// Does not even answer handshakes and pings, like a machine without power.
    Dead,
    Refusing(Refusal),
    /// Answers that the outcome is unknown.
    Unsure,
    /// Closes the connection without an answer.
    HangingUp,
    /// Answers with bytes that are not a valid frame.
    Garbling,
    /// Answers with a frame whose length field exceeds the limit.
    Boasting,
    /// Answers with a request id that the client never sent.
    Inventing,
    /// Changes the last byte of each answer to a single request.
    Damaging,
    /// Stores each value of a put with its last byte changed.
    Corrupting,
    /// Stores only this many bytes of each value of a put.
    Cutting(usize),
    /// Answers each get as if the key were absent.
    Hiding,
    /// Answers each get with the value of another key.
    Mixing,
    /// Acknowledges puts and deletes without keeping them.
    Forgetting,
    /// Takes this long for each frame of a connection.
    Slow(Duration),
}

#[derive(Debug)]
pub struct FakeServer {
    node: Arc<Node>,
}

#[derive(Debug)]
struct Node {
    id: NodeId,
    name: String,
    address: SocketAddr,
    shards: u16,
    behaviour: Mutex<Behaviour>,
    requests: AtomicU64,
    wounded_vnodes: AtomicU32,
    /// The requests that were answered, while [`FakeServer::requests_during`] runs.
    log: Mutex<Option<Vec<DataRequest>>>,
    /// The shards that connections have asked for, in order.
    wanted_shards: Mutex<Vec<Option<ShardIndex>>>,
    is_stopped: AtomicBool,
    connections: Mutex<Vec<TcpStream>>,
    security: Security,
    cluster: Arc<Cluster>,
}

/// State shared by all nodes.
#[derive(Debug)]
struct Cluster {
    epoch: AtomicU64,
    /// N of the keyspace `default`, as the topology reports it.
    replicas: AtomicU8,
    started_at: Instant,
    clock: AtomicU64,
    ring: Ring,
    /// The client address and shard count of each member.
    known: Mutex<HashMap<NodeId, (Arc<str>, u16)>>,
    objects: Mutex<HashMap<Bytes, EncodedObject>>,
}

const CLUSTER_ID: u64 = 0xfa4e;
/// The first byte of each TLS connection.
const TLS_FIRST_BYTE: u8 = 0x16;

impl FakeServer {
    /// Starts a cluster of one node with one shard, on a free port.
    ///
    /// # Panics
    /// If no port can be opened on the loopback address.
    pub fn start() -> FakeServer {
        FakeServer::start_cluster(1, 1).remove(0)
    }

    /// Starts a server that admits only this user and also accepts TLS. Its certificate is for 127.0.0.1 and is signed
    /// by its own CA.
    ///
    /// # Panics
    /// As [`FakeServer::start`].
    pub fn start_closed(user: &str, password: &str) -> FakeServer {
        FakeServer::start_members(1, 1, || Security::closed(user, password)).remove(0)
    }

    /// Starts a cluster of `nodes` nodes with `shards` shards each, one node per rack.
    ///
    /// # Panics
    /// As [`FakeServer::start`].
    pub fn start_cluster(nodes: usize, shards: u16) -> Vec<FakeServer> {
        FakeServer::start_members(nodes, shards, Security::default)
    }

    fn start_members(nodes: usize, shards: u16, security: impl Fn() -> Security) -> Vec<FakeServer> {
        let members = (0..nodes).map(|index| RingNode::new(&format!("fake-{index}"), &format!("rack-{index}")));
        let bits = VNodeBits::new(6).expect("6 is a number of bits");
        let ring = Ring::lay_out(bits, members.collect()).expect("made names make a ring");
        let cluster = Arc::new(Cluster {
            epoch: AtomicU64::new(1),
            replicas: AtomicU8::new(1),
            started_at: Instant::now(),
            clock: AtomicU64::new(1),
            ring,
            known: Mutex::default(),
            objects: Mutex::default(),
        });
        let members = cluster.ring.nodes().to_vec();
        members.into_iter().map(|member| FakeServer::start_member(&cluster, member, shards, security())).collect()
    }

    fn start_member(cluster: &Arc<Cluster>, member: RingNode, shards: u16, security: Security) -> FakeServer {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port on the loopback address");
        let address = listener.local_addr().expect("a listener has an address");
        lock(&cluster.known).insert(member.id, (address.to_string().into(), shards));
        let node = Arc::new(Node {
            id: member.id,
            name: member.name,
            address,
            shards,
            behaviour: Mutex::new(Behaviour::Proper),
            requests: AtomicU64::new(0),
            wounded_vnodes: AtomicU32::new(0),
            log: Mutex::default(),
            wanted_shards: Mutex::default(),
            is_stopped: AtomicBool::new(false),
            connections: Mutex::default(),
            security,
            cluster: cluster.clone(),
        });
        let accepting = node.clone();
        thread::spawn(move || accept(&accepting, &listener));
        FakeServer { node }
    }

    /// The client address, as `HOST:PORT`.
    pub fn address(&self) -> String {
        self.node.address.to_string()
    }

    /// The CA certificate that verifies this server, as PEM. Empty without TLS.
    pub fn ca_file(&self) -> &str {
        self.node.security.tls.as_ref().map_or("", |tls| &tls.ca_file)
    }

    /// The TLS settings of the server. `None` if it takes plain connections only.
    pub fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.node.security.tls.as_ref().map(|tls| tls.config.clone())
    }

    /// Removes the user. The user's open connections are closed at their next request.
    pub fn remove_user(&self, user: &str) {
        self.node.security.remove(user);
    }

    /// Sets the behaviour for all later requests.
    pub fn behave(&self, behaviour: Behaviour) {
        *lock(&self.node.behaviour) = behaviour;
    }

    /// The number of data requests received so far. Each item of a batch counts as one.
    pub fn requests(&self) -> u64 {
        self.node.requests.load(Ordering::SeqCst)
    }

    /// The data requests that this server answers during `work`, in order.
    pub fn requests_during<T>(&self, work: impl FnOnce() -> T) -> Vec<DataRequest> {
        *lock(&self.node.log) = Some(Vec::new());
        work();
        lock(&self.node.log).take().unwrap_or_default()
    }

    /// The shards that connections have asked for so far, in order, including rejected connections.
    pub fn wanted_shards(&self) -> Vec<Option<ShardIndex>> {
        lock(&self.node.wanted_shards).clone()
    }

    /// Sets the epoch of the whole cluster.
    pub fn set_epoch(&self, epoch: u64) {
        self.node.cluster.epoch.store(epoch, Ordering::SeqCst);
    }

    /// Sets N of the keyspaces `default` and `registers`, for clients that connect later. The default is 1.
    pub fn set_replicas(&self, replicas: u8) {
        self.node.cluster.replicas.store(replicas, Ordering::SeqCst);
    }

    /// Sets the number of virtual nodes whose data this server reports as lost.
    pub fn set_wounded_vnodes(&self, count: u32) {
        self.node.wounded_vnodes.store(count, Ordering::SeqCst);
    }

    /// Closes all connections. New ones are still accepted.
    pub fn disconnect_all(&self) {
        for connection in lock(&self.node.connections).drain(..) {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    /// Closes all connections and stops accepting new ones.
    pub fn stop(&self) {
        if !self.node.is_stopped.swap(true, Ordering::SeqCst) {
            // Wakes the accepting thread, which then drops the listener.
            drop(TcpStream::connect(self.node.address));
            self.disconnect_all();
        }
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.stop();
    }
}

fn accept(node: &Arc<Node>, listener: &TcpListener) {
    for stream in listener.incoming() {
        if node.is_stopped.load(Ordering::SeqCst) {
            return;
        }
        let Ok(stream) = stream else { continue };
        let _ = stream.set_nodelay(true);
        if let Ok(clone) = stream.try_clone() {
            lock(&node.connections).push(clone);
        }
        let serving = node.clone();
        thread::spawn(move || serving.serve(stream));
    }
}

impl Node {
    fn serve(&self, stream: TcpStream) {
        let mut first = [0];
        let is_tls = stream.peek(&mut first).is_ok() && first == [TLS_FIRST_BYTE];
        let Ok(socket) = stream.try_clone() else { return };
        match &self.security.tls {
            Some(tls) if is_tls => {
                let connection = ServerConnection::new(tls.config.clone()).expect("the configuration is complete");
                self.converse(StreamOwned::new(connection, stream), is_tls);
            }
            Some(_) | None => self.converse(stream, false),
        }
        let _ = socket.shutdown(Shutdown::Both);
    }

    /// Serves a connection until either side closes it. The replies to each socket read are sent in one write.
    fn converse(&self, mut stream: impl Read + Write, is_encrypted: bool) {
        let mut principal = Principal::Anonymous;
        let (mut buffer, mut chunk) = (BytesMut::new(), vec![0; 64 * 1024]);
        let (mut out, mut starts) = (Vec::new(), Vec::new());
        while let Ok(read @ 1..) = stream.read(&mut chunk) {
            buffer.extend_from_slice(&chunk[..read]);
            out.clear();
            starts.clear();
            let mut goes_on = true;
            while goes_on {
                starts.push(out.len());
                match next_frame(&mut buffer, FRAME_BODY_BYTES_MAX) {
                    Ok(None) => break,
                    Err(error) => {
                        ErrorReply::of_decode(&error).encode(0, &mut out);
                        goes_on = false;
                    }
                    Ok(Some(frame)) => match decode_client(frame.header, frame.body) {
                        Err(error) => {
                            ErrorReply::of_decode(&error).encode(frame.header.request_id, &mut out);
                            goes_on = !error.ends_connection();
                        }
                        Ok(Decoded::Refused(refusal)) => {
                            let reply = DataReply::Refused { refusal, retry_after: None };
                            encode_data_reply(frame.header.request_id, &reply, &mut out);
                        }
                        Ok(Decoded::Message(message)) => {
                            goes_on = match self.identify(&message, is_encrypted, principal) {
                                Ok(known) => {
                                    principal = known;
                                    self.answer(frame.header.request_id, message, &mut out)
                                }
                                Err(error) => {
                                    let (code, message) = (ErrorCode::Authentication, error.to_string());
                                    ErrorReply { code, ends_connection: true, message }.encode(0, &mut out);
                                    false
                                }
                            }
                        }
                    },
                }
            }
            if *lock(&self.behaviour) == Behaviour::Reversed {
                starts.push(out.len());
                let replies = starts.windows(2).rev().map(|border| &out[border[0]..border[1]]);
                out = replies.collect::<Vec<_>>().concat();
            }
            if stream.write_all(&out).is_err() || !goes_on {
                break;
            }
        }
    }

    /// Authenticates `message` and returns its principal. `known` is the connection's principal so far.
    fn identify(&self, message: &ClientMessage, is_encrypted: bool, known: Principal) -> Result<Principal, LoginError> {
        match message {
            ClientMessage::Hello(hello) => {
                lock(&self.wanted_shards).push(hello.wanted_shard);
                self.security.admit(hello, is_encrypted)
            }
            _ if self.security.knows(known) => Ok(known),
            _ => Err(LoginError::Needed),
        }
    }

    /// Appends the reply to `out`. Returns false if the connection must be closed.
    fn answer(&self, id: u32, message: ClientMessage, out: &mut Vec<u8>) -> bool {
        match message {
            ClientMessage::Hello(_) | ClientMessage::Ping { .. } | ClientMessage::Topology
                if *lock(&self.behaviour) == Behaviour::Dead => {}
            ClientMessage::Hello(hello) => self.welcome(hello.wanted_shard).encode(id, out),
            ClientMessage::Ping { echo } => encode_pong(id, self.cluster.now(), &echo, out),
            ClientMessage::Topology => self.topology().encode(id, out),
            ClientMessage::Data(request) => {
                return self.misbehave(id, 1, out).unwrap_or_else(|| {
                    encode_data_reply(id, &self.reply(request), out);
                    if let (Behaviour::Damaging, Some(last)) = (*lock(&self.behaviour), out.last_mut()) {
                        *last ^= 1;
                    }
                    true
                });
            }
            ClientMessage::Keys(query) => {
                return self.misbehave(id, 1, out).unwrap_or_else(|| {
                    encode_keys_reply(id, &self.keys(&query), out);
                    true
                });
            }
            ClientMessage::Changes(_) | ClientMessage::Standby(_) => {
                let message = "the fake server has neither watches nor standbys".to_owned();
                ErrorReply { code: ErrorCode::UnknownOpcode, ends_connection: false, message }.encode(id, out);
            }
            ClientMessage::Batch(batch) => {
                return self.misbehave(id, batch.items.len() as u64, out).unwrap_or_else(|| {
                    let refused = |refusal| DataReply::Refused { refusal, retry_after: None };
                    let answer = |item: Result<_, _>| item.map_or_else(refused, |request| self.reply(request));
                    let replies: Vec<DataReply> = batch.items.into_iter().map(answer).collect();
                    encode_batch_reply(id, replies.iter(), out);
                    true
                });
            }
        }
        true
    }

    /// Applies the configured misbehaviour and returns whether the connection stays open. `None` means that the request
    /// is to be answered normally.
    fn misbehave(&self, id: u32, requests: u64, out: &mut Vec<u8>) -> Option<bool> {
        let behaviour = *lock(&self.behaviour);
        self.requests.fetch_add(requests, Ordering::SeqCst);
        match behaviour {
            Behaviour::Slow(time) => {
                thread::sleep(time);
                None
            }
            Behaviour::Silent | Behaviour::Dead => Some(true),
            Behaviour::HangingUp => Some(false),
            Behaviour::Garbling => {
                out.extend_from_slice(b"HTTP/1.1 400 Bad Request\r\n\r\n");
                Some(true)
            }
            Behaviour::Boasting => {
                encode_pong(id, self.cluster.now(), b"", out);
                out[4..8].copy_from_slice(&u32::MAX.to_le_bytes());
                Some(true)
            }
            Behaviour::Inventing => {
                encode_pong(id ^ 0x00f0_0000, self.cluster.now(), b"", out);
                Some(true)
            }
            Behaviour::Proper
            | Behaviour::Reversed
            | Behaviour::Damaging
            | Behaviour::Corrupting
            | Behaviour::Cutting(_)
            | Behaviour::Hiding
            | Behaviour::Mixing
            | Behaviour::Forgetting
            | Behaviour::Refusing(_)
            | Behaviour::Unsure => None,
        }
    }

    /// The page of keys that answers the query.
    fn keys(&self, query: &KeyQuery) -> KeyPage {
        let objects = lock(&self.cluster.objects);
        let live = objects.iter().filter(|(_, object)| !object.is_deleted());
        let keys = live.filter_map(|(routed, _)| ObjectKey::from_routed(routed.clone())).filter(|key| {
            key.keyspace() == &query.keyspace[..]
                && key.key().starts_with(&query.prefix)
                && query.cursor.token() <= key.token()
        });
        let mut keys: Vec<ObjectKey> = keys.collect();
        keys.sort_unstable_by_key(ObjectKey::token);
        let is_cut = usize::from(query.keys_max) < keys.len();
        keys.truncate(query.keys_max.into());
        let next = keys.last().filter(|_| is_cut).map_or(KeyCursor::START, |last| KeyCursor::behind(last.token()));
        KeyPage { receipt: self.receipt(), next, keys }
    }

    fn reply(&self, mut request: DataRequest) -> DataReply {
        if let Some(log) = &mut *lock(&self.log) {
            log.push(request.clone());
        }
        match *lock(&self.behaviour) {
            Behaviour::Refusing(refusal) => DataReply::Refused { refusal, retry_after: None },
            Behaviour::Unsure => DataReply::Unknown { receipt: self.receipt() },
            Behaviour::Hiding if matches!(request, DataRequest::Get { .. }) => {
                found(request.key(), None, self.receipt())
            }
            Behaviour::Mixing if matches!(request, DataRequest::Get { .. }) => {
                let objects = lock(&self.cluster.objects);
                let others =
                    objects.iter().filter(|(key, object)| *key != request.key().routed() && !object.is_deleted());
                found(request.key(), others.min_by_key(|(key, _)| *key).map(|(_, object)| object), self.receipt())
            }
            Behaviour::Cutting(bytes) => {
                value_of(&mut request).into_iter().for_each(|value| value.truncate(bytes));
                self.cluster.apply(self.id, request, self.receipt())
            }
            Behaviour::Corrupting => {
                if let Some(value) = value_of(&mut request)
                    && let [start @ .., last] = &value[..]
                {
                    *value = [start, &[last ^ 1]].concat().into();
                }
                self.cluster.apply(self.id, request, self.receipt())
            }
            Behaviour::Forgetting => {
                let before = lock(&self.cluster.objects).clone();
                let reply = self.cluster.apply(self.id, request, self.receipt());
                *lock(&self.cluster.objects) = before;
                reply
            }
            _ => self.cluster.apply(self.id, request, self.receipt()),
        }
    }

    fn receipt(&self) -> Receipt {
        let epoch = self.cluster.epoch.load(Ordering::SeqCst);
        Receipt { epoch, coordinator: self.id, replicas: 1, required: 1, answered: 1, strict: true }
    }

    fn welcome(&self, shard: Option<ShardIndex>) -> ServerHello {
        ServerHello {
            version: PROTOCOL_VERSION,
            node: self.id,
            node_name: self.name.clone(),
            cluster_id: CLUSTER_ID,
            shard: shard.unwrap_or_default(),
            shards: self.shards,
            clock: self.cluster.now(),
            limits: Limits::OURS,
            topology: self.topology(),
            admin: None,
            troubles: Default::default(),
            extras: Some(Default::default()),
        }
    }

    fn topology(&self) -> TopologyReply {
        let keyspaces = vec![
            Keyspace::new("default", self.cluster.replicas.load(Ordering::SeqCst), ConflictPolicy::Lww),
            Keyspace::new("registers", self.cluster.replicas.load(Ordering::SeqCst), ConflictPolicy::Register),
            Keyspace::new("siblings", 1, ConflictPolicy::Siblings),
        ];
        let epoch = self.cluster.epoch.load(Ordering::SeqCst);
        let known = lock(&self.cluster.known);
        let mut topology = TopologyReply::new(epoch, &self.cluster.ring, &keyspaces, |node| {
            if let Some((client_addr, shards)) = known.get(&node.id) {
                (node.client_addr, node.shards, node.up) =
                    (Some(Arc::clone(client_addr)), NonZeroU16::new(*shards), true);
            }
        });
        topology.sync.wounded_vnodes = self.wounded_vnodes.load(Ordering::SeqCst);
        topology
    }
}

impl Cluster {
    fn now(&self) -> now::Instant {
        now::Instant::default() + self.started_at.elapsed()
    }

    fn apply(&self, node: NodeId, request: DataRequest, receipt: Receipt) -> DataReply {
        let mut objects = lock(&self.objects);
        let policy = match request.key().keyspace() {
            b"default" => ConflictPolicy::Lww,
            b"registers" => ConflictPolicy::Register,
            b"siblings" => ConflictPolicy::Siblings,
            _ => return DataReply::Refused { refusal: Refusal::UnknownKeyspace, retry_after: None },
        };
        let hlc = Hlc(self.clock.fetch_add(1, Ordering::SeqCst));
        let dot = Dot { hlc, actor: ActorId { node, ..ActorId::default() } };
        let is_register = policy == ConflictPolicy::Register;
        let other_policy = DataReply::Refused { refusal: Refusal::OtherPolicy, retry_after: None };
        let wall = Hlc::from_unix(UNIX_EPOCH.elapsed().unwrap_or_default());
        let expiry = request.options().ttl.and_then(|ttl| wall.expiry_after(ttl));
        let held = objects.get_mut(request.key().routed());
        if let Some(held) = held.filter(|held| held.expires_at().is_some_and(|expiry| expiry <= wall)) {
            *held = match RegisterRecord::of(held) {
                Some(mut record) => {
                    record.expire(wall);
                    record.encode()
                }
                None => held.at(wall, &mut BytesMut::new()),
            };
        }
        let (key, context, kind) = match &request {
            DataRequest::Get { key, .. } => return found(key, objects.get(key.routed()), receipt),
            DataRequest::Change { key, change, .. } if is_register => {
                let mut record = objects.get(key.routed()).and_then(RegisterRecord::of).unwrap_or_default();
                let reply = make(key, change, expiry, dot, &mut record, receipt);
                objects.insert(key.routed().clone(), record.encode());
                return reply;
            }
            DataRequest::Change { .. }
            | DataRequest::Edit { .. }
            | DataRequest::WatchGet { .. }
            | DataRequest::ListKeys { .. } => {
                return other_policy;
            }
            DataRequest::Put { .. } | DataRequest::Delete { .. } if is_register => return other_policy,
            DataRequest::Put { key, context, value, .. } => {
                let kind = expiry.map_or(SiblingKind::Value(value), |expiry| SiblingKind::Expiring(value, expiry));
                (key, context, kind)
            }
            DataRequest::Delete { key, context, .. } => (key, context, SiblingKind::Tombstone),
        };
        let current = objects.get(key.routed());
        let Ok(seen) = decode_context(context, key.token()) else {
            return DataReply::Refused { refusal: Refusal::BadContext, retry_after: None };
        };
        let seen = match (kind, current) {
            (SiblingKind::Tombstone, Some(current)) if seen.is_empty() => current.seen(),
            _ => seen,
        };
        match EncodedObject::put(current, policy, dot, &seen, kind, &mut BytesMut::new()) {
            Err(_) => DataReply::Refused { refusal: Refusal::TooManySiblings, retry_after: None },
            Ok(outcome) => {
                objects.insert(key.routed().clone(), outcome.object.clone());
                DataReply::Stored { receipt, token_low: key.token().low32(), object: outcome.object }
            }
        }
    }
}

/// The value that a request writes.
fn value_of(request: &mut DataRequest) -> Option<&mut Bytes> {
    if let DataRequest::Change { change, .. } = request {
        return if let Action::Put(value) = &mut change.action { Some(value) } else { None };
    }
    if let DataRequest::Put { value, .. } = request { Some(value) } else { None }
}

/// Applies a change to a register, at most once even if it is retried.
fn make(
    key: &ObjectKey,
    change: &Change,
    expiry: Option<Hlc>,
    dot: Dot,
    record: &mut RegisterRecord,
    receipt: Receipt,
) -> DataReply {
    let refused = |refusal| DataReply::Refused { refusal, retry_after: None };
    let token_low = key.token().low32();
    let Ok(known) = Version::of_context(&change.context, key.token()) else { return refused(Refusal::BadContext) };
    let ballot = Ballot { epoch: receipt.epoch, dot };
    let Ok(made) = record.make(ballot, known, change, expiry) else { return refused(Refusal::NotRemembered) };
    record.accepted = ballot;
    let sum = (made.verdict == Verdict::Added).then(|| made.sum.to_string().into());
    let changed = RegisterRecord { written: made.ballot, value: sum, accepted: ballot, ..RegisterRecord::default() };
    match made.verdict {
        Verdict::Conflict => DataReply::Conflict { receipt, token_low, object: record.encode() },
        Verdict::Done | Verdict::Added => DataReply::Changed { receipt, token_low, object: changed.encode() },
    }
}

fn found(key: &ObjectKey, object: Option<&EncodedObject>, receipt: Receipt) -> DataReply {
    let token_low = key.token().low32();
    match object {
        Some(object) if !object.is_deleted() => DataReply::Found { receipt, token_low, object: object.clone() },
        object => DataReply::NotFound { receipt, token_low, object: object.cloned() },
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
