//! The load generator's limits, each with its unit and reason.

use core::time::Duration;

/// Maximum unsent bytes per connection; beyond it, requests use another connection.
pub(crate) const OUT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Bytes per socket read: fits the CPU cache and holds many replies.
pub(crate) const READ_BYTES: usize = 256 * 1024;
/// Maximum number of socket events handled per event-loop iteration. A larger batch would delay requests whose
/// scheduled send time has come.
pub(crate) const EVENTS_MAX: usize = 16;
/// Maximum number of scheduled requests that are batched into one socket write. Further requests that are due at the
/// same time use the next connection.
pub(crate) const TOGETHER_MAX: usize = 16;
/// Maximum delay before the first retry.
pub(crate) const BACKOFF_FIRST: Duration = Duration::from_millis(2);
/// Maximum delay before any retry. It is short, so that a run shows how soon a cluster recovers.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// How long an operation is retried without `--retry-for`: longer than a cluster takes to notice a dead node.
pub(crate) const RETRY_FOR: Duration = Duration::from_secs(10);
/// Maximum number of different messages that a result quotes for one kind of error.
pub(crate) const MESSAGES_MAX: usize = 3;
/// Maximum length of a line in a Redis reply, in bytes. Does not apply to values.
pub(crate) const REDIS_LINE_BYTES_MAX: usize = 4096;
/// Timeout for connecting and completing the handshake.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The wait before a lost connection is opened again.
pub(crate) const RECONNECT_AFTER: Duration = Duration::from_millis(100);
/// How long the worker threads have to open their first connection at startup.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(10);
/// How often an idle thread checks for timed-out requests, lost connections and the end of the run. Checking more often
/// is not worthwhile: timeouts are much longer than this, and each check costs as much as an operation.
pub(crate) const TICK: Duration = Duration::from_millis(20);
/// How often a ready thread checks whether the run has started.
pub(crate) const START_TICK: Duration = Duration::from_millis(2);
/// How often the main thread checks for a signal.
pub(crate) const SIGNAL_TICK: Duration = Duration::from_millis(100);
/// How long to wait for outstanding replies after an interrupt. It is short, because the user is waiting for the
/// result.
pub(crate) const ANSWERS_AFTER_INTERRUPT: Duration = Duration::from_secs(1);
/// Capacity of the channel for the threads' reports.
pub(crate) const REPORTS_MAX: usize = 1024;
/// Of the keys that failed verification, at most this many are listed by name. The rest are only counted.
pub(crate) const BAD_KEYS_SHOWN: usize = 20;
/// Two writes from different load generator runs count as concurrent if they began within this time of each other. The
/// cluster may have applied them in either order. The value is the usual request timeout.
pub(crate) const CONCURRENT_WITHIN: Duration = Duration::from_secs(2);
/// How often the exporter moves latency samples into buckets. Until then each sample takes 16 bytes.
pub(crate) const METRICS_UPKEEP: Duration = Duration::from_secs(1);
/// How long the main thread waits for a report from the worker threads before it aborts the run. It is longer than any
/// request timeout and retry period.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(120);

/// Size in bytes of the stamp, the header of a value that holds its checksum, key index and sequence number. A shorter
/// value does not tell which write it is from.
pub(crate) const STAMP_BYTES: usize = 24;
/// Maximum size of a workload file, in bytes. Real ones have a few lines.
pub(crate) const WORKLOAD_BYTES_MAX: usize = 1024 * 1024;
/// Maximum size of a result file, in bytes. A result grows by about 700 bytes per second of the run.
pub(crate) const RESULT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// If a thread is busy for more than this fraction of the time, the load generator is the bottleneck.
pub(crate) const BUSY_SHARE_MAX: f64 = 0.97;
/// Threshold for reporting the load generator itself as the bottleneck, as a fraction of the p99 latency. It is
/// compared with the p99 send lag (how late requests were sent).
pub(crate) const LAG_SHARE_MAX: f64 = 0.5;
/// A second has low steal time if the host withheld less than this percentage of one core. 2 % are 20 ms, which one
/// stall of that length turns into a P99 above 10 ms.
pub(crate) const LOW_STEAL_PERCENT: u64 = 2;
/// The remainder at the end of a run counts as a whole second from this length on.
pub(crate) const WHOLE_SECOND_MIN: Duration = Duration::from_millis(500);
/// In a closed loop, an operation that takes longer than this and than its objective counts with all of its time.
pub(crate) const OUTAGE_MIN: Duration = Duration::from_secs(1);
/// Relative precision of the search for the peak rate. The search ends when the lowest failing rate is within this
/// fraction of the highest passing rate.
pub(crate) const PEAK_PRECISION: f64 = 0.05;
/// Maximum number of trials in a peak search.
pub(crate) const TRIALS_MAX: usize = 30;
/// A trial passes only if it achieves this fraction of the rate that it offers.
pub(crate) const ACHIEVED_SHARE_MIN: f64 = 0.98;
/// Requests in flight per connection during the probe run before a search for the peak rate. The probe runs as fast as
/// replies arrive, and its throughput becomes the search's starting rate.
pub(crate) const PROBE_DEPTH: u16 = 16;

