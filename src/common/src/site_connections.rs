//! Connections to the client ports of another cluster. Each carries one `STANDBY` request at a time, and is reused.
//!
//! Only silence fails a request. A page may take any time on a slow link, as long as its bytes keep arriving.
//!
//! An address may lead to any node. So a pull uses a connection whose greeting has named the pull's node, and `search`
//! finds one.

mod connection;
mod search;
mod standing;
mod trust;

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use rondo_client::Login;
use rondo_protocol::access::Access;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::standby::limits::PULL_WITHIN;
use rondo_protocol::standby::{DescribeQuery, SiteDescription, StandbyReply, StandbyRequest};
use rondo_protocol::topology::site::LinkLogin;
use rondo_protocol::wire::Opcode;
use rondo_protocol::wire::hello::HelloLogin;
use rondo_shards::decode_standby_reply;

use crate::limits::{LINK_IDLE_MAX, LINK_SPARE_CONNECTIONS_MAX};
use crate::pem::pem_of_all;
use connection::{SiteConnection, is_answer, text_of};
use search::{AddressBook, DialCount, SiteNode};
pub use standing::ask_site;
use trust::SiteTrust;
pub use trust::cluster_authorities_in;

#[derive(Debug)]
pub struct SiteConnections {
    trust: SiteTrust,
    idle: Mutex<HashMap<Destination, Vec<SiteConnection>>>,
    addresses: Mutex<AddressBook>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Destination {
    /// Any node that answers at this address.
    Address(Arc<str>),
    Shard(SiteNode, ShardIndex),
}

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
    login.trust_pem(pem).map_err(|error| error.to_string())
}

impl SiteConnections {
    fn new(trust: SiteTrust) -> SiteConnections {
        SiteConnections { trust, idle: Mutex::default(), addresses: Mutex::default() }
    }

    /// The connections of a link. Both of its clusters trust the authorities of `access`.
    pub fn of_link(login: &LinkLogin, access: &Access) -> Result<SiteConnections, String> {
        SiteTrust::of_cluster(link_login(login, "")?, &pem_of_all(access)).map(SiteConnections::new)
    }

    /// Connections to a cluster whose own authorities are among `pem`. They use TLS if `login` does.
    pub fn of_cluster(login: Login, pem: &str) -> Result<SiteConnections, String> {
        SiteTrust::of_cluster(login, pem).map(SiteConnections::new)
    }

    /// Further connections with the same login and authorities.
    #[must_use]
    pub fn with_same_trust(&self) -> SiteConnections {
        SiteConnections::new(self.trust.clone())
    }

    /// Connections to the cluster at `addresses`, for an operator who has its CA file `pem`. That is the file of the
    /// cluster's authority, or that of the nodes' `tls-cert`. It only verifies the first description. The connections
    /// then trust the authorities that this names, as those of a link do.
    pub async fn introduced_by(login: &LinkLogin, pem: &str, addresses: &[String]) -> Result<SiteConnections, String> {
        let mut failures = Vec::new();
        for trust in SiteTrust::of_file(link_login(login, pem)?, pem)? {
            match SiteConnections::new(trust).describe(addresses, DescribeQuery::default()).await {
                Ok((SiteDescription { topology: Some(topology), .. }, _)) => {
                    return SiteConnections::of_link(login, &topology.access);
                }
                Ok((_, address)) => failures.push(format!("{address} has not described its cluster")),
                Err(failure) => failures.push(failure),
            }
        }
        failures.dedup();
        Err(failures.join("; "))
    }

