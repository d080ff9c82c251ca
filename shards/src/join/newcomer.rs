//! The join protocol of a node that is not a member yet: it asks other nodes for admission, and answers their requests.

use std::fmt::Display;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::thread;

use bytes::BytesMut;
use flume::Sender;
use rondo_protocol::limits::PEER_BODY_BYTES_MAX;
use rondo_protocol::topology::Topology;
use rondo_protocol::wire::{PeerFrame, PeerJoin, PeerReject, PeerVersion, RejectReason, decode_peer, next_frame};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ClientConnection, ServerConnection, StreamOwned};

use super::invitation::MemberCall;
use super::seeds::{SeedAnswers, at_once};
use crate::limits::{ADDRESSES_TRIED_MAX, ASKED_AT_ONCE, HELLO_HEARD_WITHIN, JOIN_AGAIN_AFTER, JOIN_ANSWER_WITHIN};
use crate::security::cluster_proof::{BINDING_LABEL, ClusterProof};
use crate::security::tls::{FIRST_BYTE, NodeTls, peer_key};

/// A seed node's answer to a join request.
#[expect(clippy::large_enum_variant, reason = "there is one for each attempt to join")]
pub(super) enum JoinAnswer {
    /// This node was admitted, and is a member of the returned topology.
    Admitted(Topology),
    /// The seed node is itself waiting for admission. A node that lists its own address as a seed gets this answer from
    /// itself.
    Waits(PeerJoin),
    Rejected(PeerReject),
    Failed(io::Error),
}

/// A node that waits for admission.
pub(super) struct Newcomer<'a> {
    /// The peer addresses of the seed nodes to ask.
    pub(super) join: &'a [String],
    pub(super) tls: &'a NodeTls,
    /// Proves and verifies knowledge of the cluster key, a secret shared by the nodes. A node that has a cluster key
    /// joins or founds a cluster only with nodes that know the same key.
    pub(super) proof: &'a ClusterProof,
    pub(super) request: PeerJoin,
}

impl Newcomer<'_> {
    /// Sends a join request to every address of every seed, [`ASKED_AT_ONCE`] seeds at a time.
    pub(super) fn ask_all(&self) -> Vec<SeedAnswers> {
        let ask_seed = |seed: &String| SeedAnswers::of(seed, |address| self.ask(address));
        self.join.chunks(ASKED_AT_ONCE).flat_map(|some| at_once(some, ask_seed)).collect()
    }

    /// Answers other nodes' join requests by saying that this node is also waiting for admission, and reports the
    /// calls of members to `calls`. Runs until the listener is shut down.
    pub(super) fn answer_others(&self, listener: &TcpListener, calls: &Sender<MemberCall>) {
        loop {
            match listener.accept() {
                // Ignore errors: a node that does not get the answer asks again.
                Ok((stream, _)) => drop(self.answer(stream, calls)),
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => return, // It is shut down.
                Err(_) => thread::sleep(JOIN_AGAIN_AFTER),
            }
        }
    }

    fn answer(&self, mut stream: TcpStream, calls: &Sender<MemberCall>) -> io::Result<()> {
        let (from, to) = (stream.peer_addr()?, stream.local_addr()?);
        // A member repeats a call that does not fit into the queue.
        let on_call = |inviter| drop(calls.try_send(MemberCall { from, to, inviter }));
        stream.set_read_timeout(Some(HELLO_HEARD_WITHIN))?;
        stream.set_write_timeout(Some(HELLO_HEARD_WITHIN))?;
        let mut first = [0];
        if stream.peek(&mut first)? == 0 || first[0] != FIRST_BYTE {
            let question = read_frame(&mut stream)?;
            return self.answer_on(&mut stream, question, on_call);
        }
        // A caller that has given up waiting must not be taken for one that refuses this node's key.
        if poll(&mut [PollFd::new(&stream, PollFlags::RDHUP)], Some(&Timespec::default()))? != 0 {
            return Ok(());
        }
        let connection = ServerConnection::new(Arc::clone(&self.tls.server)).map_err(io::Error::other)?;
        let (mut stream, mut received) = (StreamOwned::new(connection, stream), BytesMut::new());
        if let Err(error) = stream.conn.complete_io(&mut stream.sock) {
            // A member hangs up when it sees another key than it expects. Other programs fail earlier, because they do
            // not offer raw public keys.
            let has_hung_up = matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset);
            if has_hung_up && stream.conn.negotiated_cipher_suite().is_some() {
                on_call(None);
            }
            return Err(error);
        }
        let mut first = next_message(&mut stream, &mut received)?;
        if let PeerFrame::Proof(proof) = first {
            let binding = stream.conn.export_keying_material([0; 32], BINDING_LABEL, None).map_err(io::Error::other)?;
            if let Some(answer) = self.proof.answer(&binding, &proof) {
                let mut message = Vec::new();
                answer.encode(&mut message);
                stream.write_all(&message)?;
            }
            first = next_message(&mut stream, &mut received)?;
        }
        self.answer_on(&mut stream, first, on_call)
    }

    fn answer_on(
        &self,
        stream: &mut impl Write,
        question: PeerFrame,
        on_call: impl Fn(Option<String>),
    ) -> io::Result<()> {
        match &question {
            PeerFrame::Hello(_) => on_call(None),
            PeerFrame::Join(join) if join.former != 0 && join.member.disk != self.request.member.disk => {
                on_call(Some(join.member.peer_addr.clone()));
            }
            _ => {}
        }
        let mut reply = Vec::new();
        match question {
            // A node without seeds founds its cluster alone, so others must not count it among their founders.
            PeerFrame::Join(_) if !self.join.is_empty() => self.request.encode(&mut reply),
            _ => {
                let message = format!("{} is not a member of a cluster yet", self.request.member.name);
                PeerReject { reason: RejectReason::NotYet, message }.encode(&mut reply);
            }
        }
        stream.write_all(&reply)?;
        stream.flush()
    }

    /// Sends a join request to `address`, trying each cluster key in turn. During a key rotation, the other node may
    /// only have the old key.
    pub(super) fn ask(&self, address: &str) -> io::Result<JoinAnswer> {
        let mut answer = self.ask_with_key(address, 0)?;
        for attempt in 1..self.proof.attempts() {
            if matches!(answer, JoinAnswer::Rejected(PeerReject { reason: RejectReason::NoClusterKey, .. })) {
                answer = self.ask_with_key(address, attempt)?;
            }
        }
        Ok(answer)
    }

    /// Sends the join request over TLS, so that this node learns the other node's public key. `attempt` selects which
    /// cluster key to authenticate with.
    fn ask_with_key(&self, address: &str, attempt: usize) -> io::Result<JoinAnswer> {
        let connection = self.tls.connect(None).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(connection, connect(address)?);
        match stream.conn.complete_io(&mut stream.sock) {
            Ok(_) => {}
            // Only an answer in plaintext proves that TLS is missing. A node that starts or stops may just hang up.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let message = "it does not support TLS: check that this is a peer port, of rondo 0.6.0 or later".into();
                return Ok(JoinAnswer::Rejected(PeerReject { reason: RejectReason::Version, message }));
            }
            Err(error) => return Err(error),
        }
        let mut answer = self.ask_over_tls(&mut stream, attempt)?;
        if let JoinAnswer::Waits(other) = &mut answer {
            other.member.key = peer_key(&stream.conn);
        }
        Ok(answer)
    }

    fn ask_over_tls(
        &self,
        stream: &mut StreamOwned<ClientConnection, TcpStream>,
        attempt: usize,
    ) -> io::Result<JoinAnswer> {
        let binding = stream.conn.export_keying_material([0; 32], BINDING_LABEL, None).map_err(io::Error::other)?;
        let mut proof = Vec::new();
        self.proof.call(&binding, attempt).iter().for_each(|call| call.encode(&mut proof));
        send(stream, &proof, &self.request)?;
        let (mut received, mut is_proved) = (BytesMut::new(), false);
        let answer = loop {
            match next_message(stream, &mut received)? {
                PeerFrame::Proof(answer) => is_proved |= self.proof.accepts(&binding, &answer),
                answer => break answer,
            }
        };
        match answer_of(answer)? {
            JoinAnswer::Admitted(_) | JoinAnswer::Waits(_) if self.proof.is_needed() && !is_proved => {
                Ok(lacks_cluster_key("start it with the cluster-key-file that this node has"))
            }
            answer => Ok(answer),
        }
    }
}

