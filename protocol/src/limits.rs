//! Every limit of the protocol, with its unit and its reason.

use core::num::NonZeroU64;
use core::time::Duration;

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

/// Maximum number of keys of one watch. Documented for users.
pub const WATCH_KEYS_MAX: usize = 1024;
/// Maximum total length of the keys of one watch, in bytes. Each request repeats them. Documented for users.
pub const WATCH_KEYS_BYTES_MAX: usize = 256 * 1024;
/// Maximum length of the opaque position from which a watch request resumes, in bytes. The positions that rondo
/// currently creates take up to 41 bytes.
pub const WATCH_POSITION_BYTES_MAX: usize = 64;
/// Maximum time that a watch's long poll (`CHANGES` request) waits for a change. If the client disconnects, the request
/// still holds its memory for up to this long.
pub const WATCH_WAIT_MAX: Duration = Duration::from_secs(20);
/// The memory accounted for each long-poll request (`CHANGES`) of a watch, excluding its keys, in bytes.
pub const WATCH_REQUEST_OVERHEAD_BYTES: usize = 512;
/// The memory charged for each key in a watch's long poll (`CHANGES` request), in bytes, on top of the key's length. It
/// covers the key's handle, index entry and notification.
pub const WATCH_KEY_OVERHEAD_BYTES: usize = 256;
/// Maximum total memory of the watch long polls (`CHANGES` requests) in progress in one shard, in bytes.
pub const WATCH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory use, in bytes, above which a shard refuses new watches. It is enough for 18,000 watches of one short key
/// each. The rest of [`WATCH_BYTES_MAX`] is reserved for existing watches, so that they are not crowded out between two
/// long polls.
pub const WATCH_BYTES_NEW_MAX: usize = WATCH_BYTES_MAX / 8 * 7;
/// Maximum number of recent writes that a shard remembers for watches, at 16 bytes each. If a client has missed more
/// writes than this, all its watched keys are reported to it as changed.
pub const WATCH_TAIL_WRITES_MAX: usize = 64 * 1024;
/// How long a shard keeps recording its writes for watches after the last `CHANGES` request.
pub const WATCH_TAIL_KEPT: Duration = Duration::from_secs(60);
/// Upper bound of a shard's memory for watches and change feeds, in bytes.
pub const WATCH_MEMORY_BYTES: usize =
    WATCH_BYTES_MAX + WATCH_TAIL_WRITES_MAX * size_of::<u128>() + FEED_TAIL_BYTES_MAX + FEED_WAITING_BYTES_MAX;
/// Maximum number of keys that a shard loads from its store concurrently for watches. The limit keeps watches from
/// delaying gets.
pub const WATCH_LOADS_MAX: usize = 16;
/// Maximum number of reads that one watch client has in progress at one shard.
pub const WATCH_READS_PER_SHARD_MAX: usize = 16;
/// How long a watch client waits for its read of a changed key before it may try another replica. That replica must
/// also have reported a change to the key.
pub const WATCH_READ_SLOW_AFTER: Duration = Duration::from_millis(250);
/// The first backoff of a watch client after a failed request. It doubles with each further failure.
pub const WATCH_RETRY_AFTER: Duration = Duration::from_millis(10);
/// Maximum backoff of a watch client after failed requests. It also bounds how long the client ignores a node that has
/// recovered.
pub const WATCH_RETRY_AFTER_MAX: Duration = Duration::from_secs(1);
/// The longest time that a watch client waits before it rereads a value with an expiry time. The limit keeps a wrong
/// clock from hiding the expiry for long.
pub const WATCH_EXPIRY_READ_WITHIN: Duration = Duration::from_secs(600);

