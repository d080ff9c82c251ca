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
/// Actors in one version vector. A write that needs more is refused.
pub const ACTORS_MAX: usize = 1000;
/// Longest body of a client's frame, in bytes: a batch with one largest value and some margin.
pub const FRAME_BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Longest body of a frame between nodes, in bytes: the largest object.
pub const PEER_BODY_BYTES_MAX: usize = OBJECT_BYTES_MAX + KEY_BYTES_MAX + 1024;
/// Largest object with all siblings, in bytes. With context and receipt it fits into a client's frame.
pub const OBJECT_BYTES_MAX: usize = 7 * 1024 * 1024;
/// Largest object that a put may create, in bytes. Two siblings of the largest value fit. The merge of what three
/// separated replicas have accepted is still a valid object.
pub const OBJECT_PUT_BYTES_MAX: usize = OBJECT_BYTES_MAX / 3;
pub const BATCH_ITEMS_MAX: usize = 1024;
/// Above this number of siblings a warning is counted.
pub const SIBLINGS_WARN: usize = 25;
/// A write that would add further siblings is refused.
pub const SIBLINGS_MAX: usize = 100;
/// Siblings of one stored object: all that the largest set of replicas can have accepted while they were separated.
pub const SIBLINGS_STORED_MAX: usize = SIBLINGS_MAX * REPLICAS_MAX;
/// Bytes by which the arena of encoded objects grows. An object larger than a quarter of it has its own allocation.
pub const ARENA_CHUNK_BYTES: usize = 64 * 1024;
pub const REPLICAS_MAX: usize = 16;
/// Steps of one ring change. The rest is planned again afterwards. Half of a hundred nodes leave in five steps.
pub const RING_STEPS_MAX: usize = 64;
/// Operations in progress in one core. Above it the reply is `Busy`.
pub const REQUESTS_IN_FLIGHT_MAX: usize = 16 * 1024;
/// Operations in progress above which writes are refused. If the disk hangs and writes pile up, there is still capacity
/// for reads.
pub const WRITES_IN_FLIGHT_MAX: usize = REQUESTS_IN_FLIGHT_MAX / 4 * 3;
/// Bytes of writes in progress in one core. Above it the reply is `Busy`. There is space for four of the largest
/// objects, or for thousands of usual size, so that a disk that hangs does not fill the memory.
pub const WRITE_BYTES_IN_FLIGHT_MAX: usize = 4 * OBJECT_BYTES_MAX;
/// Answered writes that wait for acknowledgements of further replicas. Above it a write ends with its reply.
pub const REPLIED_IN_FLIGHT_MAX: usize = REQUESTS_IN_FLIGHT_MAX / 4;
/// Timeout of a peer's fetch or replication. Clients wait as long by default.
pub const PEER_WAIT_MAX: Duration = REQUEST_TIMEOUT_DEFAULT;
/// Timeout of an inspection of a key. It is short because an operator waits.
pub const KEY_INSPECTION_WITHIN: Duration = Duration::from_secs(1);
/// The largest difference between the deadlines of reads that share an answer. A shared read may time out this much
/// early, which is less than clients tolerate.
pub const READ_DEADLINES_APART_MAX: Duration = Duration::from_millis(20);
/// Writers in the queue of one key. Above it the reply is `Busy`.
pub const WRITERS_PER_KEY_MAX: usize = 256;
/// Requests of one client connection without a reply. Above it the node stops reading.
pub const CONNECTION_IN_FLIGHT_MAX: usize = 1024;
/// Longest timeout of a request.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// Timeout of a request that has none.
pub const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// Largest difference between a node's clock and those of its peers. Above it the node refuses to coordinate writes.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_millis(500);
/// The distance of the durable bound from the clock. While there are writes, each half of it costs one log record.
pub const HLC_BOUND_AHEAD: Duration = Duration::from_millis(400);
/// A bound that takes longer to become durable shows a slow disk: writes would wait for each next one.
pub const HLC_BOUND_LATE_AFTER: Duration = Duration::from_millis(200);
/// The largest further distance of the bound on a slow disk: two syncs of a disk that does not count as stalled yet.
/// After a crash the shard coordinates no writes for at most this time.
pub const HLC_BOUND_LEAD_MAX: Duration = Duration::from_secs(2);
/// A disk is reported as slow if each bound takes this long to become durable, for [`DISK_SLOW_FOR`].
pub const DISK_SLOW_LAG: Duration = Duration::from_millis(400);
/// Longer than the stalls that a checkpoint or another program causes on a healthy disk.
pub const DISK_SLOW_FOR: Duration = Duration::from_secs(4);
/// The longest time after which a read without a quorum asks further replicas. It is shorter where reads are faster.
pub const READ_HEDGE_AFTER: Duration = Duration::from_millis(20);
/// The shortest such time. Asking further replicas costs more than a shorter wait.
pub const READ_HEDGE_AFTER_MIN: Duration = Duration::from_millis(1);
/// One read in this many may ask further replicas.
pub const READS_PER_HEDGE: u32 = 20;
/// Reads that may do so at once after a quiet time.
pub const READ_HEDGES_SAVED_MAX: u32 = 10;
/// The weight of a read's latency is halved in this time. Recent latencies decide which reads are slow.
pub const READ_TIMES_KEPT: Duration = Duration::from_secs(60);

