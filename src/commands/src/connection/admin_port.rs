//! Finds the admin port for a command: either from `--admin`, or by asking the node at `--addr`.
//!
//! A node reports its admin port during the client handshake (`HELLO`, protocol version 2). It does not if it speaks an
//! older protocol, is not serving clients yet, or requires a login. The command then guesses the port by adding the
//! default offset to the client port.
//!
//! If the user names no node, the command uses the node on this machine. If that node's admin port is not found or
//! requires a login, the command falls back to the Unix admin socket. It looks for the socket at the path that the
//! rondo package uses.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;

use rondo_client::Login;
use rondo_client::session::{Session, SessionError};
use rondo_command_line::look_up;
use rondo_common::admin_api::Route;
use rondo_common::admin_api::status::STATUS;
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_protocol::now::Instant;
use rondo_protocol::wire::{AdminPort, ErrorCode};
use serde::de::DeserializeOwned;

use super::admin_client::{Answered, call};
use super::http_client::{self, AdminAddress, SOCKET_REMEDY};
use super::target::node_addresses;
use crate::arguments::parse_address;
use crate::limits::{ADMIN_PORT, CLIENT_PORT, GREETING_WITHIN};

/// The path of the admin socket of a node that was installed from a package.
const INSTALLED_SOCKET: &str = "/var/lib/rondo/admin.sock";

/// The flags that select the admin port of a node.
#[derive(clap::Args, Debug)]
pub(crate) struct AdminArguments {
    /// The admin port of the node: HOST:PORT, a URL or the path of its socket [env: RONDO_ADMIN] [default: as reported
    /// by the node at --addr]
    #[arg(long, visible_alias = "admin-port", value_name = "ADDR", value_parser = parse_address)]
    admin: Option<AdminAddress>,
    /// The client address of the node, HOST:PORT; if several are given, the first that answers is used [env:
    /// RONDO_ADDR] [default: 127.0.0.1:7600]
    #[arg(long, value_name = "ADDR,…", value_delimiter = ',')]
    addr: Vec<String>,
}

/// The flags of commands that ask a node and print its answer.
#[derive(clap::Args, Debug)]
pub(crate) struct AdminTarget {
    #[command(flatten)]
    pub(crate) admin: AdminArguments,
    /// Print one JSON object instead of text
    #[arg(long)]
    pub(crate) json: bool,
}

/// A command, and the node to send it to.
#[derive(clap::Args, Debug)]
pub(crate) struct NodeParams<T: clap::Args> {
    #[command(flatten)]
    pub(crate) params: T,
    #[command(flatten)]
    pub(crate) target: AdminTarget,
}

impl AdminTarget {
    /// Sends a request to the node, and returns its answer.
    pub(crate) fn call<Q, A: DeserializeOwned>(&self, route: &Route<Q, A>, request: Q) -> Result<Answered<A>, Failure> {
        call(&self.admin.find()?, route, request)
    }

    /// Sends a request to the node, and prints its answer: the JSON with `--json`, and otherwise the output of `text`.
    pub(crate) fn send_command<Q, A: DeserializeOwned>(
        &self,
        route: &Route<Q, A>,
        request: Q,
        text: impl FnOnce(&mut dyn Write, &A) -> io::Result<()>,
    ) -> Outcome {
        self.call(route, request)?.show(self.json, text)
    }
}

impl AdminArguments {
    pub(crate) fn find(&self) -> Result<AdminAddress, Failure> {
        find(self.admin.as_ref(), &self.addr)
    }
}

/// Returns the admin port given by `--admin`, or else that of the first node in `--addr` that has one.
pub(crate) fn find(admin: Option<&AdminAddress>, addr: &[String]) -> Result<AdminAddress, Failure> {
    match Given::of(admin.map_or(&[], core::slice::from_ref), addr)? {
        Given::Admin(mut ports) => Ok(ports.swap_remove(0)),
        Given::Nodes(nodes) => follow(&nodes),
        Given::Nothing => find_here(),
    }
}

/// Looks up the admin port of each node given by `--admin` or `--addr`. The returned list is never empty.
pub(crate) fn find_all(admin: &[AdminAddress], addr: &[String]) -> Result<Vec<Result<AdminAddress, Failure>>, Failure> {
    Ok(match Given::of(admin, addr)? {
        Given::Admin(ports) => ports.into_iter().map(Ok).collect(),
        Given::Nodes(nodes) => nodes.iter().map(|node| follow(core::slice::from_ref(node))).collect(),
        Given::Nothing => vec![find_here()],
    })
}

