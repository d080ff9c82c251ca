//! One connection of the async client: a tokio task that owns a socket and its protocol state.
//!
//! Callers queue requests. The task encodes all queued requests, sends them with one write, and delivers replies as
//! they arrive. When the connection ends, all unanswered requests fail. A request that was never encoded certainly had
//! no effect, so it gets a different error than a request in flight.
//!
//! A request that is still queued when only the reserve of its time is left is never sent. In a long queue each request
//! would otherwise leave just before its deadline, and each write would end as unknown.

mod ask;

use core::time::Duration;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rondo_wire::lateness::Awaited;
use rondo_wire::limits::{PASSWORD_BYTES_MAX, USER_NAME_BYTES_MAX};
use rondo_wire::message::ErrorCode;
use rondo_wire::message::reply::Refusal;
use rondo_wire::now;
use rondo_wire::watch::FollowerQuery;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::channel::Channel;
use crate::dial::{SharedLookUp, first_success};
use crate::error::{Error, NotOpened, wrong_kind};
use crate::limits::{
    ANSWER_GRACE, CONNECT_TIMEOUT, IN_FLIGHT_MAX, POLL_CONNECTION_IDLE_MAX, QUEUED_BYTES_PER_CONNECTION_MAX,
    QUEUED_PER_CONNECTION_MAX, SILENCE_MAX, SMALL_REQUEST_BYTES_MAX, WRITE_BYTES_MAX,
};
use crate::login::Login;
use crate::metrics::{ClientMetrics, OpenConnection};
use crate::node_health::{NodeHealth, Outstanding};
use crate::retry::reserve_of;
use crate::routing::{Routing, Target};
use crate::session::{Answer, AnyAnswer, NotEncoded, Session, SessionError, WatchReply};
use crate::sockets::{SocketPermit, SocketPurpose, is_shortage};
use crate::tls::{self, ClientTls};
pub(crate) use ask::Ask;

/// A request that is queued for sending on a connection, together with the caller that awaits the reply.
#[derive(Debug)]
struct Command {
    ask: Ask,
    waiter: Waiter,
    send_by: Instant,
    /// Set by the task when it sends the request, or by the caller when it withdraws it. The first of them decides.
    is_decided: Arc<AtomicBool>,
    /// The share of a large request in the bytes of the queue.
    _bytes: Option<OwnedSemaphorePermit>,
}

/// A caller that waits for an answer, and its deadline.
#[derive(Debug)]
struct Waiter {
    deadline: Instant,
    awaited: Option<Awaited>,
    reply: oneshot::Sender<Result<AnyAnswer, Error>>,
}

/// A handle to the tokio task that runs one connection. The connection closes when the last handle is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    address: Arc<str>,
    commands: mpsc::Sender<Command>,
    /// One permit for each byte that the queue has left for large requests.
    queue_bytes: Arc<Semaphore>,
}

impl Connection {
    /// Opens a connection to `target` and logs in. The node must belong to `cluster`, if that is given. The connection
    /// reports its requests and their answers to `health`.
    pub(crate) async fn open(
        target: &Target,
        login: &Login,
        cluster: Option<u64>,
        metrics: &ClientMetrics,
        health: Arc<NodeHealth>,
        permit: SocketPermit,
    ) -> Result<(Connection, Routing), Error> {
        let address = target.address.clone();
        let (opened, routing) = Opening::with_target(target, login, cluster, &health.look_up).await?;
        let (commands, queue) = mpsc::channel(QUEUED_PER_CONNECTION_MAX);
        tokio::spawn(Task::new(opened, address.clone(), queue, health, metrics.count_connection(), permit).run());
        let queue_bytes = Arc::new(Semaphore::new(QUEUED_BYTES_PER_CONNECTION_MAX));
        Ok((Connection { address, commands, queue_bytes }, routing))
    }

    /// Returns the topology from a handshake with the node at `address`, whichever cluster it belongs to.
    pub(crate) async fn probe(address: &Arc<str>, login: &Login) -> Result<Routing, Error> {
        let target = Target { address: address.clone(), shard: None };
        Ok(Opening::with_target(&target, login, None, &SharedLookUp::default()).await?.1)
    }