/// Clients whose last change is stored with a register, and requests that one attempt serves. A retry of an older change may
/// end as unknown.
pub const REGISTER_CLIENTS_MAX: usize = 64;
/// Longest time for which a coordinator works on a register request. Clients can retry, and the change is applied once.
/// After this time no coordinator relies on promises that a replica made before a loss of data.
pub const REGISTER_TRY_MAX: Duration = Duration::from_secs(1);
/// Bytes of the answers that a coordinator keeps for one edit of a register, one for each ballot under which it was sent.
/// Above it the edit is not tried again, and its outcome is unknown.
pub const EDIT_ANSWERS_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;
/// Outcomes of further clients that a coordinator remembers of a register which it writes again and again.
pub const REGISTER_OLDER_MAX: usize = 2048;
/// Requests in the queue of one register. Above it the reply is `Busy`. They are served [`REGISTER_CLIENTS_MAX`] at a
/// time, so the last one waits for 16 attempts.
pub const REGISTER_QUEUE_MAX: usize = 1024;
/// Registers whose last record a coordinator remembers. Their next change takes one round trip.
pub const REGISTER_LEADS_MAX: usize = 16 * 1024;
/// Bytes of all remembered records.
pub const REGISTER_LEADS_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Bytes of the largest remembered record.
pub const REGISTER_LEAD_BYTES_MAX: usize = 16 * 1024;
/// Longest first pause of a coordinator after a conflict with another one, if its attempt was shorter. It is doubled up
/// to four times.
pub const REGISTER_PAUSE: Duration = Duration::from_millis(4);

/// Keys in one page of a list. Documented for users.
pub const KEY_PAGE_KEYS_MAX: usize = 10_000;
/// Bytes of keys after which a shard ends its part of a page. The parts of 64 shards fit into a client's frame.
pub const KEY_LIST_BYTES_MAX: usize = 64 * 1024;
/// Entries of the store that a replica reads for one answer, of all keyspaces: some milliseconds.
pub const KEY_LIST_ENTRIES_MAX: usize = 10_000;
/// Virtual nodes in one request to a replica: 1 KiB.
pub const KEY_LIST_VNODES_MAX: usize = 512;
/// Keys of one answer that are read because replicas differ on them.
pub const KEY_LIST_DOUBTS_MAX: usize = 64;
/// The time after which a part of a page ends, however few keys it has.
pub const KEY_LIST_WITHIN: Duration = Duration::from_millis(50);
/// The time after which another replica is asked for its keys.
pub const KEY_LIST_SILENT_AFTER: Duration = Duration::from_millis(250);

