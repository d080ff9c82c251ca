//! The limits of the process outside the shards, with unit and reason. `config/keys.rs` has the bounds of the settings.

use std::time::Duration;

use rondo_protocol::cluster::pending_connections::PendingLimits;
use rondo_shards::HTTP_BYTES_MAX;
pub(crate) use rondo_shards::limits::AUDIT_REFUSALS_PER_SECOND;

/// Where clients connect unless told otherwise.
pub(crate) const CLIENT_PORT: u16 = 7600;
pub(crate) const PEER_PORT: u16 = 7601;
/// Where HTTP is served to operators and probes.
pub(crate) const ADMIN_PORT: u16 = 7602;
/// Where keys and values are served over HTTP.
pub(crate) const REST_PORT: u16 = 7603;
/// Default port for Redis clients: the one that they try by default.
pub(crate) const REDIS_PORT: u16 = 6379;
/// Longest settings file, in bytes: a thousand keyspaces, and then some.
pub(crate) const SETTINGS_BYTES_MAX: usize = 1024 * 1024;
/// Nodes that a new one asks to be let in, all at once.
pub(crate) const JOIN_MAX: usize = 64;
/// How long whoever wants a cluster founded waits for the answer: all those nodes are asked once more.
pub(crate) const FOUND_WITHIN: Duration = Duration::from_millis(4500);
/// How long an order waits for a node whose shards recover.
pub(crate) const RECOVERY_AWAITED: Duration = Duration::from_secs(3);
/// A shard silent for so long makes the node unready.
pub(crate) const TICK_AGE_UNREADY: Duration = Duration::from_secs(1);
/// A shard silent for so long ends the process: nothing but a restart brings it back.
pub(crate) const TICK_AGE_ABORT: Duration = Duration::from_secs(10);
/// From the failure of a shard to the end of the process: time for the log line to be written.
pub(crate) const FAILURE_GRACE: Duration = Duration::from_millis(500);
/// Bytes of the log that may wait for whoever reads it; beyond it lines are dropped and counted. Minutes of an ordinary log, or a second at
/// the level `trace`.
pub(crate) const LOG_BYTES_WAITING_MAX: usize = 4 * 1024 * 1024;
pub(crate) const LOG_LINES_WAITING_MAX: usize = 32 * 1024;
/// Lines that are written with one call.
pub(crate) const LOG_LINES_AT_ONCE: usize = 64;
/// How long a process that ends waits until its last lines are taken.
pub(crate) const LOG_TAKEN_WITHIN: Duration = Duration::from_secs(1);
/// How often the supervisor looks.
pub(crate) const SUPERVISOR_INTERVAL: Duration = Duration::from_millis(100);

/// Arrivals that the kernel keeps for an HTTP port while its thread is busy.
pub(crate) const HTTP_BACKLOG: i32 = 1024;
/// Wait after an HTTP port could not take a connection.
pub(crate) const HTTP_ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);
/// A client that takes nothing of its answer for so long is gone.
pub(crate) const HTTP_ANSWER_TAKEN_WITHIN: Duration = Duration::from_secs(30);
/// How long a node that does not serve yet goes by the users that it has read from its data directory.
pub(crate) const STORED_ACCESS_AGE_MAX: Duration = Duration::from_secs(1);
/// Characters of an order that stand in the log.
pub(crate) const AUDIT_ORDER_CHARACTERS_MAX: usize = 1024;

/// From accepting an admin connection, or from its last answer, to the end of the next request's head; and from there to the
/// end of its body. Both come at once, as a rule.
pub(crate) const ADMIN_REQUEST_WITHIN: Duration = Duration::from_secs(5);
/// Connections to the admin port, idle ones too: some scrapers, probes and people, and then some. As many arrivals in a second
/// as the other ports take.
pub(crate) const ADMIN_PENDING: PendingLimits = PendingLimits { room: 256, stay: ADMIN_REQUEST_WITHIN, rate: 2000 };
/// Longest head of a request to the admin port, in bytes: browsers send some kilobytes.
pub(crate) const ADMIN_HEAD_BYTES_MAX: usize = 32 * 1024;
/// Requests that the admin port works on at once, probes not counted; beyond it they are told to come back.
pub(crate) const ADMIN_REQUESTS_MAX: usize = 64;

/// How often a node looks at itself for its history. The page shows a moment as a pixel or two.
pub(crate) const HISTORY_INTERVAL: Duration = Duration::from_secs(2);
/// Looks that it remembers: five minutes.
pub(crate) const HISTORY_SAMPLES_MAX: usize = 150;
pub(crate) const EVENTS_KEPT: usize = 50;
/// How often `rondo top` looks.
pub(crate) const TOP_INTERVAL: Duration = Duration::from_secs(1);

