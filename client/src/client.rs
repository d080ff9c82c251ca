//! The async client, for programs on tokio.
//!
//! A request is sent to the shard (core) that owns its key. If that node is unreachable, the client tries the next one
//! on the key's preference list, then any node: every node serves every request, at the cost of an extra hop.
//! A get that a node answers late is also sent to the next one, and all requests avoid a node that is overdue.
//! Connections are opened on demand, one per shard up to a bound, and shared by all clones of a client.
//!
//! ```
//! use rondo_client::{Client, Error, Options};
//! # use rondo_fake_server::FakeServer;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Error> {
//! # let server = FakeServer::start();
//! # let address = server.address();
//! let client = Client::connect(&[address]).await?;
//! client.put("greeting", "hello", &Options::new()).await?;
//!
//! let got = client.get("greeting", &Options::new()).await?;
//! assert_eq!(got.value().map(|value| &value[..]), Some(&b"hello"[..]));
//!
//! // The context says what the writer has seen; a put replaces exactly that.
//! client.put("greeting", "hello again", &Options::new().context(got.context)).await?;
//! client.delete("greeting", &Options::new()).await?;
//! assert!(!client.get("greeting", &Options::new()).await?.is_found());
//! # Ok(())
//! # }
//! ```

use core::time::Duration;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use rondo_wire::message::reply::Refusal;
use rondo_wire::message::request::{Action, Condition};
use rondo_wire::node::NodeId;
use rondo_wire::view::Keyspace;
use tokio::time::{Instant, timeout_at};

use crate::batch;
use crate::cache::{CacheBounds, CacheLookup};
use crate::connection::Ask;
use crate::dial::address_of;
use crate::error::{Error, wrong_kind};
use crate::keys::{self, Keys, KeysWanted};
use crate::limits::{ANSWER_GRACE, CONNECT_TIMEOUT};
use crate::login::Login;
use crate::options::{Options, RequestClass};
use crate::outcome::{Change, Get, Operation, Outcome, Written};
use crate::pool::Pool;
use crate::retry::RetryPolicy;
use crate::routing::{Routing, Target};
use crate::sites::Sites;
use crate::watch::cached;

/// A client of one cluster. Cheap to clone; clones share connections, topology and retry budget.
///
/// The client belongs to the cluster that answered first. A node of another cluster counts as down, at any address. If
/// only such nodes answer, calls fail with [`Error::Rejected`], and the program must make a new client. To
/// follow a switch to a standby, see [`Client::connect_to_sites`].
///
/// While its user exceeds a rate quota, the client slows all its calls down to that rate. A call then fails only if its
/// timeout is too short, with an error for which [`Error::quota`] is set.
///
/// If the program keeps starting calls faster than they succeed, the excess fails at once with [`Refusal::Busy`], and
/// has changed nothing. The cause may also be that the program lacks CPU.
#[derive(Clone, Debug)]
pub struct Client {
    pool: Arc<Pool>,
}

impl Client {
    /// Connects to the first of `addresses` (`HOST:PORT`, any nodes of the cluster) that answers, and learns the
    /// topology from it. An address that has not answered within 50 ms does not delay the next one. The same holds for
    /// the IP addresses of a name.
    ///
    /// # Errors
    /// `addresses` is empty, or no node answers. In that case the error is that of the last address.
    pub async fn connect<A: AsRef<str>>(addresses: &[A]) -> Result<Client, Error> {
        Client::connect_with(RetryPolicy::until_timeout(), addresses).await
    }

    /// Like `connect`, with another retry policy than [`RetryPolicy::until_timeout`].
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn connect_with<A: AsRef<str>>(policy: RetryPolicy, addresses: &[A]) -> Result<Client, Error> {
        Client::open(Login::anonymous(), None, policy, addresses).await
    }

