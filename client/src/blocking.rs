//! The blocking client, for programs without an async runtime.
//!
//! A background thread does the I/O. It starts with the client and ends when the last clone is dropped. Calls from
//! several threads are therefore pipelined on the same connections, and a closed connection is detected even between
//! calls.
//!
//! ```
//! use rondo_client::blocking::Client;
//! use rondo_client::{Error, Level, Operation, Options};
//! # use rondo_fake_server::FakeServer;
//!
//! # fn main() -> Result<(), Error> {
//! # let server = FakeServer::start();
//! # let address = server.address();
//! let client = Client::connect(&[address])?;
//! let options = Options::new().level(Level::Quorum);
//! client.put("greeting", "hello", &options)?;
//! assert_eq!(client.get("greeting", &options)?.value().map(|value| &value[..]), Some(&b"hello"[..]));
//!
//! // Each operation of a batch has its own result, in order.
//! let answers = client.batch(vec![Operation::put("one", "1"), Operation::get("greeting")], &options);
//! assert!(answers.iter().all(Result::is_ok));
//! # Ok(())
//! # }
//! ```

use core::time::Duration;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use rondo_wire::message::request::{Action, Condition};

use crate::cache::CacheBounds;
use crate::connection::unreachable;
use crate::error::Error;
use crate::feed::{CursorError, FeedEvent, FeedWanted};
use crate::keys::{Keys, KeysWanted};
use crate::login::Login;
use crate::options::Options;
use crate::outcome::{Change, Get, Operation, Outcome, Written};
use crate::retry::RetryPolicy;
use crate::routing::Routing;
use crate::sites::Sites;
use crate::watch::WatchEvent;

/// A blocking client of one cluster. `Send`, `Sync` and cheap to clone: calls from several threads share the
/// connections and are pipelined.
///
/// Do not use it inside an async runtime: its calls panic there.
#[derive(Clone, Debug)]
pub struct Client {
    client: crate::Client,
    driver: Arc<Driver>,
}

/// A lock that this process has acquired; see [`crate::Lock`]. The background thread renews it until it is released or
/// dropped.
#[derive(Debug)]
#[must_use = "a lock is released when it is dropped"]
pub struct Lock {
    fence: u64,
    lock: Option<crate::Lock>,
    driver: Arc<Driver>,
}

/// A watch of keys; see [`crate::Watch`]. Dropping it ends the watch.
#[derive(Debug)]
#[must_use = "a watch does nothing until `next` is called"]
pub struct Watch {
    watch: crate::Watch,
    driver: Arc<Driver>,
}

/// A feed of changes; see [`crate::Feed`]. Dropping it ends the feed.
#[derive(Debug)]
#[must_use = "a feed does nothing until `next` is called"]
pub struct Feed {
    feed: crate::Feed,
    driver: Arc<Driver>,
}

/// A handle to the background I/O thread. Dropping the handle stops the thread.
#[derive(Debug)]
struct Driver {
    handle: Handle,
    _ends_when_dropped: oneshot::Sender<()>,
}

impl Client {
    /// Connects to the first of `addresses` that answers; see [`crate::Client::connect`].
    ///
    /// # Errors
    /// The errors of the async method, or the background thread could not be started.
    pub fn connect<A: AsRef<str>>(addresses: &[A]) -> Result<Client, Error> {
        Client::connect_with(RetryPolicy::until_timeout(), addresses)
    }

