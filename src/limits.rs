//! Limits for the parts of the server outside the shards, each with its unit and reason. Those that the
//! commands need too are in [`rondo_common::limits`].

use std::time::Duration;

pub(crate) use rondo_common::limits::{
    ADMIN_COMMAND_BYTES_MAX, BATCH_OPERATIONS_AT_ONCE, CALL_WITHIN, CLIENT_PORT, DIAGNOSED_SECONDS,
    FORECAST_SAMPLES_MIN, FOUND_WITHIN, HTTP_WITHIN, JOB_LOOK_INTERVAL, JOB_SILENCE_MAX, LINK_CONNECT_WITHIN,
    REST_PORT, RESTART_COMMAND_WITHIN, SCRUB_SHARE_PERCENT, SITE_CHANGE_WITHIN, TREND_INTERVAL,
};
use rondo_protocol::cluster::pending_connections::PendingLimits;
use rondo_shards::HTTP_BYTES_MAX;
pub(crate) use rondo_shards::limits::AUDIT_REFUSALS_PER_SECOND;

/// How long an admin command waits for a starting node to finish recovering its shards.
pub(crate) const RECOVERY_AWAITED: Duration = Duration::from_secs(3);
/// The node becomes unready when a shard has been unresponsive for this long.
pub(crate) const TICK_AGE_UNREADY: Duration = Duration::from_secs(1);
/// The process aborts when a shard has been unresponsive for this long: only a restart recovers it.
pub(crate) const TICK_AGE_ABORT: Duration = Duration::from_secs(10);
/// Delay between a shard's failure and the exit of the process. It allows time for the failure to be logged.
pub(crate) const FAILURE_GRACE: Duration = Duration::from_millis(500);
/// How often the supervisor thread checks that the shards are responsive. It learns of a failure at once.
pub(crate) const SUPERVISOR_INTERVAL: Duration = Duration::from_millis(400);

/// Listen backlog of an HTTP port: connections that the kernel queues while the port's thread is busy.
pub(crate) const HTTP_BACKLOG: i32 = 1024;
/// Delay after an HTTP port failed to accept a connection.
pub(crate) const HTTP_ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);
/// The connections that an HTTP port accepts before it lets its requests run.
pub(crate) const HTTP_ACCEPTS_AT_ONCE: usize = 8;
/// The connections of departed clients that an HTTP port closes for each one that it serves. Together they cost about as
/// much as one request.
pub(crate) const HTTP_DEPARTED_AT_ONCE: usize = 16;
/// A full HTTP port evicts this part of its connections at once, because it must look at all of them to choose.
pub(crate) const HTTP_EVICTED_PART: usize = 32;
/// The most recently used idle connections are not evicted, up to this part of a port's limit. Their clients are
/// probably about to send a request.
pub(crate) const HTTP_SPARED_PART: usize = 8;
/// An idle connection is spared for this long at most.
pub(crate) const HTTP_SPARED_FOR: Duration = Duration::from_secs(1);
/// The requests that the REST port starts in one turn of its thread. They reach the node in one write, and delay the
/// requests in progress little.
pub(crate) const HTTP_TURN_STARTS: usize = 16;
/// The refusals that the REST port sends in one turn. Up to about twice its capacity, no refusal waits. More would
/// take the thread's time from the requests that it serves.
pub(crate) const HTTP_TURN_REFUSALS: usize = HTTP_TURN_STARTS;
/// The most refusals that wait for a turn: one for each connection. Further ones are sent at once.
pub(crate) const HTTP_REFUSALS_QUEUED_MAX: usize = 2 * REST_PENDING.room;
/// While requests wait, a batch and a TLS handshake start only once in this many turns.
pub(crate) const HTTP_TURNS_PER_BULK: u32 = 4;
/// The time between two new connections while requests wait. Each further connection would be refused again and again.
pub(crate) const HTTP_ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// An overloaded port lets the requests of this many turns wait, so that its thread is never idle.
pub(crate) const HTTP_TURNS_QUEUED: usize = 2;
/// The port is overloaded when all requests have waited this long for their start, throughout
/// [`HTTP_OVERLOAD_WINDOW`]. A thousand clients that each wait for their answer cause less.
pub(crate) const HTTP_OVERLOAD_WAIT: Duration = Duration::from_millis(100);
/// It is the usual period of a CPU quota, so that one pause is no overload.
pub(crate) const HTTP_OVERLOAD_WINDOW: Duration = Duration::from_millis(100);
/// An overloaded port refuses requests only once its queue has not been empty for this long.
pub(crate) const HTTP_QUEUE_STANDS_AFTER: Duration = Duration::from_millis(20);
/// An overload ends after this time without a refusal.
pub(crate) const HTTP_OVERLOAD_ENDS_AFTER: Duration = Duration::from_secs(1);
/// After this time an overload must show itself again. That delays less than one request in a hundred.
pub(crate) const HTTP_OVERLOAD_TESTED_AFTER: Duration = Duration::from_secs(60);
/// A client that reads none of its response for this long is disconnected.
pub(crate) const HTTP_ANSWER_TAKEN_WITHIN: Duration = Duration::from_secs(30);
/// How long a starting node caches the list of users after reading it from its data directory.
pub(crate) const STORED_ACCESS_AGE_MAX: Duration = Duration::from_secs(1);
/// Maximum characters of an admin command in the audit log.
pub(crate) const AUDIT_COMMAND_CHARACTERS_MAX: usize = 1024;

