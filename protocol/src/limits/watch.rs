//! The limits of a shard that serves watches and feeds.

use core::time::Duration;

/// The memory accounted for each long-poll request (`CHANGES`) of a watch, excluding its keys, in bytes.
pub const WATCH_REQUEST_OVERHEAD_BYTES: usize = 512;
/// The memory charged for each key in a watch's long poll (`CHANGES` request), in bytes, on top of the key's length. It
/// covers the key's handle, index entry and notification.
pub const WATCH_KEY_OVERHEAD_BYTES: usize = 256;
/// Maximum total memory of the watch long polls (`CHANGES` requests) in progress in one shard, in bytes.
pub const WATCH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The memory use, in bytes, above which a shard refuses new watches. It is enough for 18,000 watches of one short key
/// each. The rest of [`WATCH_BYTES_MAX`] is reserved for existing watches, so that they are not crowded out between two
/// long polls.
pub const WATCH_BYTES_NEW_MAX: usize = WATCH_BYTES_MAX / 8 * 7;
/// Maximum number of recent writes that a shard remembers for watches, at 16 bytes each. If a client has missed more
/// writes than this, all its watched keys are reported to it as changed.
pub const WATCH_TAIL_WRITES_MAX: usize = 64 * 1024;
/// How long a shard keeps recording its writes for watches after the last `CHANGES` request.
pub const WATCH_TAIL_KEPT: Duration = Duration::from_secs(60);
/// Upper bound of a shard's memory for watches and change feeds, in bytes.
pub const WATCH_MEMORY_BYTES: usize =
    WATCH_BYTES_MAX + WATCH_TAIL_WRITES_MAX * size_of::<u128>() + FEED_TAIL_BYTES_MAX + FEED_WAITING_BYTES_MAX;
/// Maximum number of keys that a shard loads from its store concurrently for watches. The limit keeps watches from
/// delaying gets.
pub const WATCH_LOADS_MAX: usize = 16;

/// Minimum time between two entries in a shard's time index, which maps the arrival times of writes to log positions.
/// Change feeds use that index to resume from a given time.
pub const FEED_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of entries in a shard's time index, which maps the arrival times of writes to log positions. Change
/// feeds use it to resume. At this size, a feed that resumes after a day repeats at most six hours of changes.
pub const FEED_SAMPLES_MAX: usize = 128;
/// How far the hybrid clock's persisted timestamp limit may lag the wall clock while a change feed is served. A feed's
/// resume time cannot pass that limit, so a stale limit would stall the feed. If the lag is larger, a feed request logs
/// a new limit, which costs one sync.
pub const FEED_WATERMARK_STALE_AFTER: Duration = Duration::from_secs(1);
/// Maximum memory of the list of recent writes that a shard keeps for change feeds, in bytes: enough for 25,000 short
/// keys. A feed that needs older writes is served by a scan of the store.
pub const FEED_TAIL_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The memory charged for each recent write that a shard buffers for change feeds, in bytes, on top of the key's
/// length. It includes the buffer's spare capacity.
pub const FEED_TAIL_ENTRY_BYTES: usize = 144;
/// Maximum memory of the feed requests that are waiting at a shard, in bytes: enough for 4,000 requests with short
/// prefixes.
pub const FEED_WAITING_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum number of distinct prefix lengths among the feed requests that are waiting at a shard. Each distinct length
/// adds one lookup to every write.
pub const FEED_PREFIX_LENGTHS_MAX: usize = 64;
/// Maximum number of store pages that a shard reads concurrently for feeds, so that feeds do not delay gets.
pub const FEED_SCANS_MAX: usize = 8;
/// Maximum number of starts for which a shard can tell that they followed a restore. A cursor rarely outlasts more.
pub const FEED_DOWNTIMES_MAX: usize = 16;
/// A downtime that ends further ahead of the clock comes from a wrong clock. A small step back must not hide a restore.
pub const DOWNTIME_AHEAD_MAX: Duration = Duration::from_secs(10);
/// How long a feed's lag stays visible in the metrics. It is longer than the usual scrape interval.
pub const FEED_LAG_KEPT: Duration = Duration::from_secs(20);
