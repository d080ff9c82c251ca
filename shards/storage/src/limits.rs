//! All limits of the storage, each with its unit and its reason.

use core::time::Duration;

/// The unit of direct I/O: offset, length and address of every write are multiples of it.
pub const PAGE_BYTES: usize = 4096;
/// Longest routed key, in bytes: a key of 4 KiB, a keyspace name of 64 bytes, its length, and some slack.
pub const ROUTED_BYTES_MAX: usize = 4096 + 256;
/// Largest object, in bytes (all siblings together).
pub const OBJECT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Soft limit of a batch, in bytes: only its last record may exceed it. Part of the log format.
pub const BATCH_BYTES_SOFT: usize = 4 * 1024 * 1024;
/// Target size of a batch, in bytes: no record is added once it is reached. Copying and checksumming this much blocks
/// the core for half a millisecond.
pub const BATCH_BYTES_WANTED: usize = 1024 * 1024;
/// Largest encoded batch, in bytes: the soft limit plus one record of the largest size.
pub const BATCH_BYTES_MAX: usize = BATCH_BYTES_SOFT + OBJECT_BYTES_MAX + ROUTED_BYTES_MAX + PAGE_BYTES;
/// Default size of a log segment, in bytes.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// Zeros written ahead in a new segment, in bytes. About sixty small batches then overwrite existing blocks, so their
/// syncs need no commit of the file system's journal.
pub const AHEAD_BYTES: u64 = 256 * 1024;
/// No zeros are written ahead of batches above this size, in bytes: that would double the writes and save few syncs.
pub const AHEAD_BATCH_BYTES_MAX: u64 = AHEAD_BYTES / 8;
/// Assumed bytes per key when the first memtable is preallocated: objects of a kilobyte, including overhead.
pub const TABLE_BYTES_EACH: usize = 1024;
/// Bytes of one segment of the object cache. Its table grows in some milliseconds, and it is freed in about ten.
pub const CACHE_SEGMENT_BYTES: usize = 128 << 20;
/// The most segments of one object cache. In a cache that would need more, segments exceed [`CACHE_SEGMENT_BYTES`].
pub const CACHE_SEGMENTS_MAX: usize = 256;
/// Bytes that a shrinking object cache evicts in one step, which takes about a millisecond.
pub const CACHE_TRIM_BYTES: usize = 2 << 20;
/// The most keys for which the first memtable is preallocated, whatever its size limit: twelve megabytes of untouched
/// memory.
pub const TABLE_KEYS_AHEAD_MAX: usize = 1 << 17;
/// Entries of a checkpointed memtable that each append moves into the cache. This spreads the cost over many turns.
pub const SETTLE_ENTRIES: usize = 8;
/// An object with a purge time and at most this many bytes counts as a delete: enough for a tombstone with a version
/// vector of a few dozen writers.
pub const TOMBSTONE_BYTES_MAX: usize = 1024;
/// The most reads of uncached keys in one request to the store thread.
pub const COLD_READS_MAX: usize = 1024;
/// Bytes of objects after which the store thread sends a partial answer, so that the shard can forward them while the
/// remaining reads proceed.
pub const COLD_BYTES_WANTED: usize = 1024 * 1024;
/// The most bytes that an executor reads for one get; larger reads go to the store thread. Verifying this much takes a
/// few tenths of a millisecond.
pub const COLD_WINDOW_BYTES_MAX: u64 = 1024 * 1024 + 64 * 1024;
/// The most bytes of summary in one run that a merge or a backup writes, because these are held in memory.
pub const RUN_SUMMARY_BYTES_MAX: usize = 32 << 20;
/// The largest run of a backup, in bytes.
pub const BACKUP_RUN_BYTES_MAX: u64 = 1 << 30;
/// Bytes that a merge, a backup or a scrub reads ahead in each input.
pub const MERGE_AHEAD_BYTES: usize = 256 << 10;
/// Bytes that a scan reads ahead in each run.
pub const SCAN_AHEAD_BYTES: usize = 256 << 10;
/// Size of a scan's first read of a run's summary, in bytes: about the entries of one page.
pub const SCAN_FIRST_SUMMARY_BYTES: usize = 32 << 10;
/// The number of scans whose read-ahead buffers are kept for their next page.
pub const SCANS_REMEMBERED: usize = 8;
/// The memory limit for the read-ahead buffers kept between scan pages, in bytes.
pub const SCAN_BUFFERS_BYTES_MAX: usize = 8 << 20;
/// The most keys that one page of a scan reads from the sorted store. This delays other reads by about a millisecond.
pub const SCAN_ENTRIES_MAX: usize = 512;
/// Cost of seeking to the start of a range in each of a dozen runs, as the number of keys that take as long to read.
pub const SCAN_RANGE_ENTRIES: usize = 32;
/// The cost of skipping 16 old entries in a scan for recent records, as a number of listed keys. The scan counts 16
/// skipped entries as one entry of its page.
pub const SCAN_OLD_ENTRIES_COST: usize = 4;
/// The most bytes of keys and objects in a scan page (its last object may exceed this): each object is a separate read.
pub const SCAN_BYTES_MAX: usize = 128 * 1024;
/// Capacity of the store thread's request queue, and of its answer queue.
pub const STORE_QUEUE_MAX: usize = 256;
/// Initial delay before a failed disk operation is retried; it doubles with each further failure.
pub const DISK_RETRY_MIN: Duration = Duration::from_millis(100);
/// Longest retry delay: service should resume soon after the disk recovers.
pub const DISK_RETRY_MAX: Duration = Duration::from_secs(2);
/// Free space required to refill the log's reserve after the disk was full: the reserve plus one segment.
pub const REFILL_FREE_BYTES: u64 = SEGMENT_BYTES + RESERVE_BYTES;
/// If a full disk has fewer free bytes than this, the log's reserve shrinks to make space for the small files of a
/// checkpoint.
pub const RELIEF_FREE_BYTES: u64 = 4 << 20;
/// The log's reserve never shrinks below its full size divided by this number, which leaves space for a few hundred
/// batches of deletes.
pub const RESERVE_KEPT_PART: u64 = 16;
/// Bytes that a checkpoint on a full disk needs in addition to its own size: for summary, index and manifest.
pub const CHECKPOINT_ROOM_BYTES: u64 = 1 << 20;
/// A shard counts as stalled if a write or sync has not completed after this time, which is many times the latency of a
/// busy disk.
pub const DISK_STALLED_AFTER: Duration = Duration::from_secs(1);
/// Initial delay before a failed checkpoint is retried; it doubles with each further failure.
pub const CHECKPOINT_AGAIN_MIN: Duration = Duration::from_millis(200);
/// Longest delay before a failed checkpoint is retried: it should succeed soon after the disk recovers.
pub const CHECKPOINT_AGAIN_MAX: Duration = Duration::from_secs(2);
/// The most wounds per shard. Beyond that, neighbours are merged, so that their file stays small.
pub const WOUNDS_MAX: usize = 1024;
/// Longest description of a wound, in bytes; longer ones are truncated.
pub const WOUND_TEXT_BYTES_MAX: usize = 512;
/// Largest mirrored file, in bytes: enough for all wounds with their descriptions.
pub const MIRRORED_BYTES_MAX: usize = 4 << 20;
/// The most failed page reads in one log segment; each may take seconds. Beyond that, the rest of the segment counts as
/// unreadable.
pub const READ_ERRORS_MAX: usize = 64;
/// The most lost records that one recovery tracks by key; beyond that, only their record numbers are kept.
pub const LOST_RECORDS_MAX: usize = 1 << 16;
/// Record numbers that are skipped when an unknown number of records is lost: more than any log can hold.
pub const LSN_GAP: u64 = 1 << 32;
/// The most file names to try when the same damaged file is set aside several times in one second.
pub const SET_ASIDE_NAMES_MAX: u32 = 100;
/// Default size of the log's reserve, in bytes: space for some ten thousand deletes on a full disk.
pub const RESERVE_BYTES: u64 = 16 * 1024 * 1024;
/// Longest chain of a full backup and its incremental backups; a reader keeps a block of each in memory.
pub const BACKUP_CHAIN_MAX: usize = 128;
/// The largest run of a backup in object storage, in bytes. An interrupted backup loses at most this much for each shard.
pub const BUCKET_RUN_BYTES_MAX: u64 = 256 << 20;
/// Bytes of one part of an upload: the least that S3 accepts. Each shard holds two parts.
pub const BUCKET_PART_BYTES: usize = 5 << 20;
/// Bytes that a restore reads ahead in all runs of one chain in object storage, where each read is a request.
pub const BUCKET_AHEAD_BYTES: usize = 64 << 20;
/// The number of threads that read backup manifests in parallel for a listing.
pub const BACKUP_READERS: usize = 8;
/// The most bytes of parent backups that are verified before an incremental backup. Larger chains are sampled, with
/// different files each time.
pub const BACKUP_SAMPLE_BYTES: u64 = 512 << 20;
/// Longest manifest of a backup, in bytes: 2^16 vnodes with several runs each, plus a margin.
pub const BACKUP_MANIFEST_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The most damaged keys or files that a report lists; all are counted.
pub const BACKUP_LOSSES_MAX: usize = 1000;
/// Longest segment that a scrub reads into memory, in bytes; rondo never writes a longer one.
pub const SCRUB_SEGMENT_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;
/// The most files that one walk of a data directory visits; a shard has a few hundred.
pub const DIRECTORY_FILES_MAX: usize = 100_000;
/// The most keys in a cluster key file: one for each rotation that old files and backups have outlived. The keys are
/// tried in order on each file.
pub const CLUSTER_KEYS_MAX: usize = 16;
/// Longest cluster key file, in bytes; a longer file cannot be a key file.
pub const KEY_FILE_BYTES_MAX: u64 = 64 * 1024;
/// Measured memory overhead of one name in sled, in bytes, in addition to its key. sled's cache accounts for only a
/// fifth of that, so memory is bounded by limiting the number of names.
pub const CATALOGUE_NAME_BYTES: u64 = 512;
/// A keyspace counts as small if the other keyspaces together have this many times as many keys. Listing a larger
/// keyspace by a scan reads at most nine times its size.
pub const CATALOGUE_SMALL_BESIDE: i64 = 4;
/// A sample is retaken when it has shrunk to its limit divided by this: with 128 names the error is 10 %.
pub const CATALOGUE_THIN_SAMPLE_PART: u32 = 16;
/// The most stale ranges of a catalogue; beyond that, neighbours are merged. Its header lists them.
pub const CATALOGUE_STALE_RANGES_MAX: usize = 256;
/// The most ranges that one change of the store marks stale. A bulk fill adds keys of a few virtual nodes at a time.
pub const CATALOGUE_CHANGE_RANGES_MAX: usize = 32;
/// Longest pause of a catalogue after a failure or a scan, in steps: a minute.
pub const CATALOGUE_REST_STEPS_MAX: u32 = 600;
/// Steps after which a removed seal is rewritten: a second. After a crash without a seal the catalogue is rebuilt.
pub const CATALOGUE_UNSEALED_STEPS_MAX: u32 = 10;
/// The most named values in a catalogue.
pub const CATALOGUE_VALUES_MAX: usize = 16;
/// The size limit of all named values of a catalogue together, in bytes. The values stay in memory.
pub const CATALOGUE_VALUE_BYTES_MAX: usize = 5 << 20;
/// The number of memtable entries that the executor samples in one step for the keyspace counts. A step takes a few
/// hundred microseconds.
pub const RECENT_KEYS_STEP: usize = 2048;
/// The most memtable keys that are compared with the catalogue, per keyspace and in total. Each takes a few
/// microseconds.
pub const RECENT_KEYSPACE_KEYS_MAX: usize = 4096;
pub const RECENT_KEYS_MAX: usize = 2 * RECENT_KEYSPACE_KEYS_MAX;

