//! The HTTP client for admin ports: over TCP, TLS or a Unix socket. Each request uses its own connection.
//!
//! The login comes from the environment (`RONDO_USER`, `RONDO_PASSWORD`, `RONDO_CACERT`). A Unix socket needs none: its
//! file permissions control access.
//!
//! It uses `hyper` directly: `reqwest` connects and sends in one call, but the addresses of the connection decide
//! whether a password may be sent without TLS.

use std::fmt::{self, Display};
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_lite::future;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, header};
use hyper_util::rt::TokioIo;
use rondo_client::Login;
use rondo_client::tls::explain;
use rondo_command_line::login_of_environment;
use rondo_common::exit::{Exit, Failure};
use rondo_protocol::access::is_same_machine;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use crate::limits::{HTTP_ANSWER_BYTES_MAX, HTTP_WITHIN};

/// The address of an admin port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AdminAddress {
    Tcp {
        address: SocketAddr,
        /// The name or IP address that the server's certificate must match.
        host: String,
        /// True if the connection must use TLS.
        needs_tls: bool,
    },
    /// The socket in the data directory of a node. A user who can open it has all rights.
    Socket(PathBuf),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HttpAnswer {
    pub(crate) status: u16,
    pub(crate) body: String,
}

/// Advice for users who lack permission to open the admin socket.
pub(crate) const SOCKET_REMEDY: &str =
    "run the command as the node's system user, or set RONDO_USER and RONDO_PASSWORD";

/// Advice for users whose request needs a login.
const LOGIN_REMEDY: &str = "set RONDO_USER and RONDO_PASSWORD, or on the node's machine pass --admin-port \
    DIR/admin.sock, where DIR is its data directory";

/// Advice for users who lack the CA file that TLS needs.
const CA_FILE: &str = "the CA file that `rondo cluster ca` prints: set RONDO_CACERT to its path";

/// The client name that this program sends, and that nodes show in their client lists.
const NAME: &str = concat!("rondo/", env!("CARGO_PKG_VERSION"));

pub(super) const UNAUTHORIZED: u16 = 401;

impl AdminAddress {
    /// Creates the address of an admin port on TCP. `host` is the server's name or IP address as the user typed it, and
    /// `address` is what it resolved to. If `host` is a name, the server's TLS certificate must match it.
    pub(crate) fn on(host: &str, address: SocketAddr, needs_tls: bool) -> AdminAddress {
        let is_name = host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
        let host = if is_name { host.to_owned() } else { address.ip().to_string() };
        AdminAddress::Tcp { address, host, needs_tls }
    }
}

impl From<SocketAddr> for AdminAddress {
    fn from(address: SocketAddr) -> AdminAddress {
        AdminAddress::Tcp { address, host: address.ip().to_string(), needs_tls: false }
    }
}

impl Display for AdminAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AdminAddress::Tcp { address, .. } => address.fmt(f),
            AdminAddress::Socket(path) => path.display().fmt(f),
        }
    }
}

/// Returns the login configured in environment variables, which are read only once.
pub(crate) fn login() -> Result<Login, Failure> {
    static LOGIN: OnceLock<Result<Login, String>> = OnceLock::new();
    let read = || login_of_environment().map(|login| login.unwrap_or_else(Login::anonymous).client_name(NAME));
    LOGIN.get_or_init(read).clone().map_err(|why| Failure::new(Exit::BadInput, why))
}

/// Sends a GET for `path` to `server`. The timeout [`HTTP_WITHIN`] applies to each step separately, such as connecting
/// and waiting for the response.
pub(crate) fn get(server: &AdminAddress, path: &str) -> Result<HttpAnswer, Failure> {
    let login = login()?;
    let request = request(Method::GET, path, server, &login, None)?;
    exchange(server, &login, request, HTTP_WITHIN)?.map_err(|error| unreachable(server, &error))
}

/// Posts a command to `path`. Without an answer in the time `within`, the outcome is unknown.
pub(super) fn post(server: &AdminAddress, path: &str, params: &Value, within: Duration) -> Result<HttpAnswer, Failure> {
    let login = login()?;
    let request = request(Method::POST, path, server, &login, Some(params))?;
    let unknown =
        |error| format!("{server} received the command but did not respond: {error}; check whether it took effect");
    let answer = exchange(server, &login, request, within)?;
    answer.map_err(|error| Failure::new(Exit::Unknown, unknown(error)))
}

/// Checks that a request to `server` may have a password in its body: the connection uses TLS, or stays on this machine.
pub(crate) fn check_private(server: &AdminAddress) -> Result<(), Failure> {
    let AdminAddress::Tcp { address, .. } = server else { return Ok(()) };
    if login()?.tls().is_some() {
        return Ok(());
    }
    let connected = TcpStream::connect_timeout(address, HTTP_WITHIN).and_then(|stream| stream.local_addr());
    let local = connected.map_err(|error| unreachable(server, &error))?;
    check_password_path(local.ip(), address.ip())
}

