//! Every limit of the protocol, with its unit and its reason.

use core::time::Duration;

pub use cluster::*;
pub use repair::*;
pub use watch::*;

mod cluster;
mod repair;
mod watch;

/// Longest key, in bytes. Documented for users.
pub const KEY_BYTES_MAX: usize = 4 * 1024;
/// Longest value, in bytes. Documented for users.
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;
/// Longest keyspace name, in bytes.
pub const KEYSPACE_NAME_BYTES_MAX: usize = 64;
/// Longest name of a node or rack, in bytes.
pub const NODE_NAME_BYTES_MAX: usize = 64;
/// Longest causal context, in bytes: enough for 1,000 actors.
pub const CONTEXT_BYTES_MAX: usize = 16 * 1024 + 64;
/// Maximum number of actors in one version vector. A write that needs more is refused.
pub const ACTORS_MAX: usize = 1000;
/// Maximum body size of a client's frame, in bytes. It fits a batch with one value of the maximum size, plus some
/// margin.
pub const FRAME_BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum body size of a frame between nodes, in bytes. It fits the largest object with its key.
pub const PEER_BODY_BYTES_MAX: usize = OBJECT_BYTES_MAX + KEY_BYTES_MAX + 1024;
/// Maximum size of an object including all its siblings, in bytes. A reply with such an object still fits into a
/// client's frame, together with the causal context and the quorum details.
pub const OBJECT_BYTES_MAX: usize = 7 * 1024 * 1024;
/// Maximum size of an object that a put may create, in bytes. It fits two siblings of the maximum value size. It is a
/// third of the limit for stored objects, so three replicas that diverge in a partition can still merge their copies.
pub const OBJECT_PUT_BYTES_MAX: usize = OBJECT_BYTES_MAX / 3;
pub const BATCH_ITEMS_MAX: usize = 1024;
/// The number of siblings above which a key is counted in the statistics as a warning.
pub const SIBLINGS_WARN: usize = 25;
/// Maximum number of siblings that writes may create for a key. A write that would add more is refused.
pub const SIBLINGS_MAX: usize = 100;
/// Maximum number of siblings of a stored object. It is higher than the limit for writes, because in a partition every
/// replica may reach that limit separately before the copies are merged.
pub const SIBLINGS_STORED_MAX: usize = SIBLINGS_MAX * REPLICAS_MAX;
/// The chunk size of the arena for encoded objects, in bytes. An object larger than a quarter of a chunk gets its own
/// allocation.
pub const ARENA_CHUNK_BYTES: usize = 64 * 1024;
pub const REPLICAS_MAX: usize = 16;
/// Maximum number of steps that are planned at once for a ring change. Further steps are planned when these are done.
/// For scale, removing 50 of 100 nodes takes five steps.
pub const RING_STEPS_MAX: usize = 64;
/// The most bytes that the small steps of a move add to the topology. Each step lists all owners.
pub const GOAL_BYTES_MAX: usize = 1024 * 1024;
/// The most bits that splits add to a ring: from 1,024 to 65,536 virtual nodes. Old clients see 2^6 times the shards then.
pub const SPLIT_BITS_MAX: u8 = 6;
/// The number of virtual nodes that a split gives each shard at least. One more then loads a shard by 6 %.
pub const SHARD_VNODES_MIN: usize = 16;
/// The load of the fullest shard, in thousandths of its share, above which a plan considers a split.
pub const SHARD_UNEVEN_PERMILLE: usize = 1100;
/// Maximum number of operations in progress in one shard. Further requests get `Busy`.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 16 * 1024;
/// The number of operations in progress above which writes are refused. This leaves capacity for reads if the disk
/// hangs and writes pile up.
pub const WRITES_IN_FLIGHT_MAX: usize = REQUESTS_IN_FLIGHT_MAX / 4 * 3;
/// Maximum total size of the writes in progress in one shard, in bytes; further writes get `Busy`. The limit keeps a
/// hanging disk from filling the memory. It allows four objects of the maximum size, or thousands of typical ones.
pub const WRITE_BYTES_IN_FLIGHT_MAX: usize = 4 * OBJECT_BYTES_MAX;
/// Maximum number of writes that keep waiting for the remaining replicas after replying to the client. Beyond this
/// limit, a write ends as soon as it has replied. The windows keep a shard below it unless several peers are slow.
pub const REPLIED_IN_FLIGHT_MAX: usize = REQUESTS_IN_FLIGHT_MAX / 4;
/// The number of unanswered copies at which a peer shard's window closes. It covers a log batch that takes 25 ms at
/// 40,000 writes a second.
pub const WINDOW_COPIES: usize = 1024;
/// The bytes of unanswered copies at which a peer shard's window closes: four values of the maximum size.
pub const WINDOW_BYTES: usize = 4 * VALUE_BYTES_MAX;
/// The number of unanswered copies at which a peer shard is left behind. Writes within [`FREE_WRITES_A_SECOND`] pass a
/// closed window, and reach this number after a second without answers. It is below [`REPLIED_IN_FLIGHT_MAX`].
pub const WINDOW_COPIES_MAX: usize = 3 * WINDOW_COPIES;
/// How long a peer shard's window stays closed after it has refused a copy as busy.
pub const WINDOW_BUSY_PAUSE: Duration = Duration::from_millis(20);
/// A peer shard is left behind if it holds up writers for this long, without once catching up to half of its window.
pub const WINDOW_CLOSED_MAX: Duration = Duration::from_secs(10);
/// How long a peer shard stays left behind after the last copy that it did not get. It has this time to catch up.
pub const LEFT_BEHIND_FOR: Duration = Duration::from_secs(10);
/// The rate of a shard's writes that start although a replica's window is closed. It is five times a shard's share of
/// a million requests a second on 15 nodes of 16 cores.
pub const FREE_WRITES_A_SECOND: u32 = 2000;
/// The number of writes that may use the free rate at once: those of a tenth of a second.
pub const FREE_WRITES_BURST: u32 = FREE_WRITES_A_SECOND / 10;
/// A write counts once more against the free rate for each this many bytes, so that large values are paced too.
pub const FREE_WRITE_BYTES: usize = 4096;
/// How often the windows are searched for copies that have no answer after [`PEER_WAIT_MAX`].
pub const LOST_COPIES_INTERVAL: Duration = Duration::from_secs(1);
/// How often held writes are examined if no event arrives.
pub const HELD_WRITES_POLL: Duration = Duration::from_millis(5);
/// A peer shard counts as silent if it has sent nothing for this long after a request. A write whose
/// quorum needs that peer is held, which loses nothing: its copy would wait behind that request.
pub const PEER_SILENT_AFTER: Duration = Duration::from_millis(100);
/// A peer shard also counts as silent if it has answered none of its copies for this long, whatever else it sends. A disk
/// that takes as long counts as stalled.
pub const COPIES_IGNORED_AFTER: Duration = Duration::from_secs(1);
/// Timeout for serving a peer's fetch or replication request. It equals the default timeout of client requests.
pub const PEER_WAIT_MAX: Duration = REQUEST_TIMEOUT_DEFAULT;
/// The first pause before a write is sent again to replicas that have answered in another epoch. It doubles each time.
pub const EPOCH_RETRY_AFTER: Duration = Duration::from_millis(2);
/// How often a write is sent again to replicas that answer in another epoch, before it asks fallbacks. The pauses add
/// up to one second, in which a node that has heard of a new epoch fetches it and saves it on its disk. A write without
/// fallbacks goes on until its deadline, at the longest of these pauses.
pub const EPOCH_RETRIES_MAX: u8 = 9;
/// Timeout of an inspection of a key. It is short because an operator waits.
pub const KEY_INSPECTION_WITHIN: Duration = Duration::from_secs(1);
/// Concurrent reads of a key share one answer only if their deadlines differ by at most this duration. A read may
/// therefore time out early by up to this duration, which clients tolerate.
pub const READ_DEADLINES_APART_MAX: Duration = Duration::from_millis(20);
/// Maximum number of writers queued on one key. Further writers get `Busy`.
pub const WRITERS_PER_KEY_MAX: usize = 256;
/// Maximum number of unanswered requests on one client connection. At the limit the node stops reading from it.
pub const CONNECTION_IN_FLIGHT_MAX: usize = 1024;
/// The highest latency of a get that counts when a shard decides whether a get can be answered in time. A stall of
/// seconds thus refuses no get that has half a second left.
pub const SHEDDING_LATENCY_MAX: Duration = Duration::from_millis(250);
/// While no get completes, the latency that a shard expects halves in this time. It is half the pause after `Busy`.
pub const SHEDDING_HALF_LIFE: Duration = Duration::from_millis(10);
/// Longest timeout of a request.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// Timeout of a request that does not specify one.
pub const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// Largest difference between a node's clock and those of its peers. Above it the node refuses to coordinate writes.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_millis(500);
/// How far ahead of the hybrid clock its timestamp limit is set. The limit is written to the log, and the clock
/// restarts from it after a crash, so no timestamp is reused. While there are writes, a new limit is logged whenever
/// half of this duration has passed.
pub const HLC_BOUND_AHEAD: Duration = Duration::from_millis(400);
/// The sync delay at which the hybrid clock adapts to a slow disk. The clock may issue timestamps only up to a limit
/// that is durable in the log. From this delay on, it logs each limit earlier and sets it further ahead, so that writes
/// need not wait for it.
pub const HLC_BOUND_LATE_AFTER: Duration = Duration::from_millis(200);
/// The maximum margin added to the hybrid clock's persisted timestamp limit on a slow disk. It covers two syncs on a
/// disk that is almost slow enough to count as stalled. After a crash the clock restarts at the limit, so the shard may
/// be unable to coordinate writes for this long.
pub const HLC_BOUND_LEAD_MAX: Duration = Duration::from_secs(2);
/// The duration from which a log sync counts as slow. Only syncs of the hybrid clock's timestamp limit are measured.
/// The disk is reported as slow if all of them are slow for [`DISK_SLOW_FOR`].
pub const DISK_SLOW_LAG: Duration = Duration::from_millis(400);
/// How long a disk must be slow before it is reported. This is longer than the stalls that a checkpoint or another
/// program causes on a healthy disk.
pub const DISK_SLOW_FOR: Duration = Duration::from_secs(4);
/// Minimum hedge delay of a coordinator. Below it, asking further replicas costs more than it saves.
pub const HEDGE_DELAY_MIN: Duration = Duration::from_millis(1);
/// Maximum hedge delay of a coordinator. A hedged get then still ends within the objective of 10 ms.
pub const HEDGE_DELAY_MAX: Duration = Duration::from_millis(4);
/// The time after which a get with a single replica copies its key, so that it does not pin its receive buffer. Other
/// gets do that at their hedge delay.
pub const KEY_COPIED_AFTER: Duration = Duration::from_millis(20);
/// The number of gets after which the hedge delay is computed again, and older latencies lose half their weight.
pub const HEDGE_SAMPLES: u32 = 256;
/// The time after which an unanswered write makes its node overdue. It is twice the longest delay of a log batch on a
/// node that slows its writers down.
pub const WRITE_OVERDUE_AFTER: Duration = Duration::from_millis(50);
/// Maximum number of distinct send times that are kept for the unanswered requests of one node, at 16 bytes each.
/// Further requests get the latest of these times.
pub const UNANSWERED_GROUPS_MAX: usize = 256;
/// The budget for hedged reads: one in this many reads may ask extra replicas when it is slow.
pub const READS_PER_HEDGE: u32 = 20;
/// The time after which a request stops waiting for one replica while another one is in time: a get is hedged without
/// the budget, and a write that has had no effect is passed on. It is far above the latency of a healthy disk.
pub const REQUEST_STUCK_AFTER: Duration = Duration::from_millis(100);
/// How long a stopping shard waits for its peers to confirm that they forward no more writes to it. Hung peers and those
/// of earlier versions never confirm.
pub const STOP_NOTICE_WITHIN: Duration = Duration::from_millis(500);
/// How long a peer that is stopping is asked last, unless its link reports a change first. Each refusal renews it.
pub const STOPPING_PEER_AVOIDED_FOR: Duration = Duration::from_secs(10);
/// The burst size of the hedging budget: the number of reads that may hedge at once after a quiet time.
pub const READ_HEDGES_SAVED_MAX: u32 = 10;
/// How often a coordinator forgets the unanswered requests of a peer that does answer, because they may be lost.
pub const LATENESS_RECOUNT_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time for which one unanswered load makes a coordinator prefer other replicas to its own disk.
pub const OWN_DISK_AVOIDED_MAX: Duration = Duration::from_millis(100);

