//! All limits of the storage, each with its unit and its reason.

use core::time::Duration;

/// The unit of direct I/O: offset, length and address of every write are multiples of it.
pub const PAGE_BYTES: usize = 4096;
/// The maximum length of a routed key (a key prefixed with its keyspace), in bytes: 4 KiB for the key, 64 bytes for the
/// keyspace name, its length field, and some slack.
pub const ROUTED_BYTES_MAX: usize = 4096 + 256;
/// Largest object, in bytes (all siblings together).
pub const OBJECT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The soft size limit of a log batch, in bytes: only the batch's last record can extend beyond it. This value is part
/// of the log format.
pub const BATCH_BYTES_SOFT: usize = 4 * 1024 * 1024;
/// Target size of a batch, in bytes: no record is added once it is reached. Copying and checksumming this much blocks
/// the core for half a millisecond.
pub const BATCH_BYTES_WANTED: usize = 1024 * 1024;
/// Largest encoded batch, in bytes: the soft limit plus one record of the largest size.
pub const BATCH_BYTES_MAX: usize = BATCH_BYTES_SOFT + OBJECT_BYTES_MAX + ROUTED_BYTES_MAX + PAGE_BYTES;
/// Default size of a log segment, in bytes.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// The number of zero bytes that the log writes ahead of its end in a new segment file. The next sixty or so small
/// batches then overwrite disk blocks that are already allocated. Syncing those batches is cheaper, because the file
/// system need not commit its journal.
pub const AHEAD_BYTES: u64 = 256 * 1024;
/// The size limit, in bytes, for log batches that are followed by zero padding. The padding allocates disk blocks in
/// advance, which makes later syncs cheaper. After larger batches, it would double the bytes written and benefit few
/// syncs.
pub const AHEAD_BATCH_BYTES_MAX: u64 = AHEAD_BYTES / 8;
/// The assumed size of one memtable entry in bytes, including overhead. Dividing the memtable's size limit by this
/// gives the number of keys for which the first memtable is preallocated.
pub const TABLE_BYTES_EACH: usize = 1024;
/// The target size of one segment of the object cache, in bytes. At this size, growing its hash table takes a few
/// milliseconds, and freeing it about ten.
pub const CACHE_SEGMENT_BYTES: usize = 128 << 20;
/// The most segments of one object cache. In a cache that would need more, segments exceed [`CACHE_SEGMENT_BYTES`].
pub const CACHE_SEGMENTS_MAX: usize = 256;
/// Bytes that a shrinking object cache evicts in one step, which takes about a millisecond.
pub const CACHE_TRIM_BYTES: usize = 2 << 20;
/// The maximum number of keys for which the first memtable is preallocated, regardless of its size limit. This many
/// keys take twelve megabytes, which are not touched until they are used.
pub const TABLE_KEYS_AHEAD_MAX: usize = 1 << 17;
/// The number of entries that each appended record moves from an already checkpointed memtable into the object cache.
/// Moving a few at a time avoids one long pause of the shard's event loop.
pub const SETTLE_ENTRIES: usize = 8;
/// The maximum size, in bytes, of an object that is treated as a tombstone. An object counts as one if it has a purge
/// time and is no larger than this. The size is enough for a tombstone with a version vector of a few dozen writers.
pub const TOMBSTONE_BYTES_MAX: usize = 1024;
/// The most reads of uncached keys in one request to the store thread.
pub const COLD_READS_MAX: usize = 1024;
/// The size of the objects in one answer of the store thread, in bytes, at which that answer is sent even if requested
/// reads remain. The shard can then forward the first objects while the others are being read.
pub const COLD_BYTES_WANTED: usize = 1024 * 1024;
/// The largest disk read, in bytes, that a shard's own thread (executor) performs for a get. Larger reads are passed to
/// the store thread. Verifying the checksums of this many bytes takes a few tenths of a millisecond.
pub const COLD_WINDOW_BYTES_MAX: u64 = 1024 * 1024 + 64 * 1024;
/// The maximum size, in bytes, of the summary (key index) of a run file that a merge or a backup writes. It is limited
/// because the summary is held in memory.
pub const RUN_SUMMARY_BYTES_MAX: usize = 32 << 20;
/// The largest run of a backup, in bytes.
pub const BACKUP_RUN_BYTES_MAX: u64 = 1 << 30;
/// The read-ahead size for each input file of a merge, a backup or a scrub, in bytes.
pub const MERGE_AHEAD_BYTES: usize = 256 << 10;
/// Bytes that a scan reads ahead in each run.
pub const SCAN_AHEAD_BYTES: usize = 256 << 10;
/// The size, in bytes, of the first read that a scan makes in the summary (key index) of a run file. It covers roughly
/// the entries needed for one page of scan results.
pub const SCAN_FIRST_SUMMARY_BYTES: usize = 32 << 10;
/// The number of scans whose read-ahead buffers are kept for their next page.
pub const SCANS_REMEMBERED: usize = 8;
/// The memory limit for the read-ahead buffers kept between scan pages, in bytes.
pub const SCAN_BUFFERS_BYTES_MAX: usize = 8 << 20;
/// The maximum number of keys that a scan reads from the sorted store for one page of results. Reading that many delays
/// other reads by about a millisecond.
pub const SCAN_ENTRIES_MAX: usize = 512;
/// The cost of starting a new token range in a scan, counted as a number of keys against the page's limit. Seeking to
/// the start of a range in a dozen runs (sorted files) takes about as long as reading this many keys.
pub const SCAN_RANGE_ENTRIES: usize = 32;
/// The cost of skipping 16 entries that are too old for a scan of recent writes, in keys: skipping them takes as long
/// as listing this many keys. The cost is given per 16 entries because a scan counts 16 skipped entries as one towards
/// its page limit.
pub const SCAN_OLD_ENTRIES_COST: usize = 4;
/// The maximum size of the keys and objects in one scan page, in bytes; only the last object can exceed it. It is
/// limited because each object needs a separate read.
pub const SCAN_BYTES_MAX: usize = 128 * 1024;
/// Capacity of the store thread's request queue, and of its answer queue.
pub const STORE_QUEUE_MAX: usize = 256;
/// Initial delay before a failed disk operation is retried; it doubles with each further failure.
pub const DISK_RETRY_MIN: Duration = Duration::from_millis(100);
/// Longest retry delay: service should resume soon after the disk recovers.
pub const DISK_RETRY_MAX: Duration = Duration::from_secs(2);
/// The free disk space, in bytes, that is required before the log refills its reserve (space preallocated for a full
/// disk). It is the size of the reserve plus one log segment.
pub const REFILL_FREE_BYTES: u64 = SEGMENT_BYTES + RESERVE_BYTES;
/// The free disk space, in bytes, below which a full disk makes the log release part of its preallocated reserve. A
/// checkpoint needs the released space to write its small files.
pub const RELIEF_FREE_BYTES: u64 = 4 << 20;
/// The log's reserved disk space never shrinks below its full size divided by this number. The remainder is enough for
/// a few hundred batches of deletes.
pub const RESERVE_KEPT_PART: u64 = 16;
/// Bytes that a checkpoint on a full disk needs in addition to its own size: for summary, index and manifest.
pub const CHECKPOINT_ROOM_BYTES: u64 = 1 << 20;
/// A shard counts as stalled if a read, write or sync has not completed after this time, which is many times the
/// latency of a busy disk.
pub const DISK_STALLED_AFTER: Duration = Duration::from_secs(1);
/// Initial delay before a failed checkpoint is retried; it doubles with each further failure.
pub const CHECKPOINT_AGAIN_MIN: Duration = Duration::from_millis(200);
/// Longest delay before a failed checkpoint is retried: it should succeed soon after the disk recovers.
pub const CHECKPOINT_AGAIN_MAX: Duration = Duration::from_secs(2);
/// The maximum number of wounds (ranges with lost data) recorded per shard. Beyond that, neighbouring wounds are merged
/// to keep their file small.
pub const WOUNDS_MAX: usize = 1024;
/// The maximum length of the description of a wound (a range with lost data), in bytes. Longer descriptions are
/// truncated.
pub const WOUND_TEXT_BYTES_MAX: usize = 512;
/// The maximum size of a mirrored (twice-stored) metadata file, in bytes. It is enough for all of a shard's wounds
/// (lost ranges) with their descriptions.
pub const MIRRORED_BYTES_MAX: usize = 4 << 20;
/// The most failed page reads in one log segment; each may take seconds. Beyond that, the rest of the segment counts as
/// unreadable.
pub const READ_ERRORS_MAX: usize = 64;
/// The maximum number of lost log records whose keys one recovery remembers. For further lost records, it keeps only
/// the LSNs.
pub const LOST_RECORDS_MAX: usize = 1 << 16;
/// The number of LSNs to skip when an unknown number of records has been lost. It is more than any log can hold.
pub const LSN_GAP: u64 = 1 << 32;
/// The most file names to try when the same damaged file is set aside several times in one second.
pub const SET_ASIDE_NAMES_MAX: u32 = 100;
/// The default size of the log's reserved disk space, in bytes: enough for roughly ten thousand deletes on a full disk.
pub const RESERVE_BYTES: u64 = 16 * 1024 * 1024;
/// Longest chain of a full backup and its incremental backups; a reader keeps a block of each in memory.
pub const BACKUP_CHAIN_MAX: usize = 128;
/// The largest run of a backup in object storage, in bytes. An interrupted backup loses at most this much for each shard.
pub const BUCKET_RUN_BYTES_MAX: u64 = 256 << 20;
/// The part size of multipart uploads, in bytes, which is the minimum that S3 accepts. Each shard keeps two parts in
/// memory.
pub const BUCKET_PART_BYTES: usize = 5 << 20;
/// The total read-ahead, in bytes, across all run files when a backup chain is restored from object storage, where each
/// read is a separate request.
pub const BUCKET_AHEAD_BYTES: usize = 64 << 20;
/// The number of threads that read backup manifests in parallel for a listing.
pub const BACKUP_READERS: usize = 8;
/// The maximum number of bytes of earlier backups that are verified before an incremental backup builds on them. If
/// those backups are larger, only a sample of their files is verified, a different one each time.
pub const BACKUP_SAMPLE_BYTES: u64 = 512 << 20;
/// The maximum size of a backup's manifest, in bytes. It is enough for 2^16 virtual nodes with several run files each,
/// plus a margin.
pub const BACKUP_MANIFEST_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The most damaged keys or files that a report lists; all are counted.
pub const BACKUP_LOSSES_MAX: usize = 1000;
/// Longest segment that a scrub reads into memory, in bytes; rondo never writes a longer one.
pub const SCRUB_SEGMENT_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;
/// The most files that one walk of a data directory visits; a shard has a few hundred.
pub const DIRECTORY_FILES_MAX: usize = 100_000;
/// The maximum number of keys in a cluster key file. After a key rotation, the old key must stay in the file as long as
/// any data file or backup is still encrypted under it. The keys are tried in order on each encrypted file.
pub const CLUSTER_KEYS_MAX: usize = 16;
/// Longest cluster key file, in bytes; a longer file cannot be a key file.
pub const KEY_FILE_BYTES_MAX: u64 = 64 * 1024;
/// The measured memory overhead, in bytes, of one key name in the catalogue (the index of key names) with the sled
/// engine. It comes on top of the key's own length. sled counts only a fifth of this overhead towards its cache limit,
/// so the catalogue bounds its memory by limiting the number of names.
pub const CATALOGUE_NAME_BYTES: u64 = 512;
/// The ratio that defines a small keyspace: all other keyspaces together must have at least this many times as many
/// keys. The catalogue (the index of key names) holds all names of a small keyspace. The keys of any other keyspace are
/// listed by scanning the whole store, which reads at most nine times that keyspace's size.
pub const CATALOGUE_SMALL_BESIDE: i64 = 4;
/// Sets the minimum size of the sample of key names that the catalogue keeps for a large keyspace. The minimum is the
/// maximum sample size divided by this number, which gives 128 names. A sample of that size estimates the key count
/// with an error of 10%. If the sample shrinks further, the keyspace is sampled again.
pub const CATALOGUE_THIN_SAMPLE_PART: u32 = 16;
/// The maximum number of token ranges that the catalogue (the index of key names) records as out of date in its header.
/// Beyond that, neighbouring ranges are merged.
pub const CATALOGUE_STALE_RANGES_MAX: usize = 256;
/// The maximum number of token ranges that one change of the store marks as out of date in the catalogue (the index of
/// key names). A small number is enough, because a bulk import adds the keys of only a few virtual nodes at a time.
pub const CATALOGUE_CHANGE_RANGES_MAX: usize = 32;
/// The longest time for which the catalogue (the index of key names) pauses its background work after a failure or a
/// scan of the store. The unit is one background step of the catalogue; this many steps take about a minute.
pub const CATALOGUE_REST_STEPS_MAX: u32 = 600;
/// How long the catalogue (the index of key names) waits before it restores its *seal*, the on-disk marker that says it
/// is up to date. The delay exists because a bulk import would remove the seal again and again. The unit is one
/// background step of the catalogue; this many steps take about a second. A crash while the seal is missing causes a
/// rebuild of the catalogue.
pub const CATALOGUE_UNSEALED_STEPS_MAX: u32 = 10;
/// The maximum number of small named values that a shard can save in its catalogue database.
pub const CATALOGUE_VALUES_MAX: usize = 16;
/// The size limit of all named values of a catalogue together, in bytes. The values stay in memory.
pub const CATALOGUE_VALUE_BYTES_MAX: usize = 5 << 20;
/// The number of memtable entries that a shard samples at a time, to include recent writes in the key count of each
/// keyspace. Sampling this many takes a few hundred microseconds.
pub const RECENT_KEYS_STEP: usize = 2048;
/// The maximum number of keys per keyspace in the sample of a memtable. The sampled keys are looked up in the catalogue
/// (the index of key names), so that key counts include recent writes. Each lookup takes a few microseconds.
/// `RECENT_KEYS_MAX` limits the total over all keyspaces.
pub const RECENT_KEYSPACE_KEYS_MAX: usize = 4096;
pub const RECENT_KEYS_MAX: usize = 2 * RECENT_KEYSPACE_KEYS_MAX;

