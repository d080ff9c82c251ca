//! Every bound of the storage, with its unit and its reason.

use core::time::Duration;

/// The unit of direct I/O: offset, length and address of every write are multiples of it.
pub const PAGE_BYTES: usize = 4096;
/// Longest routed key, in bytes: a key of 4 KiB, a keyspace name of 64 bytes, its length, and room.
pub const ROUTED_BYTES_MAX: usize = 4096 + 256;
/// Largest object, in bytes (all siblings together).
pub const OBJECT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// No batch goes on beyond this, in bytes; one record may carry it there. Part of the format of the log.
pub const BATCH_BYTES_SOFT: usize = 4 * 1024 * 1024;
/// A batch that is put together now takes no further record once it holds this much, in bytes: half a millisecond of copying
/// and checksums, during which the core does nothing else.
pub const BATCH_BYTES_WANTED: usize = 1024 * 1024;
/// Largest encoded batch, in bytes: the soft bound passed by one largest record.
pub const BATCH_BYTES_MAX: usize = BATCH_BYTES_SOFT + OBJECT_BYTES_MAX + ROUTED_BYTES_MAX + PAGE_BYTES;
/// Size of a log segment, in bytes, unless the limits say otherwise.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// Zeros written ahead in a new segment, in bytes: some sixty small batches then go into blocks that are written already, whose
/// sync is one to the disk alone and not to the file system's journal as well.
pub const AHEAD_BYTES: u64 = 256 * 1024;
/// Batches above this size, in bytes, have nothing written ahead of them: they would double the writes and save few syncs.
pub const AHEAD_BATCH_BYTES_MAX: u64 = AHEAD_BYTES / 8;
/// A first memtable has room for one key in so many bytes that it may grow to: objects of a kilobyte with all their overhead.
pub const TABLE_BYTES_EACH: usize = 1024;
/// Bytes of one segment of the object cache. Its table grows in some milliseconds, and it is freed in about ten.
pub const CACHE_SEGMENT_BYTES: usize = 128 << 20;
/// Segments of one object cache. Those of a larger cache exceed [`CACHE_SEGMENT_BYTES`].
pub const CACHE_SEGMENTS_MAX: usize = 256;
/// Bytes that a shrinking object cache evicts in one step, which takes about a millisecond.
pub const CACHE_TRIM_BYTES: usize = 2 << 20;
/// Keys that a first memtable has room for at most, however large it may grow: twelve megabytes, which are not touched yet.
pub const TABLE_KEYS_AHEAD_MAX: usize = 1 << 17;
/// Entries of a written checkpoint that move into the cache with each append, so that no turn pays for all of them.
pub const SETTLE_ENTRIES: usize = 8;
/// An object that may go one day and is no longer than this, in bytes, counts as a delete: a tombstone with the vector of some dozen writers.
pub const TOMBSTONE_BYTES_MAX: usize = 1024;
/// Cold reads in one request to the store thread.
pub const COLD_READS_MAX: usize = 1024;
/// Bytes of objects with which an answer leaves before all its reads are done: the shard passes them on meanwhile.
pub const COLD_BYTES_WANTED: usize = 1024 * 1024;
/// The most bytes that an executor reads for one get; the store thread reads more. Checking them takes some tenths of a millisecond.
pub const COLD_WINDOW_BYTES_MAX: u64 = 1024 * 1024 + 64 * 1024;
/// The most bytes of summary in one run that a merge or a backup writes, because these are held in memory.
pub const RUN_SUMMARY_BYTES_MAX: usize = 32 << 20;
/// The largest run of a backup, in bytes.
pub const BACKUP_RUN_BYTES_MAX: u64 = 1 << 30;
/// Bytes that a merge, a backup or a scrub reads ahead in each input.
pub const MERGE_AHEAD_BYTES: usize = 256 << 10;
/// Bytes that a scan reads ahead in each run.
pub const SCAN_AHEAD_BYTES: usize = 256 << 10;
/// Scans whose read-ahead buffers are kept for their next page.
pub const SCANS_REMEMBERED: usize = 8;
/// Memory for these buffers, in bytes.
pub const SCAN_BUFFERS_BYTES_MAX: usize = 8 << 20;
/// Keys that one page of a scan has from the sorted store: about a millisecond, in which reads wait.
pub const SCAN_ENTRIES_MAX: usize = 512;
/// Keys that could be read in the time that it takes to find the first one of a range, in each of a dozen runs.
pub const SCAN_RANGE_ENTRIES: usize = 32;
/// A scan for recent records passes 16 older entries in place of one entry of its page. That costs as much as listing so many keys.
pub const SCAN_OLD_ENTRIES_COST: usize = 4;
/// Bytes of keys and objects of such a page (one largest object may pass it): each object is a read of its own.
pub const SCAN_BYTES_MAX: usize = 128 * 1024;
/// Requests that may wait for the store thread, and answers that may wait for the shard.
pub const STORE_QUEUE_MAX: usize = 256;
/// Wait before what the disk refused is tried again, the first time; it doubles with each further one.
pub const DISK_RETRY_MIN: Duration = Duration::from_millis(100);
/// Longest such wait: service is to return soon after the disk does.
pub const DISK_RETRY_MAX: Duration = Duration::from_secs(2);
/// Room with which the log's reserve is filled again after there was none: it, and a segment beside it.
pub const REFILL_FREE_BYTES: u64 = SEGMENT_BYTES + RESERVE_BYTES;
/// With less room than this, in bytes, on a full disk, the reserve of the log gives some: for the small files of a checkpoint.
pub const RELIEF_FREE_BYTES: u64 = 4 << 20;
/// This part of the reserve is never lent: room for some hundred batches of deletes.
pub const RESERVE_KEPT_PART: u64 = 16;
/// Room, in bytes, that a checkpoint on a full disk needs beside its own size: for summary, index and manifest.
pub const CHECKPOINT_ROOM_BYTES: u64 = 1 << 20;
/// A write or sync that has not come back after this time stalls its shard: many times what a busy disk takes.
pub const DISK_STALLED_AFTER: Duration = Duration::from_secs(1);
/// Wait before a checkpoint that failed is written again, the first time; it doubles with each further one.
pub const CHECKPOINT_AGAIN_MIN: Duration = Duration::from_millis(200);
/// Longest such wait: it is to get through soon after the disk does.
pub const CHECKPOINT_AGAIN_MAX: Duration = Duration::from_secs(2);
/// Wounds that a shard tells apart; past it neighbours become one, so that their file stays small.
pub const WOUNDS_MAX: usize = 1024;
/// Bytes of what a wound says in words; what is longer is cut.
pub const WOUND_TEXT_BYTES_MAX: usize = 512;
/// Largest file that is kept twice, in bytes: all wounds with all that they say.
pub const MIRRORED_BYTES_MAX: usize = 4 << 20;
/// Pages of one log segment that the disk is asked for though it does not give them back: each may take it seconds. Past it the
/// rest of the segment is given up.
pub const READ_ERRORS_MAX: usize = 64;
/// Lost records that are told apart in one recovery; past it only their number is kept.
pub const LOST_RECORDS_MAX: usize = 1 << 16;
/// Record numbers that are left out where nobody knows how many records are gone: more than any log can hold.
pub const LSN_GAP: u64 = 1 << 32;
/// Names tried for a file that is set aside several times in one second.
pub const SET_ASIDE_NAMES_MAX: u32 = 100;
/// Size of the log's reserve, in bytes, unless the limits say otherwise: room for some ten thousand deletes on a full disk.
pub const RESERVE_BYTES: u64 = 16 * 1024 * 1024;
/// A full backup and the increments on it; a reader has a block of each in memory.
pub const BACKUP_CHAIN_MAX: usize = 128;
/// Longest manifest of a backup, in bytes: 2^16 vnodes with some runs each, and then some.
pub const BACKUP_MANIFEST_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Damaged keys or files that a report names; all are counted.
pub const BACKUP_LOSSES_MAX: usize = 1000;
/// Longest segment that a scrub reads into memory, in bytes: what is longer was not written by us.
pub const SCRUB_SEGMENT_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;
/// Files of a data directory that are looked at in one go; a shard has a few hundred.
pub const DIRECTORY_FILES_MAX: usize = 100_000;
/// Keys in a file of cluster keys: one for each change that old files and backups have outlived. Each is tried on files that the ones
/// before it do not open.
pub const CLUSTER_KEYS_MAX: usize = 16;
/// Longest file of cluster keys, in bytes: what is longer is another file.
pub const KEY_FILE_BYTES_MAX: u64 = 64 * 1024;
/// Memory that a name takes in sled beside its key, in bytes, as measured. sled's cache counts a fifth of that, so it is the number of
/// names that bounds the memory.
pub const CATALOGUE_NAME_BYTES: u64 = 512;
/// A keyspace is small beside so many times its keys in other keyspaces. A scan for a larger one reads at most nine times its size.
pub const CATALOGUE_SMALL_BESIDE: i64 = 4;
/// A sample that has shrunk to this part of its limit is taken again: with 128 names it errs by a tenth.
pub const CATALOGUE_THIN_SAMPLE_PART: u32 = 16;
/// Stale ranges that a catalogue tells apart; beyond that, neighbours are joined. Its header lists them.
pub const CATALOGUE_STALE_RANGES_MAX: usize = 256;
/// Ranges that one change of the store makes stale. A fill brings keys of a few virtual nodes at a time.
pub const CATALOGUE_CHANGE_RANGES_MAX: usize = 32;
/// Longest pause of a catalogue after a failure or a scan, in steps: a minute.
pub const CATALOGUE_REST_STEPS_MAX: u32 = 600;
/// Steps after which a seal that was removed is replaced: a second. A crash without a seal costs a new catalogue.
pub const CATALOGUE_UNSEALED_STEPS_MAX: u32 = 10;
/// Named values in a catalogue.
pub const CATALOGUE_VALUES_MAX: usize = 16;
/// Bytes of all named values together. They stay in memory.
pub const CATALOGUE_VALUE_BYTES_MAX: usize = 5 << 20;
/// Entries of the memtable that the executor visits at once for the counts of keyspaces: some hundred microseconds.
pub const RECENT_KEYS_STEP: usize = 2048;
/// Keys of the memtable that are compared with the catalogue, of one keyspace and of all. Each takes some microseconds.
pub const RECENT_KEYSPACE_KEYS_MAX: usize = 4096;
pub const RECENT_KEYS_MAX: usize = 2 * RECENT_KEYSPACE_KEYS_MAX;

