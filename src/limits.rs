//! The limits of the process outside the shards, with unit and reason. `config/keys.rs` has the bounds of the settings.

use std::time::Duration;

use rondo_protocol::cluster::pending_connections::PendingLimits;
use rondo_shards::HTTP_BYTES_MAX;
pub(crate) use rondo_shards::limits::AUDIT_REFUSALS_PER_SECOND;

/// Default port for clients.
pub(crate) const CLIENT_PORT: u16 = 7600;
pub(crate) const PEER_PORT: u16 = 7601;
/// Default HTTP port for operators and probes.
pub(crate) const ADMIN_PORT: u16 = 7602;
/// Default port of the REST API.
pub(crate) const REST_PORT: u16 = 7603;
/// Default port for Redis clients: the one that they try by default.
pub(crate) const REDIS_PORT: u16 = 6379;
/// Longest settings file, in bytes: enough for over a thousand keyspaces.
pub(crate) const SETTINGS_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of nodes that a joining node contacts, all concurrently.
pub(crate) const JOIN_MAX: usize = 64;
/// Timeout of a request to found a cluster, which contacts all those nodes once more.
pub(crate) const FOUND_WITHIN: Duration = Duration::from_millis(4500);
/// How long an admin command waits for the node's shards to recover.
pub(crate) const RECOVERY_AWAITED: Duration = Duration::from_secs(3);
/// The node becomes unready when a shard has been unresponsive for this long.
pub(crate) const TICK_AGE_UNREADY: Duration = Duration::from_secs(1);
/// The process aborts when a shard has been unresponsive for this long: only a restart recovers it.
pub(crate) const TICK_AGE_ABORT: Duration = Duration::from_secs(10);
/// Delay between the failure of a shard and the exit of the process, so that the log line is written.
pub(crate) const FAILURE_GRACE: Duration = Duration::from_millis(500);
/// Bytes of log output that may be queued; further lines are dropped and counted. Holds minutes of an ordinary log, or
/// a second at the level `trace`.
pub(crate) const LOG_BYTES_WAITING_MAX: usize = 4 * 1024 * 1024;
pub(crate) const LOG_LINES_WAITING_MAX: usize = 32 * 1024;
/// Log lines per write call.
pub(crate) const LOG_LINES_AT_ONCE: usize = 64;
/// How long an exiting process waits for its last log lines to be written.
pub(crate) const LOG_TAKEN_WITHIN: Duration = Duration::from_secs(1);
/// Time between two checks by the supervisor.
pub(crate) const SUPERVISOR_INTERVAL: Duration = Duration::from_millis(100);

/// Listen backlog of an HTTP port: connections that the kernel queues while the port's thread is busy.
pub(crate) const HTTP_BACKLOG: i32 = 1024;
/// Delay after an HTTP port failed to accept a connection.
pub(crate) const HTTP_ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);
/// A client that reads none of its response for this long is disconnected.
pub(crate) const HTTP_ANSWER_TAKEN_WITHIN: Duration = Duration::from_secs(30);
/// How long a node that is not serving yet caches the users that it has read from its data directory.
pub(crate) const STORED_ACCESS_AGE_MAX: Duration = Duration::from_secs(1);
/// Maximum characters of an admin command in the audit log.
pub(crate) const AUDIT_ORDER_CHARACTERS_MAX: usize = 1024;

/// Timeout for the head of an admin request, from the accept or the previous response, and again for its body. Both
/// usually arrive together.
pub(crate) const ADMIN_REQUEST_WITHIN: Duration = Duration::from_secs(5);
/// Connections to the admin port, including idle ones: ample for scrapers, probes and operators. The accept rate per
/// second is that of the other ports.
pub(crate) const ADMIN_PENDING: PendingLimits = PendingLimits { room: 256, stay: ADMIN_REQUEST_WITHIN, rate: 2000 };
/// Longest head of a request to the admin port, in bytes: browsers send some kilobytes.
pub(crate) const ADMIN_HEAD_BYTES_MAX: usize = 32 * 1024;
/// Concurrent requests on the admin port, excluding probes. Further requests are told to retry.
pub(crate) const ADMIN_REQUESTS_MAX: usize = 64;

