//! The state that all clones of a client share: connection pool, topology and retry budget.

use core::time::Duration;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use ahash::AHashMap;
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::Token;
use tokio::time::Instant;

use crate::cache::Cache;
use crate::connection::{Ask, Connection, unreachable};
use crate::error::{BadInput, Error, NotOpened};
use crate::limits::{
    ADDRESS_SHUNNED, ADDRESS_SHUNNED_MAX, CONNECT_TIMEOUT, CONNECTIONS_MAX, REFRESH_INTERVAL_MIN,
    WATCH_CONNECTIONS_PER_SHARD_MAX, WATCHES_PER_CONNECTION_MAX,
};
use crate::login::Login;
use crate::metrics::ClientMetrics;
use crate::retry::{RetryBudget, RetryPolicy};
use crate::routing::{Routing, Target};
use crate::session::Answer;

/// A shared slot for the connection to one shard of a node; `None` until it is opened. The first caller opens the
/// connection while the others wait on the mutex.
pub(crate) type Place = Arc<tokio::sync::Mutex<Option<Connection>>>;

#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) cache: Cache,
    pub(crate) metrics: ClientMetrics,
    policy: RetryPolicy,
    /// The login for all connections.
    login: Login,
    seeds: Vec<Arc<str>>,
    /// The node that is tried first for every key.
    neighbour: Option<NodeId>,
    places: Mutex<AHashMap<Target, Place>>,
    /// The dedicated connections for long polls (`CHANGES` requests) of watches and feeds, by node and shard. Each
    /// pending long poll holds a clone of its connection's `Place`, so the reference count shows the load.
    watch_places: Mutex<AHashMap<Target, Vec<Place>>>,
    /// Addresses that recently failed or timed out.
    shunned: Mutex<AHashMap<Arc<str>, Shunned>>,
    routing: RwLock<Arc<Routing>>,
    refreshed_at: Mutex<Option<Instant>>,
    budget: Mutex<RetryBudget>,
    /// A pool of idle client ids for register writes, each with its next sequence number. Registers use the id and the
    /// number to detect duplicate writes.
    changers: Mutex<Vec<(u64, u64)>>,
    pub(crate) started_at: Instant,
}

/// The penalty for an address that recently failed. Until the penalty expires, the address is tried after all others.
#[derive(Debug)]
struct Shunned {
    until: Instant,
    time: Duration,
    /// The error to return, without reconnecting, while this address is avoided. It is set only if the node refused the
    /// login or the client refused to use the node.
    rejection: Option<Error>,
}

