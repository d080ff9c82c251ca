//! A minimal HTTP client for admin ports: over TCP, TLS or a Unix socket. Each request uses its own connection.
//!
//! The login comes from the environment (`RONDO_USER`, `RONDO_PASSWORD`, `RONDO_CACERT`). A Unix socket needs none: its file permissions
//! say who may use it.

use std::fmt::{self, Display};
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_client::Login;
use rondo_client::tls::explain;
use rondo_command_line::login_of_environment;
use serde_json::Value;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use crate::cli::{Exit, Failure};
use crate::limits::{HTTP_ANSWER_BYTES_MAX, HTTP_WITHIN, ORDER_WITHIN};

/// The address of an admin port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AdminAddress {
    Tcp {
        address: SocketAddr,
        /// The name or the IP address that a certificate has to be for.
        host: String,
        /// Plain HTTP is not used.
        needs_tls: bool,
    },
    /// The socket in the data directory of a node. Whoever may open it may do everything.
    Socket(PathBuf),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HttpAnswer {
    pub(crate) status: u16,
    pub(crate) body: String,
}

/// Advice for users who may not open a socket.
pub(crate) const SOCKET_REMEDY: &str = "run it as the node's user, or set RONDO_USER and RONDO_PASSWORD";

/// Advice for users whose request needs a login.
const LOGIN_REMEDY: &str =
    "set RONDO_USER and RONDO_PASSWORD, or on the node's machine: --admin DIR/admin.sock, with its data directory";

/// The file without which the command cannot use TLS.
const CA_FILE: &str = "the file that `rondo cluster ca` prints: set RONDO_CACERT to its path";

/// The name by which nodes list this program.
const NAME: &str = concat!("rondo/", env!("CARGO_PKG_VERSION"));

const UNAUTHORIZED: u16 = 401;