/// Time between two samples of a node's history. The page draws a sample as a pixel or two.
pub(crate) const HISTORY_INTERVAL: Duration = Duration::from_secs(2);
/// Samples in the history: five minutes.
pub(crate) const HISTORY_SAMPLES_MAX: usize = 150;
pub(crate) const EVENTS_KEPT: usize = 50;
/// Refresh interval of `rondo top`.
pub(crate) const TOP_INTERVAL: Duration = Duration::from_secs(1);

/// How long a REST connection may be idle, and how long the head of a request may take: programs keep connections for a
/// minute.
pub(crate) const REST_IDLE_MAX: Duration = Duration::from_secs(75);
/// Maximum number of users for which the REST port keeps a client connected to the node.
pub(crate) const REST_CLIENTS_MAX: usize = 64;
/// Connections to the REST port, including idle ones, each with one request at a time. The accept rate per second is
/// that of the other ports.
pub(crate) const REST_PENDING: PendingLimits = PendingLimits { room: 1024, stay: REST_IDLE_MAX, rate: 2000 };
/// Longest head of a REST request, in bytes: the longest key with each byte as `%XX`, a context, and what browsers
/// send.
pub(crate) const REST_HEAD_BYTES_MAX: usize = 20 * 1024;
/// Longest context in a response header, in bytes of text: many programs accept at most 8 KiB of headers.
pub(crate) const REST_CONTEXT_HEADER_BYTES_MAX: usize = 4 * 1024;
/// Timeout for the body of a REST request, from the end of its head: allows 1 MiB over a slow link.
pub(crate) const REST_BODY_WITHIN: Duration = Duration::from_secs(30);
/// A client that has been sending its body or reading its response for this long is evicted if others need the
/// capacity.
pub(crate) const REST_SLOW_AFTER: Duration = Duration::from_secs(1);
/// Bytes that are still read from a refused client, so that it receives the error, and the time limit for that.
pub(crate) const REST_LEFTOVER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// See [`REST_LEFTOVER_BYTES_MAX`].
pub(crate) const REST_LEFTOVER_WITHIN: Duration = Duration::from_secs(2);

/// Attempts of a conditional write while other clients change its register concurrently.
pub(crate) const REST_CONDITION_ATTEMPTS_MAX: usize = 16;

/// Longest message over gRPC, in bytes: a batch, as over REST.
pub(crate) const GRPC_MESSAGE_BYTES_MAX: usize = REST_BATCH_BYTES_MAX;
/// Longest message for the health service or for reflection, in bytes: they carry one name.
pub(crate) const GRPC_NAME_MESSAGE_BYTES_MAX: usize = 1000;
/// Memory for the requests of one reflection call, in bytes: a few hundred requests.
pub(crate) const GRPC_REFLECTION_BYTES_MAX: usize = 64 * 1024;
/// Memory of an open call of health or reflection for the buffers of `tonic`, in bytes.
pub(crate) const GRPC_STREAM_BYTES: usize = 16 * 1024;
/// Time between two status checks for watchers of the health service.
pub(crate) const GRPC_HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// Concurrent requests on one HTTP/2 connection.
pub(crate) const HTTP2_STREAMS_MAX: u32 = 128;
/// Cancelled requests that may arrive together before the connection counts as an attack: as many as fit into one turn.
pub(crate) const HTTP2_CANCELLED_MAX: usize = 2048;
/// Bytes of a response that an HTTP/2 stream buffers before it requests the next piece.
pub(crate) const HTTP2_SEND_BYTES: usize = 64 * 1024;
/// The HTTP/2 window of the admin port, in bytes: its bodies are small, and may stay unread.
pub(crate) const ADMIN_WINDOW_BYTES: u32 = 64 * 1024;
/// The HTTP/2 window of REST and gRPC, in bytes: the largest value needs no round trip of its own, and a connection
/// carries 40 MiB a second at 50 ms. It takes no memory, because this port reads or drops each body at once.
pub(crate) const API_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Bytes after which a connection stops reading until its requests have had their turn.
pub(crate) const HTTP_TURN_BYTES: usize = 32 * 1024;
/// How long a stopping port waits for a client that sends a body, or that reads less than [`HTTP_STOP_PROGRESS_BYTES`]
/// of its responses.
pub(crate) const HTTP_STOP_GRACE: Duration = Duration::from_secs(1);
/// Bytes that a client must read to count as making progress: more than the pings of a connection.
pub(crate) const HTTP_STOP_PROGRESS_BYTES: u64 = 4096;

