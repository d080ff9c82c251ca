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
/// How long the client keeps waiting for a reply after the request's timeout has passed. At the timeout, the server
/// replies `Unknown` or `Refused`, which tells the caller more than a local timeout would.
pub const ANSWER_GRACE: Duration = Duration::from_millis(250);
/// A connection is considered dead if replies are overdue by this long and nothing has arrived in that time.
pub const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How long the client avoids an address after a connection to it failed or was lost. An avoided address is tried after
/// all others. If the connection was rejected, the address is not tried at all during this period.
///
/// After a request times out, the address is avoided for this period or for as long as the caller waited, whichever is
/// longer.
pub const ADDRESS_SHUNNED: Duration = Duration::from_secs(1);
/// Maximum period for which an unreachable address is tried only after all others. The period doubles with each
/// failure, because each attempt to connect may delay a caller by [`CONNECT_TIMEOUT`].
pub const ADDRESS_SHUNNED_MAX: Duration = Duration::from_secs(30);
/// How old the client's estimate of a node's clock may get before it is refreshed. The estimate may have drifted by 5
/// ms by then.
pub const CLOCK_AGE_MAX: Duration = Duration::from_secs(5);
/// Minimum interval between automatic topology refreshes.
pub const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Maximum number of connections per client. At this limit, a request for a shard without a connection is sent to a
/// connected shard of the same node, which forwards the request.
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
/// Minimum interval at which the client's cache adds keys to its watch or removes keys from it. The rate is limited
/// because each such update makes the replicas list the watched keys again.
pub const WATCHED_CHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum duration of the long polls that keep watched cache entries up to date. It applies even if gets set a very
/// small `max_staleness`.
pub const WATCHED_WAIT_MIN: Duration = Duration::from_millis(30);
/// The maximum number of bytes that one watch or feed may reserve from a memory budget that it shares with others. A
/// single larger value may exceed this limit.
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
/// A lock's holder treats the lock as lost this long before its lease ends. The margin allows for clock skew: by
/// another node's clock, the lease can expire this much earlier.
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