    /// Like `connect`, with a custom retry policy.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub fn connect_with<A: AsRef<str>>(policy: RetryPolicy, addresses: &[A]) -> Result<Client, Error> {
        Client::start(crate::Client::connect_with(policy, addresses))
    }

    /// Connects as the user of `login`, with TLS if the login has a CA file; see [`crate::Client::connect_as`].
    ///
    /// ```
    /// use rondo_client::{Login, Options, blocking::Client};
    /// # use rondo_fake_server::FakeServer;
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = FakeServer::start_closed("shop", "secret");
    /// # let (address, ca_file) = (server.address(), server.ca_file());
    /// let client = Client::connect_as(Login::new("shop", "secret").trust_pem(ca_file)?, &[address])?;
    /// client.put("greeting", "hello", &Options::new())?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The errors of the async method, or the background thread could not be started.
    pub fn connect_as<A: AsRef<str>>(login: Login, addresses: &[A]) -> Result<Client, Error> {
        Client::start(crate::Client::connect_as(login, addresses))
    }

    /// Connects to the primary among `sites`, and follows it; see [`crate::Client::connect_to_sites`].
    ///
    /// # Errors
    /// The errors of the async method, or the background thread could not be started.
    pub fn connect_to_sites(login: Login, sites: &Sites) -> Result<Client, Error> {
        Client::start(crate::Client::connect_to_sites(login, sites))
    }

    fn start(connecting: impl Future<Output = Result<crate::Client, Error>>) -> Result<Client, Error> {
        let not_started = |error: io::Error| unreachable(&"this process".into(), error);
        let driver = Driver::start().map_err(not_started)?;
        let client = driver.handle.block_on(connecting)?;
        Ok(Client { client, driver: Arc::new(driver) })
    }

    /// Reads a key (1 B to 4 KiB). A missing key is not an error.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn get(&self, key: impl AsRef<[u8]>, options: &Options) -> Result<Get, Error> {
        self.driver.handle.block_on(self.client.get(key, options))
    }

    /// Writes a value (at most 1 MiB) with the causal context of `options`; see [`crate::Client::put`].
    ///
    /// # Errors
    /// See [`Error`]; [`Error::changed`] tells whether the write may have happened.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>, options: &Options) -> Result<Written, Error> {
        self.driver.handle.block_on(self.client.put(key, value, options))
    }

    /// Writes a copy of a borrowed value (at most 1 MiB); see [`crate::Client::put_slice`].
    ///
    /// # Errors
    /// See [`Error`]; [`Error::changed`] tells whether the write may have happened.
    pub fn put_slice(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: &Options,
    ) -> Result<Written, Error> {
        self.driver.handle.block_on(self.client.put_slice(key, value, options))
    }

    /// Deletes a key (1 B to 4 KiB) with the causal context of `options`.
    ///
    /// # Errors
    /// See [`Error`]; [`Error::changed`] tells whether the deletion may have happened.
    pub fn delete(&self, key: impl AsRef<[u8]>, options: &Options) -> Result<Written, Error> {
        self.driver.handle.block_on(self.client.delete(key, options))
    }

    /// Atomically changes a key in a register keyspace if `condition` holds; see [`crate::Client::change`].
    ///
    /// # Errors
    /// See [`Error`]; [`Error::changed`] tells whether the change may have been made.
    pub fn change(
        &self,
        key: impl AsRef<[u8]>,
        condition: Condition,
        action: Action,
        options: &Options,
    ) -> Result<Change, Error> {
        self.driver.handle.block_on(self.client.change(key, condition, action, options))
    }

    /// Reads a key, passes its values to `function`, and writes the result; see [`crate::Client::update`]. `function`
    /// may use this client.
    ///
    /// # Errors
    /// The errors of the async method.
    pub fn update<V: Into<Bytes>>(
        &self,
        key: impl AsRef<[u8]>,
        options: &Options,
        mut function: impl FnMut(&[Bytes]) -> Option<V>,
    ) -> Result<Option<Bytes>, Error> {
        let mut update = self.driver.handle.block_on(self.client.begin_update(key, options))?;
        loop {
            let value = function(update.values()).map(Into::into);
            if self.driver.handle.block_on(update.commit(value.clone()))? {
                return Ok(value);
            }
        }
    }

    /// Watches 1 to 1,024 keys; see [`crate::Client::watch`].
    pub fn watch<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>, options: &Options) -> Watch {
        Watch { watch: self.client.watch(keys, options), driver: Arc::clone(&self.driver) }
    }

    /// Starts a change feed for all keys of a keyspace, or for the keys with a prefix; see [`crate::Client::feed`].
    pub fn feed(&self, wanted: &FeedWanted, options: &Options) -> Feed {
        Feed { feed: self.client.feed(wanted, options), driver: Arc::clone(&self.driver) }
    }

    /// Acquires a lock, waiting up to `wait`. Returns `None` if another client holds the lock for all that time; see
    /// [`crate::Client::lock_within`].
    ///
    /// # Errors
    /// The errors of the async method.
    pub fn lock_within(
        &self,
        name: impl AsRef<[u8]>,
        lease: Duration,
        wait: Duration,
        options: &Options,
    ) -> Result<Option<Lock>, Error> {
        let lock = self.driver.handle.block_on(self.client.lock_within(name, lease, wait, options))?;
        Ok(lock.map(|lock| Lock { fence: lock.fence(), lock: Some(lock), driver: Arc::clone(&self.driver) }))
    }

    /// Acquires a lock, and waits until `stop` completes; see [`crate::Client::lock_until`]. The client's background
    /// thread polls `stop`, which may be the receiving end of a channel.
    ///
    /// # Errors
    /// The errors of the async method.
    pub fn lock_until(
        &self,
        name: impl AsRef<[u8]>,
        lease: Duration,
        stop: impl Future<Output = ()> + Send + 'static,
        options: &Options,
    ) -> Result<Option<Lock>, Error> {
        let lock = self.driver.handle.block_on(self.client.lock_until(name, lease, stop, options))?;
        Ok(lock.map(|lock| self.wrap(lock)))
    }

    /// Acquires a lock, and waits for as long as another client holds it; see [`crate::Client::lock`].
    ///
    /// # Errors
    /// The errors of the async method.
    pub fn lock(&self, name: impl AsRef<[u8]>, lease: Duration, options: &Options) -> Result<Lock, Error> {
        self.driver.handle.block_on(self.client.lock(name, lease, options)).map(|lock| self.wrap(lock))
    }

    /// Like [`Client::lock`], but returns `None` if another client holds the lock.
    ///
    /// # Errors
    /// The errors of the async method.
    pub fn try_lock(&self, name: impl AsRef<[u8]>, lease: Duration, options: &Options) -> Result<Option<Lock>, Error> {
        Ok(self.driver.handle.block_on(self.client.try_lock(name, lease, options))?.map(|lock| self.wrap(lock)))
    }

    fn wrap(&self, lock: crate::Lock) -> Lock {
        Lock { fence: lock.fence(), lock: Some(lock), driver: Arc::clone(&self.driver) }
    }

    /// Runs many operations concurrently and returns their results in order; see [`crate::Client::batch`].
    #[must_use = "each operation has a result of its own, which may be an error"]
    pub fn batch(&self, operations: Vec<Operation>, options: &Options) -> Vec<Result<Outcome, Error>> {
        self.driver.handle.block_on(self.client.batch(operations, options))
    }

    /// Returns one page of the keys of a keyspace; see [`crate::Client::keys`].
    ///
    /// # Errors
    /// See [`Error`].
    pub fn keys(&self, wanted: &KeysWanted, options: &Options) -> Result<Keys, Error> {
        self.driver.handle.block_on(self.client.keys(wanted, options))
    }

    /// Names the rack in which this program runs; see [`crate::Client::set_rack`].
    pub fn set_rack(&self, rack: impl AsRef<str>) {
        self.client.set_rack(rack);
    }

    /// Sets the bound of the connections for requests; see [`crate::Client::set_max_connections`].
    pub fn set_max_connections(&self, connections: usize) {
        self.client.set_max_connections(connections);
    }

    /// Sets the limits of the cache for gets with [`Options::max_staleness`]; see [`crate::Client::bound_cache`].
    pub fn bound_cache(&self, bounds: CacheBounds) {
        self.client.bound_cache(bounds);
    }

    /// Measures the round-trip time to the node at `address`, or to any node if it is `None`.
    ///
    /// # Errors
    /// The node could not be reached or did not answer.
    pub fn ping(&self, address: Option<&str>) -> Result<Duration, Error> {
        self.driver.handle.block_on(self.client.ping(address))
    }

    /// Returns the client's current copy of the topology.
    pub fn routing(&self) -> Arc<Routing> {
        self.client.routing()
    }

    /// Fetches the topology from the cluster.
    ///
    /// # Errors
    /// No node returned the topology.
    pub fn refresh(&self) -> Result<Arc<Routing>, Error> {
        self.driver.handle.block_on(self.client.refresh())
    }
}