/// The safety margin by which a resumed change feed goes back before its saved time. It is needed because the saved
/// time may come from a different clock, such as another member's or a replaced data directory's.
pub const FEED_OVERLAP: Duration = Duration::from_secs(2);
/// Minimum time between two entries in a shard's time index, which maps the arrival times of writes to log positions.
/// Change feeds use that index to resume from a given time.
pub const FEED_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of entries in a shard's time index, which maps the arrival times of writes to log positions. Change
/// feeds use it to resume. At this size, a feed that resumes after a day repeats at most six hours of changes.
pub const FEED_SAMPLES_MAX: usize = 128;
/// How far the hybrid clock's persisted timestamp limit may lag the wall clock while a change feed is served. A feed's
/// resume time cannot pass that limit, so a stale limit would stall the feed. If the lag is larger, a feed request logs
/// a new limit, which costs one sync.
pub const FEED_WATERMARK_STALE_AFTER: Duration = Duration::from_secs(1);
/// Maximum memory of the list of recent writes that a shard keeps for change feeds, in bytes: enough for 25,000 short
/// keys. A feed that needs older writes is served by a scan of the store.
pub const FEED_TAIL_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The memory charged for each recent write that a shard buffers for change feeds, in bytes, on top of the key's
/// length. It includes the buffer's spare capacity.
pub const FEED_TAIL_ENTRY_BYTES: usize = 144;
/// Maximum memory of the feed requests that are waiting at a shard, in bytes: enough for 4,000 requests with short
/// prefixes.
pub const FEED_WAITING_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum number of distinct prefix lengths among the feed requests that are waiting at a shard. Each distinct length
/// adds one lookup to every write.
pub const FEED_PREFIX_LENGTHS_MAX: usize = 64;
/// Maximum number of store pages that a shard reads concurrently for feeds, so that feeds do not delay gets.
pub const FEED_SCANS_MAX: usize = 8;
/// The memory that a change feed's client needs for each notification, in bytes, on top of the key's length.
pub const FEED_NOTIFICATION_BYTES: usize = 256;
/// Maximum size of a reply to a change feed request, in bytes: enough for 1,000 short keys. The size is the memory that
/// the reply's notifications occupy.
pub const FEED_REPLY_BYTES_MAX: usize = 256 * 1024;
/// The smallest reply size that a feed's client requests from a shard with a backlog, in bytes. Each reply from the
/// store costs the shard a page of its scan.
pub const FEED_REPLY_BYTES_MIN: usize = 4 * 1024;
/// The memory that a feed's client needs to remember the last state of one key, in bytes.
pub const FEED_STATE_BYTES: usize = 96;
/// Maximum number of reads that a feed's client has in progress at one shard.
pub const FEED_READS_PER_SHARD_MAX: usize = 256;
/// Maximum number of nodes that get their own resume time in a change feed's cursor. The nodes that lag furthest behind
/// get one. All others share a single resume time.
pub const FEED_CURSOR_BEHIND_MAX: usize = 8;
/// Maximum number of starts for which a shard can tell that they followed a restore. A cursor rarely outlasts more.
pub const FEED_DOWNTIMES_MAX: usize = 16;
/// Minimum time between two cursors that a feed emits, so that a consumer has time to store each one.
pub const FEED_PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// How long a change feed's long-poll request (`CHANGES`) waits for a change. An idle feed gets a new cursor this
/// often.
pub const FEED_WAIT: Duration = Duration::from_secs(10);
/// How long a feed's lag stays visible in the metrics. It is longer than the usual scrape interval.
pub const FEED_LAG_KEPT: Duration = Duration::from_secs(20);

