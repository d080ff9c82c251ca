//! The client's limits, each with its unit and reason.

use core::time::Duration;

/// Maximum number of requests in flight per connection. The server stops reading beyond it.
pub const IN_FLIGHT_MAX: usize = rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
/// Maximum number of requests queued in this process per connection. Further callers wait, at most until their timeout.
pub const QUEUED_PER_CONNECTION_MAX: usize = 1024;
/// Bytes of requests collected for one socket write. Later requests wait for the next write.
pub const WRITE_BYTES_MAX: usize = 256 * 1024;
/// Bytes requested per socket read.
pub const READ_BYTES: usize = 64 * 1024;
/// Bytes requested per socket read on a TLS connection: three records of maximum length.
pub const SEALED_READ_BYTES: usize = 48 * 1024;
/// Time to open a connection and finish the handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the client waits for a reply after the request's timeout. The server replies `Unknown` or `Refused` at the
/// timeout itself, which is more informative than a local timeout.
pub const ANSWER_GRACE: Duration = Duration::from_millis(250);
/// A connection is considered dead if replies are overdue by this long and nothing has arrived in that time.
pub const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How long a failed address is moved to the end of the list of targets, after a failed connect or a lost connection.
/// After a missing reply, this is the minimum: the period is as long as the caller waited. A node that rejected this
/// client is not contacted at all during the period.
pub const ADDRESS_SHUNNED: Duration = Duration::from_secs(1);
/// Maximum period for which an unreachable address is tried last. The period doubles with each failure, because each
/// attempt may cost a caller [`CONNECT_TIMEOUT`].
pub const ADDRESS_SHUNNED_MAX: Duration = Duration::from_secs(30);
/// Age at which the estimate of a node's clock is refreshed. It may have drifted by 5 ms by then.
pub const CLOCK_AGE_MAX: Duration = Duration::from_secs(5);
/// Minimum interval between automatic topology refreshes.
pub const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Maximum number of connections per client. Beyond it, a request for another shard is sent to a connected shard of the
/// same node, which forwards it.
pub const CONNECTIONS_MAX: usize = 4096;
/// Maximum number of pending watch requests on one connection before another connection is opened. The rest of
/// [`IN_FLIGHT_MAX`] is reserved for requests that have timed out.
pub const WATCHES_PER_CONNECTION_MAX: usize = IN_FLIGHT_MAX / 8 * 7;
/// Maximum number of connections for watches to one shard: enough for all the watches that a shard accepts.
pub const WATCH_CONNECTIONS_PER_SHARD_MAX: usize = 32;
/// Default memory budget of a change feed, in bytes. It is enough for the states of 87,000 keys plus 8 MiB of values in
/// transit.
pub const FEED_MEMORY_BYTES: usize = 32 * 1024 * 1024;
/// Maximum size of the values that a watch keeps fresh in the cache, for each keyspace, in bytes.
pub const WATCHED_VALUES_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a cached key that is kept fresh by a watch stays watched after its last get.
pub const WATCHED_KEY_KEPT: Duration = Duration::from_secs(60);
/// Minimum interval between changes to the set of keys that the cache watches. Each change makes the replicas list
/// those keys again.
pub const WATCHED_CHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum long-poll time for the requests of the watch that keeps the cache fresh, however little staleness the gets
/// allow.
pub const WATCHED_WAIT_MIN: Duration = Duration::from_millis(30);
/// Default maximum number of keys in the cache of get results.
pub const CACHE_ENTRIES_MAX: usize = 10_000;
/// Default maximum size of the cache of get results, in bytes.
pub const CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Overhead counted per cache entry, in bytes, in addition to its key, context and values.
pub const CACHE_ENTRY_BYTES: usize = 200;
/// Default maximum number of attempts per request, regardless of the retry budget.
pub const ATTEMPTS_MAX: usize = 16;
/// Maximum bytes of requests per batch frame, well below the protocol's frame limit.
pub const BATCH_FRAME_BYTES: usize = rondo_protocol::limits::FRAME_BODY_BYTES_MAX / 4;
/// Maximum delay before the first retry of a register update that hit a conflict. The limit doubles with each further
/// conflict.
pub const CONFLICT_BACKOFF_FIRST: Duration = Duration::from_millis(2);
/// Upper limit of the backoff after conflicting register updates. It is short, so that a client with many conflicts is
/// not starved by newly arriving clients.
pub const CONFLICT_BACKOFF_MAX: Duration = Duration::from_millis(64);
/// How long before the end of its lease a holder gives up a lock. By another node's clock, the lock's value can expire
/// this much earlier.
pub const LEASE_MARGIN: Duration = Duration::from_secs(1);
/// Shortest lease of a lock: [`LEASE_MARGIN`], and a second for renewals.
pub const LEASE_MIN: Duration = Duration::from_secs(2);
/// Longest lease of a lock.
pub const LEASE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Delay before a failed renewal of a lease is tried again.
pub const RENEWAL_RETRY_AFTER: Duration = Duration::from_millis(50);
/// Maximum delay before the second attempt to acquire a lock that cannot be watched. It doubles with each further attempt.
pub const LOCK_BACKOFF_FIRST: Duration = Duration::from_millis(10);
/// Upper limit of the backoff between attempts to acquire a lock. It also bounds how long a released lock stays free
/// while a client is waiting.
pub const LOCK_BACKOFF_MAX: Duration = Duration::from_millis(250);

const _: () = assert!(rondo_protocol::limits::VALUE_BYTES_MAX < BATCH_FRAME_BYTES);