/// Timeout for receiving the headers of an admin request. It starts when the connection opens, or after the previous
/// response. The body, which usually arrives with the headers, gets a second timeout of the same length.
pub(crate) const ADMIN_REQUEST_WITHIN: Duration = Duration::from_secs(5);
/// Connection limits of the admin port. `room` is the maximum number of connections, including idle ones; it is ample
/// for metrics scrapers, health probes and operators. `rate` is the maximum number of new connections per second, and
/// has the same value as on the node's other ports.
pub(crate) const ADMIN_PENDING: PendingLimits = PendingLimits { room: 256, stay: ADMIN_REQUEST_WITHIN, rate: 2000 };
/// Maximum size of an admin request's line and headers, in bytes. Browsers send a few kilobytes.
pub(crate) const ADMIN_HEAD_BYTES_MAX: usize = 32 * 1024;
/// Maximum concurrent requests on the admin port, excluding health probes. Further requests get a response that asks
/// the client to retry.
pub(crate) const ADMIN_REQUESTS_MAX: usize = 64;

/// Time between two samples of a node's load history. The admin web page draws each sample one or two pixels wide.
pub(crate) const HISTORY_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of samples in a node's load history, which covers five minutes.
pub(crate) const HISTORY_SAMPLES_MAX: usize = 150;
pub(crate) const EVENTS_KEPT: usize = 50;

/// Idle timeout of a REST connection, which also limits how long a request's headers may take to arrive. It is longer
/// than the typical client's idle timeout of one minute.
pub(crate) const REST_IDLE_MAX: Duration = Duration::from_secs(75);
/// Maximum number of internal clients that the REST port caches. It keeps one client per user, connected to the node.
pub(crate) const REST_CLIENTS_MAX: usize = 64;
/// Connection limits of the REST port. `room` is the maximum number of connections, including idle ones. A connection
/// carries one request at a time with HTTP/1.1, and up to [`API_STREAMS_MAX`] with HTTP/2. `rate` is the maximum
/// number of new connections per second, and has the same value as on the node's other ports.
pub(crate) const REST_PENDING: PendingLimits = PendingLimits { room: 1024, stay: REST_IDLE_MAX, rate: 2000 };
/// Maximum size of a REST request's line and headers, in bytes. It fits the longest key fully percent-encoded, a causal
/// context, and the headers that browsers send.
pub(crate) const REST_HEAD_BYTES_MAX: usize = 20 * 1024;
/// Maximum length of a causal context in a response header, in bytes of text. Many HTTP clients accept at most 8 KiB of
/// headers.
pub(crate) const REST_CONTEXT_HEADER_BYTES_MAX: usize = 4 * 1024;
/// Timeout for receiving a REST request's body, counted from the end of its headers. It is enough for 1 MiB over a slow
/// network.
pub(crate) const REST_BODY_WITHIN: Duration = Duration::from_secs(30);
/// An HTTP client counts as slow once it has been sending its body or reading its response for this long. Slow clients
/// are disconnected if other requests need their memory.
pub(crate) const REST_SLOW_AFTER: Duration = Duration::from_secs(1);
/// After refusing a request, the server reads and discards at most this many bytes of its body. Many clients read the
/// error response only after they have sent the whole body.
pub(crate) const REST_LEFTOVER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Time limit for reading and discarding the body of a refused request; see [`REST_LEFTOVER_BYTES_MAX`].
pub(crate) const REST_LEFTOVER_WITHIN: Duration = Duration::from_secs(2);

