//! The client's limits, each with its unit and reason.

use core::time::Duration;

/// Maximum number of requests in flight per connection. At this limit, the server stops reading from the connection.
pub const IN_FLIGHT_MAX: usize = rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
/// Maximum number of requests queued in this process per connection. Further callers wait, at most until their timeout.
pub const QUEUED_PER_CONNECTION_MAX: usize = 1024;
/// Maximum bytes of queued requests that are combined into one socket write. Further requests wait for the next write.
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
/// How long an address is tried last after a connection to it failed or was lost. If a request to it timed out instead,
/// the period is as long as the caller waited, but at least this long. A node that rejected this client is not
/// contacted at all during the period.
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
/// Maximum number of pending watch requests on one connection; further ones use another connection. It is below
/// [`IN_FLIGHT_MAX`] to leave capacity for requests that have timed out but still count as in flight.
pub const WATCHES_PER_CONNECTION_MAX: usize = IN_FLIGHT_MAX / 8 * 7;
/// Maximum number of connections for watches to one shard: enough for all the watches that a shard accepts.
pub const WATCH_CONNECTIONS_PER_SHARD_MAX: usize = 32;
/// Default memory budget of a change feed, in bytes. It is enough for the states of 87,000 keys plus 8 MiB of values in
/// transit.
pub const FEED_MEMORY_BYTES: usize = 32 * 1024 * 1024;
/// Maximum total size, in bytes per keyspace, of the cached values that are kept up to date by a watch.
pub const WATCHED_VALUES_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long the cache keeps watching a key for changes after the last get of that key.
pub const WATCHED_KEY_KEPT: Duration = Duration::from_secs(60);
/// Minimum interval between changes to the set of keys that the client's cache watches. Changes are limited because
/// each one makes the replicas list the watched keys again.
pub const WATCHED_CHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum duration of the long polls that keep watched cache entries up to date. It applies even if gets set a very
/// small `max_staleness`.
pub const WATCHED_WAIT_MIN: Duration = Duration::from_millis(30);
/// The most bytes that one watch or feed takes of a shared memory budget, unless a single value is larger.
pub const SHARED_MEMORY_BYTES_EACH: u32 = 2 * 1024 * 1024;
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
/// How long before the end of its lease a holder treats its lock as lost. The margin allows for clock skew: by another
/// node's clock, the lease can expire this much earlier.
pub const LEASE_MARGIN: Duration = Duration::from_secs(1);
/// Shortest lease that a lock can have: the safety margin [`LEASE_MARGIN`], plus one second in which to renew the
/// lease.
pub const LEASE_MIN: Duration = Duration::from_secs(2);
/// Longest lease of a lock.
pub const LEASE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Delay before a failed renewal of a lease is tried again.
pub const RENEWAL_RETRY_AFTER: Duration = Duration::from_millis(50);
/// Maximum delay before the first retry to acquire a lock, if the client has to poll because it cannot watch the lock.
/// The limit doubles with each further attempt.
pub const LOCK_BACKOFF_FIRST: Duration = Duration::from_millis(10);
/// Upper limit of the backoff between attempts to acquire a lock. It also bounds how long a released lock stays free
/// while a client is waiting.
pub const LOCK_BACKOFF_MAX: Duration = Duration::from_millis(250);

const _: () = assert!(rondo_protocol::limits::VALUE_BYTES_MAX < BATCH_FRAME_BYTES);