/// How long a REST connection may be idle, and how long the head of a request may take: programs keep connections for a minute.
pub(crate) const REST_IDLE_MAX: Duration = Duration::from_secs(75);
/// Users for whom the REST port has a client with connections to the node.
pub(crate) const REST_CLIENTS_MAX: usize = 64;
/// Connections to the REST port, idle ones too, each with one request at a time. As many arrivals in a second as the other
/// ports take.
pub(crate) const REST_PENDING: PendingLimits = PendingLimits { room: 1024, stay: REST_IDLE_MAX, rate: 2000 };
/// Longest head of a REST request, in bytes: the longest key with each byte as `%XX`, a context, and what browsers send.
pub(crate) const REST_HEAD_BYTES_MAX: usize = 20 * 1024;
/// Longest context that stands in a header of an answer, as text in bytes: many programs take no more than 8 KiB of headers.
pub(crate) const REST_CONTEXT_HEADER_BYTES_MAX: usize = 4 * 1024;
/// From the head of a REST request to the end of its body: 1 MiB over a slow line.
pub(crate) const REST_BODY_WITHIN: Duration = Duration::from_secs(30);
/// A client that sends its body or takes its answer for so long already has to go if others need the room.
pub(crate) const REST_SLOW_AFTER: Duration = Duration::from_secs(1);
/// Bytes that are still taken from a client that was refused, so that it comes to hear that, and how long that may take.
pub(crate) const REST_LEFTOVER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// See [`REST_LEFTOVER_BYTES_MAX`].
pub(crate) const REST_LEFTOVER_WITHIN: Duration = Duration::from_secs(2);

/// How often a write under conditions is tried while others change its register in between.
pub(crate) const REST_CONDITION_ATTEMPTS_MAX: usize = 16;

/// Longest message over gRPC, in bytes: a batch, as over REST.
pub(crate) const GRPC_MESSAGE_BYTES_MAX: usize = REST_BATCH_BYTES_MAX;
/// Longest message for the health service or for reflection, in bytes: they carry one name.
pub(crate) const GRPC_NAME_MESSAGE_BYTES_MAX: usize = 1000;
/// Memory of a call of reflection for its questions, in bytes: some hundred of them.
pub(crate) const GRPC_REFLECTION_BYTES_MAX: usize = 64 * 1024;
/// Memory of an open call of health or reflection for the buffers of `tonic`, in bytes.
pub(crate) const GRPC_STREAM_BYTES: usize = 16 * 1024;
/// How often the health service looks for those who watch it.
pub(crate) const GRPC_HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// Requests at once on one connection of HTTP/2.
pub(crate) const HTTP2_STREAMS_MAX: u32 = 128;
/// Cancelled requests that may arrive together before the connection counts as an attack: as many as fit into one turn.
pub(crate) const HTTP2_CANCELLED_MAX: usize = 2048;
/// Bytes of an answer that a stream of HTTP/2 holds for its client before it asks for the next piece.
pub(crate) const HTTP2_SEND_BYTES: usize = 64 * 1024;
/// The HTTP/2 window of the admin port, in bytes: its bodies are small, and may stay unread.
pub(crate) const ADMIN_WINDOW_BYTES: u32 = 64 * 1024;
/// The HTTP/2 window of REST and gRPC, in bytes: the largest value needs no round trip of its own, and a connection carries 40 MiB a
/// second at 50 ms. It takes no memory, because this port reads or drops each body at once.
pub(crate) const API_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Bytes after which a connection stops reading until its requests have had their turn.
pub(crate) const HTTP_TURN_BYTES: usize = 32 * 1024;
/// How long a stopping port waits for a client that sends a body, or that takes less than [`HTTP_STOP_PROGRESS_BYTES`] of its answers.
pub(crate) const HTTP_STOP_GRACE: Duration = Duration::from_secs(1);
/// More than the pings of a connection.
pub(crate) const HTTP_STOP_PROGRESS_BYTES: u64 = 4096;

/// Memory for the heads and tasks of REST and gRPC requests, in bytes: 1,500 or more at once.
pub(crate) const API_REQUESTS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Memory for their bodies and answers, in bytes.
pub(crate) const API_VALUES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Further memory for one request at a time, in bytes: [`REST_BATCH_ANSWER_BYTES`] and the largest object.
pub(crate) const API_RESERVE_BYTES: usize = HTTP_BYTES_MAX - API_REQUESTS_BYTES_MAX - API_VALUES_BYTES_MAX;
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
/// How often the first request that waits for memory looks whether some is free.
pub(crate) const API_SPACE_LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// How long a request waits for the memory of the connections that were closed for it.
pub(crate) const API_EVICTED_WITHIN: Duration = Duration::from_secs(1);

/// Longest body of a REST batch, in bytes.
pub(crate) const REST_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Operations of a REST batch.
pub(crate) const REST_BATCH_OPERATIONS_MAX: usize = 1024;
/// Reads of a REST batch that are done at once: what they find comes on top of the next bound.
pub(crate) const REST_BATCH_READS_AT_ONCE: usize = 16;
/// When the answer to a REST batch has so many bytes, no further reads are done for it.
pub(crate) const REST_BATCH_ANSWER_BYTES: usize = 8 * 1024 * 1024;