    /// Like [`Client::connect`], but logs in as the user of `login`, with TLS if the login has a CA file. The login
    /// applies to all connections of this client and its clones.
    ///
    /// ```
    /// use rondo_client::{Client, Error, Login, Options};
    /// # use rondo_fake_server::FakeServer;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = FakeServer::start_closed("shop", "secret");
    /// # let (address, ca_file) = (server.address(), server.ca_file());
    /// let login = Login::new("shop", "secret").trust_pem(ca_file)?;
    /// let client = Client::connect_as(login, &[&address]).await?;
    /// client.put("greeting", "hello", &Options::new()).await?;
    ///
    /// // Nothing was sent, and the same call would fail again.
    /// let error = Client::connect_as(Login::new("shop", "wrong"), &[&address]).await.expect_err("another password");
    /// assert!(matches!(error, Error::Rejected { .. }) && !error.is_retryable());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Client::connect`]. Also [`Error::Rejected`] if a node refuses the login, has no certificate for its address
    /// signed by the CA, or is on another machine and would receive the password without TLS. The reason says what to
    /// do. The remaining addresses are not tried.
    ///
    /// Later calls return [`Error::Rejected`] if the user is removed or the password changes. For a write that was not
    /// sent, the error then reports [`Changed::Nothing`](crate::Changed::Nothing).
    pub async fn connect_as<A: AsRef<str>>(login: Login, addresses: &[A]) -> Result<Client, Error> {
        Client::open(login, None, RetryPolicy::until_timeout(), addresses).await
    }

    /// Like [`Client::connect_as`], but uses only nodes of the cluster with this [`Routing::cluster_id`]. It keeps a
    /// program with its cluster when it replaces a client, for example after a fork.
    ///
    /// # Errors
    /// As [`Client::connect_as`]. Also [`Error::Rejected`] if only nodes of other clusters answer.
    pub async fn connect_to_cluster<A: AsRef<str>>(
        cluster_id: u64,
        login: Login,
        addresses: &[A],
    ) -> Result<Client, Error> {
        Client::open(login, Some(cluster_id), RetryPolicy::until_timeout(), addresses).await
    }

    /// Like [`Client::connect_as`], for a primary and its standbys. The client uses the listed site that is the primary,
    /// and follows a switch or a promotion. It never promotes a site, and uses none that is unrelated to the others.
    ///
    /// A call during a switch waits for the new primary, within its timeout. A change of a register is applied once,
    /// a lock is kept or reported lost, and watches and feeds begin again. With one site this is `connect_as`.
    ///
    /// ```no_run
    /// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
    /// use rondo_client::{Client, Login, Sites};
    ///
    /// let sites: Sites = "10.0.0.1:7600,10.0.0.2:7600;10.1.0.1:7600,10.1.0.2:7600".parse()?;
    /// let client = Client::connect_to_sites(Login::anonymous(), &sites).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// That of the first site, as in [`Client::connect_as`], if no site can be used.
    pub async fn connect_to_sites(login: Login, sites: &Sites) -> Result<Client, Error> {
        match sites.addresses() {
            [only] => Client::connect_as(login, only).await,
            _ => Ok(Client { pool: Pool::connect_to_sites(login, sites).await? }),
        }
    }

    async fn open<A: AsRef<str>>(
        login: Login,
        cluster: Option<u64>,
        policy: RetryPolicy,
        addresses: &[A],
    ) -> Result<Client, Error> {
        let seeds = addresses.iter().map(|address| address_of(address.as_ref())).collect();
        Ok(Client { pool: Arc::new(Pool::connect(login, cluster, seeds, None, policy).await?) })
    }

    /// Connects like a sidecar: sends every request first to one node, whichever node owns the key. That node has the
    /// id `neighbour` and listens at `address`. Other nodes are tried if it refuses a request, is unreachable, or
    /// has answered nothing for a second. A refusal because of a quota is returned at once, and delays no other call.
    ///
    /// Use this in a program that runs next to one node and may be unable to reach the others.
    ///
    /// # Errors
    /// The node does not answer.
    pub async fn connect_beside(neighbour: NodeId, address: &str) -> Result<Client, Error> {
        Client::connect_beside_as(Login::anonymous(), neighbour, address).await
    }

