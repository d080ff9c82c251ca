//! Opens links between nodes, both outgoing and incoming. Each link connects two shards.
//!
//! ```text
//! dial ─► connect ─► PEER_HELLO ──► checked by shard 0 of the peer, accepted by the dialled shard ──► PEER_WELCOME ─► link
//! ```

use core::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use futures_lite::future;
use rondo_driver::ExpectedKey;
use rondo_protocol::access::PeerCredentials;
use rondo_protocol::cluster::links::{Caller, DialFailure};
use rondo_protocol::limits::PEER_BODY_BYTES_MAX;
use rondo_protocol::node::{PeerShard, ShardIndex};
use rondo_protocol::wire::{
    DecodeError, Frame, PeerFrame, PeerJoin, PeerReject, PeerVersion, PeerWelcome, RejectReason, decode_peer,
    next_frame,
};

use super::peers::Dial;
use super::reader::{Source, read_loop};
use super::{Channel, Socket};
use crate::limits::LINK_DIAL_LIMIT;
use crate::runtime::{Stream, sleep, spawn_detached};
use crate::shard::reactor::{Reactor, SharedReactor};
use crate::shard::turn_meter::TurnWork;

/// Read size, in bytes, while waiting for a peer's reply to the link handshake. Most replies are shorter.
const ANSWER_READ_BYTES: usize = 512;

/// Why connecting to a shard of another node failed.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("no connection: {0}")]
    Io(#[from] io::Error),
    #[error("no answer within {LINK_DIAL_LIMIT:?}")]
    Silent,
    #[error("refused: {}", .0.message)]
    Rejected(PeerReject),
    #[error("refused: this node is no longer a member of the cluster")]
    Removed,
    #[error("the peer's handshake response is malformed: {0}")]
    Malformed(#[from] DecodeError),
    #[error(
        "the node at this address is not accepted: it has not proved that it knows the cluster key; check that the \
         address belongs to the member, and that `cluster-key-file` has the same key on both nodes"
    )]
    Unproved,
    #[error("the peer sent an unexpected response to the handshake (PEER_HELLO)")]
    Unexpected,
}

impl DialError {
    /// True if the node that has answered may be the member on a new data directory.
    fn is_from_new_directory(&self) -> bool {
        match self {
            // The TLS key is not the expected one.
            DialError::Io(error) => error.kind() == io::ErrorKind::InvalidData,
            DialError::Rejected(reject) => matches!(reject.reason, RejectReason::NotYet | RejectReason::OtherCluster),
            DialError::Unproved => true,
            DialError::Silent | DialError::Removed | DialError::Malformed(_) | DialError::Unexpected => false,
        }
    }

    fn failure(&self) -> DialFailure {
        match self {
            DialError::Rejected(reject) => reject.reason.into(),
            DialError::Removed => DialFailure::Refused,
            DialError::Io(_)
            | DialError::Silent
            | DialError::Malformed(_)
            | DialError::Unproved
            | DialError::Unexpected => DialFailure::Unanswered,
        }
    }
}

/// Task that opens the peer links that the driver requests. Runs for the lifetime of the executor.
pub(crate) async fn dial_loop(reactor: SharedReactor) {
    let notify = reactor.with(|reactor| reactor.peers.dial_signal());
    loop {
        let dials = reactor.with(|reactor| reactor.peers.take_dials());
        dials.into_iter().for_each(|wanted| spawn_detached(dial(reactor.clone(), wanted)));
        notify.wait().await;
    }
}

async fn dial(reactor: SharedReactor, wanted: Dial) {
    let give_up = async {
        sleep(LINK_DIAL_LIMIT).await;
        Err(DialError::Silent)
    };
    let to = wanted.to;
    match future::or(greet(&reactor, &wanted), give_up).await {
        Ok((socket, answer, received)) => {
            let link =
                reactor.turn(TurnWork::Connections, |reactor| reactor.dial_succeeded(to, socket, answer, &received));
            read_loop(reactor, link).await;
        }
        Err(error) => {
            let address = Arc::clone(&wanted.address);
            let is_own_address = reactor.turn(TurnWork::Connections, |reactor| {
                reactor.dial_failed(wanted, &error);
                reactor.driver.view().ring.node(to.node).is_some_and(|member| member.peer_addr == *address)
            });
            if is_own_address && error.is_from_new_directory() {
                // The next failed dial repeats an invitation that is lost.
                future::or(async { drop(invite(&reactor, to, &address).await) }, sleep(LINK_DIAL_LIMIT)).await;
            }
        }
    }
}

