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
/// The target size of a write-ahead log batch, in bytes. Once a batch reaches it, no more records are added. Copying
/// and checksumming this much blocks the CPU core for half a millisecond.
pub const BATCH_BYTES_WANTED: usize = 1024 * 1024;
/// Largest encoded batch, in bytes: the soft limit plus one record of the largest size.
pub const BATCH_BYTES_MAX: usize = BATCH_BYTES_SOFT + OBJECT_BYTES_MAX + ROUTED_BYTES_MAX + PAGE_BYTES;
/// Default size of a log segment, in bytes.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// The largest size of the first log segment after a start, in bytes. It holds a thousand small batches, so a shard that
/// is nearly idle needs no other.
pub const FIRST_SEGMENT_BYTES: u64 = 4 * 1024 * 1024;
/// The file for the next log segment is prepared when `1 / SPARE_WANTED_PART` of the open one is left: four batches of
/// the usual maximum size. Until then a checkpoint may still provide an old segment, whose syncs are cheaper.
pub const SPARE_WANTED_PART: u64 = 16;
/// The number of zero bytes written past the end of the log in a new segment file, to allocate disk blocks in advance.
/// The next sixty or so small batches overwrite those blocks. Syncing them is then cheaper, because the file system
/// need not commit its journal.
pub const AHEAD_BYTES: u64 = 256 * 1024;
/// Only log batches up to this size, in bytes, are followed by zero padding. The padding allocates disk blocks in
/// advance, which makes later syncs cheaper. With larger batches, it would double the bytes written and speed up only a
/// few syncs.
pub const AHEAD_BATCH_BYTES_MAX: u64 = AHEAD_BYTES / 8;
/// The usual size of an entry in the cache or in a batch of the log, in bytes.
pub const TABLE_BYTES_EACH: usize = 1024;
/// The memory that a memtable charges for a short key with a tiny value, in bytes.
const TABLE_BYTES_EACH_MIN: usize = 360;
/// The target size of one segment of the object cache, in bytes. Growing its hash table visits all its entries, which
/// takes up to a millisecond. Half of this size must hold two values of the largest size.
pub const CACHE_SEGMENT_BYTES: usize = 8 << 20;
/// The maximum number of segments into which an object cache is split. In a very large cache, each segment is therefore
/// larger than [`CACHE_SEGMENT_BYTES`].
pub const CACHE_SEGMENTS_MAX: usize = 1024;
/// Bytes that a shrinking object cache evicts in one step, which takes about a millisecond.
pub const CACHE_TRIM_BYTES: usize = 2 << 20;
/// The maximum number of entries preallocated for a memtable, however large its size limit is. Their memory is not
/// touched until they are used.
const TABLE_KEYS_AHEAD_MAX: usize = 3 << 17;
/// The number of entries moved from the last checkpointed memtable into the object cache on each write. Moving a few at
/// a time avoids one long pause of the shard's event loop.
pub const SETTLE_ENTRIES: usize = 8;
/// The number of entries of an outdated memtable that are freed in one step, which takes less than a millisecond.
pub const RETIRED_ENTRIES: usize = 2048;
/// The maximum number of cache misses that a shard sends to its background store thread in one batch.
pub const COLD_READS_MAX: usize = 1024;
/// The store thread sends a batch of read results as soon as it holds this many bytes of objects. The shard can then
/// forward the first objects while the rest are being read.
pub const COLD_BYTES_WANTED: usize = 1024 * 1024;
/// The largest disk read, in bytes, that a shard's event loop performs itself for a get. Larger reads go to the
/// background store thread. Verifying the checksums of this many bytes takes a few tenths of a millisecond.
pub const COLD_WINDOW_BYTES_MAX: u64 = 1024 * 1024 + 64 * 1024;
/// How often a get starts again because a checkpoint has overtaken it. On a disk that is slower than checkpoints follow
/// each other, the store thread then answers it.
pub const COLD_RESTARTS_MAX: u8 = 2;
/// The maximum size, in bytes, of the summary of a run file that a merge or a backup writes. It is limited because the
/// summary is held in memory.
pub const RUN_SUMMARY_BYTES_MAX: usize = 32 << 20;
/// The memory for the summaries of all unfinished pieces of a shard's fills, in bytes. The largest piece ends there.
pub const FILL_SUMMARY_BYTES_MAX: usize = 2 * RUN_SUMMARY_BYTES_MAX;
/// The most keys of one piece that are listed as hidden by other records. Fetching more costs as much as a comparison.
pub const HIDDEN_KEYS_MAX: usize = 16_384;
/// The maximum size of one run in a backup, in bytes.
pub const BACKUP_RUN_BYTES_MAX: u64 = 1 << 30;
/// The read-ahead size for each input file of a merge, a backup or a scrub, in bytes.
pub const MERGE_AHEAD_BYTES: usize = 256 << 10;
/// The size of one read or write of rate-limited work, in bytes. A get that queues behind it waits about a quarter of a
/// millisecond.
pub const PIECE_BYTES: usize = 128 << 10;
/// The size of one write of work that has no rate limit, in bytes. It is large enough for the bandwidth of a device.
pub const PIECE_BYTES_BEHIND: usize = 1 << 20;
/// The longest time for which a compaction backlog delays one MiB of log. Writers keep at least 7 MB a second and shard.
pub const WRITE_DELAY_PER_MIB_MAX: Duration = Duration::from_millis(150);
/// The typical size of an entry in a run's key index, in bytes.
pub const INDEX_ENTRY_BYTES: u64 = 72;
/// Replaced files are freed this many bytes at a time. On a mount with `discard`, each step sends the device one trim.
pub const FREE_STEP_BYTES: u64 = 16 << 20;
/// Runs are preallocated, and replaced ones are freed in steps, only while this many bytes stay free. Both use space
/// for longer than necessary. It is four times the free space below which puts are refused by default.
pub const AMPLE_FREE_BYTES: u64 = 1 << 30;
/// On a small disk, the limit for puts is at most the disk's size divided by this number.
pub const PUTS_LIMIT_PART: u64 = 8;
/// Work that grows the data leaves at least the disk's size divided by this number to puts, above their limit.
pub const HEADROOM_PART: u64 = 32;
/// Caps that part, in bytes, so that a large disk can be used almost entirely.
pub const HEADROOM_BYTES_MAX: u64 = 2 << 30;
/// A merge that decompresses records checks the free space each time that it has written so many bytes.
pub const GROWTH_CHECK_BYTES: u64 = 1 << 20;
/// The lowest spare rate of a device, in bytes a second. At this rate a backup reads a terabyte in nine hours.
pub const SPARE_RATE_MIN: u64 = 32_000_000;
/// The spare rate with which an idle device starts to serve requests, in bytes a second. Six slow windows reduce it to
/// the minimum.
pub const SPARE_RATE_START: u64 = 256_000_000;
/// The interval at which the spare rate is adapted. It has enough requests for a P99 from 1,000 a second on.
pub const DEVICE_WINDOW: Duration = Duration::from_millis(100);
/// Background work has no limit on a device or a core that has served no request for this long.
pub const UNLIMITED_AFTER: Duration = Duration::from_secs(1);
/// The mean wait for a shard above which its CPU budget falls. A request waits a few times, within 10 ms.
pub const CORE_WAIT_TARGET: Duration = Duration::from_millis(1);
/// The least CPU budget, as a part of the CPU that the shard can get. With a whole core, a fill then moves about 10 MB a
/// second.
pub const CPU_FLOOR: f64 = 0.05;
/// The same while repair restores lost copies.
pub const CPU_FLOOR_RESTORING: f64 = 0.15;
/// Each worker gets the floor divided by this number, whatever the others take.
pub const CPU_FLOOR_WORKERS: f64 = 4.0;
/// The CPU time of one step of all pulls and peers that a shard serves at once. Repair counts as a worker with such pieces.
pub const REPAIR_ROUND_TIME: Duration = Duration::from_millis(3);
/// The highest CPU budget that a job finds when it begins, as a part of the CPU that the shard can get.
pub const CPU_SHARE_START: f64 = 0.2;
/// The largest changes of the CPU budget in one [`DEVICE_WINDOW`]. From the start it reaches a core within a second.
pub const CPU_SHARE_RISE_MAX: f64 = 1.25;
pub const CPU_SHARE_FALL_MAX: f64 = 0.5;
/// The part of an unused CPU budget that remains after each window. A job that waits for a disk keeps most of it.
pub const CPU_SHARE_KEPT: f64 = 0.9;
/// How long a shard reports that requests have held its background work back.
pub const HELD_BACK_FOR: Duration = Duration::from_secs(3);
/// How much unused time a rate limiter credits. It covers the time of a piece of work, and a late wake-up.
pub const DEVICE_BURST: Duration = Duration::from_millis(10);
/// The longest pause after a piece of background work. It also bounds how long a job takes to notice a cancellation.
pub const DEVICE_PAUSE_MAX: Duration = Duration::from_secs(1);
/// A cold read or log sync counts as slow if it takes this much longer than the quickest of its kind. It is a fifth of
/// the latency objective.
pub const SLOW_OPERATION_MARGIN: Duration = Duration::from_millis(2);
/// The number of operations after which the quickest latency starts to expire, so that a device that has become slower
/// for good is judged by its new latency.
pub const QUICKEST_OPERATIONS: u32 = 4096;
/// Bytes that a scan reads ahead in each run.
pub const SCAN_AHEAD_BYTES: usize = 256 << 10;
/// The number of bytes that a scan first reads from the key index of a run. This is roughly enough for one page of scan
/// results.
pub const SCAN_FIRST_SUMMARY_BYTES: usize = 32 << 10;
/// The number of bytes that a scan first reads from the records of a run, if its token range has that many. It takes
/// hardly longer than one page, and usually covers a virtual node in a run that a checkpoint wrote.
pub const SCAN_FIRST_RECORD_BYTES: usize = 32 << 10;
/// The number of paginated scans whose read-ahead buffers are kept from one page to the next.
pub const SCANS_REMEMBERED: usize = 8;
/// The memory limit for the read-ahead buffers kept between scan pages, in bytes.
pub const SCAN_BUFFERS_BYTES_MAX: usize = 8 << 20;
/// The least read-ahead of a scan in one run, in bytes. It holds two blocks of a key index.
pub const SCAN_AHEAD_BYTES_MIN: usize = 16 << 10;
/// The number of memtable entries after which a page of a scan ends. The executor visits them in about 0.3 ms.
pub const SCAN_MEMTABLE_ENTRIES_MAX: usize = 8192;
/// The number of memtable entries after which a page of a fill ends. The executor sorts them for each page.
pub const EXPORT_MEMTABLE_ENTRIES_MAX: usize = 1024;
/// The number of key names that a scan reads in the time of one search for a single key. A scan of keyspaces with a
/// smaller share of the keys takes their names from the catalogue, and searches for each.
pub const SEARCH_COST_NAMES: usize = 64;
/// The most keys that one page of a scan searches for singly. Each may take a device read.
pub const SCAN_SEARCHES_MAX: usize = 32;
/// The same for one page of a fill.
pub const EXPORT_SEARCHES_MAX: usize = 128;
/// The maximum number of keys that a scan reads from the sorted store for one page of results. Reading that many delays
/// other reads by about a millisecond.
pub const SCAN_ENTRIES_MAX: usize = 512;
/// The cost of each token range in a scan, expressed in keys and charged against the page's key limit. Seeking to the
/// start of a range in a dozen runs takes about as long as reading this many keys.
pub const SCAN_RANGE_ENTRIES: usize = 32;
/// The old entries that a scan of recent writes skips in the time in which it lists one key. They count as one towards
/// its page limit, so that a page of old entries delays other reads no longer than any other page.
pub const SCAN_OLD_ENTRIES_A_KEY: usize = 4;
/// The size limit of the keys and objects in one page of scan results, in bytes. The last object may take the page over
/// the limit. The limit exists because each object needs a separate disk read.
pub const SCAN_BYTES_MAX: usize = 128 * 1024;
/// The nice value of the store thread, of checkpoints and of compaction. When such a thread competes with an executor for
/// a core, it gets a quarter of the CPU time. That also bounds the steps without a rate limit, such as sorting a memtable.
pub const BACKGROUND_NICE: i32 = 5;
/// Capacity of the store thread's request queue, and of its answer queue.
pub const STORE_QUEUE_MAX: usize = 256;
/// Initial delay before a failed disk operation is retried; it doubles with each further failure.
pub const DISK_RETRY_MIN: Duration = Duration::from_millis(100);
/// Longest retry delay: service should resume soon after the disk recovers.
pub const DISK_RETRY_MAX: Duration = Duration::from_secs(2);
/// The free disk space, in bytes, needed to reallocate the log's reserve. It equals the reserve plus one log segment.
pub const REFILL_FREE_BYTES: u64 = SEGMENT_BYTES + RESERVE_BYTES;
/// If a full disk has fewer free bytes than this, the log releases part of its preallocated reserve. A checkpoint needs
/// the released space to write its small files.
pub const RELIEF_FREE_BYTES: u64 = 4 << 20;
/// Sets the minimum size of the log's reserve (space preallocated for a full disk) to `1 / RESERVE_KEPT_PART` of its
/// full size. That minimum is enough for a few hundred batches of deletes.
pub const RESERVE_KEPT_PART: u64 = 16;
/// The free space, in bytes, that a checkpoint needs on a full disk in addition to its data. It covers the index
/// structures and the manifest.
pub const CHECKPOINT_ROOM_BYTES: u64 = 1 << 20;
/// The number of steps in which the space that is set aside for checkpoints grows with one memtable.
pub const CHECKPOINT_RESERVE_STEPS: u64 = 8;
/// The largest such step, in bytes. An idle shard that has keys sets aside one or two.
pub const CHECKPOINT_RESERVE_STEP_BYTES_MAX: u64 = 4 << 20;
/// A shard counts as stalled if a read, write or sync has not completed after this time, which is many times the
/// latency of a busy disk.
pub const DISK_STALLED_AFTER: Duration = Duration::from_secs(1);
/// Initial delay before a failed checkpoint is retried; it doubles with each further failure.
pub const CHECKPOINT_AGAIN_MIN: Duration = Duration::from_millis(200);
/// Longest delay before a failed checkpoint is retried: it should succeed soon after the disk recovers.
pub const CHECKPOINT_AGAIN_MAX: Duration = Duration::from_secs(2);
/// The maximum number of wounds recorded per shard. Beyond that, neighbouring wounds are merged to keep their file
/// small.
pub const WOUNDS_MAX: usize = 1024;
/// The most names of dropped keyspaces in the inventory of a store, which is written again with each run.
pub const DROP_MARKS_MAX: usize = 1024;
/// The maximum length of the description of a wound, in bytes. Longer descriptions are truncated.
pub const WOUND_TEXT_BYTES_MAX: usize = 512;
/// The size of the first read of a mirrored metadata file, in bytes. It is enough for all of a shard's wounds with their
/// descriptions.
pub const MIRRORED_READ_BYTES: usize = 4 << 20;
/// The maximum size of such a file, in bytes. During a vote the topology file holds two topologies, each as large as a
/// message between nodes, in two digits for each byte.
pub const MIRRORED_BYTES_MAX: usize = 32 << 20;
const _: () = assert!(4 * rondo_protocol::limits::PEER_BODY_BYTES_MAX < MIRRORED_BYTES_MAX);
/// The most failed page reads in one log segment; each may take seconds. Beyond that, the rest of the segment counts as
/// unreadable.
pub const READ_ERRORS_MAX: usize = 64;
/// The maximum number of lost log records whose keys one recovery remembers. For further lost records, it keeps only
/// the LSNs.
pub const LOST_RECORDS_MAX: usize = 1 << 16;
/// The number of LSNs that recovery skips after losing an unknown number of records. No log can hold this many records,
/// so no lost LSN is reused.
pub const LSN_GAP: u64 = 1 << 32;
/// The most file names to try when the same damaged file is set aside several times in one second.
pub const SET_ASIDE_NAMES_MAX: u32 = 100;
/// The default size of the log's reserved disk space, in bytes: enough for roughly ten thousand deletes on a full disk.
pub const RESERVE_BYTES: u64 = 16 * 1024 * 1024;
/// The maximum number of backups in a chain (a full backup and its incremental backups). Reading a chain keeps one
/// block of each backup in memory.
pub const BACKUP_CHAIN_MAX: usize = 128;
/// The maximum size of one run of a backup in object storage, in bytes. An interrupted backup loses at most this much
/// progress per shard.
pub const BUCKET_RUN_BYTES_MAX: u64 = 256 << 20;
/// The part size of multipart uploads, in bytes, which is the minimum that S3 accepts. Each shard keeps two parts in
/// memory.
pub const BUCKET_PART_BYTES: usize = 5 << 20;
/// The total size of the read-ahead buffers, in bytes, when a backup chain is restored from object storage. It is large
/// because each read is a separate request.
pub const BUCKET_AHEAD_BYTES: u64 = 64 << 20;
/// The number of requests into which a read-ahead buffer is divided, so that their latencies overlap.
pub const BUCKET_WINDOW_CHUNKS: u64 = 8;
/// The smallest read-ahead request to object storage, in bytes. Servers charge for each request.
pub const BUCKET_CHUNK_BYTES_MIN: u64 = 128 << 10;
/// The largest read-ahead request to object storage, in bytes. It must arrive within the timeout of a request.
pub const BUCKET_CHUNK_BYTES_MAX: u64 = 4 << 20;
/// The number of concurrent requests with which a listing or a chain of backups is read. Object storage answers each
/// after some tens of milliseconds.
pub const BACKUP_READERS: usize = 16;
/// The maximum number of bytes of earlier backups that are verified before an incremental backup builds on them. If
/// those backups are larger, only a sample of their files is verified, a different one each time.
pub const BACKUP_SAMPLE_BYTES: u64 = 512 << 20;
/// The number of files of a shard's earlier backups that an increment opens, to see that they are readable.
pub const BACKUP_FILES_PROBED: usize = 64;
/// The most bookmarks of a store. Each destination of backups needs one, and a second one during a backup.
pub const BOOKMARKS_MAX: usize = 64;
/// The most steps in the journal of a store. Each has written a run, so together they have usually written more than a
/// comparison reads. The file is rewritten for each step, and then has half a megabyte.
pub const JOURNAL_STEPS_MAX: usize = 4096;
/// The most purge lists of a store. An increment opens all of them at once.
pub const PURGE_LISTS_MAX: usize = 256;
/// The maximum size of one purge list, in bytes. Half of it is its summary, which the writer holds in memory.
pub const PURGE_LIST_BYTES_MAX: u64 = 32 << 20;
/// The purge lists of a store take at most the size of its key indexes divided by this number. If more keys are purged,
/// the cost of a comparison is proportional to them too.
pub const PURGE_LISTS_INDEX_PART: u64 = 8;
/// The bytes that the purge lists of a small store may take.
pub const PURGE_LISTS_BYTES_MIN: u64 = 1 << 20;
/// The maximum size of a backup's manifest, in bytes. It is enough for 2^16 virtual nodes with several run files each,
/// plus a margin.
pub const BACKUP_MANIFEST_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The maximum number of damaged keys or files that a backup report lists individually. Any further ones are only
/// counted.
pub const BACKUP_LOSSES_MAX: usize = 1000;
/// The bytes that a scheduled scrub reads between two saves of its position. A restart repeats at most this much.
pub const SCRUB_SAVE_BYTES: u64 = 256 << 20;
/// The cache entries that a scrub has compared at once. Each may take the store thread a device read.
pub const CACHE_PROBE_KEYS: usize = 64;
/// How long a scrub waits for a shard before it checks whether it was cancelled.
pub const CACHE_PROBE_WAIT: Duration = Duration::from_millis(100);
/// The size of the largest log segment that a scrub reads into memory, in bytes. rondo never writes a larger one.
pub const SCRUB_SEGMENT_BYTES_MAX: u64 = 4 * SEGMENT_BYTES;
/// The most files that one walk of a data directory visits; a shard has a few hundred.
pub const DIRECTORY_FILES_MAX: usize = 100_000;
/// The maximum number of keys in a cluster key file. After a key rotation, the old key must stay in the file as long as
/// any data file or backup is still encrypted under it. The keys are tried in order on each encrypted file.
pub const CLUSTER_KEYS_MAX: usize = 16;
/// Longest cluster key file, in bytes; a longer file cannot be a key file.
pub const KEY_FILE_BYTES_MAX: u64 = 64 * 1024;
/// The measured memory overhead, in bytes, of one entry in the catalogue when it is stored in sled. sled's own cache
/// limit accounts for only a fifth of this. The catalogue therefore bounds its memory by limiting the number of
/// entries.
pub const CATALOGUE_NAME_BYTES: u64 = 512;
/// A keyspace counts as small if all other keyspaces together are at least this many times larger, by key count. The
/// catalogue holds all names of a small keyspace. Any other keyspace is listed by scanning the whole store, which reads
/// at most nine times that keyspace's size.
pub const CATALOGUE_SMALL_BESIDE: i64 = 4;
/// Sets the minimum size of a large keyspace's sample of key names to `1 / CATALOGUE_THIN_SAMPLE_PART` of the maximum,
/// that is, 128 names. A sample of that size estimates the key count with an error of 10%. If the sample shrinks
/// further, the keyspace is sampled again.
pub const CATALOGUE_THIN_SAMPLE_PART: u32 = 16;
/// The maximum number of token ranges that the catalogue records as out of date in its header. Beyond that,
/// neighbouring ranges are merged.
pub const CATALOGUE_STALE_RANGES_MAX: usize = 256;
/// The maximum number of token ranges that one change of the store marks as out of date in the catalogue. A few are
/// enough, because a bulk import covers only a few virtual nodes at a time.
pub const CATALOGUE_CHANGE_RANGES_MAX: usize = 32;
/// The longest pause in the background work of the catalogue after a failure or a scan of the store. It is counted in
/// background steps, and amounts to about a minute.
pub const CATALOGUE_REST_STEPS_MAX: u32 = 600;
/// The delay before the catalogue restores the on-disk marker that it is up to date. It is counted in background steps,
/// and amounts to about a second. Without it, a bulk import would remove the marker again and again. A crash while the
/// marker is missing causes a rebuild of the catalogue.
pub const CATALOGUE_UNSEALED_STEPS_MAX: u32 = 10;
/// The maximum number of small metadata values, such as repair progress, that a shard can save in its embedded
/// database.
pub const CATALOGUE_VALUES_MAX: usize = 16;
/// The maximum total size, in bytes, of the small metadata values that a shard saves in its embedded database. They are
/// also held in memory.
pub const CATALOGUE_VALUE_BYTES_MAX: usize = 5 << 20;
/// The number of memtable entries sampled in one step, which takes a few hundred microseconds. The sample lets each
/// keyspace's key count include recent writes.
pub const RECENT_KEYS_STEP: usize = 2048;
/// The maximum number of memtable keys sampled per keyspace, so that key counts can include recent writes. Each sampled
/// key costs a lookup of a few microseconds in the catalogue. `RECENT_KEYS_MAX` limits the total over all keyspaces.
pub const RECENT_KEYSPACE_KEYS_MAX: usize = 4096;
pub const RECENT_KEYS_MAX: usize = 2 * RECENT_KEYSPACE_KEYS_MAX;

