//! All bounds of the shards' I/O, with unit and reason. Those of the protocol are in `rondo_protocol::limits`.

use core::time::Duration;

use rondo_protocol::cluster::PendingLimits;
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;

/// Longer turns are counted, because other tasks of the core wait for them.
pub const LONG_TURN: Duration = Duration::from_millis(1);
/// Unsent bytes for one peer at which a turn ends.
pub const PEER_UNSENT_BYTES_MAX: usize = 64 * 1024;
/// Bytes received in one turn from all sockets together, and requests begun in it. Both take about a millisecond.
pub const TURN_BYTES_MAX: usize = 64 * 1024;
pub const TURN_REQUESTS_MAX: usize = 1024;
/// Encrypted bytes read from a TLS connection at once.
pub const SEALED_READ_BYTES_MAX: usize = 47 * 1024;
/// The same when there is little space for the decrypted bytes.
pub const SEALED_READ_BYTES_MIN: usize = 512;
/// The longest TLS record, with its header.
pub const RECORD_BYTES_MAX: usize = 17 * 1024;
/// Encrypted bytes of one connection that the kernel has not taken: the default limit of rustls, and the headers of the
/// records.
pub const SEALED_BYTES_MAX: usize = 65 * 1024;
/// Batches that may wait in a shard's inbox; beyond it the sender answers `Busy`.
pub const INBOX_BATCHES_MAX: usize = 256;
/// Batches of replies that may wait for a shard. Beyond it they stay with the sender, which retries each turn; their number is bounded by
/// the requests in progress.
pub const REPLY_BATCHES_MAX: usize = 256;
/// How long a thread outside the executors waits for space in an inbox.
pub const TELL_LIMIT: Duration = Duration::from_secs(1);
/// The initial capacity of a batch of requests or replies to another core: enough for a few reads.
pub const MESH_BATCH_ITEMS_FIRST: usize = 64;
/// Messages taken from an inbox before other tasks run.
pub const INBOX_BATCHES_A_TURN: usize = 64;
/// Calls from other nodes that may wait for the admin side; further ones are answered as busy.
pub const CALLS_WAITING_MAX: usize = 16;
/// Scripts that may wait for the interpreter; further ones are answered as busy. They end within a tenth of a second each, usually within a
/// tenth of a millisecond.
pub const SCRIPTS_WAITING_MAX: usize = 1024;
/// The interpreter is stuck if it has work and finishes none for so long: five times what its limits allow the longest task.
pub const SCRIPTS_STUCK_AFTER: Duration = Duration::from_secs(5);
/// Unidentified connections of one port. A handshake takes a tenth of a millisecond, so a full second of them takes a fifth of a core.
pub const PENDING: PendingLimits = PendingLimits { room: 1024, stay: Duration::from_secs(5), rate: 2000 };
/// Pause after a failed accept (lack of descriptors), so that other connections may close.
pub const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);
/// Unsent bytes of one peer link. Beyond it the newest message is dropped, and the deadline of the request covers the loss. Holds several
/// objects of the largest size.
pub const OUTBOX_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Unsent bytes of all peer links of a shard.
pub const OUTBOXES_BYTES_MAX: usize = 48 * 1024 * 1024;
/// Timeout for dialling a shard of a peer, its answer included.
pub const LINK_DIAL_LIMIT: Duration = Duration::from_secs(2);
/// Addresses of one name that are tried in turn.
pub const ADDRESSES_TRIED_MAX: usize = 4;
/// How long a stopping node waits for executors after the drain. Threads that hang with their disk are left to the kernel.
pub const STOP_WITHIN: Duration = Duration::from_secs(15);
/// Time between two checks of a file system: its free space, and whether it responds.
pub const SPACE_LOOK_INTERVAL: Duration = Duration::from_millis(750);
/// Time between two checks of the data directory's lock, hence how long a removed lock can go unnoticed.
pub const LOCK_LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Inodes to keep free: log segments and the files of a checkpoint need some.
pub const INODES_FREE_MIN: u64 = 32;
/// A shard whose executor has not run for this time counts as silent.
pub const SHARD_SILENT_AFTER: Duration = Duration::from_secs(1);
/// Time between two published reports of a shard.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two logs of slow requests. With [`rondo_driver::clients::limits::SLOW_REQUESTS_KEPT`] it bounds their number.
pub const SLOW_REQUESTS_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two reports of a shard to the first one of its node, which combines them.
pub const PART_INTERVAL: Duration = Duration::from_millis(250);
/// Descriptors that a node needs beside connections and links: for rings, logs, stores and listeners.
pub const DESCRIPTORS_BESIDE_CONNECTIONS: u64 = 512;
/// Descriptors that each shard reserves for its runs: one for each, so 1.3 TB of them, or half of that during a backup.
pub const RUN_DESCRIPTORS: u64 = 4096;
/// Memory for the object cache of a shard, and as much for its filters, on a machine whose half does not allow more. In bytes.
pub const MEMORY_PART_BYTES_SMALL: usize = 64 << 20;
/// Least memory for the object cache and the filters of a shard together, in bytes.
pub const MEMORY_SHARED_BYTES_MIN: usize = 16 << 20;
/// Time between two checks of the machine's available memory.
pub const MEMORY_LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Reads that one shard has at the device at once. An SSD reaches most of its rate at this depth.
pub const DEVICE_READS_IN_FLIGHT_MAX: usize = 64;
/// Bytes of those reads together. A larger read runs alone.
pub const DEVICE_READ_BYTES_IN_FLIGHT_MAX: usize = 4 << 20;
/// Reads that wait behind them: a tenth of a second of a fast disk. Further ones are refused.
pub const DEVICE_READS_QUEUED_MAX: usize = 4096;
/// Largest read buffer that is reused, in bytes. Reads of one get are smaller, unless its value is large.
pub const DEVICE_BUFFER_KEPT_BYTES_MAX: usize = 32 << 10;
/// How often a read is repeated after `EAGAIN` or `EINTR` without progress, before it fails.
pub const DEVICE_READ_RETRIES_MAX: u8 = 16;
/// Threads that read for one shard where io_uring is unavailable.
pub const DEVICE_READ_THREADS: usize = 8;
/// A submission to io_uring that takes longer has waited for the disk; 64 reads take a third of a millisecond.
pub const SUBMISSION_BLOCKED_AFTER: Duration = Duration::from_millis(50);
/// How long the kernel's worker threads issue all reads after such a submission.
pub const SUBMISSION_DELEGATED_FOR: Duration = Duration::from_secs(2);
/// Pause before a submission that the kernel refused for lack of memory is repeated.
pub const SUBMISSION_RETRY_AFTER: Duration = Duration::from_millis(1);

