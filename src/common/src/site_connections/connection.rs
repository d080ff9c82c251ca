//! One connection to a node of another cluster: the name lookup, both handshakes, and the exchange of frames.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use rondo_client::tls::explain;
use rondo_protocol::access::is_same_machine;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::standby::limits::PULL_WITHIN;
use rondo_protocol::wire::hello::HelloLogin;
use rondo_protocol::wire::{ClientHello, ErrorReply, Opcode, ServerHello, missing_bytes, next_frame};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::search::SiteNode;
use super::trust::SiteTrust;
use crate::limits::{
    LINK_CONNECT_WITHIN, LINK_LOOK_UP_WITHIN, LINK_NEXT_ADDRESS_AFTER, LINK_RESOLVED_MAX, LINK_WRITE_BYTES,
};
use crate::version::{UPGRADE_STEP, is_too_old};

const CLIENT_NAME: &str = concat!("rondo-standby-link/", env!("CARGO_PKG_VERSION"));

pub(super) struct SiteConnection {
    stream: Box<dyn Duplex>,
    pub(super) node: SiteNode,
    pub(super) used_at: Instant,
}

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The error reply of a node, or the reason why a node that has answered is unusable.
#[derive(Debug)]
struct Refused(String);

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

impl SiteConnection {
    /// Connects to `shard` of a node at `address`. If that is a name, its IP addresses are tried from the one with the
    /// index `first` on. Each starts when the one before it has failed, or has been silent for a moment.
    pub(super) async fn open(
        trust: &SiteTrust,
        address: &Arc<str>,
        shard: ShardIndex,
        first: usize,
    ) -> io::Result<(SiteConnection, ServerHello)> {
        let mut found = look_up(address).await?;
        let start = first % found.len().max(1);
        found.rotate_left(start);
        let (mut rest, mut attempts) = (found.into_iter().take(LINK_RESOLVED_MAX), JoinSet::new());
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve");
        loop {
            if let Some(ip) = rest.next() {
                attempts.spawn(within(LINK_CONNECT_WITHIN, greet(trust.clone(), Arc::clone(address), ip, shard)));
            }
            let Ok(ended) = tokio::time::timeout(LINK_NEXT_ADDRESS_AFTER, attempts.join_next()).await else { continue };
            match ended.map(|outcome| outcome.unwrap_or_else(|panic| Err(io::Error::other(panic)))) {
                Some(Ok(greeted)) => return Ok(greeted),
                // The refusal of a node says more than the silence of another one.
                Some(Err(_)) if is_answer(&failure) => {}
                Some(Err(error)) => failure = error,
                None => return Err(failure),
            }
        }
    }

    /// Sends `frame`, and returns the body of the reply.
    pub(super) async fn exchange(&mut self, frame: &[u8], expected: Opcode) -> io::Result<Bytes> {
        let body = exchange(&mut self.stream, frame, expected).await?;
        self.used_at = Instant::now();
        Ok(body)
    }
}

impl std::fmt::Debug for SiteConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SiteConnection").field("used_at", &self.used_at).finish_non_exhaustive()
    }
}

/// True if a node has caused `error`, so that one runs at the address.
pub(super) fn is_answer(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Refused>() || cause.is::<tokio_rustls::rustls::Error>())
}

/// True if the connection was accepted, and then closed without an answer.
pub(super) fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

pub(super) fn text_of(error: &io::Error) -> String {
    explain(error).unwrap_or_else(|| error.to_string())
}

async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    let late = |_| io::Error::other(format!("the host name is not resolved within {LINK_LOOK_UP_WITHIN:?}"));
    Ok(tokio::time::timeout(LINK_LOOK_UP_WITHIN, tokio::net::lookup_host(address)).await.map_err(late)??.collect())
}

async fn greet(
    trust: SiteTrust,
    address: Arc<str>,
    ip: SocketAddr,
    shard: ShardIndex,
) -> io::Result<(SiteConnection, ServerHello)> {
    let (socket, login) = (TcpStream::connect(ip).await?, trust.login.current()?);
    socket.set_nodelay(true)?;
    let mut stream: Box<dyn Duplex> = match trust.tls {
        Some(config) => {
            let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host).trim_matches(['[', ']']);
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            Box::new(TlsConnector::from(config).connect(name, socket).await?)
        }
        None if is_same_machine(socket.local_addr()?.ip(), socket.peer_addr()?.ip()) => Box::new(socket),
        None => {
            return Err(io::Error::other(
                "a link to another machine needs TLS: pass a user with the right --copy or --standby, and the \
                 file that `rondo cluster ca` prints there",
            ));
        }
    };
    let login = login.user().map(|(user, password)| HelloLogin { user: user.into(), password: password.into() });
    let mut frame = Vec::new();
    ClientHello { login, ..ClientHello::new(CLIENT_NAME, Some(shard)) }.encode(1, &mut frame);
    let hello =
        ServerHello::decode(exchange(&mut stream, &frame, Opcode::HelloReply).await?).map_err(io::Error::other)?;
    if hello.extras.as_ref().is_none_or(|extras| is_too_old(&extras.program)) {
        return Err(io::Error::other(Refused(format!("its version of rondo is too old: {UPGRADE_STEP}"))));
    }
    let node = SiteNode { cluster_id: hello.cluster_id, id: hello.node };
    Ok((SiteConnection { stream, node, used_at: Instant::now() }, hello))
}

async fn exchange(stream: &mut Box<dyn Duplex>, frame: &[u8], expected: Opcode) -> io::Result<Bytes> {
    for piece in frame.chunks(LINK_WRITE_BYTES) {
        within(PULL_WITHIN, stream.write_all(piece)).await?;
    }
    within(PULL_WITHIN, stream.flush()).await?;
    let foreign = |_| io::Error::other("it is not the client port of a rondo node (7600 by default)");
    let mut incoming = BytesMut::with_capacity(1024);
    let reply = loop {
        if let Some(reply) = next_frame(&mut incoming, FRAME_BODY_BYTES_MAX).map_err(foreign)? {
            break reply;
        }
        incoming.reserve(missing_bytes(&incoming).min(FRAME_BODY_BYTES_MAX));
        if within(PULL_WITHIN, stream.read_buf(&mut incoming)).await? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed"));
        }
    };
    match reply.header.known_opcode().map_err(foreign)? {
        opcode if opcode == expected => Ok(reply.body),
        Opcode::Error => Err(io::Error::other(Refused(ErrorReply::decode(reply.body).map_err(foreign)?.message))),
        other => Err(io::Error::other(format!("it has answered with {other:?}"))),
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| Err(io::Error::other(format!("no answer within {limit:?}")));
    tokio::time::timeout(limit, work).await.unwrap_or_else(late)
}
