//! The limits of repair: comparisons, pulls, fills and hints.

use core::num::NonZeroU64;
use core::time::Duration;

use super::{LIST_ITEMS_MAX, OBJECT_BYTES_MAX, PEER_BODY_BYTES_MAX};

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
/// A source adds a preview to its answer if the request has more names than this for each of its changes. Searching for
/// one token costs the requester about as much as reading that many names.
pub const PREVIEW_FROM_NAMES: usize = 32;
/// The number of lacking objects from which a source judges whether the requester lacks most of a range.
pub const LACKING_SAMPLE_MIN: usize = 64;
/// The most cursors that a pass notes on its way. Each costs the next pass a request.
pub const MILESTONES_MAX: u128 = 16;
/// The most tokens in a preview: one page of a store scan.
pub const PREVIEW_TOKENS_MAX: usize = 512;
/// An incremental repair reads two lacking objects as one token range if at most this many others are between them.
/// Reading those costs less than a seek of its own.
pub const RANGE_GAP_OBJECTS_MAX: usize = 4;
/// Time limit of the scan that finds recently written objects for an incremental repair. At the limit the scan returns
/// a partial result.
pub const CHANGE_SCAN_TIME_MAX: Duration = Duration::from_millis(250);
/// How often a replica runs an incremental repair with each other replica of its keys. An incremental repair fetches
/// only what the other replica has written since the previous one. After a restart, repair therefore has to revisit at
/// most one interval of earlier writes.
pub const CURSOR_INTERVAL: Duration = Duration::from_secs(60);
/// The fewest records that count as a burst of writes. Fewer are mostly in memory, where a get needs no cursor.
pub const BURST_RECORDS_MIN: f64 = 50_000.0;
/// A burst has ended when the recent rate of writes was this many times that of the last [`BURST_LOOK_INTERVAL`].
pub const BURST_TIMES_RATE: f64 = 4.0;
pub const BURST_LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// For how long a replica relies on the news that another one has written nothing. A write that was missed after a
/// quiet time can take this much longer than [`CURSOR_INTERVAL`] to arrive.
pub const LOG_END_FRESH_FOR: Duration = Duration::from_secs(5);
/// One in so many gets that send a repair cursor has a covered answer checked against the replica's object.
pub const COVERS_PER_CHECK: usize = 100;
/// The number of restarts across which a shard's log positions stay valid for incremental repair. Other replicas
/// remember such a position as the cursor from which to continue. A replica with an older cursor must do a full
/// comparison.
pub const FORMER_LIVES_MAX: usize = 16;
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
/// The bytes of such objects after which the requester compares the rest. Few objects may be a large virtual node.
pub const WOUNDED_FETCHED_BYTES_MAX: u64 = 128 << 10;
/// The number of such objects in one answer. A large answer would overshoot that limit, and on a slow link it would hold
/// up the requests of the wounded replica's own fill.
pub const WOUNDED_ANSWER_OBJECTS_MAX: u16 = 4;
/// The number of fills that a shard runs at once, each from its own source into its own file.
pub const FILL_SLOTS: usize = 4;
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
/// The rate below which the device does not slow down a shard that receives a fill, in bytes per second. It fills 170 GB
/// in four hours.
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
/// The time after which a pull that waits for a slot checks whether it still needs one.
pub const FILL_SLOT_WAIT_MAX: Duration = Duration::from_secs(1);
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
/// The time without any page from its store after which a source takes it for hung, and stops saying that it works.
pub const SCAN_HUNG_AFTER: Duration = Duration::from_secs(10);
/// How often a pull repeats a request that was lost, before it fails.
pub const REQUEST_REPEATS_MAX: u8 = 8;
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
/// future version within [`super::CLOCK_HEARD_WITHIN`] to keep reporting it.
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
/// The least time for removing one hint or one key of a dropped keyspace. At this rate the removals fill a memtable in
/// about a second, which is several times as long as its checkpoint takes.
pub const REMOVAL_TIME: Duration = Duration::from_micros(10);
/// The longest pause of repair for the device's rate limit. An answer with several pauses must still arrive within
/// [`PULL_ANSWER_MIN`].
pub const REPAIR_DEVICE_PAUSE_MAX: Duration = Duration::from_millis(100);
/// The page size of a fill while the device or the core limits repair, in bytes. Reading it delays a get by about a
/// quarter of a millisecond.
pub const FILL_PAGE_BYTES_LIMITED: usize = 128 * 1024;
/// The size to which those pages grow if they are requested seldom. It keeps the lowest rate at a round trip of 40 ms.
pub const FILL_PAGE_BYTES_LATE: usize = 512 * 1024;
/// The page size of a fill while the source serves requests. Copying and encrypting it takes 0.6 ms of one turn.
pub const FILL_PAGE_BYTES_SERVING: usize = 256 * 1024;
/// The burst allowance of the repair rate limiter, as a duration. Repair pauses once it is this far ahead of its
/// allowed rate. The burst is short, because client requests wait while repair works.
pub const PACE_AHEAD: Duration = Duration::from_millis(10);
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
/// The smallest expired object that is trimmed. Its tombstone takes about as much of the disk.
pub const TRIM_BYTES_MIN: u32 = 256;
/// The objects that a shard loads at a time to trim them, and the bytes at which it begins no further one.
pub const TRIMS_AT_ONCE: usize = 32;
pub const TRIM_BYTES_AT_ONCE: u64 = 1024 * 1024;
/// The pause between two such batches. It allows 16,000 trims a second.
pub const TRIM_PAUSE: Duration = Duration::from_millis(2);
/// The pause before a scan asks again for a page that the store has failed to read.
pub const FAILED_SCAN_PAUSE: Duration = Duration::from_millis(500);
/// The bytes of the names that a shard keeps of its keys with versions from the future. It counts the others.
pub const FUTURE_KEYS_LISTED_BYTES: usize = 256 * 1024;
/// The objects that a shard loads at a time to retime them, and the pause between two such batches.
pub const RETIMES_AT_ONCE: usize = 32;
pub const RETIME_PAUSE: Duration = Duration::from_millis(2);
/// The pause before a search for such keys is repeated, if it could not store all results.
pub const FUTURE_SEARCH_AGAIN_AFTER: Duration = Duration::from_secs(5);