const _: () = assert!(CONNECTION_IN_FLIGHT_MAX <= u16::MAX as usize);

/// Wounded virtual nodes that a log line names; the rest is counted.
pub const WOUNDED_VNODES_NAMED_MAX: usize = 64;
/// Idle time after which a connection is probed. With the next two values, a connection whose other side has vanished ends after 40 s.
pub const KEEPALIVE_AFTER: Duration = Duration::from_secs(15);
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Unanswered probes after which the connection ends.
pub const KEEPALIVE_PROBES: u32 = 5;
/// The same for connections with unsent data: bytes unacknowledged for this time end the connection, even if the other
/// side is alive but has no space for them.
pub const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(40);
/// How long a starting node waits for a port that is taken: a killed node holds its ports until its memory is released.
pub const PORT_FREE_WITHIN: Duration = Duration::from_secs(3);
/// Time between two attempts to bind it.
pub const PORT_LOOK_INTERVAL: Duration = Duration::from_millis(25);
/// Nodes that a node that is not a member yet asks in parallel, each on a thread.
pub const ASKED_AT_ONCE: usize = 64;
/// Time between two attempts to become a member.
pub const JOIN_AGAIN_AFTER: Duration = Duration::from_millis(100);
/// Timeout of such a request; the node is asked again later.
pub const JOIN_ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// How long a node that waits for admission itself reads the request of another one. It answers one after the other.
pub const HELLO_HEARD_WITHIN: Duration = Duration::from_millis(500);
/// How long a new node whose name is taken keeps asking: the members need some seconds to notice that the previous owner is gone.
pub const NAME_FREE_WITHIN: Duration = Duration::from_secs(15);
/// Refused logins that get a line of their own in the log. The rest of a second is counted.
pub const AUDIT_REFUSALS_PER_SECOND: u32 = 10;
/// Clients without a login that a node lists. Beyond that, the ones that are gone for longest are left out.
pub const ANONYMOUS_CLIENTS_MAX: usize = 256;
/// How long a client without a login is listed after its last request or connection.
pub const ANONYMOUS_CLIENTS_KEPT_FOR: Duration = Duration::from_hours(1);
/// Characters of the name that such a client gives itself. Longer ones are cut.
pub const ANONYMOUS_NAME_CHARACTERS_MAX: usize = 64;
/// Hosts that the certificate for clients names. Further addresses of this machine are left out.
pub const CERTIFICATE_HOSTS_MAX: usize = 256;
pub const CERTIFICATE_VALID_FOR: Duration = Duration::from_hours(90 * 24);
pub const CERTIFICATE_RENEWED_AFTER: Duration = Duration::from_hours(30 * 24);
/// How long before its expiry an operator's certificate causes a warning. That covers two weekends, and begins after
/// certificates of 90 days are usually renewed.
pub const CERTIFICATE_WARNED_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);
/// How far a client's clock may be behind that of the node when a certificate is new.
pub const CLOCKS_APART: Duration = Duration::from_hours(7 * 24);
/// How long a member with a new data directory waits for members that may know a later topology. If all were moved to other disks at once,
/// none answers.
pub const OTHERS_HEARD_WITHIN: Duration = Duration::from_secs(3);