const _: () = assert!(BATCH_BYTES_WANTED <= BATCH_BYTES_SOFT);
// Each wound has half a kilobyte of field names and numbers; a byte of text may take six in JSON.
const _: () = assert!(WOUNDS_MAX * (512 + 6 * WOUND_TEXT_BYTES_MAX) < MIRRORED_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_MAX as u64 + (PAGE_BYTES as u64) < SEGMENT_BYTES / 4);

/// Memory limits of one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreLimits {
    /// Size of the active memtable at which a checkpoint is due. The frozen one may be as large again.
    pub memtable_bytes_max: usize,
    /// Size of the object cache, overhead included.
    pub cache_bytes_max: usize,
    /// Log bytes since the last checkpoint at which a checkpoint is due, even if the memtable is small.
    pub log_bytes_max: u64,
    /// Bytes of appended records not yet in a batch at which the store counts as overloaded.
    pub pending_bytes_max: usize,
}

impl Default for StoreLimits {
    fn default() -> StoreLimits {
        StoreLimits {
            memtable_bytes_max: 32 << 20,
            cache_bytes_max: 64 << 20,
            log_bytes_max: 4 * SEGMENT_BYTES,
            pending_bytes_max: 32 << 20,
        }
    }
}

/// Size limits of the runs of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RunLimits {
    /// The largest output run (*piece*) that a merge writes in one step, in bytes: a few seconds of work, during which
    /// other merges wait.
    pub piece_bytes: u64,
    /// The number of runs of similar size that triggers a merge.
    pub runs_merged: usize,
    /// The size of one block (*stretch*) of a run's summary, in bytes. A key search without fences reads one such
    /// block.
    pub stretch_bytes: usize,
}