    /// Sends a request and waits for its reply. Waits slightly longer than `deadline` (by `ANSWER_GRACE`), so that the
    /// server's own timeout reply can arrive.
    pub(crate) async fn ask(&self, ask: Ask, deadline: Instant) -> Result<Answer, Error> {
        match self.ask_any(ask, deadline).await? {
            AnyAnswer::Public(answer) => Ok(answer),
            AnyAnswer::Watch(_) => Err(wrong_kind()),
        }
    }

    /// Sends a watch request and waits for its reply, like `ask`.
    pub(crate) async fn ask_watch(&self, query: FollowerQuery, deadline: Instant) -> Result<WatchReply, Error> {
        match self.ask_any(Ask::Watch(query), deadline).await? {
            AnyAnswer::Watch(reply) => Ok(reply),
            AnyAnswer::Public(Answer::Data(Err(error))) => Err(error),
            AnyAnswer::Public(_) => Err(wrong_kind()),
        }
    }

    async fn ask_any(&self, ask: Ask, deadline: Instant) -> Result<AnyAnswer, Error> {
        let asked_at = Instant::now();
        let send_by = deadline - reserve_of(deadline.saturating_duration_since(asked_at));
        let ((reply, mut answer), is_decided) = (oneshot::channel(), Arc::new(AtomicBool::new(false)));
        let enqueue = async {
            let bytes = ask.bytes().min(QUEUED_BYTES_PER_CONNECTION_MAX);
            let _bytes = match SMALL_REQUEST_BYTES_MAX < bytes {
                true => Arc::clone(&self.queue_bytes).acquire_many_owned(bytes as u32).await.ok(),
                false => None,
            };
            let waiter = Waiter { deadline, awaited: ask.awaited(), reply };
            self.commands.send(Command { ask, waiter, send_by, is_decided: Arc::clone(&is_decided), _bytes }).await
        };
        match timeout_at(send_by, enqueue).await {
            Err(_) => return Err(Error::NotSent),
            Ok(Err(_)) => return Err(unreachable(&self.address, "the connection is closed")),
            Ok(Ok(())) => {}
        }
        let mut answered = timeout_at(send_by, &mut answer).await;
        if answered.is_err() {
            if !is_decided.swap(true, Ordering::Relaxed) {
                return Err(Error::NotSent);
            }
            answered = timeout_at(deadline + ANSWER_GRACE, answer).await;
        }
        match answered {
            Err(_) => Err(Error::NoAnswer { address: self.address.clone(), waited: asked_at.elapsed() }),
            // The connection's task dropped the reply channel. This happens only when the tokio runtime shuts down.
            Ok(Err(_)) => Err(lost(&self.address, "the client was shut down")),
            Ok(Ok(answer)) => answer,
        }
    }

    pub(crate) fn address(&self) -> &Arc<str> {
        &self.address
    }

    pub(crate) fn is_same(&self, other: &Connection) -> bool {
        self.commands.same_channel(&other.commands)
    }

    /// False once the connection has ended.
    pub(crate) fn is_open(&self) -> bool {
        !self.commands.is_closed()
    }
}

pub(crate) fn unreachable(address: &Arc<str>, reason: impl ToString) -> Error {
    Error::Unreachable { address: address.clone(), reason: reason.to_string().into() }
}

fn lost(address: &Arc<str>, reason: impl ToString) -> Error {
    Error::ConnectionLost { address: address.clone(), reason: reason.to_string().into() }
}

/// The socket of a client connection, together with its TLS and protocol state.
struct Opening {
    stream: TcpStream,
    own_address: SocketAddr,
    channel: Channel,
    session: Session<Waiter>,
    out: Vec<u8>,
    /// The zero point of the connection's clock. Times are passed to `session` relative to this instant.
    began_at: Instant,
}

impl Opening {
    async fn with_target(
        target: &Target,
        login: &Login,
        cluster: Option<u64>,
        look_up: &SharedLookUp,
    ) -> Result<(Opening, Routing), Error> {
        let address = &target.address;
        let (peers, login) = look_up.run(address, login).await?;
        let opened = Opening::with_any(&peers, target, &login, cluster).await?;
        let routing = opened.session.welcome().cloned();
        Ok((opened, routing.ok_or_else(|| unreachable(address, "the node did not answer the connection handshake"))?))
    }

