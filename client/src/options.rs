//! Request options: keyspace, consistency level, quorum kind, timeout, context and TTL.

use core::time::Duration;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use rondo_wire::limits::{KEYSPACE_NAME_BYTES_MAX, REQUEST_TIMEOUT_DEFAULT, REQUEST_TIMEOUT_MAX};
use rondo_wire::message::request::{Level, QuorumKind, RequestOptions};

use crate::error::BadInput;
use crate::outcome::{Context, Get};
use crate::sent_frames::SentFrames;

/// The options of a request, in builder style. An unset level, quorum kind or TTL takes the keyspace's default.
///
/// ```
/// use rondo_client::{Level, Options};
/// use std::time::Duration;
///
/// let strong = Options::new().keyspace("carts").level(Level::Quorum).timeout(Duration::from_millis(500));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    pub(crate) keyspace: Bytes,
    pub(crate) level: Level,
    pub(crate) quorum: QuorumKind,
    pub(crate) timeout: Duration,
    pub(crate) context: Context,
    pub(crate) is_repeatable: bool,
    pub(crate) max_staleness: Duration,
    pub(crate) is_watched: bool,
    pub(crate) ttl: Option<Duration>,
    /// True if `ttl` counts from 1970.
    pub(crate) is_ttl_absolute: bool,
    pub(crate) keeps_expiry: bool,
    pub(crate) is_backdated: bool,
    /// How many of the key's nodes the first attempt skips.
    pub(crate) skipped_nodes: usize,
    pub(crate) class: RequestClass,
    /// The last part of the timeout in which a request that has changed nothing is not retried.
    pub(crate) reserve: Duration,
    pub(crate) sent_frames: Option<SentFrames>,
}

/// Separates the requests that keep or free a lock from the program's load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestClass {
    Ordinary,
    /// These requests have connections of their own, do not wait at the gate, and need no retry budget.
    Lease,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            keyspace: Bytes::from_static(b"default"),
            level: Level::Default,
            quorum: QuorumKind::Default,
            timeout: REQUEST_TIMEOUT_DEFAULT,
            context: Context::default(),
            is_repeatable: false,
            max_staleness: Duration::ZERO,
            is_watched: false,
            ttl: None,
            is_ttl_absolute: false,
            keeps_expiry: false,
            is_backdated: false,
            skipped_nodes: 0,
            class: RequestClass::Ordinary,
            reserve: Duration::ZERO,
            sent_frames: None,
        }
    }
}

impl Options {
    /// Returns the defaults: keyspace `default`, the keyspace's R, W and quorum kind, a timeout of 5 s, and no context.
    pub fn new() -> Options {
        Options::default()
    }

    /// The keyspace, 1 to 64 bytes.
    #[must_use]
    pub fn keyspace(mut self, keyspace: impl AsRef<[u8]>) -> Options {
        self.keyspace = Bytes::copy_from_slice(keyspace.as_ref());
        self
    }

    /// Sets the consistency level: R for a get, W for a put or delete.
    #[must_use]
    pub fn level(mut self, level: Level) -> Options {
        self.level = level;
        self
    }

    /// Selects a strict quorum (only the key's replicas count) or a sloppy one (fallback nodes count too). The receipt
    /// reports whether the quorum was strict.
    #[must_use]
    pub fn quorum(mut self, quorum: QuorumKind) -> Options {
        self.quorum = quorum;
        self
    }