/// The longest duration accepted on the command line, about 31 years. In nanoseconds it fits into 64 bits.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(1_000_000_000);

/// Maximum number of parts. It bounds the list of missing parts, and keeps the numbers of inserted keys small.
pub(crate) const PARTS_MAX: u64 = 10_000;
/// The connections are opened this long before `--start-at`, so that a dead node cannot delay the start.
pub(crate) const CONNECT_AHEAD: Duration = Duration::from_secs(5);
/// How far ahead `--start-at` may be. A later time is a mistake, such as milliseconds in place of seconds.
pub(crate) const START_AHEAD_MAX: Duration = Duration::from_secs(30 * 86_400);
/// The parts of a run must start within this time, so that their seconds and windows coincide.
pub(crate) const START_SPREAD_MAX: Duration = Duration::from_secs(1);
/// Maximum number of windows of `--slo-window`: ten weeks of minutes. Each takes 32 bytes for each objective.
pub(crate) const WINDOWS_MAX: u64 = 100_000;

/// Maximum size of a file of keys, in bytes. The file is kept in memory.
pub(crate) const KEYS_FILE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The keys that a thread of `load` or `verify` takes at once, so that the threads rarely meet at their counter.
pub(crate) const KEYS_TAKEN: u64 = 16;
/// The number of earlier keys that a resumed load reads before it continues. It reads all of them at its end.
pub(crate) const RESUME_PROBE_KEYS: u64 = 16;
/// Maximum length of a line in a record or a progress file, in bytes. The longest one has an escaped key prefix.
pub(crate) const LINE_BYTES_MAX: usize = 64 * 1024;
/// The writes of a record that are sorted in memory at once: 8 MiB.
pub(crate) const SORTED_WRITES_MAX: usize = 256 * 1024;
/// The sorted files that are merged at once. Ten billion writes need three levels, or fewer than 200 open files.
pub(crate) const MERGED_FILES_MAX: usize = 64;

/// A sleeping thread that wakes this much too late has met a stall. Timers alone are late by far less.
pub(crate) const STALL_MIN: Duration = Duration::from_millis(4);
/// The shortest and the longest sleep of the thread that detects stalls.
pub(crate) const STALL_SLEEP: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(50));
/// Within those bounds it sleeps for this many requests, because a wake-up costs about as much CPU as one of them.
pub(crate) const REQUESTS_PER_STALL_SLEEP: f64 = 40.0;
/// The number of stalls that a result lists with their times.
pub(crate) const STALLS_SHOWN: usize = 5;
/// The noise of a figure is estimated from at least this many seconds.
pub(crate) const NOISE_SECONDS_MIN: usize = 3;

/// The open files of a thread besides its connections: event loop, timer, wake-ups and scheduler statistics.
pub(crate) const FILES_OF_THREAD: usize = 8;
/// The open files besides those of the threads: standard streams, record, progress, metrics and probes.
pub(crate) const FILES_OF_PROCESS: usize = 24;
/// A server has fallen behind if the median operation waited for more than this fraction of the run. It then needs a
/// tenth more time than the load was offered for.
pub(crate) const QUEUEING_SHARE_MAX: f64 = 0.05;
/// A shorter wait never shows that, because the latencies of a healthy server vary as much.
pub(crate) const QUEUEING_MIN: Duration = Duration::from_millis(100);
/// The size of the sample that finds the hot keys of a distribution. It takes about 10 ms.
pub(crate) const HOT_KEY_DRAWS: u32 = 128 * 1024;
/// A key is hot from this many draws on, or 0.1 %. The share of a colder one would be known to less than a tenth.
pub(crate) const HOT_KEY_DRAWS_MIN: u32 = 128;
/// Maximum number of draws in search of a key that is not hot.
pub(crate) const COLD_DRAWS_MAX: usize = 1000;
/// Maximum number of unfinished or failed inserts that a thread remembers. It reads no insert before those.
pub(crate) const UNSTORED_INSERTS_MAX: usize = 64 * 1024;
/// The clocks of healthy nodes agree within this time. Of two writes that are closer, the earlier one may win.
pub(crate) const NODE_CLOCKS_APART: Duration = Duration::from_millis(500);
/// The keys whose last acknowledged write a thread remembers. They take 160 KiB, which fit into the CPU's cache.
pub(crate) const RECENT_WRITES_MAX: usize = 4096;

/// The number of servers whose clocks a part reads. One is enough, unless it restarts.
pub(crate) const CLOCKS_READ: usize = 3;
/// The time for reading one of those clocks. All of them must fit into [`CONNECT_AHEAD`].
pub(crate) const CLOCK_READ_WITHIN: Duration = Duration::from_secs(1);
/// How often each node is pinged. It is the resolution of the timeline.
pub(crate) const NODE_PING_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of outages of nodes in a result.
pub(crate) const OUTAGES_MAX: usize = 1000;
/// The text of a result names this many of them.
pub(crate) const OUTAGES_SHOWN: usize = 20;
/// A result with more seconds is written without indentation, which would double its size.
pub(crate) const INDENTED_SECONDS_MAX: usize = 3600;
/// Maximum number of points in a chart over time: about one for each pixel.
pub(crate) const CHART_POINTS_MAX: usize = 720;
