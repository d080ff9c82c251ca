//! Accepts, serves and closes the connections of an HTTP port. At its connection limit, the port evicts an existing
//! connection to admit a new one. A flood of connections therefore cannot lock out a health probe.
//!
//! The limit is enforced by [`PendingConnections`], which also chooses the connection to evict. On the node's other
//! ports, it counts only connections that have not finished the handshake. HTTP has no handshake that identifies a
//! client, so here it counts all connections, even idle ones. An evicted connection stays open until its current
//! request is answered, unless too many evicted connections are already open.
//!
//! The first byte of a connection shows whether it uses TLS. An incomplete TLS handshake has the same limits as an
//! incomplete request.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Instant;

use axum::Router;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use rondo_protocol::access::is_same_machine;
use rondo_protocol::cluster::pending_connections::{Admission, PendingConnections};
use rondo_protocol::now;
use rondo_protocol::ticket::Ticket;
use rondo_shards::ServerCertificate;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::traffic::{Metered, Traffic};
use super::{Arrival, ListenerLimits};
use crate::limits::{
    HTTP_ACCEPT_RETRY_AFTER, HTTP_ANSWER_TAKEN_WITHIN, HTTP_STOP_GRACE, HTTP_STOP_PROGRESS_BYTES, HTTP2_CANCELLED_MAX,
    HTTP2_SEND_BYTES,
};

/// The first byte of a TLS connection: the record type `handshake`. No HTTP request begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// A listening socket of an HTTP port.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(TcpListener),
    /// The admin socket.
    Unix(UnixListener),
}

#[derive(Debug)]
enum Accepted {
    Tcp(TcpStream, SocketAddr),
    Unix(UnixStream),
}

/// A bidirectional byte stream that carries HTTP.
trait HttpStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> HttpStream for T {}

/// An open connection.
struct OpenConnection {
    task: AbortHandle,
    /// Dropping this sender evicts the connection: it closes after its current response.
    _eviction: oneshot::Sender<()>,
}

/// A handle that closes a client's connection immediately, even during a transfer. It is stored in the extensions of
/// each request.
#[derive(Clone, Default, Debug)]
pub(crate) struct HangUp(Arc<SharedConnection>);

/// A [`HangUp`] that ends with its connection. As long as it exists, no other connection gets the same ID.
#[derive(Clone, Debug)]
pub(crate) struct WeakHangUp(Weak<SharedConnection>);

#[derive(Default, Debug)]
struct SharedConnection {
    closing: Notify,
    traffic: Arc<Traffic>,
}

impl WeakHangUp {
    pub(crate) fn upgrade(&self) -> Option<HangUp> {
        self.0.upgrade().map(HangUp)
    }
}

impl HangUp {
    pub(crate) fn now(&self) {
        self.0.closing.notify_one();
    }

    pub(crate) fn downgrade(&self) -> WeakHangUp {
        WeakHangUp(Arc::downgrade(&self.0))
    }

