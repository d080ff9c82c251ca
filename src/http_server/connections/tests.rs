//! Tests of accepting and evicting, with real sockets and TLS. Clients and port share one thread, so the port runs only
//! while a client waits.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::routing::get;
use futures_lite::stream;
use rondo_protocol::cluster::pending_connections::PendingLimits;
use rondo_shards::new_authority;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore};

use super::*;

const CONNECTIONS_MAX: usize = 8;

type Client = Box<dyn HttpStream>;

/// A port whose path `/held` answers, and whose path `/stream` ends its body, once `is_released` is true.
struct TestPort {
    address: SocketAddr,
    tls: Arc<ClientConfig>,
    is_released: watch::Sender<bool>,
    started: watch::Receiver<usize>,
    evicted: Arc<AtomicU64>,
}

impl TestPort {
    async fn start() -> TestPort {
        let authority = new_authority().expect("an authority");
        let certificate = Arc::new(ServerCertificate::new(["localhost".to_owned()]).expect("a certificate"));
        certificate.set_authority(Some(&authority));
        let mut roots = RootCertStore::empty();
        roots.add(authority.certificate.to_vec().into()).expect("it is DER");
        let provider = Arc::clone(certificate.http_config_at(Ipv6Addr::LOCALHOST.into()).crypto_provider());
        let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let tls = Arc::new(tls.expect("it has versions").with_root_certificates(roots).with_no_client_auth());

        let ((is_released, release), (starts, started)) = (watch::channel(false), watch::channel(0));
        let held = move || {
            let (mut release, starts) = (release.clone(), starts.clone());
            async move {
                starts.send_modify(|count| *count += 1);
                release.wait_for(|is_released| *is_released).await.expect("the test is running");
                Ok::<_, Infallible>("done")
            }
        };
        let streamed = held.clone();
        let routes = Router::new()
            .route("/held", get(held))
            .route("/stream", get(move || std::future::ready(Body::from_stream(stream::once_future(streamed())))))
            .route("/quick", get(async || "done"));
        let within = Duration::from_secs(3600);
        let limits = ListenerLimits {
            pending_connections: PendingLimits { room: CONNECTIONS_MAX, stay: within, rate: 2000 },
            evicts_busy: false,
            skips_departed: true,
            head_within: within,
            head_bytes_max: 8192,
            window_bytes: 65_535,
            streams_max: 8,
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("there are ports left");
        let (address, evicted) = (listener.local_addr().expect("it is bound"), Arc::<AtomicU64>::default());
        let (listeners, counter) = (vec![Listener::Tcp(listener)], Arc::clone(&evicted));
        tokio::spawn(async move {
            serve(listeners, routes, limits, &certificate, Arc::default(), &counter, std::future::pending()).await;
        });
        TestPort { address, tls, is_released, started, evicted }
    }

    async fn connect(&self, is_encrypted: bool) -> Client {
        let stream = TcpStream::connect(self.address).await.expect("the port is open");
        if !is_encrypted {
            return Box::new(stream);
        }
        Box::new(TlsConnector::from(Arc::clone(&self.tls)).connect(localhost(), stream).await.expect("it is trusted"))
    }

    /// Opens connections of all kinds, each with a request in progress.
    async fn occupy(&mut self, count: usize) -> Vec<Client> {
        let mut clients = Vec::new();
        for index in 0..count {
            let mut client = self.connect(index % 2 == 0).await;
            ask(&mut client, if index % 4 < 2 { "/held" } else { "/stream" }).await;
            self.started.wait_for(|started| index < *started).await.expect("the port is running");
            clients.push(client);
        }
        clients
    }

    /// Sends `bytes` and the end of the stream before the port runs. Returns the client's socket.
    fn send_and_leave(&self, bytes: &[u8]) -> TcpStream {
        let mut stream = std::net::TcpStream::connect(self.address).expect("the port is open");
        io::Write::write_all(&mut stream, bytes).expect("the kernel takes it");
        stream.shutdown(std::net::Shutdown::Write).expect("it is connected");
        stream.set_nonblocking(true).expect("it is a socket");
        TcpStream::from_std(stream).expect("there is a runtime")
    }
}

fn localhost() -> ServerName<'static> {
    ServerName::try_from("localhost").expect("a name")
}

async fn ask(client: &mut Client, path: &str) {
    client.write_all(format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n").as_bytes()).await.expect("it is open");
    client.flush().await.expect("it is open");
}

async fn await_answer(client: &mut Client) {
    let mut answer = Vec::new();
    while !answer.ends_with(b"done") {
        answer.push(client.read_u8().await.expect("the connection stays open"));
    }
}

#[test]
async fn a_flood_evicts_idle_connections_and_none_with_a_request_in_progress() {
    let mut port = TestPort::start().await;
    let mut busy = port.occupy(CONNECTIONS_MAX + 2).await;
    let mut flood = Vec::new();
    for index in 0..5 * CONNECTIONS_MAX {
        let mut client = port.connect(false).await;
        // Every other one stops in the middle of a TLS handshake.
        client.write_all(&[TLS_HANDSHAKE][..index % 2]).await.expect("it is open");
        flood.push(client);
    }
    let mut last = port.connect(true).await;
    ask(&mut last, "/quick").await;
    await_answer(&mut last).await;
    assert!(4 * CONNECTIONS_MAX as u64 <= port.evicted.load(Ordering::Relaxed));
    assert_eq!(flood[0].read(&mut [0]).await.expect("it is closed in good order"), 0);

    port.is_released.send_replace(true);
    for client in &mut busy {
        await_answer(client).await;
        ask(client, "/quick").await;
        await_answer(client).await;
    }
}

#[test]
async fn a_new_connection_waits_while_twice_the_limit_is_busy() {
    let mut port = TestPort::start().await;
    let mut busy = port.occupy(2 * CONNECTIONS_MAX).await;
    let mut waiting = port.connect(false).await;
    ask(&mut waiting, "/held").await;
    for _ in 0..100 {
        yield_now().await;
    }
    assert_eq!((*port.started.borrow(), port.evicted.load(Ordering::Relaxed)), (busy.len(), 0));
    port.is_released.send_replace(true);
    for client in busy.iter_mut().chain([&mut waiting]) {
        await_answer(client).await;
    }
}

#[test]
async fn a_client_that_has_left_gets_neither_its_request_executed_nor_a_handshake() {
    let port = TestPort::start().await;
    let mut hello = Vec::new();
    ClientConnection::new(Arc::clone(&port.tls), localhost())
        .expect("a client")
        .write_tls(&mut hello)
        .expect("it fits");
    for sent in [b"GET /held HTTP/1.1\r\nhost: localhost\r\n\r\n", &hello[..]] {
        let mut answer = Vec::new();
        // The port resets a connection that it closes unread.
        let _ = port.send_and_leave(sent).read_to_end(&mut answer).await;
        assert_eq!((answer.len(), *port.started.borrow()), (0, 0));
    }
}