/// Maximum number of clients whose last write outcome a register remembers in order to recognize retries. Retrying a
/// forgotten write may end with an unknown outcome. This is also the maximum number of requests in one Paxos attempt.
pub const REGISTER_CLIENTS_MAX: usize = 64;
/// The time limit of one Paxos attempt on a register, unless the coordinator is the only replica. A client's get or
/// change fails after this time. The client can safely retry it, because a change is applied only once.
///
/// The limit also bounds how long a coordinator relies on a Paxos promise. So a replica that has lost its promises can
/// safely vote again once this time has passed.
pub const REGISTER_TRY_MAX: Duration = Duration::from_secs(1);
/// Maximum total size of the results that a coordinator keeps for one read-modify-write on a register, in bytes. Each
/// Paxos attempt that runs it adds one result. Above the limit it is not retried, and its outcome is unknown.
pub const EDIT_ANSWERS_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;
/// Maximum number of older write outcomes that a coordinator keeps in memory for one register. These are outcomes that
/// have been evicted from the register's stored record. The coordinator uses them to recognize retries, until another
/// coordinator writes the register.
pub const REGISTER_OLDER_MAX: usize = 2048;
/// Maximum number of requests queued on one register; further ones get `Busy`. Requests are served
/// [`REGISTER_CLIENTS_MAX`] at a time, so the last one waits for 16 attempts.
pub const REGISTER_QUEUE_MAX: usize = 1024;
/// Maximum number of registers whose latest record a coordinator caches. With a cached record, the next change skips
/// the Paxos prepare phase and takes one round trip.
pub const REGISTER_LEADS_MAX: usize = 16 * 1024;
/// Maximum total size of the register records that a coordinator caches, in bytes.
pub const REGISTER_LEADS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Size of the largest register record that a coordinator caches, in bytes.
pub const REGISTER_LEAD_BYTES_MAX: usize = 16 * 1024;
/// The initial cap on a coordinator's random backoff after a Paxos conflict. If the failed attempt took longer than
/// this, the attempt's duration is the cap instead. The cap doubles on each of the next four retries.
pub const REGISTER_PAUSE: Duration = Duration::from_millis(4);

