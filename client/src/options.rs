//! What a request may say beside its key: the keyspace, how many replicas must answer and who counts, how long to wait.

use core::time::Duration;

use bytes::Bytes;
use rondo_protocol::limits::{KEYSPACE_NAME_BYTES_MAX, REQUEST_TIMEOUT_DEFAULT, REQUEST_TIMEOUT_MAX};
use rondo_protocol::wire::request::{Level, QuorumKind, RequestOptions};

use crate::error::BadInput;
use crate::outcome::Context;

/// The options of a request, in builder style. What is not said is the keyspace's own choice.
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
    pub(crate) ttl: Option<Duration>,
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
            ttl: None,
        }
    }
}

impl Options {
    /// Keyspace `default`, its own R, W and kind of quorum, five seconds, no context.
    pub fn new() -> Options {
        Options::default()
    }

    /// The keyspace, 1 to 64 bytes.
    #[must_use]
    pub fn keyspace(mut self, keyspace: impl AsRef<[u8]>) -> Options {
        self.keyspace = Bytes::copy_from_slice(keyspace.as_ref());
        self
    }

    /// R of a get, W of a put or delete.
    #[must_use]
    pub fn level(mut self, level: Level) -> Options {
        self.level = level;
        self
    }

    /// Whether only the key's replicas count, or others in their place too. The receipt says how it was.
    #[must_use]
    pub fn quorum(mut self, quorum: QuorumKind) -> Options {
        self.quorum = quorum;
        self
    }

    /// How long the caller waits, all retries counted. The deadline travels with the request: the cluster drops it unworked afterwards.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Options {
        self.timeout = timeout;
        self
    }

    /// What the writer has seen: the context of an earlier get or put of the same key. A put or delete replaces exactly that.
    #[must_use]
    pub fn context(mut self, context: Context) -> Options {
        self.context = context;
        self
    }

    /// Says that it does no harm if this write happens twice, so that it may be sent again after an unknown outcome.
    ///
    /// True of a write in a last-write-wins keyspace where nobody else writes the key at the same time: the second is a
    /// later write of the same value. Between two writers it can bring an overwritten value back, and in a
    /// siblings keyspace it can leave the value as two siblings; so it is off unless asked for.
    #[must_use]
    pub fn repeatable(mut self, is_repeatable: bool) -> Options {
        self.is_repeatable = is_repeatable;
        self
    }

    /// Says that a get is content with an answer that the cluster gave to this client (or a clone) for the same key and level, if it
    /// was asked no longer than this before the call. Gets that come while it is being asked wait for the same answer. Zero, the
    /// default, always asks the cluster.
    ///
    /// For keys that are read much more often than they change: a client that reads one a thousand times a second asks for it ten
    /// times with 100 ms. Everything that the level promises holds, as of that much earlier: what others have written since may be
    /// missing. What this client writes is never hidden: the next get after a write asks the cluster. A batch always does.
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

    /// How long the value stays that a put or change writes: then the key holds nothing. More than zero; [`Duration::MAX`] means for
    /// ever. If it is not said, the keyspace's own time holds.
    ///
    /// Nodes use their own clocks, so the value may expire half a second earlier or later. The holder of a lock must therefore stop a
    /// second before it expires. An addition does not extend the TTL of a counter.
    #[must_use]
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> Options {
        self.ttl = ttl.into();
        self
    }

    /// Whether the options can be right; what only the cluster knows is not looked at.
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

    /// What travels in the frame; until when the caller waits, the session says, and how long a value stays, its operation.
    pub(crate) fn on_the_wire(&self) -> RequestOptions {
        RequestOptions { level: self.level, quorum: self.quorum, ..RequestOptions::default() }
    }
}