impl Watch {
    /// Waits for the next event.
    ///
    /// # Errors
    /// See [`crate::Watch::next`].
    #[expect(clippy::should_implement_trait, reason = "a watch has no end, and the async one has the same method")]
    pub fn next(&mut self) -> Result<WatchEvent, Error> {
        self.driver.handle.block_on(self.watch.next())
    }

    /// Like `next`, but returns `None` if no event comes within `timeout`.
    ///
    /// # Errors
    /// See [`crate::Watch::next`].
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<WatchEvent>, Error> {
        self.driver.handle.block_on(async { tokio::time::timeout(timeout, self.watch.next()).await.ok().transpose() })
    }
}

impl Feed {
    /// Waits for the next event.
    ///
    /// # Errors
    /// See [`crate::Feed::next`].
    #[expect(clippy::should_implement_trait, reason = "a feed has no end, and the async one has the same method")]
    pub fn next(&mut self) -> Result<FeedEvent, Error> {
        self.driver.handle.block_on(self.feed.next())
    }

    /// Like `next`, but returns `None` if no event comes within `timeout`.
    ///
    /// # Errors
    /// See [`crate::Feed::next`].
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<FeedEvent>, Error> {
        self.driver.handle.block_on(async { tokio::time::timeout(timeout, self.feed.next()).await.ok().transpose() })
    }

