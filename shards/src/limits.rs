//! The limits and timeouts of the shards' I/O code, each with its unit and reason. The protocol's limits are in
//! `rondo_protocol::limits`.

use core::time::Duration;

use rondo_protocol::cluster::PendingLimits;
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;

/// A turn is counted as long if it takes more than this duration. A long turn delays the other tasks on the same CPU
/// core.
pub const LONG_TURN: Duration = Duration::from_millis(1);
/// The CPU time from which a turn is logged at the default level. Such a turn alone exceeds the latency objective.
pub const LOGGED_TURN: Duration = Duration::from_millis(10);
/// The CPU clock is read again after turns of this total time. A turn that was preempted may therefore be measured too
/// high, by this much and by the polling between those turns.
pub const TURN_TIME_PER_CPU_READING: Duration = Duration::from_micros(500);
/// When this many bytes are waiting to be sent to one peer, the event loop ends its current iteration early and sends
/// them.
pub const PEER_UNSENT_BYTES_MAX: usize = 64 * 1024;
/// Maximum bytes received from all sockets in one turn. `TURN_REQUESTS_MAX` likewise limits the requests started. Each
/// limit corresponds to about a millisecond of work.
pub const TURN_BYTES_MAX: usize = 64 * 1024;
pub const TURN_REQUESTS_MAX: usize = 256;
/// Maximum encrypted bytes per read from a TLS connection.
pub const SEALED_READ_BYTES_MAX: usize = 47 * 1024;
/// Minimum bytes requested per read from a TLS connection, even if the buffer for decrypted bytes is nearly full.
pub const SEALED_READ_BYTES_MIN: usize = 512;
/// The longest TLS record, with its header.
pub const RECORD_BYTES_MAX: usize = 17 * 1024;
/// Maximum unsent encrypted bytes per connection: the default limit of rustls plus the record headers.
pub const SEALED_BYTES_MAX: usize = 65 * 1024;
/// Maximum number of request batches waiting in a shard's inbox. If it is full, the sending shard answers the requests
/// with `Busy`.
pub const INBOX_BATCHES_MAX: usize = 256;
/// Maximum number of reply batches in a shard's inbox. If the inbox is full, the sending shard keeps its replies and
/// retries in each turn. The number of requests in progress bounds the replies kept.
pub const REPLY_BATCHES_MAX: usize = 256;
/// How long a thread that is not a shard executor waits to send a message to a shard whose inbox is full.
pub const TELL_LIMIT: Duration = Duration::from_secs(1);
/// The initial capacity, in items, of a batch of requests or replies for another shard. It is enough for the requests
/// from a few socket reads.
pub const MESH_BATCH_ITEMS_FIRST: usize = 64;
/// Maximum number of messages that a shard takes from its inbox before yielding to other tasks.
pub const INBOX_BATCHES_A_TURN: usize = 64;
/// Maximum calls from other nodes that wait for the admin service; further ones are answered as busy.
pub const CALLS_WAITING_MAX: usize = 16;
/// Maximum number of scripts waiting for the interpreter; further ones are refused as busy. Each script takes at most
/// 100 ms, and usually less than 0.1 ms.
pub const SCRIPTS_WAITING_MAX: usize = 1024;
/// The script interpreter counts as stuck if it has pending work and makes no progress for this long. The value is five
/// times the interpreter's longest time limit.
pub const SCRIPTS_STUCK_AFTER: Duration = Duration::from_secs(5);
/// Per-port limits on connections that are still in their handshake: how many (`room`), for how long (`stay`), and how
/// many new ones per second (`rate`). A handshake takes 0.1 ms, so at the maximum rate handshakes use a fifth of a CPU
/// core.
pub const PENDING: PendingLimits = PendingLimits { room: 1024, stay: Duration::from_secs(5), rate: 2000 };
/// Maximum number of connections that a listener accepts before the shard's other tasks run. Their TLS handshakes take
/// 2 ms together.
pub const ACCEPTS_A_ROUND: u32 = 16;
/// Pause after `accept` fails for lack of file descriptors, to give other connections time to close.
pub const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);
/// Maximum unsent bytes per peer link, enough for several objects of the largest size. Above the limit new messages are
/// dropped, and a request that depends on them times out.
pub const OUTBOX_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Maximum total of unsent bytes over all peer links of a shard.
pub const OUTBOXES_BYTES_MAX: usize = 48 * 1024 * 1024;
/// Timeout for connecting to a peer's shard, including its handshake reply.
pub const LINK_DIAL_LIMIT: Duration = Duration::from_secs(2);
/// Maximum number of a host name's addresses that are tried when connecting.
pub const ADDRESSES_TRIED_MAX: usize = 4;
/// How long a stopping node waits for its shards' threads to end, after it has drained its requests. When the time is
/// up, the node abandons any thread that is stuck on a hung disk.
pub const STOP_WITHIN: Duration = Duration::from_secs(15);
/// A timer's step gets a thread of its own when it is overdue by this time. It is several times the longest step that
/// does not block (10 ms, to return a memtable's memory), and a tenth of the shortest interval.
pub const TIMER_LATE_AFTER: Duration = Duration::from_millis(50);
/// Time between two checks of a file system: its free space, and whether it responds.
pub const SPACE_LOOK_INTERVAL: Duration = Duration::from_millis(750);
/// Minimum number of inodes to keep free, so that log segments and checkpoint files can still be created.
pub const INODES_FREE_MIN: u64 = 32;
/// A shard is reported as unresponsive if its event loop has not run for this long.
pub const SHARD_SILENT_AFTER: Duration = Duration::from_secs(1);
/// A link's bytes begin a new turn if the current one is older than this. Their clocks are compared with the turn's time.
pub const TURN_AGE_MAX: Duration = Duration::from_millis(10);
/// The connections of a crowd that are read before links, timers and disks are polled again.
pub const CROWD_EVENTS_AT_ONCE: usize = 32;
/// If a connection has waited this long to be read, the newest ones are read first.
pub const CLIENT_EVENTS_LATE: Duration = Duration::from_millis(200);
/// One in this many reads then still goes to the oldest connection, so that each is read in the end.
pub const OLDEST_CLIENT_EVERY: usize = 16;
/// The interval at which a shard publishes its status report for other threads to read.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// The period for which a shard keeps its slowest requests, and logs them.
pub const SECOND: Duration = Duration::from_secs(1);
/// The number of late peers that a shard keeps of each second.
pub const LATE_PEERS_KEPT: usize = 4;
/// Interval at which each shard reports its state to the node's first shard, which combines the reports.
pub const PART_INTERVAL: Duration = Duration::from_millis(250);
/// File descriptors that a node needs in addition to client connections and peer links: for io_uring instances, logs,
/// stores and listeners.
pub const DESCRIPTORS_BESIDE_CONNECTIONS: u64 = 512;
/// The same for each shard, if that is more in all. A node of 64 shards has 1,051.
pub const DESCRIPTORS_OF_SHARD: u64 = 18;
/// The threads of a shard, its further ones without io_uring, and those that the node starts after its preflight check.
/// They include one for each timer, which needs it while its step hangs.
pub const THREADS_OF_SHARD: usize = 10;
pub const READER_THREADS_OF_SHARD: usize = 7;
pub const THREADS_BESIDE_SHARDS: usize = 20;
/// Number of file descriptors that each shard reserves for its sorted files (SSTables), one per file. This is enough
/// for 1.3 TB of data, or for half as much while a backup is running.
pub const RUN_DESCRIPTORS: u64 = 4096;
/// The default size, in bytes, of a shard's object cache on a small machine. The shard's Bloom filters get the same
/// amount. The defaults are larger only if the whole node then still fits into half of the machine's memory.
pub const MEMORY_PART_BYTES_SMALL: usize = 64 << 20;
/// Minimum combined memory of a shard's object cache and filters, in bytes.
pub const MEMORY_SHARED_BYTES_MIN: usize = 16 << 20;
/// Time between two checks of the machine's available memory.
pub const MEMORY_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of concurrent disk reads per shard. At this queue depth an SSD comes close to its maximum read rate.
pub const DEVICE_READS_IN_FLIGHT_MAX: usize = 64;
/// Maximum total bytes of a shard's concurrent device reads. A larger read runs alone.
pub const DEVICE_READ_BYTES_IN_FLIGHT_MAX: usize = 4 << 20;
/// Maximum number of device reads queued for submission; a fast disk serves this many in a tenth of a second. Further
/// reads are refused.
pub const DEVICE_READS_QUEUED_MAX: usize = 4096;
/// Maximum size, in bytes, of a read buffer that is kept for reuse. A get needs less, unless its value is large.
pub const DEVICE_SPARE_BUFFER_BYTES_MAX: usize = 32 << 10;
/// Maximum number of times that a disk read is retried after `EAGAIN` or `EINTR` while it makes no progress. After that
/// the read fails.
pub const DEVICE_READ_RETRIES_MAX: u8 = 16;
/// Number of disk reader threads per shard when io_uring is unavailable.
pub const DEVICE_READ_THREADS: usize = 8;
/// An io_uring submission that takes this long is assumed to have blocked on the disk. Submitting 64 reads normally
/// takes a third of a millisecond.
pub const SUBMISSION_BLOCKED_AFTER: Duration = Duration::from_millis(50);
/// How long all reads are delegated to the kernel's worker threads after an io_uring submission has blocked.
pub const SUBMISSION_DELEGATED_FOR: Duration = Duration::from_secs(2);
/// How long to wait before retrying an io_uring submission that the kernel refused for lack of memory.
pub const SUBMISSION_RETRY_AFTER: Duration = Duration::from_millis(1);