/// Maximum size of a gRPC message, in bytes: the same as for a REST batch.
pub(crate) const GRPC_MESSAGE_BYTES_MAX: usize = REST_BATCH_BYTES_MAX;
/// Maximum size of a request to the gRPC health or reflection service, in bytes. Such a request carries only one name.
pub(crate) const GRPC_NAME_MESSAGE_BYTES_MAX: usize = 1000;
/// Maximum total size of the requests in one streaming gRPC reflection call, in bytes. It allows a few hundred
/// requests.
pub(crate) const GRPC_REFLECTION_BYTES_MAX: usize = 64 * 1024;
/// Memory budgeted for `tonic`'s buffers in each open gRPC health or reflection call, in bytes.
pub(crate) const GRPC_STREAM_BYTES: usize = 16 * 1024;
/// How often the gRPC health service checks the node's status for clients that are watching it.
pub(crate) const GRPC_HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of concurrent requests on one HTTP/2 connection for REST and gRPC. A client queues further calls, so
/// it exceeds the number of watches that a node accepts: they must not starve the gets of their channel.
pub(crate) const API_STREAMS_MAX: u32 = 768;
const _: () =
    assert!(API_FOLLOWERS_BYTES_MAX / (API_WATCH_BYTES + API_WATCH_KEY_BYTES) + 100 < API_STREAMS_MAX as usize);
/// Maximum number of concurrent requests on one HTTP/2 connection to the admin port.
pub(crate) const ADMIN_STREAMS_MAX: u32 = 128;
/// Maximum number of HTTP/2 streams per connection that the client resets before the server accepts them. More than
/// this is treated as an attack. The limit is not reached even if every request read in a single poll was reset.
pub(crate) const HTTP2_CANCELLED_MAX: usize = 2048;
/// The size of an HTTP/2 stream's send buffer, in bytes. While it is full, the stream takes no further chunks from the
/// response body.
pub(crate) const HTTP2_SEND_BYTES: usize = 64 * 1024;
/// The HTTP/2 flow-control window of the admin port, in bytes. Admin request bodies are small, and a small window
/// limits how much unread data can stay buffered.
pub(crate) const ADMIN_WINDOW_BYTES: u32 = 64 * 1024;
/// The HTTP/2 flow-control window for REST and gRPC, in bytes. The largest value fits in it without an extra round
/// trip, and it allows 40 MiB/s per connection at 50 ms of latency. The large window costs no memory, because each
/// request body is consumed or discarded immediately.
pub(crate) const API_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Maximum bytes that an HTTP connection reads before it yields, so that its request handlers can run.
pub(crate) const HTTP_TURN_BYTES: usize = 32 * 1024;
/// How long an HTTP port waits for a slow client during shutdown. Within this time, a client must finish sending its
/// request body. A client that is receiving responses must read at least [`HTTP_STOP_PROGRESS_BYTES`] in each such
/// period.
pub(crate) const HTTP_STOP_GRACE: Duration = Duration::from_secs(1);
/// During shutdown, a client is disconnected unless it reads this many bytes in each `HTTP_STOP_GRACE` period. HTTP/2
/// pings alone are not enough to reach this amount.
pub(crate) const HTTP_STOP_PROGRESS_BYTES: u64 = 4096;

/// Memory budget for the headers and tasks of REST and gRPC requests, in bytes. It allows 1,500 or more concurrent
/// requests.
pub(crate) const API_REQUESTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Memory budget for the bodies and responses of REST and gRPC requests, in bytes.
pub(crate) const API_VALUES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Size of the reserve memory pool for HTTP requests, in bytes. When the shared budget is exhausted, one request at a
/// time may use the reserve. It fits [`REST_BATCH_ANSWER_BYTES`] plus the largest object.
pub(crate) const API_RESERVE_BYTES: usize = HTTP_BYTES_MAX
    - API_REQUESTS_BYTES_MAX
    - API_VALUES_BYTES_MAX
    - API_FOLLOWERS_BYTES_MAX
    - API_WATCH_VALUES_BYTES_MAX;