    /// Returns why the feed's cursor was rejected, if the feed ended because of an unusable cursor.
    pub fn cursor_error(&self) -> Option<CursorError> {
        self.feed.cursor_error()
    }
}

impl Lock {
    /// Returns the fencing token, which is greater than the token of every earlier holder of this lock.
    pub fn fence(&self) -> u64 {
        self.fence
    }

    /// Returns whether the lock is still held. Returns false once the lease may have expired, because it could not be
    /// renewed or the lock's key was changed.
    pub fn is_held(&self) -> bool {
        self.lock.as_ref().is_some_and(crate::Lock::is_held)
    }

    /// Returns how long the lock stays held if no further renewal succeeds. It is zero once the lock is lost.
    pub fn time_left(&self) -> Duration {
        self.lock.as_ref().map_or(Duration::ZERO, crate::Lock::time_left)
    }

    /// Releases the lock. Returns false if the lock had already been lost.
    ///
    /// # Errors
    /// See [`Error`]. The lock then expires with its lease.
    pub fn release(mut self) -> Result<bool, Error> {
        self.lock.take().map_or(Ok(false), |lock| self.driver.handle.block_on(lock.release()))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Block until the lock is released, because the process may exit next. Skip this inside an async runtime, where
        // blocking would panic.
        if let Some(lock) = self.lock.take().filter(|_| Handle::try_current().is_err()) {
            let _ = self.driver.handle.block_on(lock.release());
        }
    }
}

impl Driver {
    fn start() -> io::Result<Driver> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (sender, dropped) = oneshot::channel::<()>();
        std::thread::Builder::new().name("rondo-client".to_owned()).spawn(move || {
            // Drive the runtime until `sender` is dropped. `dropped` then returns an error, which is the expected way
            // to stop.
            let _ = runtime.block_on(dropped);
        })?;
        Ok(Driver { handle, _ends_when_dropped: sender })
    }
}