fn check_password_path(local: IpAddr, peer: IpAddr) -> Result<(), Failure> {
    if is_same_machine(local, peer) {
        return Ok(());
    }
    let what = format!(
        "passwords are sent to other machines over TLS only: run the command on the machine of {peer}, or give it \
         that cluster's CA file in RONDO_CACERT"
    );
    Err(Failure::new(Exit::Refused, what))
}

/// True if `server` requires a login.
pub(crate) fn needs_login(server: &AdminAddress) -> bool {
    // Probe with a path that does not exist. The server authenticates before it routes, so it returns 401 if it needs a
    // login.
    get(server, "/admin").is_ok_and(|answer| answer.status == UNAUTHORIZED)
}

/// Builds the command failure for a 401 response, which means a wrong or missing login.
pub(crate) fn refused(server: &AdminAddress, HttpAnswer { body, .. }: &HttpAnswer) -> Failure {
    let said = format!("{server}: {}", body.trim());
    let has_user = login().is_ok_and(|login| login.user().is_some());
    Failure::new(Exit::Refused, if has_user { said } else { format!("{said}\n  {LOGIN_REMEDY}") })
}

fn unreachable(server: &AdminAddress, error: &io::Error) -> Failure {
    let hint = match (server, error.kind()) {
        (AdminAddress::Socket(_), io::ErrorKind::PermissionDenied) => SOCKET_REMEDY,
        _ => "is it the --admin address of a running node?",
    };
    Failure::new(Exit::Refused, format!("{server} does not answer: {error}; {hint}"))
}

fn request(
    method: Method,
    path: &str,
    server: &AdminAddress,
    login: &Login,
    json: Option<&Value>,
) -> Result<Request<Full<Bytes>>, Failure> {
    let mut request = Request::builder().method(method).uri(path).header(header::USER_AGENT, NAME);
    request = match server {
        AdminAddress::Tcp { address, .. } => request.header(header::HOST, address.to_string()),
        AdminAddress::Socket(_) => request.header(header::HOST, "localhost"),
    };
    if let (AdminAddress::Tcp { .. }, Some((name, password))) = (server, login.user()) {
        let credentials = STANDARD.encode(format!("{name}:{password}"));
        request = request.header(header::AUTHORIZATION, format!("Basic {credentials}"));
    }
    if json.is_some() {
        request = request.header(header::CONTENT_TYPE, "application/json");
    }
    let body = Full::from(json.map(Value::to_string).unwrap_or_default());
    request
        .body(body)
        .map_err(|error| Failure::new(Exit::BadInput, format!("cannot build the HTTP request for {path:?}: {error}")))
}

/// Connects, sends one request, and waits at most `within` for the response. An outer error means that nothing was
/// sent; an inner error means that the server may have received the request.
fn exchange(
    server: &AdminAddress,
    login: &Login,
    request: Request<Full<Bytes>>,
    within: Duration,
) -> Result<io::Result<HttpAnswer>, Failure> {
    let failed = |error: io::Error| unreachable(server, &error);
    let refused = |error: io::Error| Failure::new(Exit::Refused, format!("{server}: {error}"));
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (address, host) = match server {
            AdminAddress::Socket(path) => {
                let stream = limited(HTTP_WITHIN, tokio::net::UnixStream::connect(path)).await.map_err(failed)?;
                return Ok(limited(within, send(stream, request)).await);
            }
            AdminAddress::Tcp { needs_tls: true, .. } if login.tls().is_none() => {
                return Err(Failure::new(Exit::BadInput, format!("{server}: https needs {CA_FILE}")));
            }
            AdminAddress::Tcp { address, host, .. } => (address, host),
        };
        let stream = limited(HTTP_WITHIN, tokio::net::TcpStream::connect(address)).await.map_err(failed)?;
        let Some(config) = login.tls() else {
            check_plain(login, stream.local_addr().map_err(failed)?, stream.peer_addr().map_err(failed)?)
                .map_err(refused)?;
            return Ok(limited(within, send(stream, request)).await);
        };
        let handshake = TlsConnector::from(config).connect(server_name(host).map_err(refused)?, stream);
        let stream = limited(within, handshake).await.map_err(|error| refused(explained(error)))?;
        Ok(limited(within, send(stream, request)).await)
    })
}

