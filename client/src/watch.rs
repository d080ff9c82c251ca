//! Watches keys: returns their current states, and then each later state.
//!
//! A [`Watch`] drives the [`Follower`] of the protocol, which decides what to ask. It begins requests only inside
//! [`Watch::next`], so a program that stops reading causes no more work.

mod requests;

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use ahash::AHashMap;
use bytes::Bytes;
use rondo_protocol::limits::{WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX, WATCH_WAIT_MAX};
use rondo_protocol::node::NodeId;
use rondo_protocol::now;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::watch::{Follower, FollowerEvent, FollowerFailure};
use rondo_protocol::wire::reply::Refusal;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::client::{Client, wrong_kind};
use crate::error::{BadInput, Error};
use crate::options::Options;
use crate::outcome::{Get, Outcome};
use crate::routing::Routing;
use crate::session::{WatchReply, outcome_of};
use requests::EndedRequest;

/// The error for a keyspace that was dropped, or that the user may not read.
const UNKNOWN_KEYSPACE: Error = Error::Refused { refusal: Refusal::UnknownKeyspace, retry_after: None };

/// A watch of keys; see [`Client::watch`]. Dropping it ends the watch.
#[derive(Debug)]
#[must_use = "a watch does nothing until `next` is called"]
pub struct Watch {
    client: Client,
    options: Options,
    follower: Follower,
    /// The topology that the follower knows; `None` if it must be routed again.
    routing: Option<Arc<Routing>>,
    /// The outcomes of requests. The follower bounds the number of its requests.
    ended: (mpsc::UnboundedSender<EndedRequest>, mpsc::UnboundedReceiver<EndedRequest>),
    /// The latest error at each node.
    errors: AHashMap<NodeId, Error>,
    /// The error that has ended the watch.
    fatal: Option<Error>,
}

/// An event of a [`Watch`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum WatchEvent {
    /// The first state of a key, or a later one. States in between may be skipped.
    Key {
        /// The key, without its keyspace.
        key: Bytes,
        /// The state, as a get returns it. It has no values if the key is absent, deleted or expired.
        get: Get,
    },
    /// The earlier events cover all writes that a strict majority acknowledged before `as_of`. The first such event
    /// follows the first states of all keys. On a healthy cluster the next one comes within about ten seconds.
    Current {
        /// A time of this process's clock.
        as_of: std::time::Instant,
    },
}

impl Client {
    /// Watches 1 to 1,024 keys of the keyspace of `options`, with at most 256 KiB in total. [`Watch::next`] returns the
    /// current state of each key, and then its later states, never an older one after a newer one.
    ///
    /// A watch always reads a strict majority, and continues through node failures and ring changes. Of `options` it
    /// uses only the keyspace and the timeout. Invalid arguments are reported by [`Watch::next`].
    ///
    /// ```no_run
    /// # async fn run(client: rondo_client::Client) -> Result<(), rondo_client::Error> {
    /// use rondo_client::{Options, WatchEvent};
    ///
    /// let mut watch = client.watch(["config"], &Options::new());
    /// loop {
    ///     match watch.next().await {
    ///         Ok(WatchEvent::Key { get, .. }) => println!("{:?}", get.value()),
    ///         Ok(_) => {}
    ///         Err(error) if error.is_retryable() => eprintln!("the value may be stale: {error}"),
    ///         Err(error) => return Err(error),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = K>, options: &Options) -> Watch {
        let mut watch = Watch::new(self, options);
        watch.fatal = watch.add_all(keys).err();
        watch
    }
}

impl Watch {
    /// Creates a watch without keys.
    pub(crate) fn new(client: &Client, options: &Options) -> Watch {
        Watch {
            client: client.clone(),
            options: options.clone(),
            follower: Follower::new(WATCH_WAIT_MAX, options.timeout),
            routing: None,
            ended: mpsc::unbounded_channel(),
            errors: AHashMap::new(),
            fatal: None,
        }
    }

    fn add_all<K: AsRef<[u8]>>(&mut self, keys: impl IntoIterator<Item = K>) -> Result<(), Error> {
        self.options.check().map_err(Error::BadInput)?;
        let (mut count, mut bytes) = (0, 0);
        for key in keys.into_iter().take(WATCH_KEYS_MAX + 1) {
            let key = key.as_ref();
            (count, bytes) = (count + 1, bytes + key.len());
            self.follower.add(self.object_key(key).ok_or(Error::BadInput(BadInput::Key { bytes: key.len() }))?);
        }
        if !(1..=WATCH_KEYS_MAX).contains(&count) || WATCH_KEYS_BYTES_MAX < bytes {
            let reason = "a watch needs 1 to 1024 keys, with at most 256 KiB in total";
            return Err(Error::unsuitable_keyspace(&self.options.keyspace, reason));
        }
        Ok(())
    }