impl Pool {
    /// Creates a pool by connecting to the first address in `seeds` that answers. `neighbour` optionally names a node
    /// to try first for every key. In that case, `seeds` must hold that node's address.
    pub(crate) async fn connect(
        login: Login,
        seeds: Vec<Arc<str>>,
        neighbour: Option<NodeId>,
        policy: RetryPolicy,
    ) -> Result<Pool, Error> {
        let metrics = ClientMetrics::new();
        let mut last = Error::BadInput(BadInput::NoAddress);
        for address in &seeds {
            let target = Target { address: address.clone(), shard: None };
            match Connection::open(&target, &login, &metrics).await {
                Ok((connection, routing)) => {
                    let place = Place::new(Some(connection).into());
                    return Ok(Pool {
                        cache: Cache::default(),
                        metrics,
                        policy,
                        login,
                        seeds,
                        neighbour,
                        places: Mutex::new([(target, place)].into_iter().collect()),
                        watch_places: Mutex::default(),
                        shunned: Mutex::default(),
                        routing: RwLock::new(Arc::new(routing)),
                        refreshed_at: Mutex::default(),
                        budget: Mutex::default(),
                        changers: Mutex::default(),
                        started_at: Instant::now(),
                    });
                }
                // Do not try the next seed. It would either reject the login too, or succeed and hide that this node is
                // misconfigured.
                Err(error @ Error::Rejected { .. }) => return Err(error),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Converts `now` to the cache's clock: the time since the pool was created.
    pub(crate) fn age(&self, now: Instant) -> Duration {
        now - self.started_at
    }

    pub(crate) fn routing(&self) -> Arc<Routing> {
        self.routing.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the nodes and shards to try for a key's token, best first. The preferred node (`neighbour`) comes first
    /// if there is one, then the key's preference list, then all other nodes. Each retry rotates the list by one;
    /// `attempt` counts from 1.
    pub(crate) fn targets(&self, token: Token, attempt: usize) -> Vec<Target> {
        let routing = self.routing();
        let vnode = routing.ring().vnode(token);
        let neighbour = self.neighbour.zip(self.seeds.first());
        let neighbour = neighbour.map(|(node, address)| routing.target_at(node, address.clone(), vnode));
        let mut targets = self.with_any_node(neighbour.into_iter().chain(routing.targets(vnode)).collect());
        let turns = (attempt - 1) % targets.len().max(1);
        targets.rotate_left(turns);
        targets
    }

    /// Appends fallback targets to `targets`: all other known nodes (on any shard), then the seed addresses.
    pub(crate) fn with_any_node(&self, mut targets: Vec<Target>) -> Vec<Target> {
        for address in self.routing().addresses().chain(&self.seeds) {
            if !targets.iter().any(|target| target.address == *address) {
                targets.push(Target { address: address.clone(), shard: None });
            }
        }
        targets
    }

    /// Sends the request `ask` to the first of `targets` that is reachable, trying recently failed addresses last.
    /// Moving on from an unreachable target does not count as a retry, because nothing was sent to it.
    pub(crate) async fn ask_first(
        self: &Arc<Pool>,
        targets: &[Target],
        ask: Ask,
        deadline: Instant,
    ) -> Result<Answer, Error> {
        let (last_resorts, likely): (Vec<_>, Vec<_>) =
            targets.iter().partition(|target| self.is_shunned(&target.address));
        let mut last = Error::BadInput(BadInput::NoAddress);
        for target in likely.into_iter().chain(last_resorts) {
            // If a node has already refused the login, skip the addresses that failed recently. They are probably down,
            // and trying them would only delay the error.
            if last.not_opened() == Some(NotOpened::LoginRefused) && self.is_shunned(&target.address) {
                continue;
            }
            let answer = self.ask(target, ask.clone(), deadline).await;
            match answer {
                Err(error) if error.not_opened().is_some() => {
                    if last.not_opened() <= error.not_opened() {
                        last = error;
                    }
                }
                answer => return answer,
            }
        }
        Err(last)
    }

    async fn ask(self: &Arc<Pool>, target: &Target, ask: Ask, deadline: Instant) -> Result<Answer, Error> {
        let opening = tokio::time::timeout_at(deadline, self.connection(target));
        let connection = match opening.await {
            Ok(connection) => connection?,
            Err(_) => return Err(unreachable(&target.address, "timed out while connecting")),
        };
        let answer = connection.ask(ask, deadline).await;
        if !connection.is_open() {
            self.refresh_later();
        }
        match &answer {
            // A hung node still accepts requests, so each request for its keys would wait for the full timeout. So
            // prefer other nodes for as long as this request waited. At most half of the time is then spent waiting for
            // the hung node.
            Err(Error::NoAnswer { waited, .. }) => self.shun(&target.address, (*waited).max(ADDRESS_SHUNNED), None),
            Err(Error::ConnectionLost { .. }) => self.shun(&target.address, ADDRESS_SHUNNED, None),
            Err(_) | Ok(_) => {}
        }
        answer
    }

    /// The open connection to `target`, or a new one.
    pub(crate) async fn connection(&self, target: &Target) -> Result<Connection, Error> {
        self.connection_in(&self.place(target), target).await
    }

    /// Returns the connection stored in `place` if it is open. Otherwise opens a new connection to `target`.
    pub(crate) async fn connection_in(&self, place: &Place, target: &Target) -> Result<Connection, Error> {
        let was_shunned = self.is_shunned(&target.address);
        let mut place = place.lock().await;
        if let Some(connection) = place.as_ref().filter(|connection| connection.is_open()) {
            return Ok(connection.clone());
        }
        if let Some(rejection) = self.rejection(&target.address) {
            return Err(rejection);
        }
        // Fail fast if another caller failed to connect while this one waited for the mutex. Otherwise each waiting
        // caller would try in turn, and the last would wait for all of their timeouts.
        if !was_shunned && self.is_shunned(&target.address) {
            return Err(unreachable(&target.address, "a recent attempt to connect to this node failed"));
        }
        match Connection::open(target, &self.login, &self.metrics).await {
            Ok((connection, routing)) => {
                lock(&self.shunned).remove(&target.address);
                self.learn(routing);
                *place = Some(connection.clone());
                Ok(connection)
            }
            Err(error) => {
                *place = None;
                match error {
                    Error::Rejected { .. } => self.shun(&target.address, ADDRESS_SHUNNED, Some(error.clone())),
                    _ => self.shun_unreachable(&target.address),
                }
                Err(error)
            }
        }
    }

    pub(crate) fn place(&self, target: &Target) -> Place {
        let mut places = lock(&self.places);
        if let Some(place) = places.get(target) {
            return place.clone();
        }
        if places.len() >= CONNECTIONS_MAX {
            // At the connection limit, reuse a connection to another shard of the same node. That shard forwards the
            // request.
            if let Some((_, place)) = places.iter().find(|(known, _)| known.address == target.address) {
                return place.clone();
            }
        }
        places.entry(target.clone()).or_default().clone()
    }

    /// Chooses a connection to `target` for a new long poll (`CHANGES` request), and returns its slot. Adds a
    /// connection if all existing ones are full. If no more may be added, returns the last connection, and the request
    /// queues there.
    pub(crate) fn watch_place(&self, target: &Target) -> Place {
        let mut all = lock(&self.watch_places);
        let places = all.entry(target.clone()).or_default();
        if let Some(place) = places.iter().find(|place| Arc::strong_count(place) <= WATCHES_PER_CONNECTION_MAX) {
            return place.clone();
        }
        if places.len() < WATCH_CONNECTIONS_PER_SHARD_MAX {
            places.push(Place::default());
        }
        places[places.len() - 1].clone()
    }

    /// The address at which this client reaches `node`, if it knows one.
    pub(crate) fn address_of(&self, routing: &Routing, node: NodeId) -> Option<Arc<str>> {
        match self.neighbour == Some(node) {
            true => self.seeds.first().cloned(),
            false => routing.node(node)?.client_addr.clone(),
        }
    }

    fn shun(&self, address: &Arc<str>, time: Duration, rejection: Option<Error>) {
        lock(&self.shunned).insert(address.clone(), Shunned { until: Instant::now() + time, time, rejection });
    }

    /// Makes the client avoid an unreachable address for a while, by trying all others first. The period doubles with
    /// each consecutive failure, because connection attempts can be slow: with a powered-off machine, each one waits
    /// for the full connect timeout.
    fn shun_unreachable(&self, address: &Arc<str>) {
        let time = match lock(&self.shunned).get(address) {
            Some(Shunned { until, time, .. }) if Instant::now() < *until => *time,
            Some(Shunned { time, .. }) => (2 * *time).min(ADDRESS_SHUNNED_MAX),
            None => ADDRESS_SHUNNED,
        };
        self.shun(address, time, None);
    }

    /// Returns the error with which a connection to `address` was recently rejected, or `None` if the address may be
    /// tried again.
    fn rejection(&self, address: &Arc<str>) -> Option<Error> {
        let shunned = lock(&self.shunned);
        shunned.get(address).filter(|shunned| Instant::now() < shunned.until)?.rejection.clone()
    }

    fn is_shunned(&self, address: &Arc<str>) -> bool {
        lock(&self.shunned).get(address).is_some_and(|shunned| Instant::now() < shunned.until)
    }

    /// Adopts a topology of the same cluster if it is newer or more complete than the current one.
    fn learn(&self, routing: Routing) {
        let mut current = self.routing.write().unwrap_or_else(PoisonError::into_inner);
        if routing.cluster_id() == current.cluster_id() && routing.is_better_than(&current) {
            *current = Arc::new(routing);
        }
    }

    /// Schedules a topology refresh if `epoch`, taken from a reply, is newer than the known one.
    pub(crate) fn notice_epoch(self: &Arc<Pool>, epoch: u64) {
        if epoch > self.routing().epoch() {
            self.refresh_later();
        }
    }

    /// Refreshes the topology in the background, at most once per `REFRESH_INTERVAL_MIN`.
    fn refresh_later(self: &Arc<Pool>) {
        self.refresh_later_at(None);
    }

    /// Refreshes the topology in the background, at most once per `REFRESH_INTERVAL_MIN`. If `first` is given, that
    /// node is asked before the others.
    pub(crate) fn refresh_later_at(self: &Arc<Pool>, first: Option<Target>) {
        let now = Instant::now();
        let mut refreshed_at = lock(&self.refreshed_at);
        if refreshed_at.is_some_and(|at| now < at + REFRESH_INTERVAL_MIN) {
            return;
        }
        *refreshed_at = Some(now);
        let pool = self.clone();
        tokio::spawn(async move { pool.refresh_at(first).await.map(|_| ()) });
    }

    pub(crate) async fn refresh(self: &Arc<Pool>) -> Result<Arc<Routing>, Error> {
        self.refresh_at(None).await
    }

    async fn refresh_at(self: &Arc<Pool>, first: Option<Target>) -> Result<Arc<Routing>, Error> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        if let Answer::Topology(routing) =
            self.ask_first(&self.with_any_node(first.into_iter().collect()), Ask::Topology, deadline).await?
        {
            self.learn(*routing);
        }
        Ok(self.routing())
    }

    pub(crate) fn deposit(&self) {
        lock(&self.budget).deposit();
    }

    /// Returns the delay before a retry, or `None` if the policy, the deadline or the retry budget forbids one.
    pub(crate) fn retry_after(
        &self,
        error: &Error,
        is_repeatable: bool,
        attempt: usize,
        deadline: Instant,
    ) -> Option<Duration> {
        // Source of jitter: each `RandomState` has different keys.
        let random = RandomState::new().hash_one(attempt);
        let after = self.policy.retry_after(error, is_repeatable, attempt, random)?;
        let may_retry = Instant::now() + after < deadline && lock(&self.budget).withdraw(self.started_at.elapsed());
        if may_retry {
            self.metrics.count_retry();
        }
        may_retry.then_some(after)
    }

    /// Takes a client id and sequence number from the pool. Together they identify one write to a register. Concurrent
    /// writes need different ids, because a register treats a write as abandoned once it sees the same id with a higher
    /// number.
    pub(crate) fn take_changer(&self) -> (u64, u64) {
        lock(&self.changers).pop().unwrap_or_else(|| (RandomState::new().hash_one(self.started_at), 0))
    }

    /// Returns a client id to the pool after its register write has ended, and increments the id's sequence number.
    pub(crate) fn put_back_changer(&self, (name, number): (u64, u64)) {
        lock(&self.changers).push((name, number + 1));
    }

    pub(crate) fn retry_budget(&self) -> (u64, u64) {
        let budget = lock(&self.budget);
        (budget.retries_left(), budget.refused_total())
    }
}

/// Locks `mutex`, ignoring poisoning: no update here can be left half done.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