/// Memory for the heads and tasks of REST and gRPC requests, in bytes: 1,500 or more at once.
pub(crate) const API_REQUESTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Memory for their bodies and answers, in bytes.
pub(crate) const API_VALUES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Further memory for one request at a time, in bytes: [`REST_BATCH_ANSWER_BYTES`] and the largest object.
pub(crate) const API_RESERVE_BYTES: usize = HTTP_BYTES_MAX
    - API_REQUESTS_BYTES_MAX
    - API_VALUES_BYTES_MAX
    - API_FOLLOWERS_BYTES_MAX
    - API_WATCH_VALUES_BYTES_MAX;
/// Memory for the followers of watches and feeds over REST and gRPC, in bytes: 650 watches of one key. They thus leave
/// half of [`API_REQUESTS_BYTES_MAX`] to other requests.
pub(crate) const API_FOLLOWERS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Memory for the values that those followers have read and not sent, in bytes: at least the largest object.
pub(crate) const API_WATCH_VALUES_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Memory of a watch without its keys, in bytes: its follower, and the tasks of its requests.
pub(crate) const API_WATCH_BYTES: usize = 24 * 1024;
/// Memory of each key of a watch in addition to its length, in bytes.
pub(crate) const API_WATCH_KEY_BYTES: usize = 1024;
/// Memory of a feed, in bytes, and what each shard of the cluster adds to it.
pub(crate) const API_FEED_BYTES: usize = 256 * 1024;
/// See [`API_FEED_BYTES`].
pub(crate) const API_FEED_SHARD_BYTES: usize = 40 * 1024;
/// A stream of events ends if its client takes none for this long.
pub(crate) const API_WATCH_READ_WITHIN: Duration = Duration::from_secs(30);
/// The longest wait of a long poll.
pub(crate) const REST_WAIT_MAX: Duration = Duration::from_secs(600);
/// Longest request of a watch over gRPC, in bytes: the most keys, and their framing.
pub(crate) const GRPC_WATCH_BYTES_MAX: usize = 272 * 1024;
/// Memory of a request besides its head, in bytes: its task, a small body and a small answer.
pub(crate) const API_REQUEST_BYTES: usize = 9 * 1024;
/// The part of that for a body, so that probes and small requests do not depend on the memory for values.
pub(crate) const API_SMALL_BODY_BYTES: usize = 1024;
/// Memory of one header besides its name and value, in bytes.
pub(crate) const API_HEADER_BYTES: usize = 128;
/// Memory of one operation of a batch, in bytes: its decoded form, and a result without a value.
pub(crate) const API_OPERATION_BYTES: usize = 2 * 1024;
/// Memory of a write in progress, in bytes: the longest key, and the longest context as text.
pub(crate) const API_WRITE_BYTES: usize = 26 * 1024;
/// Longest explanation in an error, in bytes. It may quote the request.
pub(crate) const API_DETAIL_BYTES_MAX: usize = 1024;
/// Small results are gathered into pieces of this many bytes.
pub(crate) const API_PIECE_BYTES: usize = 64 * 1024;
/// How often the first request that waits for memory checks whether some is free.
pub(crate) const API_SPACE_LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// How long a request waits for the memory of the connections that were closed for it.
pub(crate) const API_EVICTED_WITHIN: Duration = Duration::from_secs(1);

/// Longest body of a REST batch, in bytes.
pub(crate) const REST_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Operations of a REST batch.
pub(crate) const REST_BATCH_OPERATIONS_MAX: usize = 1024;
/// Concurrent reads of a REST batch. Their results may exceed the next limit.
pub(crate) const REST_BATCH_READS_AT_ONCE: usize = 16;
/// Size of the response to a REST batch, in bytes, at which no further reads are started.
pub(crate) const REST_BATCH_ANSWER_BYTES: usize = 8 * 1024 * 1024;