/// Maximum number of keys in one page of a key listing. Documented for users.
pub const KEY_PAGE_KEYS_MAX: usize = 10_000;
/// A page of a key listing ends when its keys total this many bytes, which is well below the size of a client's frame.
pub const KEY_PAGE_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of rounds of requests for one page of a key listing. A usual page takes fewer than ten.
pub const KEY_PAGE_ROUNDS_MAX: u32 = 32;
/// A round of a key listing covers at most this many times the part of the ring that its page has covered so far.
pub const KEY_PAGE_GROWTH_MAX: u32 = 16;
/// A replica stops adding keys to its answer for a key listing when they total this many bytes. With this limit, the
/// answers for 64 shards fit into a client's frame.
pub const KEY_LIST_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of store entries, of any keyspace, that a replica reads for one answer of a key listing. This takes
/// some milliseconds.
pub const KEY_LIST_ENTRIES_MAX: usize = 10_000;
/// Maximum number of virtual nodes in one key listing request to a replica. Their IDs take 1 KiB.
pub const KEY_LIST_VNODES_MAX: usize = 512;
/// Maximum number of gets that a key listing starts in one round of requests. Each get checks one key on which the
/// replicas disagree.
pub const KEY_LIST_DOUBTS_MAX: usize = 64;
/// The time of reading after which a page of a key listing begins no further round, however few keys it has.
pub const KEY_LIST_WITHIN: Duration = Duration::from_millis(50);
/// The time after which a shard stops asking replicas for the rest of one round of a key listing. It suffices for
/// [`KEY_PAGE_GROWTH_MAX`] answers of [`KEY_LIST_ENTRIES_MAX`] entries.
pub const KEY_LIST_CONTINUED_WITHIN: Duration = Duration::from_millis(200);
/// The time after which a key listing asks another replica in place of a silent one.
pub const KEY_LIST_SILENT_AFTER: Duration = Duration::from_millis(250);