/// Sends this node's address to the node at the address of the member `to`, so that it can rejoin without `join`.
async fn invite(reactor: &SharedReactor, to: PeerShard, address: &str) -> io::Result<()> {
    let invitation = |reactor: &Reactor, out: &mut Vec<u8>| reactor.local.invitations.own.encode(out);
    let socket = call(reactor, (to, address), ExpectedKey::Any, invitation).await?;
    // Closing the socket with an unread answer could discard the invitation.
    while poll_fn(|cx| socket.poll_read(cx, &mut BytesMut::with_capacity(ANSWER_READ_BYTES))).await? != 0 {
        future::yield_now().await;
    }
    Ok(())
}

/// Connects to a peer, and sends the proof of the cluster key and the message that `first` encodes.
async fn call(
    reactor: &SharedReactor,
    (to, address): (PeerShard, &str),
    key: ExpectedKey,
    first: impl FnOnce(&Reactor, &mut Vec<u8>),
) -> io::Result<Rc<Socket>> {
    let stream = Stream::connect(address, LINK_DIAL_LIMIT).await?;
    let socket = reactor.with(|reactor| {
        let connect = |key| reactor.local.tls.connect(key).map(Channel::to).map_err(io::Error::other);
        let channel = match key {
            ExpectedKey::NoTls => Channel::Plain,
            ExpectedKey::Known(key) => connect(Some(key))?,
            ExpectedKey::WithClusterKey | ExpectedKey::Any => connect(None)?,
        };
        Ok::<_, io::Error>(Socket::new(stream, channel, &reactor.peers.traffic))
    })?;
    poll_fn(|cx| socket.poll_handshake(cx)).await?;
    let binding = socket.binding();
    reactor.with(|reactor| {
        let attempt = reactor.peers.failed_proofs(to);
        let proof = binding.as_ref().and_then(|binding| reactor.local.proof.call(binding, attempt));
        socket.push(|out| {
            proof.iter().for_each(|proof| proof.encode(out));
            first(reactor, out);
        });
    });
    socket.flush();
    Ok(socket)
}

/// Connects to a peer's shard and performs the link handshake. Returns the socket, the peer's handshake reply, and any
/// bytes received after that reply.
async fn greet(
    reactor: &SharedReactor,
    Dial { to, address, at, key }: &Dial,
) -> Result<(Rc<Socket>, Caller, BytesMut), DialError> {
    let hello = |reactor: &Reactor, out: &mut Vec<u8>| reactor.driver.hello(reactor.now, *to, *at).encode(out);
    let socket = call(reactor, (*to, address), *key, hello).await?;
    let binding = socket.binding();
    let (mut received, mut is_proved) = (BytesMut::new(), *key != ExpectedKey::WithClusterKey);
    let answer = loop {
        if let Some(Frame { header, body }) = next_frame(&mut received, PEER_BODY_BYTES_MAX)? {
            match decode_peer(PeerVersion::LOWEST, header, body)? {
                PeerFrame::Proof(answer) => {
                    let accepts = |binding| reactor.with(|reactor| reactor.local.proof.accepts(binding, &answer));
                    is_proved |= binding.as_ref().is_some_and(accepts);
                    continue;
                }
                answer => break answer,
            }
        }
        received.reserve(ANSWER_READ_BYTES);
        if poll_fn(|cx| socket.poll_read(cx, &mut received)).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    };
    if !is_proved {
        return Err(DialError::Unproved);
    }
    match answer {
        PeerFrame::Welcome(PeerWelcome { greeting, version }) if greeting.from.node == to.node => {
            reactor.with(|reactor| reactor.driver.check_features(&greeting)).map_err(DialError::Rejected)?;
            Ok((socket, (greeting, version), received))
        }
        PeerFrame::Reject(reject) => Err(DialError::Rejected(reject)),
        PeerFrame::Admitted(told) => {
            reactor.turn(TurnWork::Connections, |reactor| {
                reactor.drive(|driver, now, out| driver.on_topology(now, to.node, told, out));
            });
            Err(DialError::Removed)
        }
        PeerFrame::Welcome(_)
        | PeerFrame::Hello(_)
        | PeerFrame::Join(_)
        | PeerFrame::Proof(_)
        | PeerFrame::Message(..) => Err(DialError::Unexpected),
    }
}