/// Builds the rejection for a node that has not proved that it knows the cluster key. Such a node may belong to another
/// cluster.
fn lacks_cluster_key(remedy: &str) -> JoinAnswer {
    let message = format!("it has not proved that it knows the cluster key; {remedy}");
    JoinAnswer::Rejected(PeerReject { reason: RejectReason::NoClusterKey, message })
}

pub(super) fn connect(address: &str) -> io::Result<TcpStream> {
    let mut outcome = Err(io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve"));
    for found in address.to_socket_addrs()?.take(ADDRESSES_TRIED_MAX) {
        outcome = outcome.or_else(|_| TcpStream::connect_timeout(&found, JOIN_ANSWER_WITHIN));
    }
    let stream = outcome?;
    stream.set_read_timeout(Some(JOIN_ANSWER_WITHIN))?;
    Ok(stream)
}

/// True if a handshake error suggests that the other node does not support TLS.
pub(super) fn speaks_no_tls(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, InvalidData, UnexpectedEof};
    matches!(error.kind(), InvalidData | UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

fn send(stream: &mut impl Write, proof: &[u8], request: &PeerJoin) -> io::Result<()> {
    let mut message = proof.to_vec();
    request.encode(&mut message);
    stream.write_all(&message)?;
    stream.flush()
}

fn answer_of(frame: PeerFrame) -> io::Result<JoinAnswer> {
    match frame {
        PeerFrame::Admitted(admitted) => Ok(JoinAnswer::Admitted(admitted.topology)),
        PeerFrame::Join(other) => Ok(JoinAnswer::Waits(other)),
        PeerFrame::Reject(reject) => Ok(JoinAnswer::Rejected(reject)),
        PeerFrame::Hello(_) | PeerFrame::Welcome(_) | PeerFrame::Proof(_) | PeerFrame::Message(..) => {
            Err(malformed("the response is not a valid reply to a join request"))
        }
    }
}

pub(super) fn read_frame(stream: &mut impl Read) -> io::Result<PeerFrame> {
    next_message(stream, &mut BytesMut::new())
}

/// Reads the next peer message from `stream`. Any bytes that follow it remain in `received`.
fn next_message(stream: &mut impl Read, received: &mut BytesMut) -> io::Result<PeerFrame> {
    let mut piece = [0; 16 * 1024];
    loop {
        let frame = next_frame(received, PEER_BODY_BYTES_MAX).map_err(malformed)?;
        if let Some(frame) = frame {
            return decode_peer(PeerVersion::LOWEST, frame.header, frame.body).map_err(malformed);
        }
        match stream.read(&mut piece)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => received.extend_from_slice(&piece[..count]),
        }
    }
}

fn malformed(what: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{what}; check that this is the node's peer address"))
}