/// Objects of a leaf, which is the smallest part with a fingerprint in memory, unless memory is short.
pub const LEAF_OBJECTS: u64 = 32;
/// A replica group has at most 8^6 leaves, which take 6 MiB.
pub const LEAF_LEVEL_MAX: u32 = 6;
/// Memory for the leaves of a shard, in bytes: those of five groups of any size.
pub const FINGERPRINT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Leaves that no comparison has used for this time may be dropped. A comparison that goes on uses them every few seconds.
pub const LEAVES_UNUSED_AFTER: Duration = Duration::from_secs(60);
/// Leaves that a comparison adds up in one turn: some tenths of a millisecond.
pub const LEAVES_SUMMED_MAX: usize = 16 * 1024;
/// Unknown leaves that a comparison reads in one step. Each takes 96 bytes meanwhile.
pub const LEAVES_READ_MAX: usize = 1024;
/// Memory of all comparisons of a shard, in bytes: the leaves, and those that each scan is reading.
pub const COMPARISONS_BYTES_MAX: usize = FINGERPRINT_BYTES_MAX + (SURVEYS_MAX + PULLS_MAX) * LEAVES_READ_MAX * 96;
/// How often a virtual node can be divided into eight parts: enough for 10^14 objects.
pub const PART_LEVEL_MAX: u32 = 15;
/// Pulls of one shard in progress. One can use the time in which another waits for an answer.
pub const PULLS_MAX: usize = 4;
/// Scans for peers in progress. Above it the reply is `Busy`.
pub const SURVEYS_MAX: usize = 64;
/// Scans in progress for one shard of a peer: twice its number of pulls, because it may have given up some. A peer with
/// endless requests leaves capacity for others.
pub const SURVEYS_PEER_MAX: usize = 2 * PULLS_MAX;
/// Bytes of the objects that all scans for peers hold: some of the largest, or a full answer for each of many peers.
/// Above it a peer must retry.
pub const SURVEYS_BYTES_MAX: usize = 4 * OBJECT_BYTES_MAX;
/// Parts in one comparison. The answer has 68 bytes for each.
pub const COMPARE_PARTS_MAX: usize = 512;
/// A part that differs and has at most this many objects is fetched. Larger ones are compared further.
pub const FEW_OBJECTS: u32 = 16;
/// Approximate number of objects in one request of a pull. Merging them takes some tenths of a millisecond, in which
/// client requests wait.
pub const WANTED_OBJECTS: u32 = 32;
/// Objects in one answer whose objects are merged.
pub const MERGED_OBJECTS_MAX: u16 = 2 * WANTED_OBJECTS as u16;
/// Hashes of recent objects in one request of a pull by cursor: two pages of a scan.
pub const NAMED_CHANGES: usize = 1024;
/// A scan of recent objects is answered after this time, however far it has come: well before [`PULL_ANSWER_MIN`].
pub const CHANGE_SCAN_TIME_MAX: Duration = Duration::from_millis(250);
/// Each pair with a cursor is pulled once in this time. A restart then lists the keys written in at most that time.
pub const CURSOR_INTERVAL: Duration = Duration::from_secs(60);
/// Runs of a shard whose cursors it accepts. A replica that has missed more restarts compares everything.
pub const FORMER_RUNS_MAX: usize = 16;
/// Cursors that survive a restart. They take 50 bytes each, and all have to fit into 1 MiB. Other pairs are compared.
pub const SAVED_PAIRS_MAX: usize = 20_000;
/// Parts in one request of a pull.
pub const WANTED_PARTS_MAX: usize = 256;
/// An answer is sent when its objects exceed this many bytes. A single object may be larger.
pub const OBJECTS_ANSWER_BYTES: usize = 1024 * 1024;
/// Approximate number of objects in one request of a bulk fill, which needs no merges. This takes some tenths of a
/// millisecond too.
pub const FILL_OBJECTS: u32 = 256;
/// Objects in one answer. The number of objects in a part is an estimate, so this is more than was requested.
pub const OBJECTS_ANSWER_MAX: usize = 2 * FILL_OBJECTS as usize;
/// Bytes of objects that are written to the sorted store at once, bypassing the log. As many may be collected
/// meanwhile.
pub const INGEST_BYTES: usize = 16 * 1024 * 1024;
/// Neighbouring parts are requested as one range of records until they have so many objects. For each page the source
/// lists the keys that its memtable has in the whole range.
pub const FILL_RANGE_OBJECTS: u32 = 8192;
/// Bytes of the records in one message.
pub const RECORDS_BYTES_MAX: usize = PEER_BODY_BYTES_MAX - 256;
/// The default rate of bulk fills for all shards of a node together, in bytes a second: two thirds of a link of 10 Gbit/s.
pub const NODE_FILL_BYTES_A_SECOND: NonZeroU64 = NonZeroU64::new(800 * 1024 * 1024).expect("it is more than 0");
/// The time in which virtual nodes that have moved away are collected, to be dropped together.
pub const DROP_VNODES_AFTER: Duration = Duration::from_millis(500);
/// The time after which collected objects are written even if they are few.
pub const INGEST_AFTER: Duration = Duration::from_secs(1);
/// The pause of a bulk fill when the store cannot keep up.
pub const INGEST_PAUSE: Duration = Duration::from_millis(20);
/// Objects that are accepted from one part. Larger parts are compared further, so only an invalid source exceeds it.
pub const PART_OBJECTS_MAX: usize = LIST_ITEMS_MAX / 2;
/// Token ranges in one page of a scan.
pub const SCAN_RANGES_MAX: usize = 512;
/// Timeout for the first answer of a pull. It doubles after each failure, because the source may have to read much. The
/// source keeps the computed fingerprints.
pub const PULL_ANSWER_MIN: Duration = Duration::from_secs(1);
/// How often that timeout can double. A lost request is retried after at most 8 seconds.
pub const PULL_PATIENCE_MAX: u8 = 3;
/// Longest duration of a pull. It is then restarted. The merged objects stay, and a source that always has more does
/// not block others.
pub const PULL_TIME_MAX: Duration = Duration::from_secs(600);
/// The pause before a failed pull is retried.
pub const PULL_AGAIN_AFTER: Duration = Duration::from_millis(250);
/// The same if the disk was full.
pub const FULL_DISK_PAUSE: Duration = Duration::from_secs(2);
/// The longest time in which no other pull is started from a source that has not answered.
pub const SILENT_SOURCE_PAUSE_MAX: Duration = Duration::from_secs(4);
/// The pause before a source that lacked data or did not answer is pulled from again, if nothing more urgent is due.
/// Deleted objects stay until every source was pulled from while it lacked nothing.
pub const HEAR_WHOLE_AFTER: Duration = Duration::from_secs(2);
/// The time between the loss of a replica and the comparison with the others. Its last writes have arrived by then.
pub const COMPARE_AFTER_LOSS: Duration = Duration::from_secs(1);
/// The default time between two sweeps. A deleted object is removed by the third.
pub const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
/// Each pair without a cursor is compared once in this time.
pub const REPAIR_INTERVAL: Duration = Duration::from_secs(3600);
/// The default rate at which a shard reads and merges for repair, in bytes a second: about a tenth of a core's time.
pub const REPAIR_BYTES_A_SECOND: NonZeroU64 = NonZeroU64::new(32 * 1024 * 1024).expect("it is more than 0");
/// The cost of reading an object, in addition to its bytes: a few microseconds.
pub const READ_COST_BYTES: u64 = 1024;
/// The cost of reading only the digest of an object, in addition to the bytes of its key: its entry in a summary. A shard
/// that is not busy lists some 350,000 keys a second by default.
pub const LIST_COST_BYTES: u64 = 64;
/// The cost of merging an object, in addition to its bytes: lookup, log and memtable take 25 microseconds.
pub const MERGE_COST_BYTES: u64 = 8 * 1024;
/// The cost of removing a key of a dropped keyspace: log, memtable and checkpoint take a few microseconds, without a lookup.
pub const REMOVE_COST_BYTES: u64 = 1024;
/// The cost of an object that is not merged, in addition to its bytes.
pub const INGEST_COST_BYTES: u64 = 1024;
/// The longest stretch of repair work without a pause. Client requests wait meanwhile.
pub const PACE_AHEAD: Duration = Duration::from_millis(10);
/// Above this load of a core requests begin to queue, and repair slows down.
pub const BUSY_PERCENT: u8 = 80;
/// Repair keeps at least one part in this many of its rate under any load, so that a lost disk is refilled in the end.
pub const PACE_LEAST_SHARE: u64 = 4;
/// Measurements of the load until repair has its full rate again: some seconds.
pub const PACE_STEPS: u64 = 32;
/// The hints of one virtual node take at most one part in this many of the space. So one failed replica does not use up
/// that of others.
pub const HINT_VNODE_PART: u64 = 16;
/// The default limit for all hints of a shard, in bytes.
pub const HINT_BYTES_SHARD_MAX: u64 = 1024 * 1024 * 1024;
/// Time between two messages to the replicas about their hints.
pub const HINT_OFFER_INTERVAL: Duration = Duration::from_secs(10);
/// Offers of hints that wait for their pull. Others are repeated.
pub const HINT_OFFERS_MAX: usize = 4096;
/// Damaged objects that a shard remembers until they are replaced. Others are found again.
pub const DAMAGED_KEYS_MAX: usize = 4096;
/// Stale keys that a shard fetches at the same time.
pub const READ_REPAIRS_MAX: usize = 64;
/// The time after which a write without a quorum asks fallbacks, if it may.
pub const FALLBACK_AFTER: Duration = Duration::from_millis(100);
/// Elements of a list in a message between nodes.
pub const LIST_ITEMS_MAX: usize = 64 * 1024;

