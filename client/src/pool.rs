//! The state that all clones of a client share: connection pool, topology, retry budget and gate.

mod following;
mod refills;
mod slots;

use core::time::Duration;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use ahash::AHashMap;
use rondo_wire::lateness::Awaited;
use rondo_wire::message::reply::Refusal;
use rondo_wire::node::NodeId;
use rondo_wire::ring::Token;
use rondo_wire::view::Keyspace;
use tokio::time::{Instant, timeout_at};

use crate::backlog::Backlog;
use crate::cache::Cache;
use crate::connection::{Ask, Connection, unreachable};
use crate::dial::first_success;
use crate::dispatch::{Attempt, GetTimes};
use crate::error::Error;
use crate::gate::Gate;
use crate::limits::{CONNECT_TIMEOUT, PRIMARY_RETRY_AFTER, REFRESH_INTERVAL_MIN};
use crate::login::Login;
use crate::metrics::ClientMetrics;
use crate::mutex::lock;
use crate::node_health::{NodeHealth, Outstanding, Patience, Standing};
use crate::options::RequestClass;
use crate::place::{Place, SlotContent};
use crate::retry::{RetryBudget, RetryPolicy, fit_delay};
use crate::routing::{Routing, Target};
use crate::session::Answer;
use crate::slow_nodes::SlowNodes;
use crate::sockets::{SocketBudget, SocketPermit, SocketPurpose};
use following::FollowedSites;
use slots::NodeSlots;

#[derive(Debug)]
pub(crate) struct Pool {
    pub(crate) cache: Cache,
    pub(crate) metrics: ClientMetrics,
    pub(crate) gate: Gate,
    pub(crate) backlog: Backlog,
    policy: RetryPolicy,
    /// The login for all connections.
    login: Login,
    seeds: Vec<Arc<str>>,
    /// Replaces `seeds` if the program has listed several sites.
    sites: Option<Box<FollowedSites>>,
    /// The node that is tried first for every key.
    neighbour: Option<NodeId>,
    /// The rack in which the program runs.
    rack: RwLock<Option<Box<str>>>,
    pub(crate) sockets: SocketBudget,
    slots: Mutex<AHashMap<Arc<str>, NodeSlots>>,
    /// The health of each address that was used.
    health: Mutex<AHashMap<Arc<str>, Arc<NodeHealth>>>,
    pub(crate) slow_nodes: SlowNodes,
    pub(crate) get_times: Mutex<GetTimes>,
    routing: RwLock<Arc<Routing>>,
    refreshed_at: Mutex<Option<Instant>>,
    /// Set when a connection could not be opened: the node may have left, or have another address. The next request
    /// starts a refresh. The failure does not start one itself, because refreshes open connections too, and would
    /// repeat for as long as the cluster is down.
    is_refresh_wanted: AtomicBool,
    budget: Mutex<RetryBudget>,
    /// A pool of idle client ids for register writes, each with its next sequence number. Registers use the id and the
    /// number to detect duplicate writes.
    changers: Mutex<Vec<(u64, u64)>>,
    pub(crate) started_at: Instant,
}

impl Pool {
    /// Creates a pool by connecting to the first address in `seeds` that answers. `neighbour` optionally names a node
    /// to try first for every key. In that case, `seeds` must hold that node's address. Nodes of other clusters
    /// than `cluster` are passed over, if that is given.
    pub(crate) async fn connect(
        login: Login,
        cluster: Option<u64>,
        seeds: Vec<Arc<str>>,
        neighbour: Option<NodeId>,
        policy: RetryPolicy,
    ) -> Result<Pool, Error> {
        let (metrics, sockets) = (ClientMetrics::new(), SocketBudget::new());
        let (target, health, connection, routing) = open_any(&seeds, &login, cluster, &metrics, &sockets).await?;
        Ok(Pool {
            gate: Gate::new(neighbour.is_none() && 1 < policy.attempts_max),
            seeds,
            neighbour,
            health: Mutex::new([(target.address.clone(), health)].into_iter().collect()),
            sockets,
            slots: Mutex::new([(target.address, NodeSlots::of_seed(connection))].into_iter().collect()),
            ..Pool::new(login, policy, metrics, routing)
        })
    }

    /// Creates a pool without seeds and connections.
    fn new(login: Login, policy: RetryPolicy, metrics: ClientMetrics, routing: Routing) -> Pool {
        Pool {
            cache: Cache::default(),
            metrics,
            gate: Gate::new(1 < policy.attempts_max),
            backlog: Backlog::default(),
            policy,
            login,
            seeds: Vec::new(),
            sites: None,
            neighbour: None,
            rack: RwLock::default(),
            health: Mutex::default(),
            sockets: SocketBudget::new(),
            slots: Mutex::default(),
            slow_nodes: SlowNodes::default(),
            get_times: Mutex::default(),
            routing: RwLock::new(Arc::new(routing)),
            refreshed_at: Mutex::default(),
            is_refresh_wanted: AtomicBool::new(false),
            budget: Mutex::default(),
            changers: Mutex::default(),
            started_at: Instant::now(),
        }
    }