    /// Like [`Client::connect_beside`], but logs in as the user of `login`.
    ///
    /// # Errors
    /// As [`Client::connect_as`].
    pub async fn connect_beside_as(login: Login, neighbour: NodeId, address: &str) -> Result<Client, Error> {
        let pool = Pool::connect(login, None, vec![address_of(address)], Some(neighbour), RetryPolicy::until_timeout())
            .await?;
        Ok(Client { pool: Arc::new(pool) })
    }

    /// Names the rack in which this program runs, as in the nodes' setting `rack`. A get then asks a replica in that
    /// rack first, unless the replica is overdue. Applies to all clones; an empty name undoes it.
    ///
    /// Writes, registers, listings and watches are routed as without a rack. So is a key without a replica in the rack.
    /// A get at [`Level::One`](crate::Level::One) reads the near copy, which may lack this client's latest write.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), rondo_client::Error> {
    /// # let server = rondo_fake_server::FakeServer::start();
    /// let client = rondo_client::Client::connect(&[server.address()]).await?;
    /// client.set_rack("zone-a");
    /// # Ok(())
    /// # }
    /// ```
    pub fn set_rack(&self, rack: impl AsRef<str>) {
        self.pool.set_rack(rack.as_ref());
    }

    /// Sets the bound of the connections for requests. Each node gets a share by its number of shards, and at least
    /// one. A request for a shard without a connection goes to another shard of that node, which forwards it.
    ///
    /// 0 restores the default: at most 1,024, and a quarter of the limit of open files for all clients of the process
    /// together. No bound lets them take more than three quarters. It applies to all clones, and closes no connection,
    /// so set it before the first request. Watches and feeds add one connection for each shard that they follow.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), rondo_client::Error> {
    /// # let server = rondo_fake_server::FakeServer::start();
    /// let client = rondo_client::Client::connect(&[server.address()]).await?;
    /// client.set_max_connections(64);
    /// # Ok(())
    /// # }
    /// ```
    pub fn set_max_connections(&self, connections: usize) {
        self.pool.sockets.set_bound(connections);
    }