const _: () = assert!(BATCH_BYTES_WANTED <= BATCH_BYTES_SOFT);
// Half a kilobyte of names and numbers for each; a byte of text may take six in JSON.
const _: () = assert!(WOUNDS_MAX * (512 + 6 * WOUND_TEXT_BYTES_MAX) < MIRRORED_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_MAX as u64 + (PAGE_BYTES as u64) < SEGMENT_BYTES / 4);

/// The bounds of one shard's memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreLimits {
    /// The active memtable; when it is full a checkpoint is due. The frozen one may be as large again.
    pub memtable_bytes_max: usize,
    /// The object cache, overhead included.
    pub cache_bytes_max: usize,
    /// Log since the last checkpoint; past it a checkpoint is due even if the memtable is small.
    pub log_bytes_max: u64,
    /// Appended records that no batch has taken yet; past it the store is overloaded.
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

/// The sizes of the runs of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RunLimits {
    /// The largest piece that a merge writes, in bytes: some seconds of work, for which other merges wait.
    pub piece_bytes: u64,
    /// So many runs of similar size are merged.
    pub runs_merged: usize,
    /// Bytes of entries in one stretch of a summary, which is what a search without fences reads.
    pub stretch_bytes: usize,
}

impl RunLimits {
    /// Runs with fewer bytes than this all count as equal: merging them costs next to nothing.
    pub(crate) fn small_run_bytes(&self) -> u64 {
        (self.piece_bytes / 512).max(1)
    }
}