/// The admin port of the node on this machine.
fn find_here() -> Result<AdminAddress, Failure> {
    let port = follow(&node_addresses(&[])?);
    if http_client::login()?.user().is_some() {
        return port;
    }
    prefer_socket(port, http_client::needs_login, Path::new(INSTALLED_SOCKET))
}

/// Falls back to the Unix admin socket of the locally installed node. `failure` is the error from connecting to the
/// default client port. It is returned if no installed node is running.
pub(crate) fn socket_instead(failure: Failure) -> Result<AdminAddress, Failure> {
    prefer_socket(Err(failure), |_| true, Path::new(INSTALLED_SOCKET))
}

/// Asks the locally installed node for its client address, over its admin socket. Returns `None` if that fails, for
/// example because this user cannot open the socket.
pub(super) fn installed_client_address() -> Option<String> {
    client_address_at(Path::new(INSTALLED_SOCKET))
}

fn client_address_at(socket: &Path) -> Option<String> {
    Some(call(&AdminAddress::Socket(socket.to_owned()), &STATUS, ()).ok()?.value.advertised)
}

/// Chooses between the admin port and the admin socket of the locally installed node. Prefers `port`, and falls back to
/// the socket if the port was not found or requires a login. Never call this for a node that the user named, because
/// the socket may belong to a different node.
fn prefer_socket(
    port: Result<AdminAddress, Failure>,
    needs_login: impl FnOnce(&AdminAddress) -> bool,
    socket: &Path,
) -> Result<AdminAddress, Failure> {
    let is_there = match UnixStream::connect(socket) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        // No installed node is listening on the socket, so there is nothing to fall back to.
        Err(_) => return port,
    };
    let reason = match &port {
        Ok(port) if !needs_login(port) => return Ok(port.clone()),
        Ok(port) => format!("{port} requires a login"),
        Err(failure) => failure.message.clone(),
    };
    let refused = |error| format!("{reason}\n  {}: {error}; {SOCKET_REMEDY}", socket.display());
    match is_there {
        Ok(()) => Ok(AdminAddress::Socket(socket.to_owned())),
        Err(error) => Err(Failure::new(Exit::Refused, refused(error))),
    }
}

/// The target nodes that the user specified in flags or environment variables: admin addresses, client addresses, or
/// none. The lists are never empty.
enum Given {
    Admin(Vec<AdminAddress>),
    Nodes(Vec<String>),
    Nothing,
}

impl Given {
    /// Determines the target nodes. Flags take precedence over environment variables, and an admin port over a client
    /// address.
    fn of(admin: &[AdminAddress], addr: &[String]) -> Result<Given, Failure> {
        if !admin.is_empty() {
            return Ok(Given::Admin(admin.to_vec()));
        }
        if !addr.is_empty() {
            return node_addresses(addr).map(Given::Nodes);
        }
        if let Some(typed) = variable("RONDO_ADMIN") {
            let shown = rondo_command_line::without_login(&typed);
            let wrong = |reason| Failure::new(Exit::BadInput, format!("RONDO_ADMIN is {shown:?}: {reason}"));
            return typed.split(',').map(parse_address).collect::<Result<_, _>>().map(Given::Admin).map_err(wrong);
        }
        let Some(typed) = variable("RONDO_ADDR") else { return Ok(Given::Nothing) };
        node_addresses(&typed.split(',').map(str::to_owned).collect::<Vec<_>>()).map(Given::Nodes)
    }
}

/// The value of an environment variable, unless it is unset or blank.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

/// Asks the nodes at the client addresses `nodes` for their admin port, and returns the first one reported. If none
/// reports one, guesses the admin port by adding the default offset to each client port.
fn follow(nodes: &[String]) -> Result<AdminAddress, Failure> {
    let (login, mut silent, mut reasons) = (http_client::login()?, Vec::new(), Vec::new());
    for node in nodes {
        match greet(node, &login) {
            Ok(Some(Ok(admin))) => return Ok(AdminAddress::on(parts_of(node).0, admin, false)),
            Ok(Some(Err(reason))) => reasons.push(format!("{node}: {reason}")),
            Ok(None) => silent.push((node, "the node does not report its admin port".to_owned())),
            Err(error) => silent.push((node, error.to_string())),
        }
    }
    for (node, reason) in silent {
        let (host, port) = parts_of(node);
        let next = port.parse().unwrap_or(CLIENT_PORT).saturating_add(ADMIN_PORT - CLIENT_PORT);
        match connect(&format!("{host}:{next}")).and_then(|stream| stream.peer_addr()) {
            Ok(admin) => return Ok(AdminAddress::on(host, admin, false)),
            Err(error) => reasons.push(format!("{node}: {reason}; also tried the default admin port {next}: {error}")),
        }
    }
    let remedy = "is the node running? Set its client address with --addr, or its admin address with --admin-port";
    Err(Failure::new(Exit::Refused, format!("found no admin port: {remedy}\n  {}", reasons.join("\n  "))))
}

