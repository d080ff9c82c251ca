//! Accepts, serves and closes the connections of an HTTP port. [`OpenConnections`] limits their number.
//!
//! The first byte of a connection shows whether it uses TLS. An incomplete TLS handshake has the same limits as an
//! incomplete request.

#[cfg(test)]
mod tests;

use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Poll;

use axum::Router;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use rondo_protocol::access::is_same_machine;
use rondo_shards::ServerCertificate;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::activity::ConnectionActivity;
use super::open_connections::OpenConnections;
use super::traffic::{Metered, Traffic};
use super::{Arrival, ListenerLimits, NewWork, Turns};
use crate::limits::{
    HTTP_ACCEPT_RETRY_AFTER, HTTP_ACCEPTS_AT_ONCE, HTTP_ANSWER_TAKEN_WITHIN, HTTP_DEPARTED_AT_ONCE, HTTP_STOP_GRACE,
    HTTP_STOP_PROGRESS_BYTES, HTTP2_CANCELLED_MAX, HTTP2_SEND_BYTES,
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

/// The routes, limits and state that all connections of a port share.
struct Port {
    routes: Router,
    limits: ListenerLimits,
    certificate: Arc<ServerCertificate>,
    turns: Arc<Turns>,
    /// Closes when the port shuts down.
    is_open: watch::Receiver<()>,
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
    turns: Arc<Turns>,
    evicted: &AtomicU64,
    closing: impl Future<Output = ()>,
) {
    let (port_is_open, is_open) = watch::channel(());
    let port =
        Arc::new(Port { routes, limits, certificate: Arc::clone(certificate), turns: Arc::clone(&turns), is_open });
    let starting = tokio::spawn(async move { turns.run().await });
    let mut connections = OpenConnections::new(limits);
    tokio::select! {
        () = accept_all(&listeners, &port, &mut connections, evicted) => {}
        () = closing => {}
    }
    drop((listeners, port_is_open));
    connections.close().await;
    starting.abort();
}

/// Accepts connections for ever, a few at a time. While the port is full, new ones wait in the kernel.
async fn accept_all(listeners: &[Listener], port: &Arc<Port>, connections: &mut OpenConnections, evicted: &AtomicU64) {
    loop {
        for _ in 0..HTTP_ACCEPTS_AT_ONCE {
            if connections.is_full() {
                sleep(HTTP_ACCEPT_RETRY_AFTER).await;
            } else {
                port.turns.wait(NewWork::Connection).await;
                match accept_present(listeners, port.limits).await {
                    Ok(stream) => connections.admit(stream.address(), |activity, is_evicted| {
                        serve_one(stream, Arc::clone(port), activity, is_evicted)
                    }),
                    Err(error) => {
                        // The usual cause is a lack of file descriptors, which lasts until a connection closes.
                        tracing::warn!(%error, "cannot accept an HTTP connection; trying again");
                        sleep(HTTP_ACCEPT_RETRY_AFTER).await;
                    }
                }
            }
            evicted.fetch_add(connections.make_space() as u64, Ordering::Relaxed);
        }
        yield_now().await;
    }
}

/// Like [`accept`], but passes over some clients that have left. After an overload they fill the kernel's queue, and
/// serving them one by one would keep the others waiting until those leave too.
async fn accept_present(listeners: &[Listener], limits: ListenerLimits) -> io::Result<Accepted> {
    for _ in 0..HTTP_DEPARTED_AT_ONCE {
        let accepted = accept(listeners).await?;
        if !limits.skips_departed || !accepted.has_departed() {
            return Ok(accepted);
        }
    }
    accept(listeners).await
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
    fn has_departed(&self) -> bool {
        let Accepted::Tcp(stream, _) = self else { return false };
        poll(&mut [PollFd::new(stream, PollFlags::RDHUP)], Some(&Timespec::default())) == Ok(1)
    }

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
    async fn open(self, port: &Port) -> io::Result<(Box<dyn HttpStream>, Arrival)> {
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
            // The runtime learns only from its next poll of the sockets that the client has left.
            if port.limits.skips_departed {
                yield_now().await;
            }
            return Ok((Box::new(stream), arrival));
        }
        port.turns.wait(NewWork::Handshake).await;
        if stream.ready(Interest::READABLE).await?.is_read_closed() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let stream = TlsAcceptor::from(port.certificate.http_config_at(own)).accept(stream).await?;
        // Acknowledge the end of the TLS handshake immediately. A client that uses Nagle's algorithm does not send its
        // request until it gets this ACK.
        let _ = rustix::net::sockopt::set_tcp_quickack(stream.get_ref().0, true);
        Ok((Box::new(stream), arrival))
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
/// `limits.head_within`.
async fn serve_one(
    stream: Accepted,
    port: Arc<Port>,
    activity: Arc<ConnectionActivity>,
    mut is_evicted: oneshot::Receiver<()>,
) {
    let limits = port.limits;
    let opened = tokio::select! {
        opened = timeout(limits.head_within, stream.open(&port)) => opened,
        _ = &mut is_evicted => return,
    };
    let (stream, arrival) = match opened {
        Ok(Ok(opened)) => opened,
        Ok(Err(error)) => return tracing::debug!(%error, "an HTTP connection ended before its first request"),
        Err(_) => return,
    };
    let http = http_of(limits);
    let (routes, hang_up) = (TowerToHyperService::new(port.routes.clone()), HangUp::default());
    let answer = service_fn(|mut request| {
        request.extensions_mut().insert(hang_up.clone());
        request.extensions_mut().insert(arrival);
        let (answer, open) = (routes.call(request), activity.begin());
        async move { answer.await.map(|response| response.map(|body| open.answer(body))) }
    });
    let traffic = Arc::clone(&hang_up.0.traffic);
    let stream = Metered { stream, traffic: Arc::clone(&traffic) };
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), answer));
    let mut seen = 0;
    loop {
        tokio::select! {
            biased;
            () = hang_up.0.closing.notified() => return,
            // A request that has arrived with the eviction is still answered.
            _ = poll_fn(|cx| traffic.poll_turn(connection.as_mut(), cx)) => return,
            _ = &mut is_evicted => break,
            () = sleep(limits.head_within) => {
                let begun = activity.begun();
                if seen == begun && activity.has_answered_all() {
                    break;
                }
                seen = begun;
            }
        }
    }
    // If no request has started, close immediately: a graceful shutdown would wait for the first request's headers.
    if activity.begun() == 0 {
        return;
    }
    connection.as_mut().graceful_shutdown();
    let stalled_at_stop = async {
        let mut is_open = port.is_open.clone();
        while is_open.changed().await.is_ok() {}
        stalled(&activity, &traffic).await;
    };
    tokio::select! {
        _ = poll_fn(|cx| traffic.poll_turn(connection.as_mut(), cx)) => {}
        () = hang_up.0.closing.notified() => {}
        () = stalled_at_stop => {}
    }
}

/// Waits until the connection stalls, that is, until no request is in progress and the client is reading almost
/// nothing.
async fn stalled(activity: &ConnectionActivity, traffic: &Traffic) {
    let is_idle = || activity.has_answered_all();
    loop {
        let (was_idle, written) = (is_idle(), traffic.written());
        sleep(HTTP_STOP_GRACE).await;
        if was_idle && is_idle() && traffic.written() - written < HTTP_STOP_PROGRESS_BYTES {
            return;
        }
    }
}