const _: () = assert!(CONNECTION_IN_FLIGHT_MAX <= u16::MAX as usize);

/// Maximum number of virtual nodes with data loss that a log line lists; the rest are only counted.
pub const WOUNDED_VNODES_NAMED_MAX: usize = 64;
/// Idle time before TCP keepalive probes start. With `KEEPALIVE_INTERVAL` and `KEEPALIVE_PROBES`, a connection to a
/// vanished peer is closed after 40 s.
pub const KEEPALIVE_AFTER: Duration = Duration::from_secs(15);
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Number of unanswered TCP keepalive probes after which the connection is closed.
pub const KEEPALIVE_PROBES: u32 = 5;
/// The TCP user timeout: the kernel closes a connection whose sent data stays unacknowledged for this long. This also
/// applies if the other side is alive but does not read.
pub const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(40);
/// How long a starting node waits for a port that is taken: a killed node holds its ports until its memory is released.
pub const PORT_FREE_WITHIN: Duration = Duration::from_secs(3);
/// Time between two attempts to bind a port that is in use.
pub const PORT_LOOK_INTERVAL: Duration = Duration::from_millis(25);
/// Maximum number of seed nodes that a joining node asks in parallel, each on its own thread.
pub const ASKED_AT_ONCE: usize = 64;
/// Maximum number of addresses of one name in `join` that are asked, each on its own thread.
pub const SEED_ADDRESSES_MAX: usize = 16;
/// The pause between two attempts of a new node to join the cluster.
pub const JOIN_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// How long a new node without `join` listens for calls of members before it founds a cluster. A member dials an
/// unreachable one after at most `LINK_PAUSE_MAX`, `LINK_HEAD_START` and `LINK_LOOK_INTERVAL_MAX`.
pub const MEMBERS_CALL_WITHIN: Duration = Duration::from_millis(1500);
/// How long a node gives up a cluster that it has founded alone, if it turns out to be a member of another one. That
/// covers a restart of the other members' machines.
pub const FOUNDING_REVOCABLE_FOR: Duration = Duration::from_hours(1);
/// The most calls of members that wait to be checked. Members call each second, so further ones are dropped.
pub const CALLERS_QUEUED_MAX: usize = 4;
/// Timeout of a join request; the seed node is asked again later.
pub const JOIN_ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Timeout for reading another node's join request while this node itself waits for admission. Such requests are served
/// one at a time.
pub const HELLO_HEARD_WITHIN: Duration = Duration::from_millis(500);
/// How long a new node keeps asking to join if its name is already in use. The members need some seconds to notice that
/// the previous node of that name is gone.
pub const NAME_FREE_WITHIN: Duration = Duration::from_secs(15);
/// Maximum refused logins logged individually per second; the rest are only counted.
pub const AUDIT_REFUSALS_PER_SECOND: u32 = 10;
/// Maximum anonymous clients that a node lists. Above the limit, the least recently seen are dropped.
pub const ANONYMOUS_CLIENTS_MAX: usize = 256;
/// How long a client without a login is listed after its last request or connection.
pub const ANONYMOUS_CLIENTS_KEPT_FOR: Duration = Duration::from_hours(1);
/// Maximum characters of an anonymous client's self-reported name. Longer names are truncated.
pub const ANONYMOUS_NAME_CHARACTERS_MAX: usize = 64;
/// Maximum number of hosts named in the server certificate for clients. Further addresses of this machine are left out.
pub const CERTIFICATE_HOSTS_MAX: usize = 256;
pub const CERTIFICATE_VALID_FOR: Duration = Duration::from_hours(90 * 24);
pub const CERTIFICATE_RENEWED_AFTER: Duration = Duration::from_hours(30 * 24);
/// The node starts to warn this long before an operator-supplied certificate expires. The period is long enough to
/// cover two weekends. It is short enough that a 90-day certificate is usually renewed before the warnings start.
pub const CERTIFICATE_WARNED_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);
/// The tolerated clock skew for a newly issued certificate. A client accepts the certificate even if the client's clock
/// is this far behind the node's.
pub const CLOCKS_APART: Duration = Duration::from_hours(7 * 24);
/// How long a member with a new data directory waits at startup for another member to send it the current topology.
/// Without this timeout, members that all moved to new disks at once would wait for each other forever.
pub const OTHERS_HEARD_WITHIN: Duration = Duration::from_secs(3);
/// The number of first uses of Redis databases that wait for the record of commands.
pub const FIRST_USES_MAX: usize = 256;
/// The link requests of one user that wait for the record of commands: two for each standby that a primary can have.
pub const LINK_REQUESTS_PENDING_MAX: usize = 16;
/// How long such a request waits for its effect after its last repetition.
pub const LINK_REQUEST_EFFECT_WITHIN: Duration = Duration::from_secs(10);