/// Time between two heartbeats on a link.
pub const LINK_ALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// The phi value from which on a silent shard is suspected. It is wrong for one in a hundred million heartbeats.
pub const PHI_SUSPECTED: f64 = 8.0;
/// Number of intervals between heartbeats from which the next one is predicted: those of the last minute.
pub const PHI_INTERVALS_MAX: usize = 100;
/// With fewer intervals a shard is not suspected, because nodes are busiest just after their start.
pub const PHI_INTERVALS_MIN: usize = 8;
/// The least standard deviation that is assumed for the intervals. It allows for a group commit, a merge, or another
/// program on the machine.
pub const PHI_DEVIATION_MIN: Duration = Duration::from_millis(150);
/// A link without any data for this time is broken, whatever phi says. That is six lost heartbeats.
pub const LINK_SILENCE_MAX: Duration = Duration::from_secs(3);
/// If a shard checks its links later than this after the last check, it has itself stalled. It then does not blame
/// peers for the silence.
pub const LINK_LOOK_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// Unused links between shards without common vnodes are closed after this time. Gossip opens such a link in every
/// round, and each link costs heartbeats.
pub const LINK_IDLE_AFTER: Duration = Duration::from_secs(10);
/// The time after which a shard is notified that a notice for it was lost. It then compares its data, which would not
/// help a full queue at once.
pub const LINK_NOTICE_AFTER: Duration = Duration::from_secs(1);
/// The first pause before an unreachable shard is dialled again. It doubles up to [`LINK_PAUSE_MAX`].
pub const LINK_PAUSE_MIN: Duration = Duration::from_millis(50);
pub const LINK_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Failed dials in a row after which a shard counts as long gone: about seven seconds, or less while its node is looked
/// for at several addresses.
pub const LINK_FAILURES_LONG: u32 = 10;
/// How long an address is not dialled after another node has answered there. It doubles with each attempt, because the
/// owner of the address logs each one.
pub const ADDRESS_REST_MIN: Duration = Duration::from_secs(10);
pub const ADDRESS_REST_MAX: Duration = Duration::from_secs(600);
/// The additional time that the higher of two shards waits before it dials: a few round trips, so that both seldom dial
/// at once.
pub const LINK_HEAD_START: Duration = Duration::from_millis(200);
/// Bytes of messages that wait for links to open. Above it new messages are dropped.
pub const LINKS_WAITING_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Shortest time between two rounds of gossip.
pub const GOSSIP_ROUND_MIN: Duration = Duration::from_secs(1);
/// The same for each member, because a round sends a version of four bytes for each.
pub const GOSSIP_ROUND_PER_NODE: Duration = Duration::from_millis(2);
/// The time after which a member repeats an unchanged state, for each member, because every state is sent to all.
pub const GOSSIP_SAY_AGAIN_PER_NODE: Duration = Duration::from_millis(30);
/// Member states in one message, and requested by it. Others follow later.
pub const GOSSIP_NEWS_MAX: usize = 256;
/// Unreachable shards that a member reports: all of its peers in a rack, unless nodes have many cores.
pub const GOSSIP_SILENT_MAX: usize = 64;
/// Members that get urgent news at once. Each passes it on to as many, and about one in a hundred receives it only a
/// round later.
pub const GOSSIP_URGENT_TARGETS: usize = 5;
/// Member states in one urgent message. If a rack fails, the others follow in the next.
pub const GOSSIP_URGENT_NEWS_MAX: usize = 16;
/// Time between two rounds of urgent messages. It collects events that happen together.
pub const GOSSIP_URGENT_INTERVAL: Duration = Duration::from_millis(100);
/// Members that must report a shard as unreachable before it is suspected, if the cluster has that many.
pub const GOSSIP_ACCUSERS_MIN: usize = 2;