/// Memory budget for open watches and change feeds over REST and gRPC, in bytes. It is enough for 650 single-key
/// watches. Each watch is also an open request, so that many watches take half of [`API_REQUESTS_BYTES_MAX`] as well.
pub(crate) const API_FOLLOWERS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Memory budget for values that watches and feeds have read but not yet sent, in bytes. It must fit the largest
/// object.
pub(crate) const API_WATCH_VALUES_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Memory budgeted for one watch excluding its keys, in bytes: its own state, and the tasks of its requests.
pub(crate) const API_WATCH_BYTES: usize = 24 * 1024;
/// Memory budgeted for each key of a watch, in bytes, in addition to the length of the key itself.
pub(crate) const API_WATCH_KEY_BYTES: usize = 1024;
/// Base memory budgeted for one change feed, in bytes. Each shard in the cluster adds `API_FEED_SHARD_BYTES`.
pub(crate) const API_FEED_BYTES: usize = 256 * 1024;
/// Memory that each shard in the cluster adds to a feed's [`API_FEED_BYTES`], in bytes: the feed's state for that
/// shard, and the tasks of its requests.
pub(crate) const API_FEED_SHARD_BYTES: usize = 4 * 1024;
const _: () = assert!(12 * (API_FEED_BYTES + 240 * API_FEED_SHARD_BYTES) < API_FOLLOWERS_BYTES_MAX);
/// An event stream (watch or feed) that can send nothing for this long is closed if other streams lack memory.
pub(crate) const API_WATCH_READ_WITHIN: Duration = Duration::from_secs(30);
/// How often such a stream checks whether other streams lack memory.
pub(crate) const API_WATCH_NEED_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum size of the form that starts a REST watch, in bytes. It fits the largest list of keys, fully percent-encoded.
pub(crate) const REST_WATCH_FORM_BYTES_MAX: usize = 800 * 1024;
/// The longest wait of a long poll.
pub(crate) const REST_WAIT_MAX: Duration = Duration::from_secs(600);
/// Maximum size of a gRPC request that starts a watch, in bytes. It fits the largest allowed list of keys, including
/// framing.
pub(crate) const GRPC_WATCH_BYTES_MAX: usize = 272 * 1024;
/// The fixed memory allowance of each REST or gRPC request, in bytes. It covers the request's async task, a small body
/// and a small response. Headers are counted separately.
pub(crate) const API_REQUEST_BYTES: usize = 9 * 1024;
/// Maximum size of a small request body, in bytes. A small body is covered by the request's fixed memory allowance
/// (`API_REQUEST_BYTES`). Probes and small requests therefore work even when the memory budget for values is exhausted.
pub(crate) const API_SMALL_BODY_BYTES: usize = 1024;
/// Memory budgeted for each HTTP request header, in bytes, in addition to its name and value.
pub(crate) const API_HEADER_BYTES: usize = 128;
/// Memory budgeted for each operation of an HTTP batch request, in bytes. It covers the decoded operation and its
/// result, excluding any value.
pub(crate) const API_OPERATION_BYTES: usize = 2 * 1024;
/// Memory budgeted for each HTTP write in progress, in bytes. It covers the longest key, and the longest causal context
/// in text form.
pub(crate) const API_WRITE_BYTES: usize = 26 * 1024;
/// Maximum length of the detail text in an error response, in bytes. The text can quote the request.
pub(crate) const API_DETAIL_BYTES_MAX: usize = 1024;
/// The first pause of a batch or a stream whose node is busy. It is the delay that the node asks for, and doubles.
pub(crate) const API_BUSY_PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest such pause. A request is not repeated with less than this time left, because its outcome might be unknown.
pub(crate) const API_BUSY_PAUSE_MAX: Duration = Duration::from_millis(320);
/// Small results of a batch are coalesced into response chunks of up to this many bytes.
pub(crate) const API_PIECE_BYTES: usize = 64 * 1024;
/// How often an HTTP request that is waiting for memory checks whether enough is free. Only the first request in the
/// queue checks.
pub(crate) const API_SPACE_LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// How long an HTTP request waits for memory after slow clients were disconnected to free some for it.
pub(crate) const API_EVICTED_WITHIN: Duration = Duration::from_secs(1);

/// Longest body of a REST batch, in bytes.
pub(crate) const REST_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum number of operations in a REST batch.
pub(crate) const REST_BATCH_OPERATIONS_MAX: usize = 1024;
/// Maximum number of concurrent reads within one REST batch. Reads in flight still add their results after the response
/// has reached `REST_BATCH_ANSWER_BYTES`. This limit bounds that overshoot.
pub(crate) const REST_BATCH_READS_AT_ONCE: usize = 16;
/// Once the response to a REST batch has reached this size in bytes, the batch starts no further reads.
pub(crate) const REST_BATCH_ANSWER_BYTES: usize = 8 * 1024 * 1024;