const _: () = assert!(BATCH_BYTES_WANTED <= BATCH_BYTES_SOFT);
// The wounds file must fit the size limit: each wound (lost range) takes half a kilobyte for field names and numbers,
// and each byte of its text up to six bytes in JSON.
const _: () = assert!(WOUNDS_MAX * (512 + 6 * WOUND_TEXT_BYTES_MAX) < MIRRORED_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_MAX as u64 + (PAGE_BYTES as u64) < SEGMENT_BYTES / 4);

/// Memory limits of one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreLimits {
    /// The size of the active memtable at which a checkpoint is due, in bytes. The frozen memtable can use the same
    /// amount in addition.
    pub memtable_bytes_max: usize,
    /// Size of the object cache, overhead included.
    pub cache_bytes_max: usize,
    /// Log bytes since the last checkpoint at which a checkpoint is due, even if the memtable is small.
    pub log_bytes_max: u64,
    /// The store counts as overloaded once this many bytes of appended records are waiting to be put into a log batch.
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
    /// The maximum size of one output file (*piece*) of a compaction, in bytes. Writing a file of this size takes a few
    /// seconds, during which other merges wait.
    pub piece_bytes: u64,
    /// The number of runs of similar size that triggers a merge.
    pub runs_merged: usize,
    /// The size, in bytes, of one block of the summary (full key index) of a run file. Such a block is called a
    /// *stretch*. If a run has no sparse index, a key lookup in it reads one block.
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
    /// The size of a log segment, in bytes; must be a multiple of the page size. A larger batch gets a segment sized to
    /// fit it.
    pub segment_bytes: u64,
    /// The size of the reserve, a log segment preallocated for use on a full disk, in bytes. Must be a multiple of the
    /// page size; 0 means no reserve.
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
    /// A keyspace with at most this many keys has all its key names in the catalogue, regardless of the size of the
    /// other keyspaces.
    pub tiny_keys_max: u32,
    /// The maximum number of key names in the sample of a large keyspace. A sample usually has at least half as many,
    /// which gives a standard error of 3%.
    pub sample_max: u32,
    /// The maximum number of keys that the catalogue (the index of key names) reads from the sorted store in one step
    /// of its background work.
    pub step_keys: usize,
    /// The maximum number of key names that the catalogue inserts in one step of its background work. A step deletes at
    /// most four times as many.
    pub step_names: usize,
}

impl CatalogueLimits {
    /// Returns the limits for a catalogue whose engine has `cache_bytes` of memory. With them, a background step takes
    /// on the order of ten milliseconds.
    pub fn with_cache(cache_bytes: u64) -> CatalogueLimits {
        CatalogueLimits {
            space_bytes: cache_bytes,
            tiny_keys_max: 4096,
            sample_max: 2048,
            step_keys: 16_384,
            step_names: 512,
        }
    }

    /// The disk usage, in bytes, above which the catalogue's engine is rebuilt. sled's files take up to five times the
    /// size of their content.
    pub(crate) fn disk_bytes_max(&self) -> u64 {
        self.space_bytes.saturating_mul(8).saturating_add(256 << 20)
    }
}
