//! Connections to the client ports of another cluster. Each carries one `STANDBY` request at a time, and is reused.
//!
//! Only silence fails a request. A page may take any time on a slow link, as long as its bytes keep arriving.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use bytes::BytesMut;
use rondo_client::Login;
use rondo_client::tls::explain;
use rondo_protocol::access::{Access, is_same_machine};
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::standby::limits::PULL_WITHIN;
use rondo_protocol::standby::{DescribeQuery, STANDBY_SINCE_VERSION, SiteDescription, StandbyReply, StandbyRequest};
use rondo_protocol::topology::site::LinkLogin;
use rondo_protocol::wire::hello::HelloLogin;
use rondo_protocol::wire::{ClientHello, ErrorReply, Opcode, ServerHello, missing_bytes, next_frame};
use rondo_shards::decode_standby_reply;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::limits::{LINK_CONNECT_WITHIN, LINK_IDLE_MAX, LINK_WRITE_BYTES};
use crate::pem::pem_of_all;

const CLIENT_NAME: &str = concat!("rondo-standby/", env!("CARGO_PKG_VERSION"));

#[derive(Debug)]
pub struct SiteConnections {
    login: Login,
    idle: Mutex<IdleConnections>,
}

type IdleConnections = HashMap<(Arc<str>, ShardIndex), Vec<SiteConnection>>;

struct SiteConnection {
    stream: Box<dyn Duplex>,
    used_at: Instant,
}

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The error reply of a node.
#[derive(Debug)]
struct Refused(String);

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

/// The outcome of [`SiteConnections::probe`].
#[derive(Debug)]
pub enum ProbeOutcome {
    Described(Box<SiteDescription>),
    /// A node runs at the address, but does not describe its cluster, for this reason.
    Refused(String),
    Silent,
}

/// The login for a cluster whose CA certificates are `pem`. Without any, it does not use TLS.
pub fn link_login(LinkLogin(text): &LinkLogin, pem: &str) -> Result<Login, String> {
    let login = HelloLogin::parse(text).map_or_else(Login::anonymous, |known| Login::new(known.user, known.password));
    if pem.is_empty() {
        return Ok(login);
    }
    login.trust_pem(pem).map(Login::request_cluster_certificate).map_err(|error| error.to_string())
}

impl SiteConnections {
    pub fn new(login: Login) -> SiteConnections {
        SiteConnections { login, idle: Mutex::default() }
    }

    /// The connections of a link. Both of its clusters have the users and authorities `access`.
    pub fn of_link(login: &LinkLogin, access: &Access) -> Result<SiteConnections, String> {
        link_login(login, &pem_of_all(access)).map(SiteConnections::new)
    }

    /// Asks the first of `addresses` that answers, and returns that address too.
    pub async fn describe(
        &self,
        addresses: &[String],
        query: DescribeQuery,
    ) -> Result<(SiteDescription, Arc<str>), String> {
        let (request, mut failures) = (StandbyRequest::Describe(Box::new(query)), Vec::new());
        for address in addresses.iter().map(|address| Arc::from(address.as_str())) {
            match self.ask(&address, ShardIndex(0), &request).await {
                Ok(StandbyReply::Described(description)) => return Ok((*description, address)),
                Ok(StandbyReply::Pulled(_)) => failures.push(format!("{address} is still starting")),
                Err(failure) => failures.push(failure),
            }
        }
        Err(failures.join("; "))
    }

    /// Asks one address to describe its cluster, and distinguishes a refusal from silence.
    pub async fn probe(&self, address: &Arc<str>) -> ProbeOutcome {
        let request = StandbyRequest::Describe(Box::default());
        let is_answer = |error: &io::Error| {
            error.get_ref().is_some_and(|cause| cause.is::<Refused>() || cause.is::<tokio_rustls::rustls::Error>())
        };
        match self.exchange(address, ShardIndex(0), &request).await {
            Ok(StandbyReply::Described(description)) => ProbeOutcome::Described(description),
            Ok(StandbyReply::Pulled(_)) => ProbeOutcome::Refused("it is still starting".to_owned()),
            Err(error) if is_answer(&error) => ProbeOutcome::Refused(text_of(&error)),
            Err(_) => ProbeOutcome::Silent,
        }
    }

    /// Sends a request to a shard. The error is a text for operators that names the address.
    pub async fn ask(
        &self,
        address: &Arc<str>,
        shard: ShardIndex,
        request: &StandbyRequest,
    ) -> Result<StandbyReply, String> {
        self.exchange(address, shard, request).await.map_err(|error| {
            // The node has probably restarted, which has broken the other connections too.
            self.with_idle(|idle| idle.retain(|(known, _), _| known != address));
            format!("{address}: {}", text_of(&error))
        })
    }

