//! All bounds of a shard's background work, with unit and reason.

use core::time::Duration;

/// Time between two ticks of an idle shard without peers.
pub const IDLE_TICK_INTERVAL: Duration = Duration::from_millis(100);
/// Jobs that wait for a shard's store thread: one of each kind, with some margin.
pub const JOBS_MAX: usize = 16;
/// How long a stopping shard retries writes that the disk refuses.
pub const STOP_TRIES_FOR: Duration = Duration::from_secs(3);
/// Delay before wounds that could not be recorded are tried again.
pub const NOTE_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// Time between two measurements of a shard's files, unless a checkpoint triggers one. Each inspects a few hundred files.
pub const SIZES_INTERVAL: Duration = Duration::from_secs(10);
/// Time between two steps of a catalogue that has work. A step takes about a tenth of it.
pub const CATALOGUE_STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two counts of a shard's keyspaces.
pub const CATALOGUE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Pause until the next sample of the memtable, for each key in the last one: 200 times what its look-up in the catalogue takes.
pub const RECENT_KEY_PAUSE: Duration = Duration::from_millis(1);
/// Time between two attempts to free space on a full disk. Each may write some small files.
pub const RELIEF_INTERVAL: Duration = Duration::from_secs(1);
/// Upper limit of the sweep interval while the disk of a member that may propose sweeps is full. Expired values leave the disk with the
/// third sweep.
pub const SWEEP_INTERVAL_FULL: Duration = Duration::from_secs(60);
/// Fraction of a memtable that may fill at once, regardless of the progress of the checkpoint before it.
pub const FILL_FREE: f64 = 0.125;
/// How long a log batch is delayed at most while writes are ahead of a checkpoint. Beyond that, a full memtable refuses writes.
pub const WRITES_WAIT_MAX: Duration = Duration::from_millis(25);
/// Time between two checks whether a change of the ring can be concluded. Each inspects all virtual nodes.
pub const CONCLUDE_LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How long after a new view a member without gossip counts as just started, so that no other node gets its name.
pub const HEARD_WITHIN: Duration = Duration::from_secs(5);
/// Calls of a node that wait for their answers.
pub const CALLS_MAX: usize = 4096;
/// The longest timeout of a call. Long work is begun as a job, whose progress further calls query.
pub const CALL_WITHIN_MAX: Duration = Duration::from_secs(30);
/// Each keeper waits this much longer than the one before it to conclude a change.
pub const CONCLUDE_AFTER: Duration = Duration::from_millis(1000);
/// How long the same members must be seen on copied data directories before a change that returns their votes is proposed. A second node
/// with the same name is noticed in this time.
pub const READMIT_AFTER: Duration = Duration::from_secs(5);
/// Share of its time, in percent, from which a shard that has work lets copies for peers wait for the next batch of its log.
pub const SEND_DELAY_BUSY_PERCENT_MIN: u8 = 50;
/// Unsent bytes of one link that end this wait. A little less than TLS encrypts for one send.
pub const SEND_DELAY_BYTES_MAX: usize = 56 * 1024;
/// Gets that wait for a read of the device. Twice the number of reads in flight, so that it never idles.
pub const DEVICE_READS_MAX: usize = 128;
/// With more gets behind these, those whose operations have ended are dropped.
pub const DEVICE_READS_QUEUED: usize = 1024;
/// With more runs than this that may hold one key, compaction has a backlog. Without one there are at most some forty.
pub const BACKLOG_RUNS_PER_KEY: u64 = 48;
/// A backlog that lasts this long is a trouble. A burst of writes causes a shorter one.
pub const BACKLOG_TROUBLE_AFTER: Duration = Duration::from_secs(300);
/// Time between two saves of the cursors of repair. After a crash the other replicas list the keys of this time once more.
pub const CURSORS_SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// The same after an event that outdates the saved cursors. Each save syncs a file.
pub const CURSORS_LOOK_INTERVAL: Duration = Duration::from_millis(250);
