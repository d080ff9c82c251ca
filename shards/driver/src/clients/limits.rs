//! Limits on the memory and time that the clients of one shard may use.

use core::time::Duration;

use rondo_protocol::limits::{
    BATCH_ITEMS_MAX, CONNECTION_IN_FLIGHT_MAX, FRAME_BODY_BYTES_MAX, REGISTER_CLIENTS_MAX, REQUEST_TIMEOUT_DEFAULT,
    REQUEST_TIMEOUT_MAX, VALUE_BYTES_MAX,
};

use crate::outgoing::KEPT_BYTES_MAX;

/// Bytes of one connection: its requests in progress, the expected size of their replies, and unsent replies. Beyond it no further request
/// is begun. One turn encodes as many bytes of replies at most, which takes half a millisecond of copying and checksums.
pub const CONNECTION_BYTES_MAX: usize = 1024 * 1024;
/// Bytes in the receive and send buffers of all connections. Beyond it the connection that has held the most for the
/// longest time is closed. Space for five of the largest frames.
pub const BUFFERED_BYTES_MAX: usize = 5 * FRAME_BODY_BYTES_MAX;
/// Buffered bytes from which on connections with unsent replies begin no further requests, and slow clients are closed sooner.
pub const PRESSURE_BYTES: usize = BUFFERED_BYTES_MAX / 2;
/// Bytes of requests in progress and of incomplete batch replies. Beyond it requests are answered with `Busy`.
pub const REQUESTS_BYTES_MAX: usize = 2 * FRAME_BODY_BYTES_MAX;
/// The same limit for writes; the difference is left to reads.
pub const WRITES_BYTES_MAX: usize = REQUESTS_BYTES_MAX / 4 * 3;
/// Keyspaces with counters of their own, the first by name at a start. Each has some 150 series. All others share one entry.
pub const KEYSPACES_COUNTED_MAX: usize = 32;
/// Slow requests kept for each report, the slowest ones; the others are only counted.
pub const SLOW_REQUESTS_KEPT: usize = 5;
/// Frames and batch items begun in one turn: less than a millisecond of small gets.
pub const TURN_REQUESTS_MAX: usize = 256;
/// Expected size of a get's reply in bytes, before the connection has had one.
pub const ANSWER_BYTES_FIRST: usize = 64 * 1024;
/// A reply of this size fits the kernel's send buffer if the client has read the earlier ones. It is sent even under memory pressure.
pub const ANSWER_BYTES_SMALL: usize = 64 * 1024;
/// How long a client may leave a frame incomplete or replies unread: the longest timeout of a request.
pub const STALL_LIMIT: Duration = REQUEST_TIMEOUT_MAX;
/// The same under memory pressure: the default timeout of a request.
pub const STALL_LIMIT_SHORT: Duration = REQUEST_TIMEOUT_DEFAULT;
/// How long a connection stays open after its last message, so that the client can read it.
pub const ENDING_LIMIT: Duration = Duration::from_secs(1);
/// The same when the node stops, which waits for it.
pub const ENDING_LIMIT_AT_STOP: Duration = Duration::from_millis(250);
/// Maximum number of keys that `KEYS` and `DBSIZE` examine. These commands are for operators' tools, and take time from
/// other requests.
pub const REDIS_LIST_KEYS_MAX: usize = 100_000;
/// Time limit of `KEYS` and `DBSIZE`: the default timeout of a request. Pages are short while nodes are busy, or if
/// most keys are of other keyspaces.
pub const REDIS_LIST_WITHIN: Duration = REQUEST_TIMEOUT_DEFAULT;
/// How long `FLUSHDB` deletes keys before it tells the client to send it again: the longest timeout of a request.
pub const REDIS_FLUSH_WITHIN: Duration = REQUEST_TIMEOUT_MAX;
/// Keys that `FLUSHDB` lists and deletes at a time: as many as a batch of the binary protocol may have.
pub const REDIS_FLUSH_KEYS: u16 = BATCH_ITEMS_MAX as u16;
/// Longest pause before a busy core is asked again. The first one is as long as the core says, and later ones grow.
pub const REDIS_REPEAT_AFTER_MAX: Duration = Duration::from_millis(100);
/// How long the first command of a Redis database waits until its keyspace exists: the default timeout of a request.
pub const KEYSPACE_CREATED_WITHIN: Duration = REQUEST_TIMEOUT_DEFAULT;
/// Edits of scripts on one key that are sent before the first is answered: as many as its core makes in two attempts.
pub const SCRIPT_CHANGES_MAX: usize = 2 * REGISTER_CLIENTS_MAX;
/// Scripts of a transaction on one key. The interpreter runs them at once, while those of others wait: 30 ms if each uses up its instructions.
pub const SCRIPTS_TOGETHER_MAX: usize = 100;
/// Commands of a transaction on one key that has scripts. The interpreter runs them at once, too.
pub const SCRIPT_TRANSACTION_COMMANDS_MAX: usize = 1024;
/// Bytes of the values that the commands of a transaction on one key find, added up. A core copies them in a fraction of a second.
pub const TRANSACTION_WORK_BYTES_MAX: usize = 1024 * VALUE_BYTES_MAX;
/// Operations of one Redis connection that wait in lanes or are in progress. Beyond it no further command is parsed.
pub const LANE_OPERATIONS_MAX: usize = CONNECTION_IN_FLIGHT_MAX;
/// Bytes of those that are not sent yet: two reads from a socket.
pub const LANE_BYTES_MAX: usize = 128 * 1024;
/// Operations on one key that are sent as one request: those of one turn.
pub const JOINED_OPERATIONS_MAX: usize = TURN_REQUESTS_MAX;
/// Bytes of their replies, except the first. Operations that do not fit are left to the next request.
pub const JOINED_REPLY_BYTES_MAX: usize = 32 * 1024;
/// Bytes of the values that they find, added up: a few milliseconds of a core.
pub const JOINED_WORK_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;
/// How long a Redis client leaves its replies unread before its input is read ahead: it may be writing a long pipeline.
pub const READ_AHEAD_AFTER: Duration = Duration::from_millis(50);
/// Bytes that are read ahead for one connection. One such client alone does not bring the shard under pressure.
pub const READ_AHEAD_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes of one piece of them. Under pressure one piece is read ahead, which shows that the client is writing.
pub const READ_AHEAD_PIECE_BYTES: usize = 64 * 1024;
/// How long a client may read nothing when no more is read ahead, before the rest of its pipeline is refused. Less than the timeouts of clients.
pub const PIPELINE_REFUSED_AFTER: Duration = Duration::from_secs(2);
/// Send buffers kept for reuse, so that an idle connection holds none and a busy one allocates none.
pub const SPARE_BUFFERS_MAX: usize = 32;
/// Upper bound of the memory for all clients of one shard in bytes, without [`CONNECTION_BYTES_IDLE`].
pub const CLIENTS_BYTES_MAX: usize =
    BUFFERED_BYTES_MAX + REQUESTS_BYTES_MAX + FRAME_BODY_BYTES_MAX + SPARE_BUFFERS_MAX * KEPT_BYTES_MAX;
/// Memory of an idle connection in bytes: its entry here, its socket and its task.
pub const CONNECTION_BYTES_IDLE: usize = 2 * 1024;

const _: () = assert!(FRAME_BODY_BYTES_MAX <= WRITES_BYTES_MAX);
const _: () = assert!(READ_AHEAD_BYTES_MAX + 2 * CONNECTION_BYTES_MAX < PRESSURE_BYTES);