/// The time that a stopping node asks of systemd beyond `unready-seconds` and `drain-seconds`. It covers the wait for
/// the shards, which make their last writes durable.
pub(crate) const STOP_AFTER_DRAIN_MAX: Duration = Duration::from_secs(30);

/// Maximum number of jobs (backups, scrubs and others) that a node keeps in its job list, including running ones.
pub(crate) const JOBS_REMEMBERED: usize = 32;
/// Maximum number of attempts to snapshot the shards for a backup. An attempt is repeated if the cluster topology
/// changed during it. Each attempt is quick.
pub(crate) const BACKUP_LOOKS_MAX: u32 = 20;
/// Maximum number of rounds in a cluster backup. A topology change between the snapshots of two members causes another
/// round, in which members with an outdated backup are backed up again.
pub(crate) const BACKUP_ROUNDS_MAX: u32 = 20;
/// How long one round of a cluster backup delays a move at most. Before its snapshot, a member verifies a part of its
/// earlier backups and writes a checkpoint.
pub(crate) const MOVE_HOLD_MAX: Duration = Duration::from_secs(10 * 60);
/// How long a member delays a move after one request, in case the coordinator dies. It outlasts a call that times out.
pub(crate) const MOVE_HOLD_LEASE: Duration = CALL_WITHIN.saturating_add(Duration::from_secs(10));
/// How long the coordinator waits for the answers to such a request.
pub(crate) const MOVE_HOLD_ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A cluster backup gives up on a member that reports no progress for this long. The longest step without a report is a
/// checkpoint, or reading one finished file again for its checksum.
pub(crate) const BACKUP_STALL_MAX: Duration = Duration::from_secs(30 * 60);
/// Time between two checks of the backup schedule.
pub(crate) const BACKUP_SCHEDULE_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Staggers the members' attempts to start a scheduled backup, so that usually only one member starts it. The members
/// are sorted by name, and each waits this much longer than the previous one.
pub(crate) const BACKUP_TURN: Duration = Duration::from_secs(10);
/// The delay before a failed scheduled backup is retried. If the schedule's interval is shorter, that interval is used
/// instead.
pub(crate) const BACKUP_RETRY_AFTER: Duration = Duration::from_secs(5 * 60);
/// Grace period before scheduled backups are reported as overdue. They are overdue when the last successful one is
/// older than two schedule intervals plus the grace period. The grace period is capped at one schedule interval.
pub(crate) const BACKUP_GRACE: Duration = Duration::from_secs(6 * 3600);
/// The default interval between two full backups of a schedule. If half the retention period is shorter, that is the
/// default instead.
pub(crate) const BACKUP_FULL_EVERY: Duration = Duration::from_secs(7 * 24 * 3600);
/// The maximum interval or retention period of a backup schedule.
pub(crate) const BACKUP_SCHEDULE_TIME_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Maximum clock skew for backups. A backup timestamp further in the future than this is assumed to come from a wrong
/// clock.
pub(crate) const BACKUP_CLOCK_AHEAD_MAX: Duration = Duration::from_secs(10 * 60);
/// Keys per response to the key browser on the admin web page.
pub(crate) const PAGE_KEYS: u16 = 50;
/// Maximum value bytes per response to the key browser on the admin web page, divided among the key's siblings.
pub(crate) const PAGE_VALUE_BYTES_MAX: usize = 64 * 1024;
/// Maximum calls of other nodes that wait for one of the threads that answer them. Further ones are refused as busy.
pub(crate) const CALLS_WAITING_FOR_THREAD_MAX: usize = 16;
/// How often a node compares its encryption keys with those of the other members. It queries a member only if the
/// cached answer may be stale.
pub(crate) const KEYS_COMPARED_EVERY: Duration = Duration::from_secs(2);
/// How long a request for the names of damaged keys waits for each shard's wounds.
pub(crate) const DAMAGED_KEYS_WITHIN: Duration = Duration::from_secs(2);
/// How often a node checks whether a scrub is due.
pub(crate) const SCRUB_LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a report waits for the other members. Two rounds fit into the time that a command waits for a GET.
pub(crate) const INSIGHT_WITHIN: Duration = Duration::from_secs(2);
const _: () = assert!(2 * INSIGHT_WITHIN.as_millis() < HTTP_WITHIN.as_millis());
/// How long a reload, or the closing of a connection, waits for them. It is less than `ADMIN_COMMAND_WITHIN`.
pub(crate) const INSIGHT_COMMAND_WITHIN: Duration = Duration::from_secs(10);
/// Maximum entries of the lists in a report. Each answer of a member must fit into one call.
pub(crate) const SLOW_LISTED_MAX: usize = 100;
pub(crate) const CONNECTIONS_LISTED_MAX: usize = 100;
pub(crate) const USERS_LISTED_MAX: usize = 500;
pub(crate) const KEYS_LISTED_MAX: usize = 50;
/// Maximum bytes of a list of keys in a member's answer. Two such lists fit into one call.
pub(crate) const KEY_LIST_BYTES_MAX: usize = 100 << 10;
/// The bytes of the names in a page of keys from the future, and those that each key adds. As JSON a byte may take
/// eight, and the page must fit into one call.
pub(crate) const FUTURE_KEYS_PAGE_BYTES: u64 = 24 << 10;
pub(crate) const FUTURE_KEY_BYTES_EXTRA: usize = 16;
/// Maximum characters of a client's name in a report.
pub(crate) const CLIENT_NAME_CHARACTERS_MAX: usize = 64;
/// A request with this many bytes is huge: it costs a shard as much as hundreds of usual ones.
pub(crate) const HUGE_REQUEST_BYTES: usize = 256 << 10;
/// Messages that are this late have stalled. TCP waits at least twice as long before it repeats a lost last packet.
pub(crate) const LINK_STALL: Duration = Duration::from_millis(100);
/// From this rate on, in bytes a second, repair can be the cause of slow requests.
pub(crate) const HEAVY_REPAIR_BYTES_A_SECOND: u64 = 4 << 20;
/// The slowest requests of each second whose senders the HTTP port remembers.
pub(crate) const HTTP_SLOW_KEPT: usize = 10;
/// The time that the current load of a member covers.
pub(crate) const LOAD_WINDOW: Duration = Duration::from_secs(5);
/// Maximum number of samples of a member's trend, which covers a day.
pub(crate) const TREND_SAMPLES_MAX: usize = 24 * 60;
/// A day of samples says nothing about a later time than this.
pub(crate) const FORECAST_MAX: Duration = Duration::from_secs(365 * 86_400);
/// The most keys, and bytes of keys, that the search for large keys reads in one turn of a store thread.
pub(crate) const SEARCH_PAGE_KEYS: usize = 4096;
pub(crate) const SEARCH_PAGE_BYTES: usize = 256 << 10;
/// The search ends if no report is requested for this long.
pub(crate) const SEARCH_FOLLOWED_WITHIN: Duration = Duration::from_secs(30);
/// Maximum bytes of the record of commands, which is about a thousand of them. It must fit into one call.
pub(crate) const COMMANDS_BYTES_MAX: usize = 200 << 10;