/// Keepers of a topology, if there are enough racks. Two of them may fail.
pub const MEMBERS_KEEPING_MAX: usize = 5;
/// The time after which keepers that have not answered are asked again.
pub const AGREE_AGAIN_AFTER: Duration = Duration::from_millis(300);
/// Longest pause of a proposer after a conflict with another one.
pub const AGREE_PAUSE_MAX: Duration = Duration::from_millis(200);
/// The timeout of a topology change for its requester.
pub const AGREE_WITHIN: Duration = Duration::from_secs(5);
/// The time after which another node is asked for a later topology.
pub const TOPOLOGY_ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Members that are sent a new topology immediately. The others see its epoch, and ask.
pub const TOPOLOGY_TOLD_MAX: usize = 16;
/// Votes on the next topology that wait for the disk. Above it a proposer must ask again.
pub const AGREE_ANSWERS_MAX: usize = 32;

/// The time after which a client may retry after `Busy`: a few group commits.
pub const BUSY_RETRY_AFTER: Duration = Duration::from_millis(20);
/// A peer's clock is compared with ours only if a message has arrived from it within this time.
pub const CLOCK_HEARD_WITHIN: Duration = Duration::from_secs(10);
/// A peer's clock offset is taken from the message with the least delay in this time. It is long enough to contain one
/// that was not queued.
pub const CLOCK_WINDOW: Duration = Duration::from_millis(500);
/// Peers whose clocks are compared with ours: enough for large clusters.
pub const CLOCK_PEERS_MAX: usize = 1024;
/// Longest echo of a ping, in bytes.
pub const PING_BYTES_MAX: usize = 64;
/// Longest body of the first frame, in bytes. It is small because the client is not authenticated yet.
pub const HELLO_BODY_BYTES_MAX: usize = 4 * 1024;
/// Longest body of a handshake between nodes, in bytes.
pub const PEER_HELLO_BODY_BYTES_MAX: usize = 8 * 1024;
/// Longest name of a client, in bytes.
pub const CLIENT_NAME_BYTES_MAX: usize = 64;
/// Longest text of an error or rejection, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 1024;
/// Longest name or address in a message, in bytes. Its length is one byte.
pub const TEXT_BYTES_MAX: usize = 255;
/// Longest request or answer between the admin sides of two nodes, in bytes. It shares its link with data.
pub const CALL_BODY_BYTES_MAX: usize = 256 * 1024;
pub const NODES_MAX: usize = 4096;
/// If the members decide in place of keepers that are gone, the next epoch is a multiple of this.
pub const RECOVERY_EPOCHS: u64 = 1 << 48;
/// If the members give copied data directories their votes back, the next epoch is a multiple of this. That is far more
/// than the number of epochs that keepers decide meanwhile, and far less than [`RECOVERY_EPOCHS`]: copies of
/// directories that were given up cannot restore each other's votes in a later epoch.
pub const READMISSION_EPOCHS: u64 = 1 << 24;
/// The largest valid epoch. No cluster reaches it, and no multiple of [`RECOVERY_EPOCHS`] fits above it. Messages with
/// later epochs are ignored.
pub const EPOCH_MAX: u64 = u64::MAX - RECOVERY_EPOCHS;
pub const KEYSPACES_MAX: usize = 1024;