/// The host and the port of HOST:PORT.
pub(crate) fn parts_of(node: &str) -> (&str, &str) {
    node.rsplit_once(':').unwrap_or((node, ""))
}

/// Converts a node's reported admin port into an address that this program can connect to. `own` and `peer` are the
/// local and remote addresses of the client connection to the node.
///
/// Returns `Some(Err(reason))` if the admin port is reachable only from the node's machine. Returns `None` if the
/// connection goes through port forwarding, because the reported address may then belong to a different node.
fn reachable(
    AdminPort { address, client_port }: &AdminPort,
    own: SocketAddr,
    peer: SocketAddr,
) -> Option<Result<SocketAddr, String>> {
    let admin: SocketAddr = address.parse().ok()?;
    // Different port numbers indicate port forwarding. From here, the reported admin address may then belong to a
    // different node.
    if peer.port() != *client_port {
        return None;
    }
    // The node is on this machine if both ends of the connection have the same IP address, or both are loopback
    // addresses.
    let is_here = own.ip() == peer.ip() || own.ip().is_loopback() && peer.ip().is_loopback();
    Some(match admin.ip() {
        ip if ip.is_unspecified() => Ok(SocketAddr::new(peer.ip(), admin.port())),
        ip if ip.is_loopback() && !is_here => Err(format!(
            "its admin port {admin} is only reachable from its own machine: run the command there, or set \
             `admin-listen`"
        )),
        _ => Ok(admin),
    })
}

/// Learns a node's admin port by performing the client handshake. Returns the admin port's address, or the reason why
/// it cannot be reached from this machine; see [`reachable`].
fn greet(node: &str, login: &Login) -> io::Result<Option<Result<SocketAddr, String>>> {
    let stream = connect(node)?;
    stream.set_read_timeout(Some(GREETING_WITHIN))?;
    stream.set_write_timeout(Some(GREETING_WITHIN))?;
    let (own, peer) = (stream.local_addr()?, stream.peer_addr()?);
    let mut stream = http_client::secure(stream, parts_of(node).0.trim_matches(['[', ']']), login)?;
    let mut hello = Vec::new();
    let name = concat!("rondo/", env!("CARGO_PKG_VERSION"));
    let mut session: Session<()> = Session::open_as(login, 1, None, name, &mut hello);
    stream.write_all(&hello)?;
    stream.flush()?;
    let mut piece = [0; 16 * 1024];
    while session.welcome().is_none() {
        match stream.read(&mut piece)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => session.receive(&piece[..read]),
        }
        session.next_completed(Instant::default()).map_err(io::Error::other)?;
    }
    Ok(session.admin_port().and_then(|admin| reachable(admin, own, peer)))
}

/// True if the node refuses clients without a login.
pub(crate) fn needs_login(node: &str) -> bool {
    let is_login = |error: &io::Error| {
        let reason = error.get_ref().and_then(|reason| reason.downcast_ref::<SessionError>());
        matches!(reason, Some(SessionError::Rejected { code: ErrorCode::Authentication, .. }))
    };
    greet(node, &Login::anonymous()).is_err_and(|error| is_login(&error))
}