/// The time after which a write without a quorum is sent to fallback nodes, if a sloppy quorum is allowed.
pub const FALLBACK_AFTER: Duration = Duration::from_millis(100);
/// Maximum number of elements of a list in a message between nodes.
pub const LIST_ITEMS_MAX: usize = 64 * 1024;

/// The time after which a client may retry after `Busy`: a few group commits.
pub const BUSY_RETRY_AFTER: Duration = Duration::from_millis(20);
/// This node compares its clock with a peer's only if a message from that peer has arrived within this time.
pub const CLOCK_HEARD_WITHIN: Duration = Duration::from_secs(10);
/// The time window for estimating a peer's clock offset. The estimate uses the least delayed message in the window. The
/// window is long enough to include a message that had no queueing delay.
pub const CLOCK_WINDOW: Duration = Duration::from_millis(500);
/// The least change of the difference between a peer's wall clock and its monotonic clock that counts as a step. A
/// shard reads one after the other, and may be preempted in between.
pub const CLOCK_STEP_MIN: Duration = Duration::from_millis(50);
/// How far a time may be ahead of other nodes' clocks and still be stored. Two wall clocks may differ by
/// [`CLOCK_SKEW_MAX`], and a timestamp may lead its wall clock by as much.
pub const CLOCK_LEAD_MAX: Duration = CLOCK_SKEW_MAX.saturating_mul(2);
/// A sweep or a clock bound that is further in the future than this comes from a wrong clock, and may be taken back.
/// The bound of a slow disk leads by less, and a shorter wait is not worth a new epoch or actor.
pub const CLOCK_REWIND_MIN: Duration = Duration::from_secs(5);
/// Maximum number of peers whose clocks are compared with this node's: enough for large clusters.
pub const CLOCK_PEERS_MAX: usize = 1024;
/// Maximum size of the payload that a ping asks to have echoed, in bytes.
pub const PING_BYTES_MAX: usize = 64;
/// Maximum body size of a client's first frame, in bytes. It is small because the client is not authenticated yet.
pub const HELLO_BODY_BYTES_MAX: usize = 4 * 1024;
/// Longest body of a handshake between nodes, in bytes.
pub const PEER_HELLO_BODY_BYTES_MAX: usize = 8 * 1024;
/// Longest name of a client, in bytes.
pub const CLIENT_NAME_BYTES_MAX: usize = 64;
/// Longest text of an error or rejection, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 1024;
/// Maximum length of a name or address in a message, in bytes. The length is encoded as a single byte.
pub const TEXT_BYTES_MAX: usize = 255;
/// Maximum size of an admin request or answer between two nodes, in bytes. It is limited because such messages share
/// their link with data traffic.
pub const CALL_BODY_BYTES_MAX: usize = 256 * 1024;
pub const NODES_MAX: usize = 4096;
/// A topology recovery raises the epoch to the next multiple of this number. A recovery is needed when most of the
/// voting members are lost, so that no topology change can reach a majority. The surviving members then decide instead.
pub const RECOVERY_EPOCHS: u64 = 1 << 48;
/// A readmission raises the topology epoch to the next multiple of this number. A readmission is the topology change
/// that lets members vote again after they were started from copies of their data directories.
///
/// The jump far exceeds the number of ordinary topology changes that can have happened since the copies were made. It
/// is also far smaller than [`RECOVERY_EPOCHS`], the jump of a topology recovery. So members that were excluded by a
/// recovery cannot overtake the recovered cluster's epoch by readmitting each other.
pub const READMISSION_EPOCHS: u64 = 1 << 24;
/// The largest valid topology epoch; messages with a later one are ignored. No cluster reaches it in practice. It
/// leaves space for a topology recovery to jump to the next multiple of [`RECOVERY_EPOCHS`] without overflow.
pub const EPOCH_MAX: u64 = u64::MAX - RECOVERY_EPOCHS;
pub const KEYSPACES_MAX: usize = 1024;