/// Nodes that `rondo dev` starts at most: ports are 10 apart, and one machine carries them all.
pub(crate) const DEV_NODES_MAX: u16 = 16;
/// How long `rondo dev` waits until all nodes are ready.
pub(crate) const DEV_READY_WITHIN: Duration = Duration::from_secs(60);
/// How long `rondo dev` waits for nodes to stop: their drain limit plus a margin.
pub(crate) const DEV_STOP_WITHIN: Duration = Duration::from_secs(30);
/// Longest answer read from an admin port, in bytes.
pub(crate) const HTTP_ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Connect timeout for each address of a host name, when searching for the one with a listener.
pub(crate) const ADDRESS_TRIED_FOR: Duration = Duration::from_secs(1);
/// How long the command line waits for an admin port.
pub(crate) const HTTP_WITHIN: Duration = Duration::from_secs(5);
/// Timeout for each step of asking a node for its admin port. After it, the command tries the default port.
pub(crate) const GREETING_WITHIN: Duration = Duration::from_secs(2);
/// How long the command line waits for the result of an admin command: the members take up to five seconds to agree or
/// fail, and three to learn the result.
pub(crate) const ORDER_WITHIN: Duration = Duration::from_secs(12);

/// Characters of a key that the command line shows; longer keys are truncated.
pub(crate) const KEY_CHARACTERS_SHOWN: usize = 60;

/// Longest command to the admin port, in bytes: a few paths and names.
pub(crate) const ORDER_BYTES_MAX: usize = 16 * 1024;
/// Jobs that a node remembers, including running ones.
pub(crate) const JOBS_REMEMBERED: usize = 32;
/// Attempts of a backup to snapshot the stores while the cluster keeps changing. A snapshot is quick.
pub(crate) const BACKUP_LOOKS_MAX: u32 = 20;
/// Rounds in which a cluster backup is repeated for the members whose backups are of an older epoch.
pub(crate) const BACKUP_ROUNDS_MAX: u32 = 20;
/// Time without progress after which a cluster backup ends without a member's part. Verifying a parent reports no progress.
pub(crate) const BACKUP_STALL_MAX: Duration = Duration::from_secs(30 * 60);
/// Time between two checks of the backup schedule.
pub(crate) const BACKUP_SCHEDULE_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How much longer each member waits for a due backup than the one before it.
pub(crate) const BACKUP_TURN: Duration = Duration::from_secs(10);
/// Time after a failed scheduled backup until the next attempt, unless the interval is shorter.
pub(crate) const BACKUP_RETRY_AFTER: Duration = Duration::from_secs(5 * 60);
/// How long the second missing backup may take before the schedule is overdue, unless the interval is shorter.
pub(crate) const BACKUP_GRACE: Duration = Duration::from_secs(6 * 3600);
/// The longest default time between two full backups.
pub(crate) const BACKUP_FULL_EVERY: Duration = Duration::from_secs(7 * 24 * 3600);
/// The longest interval or retention of a schedule.
pub(crate) const BACKUP_SCHEDULE_TIME_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// The time of a backup that is further in the future than this comes from a wrong clock.
pub(crate) const BACKUP_CLOCK_AHEAD_MAX: Duration = Duration::from_secs(10 * 60);
/// Time to connect to object storage. Two attempts fit into [`ORDER_WITHIN`].
pub(crate) const S3_CONNECT_WITHIN: Duration = Duration::from_secs(4);
/// Time for one request to object storage: a part of 5 MiB at 1 Mbit/s.
pub(crate) const S3_REQUEST_WITHIN: Duration = Duration::from_secs(45);
/// The longest outage of object storage that a job or command waits out.
pub(crate) const S3_OUTAGE_MAX: Duration = Duration::from_secs(120);
/// Time between two attempts of a request to object storage.
pub(crate) const S3_RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Keys that an import or export has in progress at once: enough to fill a frame for each of several shards.
pub(crate) const TRANSFER_CHUNK_KEYS: usize = 4096;
/// The same in bytes of keys and values. A chunk may exceed it by one record.
pub(crate) const TRANSFER_CHUNK_BYTES: usize = 4 * 1024 * 1024;
/// Attempts of an import or export for one chunk, each within `--timeout`. They outlast the restart of a node.
pub(crate) const TRANSFER_ROUNDS_MAX: u32 = 8;
/// The pause after the first attempt. It grows by this much with each further one.
pub(crate) const TRANSFER_PAUSE: Duration = Duration::from_millis(100);
/// Bytes of one row of an import: the largest object, with room for JSON escapes.
pub(crate) const IMPORT_ROW_BYTES_MAX: usize = 48 * 1024 * 1024;
/// Bytes at the beginning of a file in which an import looks for its format and header.
pub(crate) const IMPORT_HEAD_BYTES: usize = 256 * 1024;
/// Rows of a table among which an import looks for the header.
pub(crate) const IMPORT_TITLE_ROWS_MAX: usize = 100;
/// Keys whose hashes an import keeps to count duplicates. They fill a table of 144 MiB.
pub(crate) const IMPORT_KEYS_REMEMBERED_MAX: usize = 14_000_000;
/// Rejected rows that an import prints, if all are written to a file.
pub(crate) const REJECTS_SHOWN: usize = 20;
/// Time between two saved positions of an export. Each costs a sync of its file.
pub(crate) const EXPORT_SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of each step of a conversation with a Redis server.
pub(crate) const REDIS_SERVER_WITHIN: Duration = Duration::from_secs(30);
/// Keys that an import asks a Redis server for at once. The server does nothing else meanwhile.
pub(crate) const REDIS_SCAN_COUNT: usize = 1000;
/// Keys in one answer to the page's key browser.
pub(crate) const PAGE_KEYS: u16 = 50;
/// Bytes of values in one answer to the key browser, shared by the siblings of the key.
pub(crate) const PAGE_VALUE_BYTES_MAX: usize = 64 * 1024;
/// Timeout of a job's call to another node.
pub(crate) const CALL_WITHIN: Duration = Duration::from_secs(30);
/// How long the command line waits for a new backup schedule. The node and then its peers write to the target first.
pub(crate) const SCHEDULE_WITHIN: Duration = S3_REQUEST_WITHIN.saturating_add(CALL_WITHIN).saturating_add(ORDER_WITHIN);
/// How often the command line polls a job; also how soon Ctrl-C is noticed.
pub(crate) const JOB_LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a node that runs a job may be unresponsive before the caller stops polling it.
pub(crate) const JOB_SILENCE_MAX: Duration = Duration::from_secs(30);
/// How often a node checks whether it has to compare its cluster keys with those of another member.
pub(crate) const KEYS_COMPARED_EVERY: Duration = Duration::from_secs(2);
/// How often a node checks whether a scrub is due.
pub(crate) const SCRUB_LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// Default percentage of time that each shard's scrub thread may work.
pub(crate) const SCRUB_SHARE_PERCENT: u8 = 10;
/// Tables name a node that has blocked the removal of tombstones for this many seconds. A full comparison takes as
/// long.
pub(crate) const SWEEP_WAITS_SECONDS: u64 = 60;