impl Reactor {
    fn dial_succeeded(&mut self, to: PeerShard, socket: Rc<Socket>, answer: Caller, received: &[u8]) -> Source {
        let peer = answer.0.from;
        let link = self.driver.dial_succeeded(self.now, to, answer);
        self.add_link(link, peer, socket, received)
    }

    fn dial_failed(&mut self, Dial { to, address, .. }: Dial, error: &DialError) {
        if matches!(
            error,
            DialError::Unproved | DialError::Rejected(PeerReject { reason: RejectReason::NoClusterKey, .. })
        ) {
            self.peers.count_failed_proof(to);
        }
        let trouble = error.to_string();
        if self.peers.note_dial_error(to, &address, &trouble) {
            tracing::info!(node = %to.node, shard = to.shard.0, %address, trouble, "cannot connect to a peer; trying again");
        }
        self.driver.dial_failed(self.now, to, error.failure());
    }

    /// Checks the first message on an incoming peer connection. Returns the local shard that should serve the
    /// connection. An `Err` holds an encoded reply, which the caller sends before closing the connection.
    pub(super) fn identify_peer(
        &mut self,
        frame: Frame,
        credentials: &PeerCredentials,
    ) -> Result<(ShardIndex, Box<Caller>), Vec<u8>> {
        let malformed = |message: String| PeerReject { reason: RejectReason::Malformed, message };
        let reject = match decode_peer(PeerVersion::LOWEST, frame.header, frame.body) {
            Ok(PeerFrame::Hello(hello)) => match self.driver.judge(&hello, credentials) {
                Ok(version) => {
                    let shard = ShardIndex(hello.target.shard.0 % self.local.shards);
                    return Ok((shard, Box::new((hello.greeting, version))));
                }
                Err(reject) => match self.driver.farewell(&hello) {
                    Some(admitted) => return Err(encoded(|out| admitted.encode(out))),
                    None => reject,
                },
            },
            Ok(PeerFrame::Join(mut join)) => {
                join.member.key = credentials.key;
                return Err(self.answer_join(&join, credentials));
            }
            Ok(_) => malformed("the first message on a connection between nodes must be PEER_HELLO".to_owned()),
            Err(error) => malformed(error.to_string()),
        };
        // A peer that meant to reach another node has done nothing wrong: members try every known address when they
        // look for a node.
        if reject.reason == RejectReason::WrongTarget {
            tracing::info!(message = reject.message, "a peer expected a different member at this address");
        } else {
            self.counters.connections_malformed += 1;
            tracing::warn!(reason = ?reject.reason, message = reject.message, "refused a connection from a peer");
        }
        Err(encoded(|out| reject.encode(out)))
    }

    /// Returns the encoded reply to a join request.
    fn answer_join(&mut self, join: &PeerJoin, credentials: &PeerCredentials) -> Vec<u8> {
        let view = self.driver.view();
        if view.ring.nodes().len() == 1 && credentials.may_enter(self.local.proof.is_needed(), &view.access) {
            self.local.invitations.on_join(join);
        }
        let reject = match self.drive(|driver, now, out| driver.admit(now, join, credentials, out)) {
            Ok(admitted) => return encoded(|out| admitted.encode(out)),
            Err(reject) => reject,
        };
        if reject.reason == RejectReason::Version {
            tracing::warn!(address = join.member.peer_addr, why = reject.message, "refused to let a node join");
        }
        encoded(|out| reject.encode(out))
    }

    /// Accepts a connection from a peer whose handshake message has been checked, and replies with `PEER_WELCOME`. The
    /// caller must spawn the task that reads from the returned `Source`.
    pub(super) fn accept_link(&mut self, socket: Rc<Socket>, caller: Caller, received: &[u8]) -> Source {
        let (peer, version) = (caller.0.from, caller.1);
        let welcome = PeerWelcome { version, greeting: self.driver.greeting(self.now) };
        if socket.push(|out| welcome.encode(out)) {
            self.peers.list(&socket);
        }
        let link = self.driver.accept_link(self.now, caller);
        self.add_link(link, peer, socket, received)
    }
}

/// Calls `encode` with an empty buffer, and returns the filled buffer.
pub(super) fn encoded(encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&mut bytes);
    bytes
}
