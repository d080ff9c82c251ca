//! Common flags of commands that talk to a cluster: nodes, timeout, keyspace and quorum.

use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::{Error, Level, Login, Options, QuorumKind};
use rondo_command_line::{LOGIN_REMEDY, host_and_port, login_of_environment, without_login};
use rondo_common::exit::{Exit, Failure};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use super::admin_port::installed_client_address;
use crate::arguments::parse_duration;
use crate::limits::CLIENT_PORT;
use crate::output::refusal::explain;

/// The flags of every command that talks to a cluster.
#[derive(clap::Args, Debug, Clone)]
pub(crate) struct Target {
    /// Seed nodes, as HOST or HOST:PORT; the first that answers supplies the addresses of the other nodes
    #[arg(long, value_name = "ADDR,…", env = "RONDO_ADDR", value_delimiter = ',', default_value = "127.0.0.1:7600")]
    pub(crate) addr: Vec<String>,
    /// Timeout including all retries, such as 500ms, 2s or 1m (at most 60 s)
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "5s")]
    pub(crate) timeout: Duration,
    /// Print one JSON object instead of text
    #[arg(long)]
    pub(crate) json: bool,
}

/// The flags shared by all commands that read or write keys.
#[derive(clap::Args, Debug)]
pub(crate) struct Request {
    /// The keyspace
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(crate) keyspace: String,
    /// Strict quorum: only the key's replicas count [default: the keyspace's]
    #[arg(long, conflicts_with = "sloppy")]
    strict: bool,
    /// Sloppy quorum: other nodes count in place of unreachable replicas [default: the keyspace's]
    #[arg(long)]
    sloppy: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

/// The flag for the consistency level of writes (W).
#[derive(clap::Args, Debug)]
pub(crate) struct WriteLevel {
    /// Durable copies to wait for: one, quorum, all or a number [default: the keyspace's]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) w: Option<Level>,
}

/// The flag for the consistency level of reads (R).
#[derive(clap::Args, Debug)]
pub(crate) struct ReadLevel {
    /// Replica replies to wait for: one, quorum, all or a number [default: the keyspace's]
    #[arg(long, value_name = "LEVEL")]
    pub(crate) r: Option<Level>,
}

impl Target {
    /// Connects to the first address that answers. If no address was given and the default is unreachable, tries the
    /// address of the node installed on this machine.
    pub(crate) fn connect(&self) -> Result<Client, Failure> {
        let login = login_of_environment().map_err(|reason| Failure::new(Exit::BadInput, reason))?;
        self.connect_as(login.unwrap_or_else(Login::anonymous))
    }

    pub(crate) fn connect_as(&self, login: Login) -> Result<Client, Failure> {
        let is_anonymous = login.user().is_none();
        let addresses = node_addresses(&self.addr)?;
        let is_named = addresses != node_addresses(&[])?;
        let connected = Client::connect_as(login.clone(), &addresses).or_else(|error| {
            let is_elsewhere = !is_named && matches!(error, Error::Unreachable { .. });
            let installed = is_elsewhere.then(installed_client_address).flatten();
            Client::connect_as(login, &[installed.ok_or(error)?])
        });
        connected.map_err(|error| {
            let Failure { exit, message } = Failure::of_read(&error);
            let remedy = match &error {
                Error::Rejected { .. } if is_anonymous => LOGIN_REMEDY,
                // Add no advice, because this error's message already says how to fix it.
                Error::Rejected { .. } => return Failure { exit, message },
                // The reply was not a valid handshake (welcome) frame. This happens when the address is an HTTP port.
                Error::Unreachable { reason, .. } if reason.contains("welcome") => {
                    "check that this is the client port (7600 by default), not an HTTP port"
                }
                _ => {
                    "is the node running? Set its address with --addr; `rondo dev` starts a cluster to try \
                    things out"
                }
            };
            Failure::new(exit, format!("{message}\n  {remedy}"))
        })
    }
}

impl Request {
    /// Builds the client options for a request at the consistency level `level`.
    pub(crate) fn options(&self, level: Option<Level>) -> Options {
        let quorum = match (self.strict, self.sloppy) {
            (true, _) => QuorumKind::Strict,
            (false, true) => QuorumKind::Sloppy,
            (false, false) => QuorumKind::Default,
        };
        Options::new()
            .keyspace(&self.keyspace)
            .quorum(quorum)
            .level(level.unwrap_or_default())
            .timeout(self.target.timeout)
    }

    /// If the cluster refused the request's keyspace or consistency level, replaces the message of `failure` with one
    /// that lists the valid choices. Otherwise returns `failure` unchanged.
    pub(crate) fn explain(&self, client: &Client, level: Option<Level>, error: &Error, failure: Failure) -> Failure {
        match explain(error, &client.routing(), self.keyspace.as_bytes(), level) {
            Some(words) => Failure { message: format!("refused: {words}"), ..failure },
            None => failure,
        }
    }

    /// True if the keyspace of the request has the policy `register`.
    pub(crate) fn has_registers(&self, client: &Client) -> bool {
        client.routing().keyspaces().iter().any(|known| known.name == self.keyspace && is_of_registers(known))
    }

    /// Fails if the keyspace does not have the policy `register`, and suggests keyspaces that do.
    pub(crate) fn want_registers(&self, client: &Client) -> Result<(), Failure> {
        let routing = client.routing();
        if !routing.keyspaces().iter().any(|known| known.name == self.keyspace && !is_of_registers(known)) {
            return Ok(());
        }
        let names = routing.keyspaces().iter().filter(|known| is_of_registers(known)).map(|known| known.name.as_str());
        let remedy = match names.collect::<Vec<_>>().as_slice() {
            [] => "create one with `rondo keyspace create NAME --policy register`".to_owned(),
            names => format!("use --keyspace {}", names.join(" or ")),
        };
        let what = "does not have the `register` policy, which conditional writes and `add` need";
        Err(Failure::new(Exit::Refused, format!("the keyspace {:?} {what}: {remedy}", self.keyspace)))
    }
}

/// Completes the given addresses to HOST:PORT. Defaults to the standard client port on this machine.
pub(crate) fn node_addresses(typed: &[String]) -> Result<Vec<String>, Failure> {
    let named = typed.iter().filter(|typed| !typed.trim().is_empty());
    let complete = |typed: &String| {
        let shown = without_login(typed);
        let wrong = |reason| Failure::new(Exit::BadInput, format!("{shown:?} is not a valid node address: {reason}"));
        host_and_port(typed, CLIENT_PORT).map_err(wrong)
    };
    let addresses: Vec<String> = named.map(complete).collect::<Result<_, _>>()?;
    Ok(if addresses.is_empty() { vec![format!("127.0.0.1:{CLIENT_PORT}")] } else { addresses })
}

fn is_of_registers(keyspace: &Keyspace) -> bool {
    keyspace.policy == ConflictPolicy::Register
}