    /// Reads a key (1 B to 4 KiB). A missing key is not an error.
    ///
    /// # Errors
    /// See [`Error`]. A get changes nothing, so it is retried after every retryable error.
    pub async fn get(&self, key: impl AsRef<[u8]>, options: &Options) -> Result<Get, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        if options.max_staleness.is_zero() {
            return self.read(key, options).await;
        }
        self.read_or_recall(key, options).await
    }

    /// Writes a value (at most 1 MiB) under a key (1 B to 4 KiB), with the causal context of `options`. Takes ownership
    /// of the value without copying: a `String`, `Vec<u8>`, [`Bytes`], or a literal. For a borrowed value, use
    /// [`Client::put_slice`].
    ///
    /// # Errors
    /// See [`Error`]; [`Error::changed`] tells whether the write may have happened.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
        options: &Options,
    ) -> Result<Written, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        let operation = Operation::Put { key, value: value.into(), context: options.context.clone(), ttl: None };
        self.write(operation, options).await
    }

    /// Like [`Client::put`], but copies a borrowed value, such as a `&str` or `&[u8]`.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn put_slice(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: &Options,
    ) -> Result<Written, Error> {
        let value = Bytes::copy_from_slice(value.as_ref());
        self.put(key, value, options).await
    }

    /// Deletes a key (1 B to 4 KiB) with the causal context of `options`.
    ///
    /// # Errors
    /// See [`Error`]; [`Error::changed`] tells whether the deletion may have happened.
    pub async fn delete(&self, key: impl AsRef<[u8]>, options: &Options) -> Result<Written, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        self.write(Operation::Delete { key, context: options.context.clone() }, options).await
    }

    /// Atomically applies `action` to a key in a register keyspace if `condition` holds. The change is applied at most
    /// once, even if it is retried. A failed condition is not an error: check [`Change::is_made`].
    ///
    /// # Errors
    /// See [`Error`]; [`Error::changed`] tells whether the change may have been made.
    pub async fn change(
        &self,
        key: impl AsRef<[u8]>,
        condition: Condition,
        action: Action,
        options: &Options,
    ) -> Result<Change, Error> {
        let key = Bytes::copy_from_slice(key.as_ref());
        match action {
            Action::Put(value) if options.keeps_expiry && condition != Condition::Absent => {
                Box::pin(self.put_keeping_expiry(&key, (condition, value), options)).await
            }
            action => self.send_change(key, condition, action, options).await,
        }
    }

    pub(crate) async fn send_change(
        &self,
        key: Bytes,
        condition: Condition,
        action: Action,
        options: &Options,
    ) -> Result<Change, Error> {
        let context = options.context.clone();
        let _forgetting = self.pool.cache.writing(vec![(options.keyspace.clone(), key.clone())]);
        match self.perform(Operation::Change { key, condition, action, context }, options).await? {
            Outcome::Change(change) => Ok(change),
            Outcome::Get(_) | Outcome::Written(_) => Err(wrong_kind()),
        }
    }

    /// Runs many operations concurrently, split by owning shard. Returns one result per operation, in the order of
    /// `operations`. Two operations on the same key may take effect in either order. Each operation carries its own
    /// context; the context of `options` is ignored.
    #[must_use = "each operation has a result of its own, which may be an error"]
    pub async fn batch(&self, operations: Vec<Operation>, options: &Options) -> Vec<Result<Outcome, Error>> {
        self.batch_within(operations, options, |_, _| true).await
    }

    /// Like [`Client::batch`], but lets the caller limit the memory that results use.
    ///
    /// The callback `admit` gets an operation's index and outcome as soon as the outcome arrives. It is called for
    /// every get, and for every register change that was not applied. If it returns false, the outcome is dropped, and
    /// the operation fails with [`Refusal::Busy`]. The values in an outcome are slices of a larger receive buffer;
    /// `admit` may replace them with copies.
    #[must_use = "each operation has a result of its own, which may be an error"]
    pub async fn batch_within(
        &self,
        operations: Vec<Operation>,
        options: &Options,
        mut admit: impl FnMut(usize, &mut Outcome) -> bool + Send,
    ) -> Vec<Result<Outcome, Error>> {
        let writes = operations.iter().filter(|operation| !matches!(operation, Operation::Get { .. }));
        let names = writes.map(|write| (options.keyspace.clone(), write.key().clone())).collect();
        let _forgetting = self.pool.cache.writing(names);
        batch::perform(&self.pool, operations, options, &mut admit).await
    }

    /// Returns one page of the keys of a keyspace. A page before the last may have fewer keys than requested, or none.
    ///
    /// A key that exists throughout the listing is returned exactly once, whichever nodes serve it, even while the
    /// topology changes.
    ///
    /// ```no_run
    /// # async fn count(client: rondo_client::Client) -> Result<usize, rondo_client::Error> {
    /// use rondo_client::{KeysWanted, Options};
    ///
    /// let options = Options::new().keyspace("carts");
    /// let (mut wanted, mut count) = (KeysWanted::new().prefix("user:"), 0);
    /// loop {
    ///     let page = client.keys(&wanted, &options).await?;
    ///     count += page.keys.len();
    ///     let Some(next) = page.next else { return Ok(count) };
    ///     wanted = wanted.cursor(next);
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn keys(&self, wanted: &KeysWanted, options: &Options) -> Result<Keys, Error> {
        keys::list(&self.pool, wanted, options).await
    }

    /// Sets the limits of the cache for gets with [`Options::max_staleness`], and clears it. Applies to all clones.
    pub fn bound_cache(&self, bounds: CacheBounds) {
        self.pool.cache.bound(bounds);
    }

    /// Measures the round-trip time to the node at `address`, or to any node if it is `None`.
    ///
    /// # Errors
    /// The node could not be reached or did not answer. Without an address, that is true of all nodes.
    pub async fn ping(&self, address: Option<&str>) -> Result<Duration, Error> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        let attempt = match address {
            Some(address) => {
                let target = Target { address: address_of(address), shard: None };
                let connection =
                    self.pool.connection_until(&target, RequestClass::Ordinary, deadline + ANSWER_GRACE).await?;
                self.pool.send(&connection, Ask::Ping, Instant::now() + CONNECT_TIMEOUT).await
            }
            None => self.pool.ask_any_node(None, &Ask::Ping, deadline).await,
        };
        attempt.answer.map(|_| attempt.round_trip)
    }

    /// Returns the client's current copy of the topology.
    pub fn routing(&self) -> Arc<Routing> {
        self.pool.routing()
    }

    /// Fetches the topology from the cluster. The client does this automatically when a reply has a newer epoch, or a
    /// connection is lost or cannot be opened.
    ///
    /// # Errors
    /// No node returned the topology.
    pub async fn refresh(&self) -> Result<Arc<Routing>, Error> {
        self.pool.refresh(CONNECT_TIMEOUT).await
    }

    /// Returns the number of retries left in the retry budget, and the number of retries that it has denied.
    pub fn retry_budget(&self) -> (u64, u64) {
        self.pool.retry_budget()
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    /// Returns the settings of the keyspace named in `options`. If the client's topology lacks that keyspace, the
    /// topology is refreshed first.
    pub(crate) async fn keyspace(&self, options: &Options) -> Result<Keyspace, Error> {
        let find = |routing: Arc<Routing>| routing.keyspace(&options.keyspace).cloned();
        if let Some(keyspace) = find(self.routing()) {
            return Ok(keyspace);
        }
        let unknown = Error::Refused { refusal: Refusal::UnknownKeyspace, retry_after: None };
        find(self.pool.refresh_with_retries(options.timeout).await.map_err(Error::of_read)?).ok_or(unknown)
    }

    pub(crate) async fn read(&self, key: Bytes, options: &Options) -> Result<Get, Error> {
        match self.perform(Operation::Get { key }, options).await? {
            Outcome::Get(get) => Ok(get),
            Outcome::Written(_) | Outcome::Change(_) => Err(wrong_kind()),
        }
    }

    /// Serves a get from the cache or from a matching get in flight, and otherwise from the cluster.
    async fn read_or_recall(&self, key: Bytes, options: &Options) -> Result<Get, Error> {
        options.check().map_err(Error::BadInput)?;
        let began = Instant::now();
        if options.is_watched
            && let Some(get) = cached::get(self, &key, options, began).await?
        {
            return Ok(get);
        }
        let until = began + options.timeout;
        loop {
            let now = Instant::now();
            let left = until.saturating_duration_since(now);
            if left.is_zero() {
                return Err(Error::NoAnswer { address: "the cluster".into(), waited: options.timeout });
            }
            let name = (options.keyspace.clone(), key.clone());
            let mut coming = match self.pool.cache.look(name, options, self.pool.age(now)) {
                CacheLookup::Answer(get) => return Ok(get),
                CacheLookup::Nothing(question) => {
                    let get = self.read(key, &options.clone().timeout(left)).await?;
                    question.answered(&get, self.pool.age(Instant::now()), SystemTime::now());
                    return Ok(get);
                }
                CacheLookup::Coming(coming) => coming,
            };
            let told = timeout_at(until, coming.wait_for(Option::is_some)).await;
            if let Some(get) = told.ok().and_then(|told| told.ok()?.clone()) {
                return Ok(get);
            }
            // This call was waiting to share another caller's read, but that caller gave up, perhaps because of a
            // shorter timeout. Loop again, so that one of the waiting callers sends a new read.
        }
    }

    async fn write(&self, operation: Operation, options: &Options) -> Result<Written, Error> {
        let _forgetting = self.pool.cache.writing(vec![(options.keyspace.clone(), operation.key().clone())]);
        match self.perform(operation, options).await? {
            Outcome::Written(written) => Ok(written),
            Outcome::Get(_) | Outcome::Change(_) => Err(wrong_kind()),
        }
    }

    async fn perform(&self, operation: Operation, options: &Options) -> Result<Outcome, Error> {
        batch::perform(&self.pool, vec![operation], options, &mut |_, _| true).await.remove(0)
    }
}