const _: () = assert!(BATCH_BYTES_WANTED <= BATCH_BYTES_SOFT);
// The file that lists the lost ranges must fit its size limit. In JSON, each range takes half a kilobyte for field
// names and numbers, plus up to six bytes per byte of its description.
const _: () = assert!(WOUNDS_MAX * (512 + 6 * WOUND_TEXT_BYTES_MAX) < MIRRORED_READ_BYTES);
const _: () = assert!(BATCH_BYTES_MAX as u64 + (PAGE_BYTES as u64) < SEGMENT_BYTES / 4);

/// Memory limits of one shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoreLimits {
    /// The size of the active memtable at which a checkpoint is due, in bytes. The frozen memtable can use the same
    /// amount in addition.
    pub memtable_bytes_max: usize,
    /// Size of the object cache, overhead included.
    pub cache_bytes_max: usize,
    /// A checkpoint is due once the log has grown by this many bytes since the last one, even if the memtable is small.
    pub log_bytes_max: u64,
    /// The backpressure limit of the write-ahead log, in bytes. The store counts as overloaded once this much data is
    /// waiting for a log batch.
    pub pending_bytes_max: usize,
}

impl StoreLimits {
    /// The entries for which a memtable is allocated: all that fit, because growing it would take milliseconds.
    pub(crate) fn memtable_keys(&self) -> usize {
        (self.memtable_bytes_max / TABLE_BYTES_EACH_MIN).min(TABLE_KEYS_AHEAD_MAX)
    }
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
    /// The maximum size of one output file of a compaction, in bytes. Writing a file of this size takes a few seconds,
    /// during which other compactions wait.
    pub piece_bytes: u64,
    /// The number of runs of similar size that triggers a merge.
    pub runs_merged: usize,
    /// The size, in bytes, of one block (*stretch*) of a run's full key index. If the file has no sparse index, a key
    /// lookup reads one such block.
    pub stretch_bytes: usize,
    pub dictionaries: DictionaryLimits,
}