/// How often `follow` proposes the history. Each other change of the topology makes an attempt fail.
pub(crate) const HISTORY_ATTEMPTS_MAX: usize = 3;
/// The longest time between two steps of a standby's follower.
pub(crate) const FOLLOWER_STEP_INTERVAL: Duration = Duration::from_millis(20);
/// How often a node looks whether it has become part of a standby, and publishes the progress of its links.
pub(crate) const SITE_LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a change of roles waits for the link to a member. The members of a site that has just started dial each other.
pub(crate) const MEMBER_LINK_WITHIN: Duration = Duration::from_secs(5);
/// The most pages from which `follow` estimates the size of the primary's data. Each has up to 1 MiB, so the estimate for
/// values of 100 kB is within about a quarter.
pub(crate) const SIZE_SAMPLE_PAGES_MAX: usize = 8;
/// The time for those pages, on a link of 10 Mbit/s.
pub(crate) const SIZE_SAMPLE_WITHIN: Duration = Duration::from_secs(8);
/// The seconds between two readings of the CPU quota, which take a few small files.
pub(crate) const QUOTA_READ_SECONDS: u64 = 5;
/// The bytes that one side of a fill moves in a second of CPU time, for the plan of a move on busy cores.
pub(crate) const FILL_BYTES_A_CPU_SECOND: f64 = 200e6;
/// Below this headroom a shard cannot serve all its keys as moving ones, which cost up to twice as much.
pub(crate) const BUSY_HEADROOM_MAX: f64 = 0.6;