/// Target number of objects in a leaf of the Merkle tree that repair uses, unless memory is short. A leaf is the
/// smallest token range whose hash is kept in memory.
pub const LEAF_OBJECTS: u64 = 32;
/// Maximum depth of the Merkle tree of one replica group. A tree of this depth has 8^6 leaves, which take 6 MiB.
pub const LEAF_LEVEL_MAX: u32 = 6;
/// The memory for a shard's cached Merkle tree leaves, in bytes: enough for five trees of the maximum depth.
pub const FINGERPRINT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Cached Merkle tree leaves may be evicted once repair has not used them for this time. While repair is comparing two
/// replicas, it uses the leaves every few seconds.
pub const LEAVES_UNUSED_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of Merkle tree leaves whose hashes repair combines in one iteration of the event loop. This takes a
/// few tenths of a millisecond.
pub const LEAVES_SUMMED_MAX: usize = 16 * 1024;
/// Maximum number of Merkle tree leaves whose hashes repair computes from the store in one batch. Each leaf takes 96
/// bytes of memory while its batch is read.
pub const LEAVES_READ_MAX: usize = 1024;
/// Maximum memory that a shard uses for Merkle tree comparisons, in bytes. It covers the cached leaves and the leaves
/// that running scans are computing.
pub const COMPARISONS_BYTES_MAX: usize = FINGERPRINT_BYTES_MAX + (PEER_SCANS_MAX + PULLS_MAX) * LEAVES_READ_MAX * 96;
/// Maximum depth to which repair subdivides a virtual node's token range. Each level splits a range into eight. This
/// depth is enough for 10^14 objects.
pub const PART_LEVEL_MAX: u32 = 15;
/// Maximum number of concurrent anti-entropy repair sessions in which a shard fetches missing data from other replicas.
/// Running several lets one work while another waits for an answer.
pub const PULLS_MAX: usize = 4;
/// Maximum number of concurrent repair scans that a shard runs for its peers. Further requests get `Busy`.
pub const PEER_SCANS_MAX: usize = 64;
/// Maximum number of concurrent repair scans that a shard serves for one remote shard, so that no peer takes all
/// capacity. It is twice the number of repair sessions that a peer runs at once, because scans for abandoned sessions
/// may still be running.
pub const SCANS_PER_PEER_MAX: usize = 2 * PULLS_MAX;
/// Maximum total size of the objects that a shard buffers while serving its peers' repair requests, in bytes. It fits a
/// few objects of the maximum size, or one full answer for each of many peers. Above the limit a peer must retry.
pub const PEER_SCANS_BYTES_MAX: usize = 4 * OBJECT_BYTES_MAX;
/// Maximum number of token ranges in one repair request for Merkle tree hashes. The answer has 68 bytes for each range.
pub const COMPARE_PARTS_MAX: usize = 512;
/// If a token range differs between two replicas and has at most this many objects, repair fetches the objects. A
/// larger range is split and compared again.
pub const FEW_OBJECTS: u32 = 16;
/// Approximate number of objects that repair requests from another replica at a time. Merging them takes a few tenths
/// of a millisecond, during which client requests wait.
pub const WANTED_OBJECTS: u32 = 32;
/// Maximum number of objects that a repair pull merges at a time. A larger answer is merged in several steps.
pub const MERGED_OBJECTS_MAX: u16 = 2 * WANTED_OBJECTS as u16;
/// Maximum number of object hashes in one incremental repair request. The requester sends the hashes of its own
/// recently written objects, so that the other replica can leave them out of its answer. The limit equals two pages of
/// a store scan.
pub const NAMED_CHANGES: usize = 1024;
/// An incremental repair reads two lacking objects as one token range if at most this many others are between them.
/// Reading those costs less than a seek of its own.
pub const RANGE_GAP_OBJECTS_MAX: usize = 4;
/// Time limit of the scan that finds recently written objects for an incremental repair. At the limit the scan returns
/// a partial result. The limit is well below the second that requesters before version 7 wait.
pub const CHANGE_SCAN_TIME_MAX: Duration = Duration::from_millis(250);
/// How often a replica runs an incremental repair with each other replica of its keys. An incremental repair fetches
/// only what the other replica has written since the previous one. After a restart, repair therefore has to revisit at
/// most one interval of earlier writes.
pub const CURSOR_INTERVAL: Duration = Duration::from_secs(60);
/// For how long a replica relies on the news that another one has written nothing. A write that was missed after a
/// quiet time can take this much longer than [`CURSOR_INTERVAL`] to arrive.
pub const LOG_END_FRESH_FOR: Duration = Duration::from_secs(5);
/// One in so many gets that send a repair cursor has a covered answer checked against the replica's object.
pub const COVERS_PER_CHECK: usize = 100;
/// The number of restarts across which a shard's log positions stay valid for incremental repair. Other replicas
/// remember such a position as the cursor from which to continue. A replica with an older cursor must do a full
/// comparison.
pub const FORMER_RUNS_MAX: usize = 16;
/// Maximum number of repair cursors that a shard saves across a restart. A cursor records how far one group of keys is
/// synchronized with one other replica. If it is not saved, those keys need a full comparison. Each cursor takes 50
/// bytes, and all must fit into 1 MiB.
pub const SAVED_PAIRS_MAX: usize = 20_000;
/// Maximum number of token ranges in one repair request that fetches objects from another replica.
pub const WANTED_PARTS_MAX: usize = 256;
/// A replica that answers a repair request stops adding objects once they exceed this many bytes. A single object may
/// be larger.
pub const OBJECTS_ANSWER_BYTES: usize = 1024 * 1024;
/// Maximum number of objects in one answer to a repair request.
pub const OBJECTS_ANSWER_MAX: usize = 512;
/// The same for a pull by cursor that names the size of its answers. Each answer waits for a log sync at the source.
pub const CHANGES_ANSWER_MAX: usize = 2048;
/// The number of fetched objects that a shard without load merges in one step. They share their reads.
pub const MERGED_OBJECTS_IDLE: usize = 256;
/// The bytes of objects that a pull merges before it waits for the log. A device writes them in about half a millisecond,
/// by which they delay the puts of the same batch.
pub const PULL_UNSYNCED_BYTES: usize = 256 * 1024;
/// The most objects that a replica fetches from a holder of hints without comparing them with its own. Looking up more
/// keys would take longer than reading the key names of a large virtual node.
pub const HINTS_FETCHED_MAX: usize = 65_536;
/// The same for a wounded replica. With more it has probably kept its objects, which the requester has too.
pub const WOUNDED_FETCHED_MAX: u32 = 128;
/// The number of fills that a shard runs at once, each from its own source into its own file.
pub const FILL_LANES: usize = 4;
/// The bytes of received pages that wait for the store, from which on fills request no more.
pub const FILL_QUEUED_BYTES: usize = 8 * 1024 * 1024;
/// The most objects that a replica may have of a group that is filled without a comparison.
pub const FILL_OWN_OBJECTS_MAX: usize = 65_536;
/// The most hidden keys of a fill that are fetched one by one. With more, the group is compared.
pub const FILL_HIDDEN_MAX: usize = 65_536;
/// The number of dictionaries that the receiver of fills remembers, so that pages need not repeat them.
pub const FILL_DICTIONARIES_MAX: usize = 64;
/// The size of the largest dictionary of a run, in bytes.
pub const FILL_DICTIONARY_BYTES_MAX: usize = 16 * 1024;
/// The age from which on a piece takes no further virtual node. Its virtual nodes are not served until it is placed.
pub const FILL_PIECE_AGE_MAX: Duration = Duration::from_secs(10);
/// The rate below which requests do not slow down a shard that receives a fill, in bytes per second. It fills 170 GB in
/// four hours.
pub const FILL_BYTES_A_SECOND_MIN: NonZeroU64 = NonZeroU64::new(12_000_000).expect("it is more than 0");
/// The pause of a fill whose source is busy or in another epoch.
pub const FILL_RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How long a fill waits for a source that is silent, unreachable or refuses. Another source can continue the fill, but
/// the group must then be compared.
pub const FILL_SOURCE_AWAITED_FOR: Duration = Duration::from_secs(10);
/// How long a requested comparison waits for a source that has become unreachable, before it counts as missed.
pub const AUDIT_SOURCE_AWAITED_FOR: Duration = Duration::from_secs(10);
/// How long the removal of a dropped keyspace pauses while the store is overloaded.
pub const REMOVAL_PAUSE: Duration = Duration::from_millis(20);
/// The time after which a pull that waits for a lane checks whether it still needs one.
pub const LANE_WAIT_MAX: Duration = Duration::from_secs(1);
/// Maximum size of the stored records in one message when repair copies data in bulk, in bytes.
pub const RECORDS_BYTES_MAX: usize = PEER_BODY_BYTES_MAX - 256;
/// The default rate at which all shards of a node together copy data in bulk from other replicas, in bytes per second.
/// It is two thirds of a 10 Gbit/s link.
pub const NODE_FILL_BYTES_A_SECOND: NonZeroU64 = NonZeroU64::new(800 * 1024 * 1024).expect("it is more than 0");
/// The delay before a shard deletes the data of a virtual node that has moved to other nodes. The delay lets the shard
/// delete several virtual nodes together.
pub const DROP_VNODES_AFTER: Duration = Duration::from_millis(500);
/// Maximum number of objects that repair accepts from another replica for one token range. Repair splits large ranges
/// before it fetches them, so only a misbehaving replica exceeds this limit.
pub const PART_OBJECTS_MAX: usize = LIST_ITEMS_MAX / 2;
/// Maximum number of token ranges in one page of a scan.
pub const SCAN_RANGES_MAX: usize = 512;
/// The silence after which a pull gives up its request. It doubles after each failure.
pub const PULL_ANSWER_MIN: Duration = Duration::from_secs(1);
/// Maximum number of times that [`PULL_ANSWER_MIN`] doubles. A silent source therefore holds a pull for at most 8 seconds.
pub const PULL_PATIENCE_MAX: u8 = 3;
/// How often a pull asks its source whether that still works on a request.
pub const SCAN_STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// The time after which a source takes a read of its store for hung, and stops saying that it works.
pub const SCAN_HUNG_AFTER: Duration = Duration::from_secs(10);
/// How often a pull repeats a request that was lost, before it fails.
pub const REQUEST_REPEATS_MAX: u8 = 8;
/// The time after which a fill repeats its request to a source before version 7, which gives no status.
pub const REQUEST_REPEAT_AFTER: Duration = Duration::from_secs(4);
/// The longest silence that pulls allow a source whose answers have been late. The largest object takes that long at
/// 230 kbit/s.
pub const SLOW_LINK_SILENCE_MAX: Duration = Duration::from_secs(300);
/// For how long a late answer makes pulls wait longer for its source.
pub const SLOW_LINK_REMEMBERED_FOR: Duration = Duration::from_secs(600);
/// The time in which a large answer should arrive. Pulls request smaller ones if it takes longer, so that the queue of a
/// slow link stays about this short.
pub const ANSWER_TIME_WANTED: Duration = Duration::from_millis(200);
/// The smallest size that pulls request for their answers, in bytes.
pub const ANSWER_BYTES_MIN: u32 = 16 * 1024;
/// The longest time for which a pull may go on without progress. It stops a source that reports differences without end.
pub const PULL_TIME_MAX: Duration = Duration::from_secs(600);
/// The time after which a pull yields to work that waits for it.
pub const PULL_TURN_MIN: Duration = Duration::from_secs(1);
/// The time after which a pull yields in any case, so that a long comparison does not stop its own cursor.
pub const PULL_TURN_MAX: Duration = CURSOR_INTERVAL;
/// The default for the most keys in one slice of a comparison. Reading their names takes about 30 ms.
pub const SLICE_OBJECTS: u32 = 32 * 1024;
/// A scan estimates the keys of its virtual node once it has read this part of the largest slice.
pub const ESTIMATE_PART_OF_SLICE: usize = 128;
/// The most keys under one digest of a slice. A difference costs reading an eighth of them again.
pub const SLICE_PART_OBJECTS_MAX: u64 = 4096;
/// A slice that is compared in less than the first time is followed by a larger one, and one that takes more than the
/// second by a smaller one.
pub const SLICE_TIMES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(1)];
/// The most refused objects that a pull remembers singly. With more it keeps no further progress.
pub const REFUSED_KEYS_MAX: usize = 4096;
/// The pause before refused objects are fetched again: a second for each MiB, within these bounds. The source must meet a
/// future version within [`CLOCK_HEARD_WITHIN`] to keep reporting it.
pub const REFUSED_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(8)];
/// The time for which the pulls of a group from a reachable source may fail without progress before that is a trouble.
pub const STALLED_AFTER: Duration = Duration::from_secs(60);
/// Failures of a pull that are further apart than this belong to different stalls.
pub const STALL_GAP_MAX: Duration = Duration::from_secs(30);
/// The most stalled pulls that a shard remembers. One is enough for the trouble.
pub const STALLS_MAX: usize = 1024;
/// The pause before a failed repair pull is retried.
pub const PULL_AGAIN_AFTER: Duration = Duration::from_millis(250);
/// The pause before retrying a repair pull that lacked disk space.
pub const FULL_DISK_PAUSE: Duration = Duration::from_secs(2);
/// Maximum time for which repair avoids fetching from a replica that has failed to answer.
pub const SILENT_SOURCE_PAUSE_MAX: Duration = Duration::from_secs(4);
/// The pause before repair retries a replica that did not answer or was itself missing data. More urgent repairs may
/// run sooner. The retry is needed before tombstones can be purged: that requires a successful fetch from every other
/// replica, each with complete data.
pub const HEAR_WHOLE_AFTER: Duration = Duration::from_secs(2);
/// How often a replica pulls the keys of an unreachable coordinator from the other replicas. A replica that reports
/// being in sync then lacks no write that is twice this old. With 1,024 virtual nodes a node sends 200 small requests a
/// second for it.
pub const UNREACHABLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The delay between losing contact with a node and starting repair with the remaining replicas. The lost node's last
/// writes may not have reached this replica. The delay lets them arrive at the other replicas first, so that repair
/// finds them there.
pub const COMPARE_AFTER_LOSS: Duration = Duration::from_secs(1);
/// The default interval between sweeps, the cluster-wide rounds that let tombstones expire. A deleted object is purged
/// by the third sweep after its deletion.
pub const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
/// The interval between full Merkle tree comparisons with another replica. They are used while incremental repair is
/// impossible, because this shard has no position in that replica's log to resume from.
pub const REPAIR_INTERVAL: Duration = Duration::from_secs(3600);
/// The bytes that a scan reads for each key in addition to the key itself: the size of its entry in a run's index.
pub const SCANNED_ENTRY_BYTES: u64 = 64;
/// The least time for each step of repair while requests keep the core busy. A step takes a few tenths of a millisecond,
/// so repair then uses at most about a quarter of the core.
pub const REPAIR_BUSY_STEP_TIME: Duration = Duration::from_millis(2);
/// The least time for removing one hint or one key of a dropped keyspace. At this rate the removals fill a memtable in
/// about a second, which is several times as long as its checkpoint takes.
pub const REMOVAL_TIME: Duration = Duration::from_micros(10);
/// The longest pause of repair for the device's rate limit. An answer with several pauses must still arrive within
/// [`PULL_ANSWER_MIN`].
pub const REPAIR_DEVICE_PAUSE_MAX: Duration = Duration::from_millis(100);
/// The page size of a fill while the device or the core limits repair, in bytes. Reading it delays a get by about a
/// quarter of a millisecond.
pub const FILL_PAGE_BYTES_LIMITED: usize = 128 * 1024;
/// The burst allowance of the repair rate limiter, as a duration. Repair pauses once it is this far ahead of its
/// allowed rate. The burst is short, because client requests wait while repair works.
pub const PACE_AHEAD: Duration = Duration::from_millis(10);
/// The CPU load of a shard, in percent, above which repair slows down, because client requests start to queue.
pub const BUSY_PERCENT: u8 = 80;
/// The divisor that caps one replica group's share of the hint space, so that hints for one failed replica cannot fill
/// it. A replica group is the set of keys with the same virtual node and replication factor.
pub const HINT_VNODE_PART: u64 = 16;
/// The default limit for all hints of a shard, in bytes.
pub const HINT_BYTES_SHARD_MAX: u64 = 1024 * 1024 * 1024;
/// The interval at which a node offers its stored hints to the replicas that they are meant for.
pub const HINT_OFFER_INTERVAL: Duration = Duration::from_secs(10);
/// The time after their first offer to a reachable replica from which undelivered hints are a trouble.
pub const HINTS_OVERDUE_AFTER: Duration = Duration::from_secs(20);
/// The most replica groups with hints that a shard saves. With more, its next start searches the store for them.
pub const SAVED_HINT_GROUPS_MAX: usize = 1024;
/// Maximum number of queued hint offers (notices that another node holds hints for this shard). Further offers are
/// dropped, and their senders repeat them.
pub const HINT_OFFERS_MAX: usize = 4096;
/// Maximum number of corrupt objects that a shard remembers until repair replaces them. Any others are forgotten, and
/// detected again later.
pub const DAMAGED_KEYS_MAX: usize = 4096;
/// Maximum number of stale keys that a shard fetches concurrently for read repair.
pub const READ_REPAIRS_MAX: usize = 64;
/// The time after which a write without a quorum is sent to fallback nodes, if a sloppy quorum is allowed.
pub const FALLBACK_AFTER: Duration = Duration::from_millis(100);
/// Maximum number of elements of a list in a message between nodes.
pub const LIST_ITEMS_MAX: usize = 64 * 1024;