impl RunLimits {
    /// The size below which compaction treats all runs as equally large, because merging them is very cheap.
    pub(crate) fn small_run_bytes(&self) -> u64 {
        (self.piece_bytes / 512).max(1)
    }
}

impl Default for RunLimits {
    fn default() -> RunLimits {
        RunLimits { piece_bytes: 512 << 20, runs_merged: 12, stretch_bytes: 8 << 10 }
    }
}

/// Size limits of one shard's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WalLimits {
    /// Size of a segment in bytes: a multiple of the page; a larger batch gets a segment of its own size.
    pub segment_bytes: u64,
    /// Size in bytes of the reserve, a segment preallocated for a full disk: a multiple of the page; 0 for none.
    pub reserve_bytes: u64,
}

impl Default for WalLimits {
    fn default() -> WalLimits {
        WalLimits { segment_bytes: SEGMENT_BYTES, reserve_bytes: RESERVE_BYTES }
    }
}

/// Limits of one shard's catalogue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CatalogueLimits {
    /// The space limit for all key names, in bytes. Each name counts as its length plus [`CATALOGUE_NAME_BYTES`].
    pub space_bytes: u64,
    /// A keyspace with at most this many keys is kept complete, whatever the size of the others.
    pub tiny_keys_max: u32,
    /// The most names in the sample of a larger keyspace. Half as many, the usual minimum, give a standard error of 3
    /// %.
    pub sample_max: u32,
    /// The most keys that one catalogue step reads from the sorted store.
    pub step_keys: usize,
    /// The most names that one catalogue step inserts. A step deletes at most four times as many.
    pub step_names: usize,
}

impl CatalogueLimits {
    /// The limits of a catalogue whose engine has this much memory. A step takes some ten milliseconds.
    pub fn with_cache(cache_bytes: u64) -> CatalogueLimits {
        CatalogueLimits {
            space_bytes: cache_bytes,
            tiny_keys_max: 4096,
            sample_max: 2048,
            step_keys: 16_384,
            step_names: 512,
        }
    }

    /// File size above which an engine is rebuilt. sled's files take up to five times their content.
    pub(crate) fn disk_bytes_max(&self) -> u64 {
        self.space_bytes.saturating_mul(8).saturating_add(256 << 20)
    }
}