    /// Connects to the first of `peers`, the IP addresses of `target`, that completes a handshake for `cluster`.
    async fn with_any(
        peers: &[SocketAddr],
        target: &Target,
        login: &Login,
        cluster: Option<u64>,
    ) -> Result<Opening, Error> {
        let attempt = |peer: SocketAddr| async move {
            let Ok(opened) = timeout(CONNECT_TIMEOUT, Opening::shake_hands(peer, target, login)).await else {
                return Err(unreachable(&target.address, "the connection handshake did not complete within 2 s"));
            };
            let opened = opened?;
            if cluster.is_some() && cluster != opened.session.welcome().map(Routing::cluster_id) {
                let reason = "the node belongs to another cluster than before: make a new client, and start feeds \
                    without a cursor";
                return Err(Error::node_refused(&target.address, reason));
            }
            Ok(opened)
        };
        let attempts = peers.iter().copied().map(attempt).collect();
        first_success(attempts, |error| error.not_opened() == Some(NotOpened::LoginRefused)).await
    }

    async fn shake_hands(peer: SocketAddr, target: &Target, login: &Login) -> Result<Opening, Error> {
        let address = &target.address;
        let not_reached = |error: io::Error| match tls::explain(&error) {
            Some(reason) => Error::node_refused(address, reason),
            None if is_shortage(&error) => Error::out_of_sockets(address, error),
            None => unreachable(address, error),
        };
        if login.user().is_some_and(|(user, password)| is_too_long(user, password)) {
            let reason = "the user name or password is too long: was it set to a whole file or line by mistake?";
            return Err(Error::login_refused(address, reason));
        }
        let stream = TcpStream::connect(peer).await.map_err(not_reached)?;
        stream.set_nodelay(true).map_err(not_reached)?;
        let (own, peer) = (stream.local_addr().map_err(not_reached)?, stream.peer_addr().map_err(not_reached)?);
        if !login.may_be_sent(own.ip(), peer.ip()) {
            let reason = "passwords are sent to other machines over TLS only: specify the CA file that `rondo cluster ca` \
                 prints";
            return Err(Error::node_refused(address, reason));
        }
        let channel = ClientTls::new(login, address).map_err(not_reached)?.map_or(Channel::Plain, Channel::Tls);
        let mut out = Vec::new();
        let session = Session::open_as(login, IN_FLIGHT_MAX, target.shard, login.name_of_client(), &mut out);
        let mut opening = Opening { stream, own_address: own, channel, session, out, began_at: Instant::now() };
        while opening.session.welcome().is_none() {
            opening.write().map_err(not_reached)?;
            opening.stream.readable().await.map_err(not_reached)?;
            // No request is sent before the handshake completes, so an error here means that nothing changed.
            if opening.read().map_err(not_reached)? {
                let now = opening.clock(Instant::now());
                opening.session.next_completed(now).map_err(|error| not_welcome(address, error))?;
            }
        }
        Ok(opening)
    }

    /// Converts `moment` to the time scale of the protocol session, which counts from `began_at`.
    fn clock(&self, moment: Instant) -> now::Instant {
        now::Instant::default() + moment.saturating_duration_since(self.began_at)
    }