/// Time between two heartbeats on a link.
pub const LINK_ALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// The phi value at which the failure detector suspects a silent shard. It gives a false alarm for one in a hundred
/// million heartbeats.
pub const PHI_SUSPECTED: f64 = 8.0;
/// The number of recent heartbeat intervals from which the failure detector predicts the next one. They cover about the
/// last minute.
pub const PHI_INTERVALS_MAX: usize = 100;
/// Minimum number of recorded heartbeat intervals before a shard can be suspected, because nodes are busiest just after
/// their start.
pub const PHI_INTERVALS_MIN: usize = 8;
/// The minimum standard deviation that the failure detector assumes for heartbeat intervals. It allows for delays from
/// a group commit, a merge, or another program on the machine.
pub const PHI_DEVIATION_MIN: Duration = Duration::from_millis(150);
/// A link that receives no data for this long is closed, regardless of the failure detector's phi. This equals six
/// missed heartbeats.
pub const LINK_SILENCE_MAX: Duration = Duration::from_secs(3);
/// The longest normal gap between two periodic checks of a shard's connections. A longer gap means that the shard
/// itself has stalled, so it does not suspect its peers for their silence.
pub const LINK_LOOK_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// How long a write that has lost its quorum with broken links waits for them to return. The links of a node that is cut
/// off break up to one heartbeat apart. So all are down when the client hears of the write, and its next one is refused
/// instead of lost.
pub const BROKEN_LINK_AWAITED_FOR: Duration = LINK_ALIVE_INTERVAL.saturating_add(LINK_LOOK_INTERVAL_MAX);
/// The idle timeout of connections between shards that share no virtual node. They are not kept open, because gossip
/// opens one in every round and each costs heartbeats.
pub const LINK_IDLE_AFTER: Duration = Duration::from_secs(10);
/// The delay before a peer is told that a one-way message to it was lost. The peer reacts by starting repair. Without
/// the delay, the repair traffic would arrive while the send queue is still full.
pub const LINK_NOTICE_AFTER: Duration = Duration::from_secs(1);
/// The first pause before an unreachable shard is dialled again. It doubles up to [`LINK_PAUSE_MAX`].
pub const LINK_PAUSE_MIN: Duration = Duration::from_millis(50);
pub const LINK_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The number of consecutive failed connection attempts after which a shard's outage counts as long. These attempts
/// take about seven seconds, or less while several addresses are being tried for the node.
pub const LINK_FAILURES_LONG: u32 = 10;
/// The initial backoff for an address at which the wrong node has answered. It doubles with each such answer, because
/// that node logs every connection attempt.
pub const ADDRESS_REST_MIN: Duration = Duration::from_secs(10);
pub const ADDRESS_REST_MAX: Duration = Duration::from_secs(600);
/// When two shards need a link, the one with the higher ID waits this long before it dials. The delay covers a few
/// round trips, so that the two sides rarely dial at the same time.
pub const LINK_HEAD_START: Duration = Duration::from_millis(200);
/// Maximum bytes of the messages that wait for links to open. Further messages are dropped.
pub const LINKS_WAITING_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Shortest time between two rounds of gossip.
pub const GOSSIP_ROUND_MIN: Duration = Duration::from_secs(1);
/// The interval between gossip rounds, per cluster member. The total is at least `GOSSIP_ROUND_MIN`. It grows with the
/// cluster, because each round sends a four-byte version number for every member. A member sends the most in the
/// largest cluster that still has the shortest round, because the heartbeats of its gossip links fall from there on.
pub const GOSSIP_ROUND_PER_NODE: Duration = Duration::from_millis(3);
/// The interval at which a member gossips its state again even if unchanged, per cluster member. The total is at least
/// `GOSSIP_ROUND_MIN`. It grows with the cluster, because every state is sent to all members.
///
/// Versions up to 0.3.0 suspect a member whose state is older than 70 ms per member, or more in clusters below 500
/// members. This interval and the ten rounds that a state may need to arrive must not exceed that.
pub const GOSSIP_SAY_AGAIN_PER_NODE: Duration = Duration::from_millis(40);
/// Maximum number of member states that one gossip message carries, and that it requests. The rest follow later.
pub const GOSSIP_NEWS_MAX: usize = 256;
/// Maximum number of unreachable shards that a member lists in its gossip. That is enough to report a whole failed
/// rack, unless nodes have many CPU cores.
pub const GOSSIP_SILENT_MAX: usize = 64;
/// The fan-out of urgent gossip: each receiver forwards the news to this many members. About one member in a hundred is
/// missed, and gets the news in the next regular round.
pub const GOSSIP_URGENT_TARGETS: usize = 5;
/// Maximum number of member states in one urgent gossip message. If a whole rack fails, the rest follow in the next
/// message.
pub const GOSSIP_URGENT_NEWS_MAX: usize = 16;
/// Minimum time between two rounds of urgent gossip. It batches events that happen together.
pub const GOSSIP_URGENT_INTERVAL: Duration = Duration::from_millis(100);
/// The number of members that must report a shard as unreachable before it is suspected, if the cluster has that many.
pub const GOSSIP_ACCUSERS_MIN: usize = 2;

/// The number of members that vote on topology changes, provided that there are enough racks. With five voters, a
/// majority survives two failures.
pub const MEMBERS_KEEPING_MAX: usize = 5;
/// The time after which a topology proposal is sent again to the keepers that have not answered.
pub const AGREE_AGAIN_AFTER: Duration = Duration::from_millis(300);
/// Maximum backoff of a node that proposes a topology change, after a conflict with another proposer.
pub const AGREE_PAUSE_MAX: Duration = Duration::from_millis(200);
/// How long the requester of a topology change waits for the members to agree on it.
pub const AGREE_WITHIN: Duration = Duration::from_secs(5);
/// The time after which an unanswered request for a newer topology is sent to another node.
pub const TOPOLOGY_ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Maximum number of members to which a new topology is pushed directly. The other members notice the new epoch and
/// request the topology themselves.
pub const TOPOLOGY_TOLD_MAX: usize = 16;
/// Maximum number of votes on topology changes that a member may have waiting for its disk. Further vote requests get
/// no answer, and the proposer must repeat them.
pub const AGREE_ANSWERS_MAX: usize = 32;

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
