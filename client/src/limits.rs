//! The client's limits, each with its unit and reason.

use core::time::Duration;

/// Maximum number of requests in flight per connection. At this limit, the server stops reading from the connection.
pub const IN_FLIGHT_MAX: usize = rondo_wire::limits::CONNECTION_IN_FLIGHT_MAX;
/// Maximum number of requests queued in this process per connection. Further callers wait, at most until their timeout.
pub const QUEUED_PER_CONNECTION_MAX: usize = 1024;
/// Maximum bytes of large requests queued per connection. Further callers wait, at most until their timeout. It bounds
/// the memory that timed-out requests occupy while a node does not read.
pub const QUEUED_BYTES_PER_CONNECTION_MAX: usize = 16 * 1024 * 1024;
/// A request of more bytes than this is large. Smaller ones are bounded by their number, which needs no further lock.
pub const SMALL_REQUEST_BYTES_MAX: usize = QUEUED_BYTES_PER_CONNECTION_MAX / QUEUED_PER_CONNECTION_MAX;
/// Maximum bytes of queued requests that are combined into one socket write. Further requests wait for the next write.
pub const WRITE_BYTES_MAX: usize = 256 * 1024;
/// Bytes requested per socket read.
pub const READ_BYTES: usize = 64 * 1024;
/// Bytes requested per socket read on a TLS connection. This fits three TLS records of maximum size.
pub const SEALED_READ_BYTES: usize = 48 * 1024;
/// Time to resolve a name and to read the credentials. By default, a resolver tries each of three servers for 5 s.
pub const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum bytes that are read of a CA file or a password file. A system's bundle has hundreds of certificates.
pub const CREDENTIAL_FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Time to open a connection to one IP address and finish the handshake.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Extra time that the client waits for a reply after a request's timeout. The server sends its own error at the
/// timeout, which says whether a write may have been applied. A local timeout cannot tell that.
pub const ANSWER_GRACE: Duration = Duration::from_millis(250);
/// Timeout for detecting a dead connection. It is dead once replies are this long overdue and no bytes have arrived for
/// this long.
pub const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Time between two attempts to connect to a node that is down. They run in the background, while requests try that node
/// last. If the connection was rejected, requests do not try the node at all during this time.
pub const ADDRESS_SHUNNED: Duration = Duration::from_secs(1);
/// Not used by the client. It remains for programs that name it.
#[doc(hidden)]
pub const ADDRESS_SHUNNED_MAX: Duration = Duration::from_secs(30);
/// A node is silent when it is overdue by this time, and has answered nothing for as long. A get then goes to another
/// node on a much larger budget, so it is well above the pauses of a healthy node. It is also the time that a
/// write waits for a connection before it tries another node as well.
pub const NODE_SILENT_AFTER: Duration = Duration::from_millis(50);
/// In a distant or slow cluster, a node is silent after this multiple of the average latency of gets.
pub const NODE_SILENT_AFTER_GETS: u32 = 4;
/// Replaces [`NODE_SILENT_AFTER`] for a client that runs beside one node, and may be unable to reach the others.
pub const NEIGHBOUR_SILENT_AFTER: Duration = Duration::from_secs(1);
/// A request that takes this long is slow, and a node may be if that is its average. It is twice the objective.
pub(crate) const SLOW_LATENCY_MIN: Duration = Duration::from_millis(20);
/// The latency that a refusal as busy counts for. So a node may be slow if it refuses one request in twelve.
pub(crate) const SLOW_BUSY_LATENCY: Duration = Duration::from_millis(250);
/// A slow node has this multiple of the other nodes' latency. It is used again below half of that.
pub(crate) const SLOW_FACTOR: u32 = 4;
/// The least time over which the latency of a node is averaged.
pub(crate) const SLOW_WINDOW: Duration = Duration::from_millis(250);
/// The fewest requests of such an average.
pub(crate) const SLOW_WINDOW_REQUESTS: u32 = 16;
/// The different keys whose requests must be slow. A few contended registers are slow at any node.
pub(crate) const SLOW_KEYS_MIN: u32 = 8;
/// How long a slow node is avoided at first. The time doubles while the node stays slow.
pub(crate) const SLOW_AVOIDED_FIRST: Duration = Duration::from_secs(1);
/// Longest time for which a slow node is avoided. Each return costs it a window of slow requests.
pub(crate) const SLOW_AVOIDED_MAX: Duration = Duration::from_secs(16);
/// The time between two questions to a node that is being refilled, and how long it is avoided after each answer.
pub(crate) const REFILL_ASKED_EVERY: Duration = Duration::from_secs(1);
pub(crate) const REFILL_AVOIDED_FOR: Duration = Duration::from_secs(3);
/// How long latencies are recorded after a slow request, and kept without a new one. It outlasts an avoidance.
pub(crate) const SLOW_MEMORY: Duration = Duration::from_secs(30);
/// Longest hedge delay of a batch of gets or a listing. Below it, a batch waits one hedge delay for each item.
pub const BATCH_HEDGE_DELAY_MAX: Duration = Duration::from_millis(250);
/// How often the client refreshes its estimate of a node's clock. In this time the estimate can drift by up to 5 ms.
pub const CLOCK_AGE_MAX: Duration = Duration::from_secs(5);
/// Minimum interval between automatic topology refreshes.
pub const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Default bound of a client's connections for requests, unless a quarter of the process's open files is less. Their
/// buffers take 64 MiB. Beyond the bound a request goes to a connected shard of the same node, which forwards it.
pub const CONNECTIONS_MAX: usize = 1024;
/// Connections that a client may open however many the process has. With them it outlives the failure of a node.
pub(crate) const CONNECTIONS_GRANTED: usize = 3;
/// Handshakes with one node at a time, without those for long polls. Hundreds would delay each other until all time
/// out. Further requests are forwarded meanwhile.
pub(crate) const HANDSHAKES_PER_NODE_MAX: usize = 8;
/// The limit of open files where the system states none, as on Windows. It is below the 16,384 ports that Windows has
/// for outgoing connections.
pub(crate) const OPEN_FILES_ASSUMED: usize = 10_240;
/// Time after the system has refused a socket in which a client adds no connection to a node that it has one to.
pub(crate) const SHORTAGE_PAUSE: Duration = Duration::from_secs(1);
/// Time without a long poll after which its connection closes, so that an ended watch or feed returns its sockets.
pub(crate) const POLL_CONNECTION_IDLE_MAX: Duration = Duration::from_secs(10);
/// Age up to which a look-up in progress serves further connections. So one that hangs does not hold up later ones.
pub(crate) const LOOK_UP_SHARED_FOR: Duration = Duration::from_secs(1);
/// Maximum number of pending watch requests on one connection; further ones use another connection. The limit is below
/// [`IN_FLIGHT_MAX`], because timed-out requests also occupy the connection until the node replies.
pub const WATCHES_PER_CONNECTION_MAX: usize = IN_FLIGHT_MAX / 8 * 7;
/// Maximum number of connections for watches to one shard: enough for all the watches that a shard accepts.
pub const WATCH_CONNECTIONS_PER_SHARD_MAX: usize = 32;
/// Default memory budget of a change feed, in bytes. With it, a feed can remember the last state of 87,000 keys and
/// hold 8 MiB of values in transit.
pub const FEED_MEMORY_BYTES: usize = 32 * 1024 * 1024;
/// Maximum total size, in bytes per keyspace, of the cached values that are kept up to date by a watch.
pub const WATCHED_VALUES_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long the cache keeps watching a key for changes after the last get of that key.
pub const WATCHED_KEY_KEPT: Duration = Duration::from_secs(60);
/// Minimum time between updates to the set of keys that the client's cache watches. Updates are rate-limited because
/// each one makes the replicas list the watched keys again.
pub const WATCHED_CHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum wait time of a watch's long poll. The client's cache derives the wait from `max_staleness`, but never goes
/// below this.
pub const WATCHED_WAIT_MIN: Duration = Duration::from_millis(30);
/// How long a get of a watched key that is not cached waits for a majority, before it reads as its level demands.
pub const WATCHED_READ_WITHIN: Duration = Duration::from_secs(1);
/// The quota of one watch or feed within a shared memory budget, in bytes. A single value larger than the quota is
/// still allowed.
pub const SHARED_MEMORY_BYTES_EACH: u32 = 2 * 1024 * 1024;
/// Default maximum number of keys in the cache of get results.
pub const CACHE_ENTRIES_MAX: usize = 10_000;
/// Default maximum size of the cache of get results, in bytes.
pub const CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Overhead counted per cache entry, in bytes, in addition to its key, context and values.
pub const CACHE_ENTRY_BYTES: usize = 200;
/// Maximum number of attempts per request in the default [`RetryPolicy`](crate::retry::RetryPolicy). A client that is
/// created without a policy has no such limit.
pub const ATTEMPTS_MAX: usize = 16;
/// The time that a backoff leaves for its retry. A retry that times out hides the earlier refusal, and makes the
/// outcome of a write unknown. A shorter backoff leaves only its own length, so that short timeouts have retries
/// too.
pub const LAST_RETRY_TIME_MIN: Duration = Duration::from_millis(100);
/// Longest pause of all requests after a rate refusal. The refusal's delay may be longer, but holds for one shard only.
pub const GATE_PAUSE_MAX: Duration = Duration::from_millis(100);
/// The last part of a call's timeout, at most half, in which no request is sent that has waited: at the gate, for a
/// full connection, or after a conflict. It outlasts a slow sync, so that such a write does not end as unknown.
pub const GATE_RESERVE_MAX: Duration = Duration::from_secs(1);
/// Fewest operations of a batch that are sent together while the client limits its requests. It is about what a quota
/// of 50 a second admits in the shortest pause, so a refusal wastes little.
pub const GATE_BATCH_ITEMS_MIN: usize = 2;
/// Time without a rate refusal after which the client stops limiting its requests. It exceeds the longest delay.
pub const GATE_OPENS_AFTER: Duration = Duration::from_millis(1500);
/// Calls in progress that are no backlog, however slow they are. No limit of calls is lower.
pub(crate) const BACKLOG_CALLS_MIN: usize = 64;
/// A call that succeeds sooner than this shows that the client has no backlog. It is well above the objective of 10 ms.
pub(crate) const BACKLOG_LATENCY_MIN: Duration = Duration::from_millis(25);
/// The least time of a step of growth. An overload must last for four of them before it fails a call.
pub(crate) const BACKLOG_STEP: Duration = Duration::from_millis(250);
/// Replaces [`BACKLOG_STEP`] just after a limit has ended, so that a lasting overload builds no long queue again.
pub(crate) const BACKLOG_STEP_AGAIN: Duration = Duration::from_millis(50);
/// The limit admits the calls that succeed in this time. It covers the round trips of a busy cluster.
pub(crate) const BACKLOG_TIME: Duration = Duration::from_millis(100);
/// How long a limit lasts once the backlog has drained, and the least time for which a step is remembered.
pub(crate) const BACKLOG_MEMORY: Duration = Duration::from_secs(1);
/// Time without a reply after which a change of a register is also sent to another node, if its own is silent. By then
/// a working node has answered, unless it is the only replica.
pub const CHANGE_REPEAT_AFTER: Duration = rondo_wire::limits::REGISTER_TRY_MAX.saturating_add(ANSWER_GRACE);
/// Maximum bytes of requests per batch frame, well below the protocol's frame limit.
pub const BATCH_FRAME_BYTES: usize = rondo_wire::limits::FRAME_BODY_BYTES_MAX / 4;
/// Maximum delay before the first retry of a register update that hit a conflict. The limit doubles with each further
/// conflict.
pub const CONFLICT_BACKOFF_FIRST: Duration = Duration::from_millis(2);
/// Maximum backoff before a conflicting register update is retried. It is short, so that a client that keeps losing
/// conflicts is not starved by new clients.
pub const CONFLICT_BACKOFF_MAX: Duration = Duration::from_millis(64);
/// Safety margin for clock skew: the holder of a lock treats it as lost this long before the lease ends. A node with a
/// fast clock may expire the lease that much earlier.
pub const LEASE_MARGIN: Duration = Duration::from_secs(1);
/// Shortest lease that a lock can have: the safety margin [`LEASE_MARGIN`], plus one second in which to renew the
/// lease.
pub const LEASE_MIN: Duration = Duration::from_secs(2);
/// Longest lease of a lock.
pub const LEASE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Delay before a failed renewal of a lease is tried again.
pub const RENEWAL_RETRY_AFTER: Duration = Duration::from_millis(50);
/// Initial backoff limit for polling a lock that another client holds. It doubles with each attempt. The client polls
/// only if it cannot watch the lock.
pub const LOCK_BACKOFF_FIRST: Duration = Duration::from_millis(10);
/// Maximum backoff between attempts to acquire a lock. A client that polls therefore notices a released lock within
/// this time.
pub const LOCK_BACKOFF_MAX: Duration = Duration::from_millis(250);
/// The TTL of a waiter's entry in the queue of a lock. A waiter that dies delays those behind it by at most this long.
pub const LOCK_WAITER_TTL: Duration = Duration::from_secs(5);
/// How often a waiter renews its entry. One renewal can fail before [`LOCK_WAITER_TTL`] ends.
pub const LOCK_WAITER_RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// The TTL of the key that names the last waiter of a lock. It removes the key if that waiter dies.
pub const LOCK_QUEUE_TTL: Duration = Duration::from_secs(24 * 60 * 60);

/// The frames in a record of sent frames. A batch has one for each shard.
pub(crate) const SENT_FRAMES_MAX: usize = 64;

/// The most sites that a client takes: a primary and its eight standbys.
pub const SITES_MAX: usize = 9;
/// The most clusters that a client remembers as related to its own. Each site that is built anew adds one.
pub const SITE_FAMILY_MAX: usize = 1024;
/// The interval at which a client of several sites asks each for its role. It bounds the time for which the client
/// keeps writing to a primary that was replaced and still answers. Each probe costs a handshake.
pub const SITE_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval of those probes while requests fail.
pub const SITE_PROBE_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// How long the start of a client waits for the other sites once one can be used.
pub const SITES_AWAITED_AT_START: Duration = Duration::from_secs(1);
/// The delay after the refusal of a standby, for a client of several sites. A move to the primary ends it early.
pub const PRIMARY_RETRY_AFTER: Duration = Duration::from_millis(100);

const _: () = assert!(rondo_wire::limits::VALUE_BYTES_MAX < BATCH_FRAME_BYTES);
const _: () = assert!(rondo_wire::limits::FRAME_BODY_BYTES_MAX <= QUEUED_BYTES_PER_CONNECTION_MAX);