impl AdminAddress {
    /// A port of the machine `host`, a name or an IP address of it.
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

/// The login of the environment, which is read once.
pub(crate) fn login() -> Result<Login, Failure> {
    static LOGIN: OnceLock<Result<Login, String>> = OnceLock::new();
    let read = || login_of_environment().map(|login| login.unwrap_or_else(Login::anonymous).client_name(NAME));
    LOGIN.get_or_init(read).clone().map_err(|why| Failure::new(Exit::BadInput, why))
}

/// Asks `server` for `path`; waits at most [`HTTP_WITHIN`] for each step.
pub(crate) fn get(server: &AdminAddress, path: &str) -> Result<HttpAnswer, Failure> {
    let login = login()?;
    let question = format!("{}\r\n", head("GET", path, server, &login));
    ask(connect(server, &login, HTTP_WITHIN)?, &question).map_err(|error| unreachable(server, &error))
}

/// The JSON that `server` has at `path`.
pub(crate) fn get_json(server: &AdminAddress, path: &str) -> Result<Value, Failure> {
    json_of(server, get(server, path)?)
}

/// The JSON of an answer, or why it has none.
pub(crate) fn json_of(server: &AdminAddress, answer: HttpAnswer) -> Result<Value, Failure> {
    let json = if answer.status == 200 { serde_json::from_str(&answer.body).ok() } else { None };
    json.ok_or_else(|| match answer {
        HttpAnswer { status: UNAUTHORIZED, .. } => refused(server, &answer),
        HttpAnswer { status, body } => {
            Failure::new(Exit::Refused, format!("{server} answers {status}: {}", body.trim()))
        }
    })
}

/// Gives `server` an order at `path`. Without an answer within [`ORDER_WITHIN`] nobody knows whether it is carried out.
pub(crate) fn post(server: &AdminAddress, path: &str, order: &Value) -> Result<HttpAnswer, Failure> {
    let (login, body) = (login()?, order.to_string());
    let head = head("POST", path, server, &login);
    let question = format!("{head}content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let unknown = |error| format!("{server} was told, and has not answered: {error}; look whether it is done");
    let answer = ask(connect(server, &login, ORDER_WITHIN)?, &question);
    answer.map_err(|error| Failure::new(Exit::Unknown, unknown(error)))
}

/// The same: what `server` says of it, or why it has not done that.
pub(crate) fn order(server: &AdminAddress, path: &str, order: &Value) -> Result<Value, Failure> {
    let answer = post(server, path, order)?;
    outcome_of(server, &answer)
}

/// The answer of `server` to an order, or the reason why it has not carried it out.
pub(crate) fn outcome_of(server: &AdminAddress, answer: &HttpAnswer) -> Result<Value, Failure> {
    let said = answer.body.trim();
    match answer.status {
        200 | 202 => Ok(serde_json::from_str(&answer.body).unwrap_or(Value::Null)),
        400 => Err(Failure::new(Exit::BadInput, said)),
        504 => Err(Failure::new(Exit::Unknown, said)),
        UNAUTHORIZED => Err(refused(server, answer)),
        _ => Err(Failure::new(Exit::Refused, said)),
    }
}

/// True if `server` lets nobody in without a login.
pub(crate) fn needs_login(server: &AdminAddress) -> bool {
    // There is nothing at this path. A login is checked before that.
    get(server, "/admin").is_ok_and(|answer| answer.status == UNAUTHORIZED)
}

/// The refusal of a login, or of a request without one.
fn refused(server: &AdminAddress, HttpAnswer { body, .. }: &HttpAnswer) -> Failure {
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

/// The head of a request, without the empty line at its end. HTTP/1.0: the answer ends with the connection, and is never cut into chunks.
fn head(method: &str, path: &str, server: &AdminAddress, login: &Login) -> String {
    let host = match server {
        AdminAddress::Tcp { address, .. } => address.to_string(),
        AdminAddress::Socket(_) => "localhost".to_owned(),
    };
    let user = login.user().filter(|_| matches!(server, AdminAddress::Tcp { .. }));
    let authorization = user.map(|(name, password)| {
        let credentials = STANDARD.encode(format!("{name}:{password}"));
        format!("authorization: Basic {credentials}\r\n")
    });
    let authorization = authorization.unwrap_or_default();
    format!("{method} {path} HTTP/1.0\r\nhost: {host}\r\nuser-agent: {NAME}\r\n{authorization}")
}

/// A connection that may be encrypted.
pub(crate) trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Opens a connection on which each answer may take `within`.
fn connect(server: &AdminAddress, login: &Login, within: Duration) -> Result<Box<dyn Stream>, Failure> {
    let failed = |error: io::Error| unreachable(server, &error);
    let (address, host, needs_tls) = match server {
        AdminAddress::Tcp { address, host, needs_tls } => (address, host, *needs_tls),
        AdminAddress::Socket(path) => {
            let stream = UnixStream::connect(path).map_err(failed)?;
            stream.set_read_timeout(Some(within)).map_err(failed)?;
            stream.set_write_timeout(Some(HTTP_WITHIN)).map_err(failed)?;
            return Ok(Box::new(stream));
        }
    };
    if needs_tls && login.tls().is_none() {
        return Err(Failure::new(Exit::BadInput, format!("{server}: https needs {CA_FILE}")));
    }
    let stream = TcpStream::connect_timeout(address, HTTP_WITHIN).map_err(failed)?;
    stream.set_read_timeout(Some(within)).map_err(failed)?;
    stream.set_write_timeout(Some(HTTP_WITHIN)).map_err(failed)?;
    secure(stream, host, login).map_err(|error| Failure::new(Exit::Refused, format!("{server}: {error}")))
}

/// Makes a connection to `host` fit for `login`: with TLS if it has authorities. Nothing is sent before the server has shown its
/// certificate.
pub(crate) fn secure(mut stream: TcpStream, host: &str, login: &Login) -> io::Result<Box<dyn Stream>> {
    let Some(config) = login.tls() else {
        return match login.may_be_sent(stream.local_addr()?.ip(), stream.peer_addr()?.ip()) {
            true => Ok(Box::new(stream)),
            false => {
                Err(io::Error::other(format!("passwords go to other machines over TLS only, which needs {CA_FILE}")))
            }
        };
    };
    let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut tls = ClientConnection::new(config, host).map_err(io::Error::other)?;
    while tls.is_handshaking() {
        tls.complete_io(&mut stream).map_err(|error| explain(&error).map_or(error, io::Error::other))?;
    }
    Ok(Box::new(StreamOwned::new(tls, stream)))
}

fn ask(mut stream: Box<dyn Stream>, question: &str) -> io::Result<HttpAnswer> {
    stream.write_all(question.as_bytes())?;
    stream.flush()?;
    let mut answer = String::new();
    stream.take(HTTP_ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
    parse(&answer).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the answer is not HTTP"))
}

fn parse(answer: &str) -> Option<HttpAnswer> {
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let mut words = head.strip_prefix("HTTP/1.")?.split_whitespace();
    let status = words.nth(1)?.parse().ok()?;
    Some(HttpAnswer { status, body: body.to_owned() })
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn an_answer_is_a_status_and_a_body() {
        let answer = parse("HTTP/1.0 503 Service Unavailable\r\na: b\r\n\r\nno\r\n\r\n").expect("is HTTP");
        assert_eq!(answer, HttpAnswer { status: 503, body: "no\r\n\r\n".to_owned() });
        assert_eq!(parse("220 smtp ready"), None);
    }

    #[test]
    fn a_login_is_sent_to_ports_and_not_to_sockets() {
        let login = Login::new("shop", "secret");
        let port = SocketAddr::from(([127, 0, 0, 1], 7602)).into();
        let sent = head("GET", "/status", &port, &login);
        assert!(sent.starts_with("GET /status HTTP/1.0\r\nhost: 127.0.0.1:7602\r\n"), "{sent}");
        assert!(sent.ends_with("\r\nauthorization: Basic c2hvcDpzZWNyZXQ=\r\n"), "{sent}");
        assert!(!head("GET", "/status", &port, &Login::anonymous()).contains("authorization"));
        let socket = AdminAddress::Socket("/var/lib/rondo/admin.sock".into());
        let sent = head("GET", "/", &socket, &login);
        assert!(sent.contains("\r\nhost: localhost\r\n") && !sent.contains("authorization"), "{sent}");
    }

    #[test]
    fn a_node_is_asked_over_its_socket() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("admin.sock");
        let listener = UnixListener::bind(&path).expect("a socket");
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let mut head = [0; 16];
            stream.read_exact(&mut head).expect("a request");
            stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n{\"name\": \"n1\"}").expect("an answer");
            head
        });
        let answer = ask(
            connect(&AdminAddress::Socket(path.clone()), &Login::anonymous(), HTTP_WITHIN).expect("it listens"),
            "GET /status HTTP",
        );
        assert_eq!(answer.expect("an answer").body, "{\"name\": \"n1\"}");
        assert_eq!(&server.join().expect("it ends"), b"GET /status HTTP");
        let gone =
            connect(&AdminAddress::Socket(path), &Login::anonymous(), HTTP_WITHIN).err().expect("nobody listens");
        assert_eq!(gone.exit, Exit::Refused);
    }

    #[test]
    fn https_without_authorities_is_refused_before_a_connection_is_opened() {
        let address = SocketAddr::from(([127, 0, 0, 1], 7602));
        let server = AdminAddress::Tcp { address, host: "localhost".to_owned(), needs_tls: true };
        let refused = connect(&server, &Login::new("shop", "secret"), HTTP_WITHIN).err().expect("no TLS");
        assert!(refused.exit == Exit::BadInput && refused.message.contains("RONDO_CACERT"), "{refused:?}");
    }
}
