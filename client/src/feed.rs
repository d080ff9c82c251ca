//! Change feeds: stream the changes of all keys of a keyspace, or of the keys with a prefix. A feed can resume from a
//! cursor.

use std::sync::Arc;

use bytes::Bytes;
use rondo_wire::limits::{FEED_WAIT, KEY_BYTES_MAX};
use rondo_wire::message::reply::Refusal;
pub use rondo_wire::watch::feed::{CursorError, FeedCursor};
use rondo_wire::watch::feed::{FeedBeginning, FeedFollower, FeedFollowerEvent, FeedRoute, FeedSelection, RouteError};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::error::{BadInput, Error};
use crate::limits::{FEED_MEMORY_BYTES, REFRESH_INTERVAL_MIN};
use crate::options::Options;
use crate::outcome::Get;
use crate::watch::exchange::{Exchange, shards_in, state_of};
use crate::watch::memory::ValueMemory;

/// Selects which keys a [`Feed`] covers and where it starts. By default it covers all keys, and starts by listing their
/// current states.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FeedWanted {
    prefix: Bytes,
    part: (u16, u16),
    is_from_now: bool,
    cursor: Option<FeedCursor>,
    memory_bytes: usize,
}

/// A feed of changes; see [`Client::feed`]. Dropping it ends the feed.
#[derive(Debug)]
#[must_use = "a feed does nothing until `next` is called"]
pub struct Feed {
    exchange: Exchange,
    follower: FeedFollower,
    selection: FeedSelection,
    memory_bytes: usize,
    /// The cluster of the cursor from which the feed resumes.
    cursor_cluster: Option<u64>,
    cursor_error: Option<CursorError>,
}

/// An event of a [`Feed`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FeedEvent {
    /// Reports the state of a key. A key's reported state never goes back in time, even when the feed resumes from a
    /// cursor. The same state may be reported twice.
    Key {
        /// The key, without its keyspace.
        key: Bytes,
        /// The state of the key, as a get returns it. It has no values if the key is absent. Expiry produces no event,
        /// so the caller must check [`Get::expires_at`].
        get: Get,
    },
    /// A full listing of the keys begins, because the feed is starting, its cursor has expired, the cluster was
    /// restored to an earlier state, or another site has become the primary. The consumer should delete its stored
    /// cursor.
    Reset,
    /// Reports a position within a long listing. A feed that resumes from it continues the listing, and ends it with
    /// [`FeedEvent::Loaded`]. It does not repeat [`FeedEvent::Reset`].
    Listing {
        /// Store it only together with the set of keys that have had no event since `Reset`. A consumer that would lose
        /// that set ignores this event, and lists again after an interruption.
        cursor: FeedCursor,
    },
    /// The full listing of the keys is complete. The consumer should discard every key that has had no event since the
    /// last [`FeedEvent::Reset`].
    Loaded {
        /// The position from which the feed can resume. Store it only after the earlier events have been applied.
        cursor: FeedCursor,
    },
    /// Reports a new position (cursor) from which the feed can resume. This event occurs at most five times a second,
    /// and about every ten seconds on an idle cluster.
    Progress {
        /// The position from which the feed can resume. Store it only after the earlier events have been applied.
        cursor: FeedCursor,
        /// The feed is up to date as of this time, on the local clock. Events already delivered reflect every write
        /// that a strict majority of replicas acknowledged before it. The time does not advance while keys move between
        /// nodes.
        current: Option<std::time::Instant>,
    },
}

impl Default for FeedWanted {
    fn default() -> FeedWanted {
        FeedWanted {
            prefix: Bytes::new(),
            part: (0, 1),
            is_from_now: false,
            cursor: None,
            memory_bytes: FEED_MEMORY_BYTES,
        }
    }
}

impl FeedWanted {
    /// Returns the default settings: the feed covers all keys, and first reports the current state of each.
    pub fn new() -> FeedWanted {
        FeedWanted::default()
    }

    /// Selects the keys that begin with `prefix`, which has at most 4 KiB.
    #[must_use]
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> FeedWanted {
        self.prefix = Bytes::copy_from_slice(prefix.as_ref());
        self
    }

    /// Splits the keys by hash into `count` disjoint parts, and selects part number `index`, counted from 0. This lets
    /// several consumers divide the keys among themselves.
    #[must_use]
    pub fn part(mut self, index: u16, count: u16) -> FeedWanted {
        self.part = (index, count);
        self
    }