/// Connects to the first resolved address that accepts the connection.
pub(crate) fn connect(address: &str) -> io::Result<TcpStream> {
    let mut last = io::ErrorKind::AddrNotAvailable.into();
    for address in look_up(address)? {
        match TcpStream::connect_timeout(&address, GREETING_WITHIN) {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::unix::net::UnixListener;

    use rondo_protocol::wire::ErrorReply;

    use super::*;

    /// The result for a client at `own` that has reached a node at `peer`, whose admin port is `admin`.
    fn reach(own: &str, peer: &str, admin: &str) -> Option<Result<SocketAddr, String>> {
        let address = |text: &str| text.parse().expect("an address");
        reachable(&AdminPort { address: admin.into(), client_port: 7600 }, address(own), address(peer))
    }

    #[test]
    fn the_admin_port_that_a_node_tells_is_reached_as_the_node_was() {
        let found = |own, peer, admin| reach(own, peer, admin).and_then(Result::ok).map(|found| found.to_string());
        let here = "127.0.0.1:50000";
        assert_eq!(found(here, "127.0.0.1:7600", "127.0.0.1:9999").as_deref(), Some("127.0.0.1:9999"));
        assert_eq!(found(here, "127.0.0.1:7600", "0.0.0.0:7602").as_deref(), Some("127.0.0.1:7602"));
        assert_eq!(found("10.0.0.9:50000", "10.0.0.1:7600", "0.0.0.0:7602").as_deref(), Some("10.0.0.1:7602"));
        // The client is on the node's machine, and uses its network address.
        assert_eq!(found("10.0.0.1:50000", "10.0.0.1:7600", "127.0.0.1:7602").as_deref(), Some("127.0.0.1:7602"));
    }

    #[test]
    fn an_admin_port_that_would_be_another_nodes_is_not_taken() {
        let remote = reach("10.0.0.9:50000", "10.0.0.1:7600", "127.0.0.1:7602").expect("it was told");
        assert!(remote.expect_err("that is this machine's").contains("admin-listen"));
        assert_eq!(reach("127.0.0.1:50000", "127.0.0.1:7610", "0.0.0.0:7602"), None, "behind a port mapping");
    }

    /// Starts a fake node that replies with `answer`. It has a client listener, and an admin listener at the default
    /// offset.
    fn start_node(answer: impl Fn() -> Vec<u8> + Send + 'static) -> (String, SocketAddr, TcpListener) {
        let (clients, admin) = (0..100)
            .find_map(|_| {
                let clients = TcpListener::bind("127.0.0.1:0").expect("a port");
                let port = clients.local_addr().expect("bound").port();
                let admin = TcpListener::bind(("127.0.0.1", port.checked_add(ADMIN_PORT - CLIENT_PORT)?)).ok()?;
                Some((clients, admin))
            })
            .expect("two free ports");
        let (node, beside) = (clients.local_addr().expect("bound"), admin.local_addr().expect("bound"));
        std::thread::spawn(move || {
            for stream in clients.incoming().take(2) {
                let mut stream = stream.expect("a connection");
                let _ = stream.read(&mut [0; 1024]);
                stream.write_all(&answer()).expect("an answer");
            }
        });
        (node.to_string(), beside, admin)
    }

    #[test]
    fn a_node_that_wants_a_login_is_found_at_the_usual_port() {
        let refusal = || {
            let mut out = Vec::new();
            let message = "log in".to_owned();
            ErrorReply { code: ErrorCode::Authentication, ends_connection: true, message }.encode(0, &mut out);
            out
        };
        let (node, beside, _admin) = start_node(refusal);
        assert_eq!(follow(core::slice::from_ref(&node)), Ok(AdminAddress::from(beside)));
        assert!(needs_login(&node));
    }

    #[test]
    fn the_socket_names_the_address_for_clients() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("admin.sock");
        assert_eq!(client_address_at(&path), None);
        let listener = UnixListener::bind(&path).expect("a socket");
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a connection");
            let mut status: serde_json::Value = rondo_common::admin_api::samples::released_answer("GET /status");
            status["advertised"] = "10.0.0.1:7600".into();
            let (_, body) = (stream.read(&mut [0; 1024]), status.to_string());
            write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).expect("an answer");
        });
        assert_eq!(client_address_at(&path).as_deref(), Some("10.0.0.1:7600"));
    }

    #[test]
    fn the_socket_is_used_where_the_port_wants_a_login_or_is_silent() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("admin.sock");
        let port = AdminAddress::from(SocketAddr::from(([127, 0, 0, 1], 7602)));
        let silent = Failure::new(Exit::Refused, "found no admin port");
        let find = |port: Result<AdminAddress, Failure>, needs_login| prefer_socket(port, |_| needs_login, &path);
        assert_eq!(find(Ok(port.clone()), true), Ok(port.clone()), "there is no socket");
        assert_eq!(find(Err(silent.clone()), true), Err(silent.clone()));
        let listener = UnixListener::bind(&path).expect("a socket");
        let socket = AdminAddress::Socket(path.clone());
        assert_eq!(find(Ok(port.clone()), false), Ok(port.clone()));
        assert_eq!(find(Ok(port.clone()), true), Ok(socket.clone()));
        assert_eq!(find(Err(silent.clone()), true), Ok(socket));
        drop(listener);
        assert_eq!(find(Err(silent.clone()), true), Err(silent), "a node that has ended leaves its socket behind");
    }
}