    /// Reads the available bytes. Returns false if there are none.
    fn read(&mut self) -> io::Result<bool> {
        match self.channel.read(&self.stream, &mut self.session) {
            Ok(0) => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")),
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Writes as much as possible without blocking.
    fn write(&mut self) -> io::Result<()> {
        self.channel.write(&self.stream, &mut self.out)
    }

    /// True if bytes are waiting for the socket to become writable.
    fn has_unsent(&self) -> bool {
        !self.out.is_empty() || self.channel.has_unsent()
    }
}

fn is_too_long(user: &str, password: &str) -> bool {
    USER_NAME_BYTES_MAX < user.len() || PASSWORD_BYTES_MAX < password.len()
}

/// Converts a failed handshake to the error for the caller.
fn not_welcome(address: &Arc<str>, error: SessionError) -> Error {
    match error {
        SessionError::Rejected { code: ErrorCode::Authentication, reason } => Error::login_refused(address, reason),
        SessionError::Rejected { code: ErrorCode::Version, reason } => Error::node_refused(address, reason),
        error => unreachable(address, format!("invalid handshake response: {error}")),
    }
}

struct Task {
    link: Opening,
    address: Arc<str>,
    queue: mpsc::Receiver<Command>,
    /// When bytes last arrived from the server.
    heard_at: Instant,
    latest_deadline: Instant,
    /// When a caller's request was last sent or answered. Pings for the clock do not count.
    used_at: Instant,
    outstanding: Outstanding,
    _is_counted: OpenConnection,
    permit: SocketPermit,
}

impl Task {
    fn new(
        link: Opening,
        address: Arc<str>,
        queue: mpsc::Receiver<Command>,
        health: Arc<NodeHealth>,
        is_counted: OpenConnection,
        permit: SocketPermit,
    ) -> Task {
        let (now, outstanding) = (Instant::now(), Outstanding::new(health));
        Task {
            link,
            address,
            queue,
            heard_at: now,
            latest_deadline: now,
            used_at: now,
            outstanding,
            _is_counted: is_counted,
            permit,
        }
    }

    async fn run(mut self) {
        let error = match self.converse().await {
            Ok(()) => lost(&self.address, "this client closed the connection"),
            Err(error) => error,
        };
        if !self.queue.is_closed() {
            self.outstanding.on_lost(Instant::now());
        }
        for waiter in self.link.session.close() {
            let _ = waiter.reply.send(Err(error.clone()));
        }
        self.queue.close();
        while let Ok(command) = self.queue.try_recv() {
            let _ = command.waiter.reply.send(Err(unreachable(&self.address, "the connection is closed")));
        }
    }

    /// Runs the connection until all handles are dropped or it fails.
    async fn converse(&mut self) -> Result<(), Error> {
        let mut look_for_silence = tokio::time::interval(SILENCE_MAX / 4);
        loop {
            // While the socket is full, requests stay in the queue, from which they can be withdrawn.
            let may_take = self.link.session.has_room() && !self.link.has_unsent();
            tokio::select! {
                command = self.queue.recv(), if may_take => match command {
                    Some(command) => self.take(command)?,
                    None if self.link.session.in_flight() == 0 => return Ok(()),
                    None => self.read_last().await?,
                },
                ready = self.link.stream.readable() => {
                    ready.map_err(|error| lost(&self.address, error))?;
                    self.read()?;
                }
                ready = self.link.stream.writable(), if self.link.has_unsent() => {
                    ready.map_err(|error| lost(&self.address, error))?;
                    self.write()?;
                }
                _ = look_for_silence.tick() => self.check_liveness()?,
            }
        }
    }

    /// Encodes `first` and further queued requests, and sends them with one write.
    fn take(&mut self, first: Command) -> Result<(), Error> {
        let now = Instant::now();
        if self.link.session.in_flight() == 0 {
            // The deadlines of answered requests must not postpone the end of a silent connection.
            self.latest_deadline = now;
        }
        self.used_at = now;
        self.encode(first, now);
        while self.link.session.has_room() && self.link.out.len() < WRITE_BYTES_MAX {
            let Ok(command) = self.queue.try_recv() else { break };
            self.encode(command, now);
        }
        self.write()
    }

    fn encode(&mut self, Command { ask, waiter, send_by, is_decided, .. }: Command, now: Instant) {
        if waiter.reply.is_closed() || send_by < now || is_decided.swap(true, Ordering::Relaxed) {
            let _ = waiter.reply.send(Err(Error::NotSent));
            return;
        }
        self.latest_deadline = self.latest_deadline.max(waiter.deadline);
        let (until, awaited) = (self.link.clock(waiter.deadline), waiter.awaited);
        let (session, out) = (&mut self.link.session, &mut self.link.out);
        let asked = match &ask {
            Ask::Data { request, .. } => session.request(request, until, waiter, out),
            Ask::Batch { kind, options, items, .. } => session.batch(*kind, options, items, until, waiter, out),
            Ask::Keys(query) => session.keys(query, until, waiter, out),
            Ask::Watch(query) => session.watch(query, until, waiter, out),
            Ask::Ping => session.ping(waiter, out),
            Ask::Topology => session.topology(waiter, out),
        };
        let (waiter, reason) = match asked {
            Ok(id) => {
                ask.on_sent(self.link.own_address, id);
                if let Some(kind) = awaited {
                    self.outstanding.on_request(kind, now);
                }
                return;
            }
            Err(NotEncoded::Full(waiter)) => (waiter, "too many requests are in flight on the connection".to_owned()),
            Err(NotEncoded::NotOpen(waiter)) => (waiter, "the connection has failed".to_owned()),
            Err(NotEncoded::TooLong(waiter, error)) => (waiter, error.to_string()),
        };
        let _ = waiter.reply.send(Err(unreachable(&self.address, reason)));
    }

    fn write(&mut self) -> Result<(), Error> {
        self.link.write().map_err(|error| lost(&self.address, error))
    }

    fn read(&mut self) -> Result<(), Error> {
        if !self.link.read().map_err(|error| lost(&self.address, error))? {
            return Ok(());
        }
        self.heard_at = Instant::now();
        let now = self.link.clock(self.heard_at);
        loop {
            match self.link.session.next_answer(now) {
                Ok(Some((waiter, answer))) => {
                    waiter.awaited.into_iter().for_each(|kind| self.outstanding.on_answer(kind, self.heard_at));
                    self.used_at = self.heard_at;
                    hand_over(waiter, answer, &self.address);
                }
                Ok(None) => return Ok(()),
                Err(error) => return Err(self.failure(error)),
            }
        }
    }

    /// Reads the replies that are still outstanding after the last `Connection` handle was dropped.
    async fn read_last(&mut self) -> Result<(), Error> {
        if timeout(Duration::from_secs(1), self.link.stream.readable()).await.is_err() {
            return Err(lost(&self.address, "this client closed the connection"));
        }
        self.read()
    }

    fn failure(&self, error: SessionError) -> Error {
        match error {
            // The node is shutting down. It never started the requests that it left unanswered, so report them as
            // refused.
            SessionError::Rejected { code: ErrorCode::Stopping, .. } => {
                Error::Refused { refusal: Refusal::Stopping, retry_after: None }
            }
            SessionError::Rejected { code: ErrorCode::Authentication, .. } => {
                let reason = "the user of this connection was removed, or its password has changed";
                Error::Rejected { address: self.address.clone(), reason: reason.into() }
            }
            SessionError::Rejected { .. } => {
                Error::Rejected { address: self.address.clone(), reason: error.to_string().into() }
            }
            SessionError::Decode(_)
            | SessionError::Ring(_)
            | SessionError::Unasked { .. }
            | SessionError::OtherKind { .. }
            | SessionError::Handshake => {
                Error::Protocol { address: self.address.clone(), reason: error.to_string().into() }
            }
        }
    }

    /// Fails the connection if replies are overdue and nothing has arrived for `SILENCE_MAX`. Ends one for long polls
    /// that is idle. Otherwise refreshes the estimate of the server's clock.
    fn check_liveness(&mut self) -> Result<(), Error> {
        let silent_since = self.heard_at.max(self.latest_deadline);
        if self.link.session.in_flight() != 0 && silent_since.elapsed() > SILENCE_MAX {
            return Err(lost(&self.address, "the server stopped responding while requests were waiting for an answer"));
        }
        let is_idle = self.link.session.in_flight() == 0 && POLL_CONNECTION_IDLE_MAX < self.used_at.elapsed();
        if is_idle && self.permit.purpose == SocketPurpose::Polls {
            return Err(lost(&self.address, "this client closed the idle connection"));
        }
        let now = self.link.clock(Instant::now());
        self.link.session.read_clock(now, &mut self.link.out);
        self.write()
    }
}

fn hand_over(waiter: Waiter, answer: AnyAnswer, address: &Arc<str>) {
    let answer = match answer {
        AnyAnswer::Public(Answer::NotUnderstood(error)) => Err(match error.code {
            ErrorCode::PeerTooOld | ErrorCode::TooManyConnections | ErrorCode::UnknownOpcode => {
                Error::request_refused(address, error.message)
            }
            code => Error::Rejected { address: address.clone(), reason: format!("{code:?}: {}", error.message).into() },
        }),
        answer => Ok(answer),
    };
    // The send fails if the caller has stopped waiting. The reply is then dropped.
    let _ = waiter.reply.send(answer);
}

#[cfg(test)]
mod tests;