    /// Resumes an earlier feed after the position `cursor`. That feed must have had the same keyspace, `prefix` and
    /// `part` settings.
    #[must_use]
    pub fn cursor(mut self, cursor: impl Into<Option<FeedCursor>>) -> FeedWanted {
        self.cursor = cursor.into();
        self
    }

    /// Skips the initial snapshot of all keys. The feed then reports only writes that begin after its first
    /// [`FeedEvent::Progress`] event. Has no effect if the feed resumes from a cursor.
    #[must_use]
    pub fn from_now(mut self, is_from_now: bool) -> FeedWanted {
        self.is_from_now = is_from_now;
        self
    }

    /// Sets the feed's target memory use, in bytes. The default is 32 MiB. A smaller target makes the feed slower and
    /// causes more duplicate events. The feed also needs 4 KiB and one value for each shard of the cluster.
    #[must_use]
    pub fn memory(mut self, bytes: usize) -> FeedWanted {
        self.memory_bytes = bytes;
        self
    }
}

impl Client {
    /// Starts a change feed for the keyspace of `options`. A program that applies the events of [`Feed::next`]
    /// converges on the cluster's data, even across its own restarts, node failures and ring changes.
    ///
    /// The client must be able to reach all members. Only the keyspace and the timeout of `options` are used. Invalid
    /// arguments are reported by [`Feed::next`].
    ///
    /// ```no_run
    /// # async fn run(client: rondo_client::Client, saved: Option<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// use rondo_client::{FeedCursor, FeedEvent, FeedWanted, Options};
    ///
    /// let cursor = saved.map(|text| text.parse::<FeedCursor>()).transpose()?;
    /// let mut feed = client.feed(&FeedWanted::new().prefix("user:").cursor(cursor), &Options::new());
    /// loop {
    ///     match feed.next().await {
    ///         Ok(FeedEvent::Key { key, get }) => println!("{key:?} is {:?}", get.value()),
    ///         Ok(FeedEvent::Loaded { cursor } | FeedEvent::Progress { cursor, .. }) => println!("store {cursor}"),
    ///         Ok(_) => {}
    ///         Err(error) if error.is_retryable() => eprintln!("the feed is behind: {error}"),
    ///         Err(error) => return Err(error.into()),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn feed(&self, wanted: &FeedWanted, options: &Options) -> Feed {
        let (mut exchange, (index, count)) = (Exchange::new(self, options), wanted.part);
        let tokens = FeedSelection::slice(index, count);
        if KEY_BYTES_MAX < wanted.prefix.len() {
            exchange.fatal = Some(Error::BadInput(BadInput::Key { bytes: wanted.prefix.len() }));
        } else if tokens.is_none() {
            let reason = format!("there is no part {index} of {count} in the change feed: parts are counted from 0");
            exchange.fatal = Some(Error::unsuitable_keyspace(&options.keyspace, &reason));
        }
        let tokens = tokens.or(FeedSelection::slice(0, 1)).expect("the whole ring is a slice");
        let selection = FeedSelection { keyspace: options.keyspace.clone(), prefix: wanted.prefix.clone(), tokens };
        let beginning = match &wanted.cursor {
            Some(cursor) => FeedBeginning::Cursor(cursor.clone()),
            None if wanted.is_from_now => FeedBeginning::Now,
            None => FeedBeginning::Listing,
        };
        let follower =
            FeedFollower::new(selection.clone(), beginning, (FEED_WAIT, options.timeout), wanted.memory_bytes);
        let cursor_cluster = wanted.cursor.as_ref().map(FeedCursor::cluster_id);
        Feed { exchange, follower, selection, memory_bytes: wanted.memory_bytes, cursor_cluster, cursor_error: None }
    }
}