pub const USERS_MAX: usize = 1024;
/// Keyspaces for which one user has rights. More are covered by `*`.
pub const USER_KEYSPACES_MAX: usize = 64;
pub const USER_NAME_BYTES_MAX: usize = 64;
/// Longest password, in bytes. Those that rondo makes are shorter.
pub const PASSWORD_BYTES_MAX: usize = 256;
/// All users, rights and authorities, in bytes. They are part of the topology, which members send to each other.
pub const ACCESS_BYTES_MAX: usize = 512 * 1024;

const _: () = assert!(VALUE_BYTES_MAX + KEY_BYTES_MAX + CONTEXT_BYTES_MAX < FRAME_BODY_BYTES_MAX / 4);
const _: () = assert!(2 * VALUE_BYTES_MAX + CONTEXT_BYTES_MAX < OBJECT_PUT_BYTES_MAX);
const _: () = assert!(OBJECT_BYTES_MAX + CONTEXT_BYTES_MAX + 1024 < FRAME_BODY_BYTES_MAX);
// The object's 16-bit fields can count the versions in a merge of all replicas' objects.
const _: () = assert!(SIBLINGS_STORED_MAX * REPLICAS_MAX <= u16::MAX as usize);
// The largest gossip message fits into a frame.
const _: () =
    assert!(NODES_MAX * 4 + GOSSIP_NEWS_MAX * (128 + TEXT_BYTES_MAX + GOSSIP_SILENT_MAX * 6) < PEER_BODY_BYTES_MAX / 4);
const _: () = assert!(ACTORS_MAX * REPLICAS_MAX <= u16::MAX as usize);