pub const USERS_MAX: usize = 1024;
/// Maximum number of keyspaces named in one user's rights. To grant access to more, use the wildcard `*`.
pub const USER_KEYSPACES_MAX: usize = 64;
pub const USER_NAME_BYTES_MAX: usize = 64;
/// Longest password, in bytes. The passwords that rondo generates are shorter.
pub const PASSWORD_BYTES_MAX: usize = 256;
/// Maximum encoded size of all users, rights and certificate authorities, in bytes. They are part of the topology,
/// which members send to each other.
pub const ACCESS_BYTES_MAX: usize = 512 * 1024;

const _: () = assert!(VALUE_BYTES_MAX + KEY_BYTES_MAX + CONTEXT_BYTES_MAX < FRAME_BODY_BYTES_MAX / 4);
const _: () = assert!(2 * VALUE_BYTES_MAX + CONTEXT_BYTES_MAX < OBJECT_PUT_BYTES_MAX);
const _: () = assert!(OBJECT_BYTES_MAX + CONTEXT_BYTES_MAX + 1024 < FRAME_BODY_BYTES_MAX);
// Merging the objects of all replicas must not overflow the 16-bit sibling count in the object header.
const _: () = assert!(SIBLINGS_STORED_MAX * REPLICAS_MAX <= u16::MAX as usize);
// The largest gossip message fits into a frame.
const _: () =
    assert!(NODES_MAX * 4 + GOSSIP_NEWS_MAX * (128 + TEXT_BYTES_MAX + GOSSIP_SILENT_MAX * 6) < PEER_BODY_BYTES_MAX / 4);
const _: () = assert!(ACTORS_MAX * REPLICAS_MAX <= u16::MAX as usize);