impl Feed {
    /// Waits for the next event. The future may be dropped at any point without losing an event.
    ///
    /// # Errors
    /// As [`Watch::next`](crate::Watch::next). Also [`Error::Rejected`] if the cursor cannot be used: the feed has then
    /// ended, and [`Feed::cursor_error`] has the reason. An expired cursor is not an error, but gives [`FeedEvent::Reset`].
    pub async fn next(&mut self) -> Result<FeedEvent, Error> {
        loop {
            if let Some(error) = &self.exchange.fatal {
                return Err(error.clone());
            }
            let has_begun = self.exchange.routing.is_some();
            // The events from the former site come first, because the cursor counts them as delivered.
            let has_events = self.follower.has_events();
            if !has_events {
                if self.exchange.take_move() && has_begun {
                    self.begin_again();
                }
                self.route().await?;
            }
            // A move during the routing may have given the positions of one site the topology of another.
            if !has_events && self.exchange.take_move() {
                self.begin_again();
                continue;
            }
            let now = self.exchange.now();
            let Some(event) = self.follower.next_event(now) else {
                self.exchange.run(&mut self.follower, now).await;
                continue;
            };
            return match event {
                FeedFollowerEvent::Key { key, answer } => {
                    state_of(&key, answer).map(|(key, get)| FeedEvent::Key { key, get })
                }
                FeedFollowerEvent::Reset => Ok(FeedEvent::Reset),
                FeedFollowerEvent::Listing(cursor) => Ok(FeedEvent::Listing { cursor }),
                FeedFollowerEvent::Loaded(cursor) => Ok(FeedEvent::Loaded { cursor }),
                FeedFollowerEvent::Progress { cursor, current } => {
                    let current = current.map(|time| self.exchange.instant_of(time)).map(Instant::into_std);
                    Ok(FeedEvent::Progress { cursor, current })
                }
                FeedFollowerEvent::Stalled { node } => Err(self.exchange.on_stalled(node)),
                FeedFollowerEvent::Recreated => Err(self.end_with(CursorError::KeyspaceDropped)),
            };
        }
    }

    /// Returns why the feed's cursor was rejected, if the feed ended because of an unusable cursor.
    pub fn cursor_error(&self) -> Option<CursorError> {
        self.cursor_error
    }

    /// Limits the memory of received values that the application has not consumed yet; see
    /// [`Watch::share_memory`](crate::Watch::share_memory).
    pub fn share_memory(mut self, bytes: Arc<Semaphore>) -> Feed {
        self.exchange.memory = Some(ValueMemory::new(bytes));
        self
    }

    async fn route(&mut self) -> Result<(), Error> {
        let mut is_refreshed = false;
        while let Some((routing, copies)) = self.exchange.new_routing().await? {
            let route =
                FeedRoute { cluster_id: routing.cluster_id(), epoch: routing.epoch(), ring: routing.ring(), copies };
            // The client has moved since the last look. The follower must keep its cursor for the former site.
            if self.exchange.routing.as_ref().is_some_and(|former| former.cluster_id() != routing.cluster_id()) {
                return Ok(());
            }
            if let Err(error) = self.exchange.client.pool().sockets.check_feed(routing.shard_count()) {
                return Err(self.exchange.fatal.insert(error).clone());
            }
            match self.follower.route(route, shards_in(&routing)) {
                Ok(()) => self.exchange.routing = Some(Arc::clone(&routing)),
                Err(RouteError::Cursor(CursorError::OtherCluster)) if self.has_cursor_of_other_site() => {
                    self.begin_again()
                }
                Err(RouteError::Cursor(error)) => return Err(self.end_with(error)),
                // Only a survey gives the client an earlier topology than it had.
                Err(RouteError::Outdated) if self.exchange.routing.is_some() => self.follower.start_over(),
                Err(RouteError::Outdated) if is_refreshed => match self.exchange.survey().await {
                    Some(epoch) if epoch == routing.epoch() => self.follower.start_over(),
                    Some(_) => {}
                    None => {
                        sleep(REFRESH_INTERVAL_MIN).await;
                        return Err(Error::Refused { refusal: Refusal::EpochTooOld, retry_after: None });
                    }
                },
                Err(RouteError::Outdated) => is_refreshed = self.exchange.client.refresh().await.map(|_| true)?,
            }
        }
        Ok(())
    }

    fn has_cursor_of_other_site(&self) -> bool {
        self.cursor_cluster.is_some_and(|cluster| self.exchange.client.pool().is_related(cluster))
    }

    /// Continues at the site to which the client has moved. That needs a listing, unless it has taken over by a switch.
    fn begin_again(&mut self) {
        let pool = self.exchange.client.pool();
        let (cluster_id, handover) = (pool.routing().cluster_id(), pool.feed_handover());
        let cursor = self.follower.resume_point().zip(handover);
        let cursor = cursor.and_then(|(cursor, handover)| cursor.handed_over(cluster_id, handover));
        self.cursor_cluster = cursor.as_ref().map(FeedCursor::cluster_id);
        let beginning = cursor.map_or(FeedBeginning::Listing, FeedBeginning::Cursor);
        let times = (FEED_WAIT, self.exchange.options.timeout);
        self.follower = FeedFollower::new(self.selection.clone(), beginning, times, self.memory_bytes);
    }

    fn end_with(&mut self, reason: CursorError) -> Error {
        self.cursor_error = Some(reason);
        let error = Error::unsuitable_keyspace(&self.exchange.options.keyspace, &reason.to_string());
        self.exchange.fatal.insert(error).clone()
    }
}