    pub(crate) fn has_neighbour(&self) -> bool {
        self.neighbour.is_some()
    }

    pub(crate) fn set_rack(&self, rack: &str) {
        *self.rack.write().unwrap_or_else(PoisonError::into_inner) = (!rack.is_empty()).then(|| rack.into());
    }

    /// Converts `now` to the cache's clock: the time since the pool was created.
    pub(crate) fn age(&self, now: Instant) -> Duration {
        now - self.started_at
    }

    pub(crate) fn routing(&self) -> Arc<Routing> {
        self.routing.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the nodes and shards to try for a key's token, best first. The preferred node (`neighbour`) comes first
    /// if there is one, then the key's preference list, then all other nodes.
    pub(crate) fn targets(&self, token: Token) -> Vec<Target> {
        let routing = self.routing();
        let vnode = routing.ring().vnode(token);
        let neighbour = self.neighbour.zip(self.seeds.first());
        let neighbour = neighbour.map(|(node, address)| routing.target_at(node, address.clone(), vnode));
        self.with_any_node(neighbour.into_iter().chain(routing.targets(vnode)).collect())
    }

    /// Like [`Pool::targets`], for a get in `keyspace`. A replica in the client's rack comes first.
    pub(crate) fn targets_of_get(&self, token: Token, keyspace: &Keyspace) -> Vec<Target> {
        let rack = self.rack.read().unwrap_or_else(PoisonError::into_inner);
        let Some(rack) = rack.as_deref().filter(|_| !self.has_neighbour()) else { return self.targets(token) };
        let routing = self.routing();
        self.with_any_node(routing.targets_from_rack(routing.ring().vnode(token), keyspace, rack).collect())
    }

    /// Appends fallback targets to `targets`: all other known nodes (on any shard), then the seed addresses.
    pub(crate) fn with_any_node(&self, mut targets: Vec<Target>) -> Vec<Target> {
        let seeds = self.sites.as_deref().map_or(&self.seeds[..], FollowedSites::seeds);
        for address in self.routing().addresses().chain(seeds) {
            if !targets.iter().any(|target| target.address == *address) {
                targets.push(Target { address: address.clone(), shard: None });
            }
        }
        targets
    }

    /// How the node of `target` responds. Connects to it in the background if it is down and an attempt is due.
    pub(crate) fn standing(self: &Arc<Pool>, target: &Target, now: Instant, patience: Patience) -> Standing {
        let standing = lock(&self.health).get(&target.address).map(|health| health.standing(now, patience));
        if standing == Some(Standing::Down) && self.health_of(&target.address).take_reconnect(now) {
            self.reconnect(target);
        }
        standing.unwrap_or(Standing::TIMELY)
    }

    fn health_of(&self, address: &Arc<str>) -> Arc<NodeHealth> {
        lock(&self.health).entry(address.clone()).or_insert_with(|| NodeHealth::new(Instant::now())).clone()
    }

    /// Sends `ask` on `connection`, and waits for the answer.
    pub(crate) async fn send(self: &Arc<Pool>, connection: &Connection, ask: Ask, deadline: Instant) -> Attempt {
        let sent_at = Instant::now();
        let answer = connection.ask(ask, deadline).await.map_err(|error| self.on_failure(connection.address(), error));
        if !connection.is_open() {
            self.refresh_later();
        }
        let is_sent = answer.as_ref().err().and_then(Error::not_opened).is_none();
        Attempt { answer, address: is_sent.then(|| connection.address().clone()), round_trip: sent_at.elapsed() }
    }

    /// A connection for the requests of `class` to `target`. It may lead to another shard of that node.
    pub(crate) async fn connection_until(
        self: &Arc<Pool>,
        target: &Target,
        class: RequestClass,
        deadline: Instant,
    ) -> Result<Connection, Error> {
        match self.await_opening(self.choose(target, class), target, deadline).await {
            Err(error) if error.is_out_of_sockets() => self.any_open(target).ok_or(error),
            opened => opened,
        }
    }

    /// Returns the connection for long polls in `place` if it is open. Otherwise waits for a new one to `target`.
    pub(crate) async fn connection_in(
        self: &Arc<Pool>,
        place: &Place,
        target: &Target,
        deadline: Instant,
    ) -> Result<Connection, Error> {
        let refusal = || Error::out_of_sockets(&target.address, self.sockets.refusal());
        let content =
            place.get_or_open(|| self.open(target, self.sockets.admit(SocketPurpose::Polls).ok_or_else(refusal)?));
        self.await_opening(content, target, deadline).await
    }

    async fn await_opening(
        &self,
        content: Result<SlotContent, Error>,
        target: &Target,
        deadline: Instant,
    ) -> Result<Connection, Error> {
        let failure = |error| self.on_failure(&target.address, error);
        let mut result = match content.map_err(failure)? {
            SlotContent::Open(connection) => return Ok(connection),
            SlotContent::Opening(result) => result,
        };
        let opened = timeout_at(deadline, result.wait_for(Option::is_some)).await;
        let opened = opened.ok().and_then(|opened| opened.ok()?.clone());
        opened.unwrap_or_else(|| Err(unreachable(&target.address, "timed out while connecting"))).map_err(failure)
    }

    /// Returns a future that opens a connection to `target`, or the error with which one was just rejected.
    fn open(
        self: &Arc<Pool>,
        target: &Target,
        permit: SocketPermit,
    ) -> Result<impl Future<Output = Result<Connection, Error>> + Send + use<>, Error> {
        let (pool, target, health) = (Arc::clone(self), target.clone(), self.health_of(&target.address));
        if let Some(rejection) = health.rejection(Instant::now()) {
            return Err(rejection);
        }
        // A handshake takes several round trips, so it is due as late as a write.
        let mut handshake = Outstanding::new(Arc::clone(&health));
        handshake.on_request(Awaited::Write, Instant::now());
        Ok(async move {
            let _handshake = handshake;
            let cluster = Some(pool.routing().cluster_id());
            let opened =
                Connection::open(&target, &pool.login, cluster, &pool.metrics, Arc::clone(&health), permit).await;
            let (connection, routing) = opened.inspect_err(|error| {
                if error.is_out_of_sockets() {
                    return pool.sockets.on_shortage();
                }
                health.on_not_opened(error, Instant::now());
                pool.is_refresh_wanted.store(true, Ordering::Relaxed);
                pool.sites.iter().for_each(|sites| sites.want_probes());
            })?;
            health.on_opened(Instant::now());
            pool.follow_refill(&connection, &routing);
            pool.learn(routing);
            Ok(connection)
        })
    }

    /// The address at which this client reaches `node`, if it knows one.
    pub(crate) fn address_of(&self, routing: &Routing, node: NodeId) -> Option<Arc<str>> {
        match self.neighbour == Some(node) {
            true => self.seeds.first().cloned(),
            false => routing.node(node)?.client_addr.clone(),
        }
    }

    /// Adopts a topology of the same cluster if it is newer or more complete than the current one.
    fn learn(&self, routing: Routing) {
        let mut current = self.routing.write().unwrap_or_else(PoisonError::into_inner);
        if routing.cluster_id() == current.cluster_id() && routing.is_better_than(&current) {
            *current = Arc::new(routing);
            drop(current);
            self.drop_former_nodes();
        }
    }

    /// Replaces the topology of `epoch` with `routing`, even if that is older, as it is after a restore.
    pub(crate) fn replace_routing(&self, epoch: u64, routing: Routing) {
        let mut current = self.routing.write().unwrap_or_else(PoisonError::into_inner);
        if current.epoch() == epoch && current.cluster_id() == routing.cluster_id() {
            *current = Arc::new(routing);
        }
    }

    /// Schedules a topology refresh if `epoch`, taken from a reply, is newer than the known one.
    pub(crate) fn notice_epoch(self: &Arc<Pool>, epoch: u64) {
        if epoch > self.routing().epoch() {
            self.refresh_later();
        }
    }

    /// Schedules a topology refresh if a connection could not be opened since the last one began.
    pub(crate) fn refresh_if_wanted(self: &Arc<Pool>) {
        if self.is_refresh_wanted.load(Ordering::Relaxed) {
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
        self.is_refresh_wanted.store(false, Ordering::Relaxed);
        let pool = self.clone();
        tokio::spawn(async move { pool.refresh_at(first, CONNECT_TIMEOUT).await.map(|_| ()) });
    }

    pub(crate) async fn refresh(self: &Arc<Pool>, timeout: Duration) -> Result<Arc<Routing>, Error> {
        self.refresh_at(None, timeout).await
    }

    /// Like [`Pool::refresh`], for a call that needs the topology: retries until `timeout` has passed.
    pub(crate) async fn refresh_with_retries(self: &Arc<Pool>, timeout: Duration) -> Result<Arc<Routing>, Error> {
        let (deadline, mut attempt) = (Instant::now() + timeout, 1);
        loop {
            let error = match self.refresh(deadline.saturating_duration_since(Instant::now())).await {
                Ok(routing) => return Ok(routing),
                Err(error) => error,
            };
            tokio::time::sleep(self.retry_after(&error, attempt, RequestClass::Ordinary, deadline).ok_or(error)?).await;
            attempt += 1;
        }
    }

    async fn refresh_at(self: &Arc<Pool>, first: Option<Target>, timeout: Duration) -> Result<Arc<Routing>, Error> {
        if let Answer::Topology(routing) =
            self.ask_any_node(first, &Ask::Topology, Instant::now() + timeout).await.answer?
        {
            self.learn(*routing);
        }
        Ok(self.routing())
    }

    /// Credits the retry budget with the success of the attempt of this number.
    pub(crate) fn on_success(&self, attempt: usize, class: RequestClass) {
        match (class, attempt) {
            (RequestClass::Lease, _) => {}
            (RequestClass::Ordinary, 1) => lock(&self.budget).deposit(),
            (RequestClass::Ordinary, _) => lock(&self.budget).refund(),
        }
    }

    /// Takes one retry from the budget, unless `class` needs none. Returns false if the budget is empty.
    fn withdraw(&self, class: RequestClass) -> bool {
        class == RequestClass::Lease || lock(&self.budget).withdraw(self.started_at.elapsed())
    }

    /// Returns the delay before the retry of one request, or `None` if the policy, the deadline or the retry budget
    /// forbids one.
    pub(crate) fn retry_after(
        &self,
        error: &Error,
        attempt: usize,
        class: RequestClass,
        deadline: Instant,
    ) -> Option<Duration> {
        let after = self.retry_delay(error, true, attempt, deadline)?;
        self.pay_retry(error, class, &mut None).then_some(after)
    }

    /// Returns the delay before a retry, or `None` if the policy or the deadline forbids one.
    pub(crate) fn retry_delay(
        &self,
        error: &Error,
        is_repeatable: bool,
        attempt: usize,
        deadline: Instant,
    ) -> Option<Duration> {
        // The HTTP port of a node passes such a refusal on to its own client.
        if self.has_neighbour() && error.quota().is_some() {
            return None;
        }
        if error.awaits_primary() {
            return (Instant::now() + 2 * PRIMARY_RETRY_AFTER <= deadline).then_some(PRIMARY_RETRY_AFTER);
        }
        let after = match error.rate_delay() {
            Some(asked) => (1 < self.policy.attempts_max).then_some(asked)?,
            // Source of jitter: each `RandomState` has different keys.
            None => self.policy.retry_after(error, is_repeatable, attempt, RandomState::new().hash_one(attempt))?,
        };
        fit_delay(after, error, deadline.saturating_duration_since(Instant::now()))
    }

    /// Returns whether the budget allows a retry. The operations of a batch that failed in the same round cost one
    /// retry together: `is_paid` keeps the budget's answer for them.
    pub(crate) fn pay_retry(&self, error: &Error, class: RequestClass, is_paid: &mut Option<bool>) -> bool {
        // A stopping node refuses all its requests at once, which may be more than the budget holds. Load causes no
        // such refusal.
        let is_moved = matches!(error, Error::Refused { refusal: Refusal::Stopping, .. });
        let is_free = is_moved || error.rate_delay().is_some() || error.awaits_primary();
        let may_retry = is_free || *is_paid.get_or_insert_with(|| self.withdraw(class));
        if may_retry {
            self.metrics.count_retry();
        }
        may_retry
    }

    /// Returns whether the policy and the budget allow a copy of a change beside the attempt of this number.
    pub(crate) fn pay_copy(&self, attempt: usize, class: RequestClass) -> bool {
        let may_retry = attempt < self.policy.attempts_max && self.withdraw(class);
        if may_retry {
            self.metrics.count_retry();
        }
        may_retry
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

/// Opens a connection to any of `seeds`. The next one is tried as soon as one has failed, or is silent.
async fn open_any(
    seeds: &[Arc<str>],
    login: &Login,
    cluster: Option<u64>,
    metrics: &ClientMetrics,
    sockets: &SocketBudget,
) -> Result<(Target, Arc<NodeHealth>, Connection, Routing), Error> {
    let open = |address: Arc<str>| async move {
        let (target, health) = (Target { address, shard: None }, NodeHealth::new(Instant::now()));
        let permit = sockets.admit(SocketPurpose::Node);
        let permit = permit.ok_or_else(|| Error::out_of_sockets(&target.address, sockets.refusal()))?;
        let (connection, routing) =
            Connection::open(&target, login, cluster, metrics, Arc::clone(&health), permit).await?;
        Ok((target, health, connection, routing))
    };
    // After a rejection the next seed would either reject the login too, or succeed and hide that this node is
    // misconfigured. But a node of another cluster may reject it too.
    let attempts = seeds.iter().cloned().map(open).collect();
    first_success(attempts, |error| cluster.is_none() && matches!(error, Error::Rejected { .. })).await
}