    /// The bytes that the connection has carried in both directions.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.traffic.read() + self.0.traffic.written()
    }

    /// Returns an ID for this connection. No other open connection has the same ID.
    pub(crate) fn connection(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

/// Serves HTTP connections until `closing` completes, and then drains them. Draining ends when all requests are
/// answered, and each client has read its response or stopped reading. `evicted` counts the connections that were
/// closed because of the connection limit.
pub(crate) async fn serve(
    listeners: Vec<Listener>,
    routes: Router,
    limits: ListenerLimits,
    certificate: &Arc<ServerCertificate>,
    evicted: &AtomicU64,
    closing: impl Future<Output = ()>,
) {
    let (began, mut pending_connections) = (Instant::now(), PendingConnections::new(limits.pending_connections));
    let (mut serving, mut open) = (JoinSet::new(), HashMap::<Ticket, OpenConnection>::new());
    let mut closing = pin!(closing);
    let (port_is_open, port) = watch::channel(());
    loop {
        let accepted = tokio::select! {
            accepted = accept(&listeners) => accepted,
            () = closing.as_mut() => break,
        };
        let stream = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // The usual cause is a lack of file descriptors, which lasts until a connection closes.
                tracing::warn!(%error, "cannot accept an HTTP connection; trying again");
                tokio::time::sleep(HTTP_ACCEPT_RETRY_AFTER).await;
                continue;
            }
        };
        while let Some(ended) = serving.try_join_next() {
            // Skip aborted tasks. A task is aborted only on eviction, which has already removed its connection.
            let Ok(ended) = ended else { continue };
            pending_connections.leave(ended);
            open.remove(&ended);
        }
        let now = now::Instant::default() + began.elapsed();
        let Admission::Admitted { pending, evicted: oldest } = pending_connections.arrive(stream.address(), now) else {
            continue;
        };
        if let Some(oldest) = oldest.and_then(|oldest| open.remove(&oldest)) {
            if 2 * limits.pending_connections.room <= serving.len() {
                oldest.task.abort();
            }
            evicted.fetch_add(1, Ordering::Relaxed);
        }
        let (eviction, is_evicted) = oneshot::channel();
        let connection = serve_one(stream, routes.clone(), limits, Arc::clone(certificate), is_evicted, port.clone());
        let task = serving.spawn(async move {
            connection.await;
            pending
        });
        open.insert(pending, OpenConnection { task, _eviction: eviction });
    }
    drop((listeners, open, port_is_open));
    while serving.join_next().await.is_some() {}
}

