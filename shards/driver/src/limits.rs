//! The limits and intervals of a shard's background work, each with its unit and reason.

use core::time::Duration;

/// Time between two ticks of an idle shard whose links are all open.
pub const IDLE_TICK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of background jobs that wait to start on a shard. It allows one job of each kind, with some margin.
pub const JOBS_MAX: usize = 16;
/// How long a stopping shard retries writes that the disk refuses.
pub const STOP_TRIES_FOR: Duration = Duration::from_secs(3);
/// Delay before retrying a failed write of the wounds to the manifest.
pub const NOTE_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// Interval at which a shard measures the sizes of its files; a checkpoint also triggers a measurement. One measurement
/// inspects a few hundred files.
pub const SIZES_INTERVAL: Duration = Duration::from_secs(10);
/// The longest time without a checkpoint while the memtable holds deletes. It bounds how long an idle shard keeps the
/// space of deleted values, and costs at most one small run in this time.
pub const DELETES_FLUSHED_AFTER: Duration = Duration::from_secs(600);
/// Time between two cache hits that are compared with the runs. Each takes about one device read.
pub const CACHE_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two maintenance steps of the catalogue. A step takes about a tenth of this time.
pub const CATALOGUE_STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two counts of the keys in each keyspace of a shard.
pub const CATALOGUE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Throttles the sampling of memtable keys: after a sample of n keys, the next one waits n times this long. Looking up
/// one sampled key in the index of key names takes about 1/200 of this time.
pub const RECENT_KEY_PAUSE: Duration = Duration::from_millis(1);
/// Time between two attempts to free space on a full disk. Each may write some small files.
pub const RELIEF_INTERVAL: Duration = Duration::from_secs(1);
/// How long the space for checkpoints stays larger than the memtables need. Under load it thus grows only once.
pub const CHECKPOINT_RESERVE_SHRINKS_AFTER: Duration = Duration::from_secs(60);
/// Maximum interval between tombstone sweeps while a voting member's disk is full. Only voting members propose sweeps.
/// It takes three sweeps to remove expired values from disk.
pub const SWEEP_INTERVAL_FULL: Duration = Duration::from_secs(60);
/// Writes are never throttled until the new memtable is filled to this fraction, however slowly the previous memtable
/// is being flushed.
pub const FILL_FREE: f64 = 0.125;
/// Maximum delay of a log batch while writes outpace a checkpoint or compaction. It is short compared with any request
/// timeout.
pub const WRITES_WAIT_MAX: Duration = Duration::from_millis(25);
/// While writes outpace a checkpoint, a batch takes the free space of the memtable divided by this number. The last
/// quarter of a memtable of the default size then lasts more than a second.
pub const FREE_MEMTABLE_BATCHES: usize = 16;
/// The smallest size to which a late checkpoint cuts log batches, in bytes. Writers keep 1.3 MB a second and shard.
pub const THROTTLED_BATCH_BYTES_MIN: usize = 32 << 10;
/// A throttled batch takes at least the pending bytes divided by this number, so that a record waits for about 200 ms at
/// most.
pub const PENDING_BATCHES_MAX: usize = 8;
/// Interval at which a shard measures its files while a compaction backlog delays writes, so that the delay ends soon
/// after the backlog.
pub const SIZES_INTERVAL_THROTTLED: Duration = Duration::from_secs(1);
/// The number of measurements at that interval after a change of compression, so that a rewrite which pauses at once is
/// reported at once.
pub const QUICK_MEASUREMENTS: u8 = 10;
/// A paused move continues when the free space exceeds the reserve by one part in so many, so that it does not flap.
pub const RESUME_MARGIN_PART: u64 = 32;
/// Time between two checks whether a ring change is complete. Each check inspects all virtual nodes.
pub const CONCLUDE_LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Grace period after a topology change, in which a member that has not gossiped yet is assumed to be starting. No
/// other node may take over its name during that time.
pub const HEARD_WITHIN: Duration = Duration::from_secs(5);
/// Maximum number of a node's admin calls that wait for answers.
pub const CALLS_MAX: usize = 4096;
/// The longest timeout of an admin call. Longer work is started as a job and polled with further calls.
pub const CALL_WITHIN_MAX: Duration = Duration::from_secs(30);
/// Staggers the proposals to complete a topology change, so that they do not collide. Each voting member waits for this
/// duration times its rank among the voters before it proposes.
pub const CONCLUDE_AFTER: Duration = Duration::from_millis(1000);
/// How long a move rests between two steps while there are tombstones or feeds. The cursors of feeds advance meanwhile.
pub const MOVE_REST_MIN: Duration = Duration::from_secs(2);
/// How long it rests after a short step if a sweep is due or a name was dropped. Both wait until the former replicas have
/// dropped their copies.
pub const MOVE_REST_MAX: Duration = Duration::from_secs(30);
/// A long step leaves more to drop, so that rest may take one part in so many of its time.
pub const MOVE_REST_PART: u32 = 4;
/// The limit of that part, for a step that was long because it was blocked.
pub const MOVE_LONG_REST_MAX: Duration = Duration::from_secs(10 * 60);
/// The shortest pause for disk space after which a step is suspended for sweeps. Compaction causes shorter ones.
pub const MOVE_PAUSE_MIN: Duration = Duration::from_secs(5);
/// The least time between two suspensions. A detour needs a step that was blocked for a minute.
pub const MOVE_SUSPENSIONS_APART: Duration = Duration::from_secs(2 * 60);
/// Delay before proposing to restore the voting rights of members that run on copies of their data directories. The set
/// of these members must stay unchanged for this long. That is enough to detect a second node with the same name.
pub const READMIT_AFTER: Duration = Duration::from_secs(5);
/// The shard utilisation, in percent, at or above which a shard delays replication messages until its next log batch.
pub const SEND_DELAY_BUSY_PERCENT_MIN: u8 = 50;
/// Delayed replication messages are sent as soon as a peer connection has this many unsent bytes. The value is slightly
/// less than TLS encrypts for one send.
pub const SEND_DELAY_BYTES_MAX: usize = 56 * 1024;
/// Maximum number of gets with an outstanding device read. It is twice the number of reads in flight, so that the
/// device never idles.
pub const DEVICE_READS_MAX: usize = 128;
/// When more disk lookups than this are queued, those that no operation waits for any more are removed.
pub const DEVICE_READS_QUEUED: usize = 1024;
/// Compaction counts as backlogged if a lookup may have to check more than this many runs. Without a backlog, the
/// number is at most about forty.
pub const BACKLOG_RUNS_PER_KEY: u64 = 48;
/// How long a compaction backlog must last to be reported as a health problem. The backlog from a burst of writes
/// clears sooner.
pub const BACKLOG_TROUBLE_AFTER: Duration = Duration::from_secs(300);
/// Interval at which the repair cursors are saved. After a crash, repair resumes from the saved positions, so it
/// rechecks the keys written since the last save.
pub const CURSORS_SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which the clock bounds of the peers are saved, if they have changed. Each save syncs a file.
pub const PEER_BOUNDS_SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// Interval at which a shard checks whether its saved repair cursors need an early save. This is also the minimum time
/// between saves, each of which syncs a file.
pub const CURSORS_LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// The time between two reports of a shard for the quotas. A change of the load has reached all nodes after three.
pub const QUOTA_INTERVAL: Duration = Duration::from_millis(100);
/// A node reports to each other node, so above 25 members the time between its reports grows by this much for each.
pub const QUOTA_INTERVAL_PER_NODE: Duration = Duration::from_millis(4);
/// The number of intervals for which a report counts.
pub const QUOTA_INTERVALS_KEPT: u32 = 8;
/// The least delay of a link that is reported. Shorter ones come from the turns and ticks of both sides.
pub const LINK_DELAY_MIN: Duration = Duration::from_millis(10);
/// How long the shortest transit time of a link serves as its base. Two clocks drift apart by less than 3 ms meanwhile.
pub const LINK_BASE_FOR: Duration = Duration::from_secs(30);
/// The number of keys with siblings that a shard remembers.
pub const SIBLING_KEYS_MAX: usize = 32;
/// The least time between two saves of those keys. Each costs a sync of the catalogue.
pub const SIBLING_KEYS_SAVE_INTERVAL: Duration = Duration::from_secs(10);