async fn limited<T>(within: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(within, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn send(stream: impl AsyncRead + AsyncWrite + Unpin, request: Request<Full<Bytes>>) -> io::Result<HttpAnswer> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let answer = async {
        let (head, body) = sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
        let body = Limited::new(body, HTTP_ANSWER_BYTES_MAX).collect().await.map_err(io::Error::other)?;
        let body = String::from_utf8(body.to_bytes().into()).map_err(io::Error::other)?;
        Ok(HttpAnswer { status: head.status.as_u16(), body })
    };
    let drive = async {
        // Ignore connection errors here: the `answer` future reports them too.
        drop(connection.await);
        future::pending().await
    };
    future::or(answer, drive).await
}

/// A blocking connection that may be encrypted.
pub(crate) trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Wraps a blocking connection to `host` in TLS if `login` has CA certificates, and otherwise leaves it unencrypted.
/// With TLS, no data is sent before the server's certificate is verified.
pub(crate) fn secure(mut stream: TcpStream, host: &str, login: &Login) -> io::Result<Box<dyn Stream>> {
    let Some(config) = login.tls() else {
        check_plain(login, stream.local_addr()?, stream.peer_addr()?)?;
        return Ok(Box::new(stream));
    };
    let mut tls = ClientConnection::new(config, server_name(host)?).map_err(io::Error::other)?;
    while tls.is_handshaking() {
        tls.complete_io(&mut stream).map_err(explained)?;
    }
    Ok(Box::new(StreamOwned::new(tls, stream)))
}

/// Checks that `login` may be sent without TLS. Fails if it has a password and the connection from `local` to `peer`
/// leaves this machine.
fn check_plain(login: &Login, local: SocketAddr, peer: SocketAddr) -> io::Result<()> {
    if login.may_be_sent(local.ip(), peer.ip()) {
        return Ok(());
    }
    Err(io::Error::other(format!("passwords are sent to other machines over TLS only, which needs {CA_FILE}")))
}

fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.to_owned()).map_err(io::Error::other)
}

/// Adds advice on how to fix a TLS handshake error to its message.
fn explained(error: io::Error) -> io::Error {
    explain(&error).map_or(error, io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::net::UnixListener;

    use super::*;

    fn get_status(server: &AdminAddress, login: &Login) -> Result<io::Result<HttpAnswer>, Failure> {
        exchange(server, login, request(Method::GET, "/status", server, login, None)?, HTTP_WITHIN)
    }

    /// Asks a server on a Unix socket that sends `answer` and closes the connection.
    fn answered_with(answer: &'static str) -> io::Result<HttpAnswer> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("admin.sock");
        let listener = UnixListener::bind(&path).expect("a socket");
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let head: Vec<String> =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            stream.write_all(answer.as_bytes()).expect("an answer");
            head
        });
        let address = AdminAddress::Socket(path);
        let answer = get_status(&address, &Login::anonymous()).expect("it listens");
        assert_eq!(server.join().expect("it ends")[0], "GET /status HTTP/1.1");
        assert_eq!(get_status(&address, &Login::anonymous()).expect_err("it is closed").exit, Exit::Refused);
        answer
    }

    #[test]
    fn an_answer_is_a_status_and_a_body() {
        let answer = answered_with("HTTP/1.0 503 Service Unavailable\r\na: b\r\n\r\nno\r\n\r\n").expect("it is HTTP");
        assert_eq!(answer, HttpAnswer { status: 503, body: "no\r\n\r\n".to_owned() });
        let chunked =
            answered_with("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n");
        assert_eq!(chunked.expect("it is HTTP").body, "{}");
    }

    #[test]
    fn an_answer_that_is_truncated_or_not_http_is_an_error() {
        for answer in ["", "220 smtp ready\r\n", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{}"] {
            let error = answered_with(answer).expect_err(answer);
            assert_ne!(error.kind(), io::ErrorKind::TimedOut, "{answer}");
        }
    }

    #[test]
    fn a_login_is_sent_to_ports_and_not_to_sockets() {
        let headers = |server: &AdminAddress, login: &Login| {
            request(Method::GET, "/", server, login, None).expect("a request").headers().clone()
        };
        let (login, port) = (Login::new("shop", "secret"), SocketAddr::from(([127, 0, 0, 1], 7602)).into());
        assert_eq!(headers(&port, &login)["host"], "127.0.0.1:7602");
        assert_eq!(headers(&port, &login)["authorization"], "Basic c2hvcDpzZWNyZXQ=");
        assert!(!headers(&port, &Login::anonymous()).contains_key("authorization"));
        let sent = headers(&AdminAddress::Socket("/var/lib/rondo/admin.sock".into()), &login);
        assert!(sent["host"] == "localhost" && !sent.contains_key("authorization"), "{sent:?}");
    }

    #[test]
    fn https_without_authorities_is_refused_before_a_connection_is_opened() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let server = AdminAddress::Tcp { address, host: "localhost".to_owned(), needs_tls: true };
        let refused = get_status(&server, &Login::new("shop", "secret")).expect_err("no TLS");
        assert!(refused.exit == Exit::BadInput && refused.message.contains("RONDO_CACERT"), "{refused:?}");
        listener.set_nonblocking(true).expect("a socket");
        assert!(listener.accept().is_err());
    }

    #[test]
    fn a_password_in_a_body_stays_on_its_machine_without_tls() {
        let [own, other] = [[10, 0, 0, 1], [10, 1, 0, 1]].map(IpAddr::from);
        assert!(check_password_path(own, own).is_ok());
        assert!(check_password_path(own, other).is_err_and(|failure| failure.message.contains("over TLS only")));
    }
}