/// Accepts the next connection of any listener.
async fn accept(listeners: &[Listener]) -> io::Result<Accepted> {
    poll_fn(|cx| {
        let accepted = listeners.iter().find_map(|listener| {
            let accepted = match listener {
                Listener::Tcp(listener) => {
                    listener.poll_accept(cx).map_ok(|(stream, from)| Accepted::Tcp(stream, from))
                }
                Listener::Unix(listener) => listener.poll_accept(cx).map_ok(|(stream, _)| Accepted::Unix(stream)),
            };
            match accepted {
                Poll::Ready(accepted) => Some(accepted),
                Poll::Pending => None,
            }
        });
        accepted.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

impl Accepted {
    /// Returns the source IP address that is used for per-address connection limits. The Unix admin socket gets a dummy
    /// address that no TCP client can have. A flood from localhost therefore cannot lock out the operator.
    fn address(&self) -> IpAddr {
        match self {
            Accepted::Tcp(_, from) => from.ip(),
            Accepted::Unix(_) => Ipv6Addr::UNSPECIFIED.into(),
        }
    }

    /// Prepares an accepted connection for HTTP. For TCP, waits for the first byte, and performs the TLS handshake if
    /// that byte starts one.
    async fn open(self, certificate: &ServerCertificate) -> io::Result<(Box<dyn HttpStream>, Arrival)> {
        let (stream, from) = match self {
            Accepted::Tcp(stream, from) => (stream, from),
            Accepted::Unix(stream) => {
                let uid = stream.peer_cred().ok().map(|credentials| credentials.uid());
                return Ok((Box::new(stream), Arrival::Socket { uid }));
            }
        };
        // Make the kernel close the connection if the client stops reading its response. Ignore a failure to set this
        // option: the connection can still be evicted.
        let _ = rustix::net::sockopt::set_tcp_user_timeout(&stream, HTTP_ANSWER_TAKEN_WITHIN.as_millis() as u32);
        // Disable Nagle's algorithm, or the end of a long response can wait 40 ms for the client's delayed ACK.
        let _ = stream.set_nodelay(true);
        let own = stream.local_addr()?.ip();
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let (is_local, is_encrypted) = (is_same_machine(own, from.ip()), first[0] == TLS_HANDSHAKE);
        let arrival = Arrival::Network { from, is_local, is_encrypted };
        if !is_encrypted {
            return Ok((Box::new(stream), arrival));
        }
        let stream = TlsAcceptor::from(certificate.http_config_at(own)).accept(stream).await?;
        // Acknowledge the end of the TLS handshake immediately. A client that uses Nagle's algorithm does not send its
        // request until it gets this ACK.
        let _ = rustix::net::sockopt::set_tcp_quickack(stream.get_ref().0, true);
        Ok((Box::new(stream), arrival))
    }
}

/// The request counters of one connection.
#[derive(Default)]
struct Requests {
    begun: AtomicUsize,
    under_way: AtomicUsize,
}

/// A guard that counts a request as in progress.
struct UnderWay(Arc<Requests>);

impl Requests {
    fn begin(self: &Arc<Requests>) -> UnderWay {
        self.begun.fetch_add(1, Ordering::Relaxed);
        self.under_way.fetch_add(1, Ordering::Relaxed);
        UnderWay(Arc::clone(self))
    }
}

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.under_way.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Builds a server for HTTP/1 and HTTP/2 that detects the client's version.
fn http_of(limits: ListenerLimits) -> auto::Builder<TokioExecutor> {
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1().timer(TokioTimer::new()).header_read_timeout(limits.head_within).max_buf_size(limits.head_bytes_max);
    http.http2()
        .timer(TokioTimer::new())
        .max_header_list_size(limits.head_bytes_max as u32)
        .max_concurrent_streams(limits.streams_max)
        .max_pending_accept_reset_streams(HTTP2_CANCELLED_MAX)
        .initial_stream_window_size(limits.window_bytes)
        .initial_connection_window_size(limits.window_bytes)
        .max_send_buf_size(HTTP2_SEND_BYTES);
    http
}

/// Serves one HTTP connection. Returns when the client closes it, when it is evicted, or when no request arrives within
/// `limits.head_within`. The channel `port` closes when the HTTP port shuts down.
async fn serve_one(
    stream: Accepted,
    routes: Router,
    limits: ListenerLimits,
    certificate: Arc<ServerCertificate>,
    mut is_evicted: oneshot::Receiver<()>,
    mut port: watch::Receiver<()>,
) {
    let opened = tokio::select! {
        opened = timeout(limits.head_within, stream.open(&certificate)) => opened,
        _ = &mut is_evicted => return,
    };
    let (stream, arrival) = match opened {
        Ok(Ok(opened)) => opened,
        Ok(Err(error)) => return tracing::debug!(%error, "an HTTP connection ended before its first request"),
        Err(_) => return,
    };
    let http = http_of(limits);
    let (routes, hang_up, requests) = (TowerToHyperService::new(routes), HangUp::default(), Arc::<Requests>::default());
    let answer = service_fn(|mut request| {
        request.extensions_mut().insert(hang_up.clone());
        request.extensions_mut().insert(arrival);
        let (answer, under_way) = (routes.call(request), requests.begin());
        async move {
            let _under_way = under_way;
            answer.await
        }
    });
    let traffic = Arc::clone(&hang_up.0.traffic);
    let stream = Metered { stream, traffic: Arc::clone(&traffic) };
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), answer));
    let mut seen = 0;
    loop {
        tokio::select! {
            _ = poll_fn(|cx| traffic.poll_turn(connection.as_mut(), cx)) => return,
            () = hang_up.0.closing.notified() => return,
            _ = &mut is_evicted => break,
            () = sleep(limits.head_within) => {
                let begun = requests.begun.load(Ordering::Relaxed);
                if seen == begun && requests.under_way.load(Ordering::Relaxed) == 0 {
                    break;
                }
                seen = begun;
            }
        }
    }
    // If no request has started, close immediately: a graceful shutdown would wait for the first request's headers.
    if requests.begun.load(Ordering::Relaxed) == 0 {
        return;
    }
    connection.as_mut().graceful_shutdown();
    let stalled_at_stop = async {
        while port.changed().await.is_ok() {}
        stalled(&requests, &traffic).await;
    };
    tokio::select! {
        _ = poll_fn(|cx| traffic.poll_turn(connection.as_mut(), cx)) => {}
        () = hang_up.0.closing.notified() => {}
        () = stalled_at_stop => {}
    }
}

/// Waits until the connection stalls, that is, until no request is in progress and the client is reading almost
/// nothing.
async fn stalled(requests: &Requests, traffic: &Traffic) {
    let is_idle = || requests.under_way.load(Ordering::Relaxed) == 0;
    loop {
        let (was_idle, written) = (is_idle(), traffic.written());
        sleep(HTTP_STOP_GRACE).await;
        if was_idle && is_idle() && traffic.written() - written < HTTP_STOP_PROGRESS_BYTES {
            return;
        }
    }
}