/// How long a node measures the load of its cores before it advises whether another node is needed.
pub(crate) const ADVICE_LOOK_TIME: Duration = Duration::from_secs(1);

/// Keys that a restore gets and puts as one group.
pub(crate) const RESTORE_GROUP_KEYS: usize = 128;
/// Bytes of values at which a group is closed; it may exceed this by one object. With the next limit, this bounds the
/// memory of a restore.
pub(crate) const RESTORE_GROUP_BYTES: usize = 2 * 1024 * 1024;
/// Groups that a restore processes concurrently.
pub(crate) const RESTORE_GROUPS_AT_ONCE: usize = 8;
/// Attempts for a key whose requests fail: about half a minute, including the pauses.
pub(crate) const RESTORE_ROUNDS_MAX: u32 = 12;
/// The first pause between two attempts; it doubles six times.
pub(crate) const RESTORE_PAUSE: Duration = Duration::from_millis(50);
/// Expiry times that differ by at most this much count as equal: clocks of healthy nodes agree within half a second,
/// and a put adds some latency.
pub(crate) const RESTORE_END_TOLERANCE: Duration = Duration::from_secs(2);
/// Failed keys that a restore lists by name; all are counted.
pub(crate) const RESTORE_TROUBLES_NAMED: usize = 20;

/// Operations of a batch that are sent at once.
pub(crate) const BATCH_OPERATIONS_AT_ONCE: usize = 256;
/// How long the first operation of a batch waits for more from a pipe: the time that a fast writer needs to refill it.
pub(crate) const BATCH_WAITS_FOR_MORE: Duration = Duration::from_millis(2);
/// Longest line of a `rondo batch` input, in bytes: the largest key and value in base64, plus a margin.
pub(crate) const BATCH_LINE_BYTES_MAX: usize = 2 * 1024 * 1024;
