//! Every limit of the protocol, with its unit and its reason. Those that clients know too are in
//! [`rondo_wire::limits`].

use core::time::Duration;

pub use cluster::*;
pub use repair::*;
pub use rondo_wire::limits::*;
pub use watch::*;

mod cluster;
mod repair;
mod watch;

/// Maximum body size of a frame between nodes, in bytes. It fits the largest object with its key.
pub const PEER_BODY_BYTES_MAX: usize = OBJECT_BYTES_MAX + KEY_BYTES_MAX + 1024;
/// The number of siblings above which a key is counted in the statistics as a warning.
pub const SIBLINGS_WARN: usize = 25;
/// Maximum number of steps that are planned at once for a ring change. Further steps are planned when these are done.
/// For scale, removing 50 of 100 nodes takes five steps.
pub const RING_STEPS_MAX: usize = 64;
/// The most bytes that the small steps of a move add to the topology. Each step lists all owners.
pub const GOAL_BYTES_MAX: usize = 1024 * 1024;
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
/// The time after which a get with a single replica copies its key, so that it does not pin its receive buffer. Other
/// gets do that at their hedge delay.
pub const KEY_COPIED_AFTER: Duration = Duration::from_millis(20);
/// The time after which a request stops waiting for one replica while another one is in time: a get is hedged without
/// the budget, and a write that has had no effect is passed on. It is far above the latency of a healthy disk.
pub const REQUEST_STUCK_AFTER: Duration = Duration::from_millis(100);
/// A replica is far quicker than a stuck request if the request has waited this many times as long as that replica takes.
/// Equally loaded replicas differ by less.
pub const STUCK_LATENCY_TIMES: u32 = 4;
/// How long a stopping shard waits for its peers to confirm that they forward no more writes to it. Hung peers and those
/// of earlier versions never confirm.
pub const STOP_NOTICE_WITHIN: Duration = Duration::from_millis(500);
/// How long a peer that is stopping is asked last, unless its link reports a change first. Each refusal renews it.
pub const STOPPING_PEER_AVOIDED_FOR: Duration = Duration::from_secs(10);
/// How often a coordinator forgets the unanswered requests of a peer that does answer, because they may be lost.
pub const LATENESS_RECOUNT_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time for which one unanswered load makes a coordinator prefer other replicas to its own disk.
pub const OWN_DISK_AVOIDED_MAX: Duration = Duration::from_millis(100);

/// Maximum total size of the results that a coordinator keeps for one read-modify-write on a register, in bytes. Each
/// Paxos attempt that runs it adds one result. Above the limit it is not retried, and its outcome is unknown.
pub const EDIT_ANSWERS_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;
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
/// The time after its expiry from which a register is sealed. It is five times the allowed difference of two clocks.
pub const REGISTER_SEALED_AFTER: Duration = CLOCK_LEAD_MAX.saturating_mul(5);
/// A sealed register refuses the ballots up to this time after its expiry. A coordinator that finds the value alive has
/// a ballot less than [`CLOCK_SKEW_MAX`] after the expiry. A new ballot is later, also that of a clock that is behind.
pub const REGISTER_SEAL_BALLOT_AFTER: Duration = CLOCK_LEAD_MAX.saturating_mul(2);
/// The bytes of register values that the votes of a shard may write each second while its disk is full. The log's
/// reserve then lasts for eight checkpoints. Further votes get `Busy`.
pub const FULL_DISK_COPY_BYTES_A_SECOND: u32 = 2 * 1024 * 1024;
/// How far promises may run ahead of that rate.
pub const FULL_DISK_PROMISE_BURST: Duration = Duration::from_millis(500);
/// The same for accepted records. It is longer, so that the promises leave time for the records of their changes.
pub const FULL_DISK_ACCEPT_BURST: Duration = Duration::from_secs(2);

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

/// The most by which the repeated version of a write may be later than its first one. A version that was acknowledged
/// before the write is at most twice [`CLOCK_SKEW_MAX`] later: that far ahead of a clock that is itself that far ahead.
/// The rest is time for the first round.
pub const WRITE_REPEATED_WITHIN: Duration = CLOCK_SKEW_MAX.saturating_mul(3);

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
/// How far the time of a correction is ahead of the clock that chooses it. Most members then know it before its time, and
/// no member refuses a write for it unless its clock is behind by as much.
pub const TIME_CORRECTION_LEAD: Duration = Duration::from_millis(250);
/// The corrections of the time that may await their sweeps. Each one is tried on every object.
pub const TIME_CORRECTIONS_MAX: usize = 8;
/// Maximum number of peers whose clocks are compared with this node's: enough for large clusters.
pub const CLOCK_PEERS_MAX: usize = 1024;
/// Longest body of a handshake between nodes, in bytes.
pub const PEER_HELLO_BODY_BYTES_MAX: usize = 8 * 1024;
/// Maximum size of an admin request or answer between two nodes, in bytes. It is limited because such messages share
/// their link with data traffic.
pub const CALL_BODY_BYTES_MAX: usize = 256 * 1024;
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

pub const USERS_MAX: usize = 1024;
/// Maximum number of keyspaces named in one user's rights. To grant access to more, use the wildcard `*`.
pub const USER_KEYSPACES_MAX: usize = 64;
/// Maximum encoded size of all users, rights and certificate authorities, in bytes. They are part of the topology,
/// which members send to each other.
pub const ACCESS_BYTES_MAX: usize = 512 * 1024;

// The largest gossip message fits into a frame.
const _: () =
    assert!(NODES_MAX * 4 + GOSSIP_NEWS_MAX * (128 + TEXT_BYTES_MAX + GOSSIP_SILENT_MAX * 6) < PEER_BODY_BYTES_MAX / 4);
/// The default replication factor (N) of a keyspace. While the cluster has fewer than N nodes, every node holds a copy.
pub const REPLICAS_DEFAULT: u8 = 3;