    /// Sets the total timeout, including retries: greater than zero and at most 60 s; default 5 s. The deadline is sent
    /// with the request, and the cluster starts no work on it afterwards. A request that was sent waits up to 250 ms
    /// longer for the node's own report of the timeout.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Options {
        self.timeout = timeout;
        self
    }

    /// Sets the causal context, from an earlier get or put of the same key. A put or delete replaces the versions that
    /// it covers.
    #[must_use]
    pub fn context(mut self, context: Context) -> Options {
        self.context = context;
        self
    }

    /// Marks writes as idempotent, so that the client may retry one whose outcome is unknown.
    ///
    /// This is safe in a last-write-wins keyspace if the key has only one writer: the retry just writes the same value
    /// again. With two writers, a retry can bring back an overwritten value. In a siblings keyspace, it can store the
    /// value twice, as two siblings. The default is therefore false.
    #[must_use]
    pub fn repeatable(mut self, is_repeatable: bool) -> Options {
        self.is_repeatable = is_repeatable;
        self
    }

    /// Allows a get to return a result from the cache that this client and its clones share. The result must be for the
    /// same key and level, and must have been requested at most `max_staleness` before the call. Concurrent gets share
    /// one request. Zero, the default, bypasses the cache.
    ///
    /// Use it for keys that are read much more often than they change: with 100 ms, a thousand gets per second become
    /// ten requests. The level's guarantees hold as of the time of the cached request, so later writes of other clients
    /// may be missing. This client's own writes are always visible, because they invalidate the entry. Batches bypass
    /// the cache.
    ///
    /// ```
    /// use rondo_client::Options;
    /// use std::time::Duration;
    ///
    /// let front_page = Options::new().max_staleness(Duration::from_millis(100));
    /// ```
    #[must_use]
    pub fn max_staleness(mut self, max_staleness: Duration) -> Options {
        self.max_staleness = max_staleness;
        self
    }

    /// Keeps cached keys fresh by watching them for changes. Applies to keys read with [`Options::max_staleness`]. A
    /// get then needs no request; instead, the client reads the key once each time it changes. Changes become visible
    /// within milliseconds. If nodes fail, `max_staleness` still bounds the age of a result. Set `max_staleness` to a
    /// few seconds, because the watch polls each replica three times in that period.
    ///
    /// Up to 1,024 keys and 16 MiB of values are watched per keyspace. A key stays watched for a minute after its last
    /// get. Watches read from a strict majority of replicas. They therefore do not serve gets whose consistency level
    /// is `All` or an explicit count above one. While a majority answers, no get of a watched key returns an older
    /// state than an earlier one.
    #[must_use]
    pub fn watched(mut self, is_watched: bool) -> Options {
        self.is_watched = is_watched;
        self
    }

    /// Sets the TTL of the value that a put or change writes. It must be greater than zero; [`Duration::MAX`] means no
    /// expiry. If unset, the keyspace's default TTL applies.
    ///
    /// Nodes use their own clocks, so the value may expire half a second earlier or later. A program that uses the
    /// value as a lock must therefore stop its work a second before the TTL ends. Adding to a counter does not extend
    /// its TTL.
    #[must_use]
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> Options {
        self.ttl = ttl.into();
        self
    }

    /// Makes [`Client::update`](crate::Client::update) and [`Client::change`](crate::Client::change) give their value
    /// the expiry time of the value that it replaces, or none if that has none. Of several siblings the first to expire
    /// counts. [`Options::ttl`] then applies only if the key is absent. Other calls ignore this option.
    ///
    /// It costs a change an additional read.
    ///
    /// ```
    /// use rondo_client::Options;
    /// use std::time::Duration;
    ///
    /// // The first write opens a window of one minute, and later ones do not extend it.
    /// let window = Options::new().keyspace("registers").ttl(Duration::from_secs(60)).keep_expiry(true);
    /// ```
    #[must_use]
    pub fn keep_expiry(mut self, keeps_expiry: bool) -> Options {
        self.keeps_expiry = keeps_expiry;
        self
    }

    /// Records the frames of gets, writes and batches in `sent_frames`. For a node's own HTTP port.
    #[doc(hidden)]
    #[must_use]
    pub fn record_frames(mut self, sent_frames: Option<SentFrames>) -> Options {
        self.sent_frames = sent_frames;
        self
    }

    /// Returns the options of a request that renews or releases a lock.
    pub(crate) fn of_lease(&self) -> Options {
        Options { class: RequestClass::Lease, ..self.clone() }
    }

    /// Gives a put or delete in an `lww` keyspace the earliest time that is later than its context. It then replaces
    /// the version that was read, and loses against any concurrent write. Other keyspaces ignore this.
    #[must_use]
    pub fn backdated(mut self, is_backdated: bool) -> Options {
        self.is_backdated = is_backdated;
        self
    }

    /// Returns the options of a write that replaces the state `found`.
    pub(crate) fn replacing(self, found: &Get) -> Options {
        let keeps_expiry = self.keeps_expiry && found.is_found();
        let options = Options { context: found.context.clone(), keeps_expiry: false, ..self };
        if !keeps_expiry {
            return options;
        }
        let since_1970 = found.expires_at.map_or(Duration::MAX, |at| at.duration_since(UNIX_EPOCH).unwrap_or_default());
        Options { ttl: Some(since_1970), is_ttl_absolute: true, ..options }
    }

    /// Validates the keyspace name's length and the timeout. The cluster checks everything else.
    pub(crate) fn check(&self) -> Result<(), BadInput> {
        let keyspace = self.keyspace.len();
        if !(1..=KEYSPACE_NAME_BYTES_MAX).contains(&keyspace) {
            return Err(BadInput::Keyspace { bytes: keyspace });
        }
        if self.timeout.is_zero() || self.timeout > REQUEST_TIMEOUT_MAX {
            return Err(BadInput::Timeout { timeout: self.timeout });
        }
        Ok(())
    }

    /// Converts these options to their wire format, without the deadline and the TTL. The connection adds the deadline
    /// later, and each operation adds its own TTL.
    pub(crate) fn on_the_wire(&self) -> RequestOptions {
        let (level, quorum, is_ttl_absolute) = (self.level, self.quorum, self.is_ttl_absolute);
        RequestOptions { level, quorum, is_ttl_absolute, is_backdated: self.is_backdated, ..RequestOptions::default() }
    }
}