    async fn exchange(
        &self,
        address: &Arc<str>,
        shard: ShardIndex,
        request: &StandbyRequest,
    ) -> io::Result<StandbyReply> {
        let (place, mut frame) = ((Arc::clone(address), shard), Vec::new());
        request.encode(1, &mut frame);
        let known = self.with_idle(|idle| idle.get_mut(&place)?.pop());
        let mut connection = match known {
            Some(connection) => connection,
            None => within(LINK_CONNECT_WITHIN, self.connect(address, shard)).await?,
        };
        let body = connection.exchange(&frame, Opcode::StandbyReply).await?;
        self.with_idle(|idle| idle.entry(place).or_default().push(connection));
        decode_standby_reply(&body).map_err(io::Error::other)
    }

    pub fn close_unused(&self) {
        self.with_idle(|idle| {
            idle.values_mut().for_each(|all| all.retain(|connection| connection.used_at.elapsed() < LINK_IDLE_MAX));
            idle.retain(|_, all| !all.is_empty());
        });
    }

    fn with_idle<T>(&self, change: impl FnOnce(&mut IdleConnections) -> T) -> T {
        change(&mut self.idle.lock().unwrap_or_else(PoisonError::into_inner))
    }

    async fn connect(&self, address: &str, shard: ShardIndex) -> io::Result<SiteConnection> {
        let (socket, login) = (TcpStream::connect(address).await?, self.login.current()?);
        socket.set_nodelay(true)?;
        let stream: Box<dyn Duplex> = match login.tls() {
            Some(config) => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
                let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
                Box::new(TlsConnector::from(config).connect(name, socket).await?)
            }
            None if is_same_machine(socket.local_addr()?.ip(), socket.peer_addr()?.ip()) => Box::new(socket),
            None => {
                return Err(io::Error::other(
                    "a link to another machine needs TLS: pass a user with the right --standby, and the file that \
                     `rondo cluster ca` prints there",
                ));
            }
        };
        let login = login.user().map(|(user, password)| HelloLogin { user: user.into(), password: password.into() });
        let (mut connection, mut hello) = (SiteConnection { stream, used_at: Instant::now() }, Vec::new());
        ClientHello { login, ..ClientHello::new(CLIENT_NAME, Some(shard)) }.encode(1, &mut hello);
        let welcome = ServerHello::decode(connection.exchange(&hello, Opcode::HelloReply).await?);
        match welcome.map_err(io::Error::other)?.version {
            STANDBY_SINCE_VERSION.. => Ok(connection),
            _ => Err(io::Error::other("it runs a version of rondo without standbys: upgrade it to 0.4.0 or later")),
        }
    }
}

impl SiteConnection {
    /// Sends `frame`, and returns the body of the reply.
    async fn exchange(&mut self, frame: &[u8], expected: Opcode) -> io::Result<bytes::Bytes> {
        for piece in frame.chunks(LINK_WRITE_BYTES) {
            within(PULL_WITHIN, self.stream.write_all(piece)).await?;
        }
        within(PULL_WITHIN, self.stream.flush()).await?;
        let foreign = |_| io::Error::other("it is not the client port of a rondo node (7600 by default)");
        let mut incoming = BytesMut::with_capacity(1024);
        let reply = loop {
            if let Some(reply) = next_frame(&mut incoming, FRAME_BODY_BYTES_MAX).map_err(foreign)? {
                break reply;
            }
            incoming.reserve(missing_bytes(&incoming).min(FRAME_BODY_BYTES_MAX));
            if within(PULL_WITHIN, self.stream.read_buf(&mut incoming)).await? == 0 {
                return Err(io::Error::other("the connection was closed"));
            }
        };
        self.used_at = Instant::now();
        match reply.header.known_opcode().map_err(foreign)? {
            opcode if opcode == expected => Ok(reply.body),
            Opcode::Error => Err(io::Error::other(Refused(ErrorReply::decode(reply.body).map_err(foreign)?.message))),
            other => Err(io::Error::other(format!("it has answered with {other:?}"))),
        }
    }
}

impl std::fmt::Debug for SiteConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SiteConnection").field("used_at", &self.used_at).finish_non_exhaustive()
    }
}

fn text_of(error: &io::Error) -> String {
    explain(error).unwrap_or_else(|| error.to_string())
}

async fn within<T>(limit: std::time::Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| Err(io::Error::other(format!("no answer within {limit:?}")));
    tokio::time::timeout(limit, work).await.unwrap_or_else(late)
}
