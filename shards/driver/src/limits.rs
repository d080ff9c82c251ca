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
/// Time between two steps of the catalogue's background work. A step takes about a tenth of this time.
pub const CATALOGUE_STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two counts of a shard's keyspaces.
pub const CATALOGUE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two samples of the memtable's keys, per key in the previous sample. This is 200 times the cost of one
/// catalogue lookup.
pub const RECENT_KEY_PAUSE: Duration = Duration::from_millis(1);
/// Time between two attempts to free space on a full disk. Each may write some small files.
pub const RELIEF_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between tombstone sweeps when the disk of a member that may propose them is full. It takes three
/// sweeps to remove expired values from disk.
pub const SWEEP_INTERVAL_FULL: Duration = Duration::from_secs(60);
/// Fraction of a new memtable that writes may fill without throttling, regardless of how far the previous memtable's
/// checkpoint has progressed.
pub const FILL_FREE: f64 = 0.125;
/// Maximum delay of a log batch while writes are outpacing a checkpoint. If this throttling is not enough, the memtable
/// fills up and refuses writes.
pub const WRITES_WAIT_MAX: Duration = Duration::from_millis(25);
/// Time between two checks whether a ring change is complete. Each check inspects all virtual nodes.
pub const CONCLUDE_LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Grace period after a topology change during which a member that has sent no gossip is assumed to be starting up, so
/// that no other node can take its name.
pub const HEARD_WITHIN: Duration = Duration::from_secs(5);
/// Maximum number of a node's admin calls that wait for answers.
pub const CALLS_MAX: usize = 4096;
/// The longest timeout of an admin call. Longer work is started as a job and polled with further calls.
pub const CALL_WITHIN_MAX: Duration = Duration::from_secs(30);
/// Delay, multiplied by its rank, before a keeper (voting member) proposes to complete a topology change. This staggers
/// the proposals so that they do not collide.
pub const CONCLUDE_AFTER: Duration = Duration::from_millis(1000);
/// How long the set of members running on copied data directories must stay unchanged before a proposal to restore
/// their votes. This is long enough to detect a second node with the same name.
pub const READMIT_AFTER: Duration = Duration::from_secs(5);
/// Shard utilisation, in percent, from which a busy shard delays replication messages until its next log batch.
pub const SEND_DELAY_BUSY_PERCENT_MIN: u8 = 50;
/// Number of unsent bytes on one peer link at which delayed replication messages are sent immediately. Slightly less
/// than TLS encrypts in one send.
pub const SEND_DELAY_BYTES_MAX: usize = 56 * 1024;
/// Maximum gets that wait for a device read: twice the number of reads in flight, so that the device never idles.
pub const DEVICE_READS_MAX: usize = 128;
/// Length of the queue of unstarted gets above which the gets of finished operations are pruned.
pub const DEVICE_READS_QUEUED: usize = 1024;
/// Compaction counts as backlogged if a key can be in more than this many runs (sorted files). Without a backlog there
/// are at most about forty.
pub const BACKLOG_RUNS_PER_KEY: u64 = 48;
/// How long a compaction backlog must last to be reported as a health problem. A burst of writes causes only a shorter
/// backlog.
pub const BACKLOG_TROUBLE_AFTER: Duration = Duration::from_secs(300);
/// Time between two saves of the repair cursors. After a crash, the other replicas list again the keys written since
/// the last save.
pub const CURSORS_SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two checks for an event that outdates the saved repair cursors, and thus the minimum time between
/// saves. Each save syncs a file.
pub const CURSORS_LOOK_INTERVAL: Duration = Duration::from_millis(250);