/// Nodes that `rondo dev` starts at most: ports are 10 apart, and one machine carries them all.
pub(crate) const DEV_NODES_MAX: u16 = 16;
/// How long `rondo dev` waits until all nodes are ready.
pub(crate) const DEV_READY_WITHIN: Duration = Duration::from_secs(60);
/// How long `rondo dev` waits for nodes to stop: their drain limit and then some.
pub(crate) const DEV_STOP_WITHIN: Duration = Duration::from_secs(30);
/// Longest answer read from an admin port, in bytes.
pub(crate) const HTTP_ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long each address of a name is tried, to find the one that somebody listens on.
pub(crate) const ADDRESS_TRIED_FOR: Duration = Duration::from_secs(1);
/// How long the command line waits for an admin port.
pub(crate) const HTTP_WITHIN: Duration = Duration::from_secs(5);
/// How long a command waits for each step when it asks a node for its admin port: then it tries the usual one.
pub(crate) const GREETING_WITHIN: Duration = Duration::from_secs(2);
/// How long a command waits for what came of its order: the members take up to five seconds to agree, or not, and three to hear of it.
pub(crate) const ORDER_WITHIN: Duration = Duration::from_secs(12);

/// Of a longer key the command line shows the beginning.
pub(crate) const KEY_CHARACTERS_SHOWN: usize = 60;

/// Longest order given to the admin port, in bytes: some paths and names.
pub(crate) const ORDER_BYTES_MAX: usize = 16 * 1024;
/// Jobs that a node remembers, those that run counted.
pub(crate) const JOBS_REMEMBERED: usize = 32;
/// How often a backup looks at the stores anew because the cluster has changed during the look, which takes a moment.
pub(crate) const BACKUP_LOOKS_MAX: u32 = 20;
/// How often a backup of the cluster begins anew with the members whose backups are of an older epoch.
pub(crate) const BACKUP_ROUNDS_MAX: u32 = 20;
/// Time between two looks at the backup schedule.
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
/// How long a node waits for what another one says of a job.
pub(crate) const CALL_WITHIN: Duration = Duration::from_secs(30);
/// How often the command line looks at a job that it follows; also how soon Ctrl-C is noticed.
pub(crate) const JOB_LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a node that was given a job may not answer before the command line gives up following.
pub(crate) const JOB_SILENCE_MAX: Duration = Duration::from_secs(30);
/// How often a node looks whether it has to compare its cluster keys with those of another member.
pub(crate) const KEYS_COMPARED_EVERY: Duration = Duration::from_secs(2);
/// How often it is looked whether a scrub is due.
pub(crate) const SCRUB_LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// How much of the time of a thread for each shard a scrub takes that does not say, in percent.
pub(crate) const SCRUB_SHARE_PERCENT: u8 = 10;
/// Tables name a node that has blocked the removal of tombstones for this many seconds. A full comparison takes as long.
pub(crate) const SWEEP_WAITS_SECONDS: u64 = 60;

/// How long a node watches its cores before it says whether another node is needed.
pub(crate) const ADVICE_LOOK_TIME: Duration = Duration::from_secs(1);

/// Keys of a restore that are looked at and put together.
pub(crate) const RESTORE_GROUP_KEYS: usize = 128;
/// Bytes of values at which such a group is closed (one largest object may pass it): with the next bound, what a restore
/// holds in memory.
pub(crate) const RESTORE_GROUP_BYTES: usize = 2 * 1024 * 1024;
/// Groups that are under way at once.
pub(crate) const RESTORE_GROUPS_AT_ONCE: usize = 8;
/// How often a key that got no good answer is tried: with the pauses between, for about half a minute.
pub(crate) const RESTORE_ROUNDS_MAX: u32 = 12;
/// The first pause between two tries; it doubles six times.
pub(crate) const RESTORE_PAUSE: Duration = Duration::from_millis(50);
/// Two ends of a value that differ by no more are the same: clocks of good nodes agree within half a second, and a put takes a moment.
pub(crate) const RESTORE_END_TOLERANCE: Duration = Duration::from_secs(2);
/// Keys of a restore that are named when they could not be put; all are counted.
pub(crate) const RESTORE_TROUBLES_NAMED: usize = 20;

/// Operations of a batch that are sent at once.
pub(crate) const BATCH_OPERATIONS_AT_ONCE: usize = 256;
/// How long the first of them waits for further ones from a pipe: as long as a fast writer needs to fill it again.
pub(crate) const BATCH_WAITS_FOR_MORE: Duration = Duration::from_millis(2);
/// Longest line of a `rondo batch` input, in bytes: a key and a value at their largest, in base64, and then some.
pub(crate) const BATCH_LINE_BYTES_MAX: usize = 2 * 1024 * 1024;
