//! Watches keys: returns their current states, and then each later state.
//!
//! The protocol's [`Follower`] state machine decides which requests a watch sends. A [`Watch`] performs the I/O for
//! that state machine.

pub(crate) mod cached;
mod epoch_survey;
pub(crate) mod exchange;
pub(crate) mod memory;
mod ordered_read;
mod requests;

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_wire::limits::{WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX, WATCH_WAIT_MAX};
use rondo_wire::now;
use rondo_wire::ring::ObjectKey;
use rondo_wire::watch::{Follower, FollowerEvent, Following};
use tokio::sync::Semaphore;

use crate::client::Client;
use crate::error::{BadInput, Error};
use crate::limits::WATCHED_WAIT_MIN;
use crate::options::Options;
use crate::outcome::Get;
use exchange::{Exchange, shards_in, state_of};

/// A watch of keys; see [`Client::watch`]. Dropping it ends the watch.
#[derive(Debug)]
#[must_use = "a watch does nothing until `next` is called"]
pub struct Watch {
    exchange: Exchange,
    follower: Follower,
}

/// An event of a [`Watch`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum WatchEvent {
    /// The initial state of a watched key, or a later state. Intermediate states may be skipped.
    Key {
        /// The key, without its keyspace.
        key: Bytes,
        /// The state, as a get returns it. It has no values if the key is absent, deleted or expired.
        get: Get,
    },
    /// The watch is up to date as of `as_of`. Events already delivered reflect every write that a strict majority of
    /// replicas acknowledged before that time. This event first occurs after the initial state of every key has been
    /// reported. On a healthy cluster it repeats within about 20 seconds.
    Current {
        /// The watch has caught up to this time, on the local clock.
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
    /// When a client of several sites moves, the watch reports each key again. After a promotion that state may be
    /// older, because the new primary may lack the last writes.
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
        if watch.exchange.fatal.is_none() {
            watch.exchange.fatal = watch.add_all(keys).err();
        }
        watch
    }
}

impl Watch {
    /// Creates a watch without keys.
    fn new(client: &Client, options: &Options) -> Watch {
        Watch { exchange: Exchange::new(client, options), follower: Follower::new(WATCH_WAIT_MAX, options.timeout) }
    }

    fn add_all<K: AsRef<[u8]>>(&mut self, keys: impl IntoIterator<Item = K>) -> Result<(), Error> {
        let (mut count, mut bytes) = (0, 0);
        for key in keys.into_iter().take(WATCH_KEYS_MAX + 1) {
            let key = key.as_ref();
            (count, bytes) = (count + 1, bytes + key.len());
            self.follower.add(self.object_key(key).ok_or(Error::BadInput(BadInput::Key { bytes: key.len() }))?);
        }
        if !(1..=WATCH_KEYS_MAX).contains(&count) || WATCH_KEYS_BYTES_MAX < bytes {
            let reason = "a watch needs 1 to 1024 keys, with at most 256 KiB in total";
            return Err(Error::unsuitable_keyspace(&self.exchange.options.keyspace, reason));
        }
        Ok(())
    }

    /// Waits for the next event. The future may be dropped at any point without losing an event.
    ///
    /// # Errors
    /// - A [retryable](Error::is_retryable) error: requests to too many replicas of some key have been failing for as
    ///   long as the timeout in the options. The next call continues the watch, and no change is missed.
    /// - [`Error::Rejected`]: too many replicas run a version without watches, have reached their limit of watches,
    ///   refuse the login, or belong to another cluster than the one that the client connected to. The next call tries
    ///   again.
    /// - [`Refusal::UnknownKeyspace`](crate::Refusal::UnknownKeyspace): the keyspace does not exist, or the user is not
    ///   allowed to read it. The watch has ended, and returns this error from then on. Invalid arguments of
    ///   [`Client::watch`] end it in the same way.
    pub async fn next(&mut self) -> Result<WatchEvent, Error> {
        Ok(self.next_with_time().await?.0)
    }

    /// Limits the memory used by values that have arrived but that the program has not consumed yet. Each value holds
    /// one permit of the semaphore `bytes` per byte. If too few permits are free, the value is read again later.
    ///
    /// Many watches and feeds can share one semaphore, which should have enough permits for the largest value. Each
    /// watch or feed holds at most 2 MiB of values, or a single larger value.
    pub fn share_memory(mut self, bytes: Arc<Semaphore>) -> Watch {
        self.exchange.memory = Some(memory::ValueMemory::new(bytes));
        self
    }

    /// Sets the long-poll timeout: how long a replica holds each request open while it waits for a change. The range is
    /// 30 ms to 20 s, and the default is 20 s. It applies to future requests. An idle watch sends new requests this
    /// often.
    ///
    /// Choose a short timeout for a short-lived watch. After a watch is dropped, its long polls stay open until they
    /// time out, and count against each replica's limit of watches.
    pub fn set_wait(&mut self, wait: Duration) {
        self.follower.set_wait(wait.clamp(WATCHED_WAIT_MIN, WATCH_WAIT_MAX));
    }

    /// Like `next`, but also returns a timestamp: the event is known to be up to date as of that time. The timestamp is
    /// relative to the creation of the connection pool.
    async fn next_with_time(&mut self) -> Result<(WatchEvent, Duration), Error> {
        let age = |time: now::Instant| time - now::Instant::default();
        loop {
            if let Some(error) = &self.exchange.fatal {
                return Err(error.clone());
            }
            if self.exchange.take_move() {
                self.follower.start_over();
            }
            match self.follower.next_event() {
                Some(FollowerEvent::Key { key, answer, asked_at }) => {
                    return state_of(&key, answer).map(|(key, get)| (WatchEvent::Key { key, get }, age(asked_at)));
                }
                Some(FollowerEvent::Current(time)) => {
                    return Ok((WatchEvent::Current { as_of: self.exchange.instant_of(time).into_std() }, age(time)));
                }
                Some(FollowerEvent::Stalled { node }) => return Err(self.exchange.on_stalled(node)),
                None => {}
            }
            if let Some((routing, copies)) = self.exchange.new_routing().await? {
                self.follower.route(routing.epoch(), routing.ring(), copies, shards_in(&routing));
                self.exchange.routing = Some(routing);
            }
            let now = self.exchange.now();
            self.exchange.run(&mut self.follower, now).await;
        }
    }

    /// Reads a key once more, and reports its state even if it is unchanged.
    pub(crate) fn repeat(&mut self, key: &[u8]) {
        self.object_key(key).iter().for_each(|key| self.follower.repeat(key));
    }

    fn add(&mut self, key: &[u8]) {
        self.object_key(key).into_iter().for_each(|key| self.follower.add(key));
        self.exchange.routing = None;
    }

    fn remove(&mut self, key: &[u8]) {
        self.object_key(key).iter().for_each(|key| self.follower.remove(key));
        self.exchange.routing = None;
    }

    fn object_key(&self, key: &[u8]) -> Option<ObjectKey> {
        ObjectKey::new(&self.exchange.options.keyspace, key)
    }
}
