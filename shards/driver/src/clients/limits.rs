//! Limits on the memory and time that the clients of one shard may use.

use core::time::Duration;

use rondo_protocol::limits::{
    BATCH_ITEMS_MAX, CONNECTION_IN_FLIGHT_MAX, FRAME_BODY_BYTES_MAX, REGISTER_CLIENTS_MAX, REQUEST_TIMEOUT_DEFAULT,
    REQUEST_TIMEOUT_MAX, USERS_MAX, VALUE_BYTES_MAX,
};

use crate::buffers::outgoing::SPARE_CAPACITY_MAX;

/// Maximum memory per client connection, in bytes. It covers the requests in progress, their expected replies, and
/// unsent replies. At the limit the connection starts no further request.
///
/// The same limit applies to the reply bytes encoded in one event-loop iteration. Copying and checksumming that much
/// takes about half a millisecond.
pub const CONNECTION_BYTES_MAX: usize = 1024 * 1024;
/// Maximum total bytes in the receive and send buffers of a shard's connections: five times the maximum frame size.
/// Above the limit, the shard evicts a connection. It picks the one for which buffered bytes times their age is
/// largest.
pub const BUFFERED_BYTES_MAX: usize = 5 * FRAME_BODY_BYTES_MAX;
/// Threshold of memory pressure, in buffered bytes. Above it, connections with unsent replies start no further
/// requests, and slow clients are closed sooner.
pub const PRESSURE_BYTES: usize = BUFFERED_BYTES_MAX / 2;
/// Maximum bytes of a shard's requests in progress and incomplete batch replies. Further requests are answered with
/// `Busy`.
pub const REQUESTS_BYTES_MAX: usize = 2 * FRAME_BODY_BYTES_MAX;
/// Bytes of requests in progress above which writes are refused. The rest of the request memory is reserved for reads.
pub const WRITES_BYTES_MAX: usize = REQUESTS_BYTES_MAX / 4 * 3;
/// Maximum number of keyspaces that have their own request counters, which add about 150 metric series each. At startup
/// the first keyspaces in name order are chosen. All other keyspaces share one set of counters.
pub const KEYSPACES_COUNTED_MAX: usize = 32;
/// Number of slowest requests that a shard keeps of each second.
pub const SLOW_REQUESTS_KEPT: usize = 5;
/// The bytes that are kept of a slow request's key.
pub const SLOW_KEY_BYTES_MAX: usize = 128;
/// The number of closed connections with unanswered requests that a shard can still name as their senders.
pub const CLOSED_LABELS_KEPT: usize = 64;
/// The seconds whose slowest requests and busiest users are kept: long enough for an alert to fire and be read.
pub const SECONDS_KEPT: usize = 900;
/// The number of users that are kept of each second.
pub const USERS_OF_SECOND_MAX: usize = 4;
/// Upper bound of the memory of all kept seconds and of the accounts, in bytes. A second with the longest keys and
/// names takes 4 KiB, and the sketch of bytes by key 560 KB.
const ACTIVITY_BYTES_MAX: usize = 5 * 1024 * 1024;
/// Maximum number of accounts of a shard. Beyond it, a new user takes the account of a removed one.
pub const ACCOUNTS_MAX: usize = USERS_MAX + 1;
/// Maximum number of users that have their own metric series on a shard, in the order in which they first connected.
pub const USERS_COUNTED_MAX: usize = 64;
/// Maximum number of connections that a shard lists for an operator.
pub const CONNECTIONS_LISTED_MAX: usize = 100;
/// Maximum size of the reply to `CLIENT LIST`, in bytes: about 5,000 connections.
pub const CLIENT_LIST_BYTES_MAX: usize = CONNECTION_BYTES_MAX;
/// Maximum number of frames and batch items that a connection may start before the event loop moves on to other
/// connections. This many small gets take less than a millisecond.
pub const TURN_REQUESTS_MAX: usize = 256;
/// Gets are slow for the fair share of connections if they take this long on average, from their start to their answer.
/// The wait before the start and the tail then still fit into the objective of 10 ms.
pub const GETS_SLOW_AFTER: Duration = Duration::from_millis(2);
/// The least share of gets of a connection. Batches of this size are already efficient. A connection with fewer
/// requests in progress can become steady.
pub const GETS_SHARE_MIN: usize = 16;
/// The requests in progress from which the bulk share limits a connection that is not steady.
pub const BULK_DEPTH_MIN: usize = GETS_SHARE_MIN * 3 / 2;
/// The bulk share falls by at most this factor in one interval, which takes it from its maximum to one in three.
pub const BULK_SHARE_DIVISOR_MAX: usize = 16;
/// The least share of gets of a steady connection. This many keep a device busy.
pub const GETS_SHARE_STEADY: usize = 64;
/// The requests in progress that bulk connections may always have together: about 2 ms of cold gets or puts.
pub const REQUESTS_CROWDED: u32 = 16;
/// Requests count as queued if their mean latency exceeds twice that of the fastest recent one by this much.
pub const QUEUED_AFTER: Duration = Duration::from_millis(1);
/// The fastest request counts as recent for at least this long, and at most twice as long.
pub const FASTEST_KEPT_FOR: Duration = Duration::from_secs(5);
/// A connection is steady once it has started this many requests in a row without a deep pipeline. A pipeline that is
/// refilled in batches starts fewer.
pub const STEADY_AFTER_REQUESTS: u32 = 2 * GETS_SHARE_STEADY as u32;
/// How long a connection stays steady after that. It outlasts the backlog of a stall, or of a flood's beginning.
pub const STEADY_FOR: Duration = Duration::from_secs(5);
/// The time between two changes of a connection's share. It falls from its maximum to its minimum in 30 ms, and takes
/// 0.4 s to grow back.
pub const SHARE_INTERVAL: Duration = Duration::from_millis(5);
/// How long after its last request a connection counts as active.
pub const NEIGHBOUR_ACTIVE_FOR: Duration = Duration::from_secs(1);
/// The requests in progress from which a connection of the binary protocol counts as a pipeline.
pub const PIPELINE_DEPTH_MIN: usize = GETS_SHARE_MIN;
/// How long it then counts as one. A pipeline that is refilled in batches is empty in between.
pub const PIPELINE_REMEMBERED_FOR: Duration = Duration::from_secs(1);
/// The cost of a request after which its connection may have to rest: that of 256 KiB.
pub const REST_COST_MIN: u32 = 64;
/// A rest lasts this many times as long as the request has taken, within the range below. Three coordinators then have
/// less than one large request in progress together.
pub const REST_FACTOR: u32 = 4;
pub const REST_MIN: Duration = Duration::from_millis(250);
pub const REST_MAX: Duration = Duration::from_secs(1);
/// The bytes that a listing is charged for each key that it may return, because it scans more than it returns.
pub const LISTED_KEY_BYTES: usize = 256;
/// Initial estimate of a get's reply size in bytes, used until the connection has had a reply.
pub const ANSWER_BYTES_FIRST: usize = 64 * 1024;
/// Maximum size of a reply that is sent even under memory pressure. Such a reply fits the kernel's send buffer if the
/// client has read the earlier ones.
pub const ANSWER_BYTES_SMALL: usize = 64 * 1024;
/// How long a client may leave a frame incomplete or replies unread before it is disconnected. Equal to the maximum
/// request timeout.
pub const STALL_LIMIT: Duration = REQUEST_TIMEOUT_MAX;
/// How long a client may leave a frame incomplete or replies unread while the shard is under memory pressure. Equal to
/// the default request timeout.
pub const STALL_LIMIT_SHORT: Duration = REQUEST_TIMEOUT_DEFAULT;
/// How long a connection stays open after its last message, so that the client can read it.
pub const ENDING_LIMIT: Duration = Duration::from_secs(1);
/// How long a connection stays open after its last message when the node is shutting down. It is short because it
/// delays the shutdown.
pub const ENDING_LIMIT_AT_STOP: Duration = Duration::from_millis(250);
/// Maximum number of keys that `KEYS` and `DBSIZE` examine. These commands are meant for operators' tools, and they
/// slow down other requests.
pub const REDIS_LIST_KEYS_MAX: usize = 100_000;
/// Time limit of `KEYS` and `DBSIZE`, equal to the default request timeout. Limiting the number of keys would not bound
/// the running time. Keys are listed in pages, and a page may be nearly empty if nodes are busy or most keys belong to
/// other keyspaces.
pub const REDIS_LIST_WITHIN: Duration = REQUEST_TIMEOUT_DEFAULT;
/// How long `FLUSHDB` keeps deleting keys before it stops and tells the client to repeat the command. Equal to the
/// maximum request timeout.
pub const REDIS_FLUSH_WITHIN: Duration = REQUEST_TIMEOUT_MAX;
/// Number of keys that `FLUSHDB` lists and deletes at a time, equal to the maximum batch size of the binary protocol.
pub const REDIS_FLUSH_KEYS: u16 = BATCH_ITEMS_MAX as u16;
/// Maximum backoff before a Redis client's request is retried after a `Busy` refusal. The first delay is the one that
/// the refusal suggests, and later delays grow.
pub const REDIS_REPEAT_AFTER_MAX: Duration = Duration::from_millis(100);
/// How long the first command on a Redis database waits for its keyspace to be created. Equal to the default request
/// timeout.
pub const KEYSPACE_CREATED_WITHIN: Duration = REQUEST_TIMEOUT_DEFAULT;
/// Maximum number of writes that Lua scripts may have in flight on one key. It is twice the number of writes that fit
/// into one Paxos attempt.
pub const SCRIPT_CHANGES_MAX: usize = 2 * REGISTER_CLIENTS_MAX;
/// Maximum number of scripts in a single-key transaction. The interpreter runs them back to back, which blocks other
/// clients' scripts for 30 ms if each uses up its instruction budget.
pub const SCRIPTS_TOGETHER_MAX: usize = 100;
/// Maximum commands in a single-key transaction that contains scripts. The interpreter runs all of them back to back.
pub const SCRIPT_TRANSACTION_COMMANDS_MAX: usize = 1024;
/// Maximum number of commands without a key, such as `INFO`, in a single-key transaction. They are answered in one
/// turn, so they get the limit of a pipeline.
pub const TRANSACTION_KEYLESS_MAX: usize = TURN_REQUESTS_MAX;
/// Maximum total bytes of values that the commands of one single-key transaction may process. This bounds the
/// transaction's CPU time: a core copies that much in a fraction of a second.
pub const TRANSACTION_WORK_BYTES_MAX: usize = 1024 * VALUE_BYTES_MAX;
/// Maximum queued or in-progress operations per Redis connection. At the limit no further command is parsed.
pub const LANE_OPERATIONS_MAX: usize = CONNECTION_IN_FLIGHT_MAX;
/// Maximum bytes of a Redis connection's queued operations that are not sent yet. Equal to the size of two socket
/// reads.
pub const COPIER_BYTES_MAX: usize = 128 * 1024;
/// Size of a buffer that holds the keys of consecutive gets or `SET` commands, in bytes: enough for a typical pipeline.
pub const KEY_ARENA_BYTES: usize = 512;
/// Maximum number of Redis operations on one key that are combined into one request. The value matches the fairness
/// limit: the number of requests that a connection may start before others are served.
pub const JOINED_OPERATIONS_MAX: usize = TURN_REQUESTS_MAX;
/// Maximum total reply bytes when several Redis operations on one key are combined into one request. The first
/// operation is always included, whatever its size. Operations that do not fit are left to the next request.
pub const JOINED_REPLY_BYTES_MAX: usize = 32 * 1024;
/// Maximum total bytes of values that may be processed when several Redis operations on one key are combined into one
/// request. This bounds the request's CPU time to a few milliseconds.
pub const JOINED_WORK_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;
/// How long a Redis client may leave its replies unread before the server starts buffering its input (read-ahead). Such
/// a client may still be writing a long pipeline.
pub const READ_AHEAD_AFTER: Duration = Duration::from_millis(50);
/// Maximum bytes read ahead for one connection. Small enough that one client alone cannot cause memory pressure on the
/// shard.
pub const READ_AHEAD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Size in bytes of one chunk of input that is read ahead from a Redis client. Under memory pressure only one chunk is
/// read ahead, which is enough to detect that the client is still writing.
pub const READ_AHEAD_PIECE_BYTES: usize = 64 * 1024;
/// How long a client with a full read-ahead buffer may leave its replies unread before the rest of its pipeline is
/// refused. Shorter than client timeouts.
pub const PIPELINE_REFUSED_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of send buffers kept for reuse, so that an idle connection holds none and a busy one allocates none.
pub const SPARE_BUFFERS_MAX: usize = 32;
/// Upper bound of the memory for all clients of one shard, in bytes. It excludes the fixed cost of each connection,
/// [`CONNECTION_BYTES_IDLE`].
pub const CLIENTS_BYTES_MAX: usize = BUFFERED_BYTES_MAX
    + REQUESTS_BYTES_MAX
    + FRAME_BODY_BYTES_MAX
    + SPARE_BUFFERS_MAX * SPARE_CAPACITY_MAX
    + ACTIVITY_BYTES_MAX;
/// The memory that an idle client connection uses, in bytes: its connection state, its socket and its task.
pub const CONNECTION_BYTES_IDLE: usize = 2 * 1024;

const _: () = assert!(FRAME_BODY_BYTES_MAX <= WRITES_BYTES_MAX);
const _: () = assert!(READ_AHEAD_BYTES_MAX + 2 * CONNECTION_BYTES_MAX < PRESSURE_BYTES);

/// The longest time that a Redis command waits for its user's quota. The client then gets `TRYAGAIN`. No request of
/// another protocol may have a later deadline.
pub const REDIS_QUOTA_WAIT_MAX: Duration = rondo_protocol::limits::REQUEST_TIMEOUT_MAX;

/// The seconds for which a refusal because of a quota is reported as a trouble. Clients retry after 10 s at the latest.
pub const QUOTA_TROUBLE_SECONDS: usize = 10;
/// The seconds over which the share of failed requests is taken. They are few, so that the verdict follows a recovery.
pub const FAILURE_TROUBLE_SECONDS: usize = 3;
/// How long an unsupported Redis command is reported as a trouble. An operator can look after a test run, and a single
/// mistyped command fires no alert.
pub const UNSUPPORTED_TROUBLE_FOR: Duration = Duration::from_secs(300);