    /// Asks the first member at `addresses` that answers, and returns that address too.
    pub async fn describe(
        &self,
        addresses: &[String],
        query: DescribeQuery,
    ) -> Result<(SiteDescription, Arc<str>), String> {
        let (request, mut failures) = (StandbyRequest::Describe(Box::new(query)), Vec::new());
        for address in addresses.iter().map(|address| Arc::from(address.as_str())) {
            match self.ask(&address, ShardIndex(0), &request).await {
                Ok(StandbyReply::Described(description)) if description.is_of_former_member() => {
                    failures.push(format!("{address} has left its cluster"));
                }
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
        match self.exchange(address, ShardIndex(0), &request).await.map(|(reply, _)| reply) {
            Ok(StandbyReply::Described(description)) => ProbeOutcome::Described(description),
            Ok(StandbyReply::Pulled(_)) => ProbeOutcome::Refused("it is still starting".to_owned()),
            Err(error) if is_answer(&error) => ProbeOutcome::Refused(text_of(&error)),
            Err(_) => ProbeOutcome::Silent,
        }
    }

    /// Sends a request to a shard. A pull may reach its node at another address. The error is a text for operators that
    /// names `address`.
    pub async fn ask(
        &self,
        address: &Arc<str>,
        shard: ShardIndex,
        request: &StandbyRequest,
    ) -> Result<StandbyReply, String> {
        self.ask_and_count(address, shard, request).await.map(|(reply, _)| reply)
    }

    /// Like [`SiteConnections::ask`], and also returns the bytes that the reply has taken on the link.
    pub async fn ask_and_count(
        &self,
        address: &Arc<str>,
        shard: ShardIndex,
        request: &StandbyRequest,
    ) -> Result<(StandbyReply, usize), String> {
        self.exchange(address, shard, request).await.map_err(|error| format!("{address}: {}", text_of(&error)))
    }

    pub fn close_unused(&self) {
        let mut idle = locked(&self.idle);
        idle.values_mut().for_each(|all| all.retain(|connection| connection.used_at.elapsed() < LINK_IDLE_MAX));
        idle.retain(|_, all| !all.is_empty());
    }

    async fn exchange(
        &self,
        address: &Arc<str>,
        shard: ShardIndex,
        request: &StandbyRequest,
    ) -> io::Result<(StandbyReply, usize)> {
        let (destination, mut connection) = if let StandbyRequest::Pull(query) = request {
            let node = SiteNode { cluster_id: query.cluster_id, id: query.node };
            (Destination::Shard(node, shard), self.connect_to_node(address, node, shard).await?)
        } else {
            let destination = Destination::Address(Arc::clone(address));
            let connection = self.connect_at(address, (&destination, shard), true).await?;
            locked(&self.addresses).add_entrance(address, connection.node.cluster_id);
            (destination, connection)
        };
        let mut frame = Vec::new();
        request.encode(1, &mut frame);
        let body = connection.exchange(&frame, Opcode::StandbyReply).await.inspect_err(|_| {
            // The node has probably restarted, which has broken its other connections too.
            locked(&self.idle).values_mut().for_each(|all| all.retain(|other| other.node != connection.node));
        })?;
        locked(&self.idle).entry(destination).or_default().push(connection);
        Ok((decode_standby_reply(&body).map_err(io::Error::other)?, body.len()))
    }

    /// Tries the addresses that may lead to `node`. The error is that of `address`, if it was tried.
    async fn connect_to_node(
        &self,
        address: &Arc<str>,
        node: SiteNode,
        shard: ShardIndex,
    ) -> io::Result<SiteConnection> {
        let (destination, began) = (Destination::Shard(node, shard), Instant::now());
        if let Some(connection) = self.take_idle(&destination) {
            return Ok(connection);
        }
        let (candidates, is_thorough) = locked(&self.addresses).candidates(node, address, began);
        let mut failure = None;
        for candidate in candidates.iter().take_while(|_| began.elapsed() < PULL_WITHIN) {
            match self.connect_at(candidate, (&destination, shard), is_thorough).await {
                Ok(connection) => return Ok(connection),
                Err(error) if failure.is_none() || candidate == address => failure = Some(error),
                Err(_) => {}
            }
        }
        if is_thorough {
            locked(&self.addresses).on_not_found(node, Instant::now());
        }
        Err(failure.unwrap_or_else(|| io::ErrorKind::TimedOut.into()))
    }

    /// Connects to `address` until `destination` answers there, or only once unless `is_thorough`.
    async fn connect_at(
        &self,
        address: &Arc<str>,
        (destination, shard): (&Destination, ShardIndex),
        is_thorough: bool,
    ) -> io::Result<SiteConnection> {
        let (mut dials, began) = (DialCount::default(), Instant::now());
        loop {
            // A search for another node may have found this one.
            if let Some(connection) = self.take_idle(destination) {
                return Ok(connection);
            }
            let error = match SiteConnection::open(&self.trust, address, shard, dials.count()).await {
                Ok((connection, hello)) => {
                    locked(&self.addresses).on_greeting(address, &hello);
                    if !matches!(destination, Destination::Shard(node, _) if *node != connection.node) {
                        return Ok(connection);
                    }
                    self.keep_spare(connection, hello.shard);
                    io::Error::other(format!("another node answers there, {}", hello.node_name))
                }
                // A load balancer closes the connection if the node that it has chosen is down.
                Err(error) if connection::is_closed(&error) => error,
                Err(error) => return Err(error),
            };
            let goes_on = dials.count_miss(&locked(&self.addresses), address);
            if !(goes_on && is_thorough && began.elapsed() < PULL_WITHIN) {
                return Err(error);
            }
        }
    }

    fn take_idle(&self, destination: &Destination) -> Option<SiteConnection> {
        locked(&self.idle).get_mut(destination)?.pop()
    }

    fn keep_spare(&self, connection: SiteConnection, shard: ShardIndex) {
        let mut idle = locked(&self.idle);
        let spare = idle.entry(Destination::Shard(connection.node, shard)).or_default();
        if spare.len() < LINK_SPARE_CONNECTIONS_MAX {
            spare.push(connection);
        }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
