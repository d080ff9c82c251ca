//! All bounds of a shard's background work, with unit and reason.

use core::time::Duration;

/// Time between two ticks of an idle shard without peers.
pub const IDLE_TICK_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of jobs that wait for a shard's store thread: one of each kind, with some margin.
pub const JOBS_MAX: usize = 16;
/// How long a stopping shard retries writes that the disk refuses.
pub const STOP_TRIES_FOR: Duration = Duration::from_secs(3);
/// Delay before retrying a failed write of the wounds (records of data loss) to the manifest.
pub const NOTE_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// Time between two measurements of a shard's files, unless a checkpoint triggers one. Each inspects a few hundred files.
pub const SIZES_INTERVAL: Duration = Duration::from_secs(10);
/// Time between two maintenance steps of the catalogue (the index of key names). A step takes about a tenth of this
/// time.
pub const CATALOGUE_STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two counts of the keys in each keyspace of a shard.
pub const CATALOGUE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two samples of the memtable's keys, per key in the previous sample. It is 200 times as long as
/// looking up one key in the index of key names takes.
pub const RECENT_KEY_PAUSE: Duration = Duration::from_millis(1);
/// Time between two attempts to free space on a full disk. Each may write some small files.
pub const RELIEF_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between tombstone sweeps (cluster-wide purges of deleted objects) while a disk is full. It applies
/// if the full disk belongs to a member that may propose sweeps. It takes three sweeps to remove expired values from
/// disk.
pub const SWEEP_INTERVAL_FULL: Duration = Duration::from_secs(60);
/// Fraction of a new memtable that writes may fill without throttling, regardless of how far the previous memtable's
/// checkpoint has progressed.
pub const FILL_FREE: f64 = 0.125;
/// Maximum delay of a log batch while writes are outpacing a checkpoint. If this throttling is not enough, the memtable
/// fills up and refuses writes.
pub const WRITES_WAIT_MAX: Duration = Duration::from_millis(25);
/// Time between two checks whether a ring change is complete. Each check inspects all virtual nodes.
pub const CONCLUDE_LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Grace period after a topology change. During this period, a member that has sent no gossip is assumed to be starting
/// up, and no other node may take that member's name.
pub const HEARD_WITHIN: Duration = Duration::from_secs(5);
/// Maximum number of a node's admin calls that wait for answers.
pub const CALLS_MAX: usize = 4096;
/// The longest timeout of an admin call. Longer work is started as a job and polled with further calls.
pub const CALL_WITHIN_MAX: Duration = Duration::from_secs(30);
/// Staggers the proposals to complete a topology change, so that they do not collide. Each voting member waits for this
/// duration times its rank among the voters before it proposes.
pub const CONCLUDE_AFTER: Duration = Duration::from_millis(1000);
/// Delay before a proposal to restore the right to vote on the topology to members that run on copied data directories.
/// The set of such members must stay unchanged for this long, which is enough to detect a second node with the same
/// name.
pub const READMIT_AFTER: Duration = Duration::from_secs(5);
/// The shard utilisation, in percent, at or above which a shard delays replication messages until its next log batch.
pub const SEND_DELAY_BUSY_PERCENT_MIN: u8 = 50;
/// Number of unsent bytes on one peer link at which delayed replication messages are sent immediately. It is slightly
/// less than the amount that TLS encrypts for one send.
pub const SEND_DELAY_BYTES_MAX: usize = 56 * 1024;
/// Maximum number of gets with an outstanding device read. It is twice the number of reads in flight, so that the
/// device never idles.
pub const DEVICE_READS_MAX: usize = 128;
/// Queue length above which the queue of unstarted disk lookups is pruned. Pruning removes the lookups whose operation
/// has already ended.
pub const DEVICE_READS_QUEUED: usize = 1024;
/// Compaction counts as backlogged if a key can be in more than this many runs (sorted files). Without a backlog there
/// are at most about forty.
pub const BACKLOG_RUNS_PER_KEY: u64 = 48;
/// How long a compaction backlog must last to be reported as a health problem. A burst of writes causes only a shorter
/// backlog.
pub const BACKLOG_TROUBLE_AFTER: Duration = Duration::from_secs(300);
/// Time between two saves of the repair cursors (positions in other replicas' logs). After a crash, repair resumes from
/// the saved cursors, so the other replicas list the keys written since then again.
pub const CURSORS_SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two checks whether the saved repair cursors have become outdated and must be saved early. This is also
/// the minimum time between saves, each of which syncs a file.
pub const CURSORS_LOOK_INTERVAL: Duration = Duration::from_millis(250);