/// The sizes that govern the training of compression dictionaries, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DictionaryLimits {
    /// The size of a dictionary; at most [`DICTIONARY_BYTES`].
    pub dictionary_bytes: usize,
    /// The objects from which a dictionary is trained and tested.
    pub sample_bytes: usize,
    /// The most objects that are compressed between two trainings of a keyspace, whose values may change in shape.
    pub training_interval_bytes: u64,
}

impl DictionaryLimits {
    /// A training takes about 0.1 s, which is a hundredth of the time for compressing the longest interval.
    pub const DEFAULT: DictionaryLimits = DictionaryLimits {
        dictionary_bytes: DICTIONARY_BYTES,
        sample_bytes: 512 << 10,
        training_interval_bytes: 1 << 30,
    };
}

/// The largest compression dictionary, in bytes. It stays in the processor's cache between gets.
pub const DICTIONARY_BYTES: usize = 16 << 10;
/// The zstd level. Higher ones save little on objects of 1 KB.
pub const COMPRESSION_LEVEL: i32 = 3;
/// A smaller object is never compressed: 48 of its bytes are its version, and a frame adds 14.
pub const COMPRESSED_OBJECT_BYTES_MIN: usize = 96;
/// The most bytes of one object among the samples for a dictionary.
pub const SAMPLE_BYTES_MAX: usize = 8 << 10;
/// The most keyspaces for which the writer of one run collects samples at the same time.
pub const SAMPLED_KEYSPACES_MAX: usize = 4;
/// Each interval between the trainings of a keyspace is so many times the former one. It takes six to reach the longest.
pub const TRAINING_INTERVAL_GROWTH: u64 = 4;
/// The values of a keyspace count as changed if their compression ratio rises or falls by this factor.
pub const CHANGED_RATIO_FACTOR: f64 = 1.15;
/// Changed values are trained on after one in so many bytes of the interval. That bounds the cost if they always change.
pub const CHANGED_INTERVAL_PART: u64 = 16;
/// A run has dictionaries only for keyspaces with one in so many of its plain bytes. Deleting the dictionaries of a
/// keyspace therefore rewrites about so many times its size at most.
pub const DICTIONARY_RUN_PART: u64 = 256;
/// The most keyspaces of a shard that have a dictionary. Those that gain less are compressed without one.
pub const STORE_DICTIONARIES_MAX: usize = 32;
/// The most dictionaries in one run: the current ones, and as many former ones.
pub const RUN_DICTIONARIES_MAX: usize = 2 * STORE_DICTIONARIES_MAX;
/// The longest dictionary table of a run, in bytes: its dictionaries, and the names of all keyspaces.
pub const DICTIONARY_TABLE_BYTES_MAX: usize = 2 << 20;

impl RunLimits {
    /// Returns the size, in bytes, below which compaction treats all runs as equally large, because merging them is
    /// very cheap.
    pub(crate) fn small_run_bytes(&self) -> u64 {
        (self.piece_bytes / 512).max(1)
    }
}

impl Default for RunLimits {
    fn default() -> RunLimits {
        RunLimits {
            piece_bytes: 512 << 20,
            runs_merged: 12,
            stretch_bytes: 8 << 10,
            dictionaries: DictionaryLimits::DEFAULT,
        }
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
    /// The maximum number of key names sampled from a large keyspace to estimate its key count. A sample usually has at
    /// least half this many, which gives a standard error of 3%.
    pub sample_max: u32,
    /// The maximum number of keys read from the sorted store in one background step of the catalogue.
    pub step_keys: usize,
    /// The maximum number of names inserted in one background step of the catalogue. A step deletes at most four times
    /// as many.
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

    /// Returns the disk usage, in bytes, above which the catalogue's embedded database is discarded and rebuilt. The
    /// limit allows for sled's files, which take up to five times the size of their content.
    pub(crate) fn disk_bytes_max(&self) -> u64 {
        self.space_bytes.saturating_mul(8).saturating_add(256 << 20)
    }
}