    /// Waits for the next event. The future may be dropped at any point without losing an event.
    ///
    /// # Errors
    /// - A [retryable](Error::is_retryable) error: for the timeout of the options, requests have failed at too many
    ///   replicas of some key. The watch goes on with the next call, and misses nothing.
    /// - [`Error::Rejected`]: too many replicas run a version without watches, have their maximum of watches, or refuse
    ///   the login. The watch tries again with the next call.
    /// - [`Refusal::UnknownKeyspace`]: the keyspace does not exist, or the user may not read it. The watch has ended,
    ///   and returns this error from then on. The same holds for invalid arguments of [`Client::watch`].
    pub async fn next(&mut self) -> Result<WatchEvent, Error> {
        Ok(self.next_with_time().await?.0)
    }

    /// Like `next`, but also returns the time as of which the event holds, in the clock of the pool.
    pub(crate) async fn next_with_time(&mut self) -> Result<(WatchEvent, Duration), Error> {
        loop {
            if let Some(error) = &self.fatal {
                return Err(error.clone());
            }
            if let Some(event) = self.follower.next_event() {
                return self.convert(event);
            }
            match self.route().await {
                Ok(routing) => self.exchange(&routing).await,
                Err(error @ Error::Refused { refusal: Refusal::UnknownKeyspace, .. }) => self.fatal = Some(error),
                Err(error) => return Err(error),
            }
        }
    }

    /// Passes the client's current topology to the follower, and returns it.
    async fn route(&mut self) -> Result<Arc<Routing>, Error> {
        if let Some(routing) = self.routing.as_ref().filter(|known| Arc::ptr_eq(known, &self.client.routing())) {
            return Ok(Arc::clone(routing));
        }
        self.client.keyspace(&self.options).await?;
        let routing = self.client.routing();
        let keyspace = routing.keyspaces().iter().find(|keyspace| keyspace.name.as_bytes() == self.options.keyspace);
        let shards = |node| routing.node(node).and_then(|node| node.shards).unwrap_or(NonZeroU16::MIN);
        self.follower.route(routing.epoch(), routing.ring(), keyspace.ok_or(UNKNOWN_KEYSPACE)?.replicas, shards);
        self.errors.retain(|node, _| routing.node(*node).is_some());
        self.routing = Some(Arc::clone(&routing));
        Ok(routing)
    }

    /// Begins the requests that are due, and waits until one ends or the follower's timer does.
    async fn exchange(&mut self, routing: &Routing) {
        let now = self.now();
        for request in self.follower.take_requests(now) {
            requests::spawn(self.client.pool(), routing, request, self.options.timeout, self.ended.0.clone());
        }
        let wake = self.follower.next_wake(now).map(|wake| self.instant_of(wake));
        let mut ended = tokio::select! {
            ended = self.ended.1.recv() => ended,
            () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => None,
        };
        while let Some(request) = ended {
            self.on_ended(request);
            ended = self.ended.1.try_recv().ok();
        }
    }

    fn on_ended(&mut self, EndedRequest { id, node, is_read, outcome }: EndedRequest) {
        let now = self.now();
        match outcome {
            Ok(WatchReply::Changes(reply)) => self.follower.on_changes(id, &reply),
            Ok(WatchReply::Read(answer)) => drop(self.follower.on_read(id, *answer, now)),
            // Only `CHANGES` proves that the node is not behind the client's topology.
            Err(error @ Error::Refused { refusal: Refusal::UnknownKeyspace, .. }) if !is_read => {
                self.fatal = Some(error)
            }
            Err(error) => {
                let is_lasting = matches!(error, Error::Rejected { .. });
                let failure = if is_lasting { FollowerFailure::Lasting } else { FollowerFailure::Transient };
                self.errors.insert(node, error);
                self.follower.on_failure(id, failure, now);
            }
        }
    }

    fn convert(&self, event: FollowerEvent) -> Result<(WatchEvent, Duration), Error> {
        let age = |time: now::Instant| time - now::Instant::default();
        match event {
            FollowerEvent::Key { key, answer, asked_at } => match outcome_of(answer)? {
                Outcome::Get(get) => {
                    Ok((WatchEvent::Key { key: key.routed().slice_ref(key.key()), get }, age(asked_at)))
                }
                Outcome::Written(_) | Outcome::Change(_) => Err(wrong_kind()),
            },
            FollowerEvent::Current(time) => {
                Ok((WatchEvent::Current { as_of: self.instant_of(time).into_std() }, age(time)))
            }
            // The follower itself fails only the reads of a node whose clock is behind.
            FollowerEvent::Stalled { node } => Err(self
                .errors
                .get(&node)
                .cloned()
                .unwrap_or(Error::Refused { refusal: Refusal::ClockSkew, retry_after: None })),
        }
    }

    fn object_key(&self, key: &[u8]) -> Option<ObjectKey> {
        ObjectKey::new(&self.options.keyspace, key)
    }

    /// The current time in the follower's clock, which is that of the pool.
    fn now(&self) -> now::Instant {
        now::Instant::default() + self.client.pool().age(Instant::now())
    }

    fn instant_of(&self, time: now::Instant) -> Instant {
        self.client.pool().started_at + (time - now::Instant::default())
    }
}