impl Default for RunLimits {
    fn default() -> RunLimits {
        RunLimits { piece_bytes: 512 << 20, runs_merged: 12, stretch_bytes: 8 << 10 }
    }
}

/// The bounds of one shard's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WalLimits {
    /// Size of a segment in bytes: a multiple of the page; a larger batch gets a segment of its own size.
    pub segment_bytes: u64,
    /// Size in bytes of the reserve, a segment set aside for a full disk: a multiple of the page; 0 for none.
    pub reserve_bytes: u64,
}

impl Default for WalLimits {
    fn default() -> WalLimits {
        WalLimits { segment_bytes: SEGMENT_BYTES, reserve_bytes: RESERVE_BYTES }
    }
}

/// The bounds of one shard's catalogue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CatalogueLimits {
    /// All names together, in bytes: each counts with its key and [`CATALOGUE_NAME_BYTES`].
    pub space_bytes: u64,
    /// A keyspace with at most so many keys is complete, whatever the others hold.
    pub tiny_keys_max: u32,
    /// Names in the sample of a larger keyspace. Half of them, the usual least, count with a standard error of 3 %.
    pub sample_max: u32,
    /// Keys of the store that one step reads.
    pub step_keys: usize,
    /// Names that one step enters. It deletes at most four times as many.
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

    /// An engine with larger files is replaced. sled takes up to five times its content.
    pub(crate) fn disk_bytes_max(&self) -> u64 {
        self.space_bytes.saturating_mul(8).saturating_add(256 << 20)
    }
}
